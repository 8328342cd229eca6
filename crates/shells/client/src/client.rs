//! A client that waits for every reply.

use crate::address::{Address, Timeouts};
use crate::error::ClientError;
use crate::stream;
use crate::tls::Failure;
use shoal_protocol::info::info_field;
use shoal_protocol::value::{Decoder, Value, encode_request};
use socket2::Socket;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

/// The maximum number of bytes per read.
const READ_LENGTH: usize = 64 * 1024;

/// A connection to a server, with its buffers.
#[derive(Debug)]
pub struct Client {
    stream: Socket,
    decoder: Decoder,
    /// The requests that have not been sent yet.
    pending: Vec<u8>,
    chunk: Vec<u8>,
    /// The maximum number of bytes that are read for one value.
    reply_bytes_max: usize,
    tls_failure: Failure,
}

impl Client {
    /// Connects to a server. Tries all addresses of a host name, IPv4 first unless [`crate::prefer`] says
    /// otherwise.
    ///
    /// # Errors
    /// No address accepts the connection within its time limit.
    pub fn connect(address: &Address, timeouts: Timeouts) -> io::Result<Self> {
        Self::connect_with(address, timeouts, None)
    }

    /// Like [`Client::connect`]. `encryption` replaces the TLS of the program, for one that uses several sets
    /// of servers.
    ///
    /// # Errors
    /// No address accepts the connection within its time limit.
    pub fn connect_with(
        address: &Address,
        timeouts: Timeouts,
        encryption: Option<&crate::Encryption>,
    ) -> io::Result<Self> {
        let tls_failure = Failure::default();
        Ok(Self {
            stream: stream::connect(address, timeouts, encryption, &tls_failure)?,
            decoder: Decoder::new(),
            pending: Vec::new(),
            chunk: vec![0; READ_LENGTH],
            reply_bytes_max: usize::MAX,
            tls_failure,
        })
    }

    /// Sends one request and waits for its reply. An error reply is a value like any other.
    ///
    /// # Errors
    /// The connection ended or the reply did not arrive in time.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, ClientError> {
        self.queue(words);
        self.receive()
    }

    /// Sends one request that must succeed. An error reply becomes [`ClientError::Refused`].
    ///
    /// # Errors
    /// The connection failed, or the server refused the request.
    pub fn run(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, ClientError> {
        match self.call(words)? {
            Value::Error(text) => Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned())),
            reply => Ok(reply),
        }
    }

    /// Sends one request without waiting for its reply.
    ///
    /// # Errors
    /// The connection ended.
    pub fn send(&mut self, words: &[impl AsRef<[u8]>]) -> Result<(), ClientError> {
        self.queue(words);
        self.flush()
    }

    /// Sends one request and returns its reply as text. A null reply is an empty text.
    ///
    /// # Errors
    /// The connection failed, or the reply is an error or has no text.
    pub fn text(&mut self, words: &[impl AsRef<[u8]>]) -> Result<String, ClientError> {
        match self.run(words)? {
            Value::Integer(number) => Ok(number.to_string()),
            Value::Null(_) => Ok(String::new()),
            reply => Ok(reply.as_text().ok_or(ClientError::UnexpectedReply)?.into_owned()),
        }
    }

    /// Returns a field of INFO, or an empty text if the server does not have it.
    ///
    /// # Errors
    /// The connection failed, or the server refused INFO.
    pub fn info(&mut self, field: &str) -> Result<String, ClientError> {
        let text = self.text(&["INFO", "everything"])?;
        Ok(info_field(&text, field).unwrap_or_default().trim().to_owned())
    }

    /// Queues a request. [`Client::flush`] sends it, and so does the next read of a reply.
    pub fn queue(&mut self, words: &[impl AsRef<[u8]>]) {
        encode_request(words, &mut self.pending);
    }

    /// Like [`Client::queue`], for a request that is encoded already.
    pub fn queue_encoded(&mut self, request: &[u8]) {
        self.pending.extend_from_slice(request);
    }

    /// Drops the requests that are queued and not sent.
    pub fn forget_queued(&mut self) {
        self.pending.clear();
    }

    /// Sends the queued requests.
    ///
    /// # Errors
    /// The connection ended.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        let outcome = self.stream.write_all(&self.pending);
        self.pending.clear();
        outcome.map_err(|error| self.explained(error.into()))
    }

    /// Sends bytes that are not a request, as they are.
    ///
    /// # Errors
    /// The connection ended.
    pub fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Returns the next reply. Drops push messages that arrive before it.
    ///
    /// # Errors
    /// The connection ended or the reply did not arrive in time.
    pub fn receive(&mut self) -> Result<Value, ClientError> {
        loop {
            match self.receive_any()? {
                Value::Push(_) => {}
                value => return Ok(value),
            }
        }
    }

    /// Returns the next value from the server, which can be a push message.
    ///
    /// # Errors
    /// The connection ended or the value did not arrive in time.
    pub fn receive_any(&mut self) -> Result<Value, ClientError> {
        if !self.pending.is_empty()
            && let Err(error) = self.flush()
        {
            // A server can say why it refuses a large request, and close the connection before the request
            // has ended.
            let last_reply = if error.is_disconnect() { self.receive_any().ok() } else { None };
            return last_reply.filter(Value::is_error).ok_or(error);
        }
        let mut received_bytes = 0;
        loop {
            if let Some(value) = self.decoder.next_value().map_err(ClientError::Protocol)? {
                return Ok(value);
            }
            if received_bytes > self.reply_bytes_max {
                let text = format!("the reply has more than {} bytes", self.reply_bytes_max);
                return Err(io::Error::other(text).into());
            }
            match self.stream.read(&mut self.chunk) {
                Ok(0) => return Err(self.explained(ClientError::Closed)),
                Ok(count) => {
                    received_bytes += count;
                    self.decoder.feed(&self.chunk[..count]);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.explained(error.into())),
            }
        }
    }

    /// Reads bytes that are not RESP. Bytes that arrived together with the last reply come first.
    ///
    /// # Errors
    /// The connection failed or no byte arrived in time.
    pub fn receive_raw(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoder.is_at_boundary() {
            return self.stream.read(buffer);
        }
        let rest = self.decoder.take_rest();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.decoder.feed(&rest[count..]);
        Ok(count)
    }

    /// Shows the next bytes to `take`, which returns how many of them it uses.
    /// The others stay for the next read.
    ///
    /// # Errors
    /// The connection ended or no byte arrived in time.
    pub fn receive_part(&mut self, take: impl FnOnce(&[u8]) -> usize) -> Result<(), ClientError> {
        let rest = self.decoder.take_rest();
        let bytes = if rest.is_empty() {
            let count = self.stream.read(&mut self.chunk)?;
            &self.chunk[..count]
        } else {
            &rest
        };
        if bytes.is_empty() {
            return Err(self.explained(ClientError::Closed));
        }
        self.decoder.feed(&bytes[take(bytes)..]);
        Ok(())
    }

    /// Sets the time limit for each read. `None` means no limit.
    ///
    /// # Errors
    /// The limit is zero.
    pub fn set_reply_timeout(&self, limit: Option<Duration>) -> io::Result<()> {
        stream::set_read_timeout(&self.stream, limit)
    }

    /// Limits the memory for a reply. A longer reply is an error, after which the connection cannot be used.
    pub fn set_reply_bytes_max(&mut self, limit: usize) {
        self.reply_bytes_max = limit;
    }

    /// Returns a second handle of the same socket, for another thread.
    ///
    /// # Errors
    /// The process has too many open files.
    pub fn clone_stream(&self) -> io::Result<impl Read + Write + Send + use<>> {
        self.stream.try_clone()
    }

    /// With TLS, the socket is a local one. Its errors do not tell why the connection has ended.
    fn explained(&self, error: ClientError) -> ClientError {
        self.tls_failure.get().cloned().map_or(error, ClientError::Tls)
    }
}

/// Ends the connection at once, also if a process that another thread is starting still has a copy of the
/// socket.
impl Drop for Client {
    fn drop(&mut self) {
        // An error means that the server has closed the connection.
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}
