//! Reads `predixy.conf`, the configuration file of predixy, and the files that it includes.
//!
//! ```text
//! Bind 127.0.0.1:7617
//! SentinelServerPool {
//!     Sentinels {
//!         + 127.0.0.1:26379
//!     }
//!     Group mymaster {
//!     }
//! }
//! ```
//!
//! All files that predixy 1.0.5 accepts are read in the same way, except for values with blanks and without
//! quotes: predixy cuts letters off at their ends.

mod authority;
mod centres;
mod extras;
mod lines;
mod log;
mod pool;
#[cfg(test)]
mod tests;
mod unused;
mod values;

pub use extras::CustomCommand;
pub use lines::ReadFile;
pub use log::{LogConfig, Rotation, SAMPLES};
pub use shoal_upstream::LatencyMonitor;
pub use values::bytes;

use super::{Authority, ConfigError, Dialect, Listen, PoolConfig, ProxyConfig};
use lines::Entry;
use std::path::Path;

const BUFFER_BYTES: u32 = 4096;
const BUFFER_BYTES_MIN: u32 = 17;
const THREADS_MAX: u32 = 128;
const BIND: &str = "0.0.0.0:7617";
/// The name of a pool without the line `Name`, for the log and the statistics.
const NAME: &str = "predixy";

/// The parts of a configuration that only predixy has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PredixyConfig {
    /// The value of the line `Name`.
    pub name: String,
    pub buffer_bytes: u32,
    pub local_centre: String,
    /// The permissions of clients, or `None` if all can do everything.
    pub authority: Option<Authority>,
    pub monitors: Vec<LatencyMonitor>,
    pub custom_commands: Vec<CustomCommand>,
    pub log: LogConfig,
}

/// A line of the command line, which replaces one of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    pub key: String,
    pub value: String,
}

/// Whether the first word of a file shows that it is for predixy.
pub fn is_key(word: &str) -> bool {
    const KEYS: [&str; 17] = [
        "Include",
        "Name",
        "Bind",
        "WorkerThreads",
        "MaxMemory",
        "ClientTimeout",
        "BufSize",
        "Log",
        "LogRotate",
        "AllowMissLog",
        "LocalDC",
        "Authority",
        "DataCenter",
        "LatencyMonitor",
        "ClusterServerPool",
        "SentinelServerPool",
        "StandaloneServerPool",
    ];
    KEYS.iter().chain(&SAMPLES).chain(&["CustomCommand"]).any(|key| key.eq_ignore_ascii_case(word))
}

/// Reads the text of a file. `overrides` are lines that come after all others.
///
/// # Errors
/// The first reason why the files cannot be used.
pub fn parse(
    file: &Path,
    text: &str,
    overrides: &[Override],
    read_file: ReadFile<'_>,
) -> Result<ProxyConfig, ConfigError> {
    let mut entries = lines::read(file, text, read_file)?;
    let warnings = unused::warnings(&entries);
    entries.extend(overrides.iter().map(|line| Entry::new(&line.key, &line.value)));
    let mut own = PredixyConfig { buffer_bytes: BUFFER_BYTES, ..PredixyConfig::default() };
    let mut bind = BIND.to_owned();
    let mut threads = 1;
    let mut memory_max_bytes = None;
    let mut client_timeout_seconds = 0;
    let mut centres = None;
    let mut pools = Vec::new();
    for entry in &entries {
        match entry.key.to_ascii_lowercase().as_str() {
            "name" => own.name = entry.value.clone(),
            "bind" => entry.text()?.clone_into(&mut bind),
            "workerthreads" => threads = values::number(entry, 1..=THREADS_MAX)?,
            "maxmemory" => memory_max_bytes = Some(values::size(entry)?).filter(|&bytes| bytes > 0),
            "clienttimeout" => client_timeout_seconds = values::number(entry, 0..=u32::MAX)?,
            "bufsize" => own.buffer_bytes = values::number(entry, BUFFER_BYTES_MIN..=u32::MAX)?,
            "localdc" => own.local_centre = entry.value.clone(),
            "authority" => own.authority = Some(authority::read(entry)?),
            "datacenter" => centres = Some(entry),
            "latencymonitor" => own.monitors.push(extras::monitor(entry, &own.monitors)?),
            "customcommand" if own.custom_commands.is_empty() => {
                own.custom_commands = extras::custom_commands(entry)?;
            }
            "customcommand" => return Err(entry.error("can be there only once")),
            "clusterserverpool" | "sentinelserverpool" | "standaloneserverpool" => pools.push(entry),
            _ if own.log.read(entry)? => {}
            _ => return Err(entry.error("is unknown")),
        }
    }
    let Some(pool) = pools.pop() else {
        return Err(ConfigError::whole(
            "no line begins a pool. One of ClusterServerPool, SentinelServerPool and StandaloneServerPool is necessary.",
        ));
    };
    if let Some(other) =
        pools.iter().find(|other| other.is("ClusterServerPool") != pool.is("ClusterServerPool"))
    {
        return Err(pool.error(format!("cannot be there together with '{}'", other.key)));
    }
    let centres = centres.map(|entry| centres::read(entry, &own.local_centre)).transpose()?;
    let listen = Listen::parse(&bind).map_err(|reason| ConfigError::whole(format!("'Bind' {reason}")))?;
    let base = PoolConfig {
        name: if own.name.is_empty() { NAME.to_owned() } else { own.name.clone() },
        threads,
        memory_max_bytes,
        client_timeout_seconds,
        ..PoolConfig::new(Dialect::PREDIXY, listen)
    };
    let config = PoolConfig { predixy: Some(Box::new(own)), ..pool::read(pool, base, centres)? };
    Ok(ProxyConfig { metrics: None, pools: vec![config], warnings })
}
