//! The start of a server, from the command line to a configured process that is ready to serve.
//!
//! ```text
//! prepare        command line, configuration, supervisor, daemon, log, crash report, file limit
//!   (the caller sets up its listeners and data structures)
//! announce       pid file, title, logo or mode, warnings, "Server initialized"
//!   (the caller loads its data)
//! ready          "Ready to accept connections", word to systemd
//!   (the loop)
//! finish         pid file, "bye bye"
//! ```
//! No thread may start before [`prepare`] returns, because it may fork.

use std::ffi::OsString;
use std::io::{IsTerminal, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{env, fs, io};

use shoal_event_loop::error_text;
use shoal_system::facts;
use shoal_system::processors::{self, Work};
use shoal_transport::{SharedDisk, SystemDisk};

use shoal_config::{
    Config, FileAccess, Invocation, LoadError, LogFormat, Mode, OomScoreAdjust, REDIS_VERSION, RunOptions,
};

use crate::log_line;
use crate::logging::{self, LogSettings, Role};
use crate::process::daemon::{self, PidFile};
use crate::process::supervisor::Supervisor;
use crate::process::{crash, limits, placement, title, warnings};
use crate::sentinel;

/// The port of a Sentinel without `port` in its configuration.
const SENTINEL_PORT: u16 = 26_379;
/// A container without a shell cannot choose between two values itself.
const DEFAULT_ZONE_VARIABLE: &str = "SHOAL_DEFAULT_ZONE";
const LOGO: &str = include_str!("logo.txt");
/// The largest configuration that is read from one file or the standard input, in bytes.
const CONFIG_SIZE_MAX: u64 = 64 << 20;

const HELP: &str = "\
Usage: ./redis-server [/path/to/redis.conf] [options] [-]
       ./redis-server - (read config from stdin)
       ./redis-server -v or --version
       ./redis-server -h or --help
       ./redis-server --check-system

Examples:
       ./redis-server (run the server with default conf)
       echo 'maxmemory 128mb' | ./redis-server -
       ./redis-server /etc/redis/6379.conf
       ./redis-server --port 7777
       ./redis-server --port 7777 --replicaof 127.0.0.1 8888
       ./redis-server /etc/myredis.conf --loglevel verbose -

Sentinel mode:
       ./redis-server /etc/sentinel.conf --sentinel

This is Shoal. `shoal server` takes the same arguments as ./redis-server.
";

/// A configured process. It already runs in the background if the configuration requires this.
#[derive(Debug)]
pub struct Prepared {
    /// The configuration. `dir` is absolute and is the working directory. `maxclients` fits the limit of open files.
    pub config: Config,
    pub mode: Mode,
    /// The supervisor that receives status messages.
    pub supervisor: Supervisor,
    /// The name with which the program was called, for the title.
    pub program: String,
    is_in_background: bool,
    pid_file: Option<PidFile>,
}

/// Reads the configuration and prepares the process. `program` is the name with which the program was called.
///
/// # Errors
/// The exit code if no server has to run. All messages are already printed.
pub fn prepare(program: &str, arguments: Vec<OsString>) -> Result<Prepared, i32> {
    title::prepare();
    let run = run_options(program, arguments)?;
    let config = read_config(&run)?;
    logging::set_level(config.loglevel);
    logging::set_format(config.log_format, config.log_timestamp_format);
    if run.mode == Mode::Sentinel {
        logging::set_role(Role::Sentinel);
    }
    configure_log(&config).map_err(|error| {
        // Redis detects this error while it reads the file, and prints the same text.
        say_error(&LoadError::without_line(format!("Can't open the log file: {}", error_text(&error))))
    })?;
    let supervisor = Supervisor::find(config.supervised);
    let is_in_background = config.daemonize && !supervisor.is_present();
    if is_in_background && let Err(error) = daemon::detach() {
        log_line!(Warning, "Can't go to the background: {}", error_text(&error));
    }
    crash::install(config.crash_log_enabled);
    crash::set_exit_on_panic(config.use_exit_on_panic);
    let mut prepared = Prepared {
        config,
        mode: run.mode,
        supervisor,
        program: program.into(),
        is_in_background,
        pid_file: None,
    };
    prepared.log_start(run.has_arguments);
    for warning in prepared.config.warnings(run.mode) {
        log_line!(Warning, "{warning}");
    }
    placement::apply(&prepared.config);
    prepared.config.maxclients =
        limits::raise_file_limit(prepared.config.maxclients).map_err(|limits::TooFewFiles| 1)?;
    Ok(prepared)
}

impl Prepared {
    /// Writes the pid file, the title and the first log messages. Must be called after the listeners are open and before the
    /// data is loaded.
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
            warnings::warn_of_memory_settings(self.config.disable_thp);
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

    /// Removes the pid file and logs the end. Before that, `close` closes the data and the listeners. It returns the connections,
    /// which end last.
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
            env!("CARGO_PKG_VERSION")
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
            ("{shoal_version}", env!("CARGO_PKG_VERSION").to_string()),
            ("{redis_version}", REDIS_VERSION.into()),
            ("{mode}", mode.into()),
            ("{port}", port.to_string()),
            ("{pid}", std::process::id().to_string()),
        ];
        let logo = values.iter().fold(LOGO.to_string(), |text, (name, value)| text.replace(name, value));
        logging::write_raw(&logo);
    }
}

/// Handles invocations that do not run a server, such as `--version`. Returns the exit code.
fn answer(question: &Invocation) -> i32 {
    let (text, code) = match question {
        Invocation::Version => (version_line(), 0),
        Invocation::CheckSystem => {
            let (report, is_fine) = warnings::check_system();
            (report, i32::from(!is_fine))
        }
        Invocation::TestMemory(_) => {
            let _ = io::stderr()
                .write_all(b"The memory test is not part of Shoal: use memtest86 or stressapptest.\n");
            return 2;
        }
        Invocation::Help | Invocation::Run(_) => {
            let _ = io::stderr().write_all(HELP.as_bytes());
            return 1;
        }
    };
    let _ = io::stdout().write_all(text.as_bytes());
    code
}

/// The output of `redis-server --version`.
pub fn version_line() -> String {
    format!(
        "Redis server v={REDIS_VERSION} sha=00000000:0 malloc={} bits={} build=0 shoal={}\n",
        shoal_transport::allocator_name(),
        usize::BITS,
        env!("CARGO_PKG_VERSION")
    )
}

/// Reads the configuration without running anything. The error is the exit code, and its message is already printed.
pub fn load(program: &str, arguments: Vec<OsString>) -> Result<Config, i32> {
    read_config(&run_options(program, arguments)?)
}

/// Reads the command line. Answers questions such as `--version`, and returns their exit code as an error.
fn run_options(program: &str, arguments: Vec<OsString>) -> Result<RunOptions, i32> {
    let arguments: Vec<Vec<u8>> = arguments.into_iter().map(OsString::into_vec).collect();
    match Invocation::parse(program.as_bytes(), &arguments) {
        Invocation::Run(run) => Ok(run),
        question => Err(answer(&question)),
    }
}

/// Reads the configuration from all sources and joins it.
fn read_config(run: &RunOptions) -> Result<Config, i32> {
    let mut config = Config::default();
    if run.mode == Mode::Sentinel {
        (config.port, config.protected_mode) = (SENTINEL_PORT, false);
    }
    config.dir.0 = env::current_dir().map(|path| path.to_string_lossy().into_owned()).unwrap_or_default();
    let mut file = Vec::new();
    if let Some(path) = &run.config_path {
        let path = PathBuf::from(OsString::from_vec(path.clone()));
        let absolute = std::path::absolute(&path).unwrap_or(path);
        file = read_file(&absolute).map_err(log_error)?;
        config.file.path = Some(absolute.to_string_lossy().into_owned());
    }
    let mut stdin = Vec::new();
    if run.reads_stdin {
        log_line!(Warning, "Reading config from stdin");
        let _ = io::stdin().lock().take(CONFIG_SIZE_MAX).read_to_end(&mut stdin);
    }
    let mut disk = Disk { failure: None };
    let loaded = config.load_with_options(&file, &run.lines(&stdin), run.mode, &mut disk);
    if let Some(message) = disk.failure {
        return Err(log_error(message));
    }
    loaded.map_err(|error| say_error(&error))?;
    read_secret(&mut config).map_err(log_error)?;
    let checked = match run.mode {
        Mode::Server => config.check_supported(),
        Mode::Sentinel => sentinel::state::read(&config).map(drop),
    };
    checked.map_err(|error| say_error(&error))?;
    if config.availability_zone.is_empty() {
        config.availability_zone = env::var(DEFAULT_ZONE_VARIABLE).unwrap_or_default();
    }
    config.follow_memory(shoal_transport::process_stats().available_bytes());
    if !config.aclfile.is_empty() {
        let failed = |message| log_error(format!("Aborting Redis startup because of ACL errors: {message}"));
        config.file.acl_text = Some(read_file(Path::new(&config.aclfile)).map_err(failed)?);
    }
    if run.mode == Mode::Server && config.joins_cluster() {
        config.file.goal_text = read_if_present(&config.goal_file(), "the goal").map_err(log_error)?;
    }
    if run.mode == Mode::Server && config.shares_settings() {
        read_shared_settings(&mut config).map_err(log_error)?;
    } else if config.cluster_enabled && Path::new(&config.shared_settings_file()).exists() {
        let name = config.shared_settings_file();
        log_line!(
            Warning,
            "WARNING The users and passwords in {name} are not in force without cluster-shared-settings."
        );
    }
    Ok(config)
}

/// Takes the secret of the cluster from its file or from the environment. Editors add white space and a byte order mark.
fn read_secret(config: &mut Config) -> Result<(), String> {
    let path = &config.cluster_secret_file;
    let text = if !path.is_empty() {
        read_if_present(path, "the secret")?
            .ok_or_else(|| format!("The cluster-secret-file {path} does not exist"))?
    } else if let Some(text) =
        env::var_os("SHOAL_CLUSTER_SECRET").filter(|_| config.cluster_secret.is_empty())
    {
        text.into_vec()
    } else {
        return Ok(());
    };
    config.cluster_secret = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text).trim_ascii().to_vec();
    config.file.given.insert("cluster-secret");
    Ok(())
}

fn read_if_present(path: &str, what: &str) -> Result<Option<Vec<u8>>, String> {
    match std::fs::read(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("Cannot read {what} in {path}: {}", error_text(&error))),
    }
}

fn read_shared_settings(config: &mut Config) -> Result<(), String> {
    config.file.shared_text = read_if_present(&config.shared_settings_file(), "the shared settings")?;
    for warning in shoal_node::apply_saved_directives(config)? {
        log_line!(Warning, "{warning}");
    }
    Ok(())
}

/// Access to the file system for configuration lines.
struct Disk {
    /// The message for a failed include. As in Redis, the server logs it and stops, without the number of the line.
    failure: Option<String>,
}

impl FileAccess for Disk {
    fn include(&mut self, pattern: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
        let has_wildcard = pattern.contains(['*', '?', '[']);
        let paths: Vec<PathBuf> = if has_wildcard {
            glob::glob(pattern).map(|paths| paths.filter_map(Result::ok).collect()).unwrap_or_default()
        } else {
            vec![pattern.into()]
        };
        let read = |path: PathBuf| Ok((path.to_string_lossy().into_owned(), read_file(&path)?));
        let files: Result<Vec<_>, String> = paths.into_iter().map(read).collect();
        files.inspect_err(|message| self.failure = Some(message.clone()))
    }

    fn enter_directory(&mut self, path: &str) -> Result<String, String> {
        env::set_current_dir(path).map_err(|error| error_text(&error))?;
        env::current_dir().map(|path| path.to_string_lossy().into_owned()).map_err(|error| error_text(&error))
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    fs::File::open(path).and_then(|file| file.take(CONFIG_SIZE_MAX).read_to_end(&mut text)).map_err(
        |error| format!("Fatal error, can't open config file '{}': {}", path.display(), error_text(&error)),
    )?;
    Ok(text)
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

/// Sets the out-of-memory score of the process as `oom-score-adj` requires. Must be called again after a change of the role
/// or the directive. `no` restores the original score if the server has changed it.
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

/// Logs why the process ends, and returns the exit code.
fn log_error(message: String) -> i32 {
    log_line!(Warning, "{message}");
    1
}

fn say_error(error: &LoadError) -> i32 {
    let _ = io::stderr().write_all(error.to_string().as_bytes());
    1
}

/// Runs a server, or another action that `arguments` request. Returns the exit code.
pub fn server_main(program: &str, arguments: Vec<OsString>) -> i32 {
    server_main_on(program, arguments, &(Arc::new(SystemDisk) as SharedDisk))
}

/// Works like [`server_main`], but uses another disk. Tests use it to simulate crashes.
pub fn server_main_on(program: &str, arguments: Vec<OsString>, disk: &SharedDisk) -> i32 {
    let mut prepared = match prepare(program, arguments) {
        Ok(prepared) => prepared,
        Err(code) => return code,
    };
    let served = match prepared.mode {
        Mode::Server => crate::server::run::serve(&mut prepared, disk),
        Mode::Sentinel => sentinel::run::serve(&mut prepared, disk),
    };
    served.map_or_else(log_error, |()| 0)
}
