//! Plays the recorded sessions of twemproxy again. `twemproxy.md` has the requests and the replies.
//!
//! The proxy differs in three points. Where twemproxy drops the connection, it sends an error. And it reads requests as Redis does.
//! It also tests an ejected server before that gets keys again.

use crate::proxy::pool::{NAMES, Program, Proxy};
use crate::proxy::replay::{self, Check, nothing_happens};
use crate::support::{Kind, SOON, Server, Setup, wait_for};

for_each_kind! {
    sessions_with_two_servers,
    sessions_with_passwords_and_databases,
    sessions_with_failures,
}

const SESSIONS: &str = include_str!("twemproxy.md");

fn play<C: Into<Check>>(
    proxy: &Proxy,
    title: &str,
    check: impl Fn(&str, &str) -> C,
    on_event: impl FnMut(&str),
) {
    replay::play(proxy.port(), (SESSIONS, title), check, on_event);
}

/// A proxy over two servers.
fn over(servers: &[Server; 2], settings: &str) -> Proxy {
    Proxy::over(Program::Shoal, &[&servers[0], &servers[1]], settings)
}

fn sessions_with_two_servers(kind: Kind) {
    let start = |settings| {
        let servers = [Setup::new(kind).start(), Setup::new(kind).start()];
        let proxy = over(&servers, settings);
        (servers, proxy)
    };
    let (_servers, proxy) = start("");
    // The order of one reply is random. The other one contains the version of the server.
    let is_skipped = |row: &str, _: &str| row == "`COMMAND`" || kind == Kind::Shoal && row.contains("LOLWUT");
    play(&proxy, "Ordinary commands", is_skipped, nothing_happens);
    play(&proxy, "Refused commands", |_, _| false, nothing_happens);
    play(&proxy, "AUTH in a pool without `redis_auth`", |_, _| false, nothing_happens);
    // Where twemproxy closes the connection, Redis and this proxy continue or wait for more. Redis knows no numbers like 01.
    let is_skipped = |row: &str, reply: &str| reply == "connection closed" || row.contains("*01");
    play(&proxy, "Malformed input", is_skipped, nothing_happens);
    let (_servers, proxy) = start("hash_tag: \"{}\"");
    play(&proxy, "Several keys", |_, _| false, nothing_happens);
}

fn sessions_with_passwords_and_databases(kind: Kind) {
    let with_password = Setup::new(kind).password("secret").start();
    let without = Setup::new(kind).start();
    let both = "redis_db: 3\nredis_auth: secret";
    for (title, server, settings) in [
        ("AUTH", &with_password, "redis_auth: secret"),
        ("Passwords that do not match", &with_password, "redis_auth: other"),
        ("Server with a password, pool without `redis_auth`", &with_password, ""),
        ("`redis_db: 3`", &without, "redis_db: 3"),
        ("`redis_db: 3` with `redis_auth: secret`", &with_password, both),
    ] {
        let proxy = Proxy::over(Program::Shoal, &[server], settings);
        play(
            &proxy,
            title,
            |_, _| false,
            |event| {
                assert!(event.starts_with("on the server: EXISTS dbkey"), "{event}");
                let mut client = server.connect();
                let expected = if settings == both { ["1", "0"] } else { ["0", "1"] };
                let mut exists = |database| {
                    assert_eq!(client.text(&["SELECT", database]), "OK");
                    client.text(&["EXISTS", "dbkey"])
                };
                assert_eq!([exists("0"), exists("3")], expected, "{title}");
            },
        );
    }
}

fn sessions_with_failures(kind: Kind) {
    let mut servers = [Setup::new(kind).start(), Setup::new(kind).start()];
    let slow = over(&servers, "timeout: 400");
    // On a busy machine, a healthy server can be late, too.
    wait_for("the data", SOON, || slow.connect().text(&["SET", "k1", "v"]) == "OK");
    servers.iter().for_each(|server| server.signal("STOP"));
    play(&slow, "Server too slow", |_, reply| !reply.contains("timed out"), nothing_happens);
    servers.iter().for_each(|server| server.signal("CONT"));
    wait_for("the servers continue", SOON, || slow.connect().text(&["GET", "k1"]) == "v");
    for (title, settings) in [
        ("Ejection after one failure", "server_failure_limit: 1\nserver_retry_timeout: 2000"),
        ("Ejection after three failures", "server_failure_limit: 3\nserver_retry_timeout: 1000"),
    ] {
        let proxy = over(&servers, &format!("auto_eject_hosts: true\n{settings}"));
        assert_eq!(proxy.connect().text(&["SET", "hello", "old"]), "OK");
        play(
            &proxy,
            title,
            // twemproxy gives keys to a server that is still down.
            |_, reply| title.ends_with("one failure") && reply.contains("Connection refused"),
            |event| match event {
                "the second server stops" => {
                    servers[1].kill();
                    let errors = || proxy.statistics()["alpha"][NAMES[1]]["server_err"].as_u64();
                    wait_for("the failed connection", SOON, || errors() == Some(1));
                }
                "2.1 s later, still down" => {
                    let errors = || proxy.statistics()["alpha"][NAMES[1]]["server_err"].as_u64();
                    wait_for("the failed test", SOON, || errors() > Some(1));
                    assert_eq!(proxy.connect().text(&["GET", "hello"]), "elsewhere");
                }
                "started again, empty, and 2.1 s later" => {
                    servers[1].start();
                    proxy.wait_for_log("returns to the pool", 1);
                }
                _ => panic!("unexpected event: {event}"),
            },
        );
        if !servers[1].is_started() {
            servers[1].start();
        }
    }
    servers[0].kill();
    let one = over(&servers, "");
    play(&one, "One of two servers down", |_, _| false, nothing_happens);
    servers[1].kill();
    play(&one, "Server down", |_, _| false, nothing_happens);
    let ejecting = over(&servers, "auto_eject_hosts: true\nserver_failure_limit: 1");
    play(&ejecting, "No server left", |_, _| false, nothing_happens);
}
