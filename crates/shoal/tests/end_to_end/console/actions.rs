//! The changes that the console makes through the manager.

use super::program::{Console, column, contains, node};
use crate::support::cluster::NODE_LINES;
use crate::support::connection::words;
use crate::support::{Cluster, Kind, LATER, Server, signal, wait_for};
use serde_json::{Value as Json, json};

for_each_kind!(a_cancelled_drain_leaves_no_open_slot,);

/// Starts three primaries with 1000 keys of 1000 bytes.
pub fn filled(kind: Kind, lines: &str) -> Cluster {
    let cluster =
        Cluster::start(vec![Cluster::setup(kind).conf("cluster-node-timeout 15000").conf(lines); 3]);
    cluster.join(3);
    let value = "x".repeat(1000);
    cluster.write(
        &(0..1000).map(|number| words(&["SET", &format!("key:{number}"), &value])).collect::<Vec<_>>(),
    );
    cluster
}

pub fn empty_node() -> Server {
    Cluster::setup(Kind::Shoal).conf(NODE_LINES).start()
}

fn start(console: &Console, action: &Json) -> Json {
    // The nodes agree a moment after the previous change.
    let plan = wait_for("a plan", LATER, || {
        Some(console.try_call("plan", action)).filter(|(status, _)| *status == 200)
    })
    .1;
    console.call("run", &json!({"number": plan["number"]}));
    plan
}

fn finished_job(console: &Console) -> Json {
    let is_over = |overview: &Json| {
        !matches!(overview["actions"]["job"]["state"].as_str(), Some("running" | "cancelling"))
    };
    console.wait_until("the end of the change", is_over)["actions"]["job"].take()
}

#[track_caller]
pub fn carry_out(console: &Console, action: &Json) -> Json {
    let plan = start(console, action);
    let job = finished_job(console);
    assert_eq!(job["state"], "done", "{job}");
    plan
}

#[test]
fn a_cluster_grows_and_loses_the_node_that_the_console_began_with() {
    let cluster = filled(Kind::Shoal, "");
    let (first, new) = (cluster.nodes[0].address(), empty_node());
    let console = Console::ready(&first, &["--allow-changes"], 3);
    carry_out(&console, &json!({"action": "add", "address": new.address()}));
    let plan = carry_out(&console, &json!({"action": "rebalance", "by": "slots"}));
    let mut planned: Vec<Json> =
        plan["steps"].as_array().unwrap().iter().map(|step| step["slots"][0].clone()).collect();
    planned.sort_by_key(|range| range[0].as_u64());
    assert_eq!(plan["cost"]["slots"], 4096);
    console.wait_until("the planned slots", |overview| {
        node(overview, &new.address())["slots"] == json!(planned)
    });
    assert_eq!(console.try_call("run", &json!({"number": plan["number"]})).0, 409);
    carry_out(&console, &json!({"action": "drain", "node": first, "delete": true}));
    console.wait_until("the rest has all keys", |overview| {
        node(overview, &first).is_null()
            && column(&overview["nodes"], "state") == ["up"; 3]
            && overview["totals"]["keys"] == 1000
    });
}

#[test]
fn a_replica_is_added_and_promoted_and_the_old_primary_removed() {
    let cluster = filled(Kind::Shoal, "");
    let (old, new) = (cluster.nodes[1].address(), empty_node());
    let console = Console::ready(&old, &["--allow-changes"], 3);
    carry_out(&console, &json!({"action": "add", "address": new.address(), "primary": cluster.id(1)}));
    new.wait_until_it_follows(&cluster.nodes[1]);
    let id = new.call(&["CLUSTER", "MYID"]);
    wait_for("the voters know the replica", LATER, || {
        (0..3).all(|index| cluster.table(index).iter().any(|line| line.id == id && line.has("slave")))
    });
    assert_eq!(carry_out(&console, &json!({"action": "failover", "node": id}))["risk"], "low");
    assert_eq!(new.info("replication", "role").unwrap(), "master");
    cluster.nodes[1].wait_until_it_follows(&new);
    carry_out(&console, &json!({"action": "remove", "node": old}));
    console.wait_until("the node has left", |overview| {
        node(overview, &old).is_null() && overview["totals"]["keys"] == 1000
    });
}

#[test]
fn a_plan_is_refused_after_a_change() {
    let cluster = filled(Kind::Shoal, "");
    let console = Console::ready(&cluster.nodes[0].address(), &["--allow-changes"], 3);
    let drain = json!({"action": "drain", "node": cluster.id(0)});
    let (replaced, plan) = (console.call("plan", &drain), console.call("plan", &drain));
    assert_eq!(console.try_call("run", &json!({"number": replaced["number"]})).0, 409);
    let move_one = [
        "--cluster-from",
        &cluster.id(1),
        "--cluster-to",
        &cluster.id(2),
        "--cluster-slots",
        "1",
        "--cluster-yes",
    ];
    cluster.nodes[0].cli(&[&["--cluster", "reshard", &cluster.nodes[0].address()], &move_one[..]].concat());
    let before = cluster.line(0, 0).unwrap().slots;
    console.call("run", &json!({"number": plan["number"]}));
    let job = finished_job(&console);
    assert!(job["state"] == "failed" && contains(&job["error"], "The cluster has changed"), "{job}");
    assert_eq!(cluster.line(0, 0).unwrap().slots, before);
}

/// Shoal moves the slots at once, and Redis one by one. The second drain ends with the console.
fn a_cancelled_drain_leaves_no_open_slot(kind: Kind) {
    let cluster = filled(kind, if kind == Kind::Shoal { "cluster-slot-migration-max-rate 5000" } else { "" });
    let mut console = Console::ready(&cluster.nodes[0].address(), &["--allow-changes"], 3);
    let drain = json!({"action": "drain", "node": cluster.id(0)});
    let begin = |console: &Console| {
        start(console, &drain);
        console
            .wait_until("progress", |overview| overview["actions"]["job"]["slots_done"].as_u64() > Some(0));
    };
    begin(&console);
    assert_eq!(console.try_call("plan", &drain).0, 409);
    console.call("cancel", &json!({}));
    assert_eq!(finished_job(&console)["state"], "cancelled");
    begin(&console);
    signal(console.process.id(), "INT");
    assert!(wait_for("the end", LATER, || console.process.try_wait().unwrap()).success());
    let slots = cluster.line(0, 0).unwrap().slots;
    assert!(!slots.is_empty() && !slots.concat().contains('['), "{slots:?}");
    if kind == Kind::Shoal {
        let jobs = cluster.nodes[0].call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
        assert_eq!(jobs.matches("state\ncancelled").count(), jobs.matches("EXPORT").count(), "{jobs}");
    }
}
