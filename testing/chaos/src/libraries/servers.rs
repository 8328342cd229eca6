//! The faults, and the two kinds of servers that suffer them.

use crate::Outcome;
use crate::cluster::Durability;
use crate::run::Settings;
use crate::site::{self, LIMIT, PASSWORD, Site};
use shoal_client::Address;
use shoal_harness::{Daemon, Kind, process};
use shoal_state_machine::Rng;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Both cause a failover. The longer one also outlasts the time for which a forwarding node waits.
const FREEZES: [Duration; 2] = [Duration::from_secs(4), Duration::from_secs(12)];
/// The time for which Redis is away, like a primary during a failover.
const RESTART_PAUSE: Duration = Duration::from_secs(3);
const REDIS_PORT: u16 = 6379;

#[derive(Clone, Copy)]
pub(super) enum Fault {
    Kill,
    /// The process stops for a time. Then a primary continues or is killed. Redis is always killed, because
    /// a failover ends the connections to the old primary too.
    Freeze {
        length: Duration,
        is_killed: bool,
    },
}

pub(super) trait Servers {
    /// The address and the password, as libraries take them.
    fn url(&self) -> String;

    /// Returns when all servers work again, with the name of the victim.
    fn suffer(&mut self, fault: Fault) -> Outcome<String>;
}

pub(super) struct OneRedis {
    directory: PathBuf,
    daemon: Daemon,
}

pub(super) struct Cluster {
    site: Site,
    is_async: bool,
    rng: Rng,
}

impl Fault {
    pub fn draw(rng: &mut Rng) -> Self {
        if rng.chance(1, 2) {
            return Self::Kill;
        }
        Self::Freeze { length: FREEZES[rng.index(FREEZES.len())], is_killed: rng.chance(1, 2) }
    }

    /// Does the part before the kill.
    fn freeze(self, victim: u32) -> Outcome<()> {
        if let Self::Freeze { length, .. } = self {
            process::signal(victim, "STOP")?;
            std::thread::sleep(length);
        }
        Ok(())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill => formatter.write_str("a kill of"),
            Self::Freeze { length, .. } => write!(formatter, "a freeze for {} s of", length.as_secs()),
        }
    }
}

impl OneRedis {
    pub fn start(directory: &Path) -> Outcome<Self> {
        process::run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        create(directory)?;
        Ok(Self { directory: directory.to_owned(), daemon: Self::spawn(directory)? })
    }

    fn spawn(directory: &Path) -> Outcome<Daemon> {
        let mut command = Command::new(Kind::Redis8.peer_program()?);
        command.args(["--appendonly", "yes", "--requirepass", PASSWORD]).current_dir(directory);
        let mut daemon = Daemon::spawn(&mut command, &directory.join("output"))?;
        let address = Address::Tcp { host: "127.0.0.1".to_owned(), port: REDIS_PORT.into() };
        daemon.wait_until_it_answers(&address, LIMIT)?;
        Ok(daemon)
    }
}

impl Servers for OneRedis {
    fn url(&self) -> String {
        format!("redis://:{PASSWORD}@127.0.0.1:{REDIS_PORT}")
    }

    fn suffer(&mut self, fault: Fault) -> Outcome<String> {
        fault.freeze(self.daemon.id())?;
        self.daemon.kill();
        std::thread::sleep(RESTART_PAUSE);
        self.daemon = Self::spawn(&self.directory)?;
        Ok("the server".to_owned())
    }
}

impl Cluster {
    pub fn start(settings: &Settings, directory: &Path, rng: Rng) -> Outcome<Self> {
        create(directory)?;
        let is_async = settings.durability == Some(Durability::Async);
        let start = if is_async { Site::start_async } else { Site::start };
        Ok(Self { site: start(&settings.program, directory)?, is_async, rng })
    }
}

impl Servers for Cluster {
    fn url(&self) -> String {
        format!("redis://:{PASSWORD}@{}", site::first_entrance())
    }

    fn suffer(&mut self, fault: Fault) -> Outcome<String> {
        let primary = site::any_primary(&mut self.rng)?;
        let victim = primary.process_id()?;
        fault.freeze(victim)?;
        match fault {
            Fault::Freeze { is_killed: false, .. } => process::signal(victim, "CONT")?,
            _ => site::kill_process(&primary, victim)?,
        }
        if self.is_async {
            site::wait_for_replicas()?;
        } else {
            self.site.wait_until_well()?;
        }
        Ok(format!("the primary {primary}"))
    }
}

fn create(directory: &Path) -> Outcome<()> {
    std::fs::create_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))
}
