//! Real libraries with long-running workers, on a forwarding port whose primaries are killed and frozen.
//!
//! The same faults also hit one Redis 8.8, which restarts after each. A library *survives* a fault if none
//! of its processes ends, and it finishes a job that was created afterwards. Each library that survives all
//! faults of Redis must also survive those of the cluster.

mod programs;
mod servers;

pub use programs::install;

use crate::Outcome;
use crate::run::Settings;
use programs::{LIBRARIES, Running};
use servers::{Cluster, Fault, OneRedis, Servers};
use shoal_state_machine::Rng;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

/// The time for the first job after a fault. Some libraries pause for a minute before they connect again.
const JOB_LIMIT: Duration = Duration::from_secs(150);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The end of a library that has not survived.
struct Loss {
    summary: String,
    logs: String,
}

/// By the names of the libraries.
type Losses = BTreeMap<&'static str, Loss>;

/// Runs in private namespaces, whose end removes all processes.
pub fn run(settings: &Settings, directory: &Path, faults: u64, say: impl Fn(&str) + Sync) -> Outcome<()> {
    let rng = &mut Rng::new(settings.seed);
    let faults = Vec::from_iter((0..faults).map(|_| Fault::draw(rng)));
    let [of_redis, of_shoal] = ["redis", "shoal"].map(|name| directory.join(name));
    let mut redis = OneRedis::start(&of_redis)?;
    let mut cluster = Cluster::start(settings, &of_shoal, rng.fork())?;
    let (control, losses) = std::thread::scope(|scope| {
        let control =
            scope.spawn(|| observe(&mut redis, &of_redis, &faults, &|line| say(&format!("Redis: {line}"))));
        let losses = observe(&mut cluster, &of_shoal, &faults, &|line| say(&format!("Shoal: {line}")));
        (control.join(), losses)
    });
    let control = control.map_err(|_| "the run with Redis has panicked")??;
    let losses = losses?;

    let mut failures = Vec::new();
    for name in LIBRARIES.map(|library| library.name) {
        let [with_redis, with_shoal] =
            [&control, &losses].map(|all| all.get(name).map_or("survives", |loss| &loss.summary));
        say(&format!("{name}: with Redis it {with_redis}; with Shoal it {with_shoal}"));
        let loss = losses.get(name).filter(|_| !control.contains_key(name));
        failures.extend(loss.map(|loss| format!("only with Shoal, {name} {}:\n{}", loss.summary, loss.logs)));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Lets all libraries work through the faults. Returns those that have not survived.
fn observe(
    servers: &mut impl Servers,
    directory: &Path,
    faults: &[Fault],
    say: &impl Fn(&str),
) -> Outcome<Losses> {
    let url = servers.url();
    let mut running = Vec::new();
    // Starting all at once could keep a small machine so busy that the cluster fails over.
    for library in &LIBRARIES {
        let mut new = vec![library.start(&url, directory)?];
        if let Some((name, loss)) = await_jobs(&mut new, "at its start").pop_first() {
            return Err(format!("{name} {}:\n{}", loss.summary, loss.logs));
        }
        running.append(&mut new);
    }
    let mut losses = Losses::new();
    for (index, &fault) in faults.iter().enumerate() {
        let name = format!("fault {} of {}", index + 1, faults.len());
        say(&format!("{name}: {fault} {}", servers.suffer(fault)?));
        for (library, loss) in await_jobs(&mut running, &format!("after {name}")) {
            say(&format!("{library} {}", loss.summary));
            losses.insert(library, loss);
        }
    }
    Ok(losses)
}

/// Waits until each library has finished a new job. Removes and returns those that do not.
fn await_jobs(running: &mut Vec<Running>, moment: &str) -> Losses {
    let since_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let began = Instant::now();
    while began.elapsed() < JOB_LIMIT
        && running.iter_mut().any(|library| library.end().is_none() && library.newest_job_ms() < since_ms)
    {
        std::thread::sleep(LOOK_INTERVAL);
    }
    let mut losses = Losses::new();
    running.retain_mut(|library| {
        let problem = match library.end() {
            Some(end) => end,
            None if library.newest_job_ms() < since_ms => "finishes no job".to_owned(),
            None => return true,
        };
        losses.insert(library.name, Loss { summary: format!("{problem} {moment}"), logs: library.logs() });
        false
    });
    losses
}
