//! Search indexes, together with the other features.

mod carrying;
mod evictions;

use crate::proxy::pool::{Program, Proxy};
use crate::support::driver::Driver;
use crate::support::lines::{Forwarded, call, requests};
use crate::support::{Cluster, Connection, Kind, LATER, Server, wait_for};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;

const CREATE: &str = "FT.CREATE shop ON JSON PREFIX 1 item: SCHEMA $.text AS text TEXT $.n AS n NUMERIC \
                      $.v AS v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2";
const COUNT: &str = "FT.SEARCH shop * LIMIT 0 0";
const QUERIES: &str = "FT.SEARCH shop w1|w2 WITHSCORES SORTBY n; FT.AGGREGATE shop * GROUPBY 0 REDUCE SUM 1 @n; \
                       FT.SEARCH shop *=>[KNN~3~@v~$v~EF_RUNTIME~300] PARAMS 2 v !! SORTBY n DIALECT 2; \
                       FT.SEARCH shop * NOCONTENT LIMIT 150 10";

fn fill(connection: &mut Connection, count: usize) {
    let item = |n| {
        format!(
            r#"JSON.SET item:{n} $ {{"text":"w{}~w{}","n":{n},"v":[{},{}]}}"#,
            n % 7,
            n % 5,
            n % 20,
            n / 20 % 100
        )
    };
    let replies = connection.pipeline(&requests(&Vec::from_iter((0..count).map(item)).join("; ")));
    assert!(replies.iter().all(|reply| reply == "OK"), "{replies:?}");
}

fn answers(server: &Server) -> Vec<String> {
    server.connect().pipeline(&requests(QUERIES))
}

fn shop(server: &Server) -> Vec<String> {
    assert_eq!(call(server, CREATE), "OK");
    fill(&mut server.connect(), 200);
    let answers = answers(server);
    assert!(answers[1].ends_with("19900") && answers[2].starts_with("3\nitem:"), "{answers:?}");
    answers
}

fn shards(primaries: usize, replicas: usize, lines: &str) -> Forwarded {
    let nodes = Forwarded::start(primaries, replicas, lines);
    assert_eq!(nodes.call(CREATE), "OK");
    fill(&mut nodes.connect(), 200);
    nodes
}

#[test]
fn replicas_and_restarts_keep_the_indexes() {
    for lines in ["save 900 1", "appendonly yes\naof-use-rdb-preamble no"] {
        let mut primary = Server::shoal(&format!("repl-diskless-sync-delay 0\n{lines}"));
        let expected = shop(&primary);
        let replica = Server::shoal(&format!("replicaof 127.0.0.1 {}", primary.port()));
        replica.wait_until_it_follows(&primary);
        call(&primary, "BGREWRITEAOF; SELECT 3; FT.CREATE late SCHEMA t TAG; HSET a t x; WAIT 1 0");
        primary.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
        primary.stop();
        primary.start();
        for server in [&primary, &replica] {
            wait_for("the same answers", LATER, || answers(server) == expected);
            assert_eq!(call(server, "SELECT 3; FT.SEARCH late @t:{x} NOCONTENT"), "1\na");
        }
    }
}

#[test]
fn a_query_waits_for_the_initial_indexing_and_shows_one_moment() {
    let server = Server::shoal("reply-slice-size 1\nsearch-timeout 0");
    fill(&mut server.connect(), 3000);
    let early = call(&server, &format!("MULTI; {CREATE}; {COUNT}; EXEC"));
    assert!(early.contains("search-on-timeout"), "{early}");
    assert_eq!(call(&server, &format!("MULTI; {COUNT}; EXEC")), "3000");
    let lines = format!("{COUNT}; FT.SEARCH shop @n:[5~5] RETURN 1 text; DEL item:5; {COUNT}");
    assert_eq!(server.connect().pipeline(&requests(&lines)), ["3000", "1\nitem:5\ntext\nw5 w0", "1", "2999"]);
}

#[test]
fn each_node_answers_like_one_server_while_slots_move() {
    search_while_slots_move(Driver::OURS);
}

#[test]
#[ignore = "needs redis-cli"]
fn each_node_answers_like_one_server_while_slots_move_key_by_key() {
    search_while_slots_move(Driver::REDIS_CLI);
}

fn search_while_slots_move(driver: Driver) {
    let expected = shop(&Server::shoal(""));
    let nodes = shards(3, 1, "");
    let cluster = &nodes.cluster;
    assert_eq!(nodes.connect().pipeline(&requests(QUERIES)), expected);
    let address = nodes.address();
    let [from, to] = [0, 1].map(|index| cluster.id(index));
    let mover = thread::spawn(move || {
        let shards = ["--cluster-from", &from, "--cluster-to", &to];
        driver.manage(
            "reshard",
            &[&[&*address], &shards[..], &["--cluster-slots", "300", "--cluster-yes"]].concat(),
        );
    });
    wait_for("the end of the move", LATER * 4, || {
        cluster.nodes.iter().for_each(|node| assert_eq!(answers(node), expected));
        mover.is_finished()
    });
    mover.join().unwrap();
    cluster.wait_until_settled();
    assert_eq!(nodes.call("SET other 1; FT.DROPINDEX shop DD; DBSIZE"), "1");
}

#[test]
fn a_half_moved_slot_counts_each_document_once() {
    let nodes = shards(2, 0, "");
    let (cluster, [source, target]) = (&nodes.cluster, [0, 1].map(|index| &nodes.cluster.nodes[index]));
    nodes.call("JSON.MSET item:{b}1 $ {} item:{b}2 $ {} item:{b}3 $ {}");
    call(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", cluster.id(0)));
    call(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {}", cluster.id(1)));
    for rest in ["item:{b}1 0 5000", "item:{b}2 0 5000 COPY"] {
        assert_eq!(call(source, &format!("MIGRATE 127.0.0.1 {} {rest}", target.port())), "OK");
        assert_eq!([call(source, COUNT), call(target, COUNT)], ["203", "203"]);
    }
}

#[test]
fn an_old_copy_at_the_target_of_a_large_slot_does_not_match() {
    let nodes = Forwarded::start(2, 0, "");
    let (cluster, [source, target]) = (&nodes.cluster, [0, 1].map(|index| &nodes.cluster.nodes[index]));
    let documents = String::from_iter((0..2000).map(|n| format!("; HSET {{b}}{n} t w{}", n % 500)));
    call(source, &format!("FT.CREATE i SCHEMA t TEXT{documents}"));
    call(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", cluster.id(0)));
    call(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {}", cluster.id(1)));
    for rest in ["{b}7 0 5000", "{b}507 0 5000 COPY"] {
        assert_eq!(call(source, &format!("MIGRATE 127.0.0.1 {} {rest}", target.port())), "OK");
    }
    call(source, "HSET {b}507 t other");
    assert_eq!(call(target, "FT.SEARCH i w7 NOCONTENT"), "3\n{b}7\n{b}1007\n{b}1507");
    assert_eq!(call(target, "FT.SEARCH i * LIMIT 0 0"), "2000");
}

#[test]
fn a_new_or_flushed_node_gets_the_indexes() {
    let (nodes, alone) = (shards(2, 0, ""), Cluster::start(vec![Cluster::setup(Kind::Shoal)]));
    let late = &alone.nodes[0];
    let [first, second] = [0, 1].map(|index| &nodes.cluster.nodes[index]);
    call(first, &format!("CLUSTER MEET 127.0.0.1 {} {}", late.port(), late.bus_port()));
    late.wait_for_info("search", "search_number_of_indexes", "1");
    assert!(call(first, "FLUSHALL; FT.CREATE shop SCHEMA other TAG").contains("already exists"));
    wait_for("the documents of the other shard", LATER, || call(first, COUNT) == call(second, "DBSIZE"));
    assert_eq!(nodes.call(&format!("FLUSHALL; {CREATE}")), "OK");
}

#[test]
fn a_missing_shard_is_an_error_unless_partial_results_are_wanted() {
    let mut nodes = shards(3, 0, "cluster-require-full-coverage no");
    let lost: usize = call(&nodes.cluster.nodes[2], "DBSIZE").parse().unwrap();
    nodes.cluster.nodes[2].kill();
    let node = &nodes.cluster.nodes[0];
    assert!(node.cli(&["FT.SEARCH", "shop", "*"]).contains("CLUSTERDOWN"));
    assert_eq!(call(node, &format!("FT.CONFIG SET ON_TIMEOUT return; {COUNT}")), (200 - lost).to_string());
}

#[test]
fn an_empty_node_at_the_address_of_a_primary_does_not_deny_its_indexes() {
    let lines =
        "cluster-node-timeout 4000\ncluster-fast-failure-detection no\ncluster-replica-no-failover yes";
    let mut nodes = shards(1, 1, lines);
    let [primary, replica] = &mut nodes.cluster.nodes[..] else { unreachable!() };
    primary.kill();
    std::fs::remove_file(primary.path("nodes.conf")).unwrap();
    // With another port for the bus, the replica cannot notice the new ID there.
    let unused = Cluster::setup(Kind::Shoal).prepare();
    let own_lines = std::fs::read_to_string(primary.path("server.conf")).unwrap();
    std::fs::write(primary.path("server.conf"), format!("{own_lines}\ncluster-port {}\n", unused.port()))
        .unwrap();
    primary.start();
    let reply = replica.cli(&["FT.INFO", "shop"]);
    assert!(reply.contains("CLUSTERDOWN"), "{reply}");
}

#[test]
fn a_single_server_at_the_address_of_a_primary_gives_no_index_to_the_cluster() {
    let mut nodes = Forwarded::start(2, 0, "cluster-node-timeout 60000\ncluster-fast-failure-detection no");
    let [node, replaced] = &mut nodes.cluster.nodes[..] else { unreachable!() };
    replaced.kill();
    let own_lines = std::fs::read_to_string(replaced.path("server.conf")).unwrap();
    std::fs::write(
        replaced.path("server.conf"),
        format!("{own_lines}\ncluster-enabled no\ncluster-forwarding no\n"),
    )
    .unwrap();
    replaced.start();
    assert_eq!(call(replaced, CREATE), "OK");
    let reply = node.cli(&["FT.INFO", "shop"]);
    assert!(reply.contains("no such index"), "{reply}");
    assert!(!node.cli(&["FT._LIST"]).contains("shop"));
}

#[test]
fn a_cluster_with_a_renamed_cluster_command_has_indexes() {
    let mut nodes = Forwarded::start(2, 0, "");
    for node in &mut nodes.cluster.nodes {
        node.stop();
        let own_lines = std::fs::read_to_string(node.path("server.conf")).unwrap();
        std::fs::write(node.path("server.conf"), format!("{own_lines}\nrename-command CLUSTER hidden\n"))
            .unwrap();
        node.start();
    }
    wait_for("the index", LATER, || call(&nodes.cluster.nodes[1], CREATE) == "OK");
    assert_eq!(call(&nodes.cluster.nodes[0], COUNT), "0");
}

#[test]
fn a_user_needs_permissions_on_the_prefixes() {
    let (server, nodes) = (Server::shoal(""), shards(2, 0, ""));
    shop(&server);
    for server in [&server, &nodes.cluster.nodes[0]] {
        for (rules, line, start) in [
            ("%R~it* +@search", COUNT, "200"),
            ("~item:1* +@all", COUNT, "NOPERM"),
            ("~item: +@all", "FT.INFO shop", "NOPERM"),
            ("~other* +@all", "FT.CURSOR READ shop 1", "NOPERM"),
            ("~other* +@all", "FT._SHARD PURGE shop 0 0-16383 0", "NOPERM"),
            ("~item:* +@all", "FT.CREATE all SCHEMA t TEXT", "NOPERM"),
            ("%R~* +@all", "FT.DROPINDEX shop DD", "NOPERM"),
            ("~* +@all -@dangerous", "FT.DROPINDEX shop", "NOPERM"),
            ("~* +@all -@search", COUNT, "NOPERM"),
            ("~* +@all -ft.dropindex", "_FT.DROPINDEX shop", "NOPERM"),
            ("~* +@all -ft.dropindex", "FT._DROPINDEXIFX shop", "NOPERM"),
        ] {
            let words = Vec::from_iter("ACL SETUSER u reset on nopass".split(' ').chain(rules.split(' ')));
            assert_eq!(server.call(&words), "OK");
            let reply = call(server, &format!("AUTH u x; {line}"));
            assert!(reply.starts_with(start), "{rules}, {line}: {reply}");
        }
    }
}

fn proxy_of(nodes: &Forwarded, settings: &str) -> Proxy {
    let proxy = Proxy::start(Program::Shoal, 1, |ports| {
        let (port, address) = (ports[0].number(), nodes.address());
        format!("[pools.a]\nlisten = \"127.0.0.1:{port}\"\ncluster = [{address:?}]\n{settings}\n")
    });
    wait_for("the proxy knows the cluster", LATER, || proxy.connect().pipeline(&requests(COUNT)) == ["200"]);
    proxy
}

#[test]
fn a_proxy_reads_a_cursor_at_the_node_that_has_it() {
    let nodes = shards(2, 1, "");
    let proxy = proxy_of(&nodes, "read_from = \"all\"");
    let ask = |lines: &str| proxy.connect().pipeline(&requests(lines)).pop().unwrap();
    let first = ask("FT.AGGREGATE shop * SORTBY 1 @n MAX 40 WITHCURSOR COUNT 1");
    let id = first.lines().last().unwrap();
    for n in 1..30 {
        assert!(ask(&format!("FT.CURSOR READ shop {id}")).ends_with(&format!("n\n{n}\n{id}")));
    }
}

#[test]
fn a_waiting_search_delays_no_other_client_of_a_proxy() {
    let nodes = shards(2, 0, "");
    let proxy = proxy_of(&nodes, "timeout_ms = 600000");
    let primaries = &nodes.cluster.nodes;
    // A change of an index waits for a shard that takes no writes, and reads continue.
    primaries.iter().for_each(|node| _ = call(node, "CLIENT PAUSE 600000 WRITE"));
    let mut waiting = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
    waiting.write_all(b"FT.DICTADD words a\r\n").unwrap();
    wait_for("the waiting command", LATER, || {
        primaries.iter().any(|node| node.info("clients", "blocked_clients").unwrap() != "0")
    });
    assert_eq!(proxy.connect().pipeline(&requests("EXISTS a; EXISTS b")), ["0", "0"]);
}

#[test]
fn evicted_documents_leave_the_index() {
    let server = Server::shoal("maxmemory-policy allkeys-random");
    shop(&server);
    let used_bytes: usize = server.info("memory", "used_memory").unwrap().parse().unwrap();
    fill(&mut server.connect(), 3000);
    call(&server, &format!("CONFIG SET maxmemory {}", used_bytes / 2));
    let replies = call(&server, &format!("MULTI; {COUNT}; DBSIZE; EXEC"));
    assert!(
        replies.split_once('\n').is_some_and(|(found, keys)| found == keys && keys != "3000"),
        "{replies}"
    );
}

#[test]
fn transactions_and_scripts_search_all_shards_and_see_their_own_changes() {
    let (server, nodes) = (Server::shoal(""), shards(3, 1, ""));
    shop(&server);
    for lines in [
        QUERIES,
        &format!("DEL item:1; JSON.SET item:2 $.n 900; RENAME item:3 item:300; {QUERIES}; {COUNT}"),
        "FT.SEARCH shop (; FT.INFO none; FT.CREATE shop SCHEMA t TAG; FT.ALIASADD s shop; FT.SEARCH s @n:[4~4]",
        "EVAL redis.call('DEL','item:4')return~redis.call('FT.SEARCH','s','@n:[4~5]') 0",
        "SELECT 0; SET other 1; FT.DROPINDEX shop DD; DBSIZE; FT._LIST",
        "HSET a t x; FT.CREATE i SCHEMA t TAG; HSET b t x; FT.SEARCH i @t:{x}",
        "FT.DICTADD d x; FLUSHALL; FT.DICTDUMP d; HSET c u y; FT.CREATE i SCHEMA u TAG; FT.SEARCH i @u:{y}",
    ] {
        let lines = requests(&format!("MULTI; {lines}; EXEC; FT._LIST; FT.SEARCH i *; {COUNT}"));
        assert_eq!(nodes.connect().pipeline(&lines), server.connect().pipeline(&lines));
    }
    assert_eq!(nodes.call("EVAL return~redis.call('FT.SEARCH','i','*') 1 a"), "1\nc\nu\ny");
    for node in &nodes.cluster.nodes {
        node.wait_for_info("search", "search_number_of_indexes", "1");
        assert_eq!(call(node, "MULTI; FT.SEARCH i * NOCONTENT; EXEC"), "1\nc");
    }
    let of_one_shard = call(&nodes.cluster.nodes[0], "MULTI; FLUSHALL; FT._LIST; EXEC");
    assert!(of_one_shard.contains("forwarding port") && nodes.call("EXISTS c") == "1", "{of_one_shard}");
}

#[test]
fn many_documents_are_deleted_in_slices() {
    let server = Server::shoal("repl-diskless-sync-delay 0");
    call(&server, &format!("SET other 1; {CREATE}"));
    fill(&mut server.connect(), 2000);
    let replica = Server::shoal(&format!("replicaof 127.0.0.1 {}", server.port()));
    replica.wait_until_it_follows(&server);
    assert_eq!(call(&server, "FT.DROPINDEX shop DD; WAIT 1 0; DBSIZE"), "1");
    assert_eq!(call(&replica, "DBSIZE"), "1");
    let nodes = shards(2, 0, "");
    fill(&mut nodes.connect(), 2000);
    assert_eq!(nodes.call("SET other 1; FT.DROPINDEX shop DD; DBSIZE"), "1");
}

#[test]
fn a_initial_indexing_pauses_before_the_memory_is_full() {
    let server = Server::shoal("");
    let text = |n: usize| String::from_iter((0..40).map(|word| format!("t{n}x{word},")));
    call(&server, &Vec::from_iter((0..2000).map(|n| format!("HSET d{n} t {}", text(n)))).join("; "));
    let used_bytes: usize = server.info("memory", "used_memory").unwrap().parse().unwrap();
    call(&server, &format!("CONFIG SET maxmemory {}", used_bytes + used_bytes / 8));
    let refusal =
        call(&server, &format!("FT.CREATE shop PREFIX 4 d2 d3 d4 d5 SCHEMA t TAG t AS u TAG; {COUNT}"));
    assert!(
        refusal.contains("does not fit") && call(&server, "FT.INFO shop").contains("OOM failure"),
        "{refusal}"
    );
    assert_eq!(call(&server, "SET a 1"), "OK");
    let status = carrying::run(&format!("status {}", server.address())).unwrap_or_else(|text| text);
    assert!(status.contains("A search index does not fit"), "{status}");
    call(&server, "CONFIG SET maxmemory 0");
    wait_for("the end of the scan", LATER, || call(&server, COUNT) == "444");
}

#[test]
fn a_full_cluster_refuses_new_indexes_and_drops_old_ones() {
    let nodes = shards(2, 0, "");
    nodes.cluster.nodes.iter().for_each(|node| _ = call(node, "CONFIG SET maxmemory 1"));
    for lines in ["FT.CREATE i SCHEMA t TAG", "MULTI; FT.CREATE i SCHEMA t TAG; EXEC"] {
        assert!(nodes.connect().pipeline(&requests(lines)).concat().contains("OOM"), "{lines}");
    }
    assert_eq!(nodes.call("FT.DROPINDEX shop"), "OK");
}

#[test]
fn writes_at_any_shard_keep_a_temporary_index() {
    let nodes = Forwarded::start(2, 0, "");
    nodes.call("FT.CREATE used TEMPORARY 2 PREFIX 1 a SCHEMA t TAG; FT.CREATE idle TEMPORARY 3 PREFIX 1 b SCHEMA t TAG");
    wait_for("the end of the idle index", LATER, || !nodes.call("HINCRBY a t 1; FT._LIST").contains("idle"));
    assert_eq!(nodes.call("FT._LIST"), "used");
}

#[test]
fn a_stall_of_the_first_shard_does_not_end_a_temporary_index() {
    let nodes = Forwarded::start(2, 0, "cluster-node-timeout 600000\nenable-debug-command yes");
    let [first, second] = [0, 1].map(|index| &nodes.cluster.nodes[index]);
    nodes.call("FT.CREATE used TEMPORARY 3 PREFIX 1 a SCHEMA t TAG");
    thread::scope(|scope| {
        let stall = scope.spawn(|| call(first, "DEBUG SLEEP 4"));
        wait_for("the end of the stall", LATER, || {
            call(second, "HINCRBY a t 1") != "0" && stall.is_finished()
        });
        assert_eq!(stall.join().unwrap(), "OK");
    });
    assert_eq!(nodes.call("FT._LIST"), "used");
}

#[test]
fn a_change_is_refused_while_a_shard_takes_no_writes() {
    let nodes = shards(2, 0, "slowlog-log-slower-than 0");
    let [first, second] = [0, 1].map(|index| &nodes.cluster.nodes[index]);
    call(second, "CONFIG SET min-replicas-to-write 1");
    assert!(first.cli(&["FT.DROPINDEX", "shop", "DD"]).contains("NOREPLICAS"));
    assert_eq!(call(first, COUNT), "200");
    assert!(call(first, "SLOWLOG GET 50").contains("FT.SEARCH"));
    assert!(first.info("commandstats", "cmdstat_ft.dropindex").unwrap().contains("failed_calls=1"));
}

#[test]
fn a_reset_node_forgets_the_catalogue_of_its_cluster() {
    let mut nodes = Forwarded::start(2, 0, "appendonly yes");
    nodes.call(&format!("{CREATE}; FT.DROPINDEX shop; FT.DICTADD words a"));
    nodes.cluster.nodes[0].kill();
    let node = &mut nodes.cluster.nodes[1];
    assert_eq!(call(node, "CLUSTER RESET HARD"), "OK");
    for _ in 0..2 {
        assert!(!call(node, "FT._SHARD RECORDS").contains("shop"));
        node.stop();
        node.start();
    }
}

#[test]
fn a_node_without_slots_follows_a_large_dictionary_and_a_flush() {
    let (nodes, alone) = (shards(2, 0, ""), Cluster::start(vec![Cluster::setup(Kind::Shoal)]));
    let (first, late) = (&nodes.cluster.nodes[0], &alone.nodes[0]);
    nodes.call(&format!("FT.DICTADD d{}", String::from_iter((0..1000).map(|n| format!(" w{n}")))));
    call(first, &format!("CLUSTER MEET 127.0.0.1 {} {}", late.port(), late.bus_port()));
    let agree = || call(late, "FT._SHARD RECORDS") == call(first, "FT._SHARD RECORDS");
    wait_for("all records", LATER, agree);
    assert_eq!(nodes.call("FLUSHALL; FT.CREATE other SCHEMA t TAG"), "OK");
    wait_for("only the new record", LATER, agree);
    assert_eq!(nodes.call("FT._LIST"), "other");
}

#[test]
fn a_cursor_returns_more_rows_than_a_query_can_hold() {
    let (server, nodes) = (Server::shoal("maxmemory 20mb"), shards(2, 0, "maxmemory 20mb"));
    shop(&server);
    let padding = format!("APPLY '{}' AS padding", "x".repeat(50_000));
    for mut connection in [server.connect(), nodes.connect(), nodes.cluster.nodes[1].connect()] {
        let mut line =
            format!("FT.AGGREGATE shop * LOAD 3 @__key @n @text {padding} FILTER @n>=40 WITHCURSOR COUNT 3");
        let mut keys = Vec::new();
        wait_for("the end of the cursor", LATER, || {
            let reply = connection.pipeline(&requests(&line)).concat();
            keys.extend(reply.lines().filter(|line| line.starts_with("item:")).map(String::from));
            let id: u64 = reply.lines().last().unwrap().parse().expect(&reply);
            line = format!("FT.CURSOR READ shop {id}");
            id == 0
        });
        assert_eq!(keys, Vec::from_iter((40..200).map(|n| format!("item:{n}"))));
    }
}

#[test]
fn the_requests_of_a_client_that_has_closed_still_run() {
    let (server, nodes) = (Server::shoal(""), shards(2, 0, ""));
    call(&server, CREATE);
    fill(&mut server.connect(), 1000);
    for server in [&server, &nodes.cluster.nodes[0]] {
        let (mut stream, mut replies) = (TcpStream::connect(server.address()).unwrap(), String::new());
        stream.set_read_timeout(Some(LATER)).unwrap();
        stream.write_all(b"FT.DROPINDEX shop DD\r\nFT._LIST\r\nINCR b\r\n").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        stream.read_to_string(&mut replies).unwrap();
        assert_eq!(replies, "+OK\r\n*0\r\n:1\r\n");
    }
}

#[test]
fn only_a_few_queries_of_closed_clients_wait_for_the_shards() {
    let nodes = shards(2, 0, "");
    let [node, paused] = [0, 1].map(|index| &nodes.cluster.nodes[index]);
    call(paused, "CLIENT PAUSE 600000 ALL");
    for port in [node.port(), nodes.ports[0].number()] {
        let streams = [(); 6].map(|()| {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
            stream.write_all(format!("{COUNT} TIMEOUT 0\r\nINCR b\r\n").as_bytes()).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            stream
        });
        // The four of the ordinary port keep their places.
        let stopped = if port == node.port() { "2" } else { "8" };
        wait_for("the requests behind the stopped queries", LATER, || call(node, "GET b") == stopped);
        drop(streams);
    }
}

#[test]
fn a_cursor_keeps_its_index_and_its_permissions_when_the_alias_moves() {
    let nodes = shards(2, 0, "");
    let node = &nodes.cluster.nodes[0];
    let first = call(node, "FT.ALIASADD s shop; FT.AGGREGATE s * LOAD 1 @__key WITHCURSOR COUNT 1");
    let read = format!("FT.CURSOR READ s {}", first.lines().last().unwrap());
    call(node, "FT.CREATE next PREFIX 1 new: SCHEMA t TAG; FT.ALIASUPDATE s next");
    node.call(&["ACL", "SETUSER", "u", "on", "nopass", "~new:*", "+@all"]);
    assert!(call(node, &format!("AUTH u x; {read}")).starts_with("NOPERM"));
    assert!(call(node, &read).contains("item:1"));
}

#[test]
fn the_timeout_of_a_query_applies_to_a_paused_shard() {
    let nodes = shards(2, 0, "search-timeout 1000");
    let ([node, paused], query) =
        ([0, 1].map(|index| &nodes.cluster.nodes[index]), format!("{COUNT} TIMEOUT 1000"));
    call(paused, "CLIENT PAUSE 600000 ALL");
    assert!(call(node, &query).starts_with("SEARCH_TIMEOUT"));
    assert_eq!(call(node, &format!("FT.CONFIG SET ON_TIMEOUT return; {query}")), call(node, "DBSIZE"));
}

#[test]
fn queries_at_a_replica_keep_a_temporary_index() {
    let primary = Server::shoal("repl-diskless-sync-delay 0");
    let replica = Server::shoal(&format!("replicaof 127.0.0.1 {}", primary.port()));
    replica.wait_until_it_follows(&primary);
    call(
        &primary,
        "FT.CREATE shop TEMPORARY 5 SCHEMA t TAG; FT.CREATE idle TEMPORARY 6 SCHEMA t TAG; WAIT 1 0",
    );
    wait_for("the end of the idle index", LATER, || call(&replica, &format!("{COUNT}; FT._LIST")) == "shop");
}
