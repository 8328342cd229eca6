//! The run with `--durability`. Every reply counts as a confirmation, and a failover is not an excuse for a lost write.
//!
//! Each shard has three members. The history of each shared key must be linearizable as a whole, for this project's checker
//! and for Porcupine. The level `async` gets the faults of `replicated`. It fails, which shows that the checks work.
//!
//! The disks are in memory and survive their processes. So a missing sync is not visible here.

mod banks;
pub mod experiment;
mod faults;
mod harm;
pub mod porcupine;

use crate::Outcome;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::load::{self, Common, History};
use crate::network::Network;
use crate::run::{Settings, changed_slots, requests_line, wait_until_served, with_clients};
use banks::{Banks, TELLERS};
use faults::Fault;
use shoal_linearizability::{self as linearizability, Before, Operation};
use shoal_state_machine::Rng;
use std::path::Path;
use std::time::{Duration, Instant};

/// The time without a fault after each recovery. Clients that wait for a reply from the last fault get time to continue.
const CALM: Duration = Duration::from_secs(1);

/// Runs the test in the namespace of the hub. The arguments are those of [`crate::run::run`].
///
/// # Errors
/// Names the checks that have failed.
pub fn run(settings: &Settings, prefix: &str, directory: &Path, mut say: impl FnMut(&str)) -> Outcome<()> {
    let network = Network::existing(prefix, settings.nodes);
    let mut rng = Rng::new(settings.seed);
    let mut cluster = Cluster::start(settings, directory, prefix)?;
    let common = Common::default();
    let banks = &Banks::new(settings, &common);
    let (recovery, histories, told) = std::thread::scope(|scope| {
        let start = |&port| {
            let rng = rng.fork();
            scope.spawn(move || banks.work(port, rng))
        };
        let tellers: Vec<_> = TELLERS.iter().filter(|_| settings.has_banks).map(start).collect();
        let (recovery, histories) = with_clients(settings, &mut rng, &common, |rng| {
            break_things(settings, &mut cluster, &network, rng, &common, &mut say)
        });
        let told =
            tellers.into_iter().try_for_each(|teller| teller.join().map_err(|_| "a client has failed")?);
        (recovery, histories, told)
    });
    let mut histories = histories?;
    say(&requests_line(&histories));
    let mut client = Client::new(settings.nodes, rng.fork());
    // The history up to a failed recovery is still checked.
    let own_keys = recovery.and_then(|()| compare_data(&mut histories, &mut client, common.began));
    let registers = load::registers(&histories);
    let mut verdicts = vec![
        ("recovery and data", own_keys),
        ("own checker", check_registers(&registers)),
        ("Porcupine", porcupine::check(directory, &registers)),
    ];
    verdicts.extend(
        settings.has_banks.then(|| ("transactions across shards", told.and_then(|()| banks.judge()))),
    );
    let mut failed = Vec::new();
    for (name, verdict) in verdicts {
        failed.extend(verdict.is_err().then_some(name));
        say(&format!("{name}: {}", verdict.unwrap_or_else(|problem| format!("FAILED: {problem}"))));
    }
    if settings.keep {
        cluster.keep_files()?;
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("these checks have failed: {}", failed.join(", "))) }
}

/// Causes faults until the time is over. All members have their data again before the next fault begins.
fn break_things(
    settings: &Settings,
    cluster: &mut Cluster,
    network: &Network,
    rng: &mut Rng,
    common: &Common,
    say: &mut impl FnMut(&str),
) -> Outcome<()> {
    let mut is_first = true;
    loop {
        std::thread::sleep(CALM);
        wait_until_served(common)?;
        let before = cluster.wait_until_whole()?;
        if !is_first && common.began.elapsed() >= settings.duration {
            return Ok(());
        }
        let fault = if is_first { Fault::first(rng, &before) } else { Fault::draw(rng, &before, settings) };
        is_first = false;
        let at = common.began.elapsed().as_secs_f64();
        let context = |problem| format!("{at:.1} s: {fault}: {problem}");
        fault.carry_out(cluster, network, common).map_err(context)?;
        let ended = Instant::now();
        let after = cluster.wait_until_whole().map_err(context)?;
        settings.variety.check(settings.nodes).map_err(context)?;
        let (healing_s, changed) = (ended.elapsed().as_secs_f64(), changed_slots(&before, &after).len());
        say(&format!(
            "{at:7.1} s  {fault}; whole after {healing_s:.1} s, {changed} slots have another owner"
        ));
    }
}

/// Adds a last read of each shared key to a history, and compares the other keys with their confirmed writes.
fn compare_data(histories: &mut [History], client: &mut Client, began: Instant) -> Outcome<String> {
    histories.first_mut().ok_or("the run has no client")?.read_registers(client, began)?;
    histories.iter().try_for_each(|history| history.compare_own(client))?;
    let confirmed: usize = histories.iter().map(History::confirmed_len).sum();
    Ok(format!("{confirmed} confirmed writes to unshared keys, none missing, none there twice"))
}

fn check_registers(registers: &[(String, Vec<Operation>)]) -> Outcome<String> {
    for (key, history) in registers {
        linearizability::check(history, Before::Empty).map_err(|problem| format!("{key}: {problem}"))?;
    }
    Ok("linearizable".to_owned())
}
