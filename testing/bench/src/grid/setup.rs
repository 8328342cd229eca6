//! The set-ups of the grid, and the servers of one program in one of them.

use crate::loader::connect;
use crate::persistence::wait_for_info;
use crate::server::{Core, Server, TlsPort};
use shoal_client::Client;
use shoal_harness::{Kind, LATER, Outcome};
use shoal_protocol::value::Value;
use std::time::Duration;

pub const SETUPS: [Setup; 4] = [Setup::Alone, Setup::Replica, Setup::AppendOnly, Setup::Tls];

/// A rewrite would run in a child process of a peer, at a random moment. The part `persistence` measures it.
const APPEND_ONLY: [&str; 4] = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"];
/// The replica shares the core of its primary, so it can fall far behind.
const PRIMARY: [&str; 5] = ["--client-output-buffer-limit", "replica", "0", "0", "0"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    Alone,
    Replica,
    /// With `appendfsync everysec`.
    AppendOnly,
    Tls,
}

pub struct Group {
    setup: Setup,
    pub primary: Server,
    replica: Option<Server>,
    pub tls: Option<TlsPort>,
    control: Client,
}

impl Setup {
    pub fn name(self) -> &'static str {
        match self {
            Self::Alone => "alone",
            Self::Replica => "with a replica",
            Self::AppendOnly => "with an append-only file",
            Self::Tls => "with TLS",
        }
    }
}

impl Group {
    pub fn start(kind: Kind, binary: &str, setup: Setup) -> Outcome<Self> {
        let start = |options: &[&str]| Server::start_with(kind, binary, Core::Server, options);
        let tls = (setup == Setup::Tls).then(TlsPort::new).transpose()?;
        let primary = match (setup, &tls) {
            (_, Some(tls)) => start(&tls.server_options())?,
            (Setup::Replica, _) => start(&PRIMARY)?,
            (Setup::AppendOnly, _) => start(&APPEND_ONLY)?,
            _ => start(&[])?,
        };
        let mut replica = None;
        if setup == Setup::Replica {
            let server = start(&["--replicaof", "127.0.0.1", &primary.port.to_string()])?;
            wait_for_info(&mut connect(server.port)?, "master_link_status", "up")?;
            replica = Some(server);
        }
        let control = connect(primary.port)?;
        Ok(Self { setup, primary, replica, tls, control })
    }

    /// Deletes all keys, and the files that hold them.
    pub fn empty(&mut self) -> Outcome<()> {
        self.control.run(&["FLUSHALL", "SYNC"])?;
        if self.setup == Setup::AppendOnly {
            self.control.run(&["BGREWRITEAOF"])?;
            wait_for_info(&mut self.control, "aof_rewrite_in_progress", "0")?;
        }
        Ok(())
    }

    /// Waits until the replica or the disk has all writes, so that their whole cost belongs to their round.
    pub fn finish_writes(&mut self) -> Outcome<()> {
        const WRITE: [&str; 3] = ["SET", "last", "write"];
        match self.setup {
            Setup::Alone | Setup::Tls => {}
            Setup::Replica => {
                self.control.run(&WRITE)?;
                if self.control.run(&["WAIT", "1", &LATER.as_millis().to_string()])? != Value::Integer(1) {
                    return self.primary.named(Err("the replica does not catch up".to_owned()));
                }
            }
            Setup::AppendOnly => {
                self.control.run(&["CONFIG", "SET", "appendfsync", "always"])?;
                self.control.run(&WRITE)?;
                self.control.run(&["CONFIG", "SET", "appendfsync", "everysec"])?;
            }
        }
        Ok(())
    }

    /// The CPU time of all servers so far.
    pub fn cpu(&self) -> Outcome<Duration> {
        std::iter::once(&self.primary).chain(&self.replica).map(Server::cpu_at_rest).sum()
    }
}
