//! The program under the name of twemproxy, and what it refuses.

use crate::proxy::pool::{NAMES, Program, Proxy, pool};
use crate::support::{Connection, Kind, Port, SHOAL, SOON, Server, Setup, signal, wait_for};
use shoal_protocol::value::Value;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Output};
use tempfile::TempDir;

for_each_client! {
    twemproxy_limits,
}

for_each_kind! {
    twemproxy_limits_are_off_in_proxy_toml,
    twemproxy_pool,
    reload_keeps_clients,
}

/// The settings of the document.
const SETTINGS: &str = "hash: fnv1a_64\ndistribution: ketama\nauto_eject_hosts: true\nserver_retry_timeout: 2000\n\
    server_failure_limit: 1";

fn run(program: &str, words: &[&str]) -> Output {
    Command::new("timeout").args(["20", program]).args(words).output().unwrap()
}

/// The service script of the document starts `nutcracker -d -c FILE`, finds the process by its name, and ends it with SIGTERM.
fn twemproxy_pool(kind: Kind) {
    let servers = [Server::shoal(""), Setup::new(kind).start()];
    let servers: Vec<&Server> = servers.iter().collect();
    let directory = TempDir::with_prefix("shoal-test-").unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    symlink(SHOAL, path("nutcracker")).unwrap();
    let (port, statistics) = (Port::take(), Port::take());
    fs::write(path("n.yml"), pool("alpha", port.number(), SETTINGS, &servers)).unwrap();
    let checked = run(&path("nutcracker"), &["-t", "-c", &path("n.yml")]);
    assert!(checked.status.success());
    assert!(String::from_utf8_lossy(&checked.stderr).contains("syntax is ok"));
    let options = [
        "-d",
        "-c",
        &path("n.yml"),
        "-p",
        &path("pid"),
        "-o",
        &path("log"),
        "-s",
        &statistics.number().to_string(),
    ]
    .map(str::to_owned);
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    assert!(run(&path("nutcracker"), &options).status.success());
    let process: u32 =
        wait_for("the pid file", SOON, || fs::read_to_string(path("pid")).ok()?.trim().parse().ok());
    if cfg!(target_os = "linux") {
        assert_eq!(fs::read_to_string(format!("/proc/{process}/comm")).unwrap().trim(), "nutcracker");
    }
    let mut client = wait_for("the pool listens", SOON, || Connection::open("127.0.0.1", port.number()));
    assert_eq!(client.text(&["SET", "k1", "aaa"]), "OK");
    assert_eq!(client.text(&["SET", "hello", "bbb"]), "OK");
    assert_eq!([servers[0].call(&["GET", "k1"]), servers[1].call(&["GET", "hello"])], ["aaa", "bbb"]);
    signal(process, "TERM");
    let log = || fs::read_to_string(path("log")).unwrap();
    wait_for("the end", SOON, || log().contains("The proxy has stopped"));
    assert!(!fs::exists(path("pid")).unwrap());
    assert!(log().contains("Pool alpha listens on 127.0.0.1:"), "{}", log());
}

/// What twemproxy refuses gets an error that names the reason, and the connection stays open.
fn twemproxy_limits(client: &[&str]) {
    let server = Server::shoal("");
    let proxy = Proxy::over(Program::Shoal, &[&server], SETTINGS);
    for words in [&["keys", "*"][..], &["watch", "k1"]] {
        let output = Command::new(client[0])
            .args(&client[1..])
            .args(["-p", &proxy.port().to_string()])
            .args(words)
            .output()
            .unwrap();
        let expected = format!("ERR unsupported command '{}'.", words[0]);
        assert!(String::from_utf8_lossy(&output.stdout).starts_with(&expected), "{output:?}");
    }
    let mut client = proxy.connect();
    assert!(client.text(&["KEYS", "*"]).starts_with("ERR"));
    assert_eq!(client.text(&["PING"]), "PONG");
}

/// The proxy's own file turns on what twemproxy refuses.
fn twemproxy_limits_are_off_in_proxy_toml(kind: Kind) {
    let servers = [Setup::new(kind).start(), Setup::new(kind).start()];
    let proxy = Proxy::start(Program::Shoal, 1, |ports| {
        let [first, second] = servers.each_ref().map(|server| format!("\"127.0.0.1:{}\"", server.port()));
        format!(
            "[pools.alpha]\nthreads = 2\nlisten = \"127.0.0.1:{}\"\nservers = [{first}, {second}]\n",
            ports[0].number()
        )
    });
    let mut client = proxy.connect();
    let names: BTreeSet<String> = (0..500).map(|number| format!("key:{number}")).collect();
    for name in &names {
        assert_eq!(client.text(&["SET", name, "value"]), "OK");
    }
    assert_eq!(client.text(&["DBSIZE"]), "500");
    let texts = |value: &Value| -> Vec<String> {
        value.as_elements().unwrap().iter().map(|element| element.as_text().unwrap().into_owned()).collect()
    };
    assert_eq!(texts(&client.call(&["KEYS", "*"])).into_iter().collect::<BTreeSet<_>>(), names);
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        let page = client.call(&["SCAN", &cursor, "COUNT", "50"]);
        let [next, keys] = page.as_elements().unwrap() else { panic!("{page:?}") };
        found.extend(texts(keys));
        cursor = next.as_text().unwrap().into_owned();
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found, names);
    // A change by another client ends the transaction.
    for (changes, expected) in [(false, Some(2)), (true, None)] {
        assert_eq!(client.text(&["SET", "{t}a", "7"]), "OK");
        assert_eq!(client.text(&["WATCH", "{t}a"]), "OK");
        if changes {
            assert_eq!(proxy.connect().text(&["SET", "{t}a", "9"]), "OK");
        }
        assert_eq!(client.text(&["MULTI"]), "OK");
        assert_eq!(client.text(&["SET", "{t}b", "x"]), "QUEUED");
        assert_eq!(client.text(&["INCR", "{t}a"]), "QUEUED");
        let result = client.call(&["EXEC"]);
        assert_eq!(result.as_elements().map(<[Value]>::len), expected);
    }
    let mut waiting = proxy.connect();
    waiting.send(&["BLPOP", "list", "0"]);
    wait_for("the waiting client", SOON, || {
        servers.iter().any(|server| server.info("clients", "blocked_clients").as_deref() == Some("1"))
    });
    assert_eq!(client.text(&["RPUSH", "list", "a"]), "1");
    assert_eq!(texts(&waiting.read()), ["list", "a"]);
    let mut subscriber = proxy.connect();
    subscriber.call(&["SUBSCRIBE", "news"]);
    assert_eq!(client.text(&["PUBLISH", "news", "hello"]), "1");
    assert_eq!(texts(&subscriber.read()), ["message", "news", "hello"]);
}

#[test]
fn wrong_files_end_the_start() {
    let directory = TempDir::with_prefix("shoal-test-").unwrap();
    let file = directory.path().join("a.yml");
    let file = file.to_str().unwrap();
    fs::write(file, "alpha:\n  listen: 127.0.0.1:1\n  servers:\n   - 127.0.0.1:6379:1\n").unwrap();
    for (words, expected) in [
        (&["proxy", file][..], "pool 'alpha' is for memcached"),
        (
            &["proxy", "/nonexistent.yml"],
            "cannot read the configuration file '/nonexistent.yml': No such file",
        ),
        (&["proxy", "-x"], "invalid option -- 'x'"),
    ] {
        let output = run(SHOAL, words);
        assert_eq!(output.status.code(), Some(1));
        let shown = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(shown.contains(expected), "{shown}");
    }
}

/// SIGHUP replaces a server. The client keeps its connection, and a file with a mistake changes nothing.
fn reload_keeps_clients(kind: Kind) {
    let servers = [Setup::new(kind).start(), Setup::new(kind).start(), Server::shoal("")];
    let proxy = Proxy::over(Program::Shoal, &[&servers[0], &servers[1]], "");
    let mut client = proxy.connect();
    assert_eq!(client.text(&["SET", "k1", "first"]), "OK");
    proxy.reload("", &[&servers[2], &servers[1]]);
    proxy.wait_for_log("Pool alpha has a new configuration", 1);
    assert_eq!(servers[2].call(&["SET", "k1", "third"]), "OK");
    wait_for("the new server", SOON, || client.text(&["GET", "k1"]) == "third");
    proxy.reload("hash: nosuch", &[&servers[0], &servers[1]]);
    proxy.wait_for_log("The present configuration stays in use: ", 1);
    assert_eq!(client.text(&["GET", "k1"]), "third");
}

/// Programs that read the statistics of twemproxy find the same fields.
#[test]
#[ignore = "needs twemproxy"]
fn statistics_have_the_fields_of_twemproxy() {
    let server = Server::redis("");
    let fields = |program| {
        let proxy = Proxy::over(program, &[&server], "");
        let mut client = proxy.connect();
        assert_eq!(client.text(&["SET", "k1", "a"]), "OK");
        let found = proxy.statistics();
        if program == Program::Shoal {
            let server = &found["alpha"][NAMES[0]];
            assert_eq!([&server["requests"], &server["responses"], &server["server_connections"]], [1, 1, 1]);
        }
        names(&found)
    };
    assert_eq!(fields(Program::Shoal), fields(Program::Nutcracker));
}

/// The names of all fields, nested ones included.
fn names(value: &serde_json::Value) -> Vec<String> {
    let fields = value.as_object().into_iter().flatten();
    let mut names: Vec<String> = fields
        .flat_map(|(name, value)| {
            let inner = names(value).into_iter().map(move |inner| format!("{name}.{inner}"));
            std::iter::once(name.clone()).chain(inner)
        })
        .collect();
    names.sort();
    names
}
