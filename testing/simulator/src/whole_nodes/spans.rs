//! Checks transactions across shards. Each episode has its own [`Bank`], so that a takeover excuses only one history.
//!
//! An *ambush* hits one node after a chosen packet of a single span. The locks must be free soon after the failover.

use super::cluster::Cluster;
use super::keys::Key;
use super::operator::{Layout, OUTAGE_MAX_US, Operator};
use super::plan::{Fault, Who};
use super::tellers::Load;
use shoal_bank::{Bank, Kind};
use shoal_cluster::view::ViewRole;
use shoal_node::testing::show;
use std::collections::BTreeSet;

/// The time after a failover in which all locks must be free.
const LOCKS_MAX_US: u64 = 2_000_000;
const LOCK_FIELDS: [&str; 2] = ["span_locked_slots", "span_prepared"];
const DECISION_FIELD: &str = "span_decisions";
const POLL_INTERVAL_US: u64 = 100_000;
/// The time in which the clients fill the keys before an ambush.
const WARM_UP_US: u64 = 100_000;
/// A span without faults ends within this time, also with slow replicas.
const SPAN_MAX_US: u64 = 1_500_000;
/// The longest time between the packet and the fault. The packet may have had its effect by then.
const AMBUSH_DELAY_US: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Ambush {
    pub kind: Kind,
    pub coordinator: Who,
    /// The number of requests and replies on the connections of spans before the fault.
    pub packets: u64,
    pub victim: Who,
    pub fault: Fault,
}

#[derive(Default)]
pub(super) struct Spans {
    /// The banks whose histories may be wrong.
    excused: BTreeSet<usize>,
}

/// Opens a bank with this slot and one slot of each shard.
pub(super) fn open_bank(cluster: &mut Cluster, layout: &Layout, slot: Option<u16>) {
    let tags = spread_tags(cluster, layout, slot).iter().map(u32::to_string).collect();
    let banks = &mut cluster.clients.tellers.banks;
    banks.push(Bank::new(banks.len(), tags, cluster.settings.databases()));
}

/// Returns the hash tags of this slot and of one slot of each shard.
pub(super) fn spread_tags(cluster: &mut Cluster, layout: &Layout, slot: Option<u16>) -> Vec<u32> {
    let mut keys = Key::all(cluster.settings.shards);
    cluster.network.rng.shuffle(&mut keys);
    let of_shard = |shard| keys.iter().find(|key| layout.owners[&key.slot] == shard);
    let chosen = (0..layout.shards.len()).filter_map(of_shard);
    let mut tags: BTreeSet<u32> =
        chosen.chain(keys.iter().filter(|key| Some(key.slot) == slot)).map(|key| key.tag).collect();
    // A shard may have lost all slots with keys.
    for key in &keys {
        tags.extend((tags.len() < cluster.settings.shards).then_some(key.tag));
    }
    tags.into_iter().collect()
}

/// Ends the load of the bank in a settled cluster. Then no node may keep a lock or a record.
pub(super) fn close_bank(operator: &mut Operator, cluster: &mut Cluster) -> Result<(), String> {
    stop_tellers(cluster);
    let nodes: Vec<usize> = cluster.nodes().collect();
    for node in nodes {
        operator.insist(cluster, |operator, cluster| {
            check_zero(operator, cluster, node, &LOCK_FIELDS)?;
            check_zero(operator, cluster, node, &[DECISION_FIELD])
        })?;
    }
    Ok(())
}

impl Ambush {
    /// Returns the time at which the fault ends.
    pub fn run(self, operator: &mut Operator, cluster: &mut Cluster, layout: &Layout) -> Result<u64, String> {
        open_bank(cluster, layout, None);
        cluster.clients.tellers.work(&mut cluster.network, Load::Mixed, u64::MAX);
        cluster.run_for(WARM_UP_US)?;
        close_bank(operator, cluster)?;
        cluster.network.count_span_packets();
        cluster.clients.tellers.order(&mut cluster.network, self.kind, layout.node(self.coordinator));
        let deadline_us = cluster.network.now_us() + SPAN_MAX_US;
        let has_sprung =
            |cluster: &mut Cluster| (cluster.network.span_packets() >= self.packets).then_some(());
        let sprung = cluster.run_until(deadline_us, has_sprung);
        cluster.network.stop_counting();
        let mut at_us = cluster.network.now_us();
        if sprung.is_none() {
            return Ok(at_us);
        }
        if cluster.network.rng.chance(1, 2) {
            at_us += cluster.network.rng.below(AMBUSH_DELAY_US);
        }
        let victim = layout.node(self.victim);
        let for_us = OUTAGE_MAX_US + LOCKS_MAX_US;
        cluster.journal.count("ambushes", 1);
        // A silent victim still reaches the other shards.
        let deaf = layout.shards[self.victim.shard]
            .iter()
            .filter(|&&node| self.fault == Fault::Silence && node != victim);
        cluster.schedule_fault(
            at_us,
            self.fault,
            [victim].into_iter().chain(deaf.copied()).collect(),
            for_us,
        );
        cluster.clients.tellers.work(&mut cluster.network, Load::Reads, at_us + WARM_UP_US);
        cluster.run_for(AMBUSH_DELAY_US)?;
        if self.victim.rank == 0 {
            let is_primary = |cluster: &Cluster, node| {
                cluster.view(node).is_some_and(|view| view.role == ViewRole::Primary)
            };
            let replicas = &layout.shards[self.victim.shard][1..];
            let is_replaced =
                |cluster: &mut Cluster| replicas.iter().any(|&node| is_primary(cluster, node)).then_some(());
            cluster.run_until(at_us + OUTAGE_MAX_US, is_replaced).ok_or("no replica replaces the victim")?;
        }
        expect_no_locks(operator, cluster, victim)?;
        Ok(at_us + for_us)
    }
}

impl Spans {
    /// Excuses the history of the newest bank.
    pub fn excuse(&mut self, cluster: &Cluster) {
        self.excused.extend(cluster.clients.tellers.banks.len().checked_sub(1));
    }

    /// Judges the histories of all banks.
    pub fn check(&self, cluster: &mut Cluster, layout: &Layout) -> Result<(), String> {
        let mut operator = Operator::of_forwarding_ports(layout.shards.len());
        for index in 0..cluster.clients.tellers.banks.len() {
            let bank = &cluster.clients.tellers.banks[index];
            let counts = bank.counts();
            cluster.journal.count("applied bank requests", counts.applied);
            cluster.journal.count("refused bank requests", counts.refused);
            cluster.journal.count("unanswered bank requests", counts.unknown);
            let is_torn = bank.names().any(|(slot, _)| cluster.clients.history.may_lose_keys(slot));
            if is_torn || self.excused.contains(&index) {
                continue;
            }
            let lines: Vec<String> = bank.audit().iter().map(|command| command.join(" ")).collect();
            let begin_us = cluster.network.now_us();
            let node = layout.primary(index % layout.shards.len());
            let reply = operator.ask(cluster, node, &lines.join("\n"))?;
            let verdict = cluster.clients.tellers.banks[index].judge(&reply, begin_us);
            verdict.map_err(|text| format!("bank {index}: {text}"))?;
            cluster.journal.count("judged banks", 1);
        }
        Ok(())
    }
}

/// The slots and the names of the keys of all banks.
pub(super) fn bank_keys(cluster: &Cluster) -> Vec<(u16, String)> {
    cluster.clients.tellers.banks.iter().flat_map(Bank::names).collect()
}

/// Adds those of these keys that exist to the numbers of keys of the shards.
pub(super) fn count_keys(
    operator: &mut Operator,
    cluster: &mut Cluster,
    layout: &Layout,
    keys: &[(u16, String)],
    counts: &mut [usize],
) -> Result<(), String> {
    for (slot, &shard) in &layout.owners {
        let names: String =
            keys.iter().filter(|key| key.0 == *slot).map(|(_, name)| format!(" {name}")).collect();
        for database in (0..cluster.settings.databases()).filter(|_| !names.is_empty()) {
            operator.database = database;
            let reply = operator.ask(cluster, layout.primary(shard), &format!("EXISTS{names}"))?;
            counts[shard] += reply.as_integer().ok_or_else(|| format!("EXISTS: {reply:?}"))? as usize;
        }
    }
    Ok(())
}

fn stop_tellers(cluster: &mut Cluster) {
    cluster.clients.tellers.work(&mut cluster.network, Load::None, 0);
    cluster.run_until(u64::MAX, |cluster| cluster.clients.tellers.are_done().then_some(()));
}

/// Waits until all nodes but one have no locks.
fn expect_no_locks(operator: &mut Operator, cluster: &mut Cluster, absent: usize) -> Result<(), String> {
    let since_us = cluster.network.now_us();
    let nodes: Vec<usize> = cluster.nodes().filter(|&node| node != absent).collect();
    loop {
        let waited_us = cluster.network.now_us() - since_us;
        match nodes.iter().try_for_each(|&node| check_zero(operator, cluster, node, &LOCK_FIELDS)) {
            Ok(()) => {
                cluster.journal.count("longest lock after a failover in ms", waited_us / 1000);
                return Ok(());
            }
            Err(text) if waited_us >= LOCKS_MAX_US => {
                return Err(format!("locks outlast the failover: {text}"));
            }
            Err(_) => cluster.run_for(POLL_INTERVAL_US.min(LOCKS_MAX_US - waited_us))?,
        }
    }
}

fn check_zero(
    operator: &mut Operator,
    cluster: &mut Cluster,
    node: usize,
    fields: &[&str],
) -> Result<(), String> {
    let text = show(&operator.ask(cluster, node, "INFO cluster")?);
    let lines: Vec<&str> = text.split("\\r\\n").filter(|line| line.starts_with("span_")).collect();
    match fields.iter().all(|field| lines.contains(&format!("{field}:0").as_str())) {
        true => Ok(()),
        false => Err(format!("n{node} keeps locks or records: {lines:?}")),
    }
}
