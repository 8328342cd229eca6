//! The listening sockets for clients. The event loop accepts connections on them, and `CONFIG SET` can
//! replace them.

use crate::connection::Stream;
use crate::door::{Arrival, Door};
use crate::listener::{ListenError, Listeners};
use crate::tokens::{FIRST_CONNECTION, FIRST_LISTENER};
use mio::{Interest, Registry, Token, Waker};
use shoal_tls::SharedTls;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// All copies refer to the same sockets.
#[derive(Clone, Debug)]
pub struct SharedListeners {
    /// Those for TLS are at the door.
    listeners: Arc<Mutex<Listeners>>,
    registry: Arc<Registry>,
    /// Accepts TLS connections.
    door: Arc<Door>,
}

impl SharedListeners {
    /// Registers all sockets, the Unix socket first. `waker` ends the waiting of the event loop.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn new(mut listeners: Listeners, registry: Registry, waker: Arc<Waker>) -> io::Result<Self> {
        if let Some(listener) = &mut listeners.unix {
            registry.register(listener, Token(FIRST_LISTENER), Interest::READABLE)?;
        }
        register_tcp(&mut listeners, &registry)?;
        listeners.limit_lookups();
        let door = Door::new(listeners.security.clone(), waker)?;
        door.open(std::mem::take(&mut listeners.tls))?;
        let listeners = Arc::new(Mutex::new(listeners));
        Ok(Self { listeners, registry: Arc::new(registry), door: Arc::new(door) })
    }

    fn lock(&self) -> MutexGuard<'_, Listeners> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Accepts a connection on the socket with this token. `None` if this socket is closed.
    pub(crate) fn accept(&self, token: usize, keepalive_seconds: u32) -> Option<io::Result<Stream>> {
        let mut listeners = self.lock();
        if token == FIRST_LISTENER {
            let accepted = listeners.unix.as_ref()?.accept();
            return Some(accepted.map(|(stream, _)| Stream::Unix(stream)));
        }
        listeners.accept_tcp(token - FIRST_LISTENER - 1, keepalive_seconds)
    }

    /// Replaces the TCP sockets. The old sockets are closed first, so the caller must open them
    /// again after an error.
    ///
    /// # Errors
    /// Returns an error if the server cannot listen on an address.
    pub fn replace_tcp(&self, addresses: &[String], ports: &[u16], backlog: u32) -> Result<(), ListenError> {
        let mut listeners = self.lock();
        for mut listener in std::mem::take(&mut listeners.tcp) {
            let _ = self.registry.deregister(&mut listener);
        }
        listeners.addresses.clear();
        listeners.inherited.clear();
        ports.iter().try_for_each(|&port| listeners.bind_tcp(addresses, port, backlog))?;
        register_tcp(&mut listeners, &self.registry)
            .map_err(|reason| ListenError { address: addresses.join(" "), reason })
    }

    /// Like [`SharedListeners::replace_tcp`], for TLS connections.
    ///
    /// # Errors
    /// Returns an error if the server cannot listen on an address.
    pub fn replace_tls(&self, addresses: &[String], ports: &[u16], backlog: u32) -> Result<(), ListenError> {
        self.door.close();
        if ports.is_empty() {
            return Ok(());
        }
        let mut listeners = self.lock();
        listeners.tls.clear();
        ports.iter().try_for_each(|&port| listeners.bind_tls(addresses, port, backlog))?;
        self.door
            .open(std::mem::take(&mut listeners.tls))
            .map_err(|reason| ListenError { address: addresses.join(" "), reason })
    }

    /// The TLS connections that are ready, but at most `limit`.
    pub(crate) fn take_finished(&self, limit: u32) -> Vec<Arrival> {
        self.door.take_finished(limit as usize)
    }

    /// The certificates and settings of TLS.
    pub fn security(&self) -> SharedTls {
        self.lock().security.clone()
    }

    /// The local addresses of the TCP sockets without TLS. Those with TLS have the same ones.
    pub fn ips(&self) -> Vec<IpAddr> {
        self.lock().ips()
    }

    /// Closes the sockets and removes the Unix socket's file.
    pub fn close(&self) {
        self.door.close();
        self.lock().close();
    }
}

fn register_tcp(listeners: &mut Listeners, registry: &Registry) -> io::Result<()> {
    for (index, listener) in listeners.tcp.iter_mut().enumerate() {
        let token = (FIRST_LISTENER + 1 + index).min(FIRST_CONNECTION - 1);
        registry.register(listener, Token(token), Interest::READABLE)?;
    }
    Ok(())
}
