//! The server as a system service, with the systemd unit and the production configuration.

use std::fs;
use std::os::unix::net::UnixDatagram;

use crate::support::{LATER, SOON, Server, Setup, wait_for};

/// A simulated systemd, which receives the status messages of the server on a socket.
struct Systemd {
    socket: UnixDatagram,
    _directory: tempfile::TempDir,
    address: String,
}

impl Systemd {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let address = directory.path().join("notify");
        let socket = UnixDatagram::bind(&address).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        Self { socket, address: address.to_str().unwrap().to_string(), _directory: directory }
    }

    /// Waits for a message that contains this text.
    fn hear(&self, wanted: &str) {
        let mut buffer = [0; 1024];
        loop {
            let length = self.socket.recv(&mut buffer).unwrap_or_else(|error| panic!("{wanted}: {error}"));
            if String::from_utf8_lossy(&buffer[..length]).contains(wanted) {
                return;
            }
        }
    }
}

/// The unit has `Type=notify`, and its ExecStart is `redis-server redis.conf --supervised systemd`. The file contains
/// `daemonize yes`. ExecReload sends SIGHUP, and ExecStop sends SIGQUIT.
#[test]
fn systemd_unit() {
    for stop in ["QUIT", "TERM"] {
        let systemd = Systemd::new();
        let mut server = Setup::shoal()
            .conf("daemonize yes\nsave 900 1")
            .arguments(&["--supervised", "systemd"])
            .environment("NOTIFY_SOCKET", &systemd.address)
            .start();
        systemd.hear("READY=1");
        server.wait_for_log("Ready to accept connections");
        let process = server.pid().to_string();
        assert_eq!(server.info("server", "process_id"), Some(process), "it stays in the foreground");
        assert_eq!(server.call(&["SET", "kept", "yes"]), "OK");

        // After a reload, the server opens the log again and continues.
        fs::rename(server.path("log"), server.path("log.1")).unwrap();
        server.signal("HUP");
        wait_for("a new log", SOON, || server.path("log").exists());
        assert_eq!(server.call(&["GET", "kept"]), "yes");

        server.signal(stop);
        systemd.hear("STOPPING=1");
        assert!(server.wait_for_end().success(), "{stop}");
        let log = server.log();
        assert!(log.contains("User requested shutdown..."), "{log}");
        assert!(log.contains("is now ready to exit, bye bye..."), "{log}");
        server.start();
        assert_eq!(server.call(&["GET", "kept"]), "yes", "{stop} saves the data");
    }
}

/// Scripts send SHUTDOWN and then copy the files, so nothing in the directory changes after the connection has ended.
#[test]
fn files_are_complete_when_the_connection_ends() {
    // To close them takes long enough to see what happens after the first one.
    const CONNECTIONS: usize = 500;
    for kind in ["save 900 1", "appendonly yes"] {
        let server = Setup::shoal().conf(kind).conf("pidfile server.pid").start();
        let mut connections: Vec<_> = (0..CONNECTIONS).map(|_| server.connect()).collect();
        assert_eq!(connections[0].text(&["SET", "key", "value"]), "OK");
        assert!(server.path("server.pid").exists());
        assert_eq!(connections[0].try_call(&["SHUTDOWN"]), None);
        let names = fs::read_dir(server.directory()).unwrap().map(|entry| entry.unwrap().file_name());
        let left: Vec<_> = names
            .filter(|name| {
                let name = name.to_str().unwrap();
                name.ends_with(".lock") || name.ends_with(".pid") || name.starts_with("temp")
            })
            .collect();
        assert!(left.is_empty(), "{kind}: {left:?}");
    }
}

/// Tests the production lines of the unit's redis.conf, and the log messages about the machine. The lines set `supervised
/// systemd` and `daemonize yes`, one save point, passwords, many clients and a memory limit.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn redis_conf_production() {
    let systemd = Systemd::new();
    let lines = "daemonize yes\nsupervised systemd\nsave 5 1\nstop-writes-on-bgsave-error no\nmasterauth 111111\n\
        requirepass 111111\nmaxclients 65535\nmaxmemory 1024000000";
    let mut server = Setup::shoal()
        .password("111111")
        .conf(lines)
        .through(&["sh", "-c", "ulimit -S -n 1024 && exec \"$@\"", "sh"])
        .environment("NOTIFY_SOCKET", &systemd.address)
        .start();
    systemd.hear("READY=1");
    assert!(server.cli(&["PING"]).contains("PONG"));
    let mut bare = crate::support::Connection::open(server.host(), server.port()).unwrap();
    assert_eq!(bare.text(&["PING"]), "NOAUTH Authentication required.");
    for (name, value) in [
        ("maxmemory", "1024000000"),
        ("save", "5 1"),
        ("stop-writes-on-bgsave-error", "no"),
        ("supervised", "systemd"),
        ("masterauth", "111111"),
    ] {
        assert_eq!(server.cli(&["CONFIG", "GET", name]), format!("{name}\n{value}"));
    }

    let log = server.log();
    check_file_limit(&server, &log);
    check_warnings(&log);

    // `save 5 1` saves the change automatically after 5 seconds.
    assert_eq!(server.call(&["SET", "k", "v"]), "OK");
    server.wait_for_log("1 changes in 5 seconds. Saving...");
    server.wait_for_log("Background saving terminated with success");
    server.kill();
    server.start();
    assert_eq!(server.call(&["GET", "k"]), "v");
}

/// Checks that the server raises the limit of open files from 1024. `maxclients 65535` needs a higher limit than some
/// machines allow. The number of clients is reduced in this case.
fn check_file_limit(server: &Server, log: &str) {
    let limits = fs::read_to_string(format!("/proc/{}/limits", server.pid())).unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    let limit: u32 = line.split_whitespace().nth(3).unwrap().parse().unwrap();
    let clients = server.cli(&["CONFIG", "GET", "maxclients"]);
    if limit >= 65_567 {
        let text = "* Increased maximum number of open files to 65567 (it was originally set to 1024).";
        assert!(log.contains(text), "{log}");
        assert_eq!(clients, "maxclients\n65535");
    } else {
        assert!(limit > 1024, "it is raised at least as far as possible: {limit}");
        let text =
            format!("# Current maximum open files is {limit}. maxclients has been reduced to {}", limit - 32);
        assert!(log.contains(&text), "{log}");
        assert_eq!(clients, format!("maxclients\n{}", limit - 32));
    }
}

/// The log contains a warning only if the machine has the problem.
fn check_warnings(log: &str) {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default().trim().to_string();
    assert!(!log.contains("overcommit"), "snapshots do not fork: {log}");
    let backlog: u32 = read("/proc/sys/net/core/somaxconn").parse().unwrap();
    assert_eq!(
        log.contains("# WARNING: The TCP backlog setting of 511 cannot be enforced"),
        backlog < 511,
        "{log}"
    );
    // `disable-thp yes` is the default, so the log has no warning.
    assert!(!log.contains("Transparent Huge Pages"), "{log}");
    let order =
        ["Redis is starting", "Configuration loaded", "Running mode=standalone", "Server initialized"];
    let places: Vec<_> = order.iter().map(|text| log.find(text)).collect();
    assert!(places.iter().all(Option::is_some) && places.is_sorted(), "{places:?}: {log}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn only_a_server_that_forks_needs_overcommit() {
    let overcommit = fs::read_to_string("/proc/sys/vm/overcommit_memory").unwrap();
    let server = Server::shoal("snapshot-method fork");
    server.wait_for_log("Ready to accept connections");
    let log = server.log();
    assert_eq!(
        log.contains("# WARNING Memory overcommit must be enabled!"),
        overcommit.trim() != "1",
        "{log}"
    );
}

/// Without systemd, the same file starts a normal daemon.
#[test]
fn a_daemon_without_its_supervisor() {
    let mut server = Setup::shoal().conf("daemonize yes\nsupervised systemd\npidfile redis.pid").prepare();
    server.spawn();
    assert!(server.wait_for_end().success(), "the first process ends at once");
    server.wait_for_log("systemd supervision requested or auto-detected, but NOTIFY_SOCKET not found!");
    server.wait_for_log("Ready to accept connections");
    let process: u32 = fs::read_to_string(server.path("redis.pid")).unwrap().trim().parse().unwrap();
    crate::support::signal(process, "TERM");
    server.wait_for_log("bye bye");
    wait_for("the end of the daemon", SOON, || Server::try_connect(&server).is_none());
    wait_for("no pid file", SOON, || !server.path("redis.pid").exists());
}

/// The pages of deleted keys return to the system, although no client sends anything.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "long"]
fn an_idle_server_returns_unused_memory() {
    let server = Server::shoal("enable-debug-command yes");
    assert_eq!(server.call(&["DEBUG", "POPULATE", "300000", "key", "100"]), "OK");
    let pages = || -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/statm", server.pid())).unwrap();
        text.split(' ').nth(1).unwrap().parse().unwrap()
    };
    let before = pages();
    assert_eq!(server.call(&["FLUSHALL"]), "OK");
    wait_for("most memory has returned", LATER, || pages() < before / 2);
}
