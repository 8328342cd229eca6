//! The console of `--console-port`. It logs in as the nodes do, and follows a change of their password.

use std::ffi::OsStr;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;
use std::time::{Duration, Instant};

use super::settings::{self, SECRET_VARIABLE};
use crate::connection::{self, USER_VARIABLE};
use crate::console;
use crate::directory::DataDirectory;
use crate::options::UpOptions;
use crate::progress::say;

/// The time between two starts doubles between these bounds, because a start delays the watch of the nodes.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(300);
/// The options of the console for TLS, and the directives with their values.
const TLS_FILES: [(&str, &str); 4] = [
    ("--cacert", "tls-ca-cert-file"),
    ("--cacertdir", "tls-ca-cert-dir"),
    ("--cert", "tls-cert-file"),
    ("--key", "tls-key-file"),
];

/// Dropping the value ends the console.
pub(super) struct Console<'a> {
    directory: &'a DataDirectory,
    options: &'a UpOptions,
    password: Option<Vec<u8>>,
    /// The time of the next start, if the console does not run then. `None` without a console.
    next_start: Option<Instant>,
    delay: Duration,
}

impl<'a> Console<'a> {
    /// Also ends the console of an earlier supervisor.
    pub(super) fn start(directory: &'a DataDirectory, options: &'a UpOptions) -> Self {
        console::stop(directory);
        let mut own = Self { directory, options, password: None, next_start: None, delay: DELAY_MIN };
        if options.console.port.is_some() {
            own.launch();
        }
        own
    }

    /// Starts the console again if it has ended, or if the nodes have a new password.
    pub(super) fn review(&mut self) {
        if self.next_start.is_some_and(|at| at <= Instant::now())
            && (console::address(self.directory).is_none() || self.password != password(self.directory))
        {
            self.launch();
        }
    }

    fn launch(&mut self) {
        self.password = password(self.directory);
        if let Some(warning) =
            console::start(self.directory, &self.options.console, |command| self.aim(command))
        {
            say(&format!("Warning: {warning}\n"));
        }
        self.next_start = Some(Instant::now() + self.delay);
        self.delay = (self.delay * 2).min(DELAY_MAX);
        if console::address(self.directory).is_some() {
            // The output can go to a log that others read, and the address has the token.
            say(&format!("The console runs. `shoal status{}` shows its address.\n", self.directory.option()));
        }
    }

    fn aim(&self, command: &mut Command) {
        let host = self.options.address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        command
            .arg(SocketAddr::new(host, settings::first_port(self.options)).to_string())
            .env_remove(SECRET_VARIABLE);
        if let Some(password) = &self.password {
            command.env("REDISCLI_AUTH", OsStr::from_bytes(password));
        }
        if let Some(user) = std::env::var_os(USER_VARIABLE).filter(|_| connection::password().is_some()) {
            command.arg("--user").arg(user);
        }
        if self.options.cert.is_some() {
            let common = self.directory.common();
            let file = |(option, name): (&str, &str)| Some([option.to_owned(), common.text(name)?]);
            command.arg("--tls").args(TLS_FILES.into_iter().filter_map(file).flatten());
        }
    }
}

impl Drop for Console<'_> {
    fn drop(&mut self) {
        console::stop(self.directory);
    }
}

fn password(directory: &DataDirectory) -> Option<Vec<u8>> {
    connection::password().or_else(|| directory.common().value("requirepass"))
}
