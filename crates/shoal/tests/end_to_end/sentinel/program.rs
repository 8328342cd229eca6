//! The program: its start, its commands, and its scripts.

use crate::support::sentinels::{NAME, field_of, primary_port};
use crate::support::{Connection, Kind, LATER, SHOAL, Server, Setup, Watched, always, wait_for};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

for_each_kind! {
    a_requested_failover_keeps_all_writes,
}

const OURS: [Kind; 3] = [Kind::Shoal; 3];

fn run(program: &str, words: &[&str]) -> Output {
    Command::new("timeout").args(["20", program]).args(words).stdin(Stdio::null()).output().unwrap()
}

/// A wrong or missing file ends the program with a text that says why.
#[test]
fn wrong_files_end_the_start() {
    let directory = TempDir::new().unwrap();
    let link = directory.path().join("redis-sentinel");
    symlink(SHOAL, &link).unwrap();
    let path = directory.path().join("s.conf");
    let path = path.to_str().unwrap();
    for (text, expected) in [
        ("sentinel monitor m 127.0.0.1 6379 0", "Quorum must be 1 or greater."),
        ("port 1\nsentinel quorum m 2", "Unrecognized sentinel configuration statement."),
        ("nonsense 1", "Bad directive or wrong number of arguments"),
    ] {
        std::fs::write(path, text).unwrap();
        let output = run(link.to_str().unwrap(), &[path]);
        let shown = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1));
        assert!(shown.contains("*** FATAL CONFIG FILE ERROR") && shown.contains(expected), "{shown}");
        assert_eq!(std::fs::read_to_string(path).unwrap(), text, "the file stays");
    }
    let output = run(SHOAL, &["sentinel"]);
    assert_eq!(output.status.code(), Some(1));
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(shown.contains("Sentinel needs config file on disk to save state. Exiting..."), "{shown}");
}

/// Scripts send SHUTDOWN and then copy the files, so nothing in the directory changes after the connection has ended.
#[test]
fn files_are_complete_when_the_connection_ends() {
    let sentinel = Setup::sentinel(Kind::Shoal, "pidfile sentinel.pid").start();
    // To close them takes long enough to see what happens after the first one.
    let mut connections: Vec<_> = (0..500).map(|_| sentinel.connect()).collect();
    assert!(sentinel.path("sentinel.pid").exists());
    assert_eq!(connections[0].try_call(&["SHUTDOWN"]), None);
    assert!(!sentinel.path("sentinel.pid").exists());
}

/// Old clients end their connections with QUIT. Commands about keys are unknown.
#[test]
fn commands_of_a_sentinel() {
    let sentinel =
        Setup::sentinel(Kind::Shoal, "sentinel monitor m 127.0.0.1 1 1\nrequirepass secret").start();
    let mut client = sentinel.connect();
    assert_eq!(client.text(&["SENTINEL", "MASTERS"]), "NOAUTH Authentication required.");
    assert_eq!(client.text(&["AUTH", "secret"]), "OK");
    for (words, expected) in [
        (&["PING"][..], "PONG"),
        (&["GET", "a"], "ERR unknown command 'GET', with args beginning with: 'a' "),
        (&["SENTINEL", "FAILOVER", "x"], "ERR No such master with that name"),
        (&["SENTINEL", "SET", "m", "quorum", "2"], "OK"),
        (&["PUBLISH", "news", "x"], "ERR Only HELLO messages are accepted by Sentinel instances."),
        (&["QUIT"], "OK"),
    ] {
        assert_eq!(client.text(words), expected, "{words:?}");
    }
    assert_eq!(sentinel.info("server", "redis_mode"), None, "the new connection has not sent its password");
    let file = std::fs::read_to_string(sentinel.path("server.conf")).unwrap();
    assert!(file.contains("sentinel monitor m 127.0.0.1 1 2\n"), "{file}");
}

/// `--check` explains what would prevent a failover.
#[test]
fn a_check_explains_problems() {
    let mut group = Watched::start(Kind::Shoal, &OURS);
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("s.conf");
    let check = |text: &str| {
        std::fs::write(&path, text).unwrap();
        let output = run(SHOAL, &["sentinel", "--check", path.to_str().unwrap()]);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text, "the file stays");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let own = std::fs::read_to_string(group.sentinels[0].path("server.conf")).unwrap();
    let (code, text) = check(&own);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("Replicas that can take over: 2\n"), "{text}");
    assert!(text.contains("Sentinels that can vote: 3 of 3, this one included.\n"), "{text}");

    let ports: Vec<u16> = group.servers.iter().map(Server::port).collect();
    let monitor = |port: u16, quorum: u32| format!("sentinel monitor m 127.0.0.1 {port} {quorum}\n");
    assert_eq!(group.servers[0].call(&["CONFIG", "SET", "requirepass", "secret"]), "OK");
    for (text, expected) in [
        (
            monitor(ports[0], 1),
            "it needs a password, but the file has none: `sentinel auth-pass m …`".to_owned(),
        ),
        (monitor(ports[1], 1), format!("127.0.0.1:{} is a replica of 127.0.0.1:{}.", ports[1], ports[0])),
        (monitor(1, 1), "The master cannot be used: Connection refused".to_owned()),
        (
            monitor(ports[0], 2) + "sentinel auth-pass m secret\n",
            "The master has no `masterauth`.".to_owned(),
        ),
        (monitor(ports[0], 2) + "sentinel auth-pass m secret\n", "2 must agree on a failure".to_owned()),
        (
            monitor(ports[0], 2) + "sentinel auth-pass m other\n",
            "it does not accept `sentinel auth-pass".to_owned(),
        ),
    ] {
        let (code, shown) = check(&text);
        assert_eq!(code, Some(1), "{shown}");
        assert!(shown.contains(&expected), "{expected}: {shown}");
    }
    group.sentinels[1].kill();
    group.sentinels[2].kill();
    assert_eq!(group.servers[0].connect().text(&["AUTH", "secret"]), "OK");
    let (code, text) = check(&(own + "sentinel auth-pass mymaster secret\n"));
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("Sentinels that can vote: 1 of 3, this one included. 2 must agree"), "{text}");
}

/// A primary that does not answer for a moment stays the primary.
#[test]
fn a_short_pause_is_no_failure() {
    let group = Watched::start_with(
        Kind::Shoal,
        &OURS,
        &format!("sentinel down-after-milliseconds {NAME} 5000\nsentinel down-on-refusal {NAME} yes"),
    );
    let is_kept =
        || group.sentinels.iter().all(|sentinel| primary_port(sentinel, NAME) == group.servers[0].port());
    for _ in 0..3 {
        group.servers[0].signal("STOP");
        always(Duration::from_millis(1200), "the primary stays", is_kept);
        group.servers[0].signal("CONT");
        always(Duration::from_millis(700), "the primary stays afterwards", is_kept);
    }
    assert!(group.sentinels.iter().all(|sentinel| !sentinel.log().contains("+try-failover")));
}

/// Both scripts run with the arguments of Redis, and have no descriptors of the Sentinel.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn scripts_are_told_about_a_failover() {
    let directory = TempDir::new().unwrap();
    let script = directory.path().join("script.sh");
    let report = directory.path().join("report");
    let text = format!(
        "#!/bin/sh\necho \"$(ls -l /proc/self/fd | grep -c 'socket:\\|anon_inode') $*\" >> {}\n",
        report.display()
    );
    std::fs::write(&script, text).unwrap();
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).unwrap();
    let lines = format!(
        "sentinel notification-script {NAME} {0}\nsentinel client-reconfig-script {NAME} {0}\nsentinel down-on-refusal {NAME} yes",
        script.display()
    );
    let mut group = Watched::start_with(Kind::Shoal, &[Kind::Shoal], &lines);
    group.servers[0].kill();
    let new = group.wait_for_failover(0);
    let (old, new) = (group.servers[0].port(), group.servers[new].port());
    for expected in [
        format!("+sdown master {NAME} 127.0.0.1 {old}"),
        format!("+switch-master {NAME} 127.0.0.1 {old} 127.0.0.1 {new}"),
        format!("{NAME} leader start 127.0.0.1 {old} 127.0.0.1 {new}"),
    ] {
        wait_for(&expected, LATER, || {
            let text = std::fs::read_to_string(&report).unwrap_or_default();
            // The script has none of the sockets of the Sentinel.
            text.lines().any(|line| line.split_once(' ') == Some(("0", expected.as_str())))
        });
    }
}

/// Servers change their passwords one after the other, and Sentinel stays connected to all of them.
#[test]
fn two_passwords_are_valid_during_a_change() {
    let group = Watched::start(Kind::Shoal, &[Kind::Shoal]);
    let sentinel = &group.sentinels[0];
    let set = |server: &Server, old: &str, new: &str| {
        let mut client = Connection::open(server.host(), server.port()).unwrap();
        if !old.is_empty() {
            assert_eq!(client.text(&["AUTH", old]), "OK");
        }
        assert_eq!(client.text(&["CONFIG", "SET", "masterauth", new, "requirepass", new]), "OK");
        client.text(&["CLIENT", "KILL", "TYPE", "normal"]);
    };
    let is_connected = || {
        field_of(sentinel, NAME, "flags").as_deref() == Some("master")
            && field_of(sentinel, NAME, "last-ok-ping-reply")
                .is_some_and(|ms| ms.parse::<u32>().unwrap() < 1500)
    };
    // The ID of the newest connection of the Sentinel at the primary. It gets its name after the password.
    let newest_link = |password: &str| -> u64 {
        let mut client = Connection::open(group.servers[0].host(), group.servers[0].port()).unwrap();
        assert_eq!(client.text(&["AUTH", password]), "OK");
        let clients = client.text(&["CLIENT", "LIST"]);
        let links = clients.lines().filter(|line| line.contains("name=sentinel-"));
        let ids = links.filter_map(|line| line.strip_prefix("id=")?.split(' ').next()?.parse().ok());
        ids.max().unwrap_or(0)
    };
    for server in &group.servers {
        set(server, "", "one");
    }
    assert_eq!(sentinel.call(&["SENTINEL", "SET", NAME, "auth-pass", "one"]), "OK");
    wait_for("the password is used", LATER, is_connected);
    let first = newest_link("one");
    assert_eq!(sentinel.call(&["SENTINEL", "SET", NAME, "auth-pass", "two"]), "OK");
    wait_for("the old password is still valid", LATER, || newest_link("one") > first && is_connected());
    let second = newest_link("one");
    for server in &group.servers {
        set(server, "one", "two");
    }
    wait_for("the new password is valid", LATER, || newest_link("two") > second && is_connected());
    assert!(!sentinel.log().contains("+try-failover"));
}

/// The client and the benchmark ask the Sentinels for the primary, and continue at the new one.
#[test]
fn own_clients_follow_a_failover() {
    let mut group = Watched::start(Kind::Shoal, &OURS);
    let sentinels: Vec<String> =
        group.sentinels.iter().map(|sentinel| format!("127.0.0.1:{}", sentinel.port())).collect();
    // The first Sentinel does not exist.
    let sentinels = format!("127.0.0.1:1,{}", sentinels.join(","));
    let start = |words: &[&str]| {
        let mut command = Command::new("timeout");
        command.args(["60", SHOAL, words[0], "--sentinel", &sentinels]).args(&words[1..]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let client = start(&["cli", "-r", "60", "-i", "0.05", "incr", "counter"]);
    let load = start(&["benchmark", "-n", "8000", "--rps", "2000", "-c", "20", "-t", "set", "-q"]);
    let primary = &group.servers[0];
    wait_for("both are at work", LATER, || {
        primary.call(&["GET", "counter"]).parse::<u32>().is_ok_and(|count| count > 5)
            && primary.call(&["EXISTS", "key:__rand_int__"]) == "1"
    });
    group.servers[0].kill();
    let new = group.wait_for_failover(0);
    let output = client.wait_with_output().unwrap();
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{shown}{}", String::from_utf8_lossy(&output.stderr));
    assert!((55..=60).contains(&shown.lines().count()), "{shown}");
    assert!(group.servers[new].call(&["GET", "counter"]).parse::<u32>().unwrap() > 50);
    let output = load.wait_with_output().unwrap();
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{shown}{}", String::from_utf8_lossy(&output.stderr));
    assert!(shown.contains("requests per second"), "{shown}");

    let unknown = run(SHOAL, &["cli", "--sentinel", &sentinels, "--master-name", "other", "ping"]);
    assert_eq!(unknown.status.code(), Some(1));
    let shown = String::from_utf8_lossy(&unknown.stderr).into_owned();
    assert!(
        shown.contains("No Sentinel knows the primary of other. 127.0.0.1:1: Connection refused"),
        "{shown}"
    );
}

#[test]
fn the_help_describes_the_sentinel() {
    let output = run(SHOAL, &["sentinel", "--help"]);
    assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("--check FILE"));
}

#[test]
fn a_deleted_file_is_written_again() {
    let sentinel = Setup::sentinel(Kind::Shoal, "# mine\nsentinel monitor m 127.0.0.1 1 1").start();
    let path = sentinel.path("server.conf");
    assert_eq!(sentinel.call(&["SENTINEL", "FLUSHCONFIG"]), "OK");
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    assert_eq!(sentinel.call(&["SENTINEL", "FLUSHCONFIG"]), "OK");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
}

#[test]
fn sentinels_that_cannot_save_are_reported_by_all() {
    let group = Watched::start(Kind::Shoal, &OURS);
    for sentinel in &group.sentinels[1..] {
        let path = sentinel.path("server.conf");
        wait_for("a directory has the name of the file", LATER, || {
            std::fs::remove_file(&path).and_then(|()| std::fs::create_dir(&path)).is_ok()
        });
        sentinel.call(&["SENTINEL", "FLUSHCONFIG"]);
    }
    for sentinel in &group.sentinels {
        wait_for("CKQUORUM names the cause", LATER, || {
            let text = sentinel.call(&["SENTINEL", "CKQUORUM", NAME]);
            text.starts_with("NOQUORUM 1 usable") && text.contains("Cannot save their votes")
        });
    }
}

/// The words are those of Valkey.
fn a_requested_failover_keeps_all_writes(kind: Kind) {
    let group = Watched::start_with(kind, &[Kind::Shoal], "");
    let mut client = group.servers[0].connect();
    let writer = std::thread::spawn(move || {
        std::iter::from_fn(|| client.try_call(&["INCR", "n"])?.as_integer()).last()
    });
    wait_for("the client writes", LATER, || group.servers[0].call(&["EXISTS", "n"]) == "1");
    let sentinel = &group.sentinels[0];
    wait_for("the failover begins", LATER, || {
        sentinel.call(&["SENTINEL", "FAILOVER", NAME, "COORDINATED"]) == "OK"
    });
    let new = &group.servers[group.wait_for_failover(0)];
    assert_eq!(new.call(&["GET", "n"]).parse().ok(), writer.join().unwrap());
    let address = sentinel.connect().call(&["SENTINEL", "GET-PRIMARY-ADDR-BY-NAME", NAME]);
    assert_eq!(address.as_elements().unwrap()[1].as_text().unwrap(), new.port().to_string());
}
