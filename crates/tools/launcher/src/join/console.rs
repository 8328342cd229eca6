//! The console of `--console-port`. It logs in as the nodes do, and follows a change of their password.

use std::ffi::OsStr;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;
use std::time::{Duration, Instant};

use super::delay::next_delay;
use super::settings::{self, SECRET_VARIABLE};
use crate::connection::{self, USER_VARIABLE};
use crate::console;
use crate::directory::DataDirectory;
use crate::options::UpOptions;
use crate::progress::say;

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
    /// `None` without a console.
    started_at: Option<Instant>,
    /// The shortest time until the next start. It grows, because a start delays the watch of the nodes.
    delay: Duration,
}

impl<'a> Console<'a> {
    /// Also ends the console of an earlier supervisor.
    pub(super) fn start(directory: &'a DataDirectory, options: &'a UpOptions) -> Self {
        console::stop(directory);
        let mut own = Self { directory, options, password: None, started_at: None, delay: Duration::ZERO };
        if options.console.port.is_some() {
            own.launch();
        }
        own
    }

    /// Starts the console again if it has ended, or if the nodes have a new password.
    pub(super) fn review(&mut self) {
        if self.started_at.is_some_and(|at| at.elapsed() >= self.delay)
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
        self.delay = next_delay(self.delay, self.started_at.map_or(Duration::ZERO, |at| at.elapsed()));
        self.started_at = Some(Instant::now());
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
        if let Some(user) = std::env::var_os(USER_VARIABLE)
            && connection::password().is_some()
        {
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
