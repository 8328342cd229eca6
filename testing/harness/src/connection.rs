//! A client for tests. An unexpected end of the connection is a failed test.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_protocol::value::Value;
use std::io::{Read, Write};
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of requests that are sent before their replies are read.
const BATCH_REQUESTS: usize = 500;

/// A client that sends requests and waits for replies.
pub struct Connection(Client);

impl Connection {
    /// Opens a connection. Returns `None` if no server listens.
    pub fn open(host: &str, port: u16) -> Option<Self> {
        let address = Address::Tcp { host: host.to_owned(), port: port.into() };
        Client::connect(&address, Timeouts::all(REPLY_TIMEOUT)).ok().map(Self)
    }

    pub fn reply_timeout(&mut self, timeout: Duration) {
        self.0.set_reply_timeout(Some(timeout)).unwrap();
    }

    /// Sends a request and returns its reply. The test fails if the connection ends.
    pub fn call(&mut self, words: &[&str]) -> Value {
        self.try_call(words).unwrap_or_else(|| panic!("no reply to {words:?}"))
    }

    /// Sends a request and returns its reply. Returns `None` if the connection ends or the reply does not arrive in time.
    pub fn try_call(&mut self, words: &[&str]) -> Option<Value> {
        self.0.send(words).ok()?;
        self.try_read()
    }

    /// Sends a request and returns its reply as [text](text_of).
    pub fn text(&mut self, words: &[&str]) -> String {
        text_of(&self.call(words))
    }

    /// Sends requests without waiting for each reply, which would take long on a busy machine. Returns the replies as text.
    pub fn pipeline(&mut self, requests: &[Vec<String>]) -> Vec<String> {
        let mut replies = Vec::new();
        for batch in requests.chunks(BATCH_REQUESTS) {
            batch.iter().for_each(|words| self.0.queue(words));
            replies.extend(batch.iter().map(|_| text_of(&self.read())));
        }
        replies
    }

    /// Sends a request without waiting for the reply.
    pub fn send(&mut self, words: &[&str]) {
        self.0.send(words).unwrap();
    }

    /// Sends bytes without changes.
    pub fn send_raw(&mut self, bytes: &[u8]) {
        self.0.send_raw(bytes).unwrap();
    }

    /// Returns the next reply or push message. The test fails if the connection ends.
    pub fn read(&mut self) -> Value {
        self.try_read().unwrap()
    }

    /// Returns the next reply or push message. Returns `None` if the connection ends or nothing arrives in time.
    pub fn try_read(&mut self) -> Option<Value> {
        match self.0.receive_any() {
            Err(ClientError::Protocol(error)) => panic!("the server sends no RESP: {error}"),
            reply => reply.ok(),
        }
    }

    /// Reads until the other side closes the connection or at least `count` bytes have arrived.
    pub fn read_raw(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut buffer = vec![0; 64 * 1024];
        while bytes.len() < count {
            match self.0.receive_raw(&mut buffer) {
                Ok(0) | Err(_) => break,
                Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            }
        }
        bytes
    }

    /// Returns a second handle of the socket, for another thread.
    pub fn clone_stream(&self) -> impl Read + Write + Send + use<> {
        self.0.clone_stream().unwrap()
    }
}

/// Returns a reply as text. Errors are also text, a null reply is an empty text, and each element of an array has a line.
pub fn text_of(value: &Value) -> String {
    match (value, value.as_elements()) {
        (Value::Integer(number), _) => number.to_string(),
        (_, Some(elements)) => elements.iter().map(text_of).collect::<Vec<_>>().join("\n"),
        _ => value.as_text().unwrap_or_default().into_owned(),
    }
}

/// Returns a request for [`Connection::pipeline`].
pub fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(ToString::to_string).collect()
}
