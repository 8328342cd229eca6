//! Status messages to the supervisor that started the server.
//!
//! The protocol of systemd uses datagrams with `NAME=value` lines. They go to the Unix socket that
//! `NOTIFY_SOCKET` names (sd_notify(3)). A name that begins with `@` is in the abstract namespace.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use shoal_config::Supervised;

use crate::log_line;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Supervisor {
    /// No supervisor, or one that needs no messages.
    None,
    /// Upstart, which already knows that the server is ready.
    Upstart,
    /// systemd, with the socket's address.
    Systemd(String),
}

impl Supervisor {
    /// Finds the supervisor for the value of the directive `supervised`, and sends it the first message.
    pub fn find(wanted: Supervised) -> Self {
        let upstart_job = std::env::var("UPSTART_JOB").ok();
        let notify_socket = std::env::var("NOTIFY_SOCKET").ok().filter(|address| !address.is_empty());
        match (wanted, upstart_job, notify_socket) {
            (Supervised::Auto, Some(_), _) => {
                log_line!(Verbose, "Upstart supervision detected.");
                Self::upstart()
            }
            (Supervised::Upstart, Some(_), _) => Self::upstart(),
            (Supervised::Upstart, None, _) => {
                log_line!(Warning, "upstart supervision requested, but UPSTART_JOB not found!");
                Self::None
            }
            (Supervised::Auto, None, Some(address)) => {
                log_line!(Verbose, "Systemd supervision detected.");
                Self::systemd(address)
            }
            (Supervised::Systemd, _, Some(address)) => Self::systemd(address),
            (Supervised::Systemd, _, None) => {
                log_line!(
                    Warning,
                    "systemd supervision requested or auto-detected, but NOTIFY_SOCKET not found!"
                );
                Self::None
            }
            (Supervised::Auto | Supervised::No, _, _) => Self::None,
        }
    }

    /// The name of the supervisor, as INFO shows it.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::None => "no",
            Self::Upstart => "upstart",
            Self::Systemd(_) => "systemd",
        }
    }

    /// Whether a supervisor controls this process. The process must then stay in the foreground.
    pub fn is_present(&self) -> bool {
        *self != Self::None
    }

    /// Reports to systemd that the server is ready, with a status text.
    pub fn ready(&self, status: &str) {
        self.send(&format!("STATUS={status}\n"));
        self.send("READY=1\n");
        super::daemon::report_ready();
    }

    /// Sends a status text to systemd.
    pub fn status(&self, status: &str) {
        self.send(&format!("STATUS={status}\n"));
    }

    /// Reports to systemd that the server is stopping.
    pub fn stopping(&self, status: &str) {
        self.send(&format!("STATUS={status}\n"));
        self.send("STOPPING=1\n");
    }

    fn upstart() -> Self {
        log_line!(Notice, "supervised by upstart, will stop to signal readiness.");
        // Upstart recognises by this stop that the server is ready, and continues it.
        let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::STOP);
        Self::Upstart
    }

    fn systemd(address: String) -> Self {
        let supervisor = Self::Systemd(address);
        if !supervisor.send("STATUS=Redis is loading...\n") {
            return Self::None;
        }
        log_line!(
            Notice,
            "Supervised by systemd. Please make sure you set appropriate values for TimeoutStartSec and \
             TimeoutStopSec in your service unit."
        );
        supervisor
    }

    /// Sends one message to systemd. Returns whether it arrived. Without systemd the function does nothing.
    fn send(&self, message: &str) -> bool {
        let Self::Systemd(address) = self else { return false };
        let sent = send_datagram(address, message);
        if let Err(error) = &sent {
            log_line!(Warning, "systemd supervision error: cannot notify through {address}: {error}");
        }
        sent.is_ok()
    }
}

fn send_datagram(address: &str, message: &str) -> io::Result<()> {
    let address = match address.strip_prefix('@') {
        Some(name) => shoal_system::abstract_socket(name)?,
        None => SocketAddr::from_pathname(address)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.send_to_addr(message.as_bytes(), &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_reach_the_socket() {
        let directory = tempfile::tempdir().unwrap();
        let name = format!("shoal-notify-{}", std::process::id());
        let path = directory.path().join("notify");
        let by_path = UnixDatagram::bind(&path).unwrap();
        let mut sockets = vec![(by_path, path.to_str().unwrap().to_string())];
        match shoal_system::abstract_socket(&name) {
            Ok(address) => sockets.push((UnixDatagram::bind_addr(&address).unwrap(), format!("@{name}"))),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::Unsupported),
        }
        for (socket, address) in sockets {
            let supervisor = Supervisor::systemd(address);
            assert!(supervisor.is_present());
            supervisor.ready("Ready to accept connections");
            supervisor.stopping("Saving");
            let mut buffer = [0; 200];
            for expected in [
                "STATUS=Redis is loading...",
                "STATUS=Ready to accept connections",
                "READY=1",
                "STATUS=Saving",
                "STOPPING=1",
            ] {
                let length = socket.recv(&mut buffer).unwrap();
                assert_eq!(String::from_utf8_lossy(&buffer[..length]), format!("{expected}\n"));
            }
        }
        std::fs::remove_file(path).unwrap();
        assert!(!Supervisor::systemd("/nonexistent/notify".into()).is_present());
    }
}
