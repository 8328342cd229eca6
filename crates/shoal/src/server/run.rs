//! The run of a configured server, from the start to a clean end.

use crate::server::data_lock::DataLocks;
use crate::server::leftovers;
use crate::server::unused_data;
use shoal_check as check;
use shoal_cluster::nodes_conf::NodesConf;
use shoal_config::{Config, Mode, Reconfigure, Reconfigured, ShutdownOptions};
use shoal_event_loop::error_text;
use shoal_event_loop::{Clock, Listeners, SignalRequests, TakeSignals, describe_crash};
use shoal_metrics as metrics;
use shoal_node::{FileRefusal, Node, NodeSettings, ShutdownRequest};
use shoal_process::certificates::Certificates;
use shoal_process::log_line;
use shoal_process::logging;
use shoal_process::prepared::{self, Prepared};
use shoal_process::program::{ProcessLog, Seeds, identity, listen};
use shoal_process::{title, warnings};
use shoal_system::signals::{Signals, StopSignal};
use shoal_transport::nodes_file;
use shoal_transport::{BusSettings, LoadFailure, Server, ServerSettings, SharedDisk, ThreadMemory};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The last log message of a server that cannot load its snapshot.
const TERMINATING: &str = "Terminating server after rdb file reading failure.";

/// How the allocator counts the memory of the reading thread apart from the data.
const THREAD_MEMORY: ThreadMemory = ThreadMemory {
    count: shoal_process::allocator::count_apart,
    bytes: shoal_process::allocator::apart_bytes,
};

/// Runs the server until it stops. The error is the text for the log.
pub fn serve(prepared: &mut Prepared, disk: &SharedDisk) -> Result<(), String> {
    let mut server = build(prepared, disk)?;
    load_data(&mut server, disk, &prepared.config).or_else(|reason| server.give_up_files(reason))?;
    if !server.is_stopping() {
        server.open_aof()?;
        prepared.ready();
    }
    server.run().map_err(|error| waiting_failed(&error))?;
    prepared.finish(|| server.close());
    Ok(())
}

/// Loads the append-only file or the snapshot. A server starts empty only if there is neither of them.
fn load_data(server: &mut Server, disk: &SharedDisk, config: &Config) -> Result<(), FileRefusal> {
    let unused = unused_data::find(disk, config);
    if !unused.is_empty() {
        log_line!(
            Warning,
            "This server starts without data. Its directory has data with other names: {}. To load them, set dbfilename, \
             appenddirname and appendfilename to their names.",
            unused.join(", ")
        );
    }
    if config.appendonly {
        return server.load_aof();
    }
    if load(server, disk, &config.dbfilename)? {
        return Ok(());
    }
    let manifest = Path::new(&config.appenddirname).join(format!("{}.manifest", config.appendfilename));
    if disk.size(&manifest).is_ok() {
        log_line!(
            Warning,
            "The snapshot {} does not exist, so the data in {} are loaded, although appendonly is off. Move this directory away to \
             start without data.",
            config.dbfilename,
            config.appenddirname
        );
        return server.load_aof();
    }
    Ok(())
}

fn build(prepared: &mut Prepared, disk: &SharedDisk) -> Result<Server, String> {
    let config = prepared.config.clone();
    let seeds = Seeds::draw().map_err(|error| format!("Cannot read random numbers: {error}"))?;
    let clock = Clock::new();
    shoal_process::crash::set_describe(describe_crash);
    let (signals, wakes) = Signals::install(shoal_process::logging::write_from_signal)
        .map_err(|error| format!("Can't take over the signals: {error}"))?;
    let certificates = Certificates::load(&config).map_err(|reason| {
        log_line!(Warning, "{reason}");
        "Failed to configure TLS. Check logs for more info."
    })?;
    let listeners = listen(&config, certificates.security())?;
    let mut locks = DataLocks::default();
    locks.update(&config)?;
    if !locks.has_neighbour(Path::new(&config.dir.0)) {
        leftovers::remove(&config, disk);
    }
    let bus = if config.cluster_enabled {
        let mut bus = prepare_bus(&config, disk, seeds.number(3))?;
        bus.listeners.security = certificates.security();
        Some(bus)
    } else {
        None
    };
    let certificates = Arc::new(Mutex::new(certificates));
    let settings = NodeSettings {
        identity: identity(&config, prepared, &listeners, seeds.number(4)),
        config,
        seed: seeds.number(0),
        hash_key: (seeds.number(1), seeds.number(2)),
    };
    prepared.announce();
    let node = Node::new(settings, clock.now())?;
    let bus = bus.map(|bus| BusSettings { config: node.cluster_config(), ..bus });
    let score = Arc::new(Mutex::new(prepared.config.clone()));
    let stop_options = Arc::new(Mutex::new(StopOptions::of(&prepared.config)));
    let server = Server::new(ServerSettings {
        node,
        clock,
        listeners,
        log: Arc::new(ProcessLog),
        disk: Arc::clone(disk),
        shutdown_aborted: Box::new({
            let signals = signals.clone();
            move || signals.stop_was_aborted()
        }),
        used_memory: shoal_process::allocator::used_bytes,
        thread_memory: THREAD_MEMORY,
        heap: crate::slabs::heap(),
        signals: Some((wakes, take_signals(signals, Arc::clone(&stop_options)))),
        tick: Box::new({
            let certificates = Arc::clone(&certificates);
            move |now| certificates.lock().unwrap_or_else(PoisonError::into_inner).tick(now)
        }),
        program: Box::new(Program {
            name: prepared.program.clone(),
            score: Arc::clone(&score),
            stop_options,
            locks,
            certificates: Arc::clone(&certificates),
        }),
        reload: Box::new(move || {
            logging::reopen();
            certificates.lock().unwrap_or_else(PoisonError::into_inner).reload();
        }),
        role_changed: role_changed(score),
        bus,
    });
    let server = server.map_err(|error| format!("Cannot set up the server: {error}"))?;
    metrics::start(&prepared.config, &server.asker())?;
    Ok(server)
}

/// Opens the sockets of the bus and loads nodes.conf. The node provides the configuration later.
fn prepare_bus(config: &Config, disk: &SharedDisk, seed: u64) -> Result<BusSettings, String> {
    let client_port = if config.tls_cluster { config.tls_port } else { config.port };
    let port = if config.cluster_port != 0 {
        config.cluster_port
    } else {
        client_port.checked_add(10_000).ok_or(
        "Redis port number too high for cluster mode: the cluster bus port is the client port plus 10000. Choose a port \
         up to 55535, or set cluster-port.",
    )?
    };
    let mut listeners = Listeners::default();
    listeners
        .bind_tcp(&config.bind.0, port, config.tcp_backlog)
        .map_err(|error| format!("Failed listening on port {port} (cluster), aborting: {error}"))?;
    // No other node uses the file now, because the bind would have failed.
    let nodes_conf = PathBuf::from(&config.cluster_config_file);
    let text = nodes_file::load(disk, &nodes_conf).map_err(|error| {
        format!("Loading the cluster node config from {}: {}", nodes_conf.display(), error_text(&error))
    })?;
    let saved =
        text.map_or(Ok(None), |text| read_nodes_conf(&String::from_utf8_lossy(&text), config, port))?;
    if saved.is_none() {
        warn_of_old_data(config, disk);
    }
    Ok(BusSettings {
        config: shoal_cluster::ClusterConfig::default(),
        listeners,
        nodes_conf,
        disk: Arc::clone(disk),
        saved,
        seed,
        source_address: config.bind_source_address.clone(),
        send_buffer_limit_bytes: config.cluster_link_sendbuf_limit_bytes,
        uses_tls: config.tls_cluster,
    })
}

/// Parses nodes.conf. Warns if the file seems to be incomplete, or to belong to another node.
fn read_nodes_conf(text: &str, config: &Config, bus_port: u16) -> Result<Option<NodesConf>, String> {
    let name = &config.cluster_config_file;
    let corrupted = |reason: &dyn std::fmt::Display| {
        format!(
            "Unrecoverable error: corrupted cluster config file \"{name}\": {reason}. Put a copy back, or move the file \
             away to start as a new node."
        )
    };
    let saved = NodesConf::parse(text).map_err(|error| corrupted(&error))?;
    if NodesConf::is_cut_off(text) {
        // Scripts write files without variables, but with whole lines.
        if !text.ends_with('\n') {
            return Err(corrupted(&"it ends in the middle of a line"));
        }
        log_line!(
            Warning,
            "WARNING {name} has no line with vars. If it was cut off, this node has lost peers and votes."
        );
    }
    let saved_port = saved.as_ref().and_then(NodesConf::myself).map_or(0, |node| node.bus_port);
    if ![0, bus_port, config.cluster_announce_bus_port].contains(&saved_port) {
        log_line!(
            Warning,
            "WARNING {name} was written by a node with the bus port {saved_port}, and this node takes its identity. If that \
             node still runs, stop this one and delete the copied file."
        );
    }
    Ok(saved)
}

/// Warns if data are there without the identity of the node that has written them.
/// Its cluster waits for that node, and does not know this one.
fn warn_of_old_data(config: &Config, disk: &SharedDisk) {
    let has_snapshot = disk.size(Path::new(&config.dbfilename)).is_ok_and(|size| size > 0);
    let has_commands =
        config.appendonly && disk.list(Path::new(&config.appenddirname)).is_ok_and(|files| !files.is_empty());
    let data = match (has_snapshot, has_commands) {
        (_, true) => &config.appenddirname,
        (true, false) => &config.dbfilename,
        (false, false) => return,
    };
    log_line!(
        Warning,
        "WARNING {} is missing or empty, but {data} has data. This node gets a new identity, which its cluster does not know. If \
         the file was lost, stop the node and put a copy back. If the data came from another server, all is well.",
        config.cluster_config_file
    );
}

/// Loads the snapshot from disk. Clients that connect in the meantime get an error.
/// Returns false if the file does not exist.
fn load(server: &mut Server, disk: &SharedDisk, path: &str) -> Result<bool, FileRefusal> {
    let mut file = match disk.open(Path::new(path)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => {
            let text = format!("Fatal error loading the DB, check server logs: {}", error_text(&error));
            return Err(FileRefusal::of_reading(&error, text));
        }
    };
    let total_bytes = disk.size(Path::new(path)).unwrap_or(0);
    server.load(&mut file, total_bytes).map(|()| true).map_err(|failure| match failure {
        LoadFailure::Read(error) => FileRefusal::of_reading(&error, format!("Cannot read {path}: {}", error_text(&error))),
        LoadFailure::Malformed(error) => {
            log_line!(
                Warning,
                "Cannot load {path}: {error}. The file is left as it is: check it, put a good copy in its place, or move \
                 it away to start without data."
            );
            log_check(path);
            FileRefusal::of_snapshot(&error, TERMINATING.to_owned())
        }
        LoadFailure::Torn(offset) => {
            log_line!(
                Warning,
                "Cannot load {path}: it ends at byte {offset} in the middle of the data. Put a good copy in its place, or \
                 move it away to start without data."
            );
            log_check(path);
            FileRefusal::Damaged(TERMINATING.to_owned())
        }
        LoadFailure::Poll(error) => FileRefusal::Unsuited(waiting_failed(&error)),
    })
}

/// Logs the report of check-rdb about a file that cannot be loaded.
/// It names the damaged key and the number of readable keys.
fn log_check(path: &str) {
    if let Ok(report) = fs::File::open(path).and_then(check::rdb::check) {
        for line in check::rdb::to_text(&report, path).lines() {
            log_line!(Warning, "{line}");
        }
    }
}

fn waiting_failed(error: &io::Error) -> String {
    format!("Waiting for events failed: {error}")
}

/// The current values of `shutdown-on-sigint` and `shutdown-on-sigterm`.
#[derive(Clone, Copy)]
struct StopOptions {
    on_interrupt: ShutdownOptions,
    on_terminate: ShutdownOptions,
}

impl StopOptions {
    fn of(config: &Config) -> Self {
        Self { on_interrupt: config.shutdown_on_sigint, on_terminate: config.shutdown_on_sigterm }
    }
}

/// Returns a function that converts signals to requests.
fn take_signals(signals: Signals, options: Arc<Mutex<StopOptions>>) -> TakeSignals {
    Box::new(move || {
        let stop = signals.take_stop().map(|signal| {
            log_line!(Notice, "{}", signal.message());
            let is_interrupt = signal == StopSignal::Interrupt;
            let current = *options.lock().unwrap_or_else(PoisonError::into_inner);
            let options = if is_interrupt { current.on_interrupt } else { current.on_terminate };
            // Ctrl-C and `shoal down` stop the whole cluster, so they need no failover.
            // SIGTERM stops one node, and the other nodes continue.
            ShutdownRequest { hand_over: !is_interrupt, ..request(options) }
        });
        SignalRequests { stop, reload: signals.take_hangup() }
    })
}

fn request(options: ShutdownOptions) -> ShutdownRequest {
    let ShutdownOptions { save, nosave: no_save, now, force, safe, failover } = options;
    ShutdownRequest { save, no_save, now, force, safe, failover, hand_over: false }
}

/// Returns a function that applies a change of role to the process. It changes the letter in the log and the
/// out-of-memory score. `score` is the configuration that was last used for the score.
fn role_changed(score: Arc<Mutex<Config>>) -> Box<dyn FnMut(bool)> {
    Box::new(move |is_replica| {
        logging::set_role(if is_replica { logging::Role::Replica } else { logging::Role::Primary });
        let mut config = score.lock().unwrap_or_else(PoisonError::into_inner);
        config.replica_of.0 = is_replica.then(|| (String::new(), 0));
        prepared::set_oom_score(&config);
    })
}

/// The parts of the process that follow CONFIG SET.
struct Program {
    /// The name with which the program was called.
    name: String,
    score: Arc<Mutex<Config>>,
    stop_options: Arc<Mutex<StopOptions>>,
    locks: DataLocks,
    certificates: Arc<Mutex<Certificates>>,
}

impl Reconfigure for Program {
    fn data_locks(&mut self, config: &Config) -> Reconfigured {
        self.locks.update(config)
    }

    fn snapshot_method(&mut self, config: &Config) -> Reconfigured {
        super::startup::check_snapshot_method(config)
    }

    fn disk_tier(&mut self, config: &Config) -> Reconfigured {
        self.file_limit(config).map_err(|reason| format!("the disk tier needs open files too. {reason}"))
    }

    fn file_limit(&mut self, config: &Config) -> Reconfigured {
        let possible =
            shoal_process::limits::raise_file_limit(config.maxclients, config.disk_tier_size_bytes)
                .unwrap_or(0);
        if possible < config.maxclients {
            return Err(format!(
                "The operating system is not able to handle the specified number of clients, try with {possible}"
            ));
        }
        Ok(())
    }

    fn directory(&mut self, config: &Config) -> Reconfigured {
        std::env::set_current_dir(&config.dir.0).map_err(|error| error_text(&error))
    }

    fn certificates(&mut self, config: &Config) -> Reconfigured {
        self.certificates.lock().unwrap_or_else(PoisonError::into_inner).apply(config)
    }

    fn secrets(&mut self, config: &Config) -> Reconfigured {
        self.certificates.lock().unwrap_or_else(PoisonError::into_inner).apply_secrets(config)
    }

    fn shown_listeners(&mut self, config: &Config) -> Reconfigured {
        if config.set_proc_title {
            title::set(&title::expand(config, Mode::Server, &self.name));
        }
        Ok(())
    }

    fn memory_limit(&mut self, config: &Config) -> Reconfigured {
        warnings::warn_of_cgroup_limit(config.maxmemory_bytes);
        Ok(())
    }

    fn log_level(&mut self, config: &Config) -> Reconfigured {
        logging::set_level(config.loglevel);
        Ok(())
    }

    fn log_format(&mut self, config: &Config) -> Reconfigured {
        logging::set_format(config.log_format, config.log_timestamp_format);
        Ok(())
    }

    fn crash_reports(&mut self, config: &Config) -> Reconfigured {
        shoal_process::crash::set_exit_on_panic(config.use_exit_on_panic);
        shoal_process::crash::set_signals_reported(config.crash_log_enabled);
        Ok(())
    }

    fn oom_score(&mut self, config: &Config) -> Reconfigured {
        // Only the score settings change. In a cluster, the role comes from the other nodes.
        let mut known = self.score.lock().unwrap_or_else(PoisonError::into_inner);
        known.oom_score_adj = config.oom_score_adj;
        known.oom_score_adj_values = config.oom_score_adj_values;
        prepared::set_oom_score(&known);
        Ok(())
    }

    fn stop_options(&mut self, config: &Config) -> Reconfigured {
        *self.stop_options.lock().unwrap_or_else(PoisonError::into_inner) = StopOptions::of(config);
        Ok(())
    }
}
