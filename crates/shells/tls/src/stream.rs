//! A TLS connection over a socket.
//!
//! On a socket that does not block, it behaves like the socket: reading and writing fail with `WouldBlock`,
//! and then an event of the socket tells when to try again. An accepted write that the socket could not take
//! at once also fails with `WouldBlock`. The next call must offer the same bytes again, and reports them as
//! written. So the buffers of the caller show what is unsent.

use crate::cas::CertificateAuthorities;
use crate::certificate::Purpose;
use crate::key_wear::KeyWear;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use rustls::{CommonState, Error, HandshakeKind, InvalidMessage};
use std::cell::RefCell;
use std::io::{self, IoSlice, Read, Write};
use std::sync::Arc;

/// Bytes that are received at once, and the space for incomplete records and messages before them.
const RECEIVED_BYTES: usize = 64 * 1024;
const INCOMPLETE_BYTES: usize = 68 * 1024;
/// The maximum size of one write.
const WRITTEN_BYTES: usize = 64 * 1024;
/// Records need this much space in addition to their content.
const RECORD_BYTES: usize = 16 * 1024;
const RECORD_OVERHEAD_BYTES: usize = 64;
/// Unused bytes before the input and the output of rustls. It copies each record twice, and without them,
/// both copies would meet the slow case that `copying.rs` of `shoal-protocol` describes.
const GAP_BYTES: usize = 256;
/// A shorter write is not affected by that.
const SHORT_WRITE_BYTES: usize = 2000;

thread_local! {
    /// The buffers of all connections of a thread. Between calls, a connection keeps only incomplete data.
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::default());
}

#[derive(Default)]
struct Scratch {
    /// One for each layer, because the socket of a stream can be another stream.
    received: Vec<Vec<u8>>,
    /// Small pieces of output that become one record.
    joined: Vec<u8>,
}

/// One side of a connection.
pub(crate) enum Session {
    Server(Box<UnbufferedServerConnection>),
    Client(Box<UnbufferedClientConnection>),
}

impl From<UnbufferedServerConnection> for Session {
    fn from(session: UnbufferedServerConnection) -> Self {
        Self::Server(Box::new(session))
    }
}

impl From<UnbufferedClientConnection> for Session {
    fn from(session: UnbufferedClientConnection) -> Self {
        Self::Client(Box::new(session))
    }
}

/// Where decrypted bytes go: into the reader's buffer, and then into a buffer of the connection.
struct Sink<'a> {
    buffer: &'a mut [u8],
    filled: usize,
    rest: &'a mut Vec<u8>,
}

impl Sink<'_> {
    fn take(&mut self, bytes: &[u8]) {
        let count = if self.rest.is_empty() { bytes.len().min(self.buffer.len() - self.filled) } else { 0 };
        self.buffer[self.filled..self.filled + count].copy_from_slice(&bytes[..count]);
        self.filled += count;
        self.rest.extend_from_slice(&bytes[count..]);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Advance {
    /// There may be more to do with the same input.
    Again,
    /// The rest of the input is incomplete.
    NeedsInput,
    Ended,
}

/// A TLS connection.
pub struct TlsStream<S: Read + Write> {
    socket: S,
    session: Session,
    /// Received bytes that are not a complete message yet.
    incomplete: Vec<u8>,
    /// Decrypted bytes that the last reader had no room for, and how many of them were read since.
    decrypted: Vec<u8>,
    read: usize,
    /// Encrypted bytes that the socket has not taken yet.
    unsent: Vec<u8>,
    /// Bytes of the caller that are in `unsent`, and not reported as written.
    unreported: usize,
    /// The last read has not seen the socket empty.
    may_have_more: bool,
    is_established: bool,
    has_ended: bool,
    /// The reader gets this error after the bytes that arrived before it.
    failure: Option<Box<Error>>,
    /// Checks clients that continue an earlier session.
    cas: Option<Arc<CertificateAuthorities>>,
    wear: KeyWear,
}

impl<S: Read + Write> std::fmt::Debug for TlsStream<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { is_established, has_ended, .. } = self;
        write!(formatter, "TlsStream {{ is_established: {is_established}, has_ended: {has_ended} }}")
    }
}

impl<S: Read + Write> TlsStream<S> {
    pub(crate) fn new(socket: S, session: Session, cas: Option<Arc<CertificateAuthorities>>) -> Self {
        Self {
            socket,
            session,
            incomplete: Vec::new(),
            decrypted: Vec::new(),
            read: 0,
            unsent: Vec::new(),
            unreported: 0,
            may_have_more: false,
            is_established: false,
            has_ended: false,
            failure: None,
            cas,
            wear: KeyWear::default(),
        }
    }

    pub fn socket(&self) -> &S {
        &self.socket
    }

    pub fn socket_mut(&mut self) -> &mut S {
        &mut self.socket
    }

    /// Whether input, or its end, may be left that no event of the socket will report.
    pub fn may_have_more(&self) -> bool {
        self.may_have_more || self.has_ended || self.read < self.decrypted.len()
    }

    pub(crate) fn is_established(&self) -> bool {
        self.is_established
    }

    /// The certificate of the other side.
    fn peer_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.session.state().peer_certificates()?.first()
    }

    /// The common name in the certificate of the other side.
    pub fn peer_common_name(&self) -> Option<String> {
        crate::libcrypto::Certificate::parse(self.peer_certificate()?)?.common_name()
    }

    /// The addresses (URI) in the certificate of the other side.
    pub fn peer_uris(&self) -> Vec<String> {
        self.peer_certificate().map(crate::certificate::uris).unwrap_or_default()
    }

    /// Continues the handshake. Returns true when it is complete.
    ///
    /// # Errors
    /// The connection cannot be used.
    pub fn handshake(&mut self) -> io::Result<bool> {
        let result = self.try_handshake();
        match result {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            other => other.map(|()| true),
        }
    }

    fn try_handshake(&mut self) -> io::Result<()> {
        if !self.is_established && !self.has_ended {
            self.receive(&mut [], false)?;
        }
        while !self.is_established {
            self.check_failure()?;
            if self.has_ended {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the connection ended in the TLS handshake",
                ));
            }
            self.flush_unsent()?;
            self.receive(&mut [], true)?;
        }
        match self.flush_unsent() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            // The other side may have closed its socket already. Its requests still count.
            _ => Ok(()),
        }
    }

    fn check_failure(&self) -> io::Result<()> {
        self.failure.clone().map_or(Ok(()), |error| Err(io::Error::new(io::ErrorKind::InvalidData, *error)))
    }

    /// Ends the handshake. A client can renew its ticket for ever, so the certificate behind a ticket is
    /// checked again.
    fn establish(&mut self) {
        let state = self.session.state();
        if let Some(cas) = self.cas.take()
            && state.handshake_kind() == Some(HandshakeKind::Resumed)
            && let Some([own, others @ ..]) = state.peer_certificates()
            && let Err(error) = cas.verify(own, others, Purpose::Client, UnixTime::now())
        {
            self.decrypted = Vec::new();
            self.unsent = Vec::new();
            return self.fail(error);
        }
        self.is_established = true;
    }

    fn fail(&mut self, error: Error) {
        let has_no_tls = matches!(error, Error::InvalidMessage(InvalidMessage::InvalidContentType));
        if !has_no_tls && self.session.state().wants_write() {
            // The other side learns the reason.
            let mut sink = Sink { buffer: &mut [], filled: 0, rest: &mut Vec::new() };
            let _ = self.session.advance(&mut self.incomplete, &mut sink, &mut self.unsent);
            let _ = self.flush_unsent();
        }
        self.has_ended = true;
        self.failure = Some(Box::new(error));
    }

    /// Reads from the socket, if `reads` is set, and decrypts what is complete.
    /// Returns the number of bytes in `buffer`.
    fn receive(&mut self, buffer: &mut [u8], reads: bool) -> io::Result<usize> {
        let mut input = SCRATCH.with_borrow_mut(|scratch| scratch.received.pop()).unwrap_or_default();
        input.resize(INCOMPLETE_BYTES + RECEIVED_BYTES, 0);
        let result = self.receive_through(&mut input, buffer, reads);
        SCRATCH.with_borrow_mut(|scratch| scratch.received.push(input));
        result
    }

    fn receive_through(&mut self, input: &mut [u8], buffer: &mut [u8], reads: bool) -> io::Result<usize> {
        let old = self.incomplete.len();
        if old > INCOMPLETE_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a TLS message is too long"));
        }
        let mut end = old;
        if reads {
            let room = &mut input[old..old + RECEIVED_BYTES];
            self.may_have_more = false;
            let count = self.socket.read(room)?;
            self.may_have_more = count == room.len();
            self.has_ended |= count == 0;
            end += count;
        }
        input[..old].copy_from_slice(&self.incomplete);
        let mut sink = Sink { buffer, filled: 0, rest: &mut self.decrypted };
        let mut used = 0;
        let result = loop {
            let (discarded, step) = self.session.advance(&mut input[used..end], &mut sink, &mut self.unsent);
            used += discarded;
            match step {
                Ok(Advance::Again) => {}
                Ok(step) => break Ok(step),
                Err(error) => break Err(error),
            }
        };
        self.incomplete.clear();
        self.incomplete.extend_from_slice(&input[used..end]);
        if self.incomplete.is_empty() {
            self.incomplete = Vec::new();
        }
        let filled = sink.filled;
        if !self.is_established && !self.session.state().is_handshaking() {
            self.establish();
        }
        match result {
            Ok(step) => self.has_ended |= step == Advance::Ended,
            Err(error) => self.fail(error),
        }
        Ok(filled)
    }

    /// Copies decrypted bytes that are left from an earlier call.
    fn take_decrypted(&mut self, buffer: &mut [u8]) -> usize {
        // The caller may have got an event for newer bytes, which are still in the socket.
        self.may_have_more = true;
        let left = &self.decrypted[self.read..];
        let count = left.len().min(buffer.len());
        buffer[..count].copy_from_slice(&left[..count]);
        self.read += count;
        if self.read == self.decrypted.len() {
            self.decrypted = Vec::new();
            self.read = 0;
        }
        count
    }

    fn flush_unsent(&mut self) -> io::Result<()> {
        self.flush_after(0)
    }

    /// Sends `unsent` without its first `sent` bytes.
    fn flush_after(&mut self, mut sent: usize) -> io::Result<()> {
        let result = loop {
            if sent == self.unsent.len() {
                break Ok(());
            }
            match self.socket.write(&self.unsent[sent..]) {
                Ok(0) => break Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => sent += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break Err(error),
            }
        };
        if sent == self.unsent.len() {
            self.unsent = Vec::new();
        } else {
            self.unsent.drain(..sent);
        }
        result
    }

    /// Encrypts at most [`WRITTEN_BYTES`] and sends them. All earlier bytes have left.
    fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        self.wear.add(bytes.len(), bytes.len().div_ceil(RECORD_BYTES));
        self.wear.check(self.session.state().negotiated_cipher_suite())?;
        let gap_bytes = if bytes.len() > RECORD_BYTES { GAP_BYTES } else { 0 };
        let mut records = vec![0; gap_bytes];
        self.session.write_records(bytes, &mut self.incomplete, &mut records)?;
        debug_assert!(self.unsent.is_empty());
        self.unsent = records;
        match self.flush_after(gap_bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.unreported = bytes.len();
                Err(error)
            }
            other => other.map(|()| bytes.len()),
        }
    }

    /// Ends the handshake, and sends what is left of earlier calls.
    /// Returns the number of bytes to report as written.
    fn prepare_write(&mut self, offered: usize) -> io::Result<usize> {
        if !self.is_established {
            self.try_handshake()?;
        }
        self.check_failure()?;
        if !self.unsent.is_empty() {
            self.flush_unsent()?;
        }
        let reported = self.unreported.min(offered);
        self.unreported -= reported;
        Ok(reported)
    }
}

impl<S: Read + Write> Read for TlsStream<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.read < self.decrypted.len() {
            return Ok(self.take_decrypted(buffer));
        }
        if !self.is_established {
            self.try_handshake()?;
            if self.read < self.decrypted.len() {
                return Ok(self.take_decrypted(buffer));
            }
        }
        while !self.has_ended {
            let count = self.receive(buffer, true)?;
            if !self.unsent.is_empty() && self.unreported == 0 {
                // An answer of the protocol. If the socket is full, the next write sends it.
                let _ = self.flush_unsent();
            }
            if count > 0 {
                return Ok(count);
            }
        }
        self.check_failure().map(|()| 0)
    }
}

impl<S: Read + Write> Write for TlsStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > SHORT_WRITE_BYTES {
            return self.write_vectored(&[IoSlice::new(bytes)]);
        }
        match self.prepare_write(bytes.len())? {
            0 => self.send(bytes),
            reported => Ok(reported),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let offered = slices.iter().map(|slice| slice.len()).sum();
        match self.prepare_write(offered)? {
            0 => {}
            reported => return Ok(reported),
        }
        let mut joined = SCRATCH.with_borrow_mut(|scratch| std::mem::take(&mut scratch.joined));
        joined.resize(GAP_BYTES, 0);
        for slice in slices {
            let room = GAP_BYTES + WRITTEN_BYTES - joined.len();
            joined.extend_from_slice(&slice[..slice.len().min(room)]);
        }
        let result = self.send(&joined[GAP_BYTES..]);
        SCRATCH.with_borrow_mut(|scratch| scratch.joined = joined);
        result
    }

    fn flush(&mut self) -> io::Result<()> {
        self.flush_unsent()
    }
}

impl<S: Read + Write> TlsStream<S> {
    /// Tells the other side that nothing follows. The stream cannot be used any more.
    pub fn end(&mut self) {
        let is_open = std::mem::take(&mut self.is_established) && self.failure.is_none();
        self.has_ended = true;
        if is_open
            && self.unsent.is_empty()
            && self.session.write_records(&[], &mut self.incomplete, &mut self.unsent).is_ok()
        {
            let _ = self.flush_unsent();
        }
    }
}

/// Tells the other side that the end is not an interruption.
impl<S: Read + Write> Drop for TlsStream<S> {
    fn drop(&mut self) {
        self.end();
    }
}

impl Session {
    /// Handles the next part of the input. Returns how many of its bytes are done.
    fn advance(
        &mut self,
        input: &mut [u8],
        sink: &mut Sink<'_>,
        unsent: &mut Vec<u8>,
    ) -> (usize, Result<Advance, Error>) {
        match self {
            Self::Server(session) => handle(session.process_tls_records(input), sink, unsent),
            Self::Client(session) => handle(session.process_tls_records(input), sink, unsent),
        }
    }

    fn state(&self) -> &CommonState {
        match self {
            Self::Server(session) => session,
            Self::Client(session) => session,
        }
    }

    /// Encrypts bytes, or announces the end if there are none. rustls needs the `incomplete` input, because
    /// it keeps positions in it.
    fn write_records(&mut self, bytes: &[u8], incomplete: &mut [u8], unsent: &mut Vec<u8>) -> io::Result<()> {
        let room = bytes.len() + (bytes.len().div_ceil(RECORD_BYTES) + 2) * RECORD_OVERHEAD_BYTES;
        loop {
            let mut nothing = Sink { buffer: &mut [], filled: 0, rest: &mut Vec::new() };
            let written = match self {
                Self::Server(session) => {
                    write(session.process_tls_records(incomplete), room, unsent, bytes, &mut nothing)
                }
                Self::Client(session) => {
                    write(session.process_tls_records(incomplete), room, unsent, bytes, &mut nothing)
                }
            };
            if written.map_err(io::Error::other)? {
                return Ok(());
            }
        }
    }
}

fn handle<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    sink: &mut Sink<'_>,
    unsent: &mut Vec<u8>,
) -> (usize, Result<Advance, Error>) {
    let UnbufferedStatus { discard, state } = status;
    (discard, state.and_then(|state| step(state, sink, unsent)))
}

fn step<Data>(
    state: ConnectionState<'_, '_, Data>,
    sink: &mut Sink<'_>,
    unsent: &mut Vec<u8>,
) -> Result<Advance, Error> {
    Ok(match state {
        ConnectionState::ReadTraffic(mut traffic) => {
            while let Some(record) = traffic.next_record() {
                sink.take(record?.payload);
            }
            Advance::Again
        }
        ConnectionState::EncodeTlsData(mut data) => {
            let from = unsent.len();
            if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
                unsent.resize(from + size.required_size, 0);
                let encoded = data.encode(&mut unsent[from..]);
                debug_assert!(encoded.is_ok());
            }
            Advance::Again
        }
        ConnectionState::TransmitTlsData(data) => {
            data.done();
            Advance::Again
        }
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Advance::NeedsInput,
        // Early data is never enabled.
        _ => Advance::Ended,
    })
}

/// Adds up to `room` bytes to `unsent`. Returns false if the session had something else to do first.
fn write<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    room: usize,
    unsent: &mut Vec<u8>,
    bytes: &[u8],
    nothing: &mut Sink<'_>,
) -> Result<bool, Error> {
    let from = unsent.len();
    match status.state? {
        ConnectionState::WriteTraffic(mut traffic) => {
            unsent.resize(from + room, 0);
            let output = &mut unsent[from..];
            let written = if bytes.is_empty() {
                traffic.queue_close_notify(output)
            } else {
                traffic.encrypt(bytes, output)
            };
            unsent.truncate(from + written.as_ref().unwrap_or(&0));
            match written {
                Ok(_) => Ok(true),
                Err(EncryptError::EncryptExhausted) => Err(Error::EncryptError),
                Err(EncryptError::InsufficientSize(_)) => Err(Error::General("a record is too long".into())),
            }
        }
        state => match step(state, nothing, unsent)? {
            Advance::Again => Ok(false),
            _ => Err(Error::HandshakeNotComplete),
        },
    }
}
