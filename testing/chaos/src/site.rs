//! Three loopback addresses that play the machines of `docs/production.md`.

use crate::Outcome;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::{Daemon, process};
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub(crate) const LIMIT: Duration = Duration::from_secs(180);
const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
const PORT: u16 = 7000;
const FORWARDING_PORTS: [u16; 3] = [8000, 8001, 8002];
const OPTIONS: &str = "--shards 3 --replicas 2 --durable --forwarding --maxmemory 75% --metrics-port 9121";
const PASSWORD: &str = "password";
/// Longer than a forwarding node holds a request.
const REPLY_LIMIT: Duration = Duration::from_secs(60);
const STATUS_INTERVAL: Duration = Duration::from_millis(300);

pub(crate) struct Site {
    program: PathBuf,
    /// The directory and the `shoal up` of each machine.
    machines: Vec<(PathBuf, Daemon)>,
}

/// A range of slots with its primary.
struct Share {
    slots: RangeInclusive<i64>,
    host: String,
    port: u16,
}

impl Site {
    pub fn start(program: &Path, directory: &Path) -> Outcome<Self> {
        process::run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        // Each machine has its own working directory.
        let program =
            &std::path::absolute(program).map_err(|error| format!("{}: {error}", program.display()))?;
        let start = |host: &str| {
            let directory = directory.join(host);
            std::fs::create_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
            let mut command = Command::new(program);
            command.args(["up", "--join", &HOSTS.join(","), "--address", host]).args(OPTIONS.split(' '));
            command.env("SHOAL_CLUSTER_SECRET", "the secret of this test").env("SHOAL_PASSWORD", PASSWORD);
            let supervisor = Daemon::spawn(command.current_dir(&directory), &directory.join("output"))?;
            Ok((directory, supervisor))
        };
        let machines = HOSTS.into_iter().map(start).collect::<Outcome<_>>()?;
        let site = Self { program: program.to_owned(), machines };
        site.wait_until_well()?;
        Ok(site)
    }

    /// Waits until `shoal status` is content on all machines.
    pub fn wait_until_well(&self) -> Outcome<()> {
        for (directory, supervisor) in &self.machines {
            let mut status = String::new();
            let outcome = wait_for("all is well", LIMIT, || {
                std::thread::sleep(STATUS_INTERVAL);
                let output = Command::new(&self.program).arg("status").current_dir(directory).output();
                status = output
                    .map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
                    .unwrap_or_default();
                status.contains("All is well")
            });
            outcome.map_err(|error| format!("{error}:\n{status}\n{}", supervisor.log_end()))?;
        }
        Ok(())
    }

    /// This number of hash tags for each range of slots.
    pub fn tags_of_shards(&self, count: usize) -> Outcome<Vec<Vec<u32>>> {
        let tags_in = |share: &Share| {
            let is_inside = |tag: &u32| share.slots.contains(&key_slot(tag.to_string().as_bytes()).into());
            (0..u32::MAX).filter(is_inside).take(count).collect()
        };
        Ok(shares()?.iter().map(tags_in).collect())
    }

    /// Kills a primary, and waits until `shoal up` has started it again. Returns its address.
    pub fn kill_primary(&self, rng: &mut Rng) -> Outcome<String> {
        let shares = shares()?;
        let Share { host, port, .. } = rng.choose(&shares).ok_or("the cluster has no primary")?;
        let process_id = || connect(host, *port)?.info("process_id").ok()?.parse::<u32>().ok();
        let killed = process_id().ok_or_else(|| format!("{host}:{port} does not answer"))?;
        process::signal(killed, "KILL")?;
        wait_for("the node runs again", LIMIT, || process_id().is_some_and(|id| id != killed))?;
        Ok(format!("{host}:{port}"))
    }
}

/// Connects to any forwarding port.
pub(crate) fn enter(rng: &mut Rng) -> Option<Client> {
    connect(rng.choose(&HOSTS)?, *rng.choose(&FORWARDING_PORTS)?)
}

fn connect(host: &str, port: u16) -> Option<Client> {
    let address = Address::Tcp { host: host.to_owned(), port: port.into() };
    let mut client = Client::connect(&address, Timeouts::all(REPLY_LIMIT)).ok()?;
    client.run(&["AUTH", PASSWORD]).ok()?;
    Some(client)
}

fn shares() -> Outcome<Vec<Share>> {
    let share = |row: &Value| {
        let [first, last, primary, ..] = row.as_elements()? else { return None };
        let [host, port, ..] = primary.as_elements()? else { return None };
        Some(Share {
            slots: first.as_integer()?..=last.as_integer()?,
            host: host.as_text()?.into_owned(),
            port: port.as_integer()?.try_into().ok()?,
        })
    };
    let reply = connect(HOSTS[0], PORT).and_then(|mut client| client.run(&["CLUSTER", "SLOTS"]).ok());
    let shares = reply.and_then(|reply| reply.as_elements()?.iter().map(share).collect());
    shares.ok_or_else(|| format!("{}:{PORT} does not name the primaries", HOSTS[0]))
}
