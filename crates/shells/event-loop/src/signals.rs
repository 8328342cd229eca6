//! The signals of the process as the event loop sees them.

use crate::tokens::SIGNALS;
use mio::net::UnixStream;
use mio::{Interest, Registry};
use shoal_server_core::ShutdownRequest;
use std::io::{self, Read};

/// Returns the requests of the received signals. Called when the socket of the signals is readable.
pub type TakeSignals = Box<dyn FnMut() -> SignalRequests>;

#[derive(Clone, Copy, Debug, Default)]
pub struct SignalRequests {
    pub stop: Option<ShutdownRequest>,
    /// A request to reload the log file, the certificates and the users.
    pub reload: bool,
}

/// A socket that becomes readable when a signal arrives, and the function that returns the requests.
pub struct Signals {
    socket: UnixStream,
    take: TakeSignals,
}

impl Signals {
    /// Lets the signals wake the poll of this registry.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn new(
        registry: &Registry,
        socket: std::os::unix::net::UnixStream,
        take: TakeSignals,
    ) -> io::Result<Self> {
        let mut socket = UnixStream::from_std(socket);
        registry.register(&mut socket, SIGNALS, Interest::READABLE)?;
        Ok(Self { socket, take })
    }

    /// The requests of the signals since the last call.
    pub fn take(&mut self) -> SignalRequests {
        let mut bytes = [0; 64];
        while self.socket.read(&mut bytes).is_ok_and(|count| count == bytes.len()) {}
        (self.take)()
    }
}
