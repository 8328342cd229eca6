//! The proxy process around its pools.
//!
//! ```text
//! main thread ── signals ──▶ requests ──▶ one thread per pool: event loop, ProxyServer
//! statistics thread ── a connection ──▶ requests ──▶ reports ──▶ one line of JSON
//! ```

mod encryption;
mod log_rotation;
mod metrics;
mod options;
mod pools;
mod predixy_options;
mod statistics;
mod worker;

use log_rotation::LogRotation;
use options::{Invocation, Options};
use pools::Pools;
use shoal_config::{LogLevel, Supervised};
use shoal_event_loop::{Clock, error_text};
use shoal_process::daemon::{self, PidFile};
use shoal_process::log_line;
use shoal_process::logging::{self, LogSettings};
use shoal_process::program::{Seeds, process_identity};
use shoal_process::supervisor::Supervisor;
use shoal_process::{crash, limits};
use shoal_proxy::config::predixy::LogConfig;
use shoal_proxy::config::{self, ProxyConfig};
use shoal_system::signals::Signals;
use std::cell::RefCell;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The configuration files that are tried if the command line names none: that of twemproxy, and that of its
/// Debian package.
const DEFAULT_FILES: [&str; 2] = ["conf/nutcracker.yml", "/etc/nutcracker/nutcracker.yml"];

/// Runs the proxy as `shoal proxy` or as `nutcracker`, and returns the exit code.
pub fn proxy_main(program: &str, arguments: Vec<OsString>) -> i32 {
    start(program, options::parse(program, arguments))
}

/// Runs the proxy as `predixy`, and returns the exit code.
pub fn predixy_main(program: &str, arguments: Vec<OsString>) -> i32 {
    start(program, predixy_options::parse(program, arguments))
}

fn start(program: &str, invocation: Result<Invocation, String>) -> i32 {
    let options = match invocation {
        Ok(Invocation::Run(options)) => options,
        Ok(Invocation::Answer(text)) => {
            let _ = io::stderr().write_all(text.as_bytes());
            return 0;
        }
        Err(text) => return fail(&text),
    };
    let file = options.config.clone().unwrap_or_else(|| {
        let existing = DEFAULT_FILES.iter().map(PathBuf::from).find(|file| file.exists());
        existing.unwrap_or_else(|| PathBuf::from(DEFAULT_FILES[0]))
    });
    let config = match read(&file, &options) {
        Ok(config) => config,
        Err(reason) => return fail(&format!("{program}: {reason}\n")),
    };
    if options.is_test {
        for warning in &config.warnings {
            let _ = writeln!(io::stderr(), "{program}: warning: {warning}");
        }
        let text = format!("{program}: configuration file '{}' syntax is ok\n", file.display());
        let _ = io::stderr().write_all(text.as_bytes());
        return 0;
    }
    match run(&options, &file, config) {
        Ok(()) => 0,
        Err(reason) => {
            log_line!(Warning, "{reason}");
            1
        }
    }
}

fn fail(text: &str) -> i32 {
    let _ = io::stderr().write_all(text.as_bytes());
    1
}

/// Reads the configuration. Its warnings include those about the command line.
fn read(file: &Path, options: &Options) -> Result<ProxyConfig, String> {
    let mut config = config::parse_bytes(file, &read_bytes(file)?, &options.overrides, &read_bytes)
        .map_err(|error| format!("configuration file '{}', {error}", file.display()))?;
    config.warnings.extend_from_slice(&options.warnings);
    if options.metrics_port.is_some() && config.metrics.is_some() {
        config.warnings.push("'metrics' has no effect beside --metrics-port".to_owned());
    }
    if options.log_level != LogLevel::Notice && config.pools.iter().any(|pool| pool.predixy.is_some()) {
        config.warnings.push("option -v has no effect, because a file of predixy sets the level".to_owned());
    }
    config.metrics = options.metrics().or(config.metrics);
    Ok(config)
}

fn read_bytes(file: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(file).map_err(|error| {
        format!("cannot read the configuration file '{}': {}", file.display(), error_text(&error))
    })
}

fn log_warnings(config: &ProxyConfig) {
    for warning in &config.warnings {
        log_line!(Warning, "Configuration: {warning}");
    }
}

/// Serves the pools until a signal asks for the end.
fn run(options: &Options, file: &Path, config: ProxyConfig) -> Result<(), String> {
    let log =
        config.pools.iter().find_map(|pool| Some(pool.predixy.as_ref()?.log.clone())).unwrap_or_default();
    let log_file = options.log_file.clone().or_else(|| log.file.as_ref().map(PathBuf::from));
    // The process may change its directory.
    let absolute = |file: &Path| std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let file = absolute(file);
    let log_file = log_file.as_deref().map(absolute);
    let mut rotation = LogRotation::new(log_file.as_deref(), log.rotation);
    let mut rotate = move || rotation.as_mut().map_or(Ok(()), LogRotation::check);
    let no_log = |error: io::Error| format!("Can't open the log file: {}", error_text(&error));
    rotate().map_err(no_log)?;
    let is_predixy = config.pools.iter().any(|pool| pool.predixy.is_some());
    logging::set_level(if is_predixy { level_of(&log) } else { options.log_level });
    logging::configure(LogSettings { file: log_file, ..LogSettings::default() }).map_err(no_log)?;
    let supervisor = Supervisor::find(Supervised::Auto);
    let is_in_background = options.is_daemon && !supervisor.is_present();
    if is_in_background {
        daemon::detach().map_err(|error| format!("Can't go to the background: {}", error_text(&error)))?;
    }
    crash::install(true);
    log_line!(Notice, "This is Shoal {}.", shoal_process::release::description());
    shoal_system::keep_files_from_children();
    let files = limits::raise_file_limit_to_highest();
    let (signals, wakes) = Signals::install(shoal_process::logging::write_from_signal)
        .map_err(|error| format!("Can't take over the signals: {error}"))?;
    let pid_file = options.pid_file.as_ref().map(PidFile::create);
    log_warnings(&config);
    let ports = ports_of(options, &config);
    let seeds = Seeds::draw().map_err(|error| format!("Cannot read random numbers: {error}"))?;
    let pools = Pools::start(config, process_identity("shoal", &supervisor, seeds.number(0)))?;
    if let Some((host, port)) = &ports.statistics {
        log_line!(Notice, "{}", statistics::start(host, *port, pools.mailboxes())?);
    }
    if let Some(address) = &ports.metrics {
        metrics::start(address, pools.mailboxes())?;
    }
    let pools = RefCell::new(pools);
    log_line!(Notice, "At most {files} files and connections can be open");
    supervisor.ready("Ready to accept connections");
    let reload = || match read(&file, options) {
        Ok(config) => {
            log_warnings(&config);
            if ports_of(options, &config) != ports {
                log_line!(Warning, "The statistics and the metrics keep their addresses until a restart");
            }
            pools.borrow_mut().apply(config);
        }
        Err(reason) => log_line!(Warning, "The present configuration stays in use: {reason}"),
    };
    let clock = Clock::new();
    let every_second = || {
        shoal_process::allocator::purge_old();
        pools.borrow_mut().check_certificates(clock.now());
        if let Err(error) = rotate() {
            log_line!(Warning, "Can't begin a new log file: {}", error_text(&error));
        }
    };
    wait_for_end(&signals, wakes, reload, every_second)?;
    supervisor.stopping("Stopping");
    pools.into_inner().stop();
    if let Some(file) = pid_file {
        file.remove();
    }
    log_line!(Notice, "The proxy has stopped");
    Ok(())
}

/// The addresses that belong to no pool.
#[derive(PartialEq)]
struct Ports {
    statistics: Option<(String, u16)>,
    metrics: Option<config::Listen>,
}

fn ports_of(options: &Options, config: &ProxyConfig) -> Ports {
    let statistics =
        options.statistics.as_ref().map(|address| (address.host(&config.pools).to_owned(), address.port));
    Ports { statistics, metrics: config.metrics.clone() }
}

/// The lowest level of which predixy's file wants lines.
fn level_of(log: &LogConfig) -> LogLevel {
    match log.samples {
        [0, 0, 0, 0, 0, 0] => LogLevel::Nothing,
        [0, 0, 0, 0, _, _] => LogLevel::Warning,
        [0, 0, 0, ..] => LogLevel::Notice,
        [0, 0, ..] => LogLevel::Verbose,
        _ => LogLevel::Debug,
    }
}

/// Returns when a signal asks for the end. SIGHUP opens the log file again, and calls `reload`.
fn wait_for_end(
    signals: &Signals,
    mut wakes: UnixStream,
    mut reload: impl FnMut(),
    mut every_second: impl FnMut(),
) -> Result<(), String> {
    let failed = |error: io::Error| format!("Waiting for signals failed: {error}");
    wakes.set_nonblocking(false).map_err(failed)?;
    wakes.set_read_timeout(Some(Duration::from_secs(1))).map_err(failed)?;
    loop {
        match wakes.read(&mut [0; 64]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => every_second(),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(failed(error)),
            _ => {}
        }
        if let Some(signal) = signals.take_stop() {
            log_line!(Notice, "{}", signal.message());
            return Ok(());
        }
        if signals.take_hangup() {
            logging::reopen();
            reload();
        }
    }
}
