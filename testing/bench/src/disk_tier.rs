//! The disk tier, with eight times as much data as memory: random values of 1,000 bytes.
//!
//! The page cache counts as memory. No part measures the latency or the throughput of the disk, because the
//! host of a virtual machine may cache it.

pub mod costs;
mod footprint;
mod load;
pub mod peers;
pub mod routes;

use crate::Size;
use crate::report::{MIB, Row};
use crate::server::{Core, Server};
use load::{Protocol, Target, VALUE_BYTES};
use shoal_harness::{Kind, Outcome};

/// The `maxmemory` for a million keys, and the most memory that such a server may take.
const LIMIT_MIB: u64 = 128;
const RESIDENT_MAX_MIB: u64 = 160;
const MILLION: u64 = 1_000_000;

/// The size of a dataset.
#[derive(Clone, Copy)]
struct Data {
    keys: u64,
}

impl Data {
    fn of(size: Size) -> Self {
        Self { keys: size.tier_keys }
    }

    fn value_bytes(self) -> u64 {
        self.keys * VALUE_BYTES as u64
    }

    /// Scales a size that is meant for a million keys.
    fn scaled(self, amount: u64) -> u64 {
        amount * self.keys / MILLION
    }

    /// Starts Shoal with a disk tier that has room for these data.
    fn start_shoal(self, binary: &str, arguments: &[&str]) -> Outcome<Server> {
        let limit = format!("{}mb", self.scaled(LIMIT_MIB));
        let size = (4 * self.value_bytes()).to_string();
        let tier = ["--maxmemory", &limit, "--disk-tier-dir", ".", "--disk-tier-size", &size];
        Server::start_with(Kind::Shoal, binary, Core::Server, &[&tier, arguments].concat())
    }

    fn memory_row(self, name: &str, bytes: u64) -> Row {
        let name = format!("memory with the page cache, {name}");
        Row::alone(name, "MiB", bytes as f64 / MIB, self.scaled(RESIDENT_MAX_MIB) as f64)
    }
}

fn target_of(server: &Server) -> Target {
    Target { port: server.port, protocol: Protocol::Resp }
}
