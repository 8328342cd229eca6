//! Failovers must follow the loss of a machine, and must not follow heavy load.

use super::site::{HOSTS, Machine, PASSWORD, PORT, RUNNING, Site, shell};
use shoal_client::wait_for;
use shoal_harness::writer::Writer;
use shoal_harness::{Daemon, Outcome};
use std::process::Command;
use std::time::{Duration, Instant};

/// The line that a replica logs when it replaces its primary.
const FAILOVER: &str = "Failover election won";

/// Loses and replaces each machine. All shards must confirm writes again within `pause_max`.
pub fn replace_all(site: &mut Site, pause_max: Duration) -> Outcome<()> {
    let writer = site.form()?;
    (RUNNING..HOSTS.len()).try_for_each(|index| replace_oldest(site, index, &writer, pause_max))
}

pub fn load(site: &mut Site, duration: Duration) -> Outcome<()> {
    let writer = site.form()?;
    let failovers_before = failovers(site);
    let mut command = Command::new(&site.binary);
    command.args(["benchmark", "--cluster", "-h", "10.0.0.1", "-p", &PORT.to_string(), "-a", PASSWORD]);
    // Each slot gets this number of keys of each kind. More would fill the memory within an hour.
    command.args("-l -q -t set,get,incr -c 150 -P 16 -d 256 -r 10 -n 300000".split(' '));
    let mut benchmark = Daemon::spawn(&mut command, &site.directory.join("benchmark"))?;
    if wait_for("the end of the load", duration, || benchmark.status().is_some()).is_ok() {
        return Err(format!("the load has ended early:\n{}", benchmark.log_end()));
    }
    benchmark.kill();
    let failovers = failovers(site) - failovers_before;
    println!("{failovers} failovers in {} s of load: {}.", duration.as_secs(), writer.verify()?);
    if failovers == 0 { Ok(()) } else { Err("the load has caused a failover".to_owned()) }
}

fn replace_oldest(site: &mut Site, index: usize, writer: &Writer, pause_max: Duration) -> Outcome<()> {
    let mut lost = site.machines.remove(0);
    // The machine continues to run, and its packets vanish without an error.
    shell(&format!("ip link set {} nomaster", lost.name))?;
    let cut_at = Instant::now();
    writer.wait_for_writes()?;
    let pause = cut_at.elapsed();
    println!("{} is cut off. All shards confirm writes after {pause:.1?}: {}.", lost.name, writer.verify()?);
    if pause > pause_max {
        return Err(format!("the writes must continue within {pause_max:?}"));
    }
    lost.supervisor.kill();
    shell(&format!("ip netns pids {} | xargs -r kill -KILL", lost.name))?;
    let began = Instant::now();
    site.start(index)?;
    site.wait_until_well()?;
    let seconds = began.elapsed().as_secs_f64();
    println!("An empty machine has its roles after {seconds:.1} s: {}.", writer.verify()?);
    Ok(())
}

fn failovers(site: &Site) -> usize {
    site.machines.iter().flat_map(Machine::node_logs).map(|log| log.matches(FAILOVER).count()).sum()
}
