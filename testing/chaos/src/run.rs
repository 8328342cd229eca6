//! One run with a cluster, clients and faults. The data are compared at the end.

use crate::Outcome;
use crate::client::Client;
use crate::cluster::{Cluster, Durability, View};
use crate::faults::Fault;
use crate::load::{self, Common, History, TakeOver};
use crate::network::Network;
use crate::proxy::Proxy;
use crate::strict;
use crate::variety::Variety;
use shoal_client::wait_for;
use shoal_state_machine::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The number of successful requests between two faults.
const SERVED_BETWEEN: u64 = 200;
/// The time limit for these requests.
const SERVED_LIMIT: Duration = Duration::from_secs(20);

#[derive(Clone, Debug)]
pub struct Settings {
    /// The binary under test.
    pub program: PathBuf,
    /// The seed of faults and load.
    pub seed: u64,
    pub duration: Duration,
    /// The number of nodes, with the replicas.
    pub nodes: usize,
    /// The number of replicas of each primary.
    pub replicas: usize,
    /// The level of a [strict] run.
    pub durability: Option<Durability>,
    /// Whether the run is the [fixed scenario](strict::experiment).
    pub is_experiment: bool,
    /// Whether a strict run also has transactions across shards.
    pub has_banks: bool,
    pub variety: Variety,
    pub clients: usize,
    /// Whether the clients use a proxy in front of the cluster.
    pub has_proxy: bool,
    pub uses_tls: bool,
    /// Whether the files of the nodes stay.
    pub keep: bool,
}

/// Runs the test in the namespace of the hub. `prefix` is the prefix of all namespace names. `say` receives a line for each
/// step.
///
/// # Errors
/// Returns a text about lost or duplicate writes, or about a cluster that did not recover.
pub fn run(settings: &Settings, prefix: &str, directory: &Path, mut say: impl FnMut(&str)) -> Outcome<()> {
    if settings.uses_tls {
        shoal_harness::trial::encrypt(directory)?;
    }
    if settings.is_experiment {
        return strict::experiment::run(settings, prefix, directory, say);
    }
    say(&format!("durability {:?}, options: {}", settings.durability, settings.variety.options().join(" ")));
    if settings.durability.is_some() {
        return strict::run(settings, prefix, directory, say);
    }
    let network = Network::existing(prefix, settings.nodes);
    let mut rng = Rng::new(settings.seed);
    let mut cluster = Cluster::start(settings, directory, prefix)?;
    let proxy = settings.has_proxy.then(|| Proxy::start(&settings.program, directory, settings.nodes));
    let proxy = proxy.transpose()?;
    let common = Common::default();
    let (result, histories) = with_clients(settings, &mut rng, &common, |rng| {
        break_things(settings, &mut cluster, &network, rng, &common, &mut say)
    });
    let result = result.and_then(|take_overs| {
        let histories = histories?;
        cluster.wait_until_whole()?;
        compare(settings, &histories, &take_overs, &mut rng, &mut say)?;
        proxy.map_or(Ok(()), |proxy| proxy.check(&histories, &mut say))
    });
    if settings.keep {
        cluster.keep_files()?;
    }
    result
}

/// Runs the clients during `work`. Returns its result and their histories.
pub(crate) fn with_clients<T>(
    settings: &Settings,
    rng: &mut Rng,
    common: &Common,
    work: impl FnOnce(&mut Rng) -> T,
) -> (T, Outcome<Vec<History>>) {
    /// Stops the clients also after a panic, because the scope waits for them.
    struct Stopper<'a>(&'a Common);
    impl Drop for Stopper<'_> {
        fn drop(&mut self) {
            self.0.stop.store(true, Ordering::Relaxed);
        }
    }
    std::thread::scope(|scope| {
        let stopper = Stopper(common);
        let start = |number| {
            let rng = rng.fork();
            scope.spawn(move || load::run(number, settings, rng, common))
        };
        let clients: Vec<_> = (0..settings.clients).map(start).collect();
        let result = work(rng);
        drop(stopper);
        let histories =
            clients.into_iter().map(|client| client.join().map_err(|_| "a client has failed".to_owned()));
        (result, histories.collect())
    })
}

/// Waits until the clients have got some more replies.
pub(crate) fn wait_until_served(common: &Common) -> Outcome<()> {
    let target = common.served.load(Ordering::Relaxed) + SERVED_BETWEEN;
    Ok(wait_for("clients are served", SERVED_LIMIT, || common.served.load(Ordering::Relaxed) >= target)?)
}

/// Causes faults until the time is over. Returns the times of unplanned failovers.
fn break_things(
    settings: &Settings,
    cluster: &mut Cluster,
    network: &Network,
    rng: &mut Rng,
    common: &Common,
    say: &mut impl FnMut(&str),
) -> Outcome<Vec<TakeOver>> {
    let began = common.began;
    let mut take_overs = Vec::new();
    let now = || u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
    let mut before = cluster.wait_until_whole()?;
    while began.elapsed() < settings.duration {
        wait_until_served(common)?;
        let fault = Fault::draw(rng, &before, settings.nodes);
        let from = now();
        let at = began.elapsed().as_secs_f64();
        let context = |problem| format!("{at:.1} s: {fault}: {problem}");
        fault.carry_out(cluster, network).map_err(context)?;
        let ended = Instant::now();
        let after = cluster.wait_until_whole().map_err(context)?;
        settings.variety.check(settings.nodes).map_err(context)?;
        let changed = changed_slots(&before, &after);
        let healing_s = ended.elapsed().as_secs_f64();
        say(&format!(
            "{at:7.1} s  {fault}; whole after {healing_s:.1} s, {} slots have another owner",
            changed.len()
        ));
        if fault.is_brief() && !changed.is_empty() {
            return Err(context("a primary was replaced for it".to_owned()));
        }
        let twice = fault.replaced_twice();
        let slots = twice.iter().flat_map(|&node| before.slots(node)).chain(changed).collect::<BTreeSet<_>>();
        if fault.may_lose_writes() && !slots.is_empty() {
            take_overs.push(TakeOver { from, to: now(), slots });
        }
        before = after;
    }
    Ok(take_overs)
}

pub(crate) fn changed_slots(before: &View, after: &View) -> Vec<u16> {
    (0..16384).filter(|&slot| before.owner(slot) != after.owner(slot)).collect()
}

fn compare(
    settings: &Settings,
    histories: &[History],
    take_overs: &[TakeOver],
    rng: &mut Rng,
    say: &mut impl FnMut(&str),
) -> Outcome<()> {
    let mut client = Client::new(settings.nodes, rng.fork());
    for history in histories {
        history.compare_own(&mut client)?;
    }
    let (parts, operations) = load::check_registers(histories, take_overs)?;
    let confirmed: usize = histories.iter().map(History::confirmed_len).sum();
    say(&requests_line(histories));
    say(&format!("{confirmed} writes confirmed by every replica, none missing, none there twice"));
    say(&format!(
        "{operations} operations on shared keys, in {parts} parts around {} unasked take-overs: linearizable",
        take_overs.len()
    ));
    Ok(())
}

/// Describes the outcomes of all requests.
pub(crate) fn requests_line(histories: &[History]) -> String {
    let sum = |index: usize| histories.iter().map(|history| history.counts[index]).sum::<u64>();
    let mut refusals: BTreeMap<&str, u64> = BTreeMap::new();
    for (code, count) in histories.iter().flat_map(|history| &history.refusals) {
        *refusals.entry(code).or_default() += count;
    }
    format!("requests: {} carried out, {} refused {refusals:?}, {} unknown", sum(0), sum(1), sum(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_with_a_new_owner() {
        let view = |border: u16| View {
            ranges: vec![(0, border, 0), (border + 1, 16383, 1)],
            replicas: BTreeMap::new(),
        };
        assert_eq!(changed_slots(&view(100), &view(100)), [0u16; 0]);
        assert_eq!(changed_slots(&view(100), &view(102)), [101, 102]);
    }
}
