//! What operators use: metrics, signals, settings at run time, and names of servers.

use crate::proxy::pool::{Program, Proxy};
use crate::support::{Kind, Port, SOON, Server, Setup, wait_for};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

for_each_kind! {
    settings_of_predixy_at_run_time,
}

/// A proxy with the lines of `proxy.toml` before its pool, and in it.
fn start(servers: &[&Server], general: &str, pool: &str) -> Proxy {
    let servers: Vec<String> =
        servers.iter().map(|server| format!("\"localhost:{}\"", server.port())).collect();
    Proxy::start(Program::Shoal, 1, |ports| {
        format!(
            "{general}\n[pools.alpha]\nlisten = \"127.0.0.1:{}\"\nservers = [{}]\n{pool}\n",
            ports[0].number(),
            servers.join(", ")
        )
    })
}

fn http(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn metrics_and_health() {
    let servers = [Server::shoal(""), Server::shoal("")];
    let port = Port::take();
    let metrics = format!("metrics = \"127.0.0.1:{}\"", port.number());
    let proxy = start(&[&servers[0], &servers[1]], &metrics, "threads = 2\nslow_ms = 50");
    for _ in 0..4 {
        assert_eq!(proxy.connect().text(&["MSET", "a", "1", "b", "2", "c", "3"]), "OK");
    }
    let text = http(port.number(), "/metrics");
    assert!(text.starts_with("HTTP/1.1 200 OK\r\n"), "{text}");
    let requests = "shoal_proxy_command_latency_seconds_count{pool=\"alpha\",command=\"mset\"} ";
    let count = text.lines().find_map(|line| line.strip_prefix(requests)).unwrap();
    assert!(count.parse::<u32>().unwrap() >= 4, "{text}");
    assert!(text.contains(&format!("\nredis_commands_total{{cmd=\"mset\"}} {count}\n")), "{text}");
    assert!(text.contains("\nredis_up 1\n") && text.contains("\nredis_connected_clients "), "{text}");
    assert!(http(port.number(), "/health").ends_with("alpha: 2 of 2 servers work\n"));
    assert!(http(port.number(), "/").starts_with("HTTP/1.1 404"));
    // Both threads count together.
    let info = proxy.connect().text(&["INFO", "stats"]);
    let commands = crate::support::field(&info, "total_commands_processed").unwrap();
    assert!(commands.parse::<u32>().unwrap() >= 4, "{info}");
    let slow = "redis.call('SET', KEYS[1], 1) local began = os.clock() while os.clock() < began + 0.1 do end";
    proxy.connect().call(&["EVAL", slow, "1", "a"]);
    proxy.wait_for_log("ms for 'EVAL redis.call", 1);
}

/// A client gets the reply to its open request before the proxy ends.
#[test]
fn the_end_waits_for_open_requests() {
    let server = Server::shoal("");
    let mut proxy = start(&[&server], "", "");
    let (mut idle, mut busy) = (proxy.connect(), proxy.connect());
    assert_eq!(idle.text(&["PING"]), "PONG");
    busy.send(&["DEBUG", "SLEEP", "0.5"]);
    wait_for("the request arrives", SOON, || {
        proxy.statistics()["alpha"][format!("localhost:{}", server.port())]["out_queue"].as_u64() == Some(1)
    });
    assert_eq!(proxy.stop(), Some(0));
    assert_eq!(busy.read().as_text().as_deref(), Some("OK"));
    assert!(idle.try_read().is_none());
}

/// Scripts send all requests, and then only read. After SELECT, the next request waits for the earlier
/// replies.
#[test]
fn requests_before_the_end_of_the_input_are_answered() {
    let server = Server::shoal("");
    let proxy = start(&[&server], "", "");
    let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
    stream.write_all(b"SET a 1\r\nSELECT 1\r\nSET a 2\r\nSELECT 0\r\nGET a\r\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    stream.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, "+OK\r\n+OK\r\n+OK\r\n+OK\r\n$1\r\n1\r\n");
}

#[test]
fn large_replies_and_hot_keys_come_from_all_servers() {
    let servers = [(); 2].map(|()| Server::shoal("commandlog-reply-larger-than 50000"));
    let proxy = start(&[&servers[0], &servers[1]], "", "");
    let mut client = proxy.connect();
    assert_eq!(client.text(&["HOTKEYS", "GET"]), "");
    assert_eq!(client.text(&["HOTKEYS", "START", "METRICS", "1", "NET"]), "OK");
    for (server, key) in servers.iter().zip(["first", "second"]) {
        assert_eq!(server.call(&["SETRANGE", key, "50000", "x"]), "50001");
        server.call(&["GET", key]);
    }
    assert_eq!(client.text(&["HOTKEYS", "STOP"]), "OK");
    for words in [&["HOTKEYS", "GET"][..], &["COMMANDLOG", "GET", "10", "large-reply"]] {
        let reply = client.text(words);
        assert!(reply.contains("\nfirst\n") && reply.contains("\nsecond\n"), "{reply}");
    }
    assert_eq!(client.text(&["COMMANDLOG", "LEN", "large-reply"]), "2");
    assert_eq!(client.text(&["COMMANDLOG", "RESET", "large-reply"]), "OK");
    assert_eq!(client.text(&["COMMANDLOG", "LEN", "large-reply"]), "0");
}

/// The server sees only the password of the proxy. The proxy checks the permissions of each client, also in
/// transactions and scripts.
#[test]
fn users_have_their_own_permissions() {
    let server = Setup::shoal().password("inner").start();
    let users = "users = [\"default off\", \"anna on >secret ~a* %R~b* +@all -flushall\"]";
    let proxy = start(&[&server], "", &format!("server_password = \"inner\"\n{users}"));
    assert_eq!(server.call(&["SET", "b", "2"]), "OK");
    let mut client = proxy.connect();
    assert_eq!(client.text(&["GET", "a"]), "NOAUTH Authentication required.");
    assert_eq!(
        client.text(&["AUTH", "anna", "x"]),
        "WRONGPASS invalid username-password pair or user is disabled."
    );
    assert!(client.text(&["HELLO", "2", "AUTH", "anna", "secret"]).contains("\nproto\n2\n"));
    for (words, expected) in [
        (&["SET", "a", "1"][..], "OK"),
        (&["GET", "b"], "2"),
        (&["SET", "b", "1"], "NOPERM No permissions to access a key"),
        (&["FLUSHALL"], "NOPERM User anna has no permissions to run the 'flushall' command"),
        (&["EVAL", "return redis.call('GET', KEYS[1])", "1", "a"], "1"),
        (&["EVAL", "return 1", "1", "c"], "NOPERM No permissions to access a key"),
        (&["MULTI"], "OK"),
        (&["INCR", "a"], "QUEUED"),
        (&["INCR", "b"], "NOPERM No permissions to access a key"),
        (&["EXEC"], "EXECABORT Transaction discarded because of previous errors."),
        (&["GET", "a"], "1"),
    ] {
        assert_eq!(client.text(words), expected, "{words:?}");
    }
}

fn settings_of_predixy_at_run_time(kind: Kind) {
    let server = Setup::new(kind).start();
    let proxy = Proxy::predixy(|_| {
        format!(
            "WorkerThreads 3\nStandaloneServerPool {{\nRefreshMethod fixed\nGroup a {{\n+ 127.0.0.1:{}\n}}\n}}\n",
            server.port()
        )
    });
    let mut client = proxy.connect();
    assert_eq!(client.text(&["SET", "a", "1"]), "OK");
    for (value, expected) in [("1K", "OOM the proxy has reached its memory limit"), ("0", "1")] {
        assert_eq!(client.text(&["CONFIG", "SET", "MaxMemory", value]), "OK");
        wait_for("all threads have the value", SOON, || {
            (0..6).all(|_| proxy.connect().text(&["GET", "a"]) == expected)
        });
    }
    assert_eq!(client.text(&["CONFIG", "SET", "MaxMemory", "1T"]), "ERR argument wrong");
    let found = client.call(&["CONFIG", "GET", "workerthreads"]);
    let found: Vec<_> = found.as_elements().unwrap().iter().map(|value| value.as_text().unwrap()).collect();
    assert_eq!(found, ["WorkerThreads", "3"]);
    let info = client.text(&["INFO"]);
    for line in ["# Proxy", "RedisMode:proxy", "# Servers", "Role:master", "# LatencyMonitor"] {
        assert!(info.lines().any(|found| found == line), "{line}\n{info}");
    }
    assert_eq!(client.text(&["CONFIG", "SET", "ClientTimeout", "1"]), "OK");
    let mut idle = proxy.connect();
    idle.reply_timeout(Duration::from_secs(20));
    assert!(idle.try_read().is_none(), "a silent client is disconnected");
}

/// The end of the input can arrive while a request waits for earlier replies.
#[test]
fn waiting_requests_survive_the_end_of_the_input() {
    let server = Server::shoal("");
    let proxy = start(&[&server], "", "");
    let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
    stream.write_all(b"DEBUG SLEEP 0.5\r\nSELECT 1\r\nSET a 2\r\n").unwrap();
    wait_for("the request arrives", SOON, || {
        proxy.statistics()["alpha"][format!("localhost:{}", server.port())]["out_queue"].as_u64() == Some(1)
    });
    stream.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    stream.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, "+OK\r\n+OK\r\n+OK\r\n");
}
