//! The set-up of `docs/production.md` with a disk tier, and five times as much data as its primaries have memory.
//!
//! ```text
//!  fill ─▶ kills ─▶ a fourth shard joins, with further kills ─▶ backup, FLUSHALL and restore
//! ```
//!
//! Clients read and change the values all the time. No read may miss a confirmed write, and no key may be evicted.

mod values;

use crate::Outcome;
use crate::site::{self, Site};
use shoal_state_machine::Rng;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use values::{Owner, VALUE_BYTES};

const NODE_MEMORY_BYTES: u64 = 16 << 20;
const SHARDS: u64 = 3;
const KEYS: u64 = 5 * SHARDS * NODE_MEMORY_BYTES / VALUE_BYTES as u64;
const CLIENTS: u64 = 4;
const BACKUP: &str = "backup";

/// Runs in private namespaces, whose end removes all processes.
pub fn run(program: &Path, directory: &Path, seed: u64, kills: u64, say: impl Fn(&str)) -> Outcome<()> {
    let rng = &mut Rng::new(seed);
    let mut site = Site::start_with_disk_tier(program, directory, NODE_MEMORY_BYTES)?;
    let share = KEYS.div_ceil(CLIENTS);
    let mut owners = Vec::from_iter(
        (0..CLIENTS).map(|client| Owner::new(client * share..(client + 1) * share, rng.fork())),
    );
    owners.iter_mut().try_for_each(Owner::fill)?;
    say(&format!("{} values of {VALUE_BYTES} bytes are written", share * CLIENTS));
    let must_stop = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(owners.iter_mut().map(|owner| scope.spawn(|| owner.work(must_stop))));
        let outcome = cause_faults(&mut site, kills, rng, &say);
        must_stop.store(true, Ordering::Relaxed);
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a client has panicked")?)?;
        outcome
    })?;
    owners.iter_mut().try_for_each(Owner::check_all)?;
    restore(&site, rng)?;
    owners.iter_mut().try_for_each(Owner::check_all)?;
    let peak_mib = check_nodes()? >> 20;
    let writes: u64 = owners.iter().map(|owner| owner.confirmed_changes).sum();
    say(&format!(
        "{kills} kills, a fourth shard and a restore: all values and {writes} changes are there, and used_memory_peak \
         is at most {peak_mib} MiB"
    ));
    Ok(())
}

/// The fourth shard is ordered after half of the kills. These continue as soon as it has its first slots.
fn cause_faults(site: &mut Site, kills: u64, rng: &mut Rng, say: impl Fn(&str)) -> Outcome<()> {
    for kill in 1..=kills {
        if kill == kills.div_ceil(2) {
            site.add_shard(NODE_MEMORY_BYTES)?;
            say("a fourth shard is ordered");
        }
        check_nodes()?;
        let nodes = site::nodes();
        let victim =
            if rng.chance(1, 2) { site::any_primary(rng)? } else { nodes[rng.index(nodes.len())].clone() };
        site::kill(std::slice::from_ref(&victim))?;
        say(&format!("kill {kill} of {kills}: {victim}"));
        site.wait_until_well()?;
    }
    site.run_tool(&["cli", "--cluster", "goal", &site::nodes()[0].to_string(), "--cluster-wait"])
}

fn restore(site: &Site, rng: &mut Rng) -> Outcome<()> {
    let address = site::nodes()[0].to_string();
    site.run_tool(&["backup", &address, BACKUP])?;
    let mut client = site::enter(rng).ok_or("a forwarding port does not answer")?;
    client.run(&["FLUSHALL"])?;
    site.run_tool(&["restore", BACKUP, &address])
}

/// Returns the highest memory of the first nine nodes.
fn check_nodes() -> Outcome<u64> {
    let mut peak_bytes = 0;
    for node in site::nodes() {
        let mut client = node.connect().ok_or_else(|| format!("{node} does not answer"))?;
        if client.info("evicted_keys")? != "0" {
            return Err(format!("{node} has evicted keys"));
        }
        peak_bytes = client.info("used_memory_peak")?.parse().unwrap_or(u64::MAX).max(peak_bytes);
    }
    Ok(peak_bytes)
}
