//! The scenarios of the document about predixy, over Shoal and over Redis.

use crate::proxy::pool::Proxy;
use crate::support::cluster::{Cluster, key_of};
use crate::support::sentinels::{NAME, Watched};
use crate::support::{Connection, Kind, LATER, SOON, Server, Setup, field, wait_for};

for_each_kind! {
    predixy_sentinel_two_groups,
    predixy_sentinel_one_group,
    predixy_failover,
    predixy_worker_outlasts_a_planned_failover,
    predixy_cluster,
}

/// The pool of the document, with these groups.
fn pool(sentinels: &[Server], groups: &[&str]) -> String {
    let sentinels: String =
        sentinels.iter().map(|server| format!("        + 127.0.0.1:{}\n", server.port())).collect();
    let groups: String = groups.iter().map(|name| format!("    Group {name} {{\n    }}\n")).collect();
    format!(
        "SentinelServerPool {{\n    Databases 16\n    Hash crc16\n    HashTag \"{{}}\"\n    Distribution modula\n    \
         MasterReadPriority 60\n    StaticSlaveReadPriority 50\n    DynamicSlaveReadPriority 50\n    RefreshInterval 1\n    \
         ServerTimeout 1\n    ServerFailureLimit 10\n    ServerRetryTimeout 1\n    KeepAlive 120\n    Sentinels {{\n{sentinels}    }}\n{groups}}}\n"
    )
}

/// Three Sentinels watch two primaries.
fn predixy_sentinel_two_groups(kind: Kind) {
    let servers = [Setup::new(kind).start(), Setup::new(kind).start()];
    let [first, second] = servers.each_ref().map(Server::port);
    let monitor =
        format!("sentinel monitor ooxx 127.0.0.1 {first} 2\nsentinel monitor xxoo 127.0.0.1 {second} 2");
    let sentinels: Vec<Server> = (0..3).map(|_| Setup::sentinel(kind, &monitor).start()).collect();
    let proxy = Proxy::predixy(|_| pool(&sentinels, &["ooxx", "xxoo"]));
    let mut client = proxy.connect();
    assert_eq!(client.text(&["SET", "k1", "haha"]), "OK");
    assert_eq!(client.text(&["SET", "k2", "hello"]), "OK");
    let keys = servers.each_ref().map(|server| server.cli(&["keys", "*"]).trim().to_owned());
    assert_eq!(keys, ["k1", "k2"]);
    assert_eq!(client.text(&["SET", "{haha}k3", "12"]), "OK");
    assert_eq!(client.text(&["SET", "{haha}k4", "23423"]), "OK");
    assert!(servers.iter().any(|server| server.call(&["EXISTS", "{haha}k3", "{haha}k4"]) == "2"));
    assert_eq!(client.text(&["WATCH", "{haha}k3"]), "ERR forbid transaction in current server pool");
    assert_eq!(client.text(&["KEYS", "*"]), "ERR unknown command 'keys'");
}

fn predixy_sentinel_one_group(kind: Kind) {
    let group = Watched::start(kind, &[kind]);
    let proxy = Proxy::predixy(|_| pool(&group.sentinels, &[NAME]));
    let mut client = proxy.connect();
    assert_eq!(client.text(&["SET", "{haha}k4", "23423"]), "OK");
    for (words, expected) in [
        (&["WATCH", "{haha}k3"][..], "OK"),
        (&["MULTI"], "OK"),
        (&["GET", "{haha}k4"], "QUEUED"),
        (&["SET", "k1", "abc"], "QUEUED"),
        (&["SET", "k2", "def"], "QUEUED"),
    ] {
        assert_eq!(client.text(words), expected);
    }
    let results = client.call(&["EXEC"]);
    let results: Vec<_> =
        results.as_elements().unwrap().iter().map(|value| value.as_text().unwrap()).collect();
    assert_eq!(results, ["23423", "OK", "OK"]);
    assert_eq!(client.text(&["GET", "k1"]), "abc");
    // The proxy knows the replicas, but reads from the primary while it works.
    wait_for("the proxy knows the replicas", SOON, || {
        let info = client.text(&["INFO", "Servers"]);
        [info.matches("Role:master").count(), info.matches("Role:slave").count()] == [1, 2]
    });
    assert_eq!(client.text(&["GET", "k2"]), "def");
}

/// A client continues through a failover on demand, and through a crash of the primary. Only a write that is on its way when a server
/// closes the connection can get an error, because the server may have carried it out.
fn predixy_failover(kind: Kind) {
    let mut group = Watched::start(kind, &[kind, kind, kind]);
    let text = pool(&group.sentinels, &[NAME]).replace("ServerTimeout 1\n", "ServerTimeout 20\n");
    let proxy = Proxy::predixy(|_| text);
    let mut client = proxy.connect();
    client.reply_timeout(LATER);
    assert_eq!(client.text(&["SET", "k1", "v"]), "OK");
    // A primary can confirm writes before its replicas have them.
    let mut primary = group.servers[0].connect();
    assert_eq!(primary.text(&["SET", "k1", "v"]), "OK");
    assert_eq!(primary.text(&["WAIT", "2", "10000"]), "2");
    assert_eq!(group.sentinels[0].call(&["SENTINEL", "FAILOVER", NAME]), "OK");
    let mut lost = 0;
    let mut write = || match client.text(&["SET", "k1", "w"]).as_str() {
        "OK" => {}
        "ERR server connection close" => lost += 1,
        other => panic!("{other}"),
    };
    let now = std::thread::scope(|scope| {
        let failover = scope.spawn(|| group.wait_for_failover(0));
        let mut reader = proxy.connect();
        wait_for("the end of the failover", 3 * LATER, || {
            write();
            // The old primary accepts writes until the Sentinels reach it, so some are lost.
            assert!(["v", "w"].contains(&reader.text(&["GET", "k1"]).as_str()));
            failover.is_finished()
        });
        failover.join().unwrap()
    });
    write();
    // A Sentinel repeats its order if an older report of the primary was on its way. Each order closes the clients, and then the subscribers.
    let kills = group.servers[0].info("commandstats", "cmdstat_client|kill").unwrap();
    let kills: u32 = shoal_protocol::info::property(&kills, ',', "calls").unwrap().parse().unwrap();
    assert!(lost <= kills / 2, "{lost} writes after {kills} kills");
    let mut primary = group.servers[now].connect();
    assert_eq!(primary.text(&["SET", "k1", "w"]), "OK");
    assert_eq!(primary.text(&["WAIT", "2", "10000"]), "2");
    group.servers[now].kill();
    // The proxy repeats a read that meets the closed connection. After it, no write is sent there.
    assert_eq!(client.text(&["GET", "k1"]), "w");
    // This write waits for the next primary.
    assert_eq!(client.text(&["SET", "k1", "z"]), "OK");
    assert_eq!(client.text(&["GET", "k1"]), "z");
}

fn predixy_worker_outlasts_a_planned_failover(kind: Kind) {
    let group = Watched::start(kind, &[kind]);
    let text = pool(&group.sentinels, &[NAME]).replace("ServerTimeout 1\n", "ServerTimeout 20\n");
    let proxy = Proxy::predixy(|_| text);
    let mut worker = proxy.connect();
    worker.send(&["BLPOP", "jobs", "0"]);
    group.servers[0].wait_for_info("clients", "blocked_clients", "1");
    assert_eq!(group.sentinels[0].call(&["SENTINEL", "FAILOVER", NAME]), "OK");
    let new = group.wait_for_failover(0);
    assert_eq!(group.servers[new].call(&["RPUSH", "jobs", "first"]), "1");
    assert_eq!(shoal_harness::connection::text_of(&worker.read()), "jobs\nfirst");
}

/// A client without an idea of clusters uses all nodes, also while a slot moves and after a failover.
fn predixy_cluster(kind: Kind) {
    let mut cluster =
        Cluster::start((0..4).map(|_| Cluster::setup(kind).conf("cluster-node-timeout 1500")).collect());
    cluster.join(3);
    let ports: String =
        (0..3).map(|index| format!("+ 127.0.0.1:{}\n", cluster.nodes[index].port())).collect();
    let proxy =
        Proxy::predixy(|_| format!("ClusterServerPool {{\nServerTimeout 20\nServers {{\n{ports}}}\n}}\n"));
    let mut client = proxy.connect();
    client.reply_timeout(LATER);
    let keys: Vec<String> = (0..3).map(|index| key_of(index, 3, 0)).collect();
    let mut set = vec!["MSET"];
    keys.iter().for_each(|key| set.extend([key.as_str(), "1"]));
    assert_eq!(client.text(&set), "OK");
    let get: Vec<&str> = ["MGET"].into_iter().chain(keys.iter().map(String::as_str)).collect();
    let all_are_there = |client: &mut Connection| {
        let values = client.call(&get);
        values.as_elements().unwrap().iter().all(|value| value.as_text().as_deref() == Some("1"))
    };
    assert!(all_are_there(&mut client));
    assert!(client.text(&["SUNION", &keys[0], &keys[1]]).starts_with("CROSSSLOT"));
    assert_eq!(client.text(&["WATCH", &keys[0]]), "ERR forbid transaction in current server pool");
    assert_eq!(client.text(&["SELECT", "1"]), "ERR invalid DB index");
    let owner = cluster.owner(&keys[0]);
    // A primary can confirm writes before its replica has them.
    let mut primary = cluster.nodes[owner].connect();
    assert_eq!(primary.text(&["SET", &keys[0], "1"]), "OK");
    assert_eq!(primary.text(&["WAIT", "1", "10000"]), "1");
    cluster.nodes[owner].kill();
    cluster.wait_until_ok();
    assert!(all_are_there(&mut client));
    let info = client.text(&["INFO", "Stats"]);
    assert!(field(&info, "TotalRequests").is_some(), "{info}");
    wait_for("the proxy forgets the node", SOON, || {
        client.text(&["INFO", "Servers"]).matches("Server:").count() == 3
    });
}
