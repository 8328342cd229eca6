//! The steps at the start that the server and Sentinel share: the log, random numbers, and the sockets for
//! clients.

use crate::log_line;
use crate::logging;
use crate::prepared::Prepared;
use crate::supervisor::Supervisor;
use shoal_config::{Config, LogLevel};
use shoal_event_loop::{ListenError, Listeners, Log, error_text};
use shoal_server_core::ServerIdentity;
use shoal_state_machine::Rng;
use shoal_tls::SharedTls;
use std::fs;
use std::io::{self, Read};

/// Connects the log of the process to the event loop.
pub struct ProcessLog;

impl Log for ProcessLog {
    fn write(&self, level: LogLevel, text: &str) {
        logging::write(level, format_args!("{text}"));
    }
}

/// Random numbers from the system, which are the seeds of all random generators in the process.
pub struct Seeds([u8; 40]);

impl Seeds {
    pub fn draw() -> io::Result<Self> {
        let mut bytes = [0; 40];
        fill_random(&mut bytes)?;
        Ok(Self(bytes))
    }

    pub fn number(&self, index: usize) -> u64 {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&self.0[index * 8..index * 8 + 8]);
        u64::from_le_bytes(bytes)
    }
}

/// Fills a buffer with unpredictable random bytes.
///
/// # Errors
/// Returns the system's error.
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    fs::File::open("/dev/urandom")?.read_exact(bytes)
}

/// Opens the sockets for clients.
pub fn listen(config: &Config, security: SharedTls) -> Result<Listeners, String> {
    let mut listeners = Listeners::default();
    listeners.security = security;
    let warn = |error: &ListenError, kind: &str| {
        let address = &error.address;
        let reason = error_text(&error.reason);
        log_line!(Warning, "Warning: Could not create server {kind} listening socket {address}: {reason}");
    };
    let failed = |error: &ListenError, port: u16, kind: &str| {
        warn(error, "TCP");
        format!("Failed listening on port {port} ({kind}), aborting.")
    };
    let addresses = &config.bind.0;
    let backlog = config.tcp_backlog;
    if config.port != 0 {
        let opened = listeners.bind_tcp(addresses, config.port, backlog);
        opened.map_err(|error| failed(&error, config.port, "tcp"))?;
    }
    if config.tls_port != 0 {
        let opened = listeners.bind_tls(addresses, config.tls_port, backlog);
        opened.map_err(|error| failed(&error, config.tls_port, "tls"))?;
    }
    for is_tls in [false, true] {
        let Some(port) = config.forwarding_port(is_tls)? else { continue };
        let bind = if is_tls { Listeners::bind_tls } else { Listeners::bind_tcp };
        bind(&mut listeners, addresses, port, backlog).map_err(|error| failed(&error, port, "forwarding"))?;
    }
    if !config.unixsocket.is_empty() {
        let group = Some(config.unixsocketgroup.as_str()).filter(|name| !name.is_empty());
        listeners.bind_unix(&config.unixsocket, config.unixsocketperm, group).map_err(|error| {
            warn(&error, "Unix");
            "Failed opening Unix socket: bind".to_owned()
        })?;
    }
    if listeners.tcp.is_empty() && listeners.tls.is_empty() && listeners.unix.is_none() {
        return Err("Configured to not listen anywhere, exiting.".to_owned());
    }
    Ok(listeners)
}

/// The facts that INFO shows about this process.
pub fn identity(config: &Config, prepared: &Prepared, listeners: &Listeners, seed: u64) -> ServerIdentity {
    let mut shown = Vec::new();
    if config.port != 0 {
        shown.push(format!("name=tcp,bind={},port={}", listeners.addresses.join(",bind="), config.port));
    }
    if config.tls_port != 0 {
        shown.push(format!("name=tls,bind={},port={}", config.bind.0.join(",bind="), config.tls_port));
    }
    if !config.unixsocket.is_empty() {
        shown.push(format!("name=unix,bind={}", shoal_server_core::info::list_value(&config.unixsocket)));
    }
    ServerIdentity { listeners: shown, ..process_identity(&prepared.program, &prepared.supervisor, seed) }
}

/// Like [`identity`], without the listeners. `program` is shown if the system does not know the path of the
/// binary.
pub fn process_identity(program: &str, supervisor: &Supervisor, seed: u64) -> ServerIdentity {
    ServerIdentity {
        run_id: String::from_utf8_lossy(&Rng::new(seed).hex_id()).into_owned(),
        commit: crate::release::commit(),
        process_id: std::process::id(),
        executable: std::env::current_exe()
            .map_or_else(|_| program.to_owned(), |path| path.to_string_lossy().into_owned()),
        system: shoal_system::description(),
        supervised: supervisor.name(),
        listeners: Vec::new(),
    }
}
