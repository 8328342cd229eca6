//! Tests of the survey with prepared readings.

use super::*;
use shoal_planner::{Silence, SilenceKind};
use shoal_protocol::cluster_nodes::parse_nodes;

const NODES: &str = "\
a h:1@11 master - 0 0 1 connected 0-8191
b h:2@12 master - 0 0 2 connected 8192-16383
c h:3@13 slave a 0 0 1 connected
d h:4@14 slave b 0 0 2 connected
";
const WELL: &str = "cluster_state:ok\ncluster_slots_assigned:16384\ncluster_current_epoch:2\n";
const REPLICA: &str = "role:slave\nmaster_host:h\nmaster_port:1\nmaster_link_status:up\n";

fn of_cluster(info: &str, cluster: &str, nodes: &str) -> Reading {
    let fed = if info.contains("role:slave") { "" } else { "slave0:ip=h,port=3,state=online,offset=0\n" };
    let facts = Facts::read(&format!("redis_mode:cluster\n{fed}{info}"), cluster);
    Reading {
        facts,
        view: Some(Topology::of_cluster("", &parse_nodes(nodes).unwrap(), &BTreeMap::new())),
        ..Reading::default()
    }
}

fn of_server(address: &str, info: &str) -> Reading {
    let facts = Facts::read(info, "");
    Reading { view: Some(Topology::of_server(address, &facts)), facts, ..Reading::default() }
}

fn refused() -> Silence {
    Silence::new(SilenceKind::ConnectionRefused, "Connection refused")
}

fn give(survey: &mut Survey, address: &str, outcome: Result<Reading, Silence>, now_ms: u64) {
    survey.claim_addresses();
    survey.record(address, outcome, now_ms);
}

fn cluster() -> Survey {
    let mut survey = Survey::new("h:1".to_owned());
    for (address, info) in [("h:1", ""), ("h:2", ""), ("h:3", REPLICA), ("h:4", REPLICA)] {
        give(&mut survey, address, Ok(of_cluster(info, WELL, NODES)), 0);
    }
    survey
}

/// One field of each element of a list in the overview.
fn column(survey: &Survey, list: &str, field: &str) -> Vec<String> {
    let text = |entry: &Json| entry[field].as_str().map_or_else(|| entry[field].to_string(), str::to_owned);
    survey.overview(0)[list].as_array().unwrap().iter().map(text).collect()
}

#[test]
fn a_node_without_an_address_is_named_by_its_id() {
    let mut survey = cluster();
    let nodes = NODES.replace("d h:4@14 slave", "d :0@0 slave,fail,noaddr");
    for (address, info) in [("h:1", ""), ("h:2", ""), ("h:3", REPLICA)] {
        give(&mut survey, address, Ok(of_cluster(info, WELL, &nodes)), 5);
    }
    let texts = column(&survey, "findings", "text");
    assert!(texts.contains(&"The replica d has lost its address to a new node.".to_owned()), "{texts:?}");
}

#[test]
fn a_machine_out_of_reach_does_not_suggest_tls() {
    let mut survey = cluster();
    give(&mut survey, "h:3", Err(Silence::new(SilenceKind::NoRoute, "No route to host")), 5);
    assert!(column(&survey, "findings", "advice")[0].starts_with("Check whether its machine runs"));
}

#[test]
fn a_refused_login_is_not_called_silence() {
    let mut survey = cluster();
    give(&mut survey, "h:3", Err(Silence::of_reply("NOAUTH Authentication required.")), 5);
    assert_eq!(column(&survey, "events", "text"), ["h:3 refuses the login"]);
}

#[test]
fn a_dead_primary_is_critical_until_it_is_replaced() {
    let mut survey = cluster();
    assert_eq!(survey.overview(0)["state"], "ok");
    assert_eq!(column(&survey, "nodes", "address"), ["h:1", "h:3", "h:2", "h:4"]);
    give(&mut survey, "h:1", Err(Silence::new(SilenceKind::Other, "Connection reset by peer")), 5);
    give(&mut survey, "h:1", Err(refused()), 10);
    assert_eq!(column(&survey, "events", "cause"), ["Connection refused"]);
    assert_eq!(column(&survey, "findings", "text"), ["The primary h:1 does not answer. Connection refused."]);
    let advice = "send CLUSTER FAILOVER TAKEOVER to h:3. That loses the writes that this replica lacks.";
    assert!(column(&survey, "findings", "advice")[0].ends_with(advice));
    assert_eq!(survey.overview(0)["state"], "critical");
    let after = NODES
        .replace("master - 0 0 1 connected 0-8191", "master,fail - 0 0 1 disconnected")
        .replace("slave a 0 0 1 connected", "master - 0 0 3 connected 0-8191");
    give(&mut survey, "h:3", Ok(of_cluster("", &WELL.replace(":2", ":3"), &after)), 20);
    assert_eq!(survey.overview(0)["state"], "warning");
    assert_eq!(
        column(&survey, "events", "text"),
        ["h:3 became a primary", "h:1 has no slots any more", "h:1 has failed", "h:1 does not answer"]
    );
    assert_eq!(column(&survey, "events", "cause")[0], "it took the place of h:1");
}

#[test]
fn the_survey_stays_with_the_cluster_when_its_first_node_is_removed() {
    let mut survey = cluster();
    let alone = "cluster_state:fail\ncluster_slots_assigned:0\ncluster_current_epoch:9\n";
    give(&mut survey, "h:1", Ok(of_cluster("", alone, "a h:1@11 myself,master - 0 0 1 connected")), 10);
    assert!(!survey.release("h:1"));
    give(&mut survey, "h:2", Ok(of_cluster("", WELL, "b h:2@12 master - 0 0 2 connected 0-16383")), 20);
    assert_eq!(column(&survey, "nodes", "address"), ["h:2"]);
    give(&mut survey, "h:2", Ok(of_cluster("", WELL, "b h:2@12 master - 0 0 2 connected")), 30);
    assert_eq!(column(&survey, "events", "text")[..2], ["h:2 has no slots any more", "h:4 left"]);
    assert!(survey.release("h:1") && !survey.release("h:2"));
}

#[test]
fn an_event_that_several_nodes_report_appears_once() {
    let mut survey = cluster();
    let failed = |number, at_ms| Logged {
        number,
        at_ms,
        kind: "failed".into(),
        node: "d".into(),
        ..Logged::default()
    };
    let report = |clock_s: u64, events| {
        let reading = of_cluster(&format!("server_time_usec:{clock_s}000000"), WELL, NODES);
        Ok(Reading { events: Some(events), ..reading })
    };
    give(&mut survey, "h:2", report(0, vec![]), 0);
    give(&mut survey, "h:1", report(10, vec![failed(1, 9500)]), 1000);
    give(&mut survey, "h:2", report(500, vec![failed(7, 499_600)]), 1000);
    assert_eq!(column(&survey, "events", "text"), ["h:4 has failed"]);
    give(&mut survey, "h:1", report(11, vec![failed(1, 9500), failed(2, 10_900)]), 2000);
    assert_eq!(column(&survey, "events", "at_ms"), ["1900", "500"]);
}

#[test]
fn a_removed_node_is_named_by_its_address() {
    let event = |number, kind: &str, what: &str| Logged {
        number,
        kind: kind.into(),
        node: "e".into(),
        what: what.into(),
        ..Logged::default()
    };
    let mut survey = cluster();
    let events = Some(vec![event(1, "role", "replica of a"), event(2, "left", "h:5")]);
    give(&mut survey, "h:1", Ok(Reading { events, ..of_cluster("", WELL, NODES) }), 10);
    let texts = column(&survey, "events", "text");
    assert_eq!(texts[0], "h:5 left");
    assert!(texts[1].starts_with("h:5 became") && texts[1].ends_with("replica of h:1"), "{texts:?}");
}

#[test]
fn a_planned_removal_leaves_no_warning() {
    let forget = |survey: &mut Survey, now_ms: u64| {
        let nodes = NODES.replace("d h:4@14 slave b 0 0 2 connected\n", "");
        for (address, info) in [("h:1", ""), ("h:2", ""), ("h:3", REPLICA)] {
            give(survey, address, Ok(of_cluster(info, WELL, &nodes)), now_ms);
        }
    };
    let mut survey = cluster();
    forget(&mut survey, 10);
    give(&mut survey, "h:4", Err(refused()), 20);
    assert_eq!(column(&survey, "events", "text"), ["h:4 left"]);
    for (forgotten_ms, expected) in
        [(30, vec!["h:4 left"]), (60_000, vec!["h:4 left", "h:4 does not answer"])]
    {
        let mut survey = cluster();
        give(&mut survey, "h:4", Err(refused()), 20);
        forget(&mut survey, forgotten_ms);
        assert_eq!(column(&survey, "events", "text"), expected);
    }
}

#[test]
fn members_with_loopback_addresses_are_not_called_dead() {
    let mut survey = Survey::new("far:1".to_owned());
    let nodes = NODES.replace("h:", "127.0.0.1:");
    give(&mut survey, "far:1", Ok(of_cluster("", WELL, &nodes)), 0);
    for port in 1..=4 {
        give(&mut survey, &format!("127.0.0.1:{port}"), Err(refused()), 1);
    }
    assert!(!survey.release("far:1"));
    assert_eq!(column(&survey, "nodes", "state"), ["unreachable"; 4]);
    assert!(column(&survey, "findings", "advice").iter().all(|advice| advice.contains("loopback")));
    give(&mut survey, "far:1", Err(refused()), 2);
    assert_eq!(column(&survey, "nodes", "state"), ["down"; 4]);
}

#[test]
fn a_replica_leads_to_its_primary_and_stays_when_it_dies() {
    let mut survey = Survey::new("h:3".to_owned());
    give(&mut survey, "h:3", Err(refused()), 0);
    assert_eq!(column(&survey, "findings", "text"), ["h:3 does not answer. Connection refused."]);
    give(&mut survey, "h:3", Ok(of_server("h:3", &format!("{REPLICA}slave_repl_offset:70"))), 0);
    let primary = "master_repl_offset:100\nslave0:ip=h,port=3,state=online,offset=60,lag=0";
    give(&mut survey, "h:1", Ok(of_server("h:1", primary)), 0);
    assert_eq!(column(&survey, "nodes", "lag_bytes"), ["null", "30"]);
    give(&mut survey, "h:1", Ok(of_server("h:1", "")), 1000);
    give(&mut survey, "h:3", Err(refused()), 1000);
    give(&mut survey, "h:1", Ok(of_server("h:1", "")), ABSENT_MS + 999);
    assert_eq!(column(&survey, "nodes", "state"), ["up", "down"]);
    give(&mut survey, "h:1", Ok(of_server("h:1", "")), ABSENT_MS + 1000);
    assert_eq!(column(&survey, "nodes", "state"), ["up"]);
}

#[test]
fn a_server_with_two_names_appears_once() {
    let mut survey = Survey::new("localhost:3".to_owned());
    give(&mut survey, "localhost:3", Ok(of_server("localhost:3", REPLICA)), 0);
    give(&mut survey, "h:1", Ok(of_server("h:1", "slave0:ip=h,port=3,state=online,offset=0,lag=0")), 0);
    assert_eq!(column(&survey, "nodes", "address"), ["h:1", "h:3"]);
}

#[test]
fn faults_of_a_server_are_found() {
    let full = "maxmemory:100\nmaxmemory_policy:noeviction\nused_memory";
    for (info, state, text) in [
        (format!("{full}:89"), "ok", ""),
        (format!("{full}:90"), "warning", "90 % of maxmemory"),
        (format!("{full}:{}", i64::MAX), "critical", "of maxmemory"),
        ("maxmemory:100\nmaxmemory_policy:allkeys-lru\nused_memory:100".into(), "ok", ""),
        (format!("{full}:120\nmem_not_counted_for_evict:40"), "ok", ""),
        ("maxmemory_policy:volatile-lru\nwrite_refusals:OOM".into(), "critical", "all of maxmemory"),
        ("write_refusals:NOREPLICAS".into(), "critical", "min-replicas-to-write"),
        ("maxclients:10\nconnected_clients:9".into(), "warning", "90 % of maxclients"),
        ("rdb_last_bgsave_status:err".into(), "critical", "cannot save a snapshot"),
        ("loading:1".into(), "starting", "is loading"),
        ("durability:disk\ndurability_state:no_majority".into(), "critical", "durability disk does not hold"),
        ("durability:disk\ndurability_state:stalled".into(), "critical", "its state is stalled"),
        (
            "durability:disk\ndurability_holds:1\ndurability_member0:name=a,state=absent".into(),
            "warning",
            "in step",
        ),
    ] {
        let mut survey = Survey::new("h:1".to_owned());
        give(&mut survey, "h:1", Ok(of_server("h:1", &info)), 0);
        assert_eq!(survey.overview(0)["state"], state, "{info}");
        assert!(column(&survey, "findings", "text").concat().contains(text), "{info}");
    }
}

#[test]
fn charts_and_events_are_bounded() {
    let mut survey = Survey::new("h:1".to_owned());
    for at_ms in [0, 1] {
        survey.sample(at_ms);
        assert!(survey.history.is_empty());
        give(&mut survey, "h:1", Ok(of_server("h:1", "")), at_ms);
    }
    for at_ms in 1..=1000 {
        survey.sample(at_ms);
        survey.note(at_ms, Level::Note, String::new(), "");
    }
    assert_eq!(column(&survey, "history", "at_ms").len(), SAMPLES_MAX);
    assert_eq!(survey.overview(998)["history"].as_array().unwrap().len(), 2);
    assert_eq!(column(&survey, "events", "at_ms").last().unwrap(), "801");
}

#[test]
fn a_node_with_other_shared_settings_is_named() {
    let mut survey = cluster();
    for (address, role, digest) in [("h:1", "", "a"), ("h:2", "", "b"), ("h:3", REPLICA, "a")] {
        let info = format!("{role}shared_settings_digest:{digest}\n");
        give(&mut survey, address, Ok(of_cluster(&info, WELL, NODES)), 0);
    }
    assert_eq!(
        column(&survey, "findings", "text"),
        ["The shared users, functions or directives differ at h:2."]
    );
}

#[test]
fn the_name_of_a_zone_stays_text() {
    let mut survey = cluster();
    for (address, role, zone) in [("h:1", "", "a\u{202e}\x1b"), ("h:2", "", "b"), ("h:3", REPLICA, "b")] {
        let info = format!("{role}availability_zone:{zone}\n");
        give(&mut survey, address, Ok(of_cluster(&info, WELL, NODES)), 0);
    }
    assert_eq!(column(&survey, "domains", "name"), [r"a\xe2\x80\xae\x1b", "b"]);
    assert!(!survey.overview(0).to_string().contains('\u{202e}'));
}

#[test]
fn a_cut_link_gives_one_verdict_whichever_node_leads() {
    for suspected in [NODES.to_owned(), NODES.replace("h:2@12 master", "h:2@12 master,fail?")] {
        let mut survey = cluster();
        give(&mut survey, "h:1", Ok(of_cluster("", WELL, &suspected)), 0);
        let mut reading = of_cluster("", WELL, NODES);
        let view = shoal_planner::facts::View { suspects: vec!["a".to_owned()], ..Default::default() };
        reading.facts.view = shoal_planner::Probed::Seen(view);
        give(&mut survey, "h:2", Ok(reading), 0);
        assert_eq!(column(&survey, "findings", "text"), ["h:2 cannot reach h:1 on the bus."]);
    }
}

#[test]
fn a_copy_is_not_judged_by_the_nodes_of_its_original() {
    let mut survey = Survey::new("copy:1".to_owned());
    let info = "run_id:copy\ncluster_identity_fault:This disk is a copy.\n";
    give(&mut survey, "copy:1", Ok(of_cluster(info, WELL, NODES)), 0);
    assert!(!survey.release("copy:1"));
    for (address, info) in [("h:1", ""), ("h:2", ""), ("h:3", REPLICA), ("h:4", REPLICA)] {
        give(&mut survey, address, Ok(of_cluster(info, WELL, NODES)), 0);
    }
    assert_eq!(column(&survey, "findings", "text")[0], "copy:1 reports: This disk is a copy.");
}

fn of_proxy(servers: &[(&str, bool)]) -> Reading {
    let server = |&(address, is_away): &(&str, bool)| PoolServer {
        address: address.into(),
        is_replica: false,
        is_away,
    };
    Reading { pool: Some(servers.iter().map(server).collect()), ..Reading::default() }
}

#[test]
fn a_proxy_shows_its_servers() {
    let mut survey = Survey::new("p:1".to_owned());
    give(&mut survey, "p:1", Ok(of_proxy(&[])), 0);
    assert_eq!(column(&survey, "findings", "text"), ["p:1 is a proxy, and names no servers."]);
    give(&mut survey, "p:1", Ok(of_proxy(&[("h:1", true), ("h:2", true)])), 0);
    give(&mut survey, "h:1", Ok(of_server("h:1", "db0:keys=3")), 0);
    give(&mut survey, "h:2", Err(refused()), 0);
    let expected = [
        "The primary h:2 does not answer. Connection refused.",
        "The proxy p:1 avoids h:1, although that server answers.",
    ];
    assert_eq!(column(&survey, "findings", "text"), expected);
    assert_eq!(survey.overview(0)["totals"]["keys"], 3);
    assert_eq!(survey.picture().peers()[0].address, "p:1");
    give(&mut survey, "p:1", Err(refused()), 0);
    assert_eq!(column(&survey, "findings", "text"), ["p:1 does not answer. Connection refused."]);
}

#[test]
fn a_proxy_leads_to_its_cluster() {
    let mut survey = Survey::new("p:1".to_owned());
    give(&mut survey, "p:1", Ok(of_proxy(&[("h:1", false)])), 0);
    give(&mut survey, "h:1", Ok(of_cluster("", WELL, NODES)), 0);
    give(&mut survey, "p:1", Ok(of_proxy(&[("h:1", false)])), 0);
    assert_eq!(column(&survey, "nodes", "address"), ["h:1", "h:3", "h:2", "h:4"]);
}

#[test]
fn a_chain_of_replicas_is_found_from_each_of_its_servers() {
    let info = |position: u32| {
        let above =
            format!("role:slave\nmaster_host:h\nmaster_port:{}\nmaster_link_status:up\n", position - 1);
        let below = format!("slave0:ip=h,port={},state=online,offset=0\n", position + 1);
        format!(
            "run_id:{position}\nuptime_in_seconds:99\n{}{}",
            if position > 1 { &above } else { "" },
            if position < 4 { &below } else { "" }
        )
    };
    for seed in 1..=4 {
        let mut survey = Survey::new(format!("h:{seed}"));
        for _ in 0..8 {
            for address in Vec::from_iter(survey.wanted().cloned()) {
                give(&mut survey, &address, Ok(of_server(&address, &info(address[2..].parse().unwrap()))), 0);
            }
        }
        assert_eq!(column(&survey, "nodes", "replica_of"), ["null", "h:1", "h:2", "h:3"], "{seed}");
        assert_eq!(column(&survey, "nodes", "shard"), ["h:1"; 4]);
        assert_eq!(column(&survey, "findings", "text"), [""; 0]);
    }
}
