//! The stages of a server or a Sentinel as a process.
//!
//! ```text
//! new            supervisor, daemon, log, crash report, file limit
//!   (the caller sets up its listeners and data structures)
//! announce       pid file, title, logo or mode, warnings, "Server initialized"
//!   (the caller loads its data)
//! ready          "Ready to accept connections", word to systemd
//!   (the loop)
//! finish         pid file, "bye bye"
//! ```
//! No thread may start before [`Prepared::new`] returns, because it may fork.

use crate::daemon::{self, PidFile};
use crate::log_line;
use crate::logging::{self, LogSettings, Role};
use crate::supervisor::Supervisor;
use crate::{crash, limits, placement, release, title, warnings};
use shoal_config::{Config, LoadError, LogFormat, Mode, OomScoreAdjust, REDIS_VERSION, RunOptions};
use shoal_event_loop::error_text;
use shoal_system::facts;
use shoal_system::processors::{self, Work};
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Mutex;

const LOGO: &str = include_str!("logo.txt");

/// A configured process. It already runs in the background if the configuration requires this.
#[derive(Debug)]
pub struct Prepared {
    /// The configuration. `dir` is absolute and is the working directory.
    /// `maxclients` fits the limit of open files.
    pub config: Config,
    pub mode: Mode,
    /// The supervisor that receives status messages.
    pub supervisor: Supervisor,
    /// The name with which the program was called, for the title.
    pub program: String,
    is_in_background: bool,
    pid_file: Option<PidFile>,
}

impl Prepared {
    /// Prepares the process. `program` is the name with which the program was called.
    ///
    /// # Errors
    /// The exit code. All messages are already printed.
    pub fn new(program: &str, config: Config, run: &RunOptions) -> Result<Self, i32> {
        let RunOptions { mode, has_arguments, .. } = *run;
        logging::set_level(config.loglevel);
        logging::set_format(config.log_format, config.log_timestamp_format);
        if mode == Mode::Sentinel {
            logging::set_role(Role::Sentinel);
        }
        configure_log(&config).map_err(|error| {
            // Redis detects this error while it reads the file, and prints the same text.
            let error = LoadError::without_line(format!("Can't open the log file: {}", error_text(&error)));
            let _ = io::stderr().write_all(error.to_string().as_bytes());
            1
        })?;
        let supervisor = Supervisor::find(config.supervised);
        let is_in_background = config.daemonize && !supervisor.is_present();
        if is_in_background && let Err(error) = daemon::detach() {
            log_line!(Warning, "Can't go to the background: {}", error_text(&error));
        }
        crash::install(config.crash_log_enabled);
        crash::set_exit_on_panic(config.use_exit_on_panic);
        let mut prepared =
            Self { config, mode, supervisor, program: program.into(), is_in_background, pid_file: None };
        prepared.log_start(has_arguments);
        for warning in prepared.config.warnings(mode) {
            log_line!(Warning, "{warning}");
        }
        placement::apply(&prepared.config);
        let possible =
            limits::raise_file_limit(prepared.config.maxclients, prepared.config.disk_tier_size_bytes);
        prepared.config.maxclients = possible.map_err(|limits::TooFewFiles| 1)?;
        Ok(prepared)
    }

    /// Writes the pid file, the title and the first log messages.
    /// Must be called after the listeners are open and before the data is loaded.
    pub fn announce(&mut self) {
        let config = &self.config;
        if self.mode == Mode::Server {
            let role = if config.replica_of.0.is_some() { Role::Replica } else { Role::Primary };
            logging::set_role(role);
        }
        if self.is_in_background || !config.pidfile.is_empty() {
            let path = if config.pidfile.is_empty() { daemon::DEFAULT_PID_FILE } else { &config.pidfile };
            self.pid_file = Some(PidFile::create(path));
        }
        self.set_title();
        self.log_mode();
        warnings::warn_of_backlog(self.config.tcp_backlog);
        if self.mode == Mode::Server {
            log_line!(Notice, "Server initialized");
            warnings::warn_of_memory_settings(&self.config);
            warnings::warn_of_cgroup_limit(self.config.maxmemory_bytes);
        }
    }

    /// Reports that the server accepts clients, and moves the executor to its processors.
    pub fn ready(&self) {
        // The threads of the bus, of TLS and of the metrics are running already, and keep all processors.
        processors::run_as(Work::Requests);
        let config = &self.config;
        if self.mode == Mode::Server {
            if config.port != 0 {
                log_line!(Notice, "Ready to accept connections tcp");
            }
            if config.tls_port != 0 {
                log_line!(Notice, "Ready to accept connections tls");
            }
            if !config.unixsocket.is_empty() {
                log_line!(Notice, "The server is now ready to accept connections at {}", config.unixsocket);
            }
        }
        self.supervisor.ready(self.ready_status());
        warnings::warn_of_maxmemory(config);
        set_oom_score(config);
    }

    /// The status text for systemd while the server runs.
    pub fn ready_status(&self) -> &'static str {
        if self.config.replica_of.0.is_some() {
            "Ready to accept connections in read-only mode. Waiting for MASTER <-> REPLICA sync"
        } else {
            "Ready to accept connections"
        }
    }

    /// Sets the title of the process. Must be called again after a change of its values.
    pub fn set_title(&self) {
        if self.config.set_proc_title {
            title::set(&title::expand(&self.config, self.mode, &self.program));
        }
    }

    /// Removes the pid file and logs the end. Before that, `close` closes the data and the listeners.
    /// It returns the connections, which end last.
    pub fn finish<Connections>(&mut self, close: impl FnOnce() -> Connections) {
        self.supervisor.stopping("Stopping");
        let _connections = close();
        if let Some(file) = self.pid_file.take() {
            file.remove();
        }
        let program = if self.mode == Mode::Sentinel { "Sentinel" } else { "Redis" };
        log_line!(Warning, "{program} is now ready to exit, bye bye...");
    }

    fn log_start(&self, has_arguments: bool) {
        log_line!(Notice, "oO0OoO0OoO0Oo Redis is starting oO0OoO0OoO0Oo");
        log_line!(
            Notice,
            "Redis version={REDIS_VERSION}, bits={}, commit=00000000, modified=0, pid={}, just started",
            usize::BITS,
            std::process::id()
        );
        log_line!(
            Notice,
            "This is Shoal {}, which is compatible with that version of Redis.",
            release::description()
        );
        if has_arguments {
            log_line!(Notice, "Configuration loaded");
        } else {
            log_line!(
                Warning,
                "Warning: no config file specified, using the default config. In order to specify a config file use \
                 {} /path/to/redis.conf",
                self.program
            );
        }
    }

    /// Logs the logo on a terminal or if the configuration requires it. Otherwise logs one line.
    fn log_mode(&self) {
        let config = &self.config;
        let mode = match self.mode {
            Mode::Sentinel => "sentinel",
            Mode::Server if config.cluster_enabled => "cluster",
            Mode::Server => "standalone",
        };
        let port = config.shown_port();
        let is_on_terminal =
            config.logfile.is_empty() && !config.syslog_enabled && std::io::stdout().is_terminal();
        if !config.always_show_logo && !is_on_terminal || config.log_format != LogFormat::Legacy {
            log_line!(Notice, "Running mode={mode}, port={port}.");
            return;
        }
        let values = [
            ("{shoal_version}", release::VERSION.to_string()),
            ("{redis_version}", REDIS_VERSION.into()),
            ("{mode}", mode.into()),
            ("{port}", port.to_string()),
            ("{pid}", std::process::id().to_string()),
        ];
        let logo = values.iter().fold(LOGO.to_string(), |text, (name, value)| text.replace(name, value));
        logging::write_raw(&logo);
    }
}

/// Sets the out-of-memory score of the process as `oom-score-adj` requires. Must be called again after a
/// change of the role or the directive. `no` restores the original score if the server has changed it.
pub fn set_oom_score(config: &Config) {
    static FOUND: Mutex<Option<i32>> = Mutex::new(None);
    let Ok(mut found) = FOUND.lock() else { return };
    let values = config.oom_score_adj_values;
    let value: i32 = if config.replica_of.0.is_some() { values.replica } else { values.primary }.into();
    let score = match config.oom_score_adj {
        OomScoreAdjust::No => match found.take() {
            Some(score) => score,
            None => return,
        },
        OomScoreAdjust::Relative => found.get_or_insert_with(facts::oom_score).saturating_add(value),
        OomScoreAdjust::Absolute => {
            found.get_or_insert_with(facts::oom_score);
            value
        }
    };
    if let Err(error) = facts::set_oom_score(score) {
        log_line!(Warning, "Unable to write oom_score_adj: {}", error_text(&error));
    }
}

fn configure_log(config: &Config) -> io::Result<()> {
    logging::configure(LogSettings {
        file: (!config.logfile.is_empty()).then(|| {
            // The server may change its working directory later. The path of the log must not change then.
            let path = PathBuf::from(&config.logfile);
            std::path::absolute(&path).unwrap_or(path)
        }),
        syslog: config.syslog_enabled.then(|| (config.syslog_ident.clone(), config.syslog_facility)),
    })
}
