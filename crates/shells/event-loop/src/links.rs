//! Connections to other servers.

use crate::connection::Stream;
use crate::error_text::{error_text, trouble_kind};
use crate::named_links::Addresses;
use crate::sockets::Sockets;
use crate::source;
use crate::tokens::FIRST_OPENING;
use mio::net::UnixStream;
use mio::{Interest, Token};
use shoal_server_core::{ClientService, LinkFailure};
use shoal_tls::Traffic;
use std::io;
use std::net::SocketAddr;

/// The maximum number of connections that are being opened. Further attempts fail at once.
const OPENING_MAX: usize = 10_000;

/// A connection that is being opened.
#[derive(Debug)]
pub(crate) struct Opening<L> {
    link: L,
    stream: Stream,
    /// `None` for a Unix socket.
    address: Option<SocketAddr>,
    /// Further addresses of the server, which are tried if this one fails.
    others: Vec<SocketAddr>,
}

impl<L: Copy + Send + 'static> Sockets<L> {
    /// Begins to connect to another server, from the configured address. [`ClientService::link_opened`] or
    /// [`ClientService::link_failed`] reports the result. A name is looked up in another thread.
    pub fn open<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        link: L,
        name: &str,
        port: u16,
    ) {
        if let Some(addresses) = self.named_links.find(self.clock.monotonic(), link, name, port) {
            self.open_first(service, host, link, addresses, true);
        }
    }

    /// Continues with the connections whose name was looked up.
    pub(crate) fn open_named<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) {
        for (link, addresses) in self.named_links.take_found(|| self.clock.monotonic()) {
            self.open_first(service, host, link, addresses, true);
        }
    }

    /// Begins to connect to the first address that does not fail at once.
    fn open_first<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        link: L,
        addresses: Addresses,
        offers_secret: bool,
    ) {
        let source = &service.core().config.bind_source_address;
        let listening = if service.is_known_by_source() { self.listeners().ips() } else { Vec::new() };
        let opening = addresses.and_then(|mut others| {
            let mut stream = Err(io::ErrorKind::NotFound.into());
            let mut address = None;
            while stream.is_err() && !others.is_empty() {
                address = others.first().copied();
                stream = source::connect(others.remove(0), source, &listening, None);
            }
            let security = self.listeners().security();
            let mut stream = Stream::connecting(stream?, service.uses_tls(link).then_some(&security))?;
            stream.configure(service.core().config.tcp_keepalive_seconds);
            if offers_secret {
                stream = stream.offering_secret(&security, Traffic::Commands);
            }
            Ok(Opening { link, stream, address, others })
        });
        self.begin_opening(service, host, link, opening);
    }

    /// Like [`Sockets::open`], for the Unix socket with this path.
    pub fn open_unix<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        link: L,
        path: &str,
    ) {
        let stream = UnixStream::connect(path).map(Stream::Unix);
        let opening = stream.map(|stream| Opening { link, stream, address: None, others: Vec::new() });
        self.begin_opening(service, host, link, opening);
    }

    fn begin_opening<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        link: L,
        opening: io::Result<Opening<L>>,
    ) {
        if let Err(error) = opening.and_then(|opening| self.watch(opening)) {
            service.link_failed(self.clock.now(), host, link, &failure(&error));
        }
    }

    fn watch(&mut self, mut opening: Opening<L>) -> io::Result<()> {
        let index = self.opening.iter().position(Option::is_none).unwrap_or(self.opening.len());
        if index >= OPENING_MAX {
            return Err(io::Error::other("too many connections are being opened"));
        }
        let interests = Interest::READABLE | Interest::WRITABLE;
        self.registry.register(opening.stream.source(), Token(FIRST_OPENING + index), interests)?;
        if index == self.opening.len() {
            self.opening.push(None);
        }
        self.opening[index] = Some(opening);
        Ok(())
    }

    pub(crate) fn finish_opening<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        index: usize,
    ) {
        let Some(entry) = self.opening.get_mut(index) else { return };
        let Some(Opening { link, mut stream, address, others }) = entry.take() else { return };
        let result = stream.check_connected().and_then(|()| stream.handshake());
        match &result {
            Ok(true) => {}
            Err(error) if error.kind() != io::ErrorKind::NotConnected => {}
            _ => {
                self.opening[index] = Some(Opening { link, stream, address, others });
                return;
            }
        }
        let _ = self.registry.deregister(stream.source());
        let now = self.clock.now();
        if let Err(error) = result {
            if let Some(address) = address
                && self.listeners().security().may_omit_secret(&error)
            {
                self.open_first(service, host, link, Ok(vec![address]), false);
            } else if others.is_empty() || stream.check_connected().is_ok() {
                service.link_failed(now, host, link, &failure(&error));
            } else {
                self.open_first(service, host, link, Ok(others), true);
            }
            return;
        }
        let identity = stream.identity(&self.unix_path);
        // Without a session, the service has given up this attempt. The connection is then closed.
        if let Some(handle) = service.link_opened(now, host, link, identity) {
            self.add(stream, handle, Some(link));
        }
    }

    /// Gives up connections to other servers that are not open yet. The service is not told.
    pub fn drop_opening(&mut self, is_dropped: impl Fn(L) -> bool) {
        self.named_links.forget(&is_dropped);
        for entry in &mut self.opening {
            if let Some(mut opening) = entry.take_if(|opening| is_dropped(opening.link)) {
                let _ = self.registry.deregister(opening.stream.source());
            }
        }
    }

    /// Closes connections to other servers, also those that are not open yet.
    /// The service has already forgotten them, so it is not told.
    pub fn drop_links(&mut self, is_dropped: impl Fn(L) -> bool) {
        self.drop_opening(&is_dropped);
        for entry in &mut self.connections {
            if let Some(mut connection) = entry.take_if(|connection| connection.link.is_some_and(&is_dropped))
            {
                let _ = self.registry.deregister(connection.stream.source());
            }
        }
    }
}

fn failure(error: &io::Error) -> LinkFailure {
    let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
    LinkFailure { reason: error_text(error), is_refused, kind: trouble_kind(error) }
}
