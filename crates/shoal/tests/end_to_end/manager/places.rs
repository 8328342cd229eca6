//! Zones in `create`, `check`, `rebalance` and `shoal status`.

use super::schema::assert_valid;
use crate::support::driver::{Driver, run, text};
use crate::support::fleet::Fleet;
use crate::support::{Cluster, LATER, SHOAL, wait_for};
use std::collections::BTreeSet;
use std::path::Path;

/// Creates a cluster of six nodes. Node `n` is in the zone `n / 2`.
fn created() -> Cluster {
    let setup = |index: usize| Driver::OURS.setup().conf(&format!("availability-zone z{}", index / 2));
    let cluster = Cluster::start((0..6).map(setup).collect());
    let output =
        cluster.manage_all(Driver::OURS.program, "create", &["--cluster-replicas", "1", "--cluster-yes"]);
    assert!(output.status.success(), "{}", text(&output));
    cluster.wait_until_ready();
    cluster
}

fn zones_of_primaries(cluster: &Cluster) -> BTreeSet<usize> {
    (0..6).filter(|index| cluster.role(*index).as_deref() == Some("master")).map(|index| index / 2).collect()
}

/// Waits until `shoal status` prints a text. Returns the whole output and the exit code.
fn status_with(address: &str, part: &str) -> (String, i32) {
    wait_for(part, LATER, || {
        let output = run(Path::new("."), &[SHOAL, "status", address], "");
        text(&output).contains(part).then(|| (text(&output), output.status.code().unwrap()))
    })
}

#[test]
fn rebalance_spreads_the_primaries_again_after_a_failover() {
    let cluster = created();
    let address = cluster.nodes[0].address();
    assert_eq!(zones_of_primaries(&cluster).len(), 3);
    assert!(Driver::OURS.manage("check", &[&address]).contains("The cluster can lose any one zone.\n"));
    assert_eq!(cluster.nodes[1].call(&["CLUSTER", "FAILOVER"]), "OK");
    cluster.wait_for_promotion(1);
    let (shown, code) = status_with(&address, "All nodes work, but they are not spread well.");
    assert!(
        code == 0
            && shown.contains("would not survive the loss of the zone z0, because only 1 of 3 primaries"),
        "{shown}"
    );
    cluster.wait_until_ready();
    let report = assert_valid("check", &Driver::OURS.manage("check", &[&address, "--json"]));
    assert_eq!(report["domains"][0]["can_be_lost"], false, "{report}");
    let plan = assert_valid("plan", &Driver::OURS.manage("plan", &["rebalance", &address, "--json"]));
    assert_eq!(plan["steps"][0]["action"], "failover", "{plan}");
    Driver::OURS.manage("rebalance", &[&address, "--cluster-simulate"]);
    Driver::OURS.manage("rebalance", &[&address, "--cluster-no-failover"]);
    assert_eq!(zones_of_primaries(&cluster).len(), 2);
    let done = assert_valid("rebalance", &Driver::OURS.manage("rebalance", &[&address, "--json"]));
    assert_eq!(done["failovers"][0]["from"], cluster.id(1), "{done}");
    assert_eq!(zones_of_primaries(&cluster).len(), 3);
}

#[test]
fn a_lost_zone_is_one_problem() {
    let mut cluster = created();
    let address = cluster.nodes[0].address();
    status_with(&address, "The cluster can lose any one zone.\nAll is well.");
    cluster.nodes[4..].iter_mut().for_each(|node| node.kill());
    let (shown, code) = status_with(&address, "warning: The zone z2 is lost");
    assert!(code == 1 && !shown.contains("does not answer"), "{shown}");
    let (checked, _) = Driver::OURS.run(&["--cluster", "check", &address], "");
    assert_eq!(checked.matches("[WARNING]").count(), 1, "{checked}");
    assert!(checked.contains("[WARNING] The zone z2 is lost"), "{checked}");
}

#[test]
fn status_names_a_spare() {
    let fleet = Fleet::start(3, "cluster-shards 1\ncluster-replicas 1");
    let (shown, _) = status_with(&fleet.cluster.nodes[0].address(), " spare ");
    assert_eq!(
        ["  primary  ", "  replica  ", "  spare  "].map(|role| shown.matches(role).count()),
        [1; 3],
        "{shown}"
    );
}

#[test]
fn a_wrong_password_is_not_a_lost_zone() {
    let cluster = created();
    let address = cluster.nodes[0].address();
    for node in &cluster.nodes[4..] {
        assert_eq!(node.call(&["CONFIG", "SET", "requirepass", "another"]), "OK");
    }
    let (shown, code) = status_with(&address, "Not all is well.");
    assert_eq!(code, 1, "{shown}");
    for text in [shown, Driver::OURS.run(&["--cluster", "check", &address], "").0] {
        assert_eq!(text.matches("refuses the login").count(), 2, "{text}");
        assert!(["lost", "can lose", "take over"].iter().all(|words| !text.contains(words)), "{text}");
    }
}
