//! Slots without an owner, a cluster built with single commands, redirects, and commands with several keys.

use std::io::Write;
use std::process::{Command, Stdio};

use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;

use crate::support::certificates::ask;
use crate::support::cluster::key_of;
use crate::support::{Certificates, Cluster, Kind, LATER, SHOAL, Server, wait_for};

for_each_client! {
    clusterdown_before_slots,
    cluster_native_setup,
    cluster_redirects,
    multi_key_same_slot,
}

/// The commands that the document enters in `redis-cli -c`.
const SESSION: &str = "\
set k1 adfsadfs
get k1
set k2 hah
set k3 sdfsf
set hello 2343
get hello
watch k3
multi
get k3
exec
multi
set k1 sdfsfsf
set k3 sdfsdf
exec
multi
set {haha}k1 12
set {haha}k3 13
exec
";

/// A node in cluster mode to which no slot was assigned refuses every key.
fn clusterdown_before_slots(client: &[&str]) {
    let node = Server::shoal("cluster-enabled yes");
    let refused = "CLUSTERDOWN Hash slot not served";
    assert_eq!(node.call(&["SET", "hello", "world"]), refused);
    assert_eq!(node.call(&["GET", "hello"]), refused);
    assert_eq!(node.printed(client, &["-c", "set", "hello", "world"]), refused);
    assert_eq!(node.printed(client, &["--no-raw", "set", "hello", "world"]), format!("(error) {refused}"));
    assert_eq!(node.call(&["PING"]), "PONG");
    assert!(node.call(&["CLUSTER", "INFO"]).contains("cluster_slots_assigned:0"));
}

/// Builds a cluster with CLUSTER MEET, ADDSLOTS and REPLICATE instead of the manager.
fn cluster_native_setup(client: &[&str]) {
    let cluster = Cluster::start((0..6).map(|_| Cluster::setup(Kind::Shoal)).collect());
    cluster.meet();
    // Old scripts list every slot in one call.
    for (index, (first, last)) in [(0, 5460), (5461, 10922), (10923, 16383)].into_iter().enumerate() {
        let slots: Vec<String> = (first..=last).map(|slot: u16| slot.to_string()).collect();
        let mut words = vec!["CLUSTER", "ADDSLOTS"];
        words.extend(slots.iter().map(String::as_str));
        assert_eq!(cluster.nodes[index].call(&words), "OK");
        let busy = format!("ERR Slot {first} is already busy");
        assert_eq!(cluster.nodes[index].call(&["CLUSTER", "ADDSLOTS", &first.to_string()]), busy);
    }
    for index in 3..6 {
        let primary = cluster.id(index - 3);
        assert_eq!(cluster.nodes[index].call(&["CLUSTER", "REPLICATE", &primary]), "OK");
    }
    cluster.wait_until_settled();
    for observer in 0..6 {
        let expect = |name: &str, value: &str| {
            assert_eq!(cluster.cluster_info(observer, name).as_deref(), Some(value), "{name}");
        };
        expect("cluster_slots_assigned", "16384");
        expect("cluster_slots_ok", "16384");
        expect("cluster_known_nodes", "6");
        expect("cluster_size", "3");
        wait_for("the roles are known", LATER, || {
            (0..6).all(|subject| {
                let line = cluster.line(observer, subject).unwrap();
                let primary = if subject < 3 { "-".to_string() } else { cluster.id(subject - 3) };
                line.has(if subject < 3 { "master" } else { "slave" }) && line.primary == primary
            })
        });
        // Each of the six nodes listens on two ports, one for clients and one for the bus.
        let node = &cluster.nodes[observer];
        assert!(std::net::TcpStream::connect((node.host(), node.bus_port())).is_ok());
    }
    let check = cluster.nodes[4].printed(client, &["--cluster", "check", &cluster.nodes[4].address()]);
    assert!(check.contains("[OK] All 16384 slots covered."), "{check}");
    assert!(check.contains("[OK] All nodes agree about slots configuration."), "{check}");
}

/// Without `-c` the client shows MOVED, and with `-c` it follows. A redirect aborts a transaction, unless a hash tag keeps
/// all keys on one node.
fn cluster_redirects(client: &[&str]) {
    let cluster = Cluster::of_six("");
    let [first, _, third, ..] = cluster.nodes.as_slice() else { panic!("six nodes") };
    assert_eq!(first.printed(client, &["set", "k1", "fadfasf"]), format!("MOVED 12706 {}", third.address()));

    let expected = [
        format!("-> Redirected to slot [12706] located at {}", third.address()),
        "OK".into(),
        "adfsadfs".into(),
        format!("-> Redirected to slot [449] located at {}", first.address()),
        "OK".into(),
        "OK".into(),
        "OK".into(),
        "2343".into(),
        "OK".into(),
        "OK".into(),
        "QUEUED".into(),
        "sdfsf".into(),
        "OK".into(),
        format!("-> Redirected to slot [12706] located at {}", third.address()),
        "OK".into(),
        format!("-> Redirected to slot [4576] located at {}", first.address()),
        "OK".into(),
        "ERR EXEC without MULTI".into(),
        String::new(),
        "OK".into(),
        "QUEUED".into(),
        "QUEUED".into(),
        "OK".into(),
        "OK".into(),
    ];
    // redis-cli runs two writes outside their transaction. Ours moves the transaction once, and then stops.
    let end = ["QUEUED".into(), format!("MOVED 4576 {}", first.address()), String::new()];
    let expected = if client[0] == SHOAL { [&expected[..14], &end].concat() } else { expected.to_vec() };
    assert_eq!(session(client, first), expected);

    // On one connection, the redirected command also makes the server abort the transaction.
    let mut connection = first.connect();
    assert_eq!(connection.text(&["MULTI"]), "OK");
    assert_eq!(connection.text(&["SET", "k1", "v"]), format!("MOVED 12706 {}", third.address()));
    let aborted = "EXECABORT Transaction discarded because of previous errors.";
    assert_eq!(connection.text(&["EXEC"]), aborted);

    // A replica redirects to its primary, unless the client has sent READONLY.
    let mut replica = cluster.nodes[3].connect();
    assert_eq!(replica.text(&["GET", "k2"]), format!("MOVED 449 {}", first.address()));
    assert_eq!(replica.text(&["READONLY"]), "OK");
    wait_for("the replica has the key", LATER, || replica.text(&["GET", "k2"]) == "hah");
    assert_eq!(replica.text(&["SET", "k2", "v"]), format!("MOVED 449 {}", first.address()));
    assert_eq!(replica.text(&["READWRITE"]), "OK");
    assert_eq!(replica.text(&["GET", "k2"]), format!("MOVED 449 {}", first.address()));
    assert_eq!(first.call(&["SELECT", "1"]), "ERR SELECT is not allowed in cluster mode");
    let hint =
        Command::new(SHOAL).args(["cli", "-p", &first.port().to_string(), "select", "1"]).output().unwrap();
    assert!(String::from_utf8_lossy(&hint.stderr).contains("cluster-databases"), "{hint:?}");
}

/// Commands with several keys need a hash tag that puts all keys into one slot.
fn multi_key_same_slot(client: &[&str]) {
    let cluster = Cluster::of_six("");
    let owner = &cluster.nodes[cluster.owner("{user1}:name")];
    let mut connection = owner.connect();
    assert_eq!(connection.text(&["MSET", "{user1}:name", "tyrival", "{user1}:age", "18"]), "OK");
    let both = [Value::Bulk(b"tyrival".to_vec()), Value::Bulk(b"18".to_vec())];
    assert_eq!(connection.call(&["MGET", "{user1}:name", "{user1}:age"]), Value::Array(both.into()));
    assert_eq!(connection.text(&["DEL", "{user1}:name", "{user1}:age"]), "2");

    let crossing = "CROSSSLOT Keys in request don't hash to the same slot";
    assert_ne!(key_slot(b"user1:name"), key_slot(b"user1:age"));
    for words in [
        &["MSET", "user1:name", "tyrival", "user1:age", "18"][..],
        &["MGET", "user1:name", "user1:age"],
        &["DEL", "user1:name", "user1:age"],
        &["RENAME", "user1:name", "user1:age"],
    ] {
        assert_eq!(connection.text(words), crossing, "{words:?}");
    }
    let through_cli =
        cluster.nodes[0].printed(client, &["-c", "mset", "{user1}:name", "tyrival", "{user1}:age", "18"]);
    assert!(through_cli.ends_with("OK"), "{through_cli}");
    assert_eq!(cluster.nodes[0].printed(client, &["-c", "mset", "a", "1", "b", "2"]), crossing);
}

/// The output of a client with `-c` for [`SESSION`].
fn session(program: &[&str], node: &Server) -> Vec<String> {
    let mut client = Command::new("timeout")
        .arg("60")
        .args(program)
        .args(["-c", "-h", node.host(), "-p", &node.port().to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    client.stdin.take().unwrap().write_all(SESSION.as_bytes()).unwrap();
    let output = client.wait_with_output().unwrap();
    String::from_utf8(output.stdout).unwrap().lines().map(ToString::to_string).collect()
}

/// All nodes report the address that a node announces for clients (NAT, containers). The address survives a restart. The
/// nodes do not use it among themselves.
#[test]
fn addresses_announced_for_clients() {
    let mut cluster = Cluster::of_six("");
    for (name, value, answer) in [
        ("cluster-announce-client-ipv4", "192.0.2.7", "OK"),
        ("cluster-announce-client-port", "6407", "OK"),
        ("cluster-announce-client-ipv6", "2001:db8::7", "OK"),
        (
            "cluster-announce-client-ipv4",
            "host.example",
            "ERR CONFIG SET failed (possibly related to argument 'cluster-announce-client-ipv4') - Invalid IPv4 address",
        ),
    ] {
        assert_eq!(cluster.nodes[1].call(&["CONFIG", "SET", name, value]), answer);
    }
    let key = key_of(1, 3, 0);
    let told = |cluster: &Cluster, index: usize| cluster.nodes[index].call(&["GET", &key]);
    let is_told = |cluster: &Cluster, index: usize| {
        let table = cluster.nodes[index].call(&["CLUSTER", "NODES"]);
        told(cluster, index).ends_with(" 192.0.2.7:6407") && table.contains(" 192.0.2.7:6407@")
    };
    wait_for("all tell it", LATER, || [0, 2, 3, 4, 5].into_iter().all(|index| is_told(&cluster, index)));
    // After the restart, the next message from the other node does not contain the address. nodes.conf contains it.
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.wait_until_settled();
    assert!(is_told(&cluster, 0), "{}", told(&cluster, 0));
    let line = |index: usize| cluster.nodes[index].info("replication", "master_host");
    assert_eq!((0..6).filter(|index| line(*index).as_deref() == Some("192.0.2.7")).count(), 0);

    for name in ["ipv4", "ipv6"] {
        let name = format!("cluster-announce-client-{name}");
        assert_eq!(cluster.nodes[1].call(&["CONFIG", "SET", &name, ""]), "OK");
    }
    assert_eq!(cluster.nodes[1].call(&["CONFIG", "SET", "cluster-announce-client-port", "0"]), "OK");
    let own = format!(" {}", cluster.nodes[1].address());
    wait_for("it is as it was", LATER, || {
        [0, 2].into_iter().all(|index| told(&cluster, index).ends_with(&own))
    });
}

#[test]
fn a_client_with_tls_is_redirected_to_a_port_with_tls() {
    let own = Certificates::new("test");
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal).tls(&own); 2]);
    cluster.join(2);
    let [first, second] = [&cluster.nodes[0], &cluster.nodes[1]];
    assert_eq!(first.call(&["GET", "a"]), format!("MOVED 15495 {}", second.address()));
    let reply = ask(&mut own.connect(first.tls_port()), "GET a");
    assert_eq!(reply, format!("-MOVED 15495 {}:{}\r\n", second.host(), second.tls_port()));
}
