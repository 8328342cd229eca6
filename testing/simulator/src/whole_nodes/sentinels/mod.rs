//! Runs [`Plan::sentinels`]. Nodes restart, sometimes in their first role, lose their files and exchange
//! their addresses. An unrelated server takes the address of a dead one. Even seeds use
//! `down-on-refusal yes`. The rules are:
//!
//! 1. An epoch has at most one leader, and a configuration epoch has one primary.
//! 2. A running node never loses the data of its group.
//! 3. A replica whose link is up has the data that its primary had at the same offset.
//! 4. After the faults, all Sentinels name one primary with the data, and all nodes follow it.

mod faults;
#[cfg(test)]
mod scenarios;

use super::network::{Route, node_at};
use super::plan::{Fault, Plan, Settings};
use super::servers::copies::{OWN, UNRELATED};
use super::servers::{STEP_US, Servers};
use super::watcher::GROUP;
use crate::addresses::address;
use crate::report::{Failure, Report};
use crate::world::PORT;
use shoal_sentinel::{Address, GroupSettings, GroupState, RefusalPolicy, State};
use std::ops::Range;
use std::sync::Arc;

/// The time until the Sentinels must know each other and the replicas.
const FORMATION_US: u64 = 15_000_000;
/// The time limit until the group agrees after the faults.
const HEALING_US: u64 = 120_000_000;
/// The additional delays on the links of a Sentinel. They let several Sentinels ask for votes at once.
const DELAYS_US: Range<u64> = 20_000..100_000;

pub(crate) fn run(seed: u64, keeps_log: bool) -> Result<Report, Failure> {
    let Plan { settings, episodes, .. } = Plan::sentinels(seed);
    let mut servers = start(seed, settings, keeps_log);
    let result = form(&mut servers)
        .and_then(|()| servers.play(&episodes, faults::cause, write))
        .and_then(|()| heal(&mut servers));
    servers.conclude(seed, result)
}

/// Starts all processes, and writes the two datasets. Each Sentinel knows only the primary.
fn start(seed: u64, settings: Settings, keeps_log: bool) -> Servers {
    let mut servers = Servers::new(seed, settings, keeps_log);
    let cluster = &mut servers.cluster;
    let unrelated = cluster.add_empty(cluster.settings.configuration(), 0);
    cluster.files_of(unrelated).is_unrelated = true;
    let settings = GroupSettings {
        quorum: cluster.settings.sentinels().len() as u32 / 2 + 1,
        down_on_refusal: if seed.is_multiple_of(2) { RefusalPolicy::Yes } else { RefusalPolicy::No },
        down_after_ms: 2000,
        failover_timeout_ms: 6000,
        ..GroupSettings::default()
    };
    let group = GroupState { settings, master: Address::new(&*address(0), PORT), ..GroupState::default() };
    for _ in cluster.settings.sentinels() {
        let node = cluster.add_empty(String::new(), 0);
        let id = cluster.network.rng.hex_id().map(char::from).iter().collect();
        let settings = shoal_sentinel::Settings { id, port: PORT, ..Default::default() };
        let state = State { settings, epoch: 0, groups: [(GROUP.to_owned(), group.clone())].into() };
        cluster.files_of(node).sentinel = Some(Arc::new(state));
        cluster.network.routes.insert(node, Route { delays_us: DELAYS_US, rates: Vec::new() });
    }
    servers.step();
    servers.command(0, &format!("SET mark {OWN}"));
    servers.command(unrelated, &format!("SET mark {UNRELATED}\nSAVE"));
    servers.cluster.remove(unrelated);
    servers
}

/// Adds the replicas, and waits until the Sentinels know each other and the replicas.
fn form(servers: &mut Servers) -> Result<(), String> {
    let settings = servers.cluster.settings.clone();
    (1..settings.nodes()).for_each(|node| servers.follow(node, 0));
    let is_complete = |group: GroupState| {
        group.replicas.len() == settings.replicas && group.sentinels.len() == settings.sentinels().len() - 1
    };
    let is_formed = |servers: &mut Servers| {
        let group_of = |node| servers.cluster.sentinel(node)?.state().groups.remove(GROUP);
        settings.sentinels().all(|node| group_of(node).is_some_and(is_complete))
    };
    if servers.wait_until(FORMATION_US, is_formed) {
        return Ok(());
    }
    Err("the Sentinels do not know their group".to_owned())
}

/// Sometimes writes to the primary that the first running Sentinel names.
fn write(servers: &mut Servers) {
    if servers.rng().chance(1, 10)
        && let Some(primary) = named_primaries(servers).into_iter().flatten().next()
    {
        let line = format!("SET key:{} {}", servers.rng().below(4), servers.now_us());
        servers.write(primary, &line);
    }
}

/// The primary that each Sentinel names, or `None` while that Sentinel is down.
fn named_primaries(servers: &Servers) -> Vec<Option<usize>> {
    let named = |node| node_at(&servers.cluster.sentinel(node)?.master_address(GROUP)?.host);
    servers.cluster.settings.sentinels().map(named).collect()
}

fn heal(servers: &mut Servers) -> Result<(), String> {
    if servers.wait_until(HEALING_US / 2, is_healed) {
        return Ok(());
    }
    // Sentinels leave data of unknown origin alone, such as a saved copy of the unrelated server. An operator
    // deletes them.
    for node in 0..servers.cluster.settings.nodes() {
        if !servers.holds_own_data(node) {
            faults::cause(servers, Fault::LoseDisk, &[node], STEP_US);
        }
    }
    if servers.wait_until(HEALING_US / 2, is_healed) {
        return Ok(());
    }
    let named = named_primaries(servers);
    Err(format!(
        "the group does not agree after the faults: the Sentinels name {named:?}; {}",
        servers.describe()
    ))
}

/// Whether all Sentinels name one primary with the data, and all other nodes follow it.
fn is_healed(servers: &mut Servers) -> bool {
    let mut named = named_primaries(servers);
    named.dedup();
    let [Some(primary)] = named[..] else { return false };
    (0..servers.cluster.settings.nodes()).all(|node| {
        let followed = if node == primary { None } else { Some(primary) };
        faults::is_member(servers, node)
            && servers.holds_own_data(node)
            && servers.cluster.facts(node).is_some_and(|facts| facts.is_link_up && facts.primary == followed)
    })
}

#[cfg(test)]
mod tests {
    use crate::{Options, Simulation};

    #[test]
    fn sentinels_agree_after_faults() {
        let total = Simulation::Sentinels.passes(0..4, Options::default());
        let frequent = [
            "elections",
            "promotions",
            "node crashes",
            "sentinel crashes",
            "tilts",
            "good verdicts",
            "bad verdicts",
        ];
        assert!(frequent.iter().all(|name| total[name] > 5), "the faults are too mild: {total}");
        let rare = ["lost files", "moves", "wrong clocks"];
        assert!(rare.iter().all(|name| total[name] > 0), "the faults are too mild: {total}");
    }

    #[test]
    fn the_same_seed_gives_the_same_events() {
        Simulation::Sentinels.repeats(3);
    }
}
