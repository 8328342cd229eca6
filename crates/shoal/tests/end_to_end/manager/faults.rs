//! Faults that users reported for other managers and clients: dead nodes, missing passwords, interrupted moves, and `-c` in all modes.

use std::time::Duration;

use shoal_protocol::slot::key_slot;

use crate::support::cluster::key_of;
use crate::support::driver::Driver;
use crate::support::{Cluster, Connection, LATER, Server, Setup, always, wait_for};

const OURS: Driver = Driver::OURS;

fn cluster(count: usize, lines: &str) -> Cluster {
    Cluster::start((0..count).map(|_| OURS.setup().conf(lines)).collect())
}

#[test]
fn a_dead_node_is_removed() {
    let mut cluster = cluster(4, "");
    cluster.join(3);
    let (first, dead) = (cluster.nodes[0].address(), cluster.id(3));
    cluster.nodes[3].kill();
    assert!(OURS.manage("plan", &["del-node", &first, &dead]).contains("which cannot be reached"));
    let (refused, code) = OURS.run(&["--cluster", "replicate", &first, &dead, &cluster.id(1)], "");
    assert!(code == 1 && refused.contains("cannot be reached. Start it again"), "{refused}");
    assert_eq!(OURS.run(&["-e", "--cluster", "call", &first, "ping"], "").1, 1);
    let removed = OURS.manage("del-node", &[&first, &dead]);
    assert!(removed.contains("[OK] No node knows 127.0.0.1:"), "{removed}");
    always(Duration::from_secs(2), "all have forgotten it", || {
        (0..3).all(|index| cluster.table(index).len() == 3)
    });

    // A dead primary with slots stays.
    let dead = cluster.id(2);
    cluster.nodes[2].kill();
    let (refused, code) = OURS.run(&["--cluster", "del-node", &first, &dead], "");
    assert!(code == 1 && refused.contains("[ERR] It has 5461 slots."), "{refused}");
    assert_eq!(cluster.table(0).len(), 3);
    let directory = tempfile::tempdir().unwrap();
    let (saved, code) = OURS.run(&["--cluster", "backup", &first, directory.path().to_str().unwrap()], "");
    assert!(code == 1 && saved.contains("The backup lacks the keys of"), "{saved}");
}

#[test]
fn a_long_wait_for_a_reply_names_its_node() {
    let cluster = cluster(1, "");
    let address = cluster.nodes[0].address();
    cluster.nodes[0].signal("STOP");
    let words = ["cli", "--cluster", "check", &address, "--cluster-reply-timeout", "5000"];
    let output = std::process::Command::new(crate::support::SHOAL).args(words).output().unwrap();
    cluster.nodes[0].signal("CONT");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains(&format!("still waiting for a reply of {address}. Its process may be stopped")),
        "{said}"
    );
}

/// The manager would wait ten minutes for a reply, but the cluster knows much earlier that the node hangs.
#[test]
fn a_hanging_node_is_removed_while_another_is_dead() {
    let mut cluster = cluster(5, "");
    cluster.join(3);
    let (first, hanging) = (cluster.nodes[0].address(), cluster.id(3));
    cluster.nodes[3].signal("STOP");
    cluster.nodes[4].kill();
    let (removed, code) =
        OURS.run(&["--cluster", "del-node", &first, &hanging, "--cluster-reply-timeout", "600000"], "");
    cluster.nodes[3].kill();
    assert!(code == 0 && removed.contains(&format!("give it CLUSTER FORGET {hanging}")), "{removed}");
    assert_eq!(cluster.table(0).len(), 4);
}

#[test]
fn a_node_that_misses_the_new_primary_of_a_replica_is_named() {
    let cluster = cluster(5, "");
    cluster.join(3);
    let (first, replica, deaf) = (cluster.nodes[0].address(), &cluster.nodes[3], &cluster.nodes[4]);
    // The manager does not ask a node that has failed.
    for node in &cluster.nodes {
        assert_eq!(node.call(&["CONFIG", "SET", "cluster-node-timeout", "600000"]), "OK");
    }
    assert_eq!(deaf.call(&["DEBUG", "DROP-CLUSTER-PACKET-FILTER", "-2"]), "OK");
    let (id, primary) = (cluster.id(3), cluster.id(2));
    assert_eq!(replica.call(&["CLUSTER", "REPLICATE", &primary]), "OK");
    replica.wait_until_it_follows(&cluster.nodes[2]);
    let warning = format!("[WARNING] Node {} does not know the replica's master yet.", deaf.address());
    for command in [
        format!("replicate {first} {id} {primary}"),
        format!("add-node {} {first} --cluster-slave --cluster-if-needed", replica.address()),
    ] {
        let line = format!("--cluster {command} --cluster-wait-timeout 200");
        let printed = OURS.good(&line.split(' ').collect::<Vec<_>>());
        assert!(printed.contains(&warning), "{printed}");
    }
}

/// Moves ten slots from the second node to the third one.
fn reshard(cluster: &Cluster) -> String {
    let (first, from, to) = (cluster.nodes[0].address(), cluster.id(1), cluster.id(2));
    let line = format!("{first} --cluster-from {from} --cluster-to {to} --cluster-slots 10 --cluster-yes");
    OURS.manage("reshard", &line.split(' ').collect::<Vec<_>>())
}

#[test]
fn slots_move_at_once_after_their_owner_has_heard_from_the_target() {
    // The manager does not ask a node that has failed.
    let mut cluster = cluster(3, "cluster-node-timeout 600000");
    cluster.join(3);
    let run = |node: &Server, line: &str| assert_eq!(node.call(&Vec::from_iter(line.split(' '))), "OK");
    // The target keeps a wrong bus port of the owner, and ignores its pings.
    run(&cluster.nodes[1], "CONFIG SET cluster-announce-bus-port 1");
    wait_for("the wrong port", LATER, || cluster.line(2, 1).unwrap().address.ends_with("@1"));
    run(&cluster.nodes[2], "DEBUG DROP-CLUSTER-PACKET-FILTER -2");
    cluster.nodes[1].stop();
    cluster.nodes[1].start();
    wait_for("the right port", LATER, || {
        let line = cluster.line(0, 1).unwrap();
        line.link == "connected" && !line.address.ends_with("@1")
    });
    let (owner, target) = (&cluster.nodes[1], cluster.id(2));
    let refusal = owner.call(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "6000", "6000", "NODE", &target]);
    assert!(refusal.contains(&format!("has not heard from node {target} yet")), "{refusal}");
    let printed = std::thread::scope(|scope| {
        let manager = scope.spawn(|| reshard(&cluster));
        wait_for("the manager asks the owner", LATER, || {
            !owner.call(&["INFO", "commandstats"]).contains("migrateslots:calls=1,")
        });
        run(&cluster.nodes[2], "DEBUG DROP-CLUSTER-PACKET-FILTER -1");
        run(owner, &format!("DEBUG CLUSTERLINK KILL to {target}"));
        manager.join().unwrap()
    });
    let migrations = owner.call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
    assert!(migrations.contains("success") && !printed.contains("one by one"), "{migrations}\n{printed}");
}

#[test]
fn the_manager_says_why_slots_move_one_by_one() {
    let cluster = cluster(3, "");
    cluster.join(3);
    assert_eq!(cluster.nodes[1].call(&["ACL", "SETUSER", "default", "-cluster|migrateslots"]), "OK");
    let printed = reshard(&cluster);
    assert!(printed.contains("The slots move one by one") && printed.contains("reply: NOPERM"), "{printed}");
    assert_eq!(cluster.line(2, 2).unwrap().slots.len(), 2);
}

#[test]
fn unclear_weights_move_nothing() {
    let cluster = cluster(2, "");
    cluster.join(2);
    let (address, one, two) = (cluster.nodes[0].address(), cluster.id(0), cluster.id(1));
    for weights in
        [format!("{one}=1,5"), format!("{one}=2 {one}=3"), format!("{one}=0 {two}=0"), "=0".to_owned()]
    {
        let line = format!("--cluster rebalance {address} --cluster-weight {weights}");
        let (refused, code) = OURS.run(&line.split(' ').collect::<Vec<_>>(), "");
        assert!(
            code == 1 && refused.contains("weight") && !refused.contains("Moving"),
            "{weights}: {refused}"
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_primary_that_cannot_save_its_state_hands_over() {
    let cluster = cluster(4, "");
    cluster.join(3);
    let (primary, key) = (&cluster.nodes[0], key_of(0, 3, 0));
    assert_eq!(primary.call(&["SET", &key, "kept"]), "OK");
    wait_for("the directory is deleted", LATER, || std::fs::remove_dir_all(primary.directory()).is_ok());
    // An open journal takes saves for a moment longer.
    wait_for("a save fails", LATER, || primary.call(&["CLUSTER", "SAVECONFIG"]).starts_with("ERR"));
    wait_for("the replica serves the key", LATER, || cluster.nodes[3].call(&["GET", &key]) == "kept");
    wait_for("the old primary redirects", LATER, || primary.call(&["GET", &key]).starts_with("MOVED"));
}

#[test]
fn a_file_that_ends_within_its_slots_is_refused() {
    let mut node = OURS.setup().conf("cluster-enabled yes").start();
    assert_eq!(node.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), "OK");
    node.stop();
    let text = std::fs::read_to_string(node.path("nodes.conf")).unwrap();
    std::fs::write(node.path("nodes.conf"), text.split("83\n").next().unwrap()).unwrap();
    node.spawn();
    assert!(!node.wait_for_end().success());
    assert!(node.log().contains("it ends in the middle of a line"), "{}", node.log());
}

/// The nodes have a password, but no replica can log in to its primary.
#[test]
fn a_replica_without_password_is_reported() {
    let cluster = Cluster::start((0..4).map(|_| OURS.setup().password("secret")).collect());
    assert_eq!(cluster.nodes[3].call(&["CONFIG", "SET", "masterauth", ""]), "OK");
    let addresses: Vec<String> = cluster.nodes.iter().map(Server::address).collect();
    let login = ["--no-auth-warning", "-a", "secret", "--cluster"];
    let run = |words: &[&str]| OURS.run(&[&login, words].concat(), "");
    let create = ["create", &addresses[0], &addresses[1], &addresses[2], "--cluster-yes"];
    let (created, code) = run(&create);
    assert_eq!(code, 0, "{created}");
    let (added, code) = run(&["add-node", &addresses[3], &addresses[0], "--cluster-slave"]);
    assert!(code == 1 && added.contains("It has no masterauth"), "{added}");
    cluster.nodes[3].wait_for_log("Set masterauth on this replica");
    let (checked, code) = run(&["check", &addresses[0]]);
    assert!(code == 0 && checked.contains("[WARNING] Node ") && checked.contains("masterauth"), "{checked}");
    assert_eq!(cluster.nodes[3].call(&["CONFIG", "SET", "masterauth", "secret"]), "OK");
    cluster.nodes[3].wait_for_info("replication", "master_link_status", "up");
    assert!(!run(&["check", &addresses[0]]).0.contains("[WARNING]"));
}

#[test]
fn a_copied_identity_is_refused() {
    let cluster = cluster(3, "");
    let first = cluster.nodes[0].address();
    let mut copy = OURS.setup().conf("cluster-enabled yes").prepare();
    std::fs::copy(cluster.nodes[1].path("nodes.conf"), copy.path("nodes.conf")).unwrap();
    cluster.join(3);
    copy.start();
    let (refused, code) = OURS.run(&["--cluster", "add-node", &copy.address(), &first], "");
    assert!(code == 1 && refused.contains("has the same id as"), "{refused}");
    copy.stop();
    cluster.wait_until_settled();
}

#[test]
fn a_new_identity_beside_old_data_is_reported() {
    let mut node = OURS.setup().conf("cluster-enabled yes").start();
    let warning = "dump.rdb has data. This node gets a new identity";
    node.call(&["SAVE"]);
    node.stop();
    node.start();
    assert!(!node.log().contains(warning));
    node.stop();
    std::fs::remove_file(node.path("nodes.conf")).unwrap();
    node.start();
    node.wait_for_log(warning);
}

/// The user logs in, chooses the protocol and reads from a replica. All this holds after the connection was lost.
#[test]
fn a_new_connection_has_the_state_of_the_lost_one() {
    let cluster = cluster(2, "");
    cluster.join(1);
    cluster.nodes[0].call(&["SET", "k", "kept"]);
    let replica = &cluster.nodes[1];
    wait_for("the key", LATER, || {
        let mut reader = replica.connect();
        reader.text(&["READONLY"]);
        reader.text(&["GET", "k"]) == "kept"
    });
    replica.call(&["ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@all"]);
    let lines = [
        "auth reader secret",
        "hello 3",
        "readonly",
        "client kill type normal skipme no",
        "ping",
        "get k",
        "client info",
    ];
    let port = replica.port().to_string();
    let (shown, _) = OURS.run(&["-p", &port], &lines.join("\n"));
    assert!(shown.contains("\nkept\n") && !shown.contains("MOVED"), "{shown}");
    assert!(shown.contains(" user=reader ") && shown.contains(" resp=3"), "{shown}");
}

/// A move was interrupted, and a key is on both nodes. DEBUG is off, so the values are compared in another way.
#[test]
fn an_interrupted_move_is_repaired_without_debug() {
    for (is_equal, expected) in [(true, 0), (false, 1)] {
        let cluster = cluster(3, "enable-debug-command no");
        cluster.join(3);
        let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
        let tag = key_of(0, 3, 0);
        let slot = key_slot(tag.as_bytes()).to_string();
        let (one, two) = (format!("{{{tag}}}1"), format!("{{{tag}}}2"));
        first.call(&["SET", &one, "1"]);
        first.call(&["EVAL", "for i = 1, 1000 do redis.call('sadd', KEYS[1], 'm' .. i) end", "1", &two]);
        assert_eq!(second.call(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &cluster.id(0)]), "OK");
        assert_eq!(first.call(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &cluster.id(1)]), "OK");
        let port = second.port().to_string();
        for key in [&one, &two] {
            assert_eq!(first.call(&["MIGRATE", second.host(), &port, key, "0", "5000", "COPY"]), "OK");
        }
        if !is_equal {
            first.call(&["SET", &one, "newer"]);
        }
        let directory = tempfile::tempdir().unwrap();
        let saved = directory.path().to_str().unwrap();
        let words = ["--cluster", "fix", &first.address(), "--cluster-save-dir", saved];
        let (fixed, code) = OURS.run(&words, "");
        assert_eq!(code, expected, "{fixed}");
        if is_equal {
            let owner = &cluster.nodes[cluster.owner(&tag)];
            assert_eq!([owner.call(&["GET", &one]), owner.call(&["SCARD", &two])], ["1", "1000"]);
        } else {
            assert!(fixed.contains("--cluster-replace"), "{fixed}");
            assert_eq!(first.call(&["GET", &one]), "newer");
        }
    }
}

#[test]
fn import_names_what_is_in_the_way() {
    let cluster = cluster(3, "");
    cluster.join(3);
    let first = cluster.nodes[0].address();
    let source = Setup::shoal().conf("requirepass secret").password("secret").start();
    source.call(&["SET", "k", "old"]);
    let mut other = source.connect();
    other.call(&["SELECT", "3"]);
    other.call(&["SET", "k", "1"]);
    let key_owner = cluster.owner("k");
    cluster.nodes[key_owner].call(&["SET", "k", "new"]);
    let import = |options: &[&str]| {
        let words = ["--cluster", "import", &first, "--cluster-from", &source.address()];
        OURS.run(&[&words, options].concat(), "").0
    };
    assert!(import(&[]).contains("--cluster-from-pass"));
    let copied = import(&["--cluster-from-pass", "secret", "--cluster-copy"]);
    assert!(copied.contains("--cluster-replace") && copied.contains("database 3"), "{copied}");
    assert_eq!(cluster.nodes[key_owner].call(&["GET", "k"]), "new");
}

#[test]
fn import_warns_about_writes_to_its_source() {
    let cluster = cluster(1, "");
    cluster.join(1);
    let (target, source) = (&cluster.nodes[0], Server::shoal(""));
    assert_eq!(source.call(&["SET", "early", "1"]), "OK");
    let (to, from) = (target.address(), source.address());
    let words = ["--cluster", "import", &to, "--cluster-from", &from, "--cluster-copy", "--cluster-replace"];
    assert!(!OURS.good(&words).contains("Clients have written"));
    // The pause stops the next import when it loads this library.
    let library = "#!lua name=own\nredis.register_function('one', function() return 1 end)";
    assert_eq!(source.call(&["FUNCTION", "LOAD", library]), "own");
    assert_eq!(target.call(&["CLIENT", "PAUSE", "600000", "WRITE"]), "OK");
    std::thread::scope(|scope| {
        let import = scope.spawn(|| OURS.good(&words));
        wait_for("the library", LATER, || target.info("clients", "blocked_clients").unwrap() == "1");
        assert_eq!(source.call(&["SET", "late", "1"]), "OK");
        assert_eq!(target.call(&["CLIENT", "UNPAUSE"]), "OK");
        assert!(import.join().unwrap().contains("Clients have written to the source"));
    });
}

#[test]
fn import_waits_until_the_source_has_loaded_all_databases() {
    let cluster = cluster(1, "");
    cluster.join(1);
    let mut source =
        Server::shoal("save 900 1\nkey-load-delay 5000\nloading-process-events-interval-bytes 1024");
    assert_eq!(source.call(&["DEBUG", "POPULATE", "300"]), "OK");
    assert_eq!(source.cli(&["-n", "3", "SET", "k", "1"]), "OK");
    source.stop();
    source.spawn();
    wait_for("the load", LATER, || Connection::open("127.0.0.1", source.port()).is_some());
    let words = ["--cluster", "import", &cluster.nodes[0].address(), "--cluster-from", &source.address()];
    let said = OURS.run(&words, "").0;
    assert!(said.contains("Importing 300 keys") && said.contains("database 3"), "{said}");
}

/// `-c` extends these modes to the whole cluster.
#[test]
fn modes_use_the_whole_cluster() {
    let cluster = cluster(3, "");
    cluster.join(3);
    let port = cluster.nodes[1].port().to_string();
    let input: String = (0..300).map(|number| format!("SET key:{number} value\r\n")).collect();
    let input = format!("{input}MULTI\r\nINCR count\r\nINCR count\r\nEXEC\r\nLPUSH key:1 a\r\n");
    let (loaded, code) = OURS.run(&["-c", "-p", &port, "--pipe"], &input);
    assert!(code == 1 && loaded.contains("errors: 1, replies: 305"), "{loaded}");
    assert!(loaded.contains("WRONGTYPE"), "{loaded}");
    let (keys, _) = OURS.run(&["-c", "-p", &port, "--scan", "--pattern", "key:*"], "");
    assert_eq!(keys.lines().filter(|line| !line.starts_with("Hint: ")).count(), 300);
    assert!(keys.contains("all 3 primaries"), "{keys}");
    let (biggest, _) = OURS.run(&["-c", "-p", &port, "--bigkeys"], "");
    assert!(biggest.contains("Sampled 301 keys"), "{biggest}");
    let (moved, _) = OURS.run(&["-p", &port, "get", &key_of(0, 3, 0)], "");
    assert!(moved.contains("MOVED") && moved.contains("With -c"), "{moved}");
    let (refused, code) = OURS.run(&["-c", "-p", &port, "--pipe"], "SELECT 1\r\nSET other 1\r\n");
    assert!(code == 1 && refused.contains("would reach one node only"), "{refused}");

    let library =
        r##"FUNCTION LOAD "#!lua name=one\nredis.register_function('one', function() return 1 end)""##;
    let input = format!("{library}\r\nHSET h f {}\r\nHEXPIREAT h 4000000000 FIELDS 1 f\r\n", "v".repeat(100));
    assert_eq!(OURS.run(&["-c", "-p", &port, "--pipe"], &input).1, 0);
    let mut single = Setup::shoal().prepare();
    let (saved, code) =
        OURS.run(&["-c", "-p", &port, "--rdb", single.path("dump.rdb").to_str().unwrap()], "");
    assert_eq!(code, 0, "{saved}");
    single.start();
    wait_for("the keys of all nodes", LATER, || single.call(&["DBSIZE"]) == "302");
    assert_eq!(single.call(&["FCALL", "one", "0"]), "1");
    let port = single.port().to_string();
    assert_eq!(OURS.run(&["-p", &port, "HEXPIRETIME", "h", "FIELDS", "1", "f"], "").0, "4000000000\n");
    assert_eq!(OURS.run(&["-c", "-p", &port, "--scan"], "").0.lines().count(), 302, "-c without a cluster");
}

/// Slots move to other nodes while a file is loaded.
#[test]
fn a_file_is_loaded_while_slots_move() {
    let cluster = cluster(3, "");
    cluster.join(3);
    let port = cluster.nodes[0].port().to_string();
    let input: String = (0..200_000).map(|number| format!("INCR key:{}\r\n", number % 1000)).collect();
    let (from, to, first) = (cluster.id(0), cluster.id(1), cluster.nodes[0].address());
    std::thread::scope(|scope| {
        let loading = scope.spawn(|| OURS.run(&["-c", "-p", &port, "--pipe"], &input));
        let words = [
            &*first,
            "--cluster-from",
            &from,
            "--cluster-to",
            &to,
            "--cluster-slots",
            "300",
            "--cluster-yes",
        ];
        OURS.manage("reshard", &words);
        let (loaded, code) = loading.join().unwrap();
        assert!(code == 0 && loaded.contains("errors: 0, replies: 200000"), "{loaded}");
    });
    let (count, _) = OURS.run(&["-c", "-p", &port, "get", "key:999"], "");
    assert!(count.ends_with("200\n"), "{count}");
}

/// The server says what is wrong with the input, stops reading, and the client still shows that.
#[test]
fn the_last_error_arrives() {
    let server = Server::shoal("");
    let port = server.port().to_string();
    let rest = "*3\r\n$3\r\nSET\r\n$1\r\nd\r\n$1\r\n1\r\n".repeat(300_000);
    let input = format!("*3\r\n$3\r\nSET\r\n$1\r\nc\r\n$-1\r\n{rest}");
    for _ in 0..5 {
        let (output, code) = OURS.run(&["-p", &port, "--pipe"], &input);
        assert!(code == 1 && output.contains("invalid bulk length"), "{output}");
    }
}

#[test]
fn hidden_replies_are_not_awaited() {
    let server = Server::shoal("");
    let port = server.port().to_string();
    let input = "client reply off\nset a 1\nclient reply on\nget a\nclient reply skip\nset a 2\nget a\nmulti\n\
                 client reply off\nexec\n";
    let (output, code) = OURS.run(&["-p", &port], input);
    let shown: Vec<&str> = output.lines().filter(|line| !line.is_empty()).collect();
    assert_eq!(shown[..4], ["OK", "1", "2", "OK"], "{output}");
    assert!(code == 0 && output.contains("Not sent"), "{output}");
}

/// The nodes listen on two addresses. Clients get the one with which the cluster was made.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn nodes_name_the_address_in_use() {
    let cluster = cluster(3, "bind 127.0.0.1 127.0.0.2");
    let second: Vec<String> = cluster.nodes.iter().map(|node| format!("127.0.0.2:{}", node.port())).collect();
    OURS.manage("create", &[&second[0], &second[1], &second[2], "--cluster-yes"]);
    cluster.wait_until_ok();
    let names_second = |index: usize| {
        let lines = cluster.table(index);
        lines.len() == 3 && lines.iter().all(|line| line.address.starts_with("127.0.0.2:"))
    };
    wait_for("the second address everywhere", LATER, || (0..3).all(names_second));
}

/// A primary and its replica stay one shard in the view of every node, also if the primary dies soon after the replica has come.
#[test]
fn a_replaced_primary_stays_in_its_shard() {
    let mut cluster = cluster(4, "");
    cluster.join(3);
    cluster.nodes[0].kill();
    cluster.wait_for_promotion(3);
    let (old, new) = (cluster.nodes[0].port().to_string(), cluster.nodes[3].port().to_string());
    wait_for("one shard with both", LATER, || {
        (1..4).all(|index| {
            let reply = cluster.nodes[index].connect().call(&["CLUSTER", "SHARDS"]);
            let shards: Vec<String> =
                reply.as_elements().unwrap().iter().map(|shard| format!("{shard:?}")).collect();
            shards.len() == 3 && shards.iter().any(|shard| shard.contains(&old) && shard.contains(&new))
        })
    });
}

/// Returns a cluster whose node 0 is dead. Its replica, node 3, has the only copy of the returned key.
fn with_stranded_key() -> (Cluster, String) {
    let mut cluster = cluster(4, "cluster-replica-no-failover yes");
    cluster.join(3);
    let key = key_of(0, 3, 0);
    assert_eq!(cluster.nodes[0].call(&["SET", &key, "kept"]), "OK");
    wait_for("the copy", LATER, || cluster.nodes[3].call(&["DBSIZE"]) == "1");
    cluster.nodes[0].kill();
    (cluster, key)
}

fn forget_first_node(cluster: &Cluster) {
    let id = cluster.line(3, 3).unwrap().primary;
    (1..3).for_each(|index| assert_eq!(cluster.nodes[index].call(&["CLUSTER", "FORGET", &id]), "OK"));
}

#[track_caller]
fn assert_refused(line: &str, reason: &str) {
    let (refused, code) = OURS.run(&line.split(' ').collect::<Vec<_>>(), "yes\n");
    assert!(code == 1 && refused.contains(reason) && !refused.contains("Covering"), "{refused}");
}

#[test]
fn fix_keeps_the_keys_that_only_a_replica_has() {
    let (cluster, key) = with_stranded_key();
    let address = cluster.nodes[1].address();
    let reason = format!("{}, a replica of a lost master, has 1 keys", cluster.nodes[3].address());
    assert_refused(&format!("--cluster fix {address} --cluster-fix-with-unreachable-masters"), &reason);
    forget_first_node(&cluster);
    assert_refused(&format!("--cluster fix {address}"), &reason);
    assert_refused(&format!("--cluster plan fix {address}"), &reason);
    assert_eq!(cluster.nodes[3].call(&["CLUSTER", "FAILOVER", "TAKEOVER"]), "OK");
    wait_for("the replica serves the key", LATER, || cluster.nodes[3].call(&["GET", &key]) == "kept");
}

#[test]
fn fix_gives_up_a_stopped_replica_only_if_told() {
    let (mut cluster, _) = with_stranded_key();
    forget_first_node(&cluster);
    cluster.nodes[3].kill();
    let address = cluster.nodes[1].address();
    assert_refused(&format!("--cluster fix {address}"), "may have keys of the uncovered slots");
    let (asked, _) =
        OURS.run(&["--cluster", "fix", &address, "--cluster-fix-with-unreachable-masters"], "no\n");
    assert!(asked.contains("Fix these slots by covering with a random node?"), "{asked}");
}
