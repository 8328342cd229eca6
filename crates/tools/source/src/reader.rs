//! The thread that reads one primary as a replica would. It only moves bytes, and its [`Recipient`] makes all
//! decisions.
//!
//! ```text
//!  connect ─▶ inspect ─▶ REPLCONF ─▶ resume_point ─▶ PSYNC ─▶ begin: snapshot ─▶ Sink::take: stream
//! ```
//!
//! The first error of any step closes the connection, and goes to [`Recipient::end`].

use crate::tap::{Beginning, Greeting, ResumePoint, Tap};
use crate::{Error, Outcome, spawn};
use shoal_client::{Address, Client, Timeouts};
use shoal_manager::Access;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The time for a connection, and for each reply of the handshake.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The maximum number of bytes that one call of [`Sink::take`] gets.
pub const PIECE_BYTES: usize = 256 * 1024;

/// A primary, and the way to greet it.
pub struct Reader {
    pub access: Arc<Access>,
    pub address: Address,
    pub greeting: Greeting<'static>,
}

/// The user of a reader. Its methods run in the reader's thread, in the order in which they appear here.
pub trait Recipient: Send + 'static {
    /// The facts that the recipient collects before the stream begins.
    type Handshake;
    type Sink: Sink;

    /// Can ask questions on the new connection, before that becomes a stream.
    ///
    /// # Errors
    /// The server must not be read.
    fn inspect(&self, client: &mut Client) -> Outcome<Self::Handshake>;

    /// Returns `None` to ask for a snapshot. `is_marked` says whether the server puts marks into its stream.
    ///
    /// # Errors
    /// The reader is no longer needed.
    fn resume_point(&self, handshake: &mut Self::Handshake, is_marked: bool) -> Outcome<Option<ResumePoint>>;

    /// Takes the reply to PSYNC. It must save a snapshot that the reply announces, because the stream follows
    /// that.
    ///
    /// # Errors
    /// The snapshot cannot be saved, or the reader is no longer needed.
    fn begin(
        &self,
        handshake: Self::Handshake,
        beginning: Beginning<'_>,
        is_marked: bool,
    ) -> Outcome<Self::Sink>;

    /// Takes the reason why the reader has ended. Its connection is closed, and its sink is dropped.
    fn end(&self, error: Error);
}

/// Takes the bytes of a stream.
pub trait Sink {
    /// `bytes` is empty if nothing has arrived within [`POLL_TIME`](crate::tap::POLL_TIME).
    ///
    /// # Errors
    /// The bytes cannot be used, or the reader is no longer needed.
    fn take(&mut self, bytes: &[u8]) -> Outcome;
}

impl Reader {
    /// Starts the thread. It runs until the connection or the recipient fails.
    ///
    /// # Errors
    /// The system has no room for a thread.
    pub fn start(self, recipient: impl Recipient) -> Outcome {
        spawn("reader", move || {
            let Err(error) = self.read(&recipient);
            recipient.end(error);
        })
    }

    fn read(self, recipient: &impl Recipient) -> Outcome<Infallible> {
        let mut client = self.access.connect(&self.address, Timeouts::all(ANSWER_LIMIT))?;
        let mut handshake = recipient.inspect(&mut client)?;
        let mut tap = Tap::greet(client, self.greeting)?;
        let is_marked = tap.is_marked();
        let resume_point = recipient.resume_point(&mut handshake, is_marked)?;
        let beginning = tap.synchronise(resume_point.as_ref())?;
        let mut sink = recipient.begin(handshake, beginning, is_marked)?;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let count = tap.receive(&mut piece)?;
            sink.take(&piece[..count])?;
        }
    }
}
