//! The recorded sessions with predixy. `predixy.md` has the requests and the replies.
//!
//! The proxy differs in these points: it accepts all commands as plain lines, it reads requests as Redis
//! does, subscribers get the messages of all channels, and one slow command does not delay others.

use crate::proxy::pool::Proxy;
use crate::proxy::replay::{self, Check, nothing_happens};
use crate::support::{Connection, Kind, SOON, Server, Setup, wait_for};

for_each_kind! {
    sessions_with_two_groups,
    sessions_with_one_group,
    sessions_with_passwords,
    sessions_with_failures,
}

const SESSIONS: &str = include_str!("predixy.md");

fn play<C: Into<Check>>(
    proxy: &Proxy,
    title: &str,
    check: impl Fn(&str, &str) -> C,
    on_event: impl FnMut(&str),
) {
    replay::play(proxy.port(), (SESSIONS, title), check, on_event);
}

/// A proxy with one group for each server. `general` and `pool` are additional lines.
fn over(servers: &[&Server], general: &str, pool: &str) -> Proxy {
    Proxy::predixy(|_| {
        let groups: String = servers
            .iter()
            .enumerate()
            .map(|(index, server)| format!("Group g{index} {{\n+ 127.0.0.1:{}\n}}\n", server.port()))
            .collect();
        format!(
            "{general}\nStandaloneServerPool {{\nRefreshMethod fixed\nHash crc16\nHashTag \"{{}}\"\nDistribution modula\n{pool}\n{groups}}}\n"
        )
    })
}

fn sessions_with_two_groups(kind: Kind) {
    let servers = [Setup::new(kind).start(), Setup::new(kind).start()];
    let proxy = over(&[&servers[0], &servers[1]], "", "Databases 16");
    play(&proxy, "Two groups behind sentinels", |_, _| false, nothing_happens);
    // Redis continues after empty arrays and waits for the rest of incomplete requests.
    let is_skipped = |row: &str, reply: &str| reply == "connection closed" || row.contains("GET k1\\r");
    play(&proxy, "Malformed input", is_skipped, nothing_happens);
    servers.iter().for_each(|server| drop(server.call(&["FLUSHALL"])));
    let mut client = proxy.connect();
    for key in ["x1", "y1"] {
        assert_eq!(client.text(&["SET", key, "a"]), "OK");
    }
    play(&proxy, "SCAN over two groups", |_, _| false, nothing_happens);
}

fn sessions_with_one_group(kind: Kind) {
    let server = Setup::new(kind).start();
    let proxy = over(&[&server], "", "Databases 4\nServerTimeout 1");
    play(
        &proxy,
        "Transactions, one group",
        // Servers list keys in any order.
        |_, reply| if reply.starts_with("`*2\\r\\n*2") { Check::Length } else { Check::Reply },
        |event| {
            assert_eq!(event, "another client sets `w`");
            assert_eq!(proxy.connect().text(&["SET", "w", "2"]), "OK");
        },
    );
    play(&proxy, "Blocking commands", |row, _| row.contains("in one packet"), nothing_happens);
    let publish = |channel: &str, text: &str| {
        wait_for("the subscription", SOON, || proxy.connect().text(&["PUBLISH", channel, text]) == "1");
    };
    play(
        &proxy,
        "Pub/sub, one group",
        |row, _| row.starts_with("`UNSUBSCRIBE"),
        |event| match event {
            "(arrives)" => publish("c1", "hi"),
            "(another client publishes to px)" => publish("px", "yo"),
            event => assert!(event.starts_with("another client: PUBLISH c1 hi"), "{event}"),
        },
    );
}

fn sessions_with_passwords(kind: Kind) {
    let ca = "Authority {\nAuth {\nMode read\nKeyPrefix Info\n}\nAuth abc {\nMode write\n}\nAuth def {\nMode write\n\
        ReadKeyPrefix \"User Stats\"\nWriteKeyPrefix User\n}\nAuth \"#a complex password#\" {\nMode admin\n}\n}";
    let servers = [Setup::new(kind).start(), Setup::new(kind).start()];
    let both = [&servers[0], &servers[1]];
    let proxy = over(&both, ca, "");
    play(&proxy, "Authority", |row, reply| row.contains("CONFIG") && reply.contains("Bind"), nothing_happens);
    let only = over(&both, "Authority {\nAuth abc {\nMode admin\n}\n}", "");
    play(&only, "Authority without a default entry", |_, _| false, nothing_happens);
    let with_password = Setup::new(kind).password("secret").start();
    let proxy = over(&[&with_password], "", "Password secret");
    play(&proxy, "Server with a password", |_, _| false, nothing_happens);
    let proxy = over(&[&with_password], "", "");
    play(&proxy, "Server with a password, pool without", |_, _| false, nothing_happens);
}

fn sessions_with_failures(kind: Kind) {
    let mut servers = [Setup::new(kind).start(), Setup::new(kind).start()];
    let proxy = over(&[&servers[0], &servers[1]], "", "ServerTimeout 1");
    wait_for("the data", SOON, || proxy.connect().text(&["MSET", "k1", "v", "k2", "v"]) == "OK");
    servers.iter().for_each(|server| server.signal("STOP"));
    play(
        &proxy,
        "Servers too slow",
        |row, reply| row.contains("SET") || reply.contains("$1"),
        nothing_happens,
    );
    servers.iter().for_each(|server| server.signal("CONT"));
    let proxy = over(&[&servers[0], &servers[1]], "", "ServerFailureLimit 2\nServerRetryTimeout 60");
    // The servers have just resumed, so the first connections can fail.
    wait_for("both servers", SOON, || proxy.connect().text(&["MSET", "k1", "v", "k2", "v"]) == "OK");
    let attempts = || -> usize {
        let info = proxy.connect().text(&["INFO", "Servers"]);
        info.lines().filter_map(|line| line.strip_prefix("Connect:")?.trim().parse::<usize>().ok()).sum()
    };
    let down = usize::from(servers[0].call(&["EXISTS", "k2"]) == "0");
    play(
        &proxy,
        "One of two servers down",
        |_, _| false,
        |event| {
            assert_eq!(event, "the second server stops");
            let before = attempts();
            servers[down].kill();
            wait_for("the failed connection", SOON, || attempts() > before);
        },
    );
    let proxy = over(&[&servers[down]], "", "ServerFailureLimit 2\nServerRetryTimeout 60");
    play(&proxy, "Server never up", |_, _| false, nothing_happens);
    assert!(Connection::open("127.0.0.1", proxy.port()).is_some());
}
