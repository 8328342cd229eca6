//! The loop of one I/O thread.
//!
//! ```text
//!               ┌──────────── Worker::step ─────────────┐
//! sockets ────▶ │ wait ─▶ read ─▶ hand over the requests │ ────▶ Desk (main thread)
//! sockets ◀──── │ take messages: send replies            │ ◀──── Mailbox<WorkerMessage>
//!               └────────────────────────────────────────┘
//! ```
//!
//! A connection is always at one location: at its I/O thread, on the way, or at the main thread.
//! So its requests and replies keep their order without any lock.

use super::give_way::GiveWay;
use super::mailbox::Mailbox;
use crate::connection::Connection;
use crate::tokens::WAKER;
use mio::event::Event;
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use shoal_server_core::Handle;
use std::collections::VecDeque;
use std::io;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

const EVENTS_PER_STEP: usize = 256;
/// The first token of connections. The smaller one belongs to the waker.
const FIRST_CONNECTION: usize = 1;
/// The maximum number of connections of one thread that are at the main thread.
/// The others wait with their input, so this also limits the messages and the buffers.
const AWAY_MAX: usize = if cfg!(test) { 3 } else { 256 };
/// The buffer for one read. It travels with the connection.
const READ_BUFFER_BYTES: usize = 16 * 1024;
/// Output sent to one client before others get their turn.
const WRITTEN_PER_STEP_BYTES: usize = 256 * 1024;
/// Bytes of a large argument that are read before the main thread counts them.
const READ_TOGETHER_BYTES: usize = 1024 * 1024;
/// Connections with requests wait for others, but only until this number of them is ready, or this number of
/// steps has passed.
const HANDED_OVER_TOGETHER: usize = 32;
const DELAYS_MAX: u8 = 4;
const SLICES_PER_WRITE: usize = 64;
/// A client that takes its replies more slowly is left to the main thread, which applies the limits for
/// output.
const SLOW_MS: u64 = if cfg!(test) { 0 } else { 100 };

/// A message from the main thread to an I/O thread. A connection in it moves to the I/O thread.
#[derive(Debug)]
pub(super) enum WorkerMessage<L> {
    /// Watch this connection from now on.
    Join(Box<Connection<L>>),
    /// Send the output of this connection, and read it again.
    Serve(Box<Connection<L>>),
    /// Return this connection, if it is here.
    Recall(Handle),
    /// The main thread keeps this connection.
    Forget(Handle),
    /// Return all connections, and end.
    Stop,
}

/// Where the main thread finds connections with requests.
#[derive(Debug)]
pub(super) struct Desk<L> {
    pub arrivals: Mailbox<Box<Connection<L>>>,
    pub waker: Arc<Waker>,
}

#[derive(Debug)]
enum ConnectionEntry<L> {
    Vacant,
    Here(Box<Connection<L>>),
    /// The connection is at the main thread. These events have arrived in the meantime.
    Away(Missed),
}

#[derive(Clone, Copy, Debug, Default)]
struct Missed {
    is_readable: bool,
    is_read_closed: bool,
    is_writable: bool,
}

pub(super) struct Worker<L> {
    poll: Poll,
    events: Events,
    messages: Arc<Mailbox<WorkerMessage<L>>>,
    /// The messages that were taken together.
    taken: Vec<WorkerMessage<L>>,
    desk: Arc<Desk<L>>,
    /// By handle.
    entries: Vec<ConnectionEntry<L>>,
    away_count: usize,
    /// Connections with input, in the order in which they will be read.
    readable: VecDeque<Handle>,
    /// Connections that can take more output.
    writable: Vec<Handle>,
    /// Connections that take their output slowly.
    slow: Vec<(Handle, Instant)>,
    /// Connections that leave in this step.
    leaving: Vec<Box<Connection<L>>>,
    /// Free buffers for reading.
    buffers: Vec<Vec<u8>>,
    /// How often the connections in `leaving` have waited for others.
    delays: u8,
    give_way: GiveWay,
    is_stopping: bool,
}

impl<L> Worker<L> {
    /// Returns the worker, its registry, and the waker that ends its waiting.
    pub fn new(
        messages: Arc<Mailbox<WorkerMessage<L>>>,
        desk: Arc<Desk<L>>,
    ) -> io::Result<(Self, Registry, Waker)> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = Waker::new(&registry, WAKER)?;
        let worker = Self {
            poll,
            events: Events::with_capacity(EVENTS_PER_STEP),
            messages,
            taken: Vec::new(),
            desk,
            entries: Vec::new(),
            away_count: 0,
            readable: VecDeque::new(),
            writable: Vec::new(),
            slow: Vec::new(),
            leaving: Vec::new(),
            buffers: Vec::new(),
            is_stopping: false,
            delays: 0,
            give_way: GiveWay::default(),
        };
        Ok((worker, registry, waker))
    }

    /// Works until the main thread stops this thread.
    pub fn run(mut self) {
        while !self.is_stopping {
            let timeout = self.prepare_wait();
            self.step(timeout);
        }
    }

    /// Works without waiting.
    #[cfg(test)]
    pub fn step_now(&mut self) {
        self.prepare_wait();
        self.step(Some(Duration::ZERO));
    }

    /// Returns how long the next step can wait for events. `None` means until one arrives.
    fn prepare_wait(&mut self) -> Option<Duration> {
        let can_read = !self.readable.is_empty() && self.away_count < AWAY_MAX;
        if can_read || !self.writable.is_empty() {
            return Some(Duration::ZERO);
        }
        // Requests that arrive soon go to the main thread together with these.
        if !self.leaving.is_empty() && self.delays < DELAYS_MAX {
            self.delays += 1;
            self.give_way.once();
            return Some(Duration::ZERO);
        }
        self.hand_over();
        if self.away_count > 0 {
            self.give_way.before_sleep(|| self.messages.has_messages());
        }
        if !self.messages.can_sleep() {
            return Some(Duration::ZERO);
        }
        (!self.slow.is_empty()).then_some(Duration::from_millis(SLOW_MS))
    }

    /// Waits for events, and does what there is to do.
    ///
    /// # Panics
    /// The system cannot wait for events. No thread can work then.
    fn step(&mut self, timeout: Option<Duration>) {
        match self.poll.poll(&mut self.events, timeout) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => self.events.clear(),
            result => result.expect("an I/O thread can wait for events"),
        }
        for event in &self.events {
            if let Some(index) = event.token().0.checked_sub(FIRST_CONNECTION)
                && let Some(entry) = self.entries.get_mut(index)
            {
                entry.note(event, Handle(index as u32), &mut self.readable, &mut self.writable);
            }
        }
        if self.events.is_empty() {
            // Nothing more arrives soon.
            self.delays = DELAYS_MAX;
        }
        self.read();
        self.messages.take(&mut self.taken);
        let mut messages = std::mem::take(&mut self.taken);
        for message in messages.drain(..) {
            self.follow(message);
        }
        self.taken = messages;
        if !self.writable.is_empty() {
            for handle in std::mem::take(&mut self.writable) {
                self.write(handle);
            }
        }
        self.give_up_slow_clients();
        if self.is_stopping || self.leaving.len() >= HANDED_OVER_TOGETHER {
            self.hand_over();
        }
    }

    fn entry(&mut self, handle: Handle) -> &mut ConnectionEntry<L> {
        let index = handle.0 as usize;
        if self.entries.len() <= index {
            self.entries.resize_with(index + 1, || ConnectionEntry::Vacant);
        }
        &mut self.entries[index]
    }

    fn follow(&mut self, message: WorkerMessage<L>) {
        match message {
            WorkerMessage::Join(mut connection) => {
                let token = Token(FIRST_CONNECTION + connection.handle.0 as usize);
                let interests = Interest::READABLE | Interest::WRITABLE;
                let registered = self.poll.registry().register(connection.stream.source(), token, interests);
                self.away_count += 1;
                if registered.is_err() {
                    // No event would report its input.
                    connection.is_ended = true;
                    *self.entry(connection.handle) = ConnectionEntry::Away(Missed::default());
                    self.leaving.push(connection);
                    return;
                }
                self.welcome(connection, Missed::default());
            }
            WorkerMessage::Serve(connection) => {
                let missed = match self.entry(connection.handle) {
                    ConnectionEntry::Away(missed) => *missed,
                    _ => Missed::default(),
                };
                self.welcome(connection, missed);
            }
            WorkerMessage::Recall(handle) => self.leave(handle),
            WorkerMessage::Forget(handle) => {
                *self.entry(handle) = ConnectionEntry::Vacant;
                self.away_count -= 1;
            }
            WorkerMessage::Stop => {
                self.is_stopping = true;
                for index in 0..self.entries.len() {
                    self.leave(Handle(index as u32));
                }
            }
        }
    }

    /// Takes a connection from the main thread.
    fn welcome(&mut self, mut connection: Box<Connection<L>>, missed: Missed) {
        let handle = connection.handle;
        connection.may_have_input |= missed.is_readable;
        connection.is_read_closed |= missed.is_read_closed;
        connection.is_write_blocked &= !missed.is_writable;
        connection.is_queued = false;
        let mut buffer = Vec::new();
        connection.reader.give_back(&mut buffer);
        if !buffer.is_empty() {
            self.buffers.push(buffer);
        }
        let may_have_input = connection.may_have_input;
        self.away_count -= 1;
        *self.entry(handle) = ConnectionEntry::Here(connection);
        self.write(handle);
        if may_have_input && let ConnectionEntry::Here(connection) = self.entry(handle) {
            connection.is_queued = true;
            self.readable.push_back(handle);
        }
    }

    /// Sends a connection to the main thread, if it is here.
    fn leave(&mut self, handle: Handle) {
        let entry = self.entry(handle);
        if !matches!(entry, ConnectionEntry::Here(_)) {
            return;
        }
        if let ConnectionEntry::Here(mut connection) =
            std::mem::replace(entry, ConnectionEntry::Away(Missed::default()))
        {
            connection.is_queued = false;
            self.leaving.push(connection);
            self.away_count += 1;
        }
    }

    fn hand_over(&mut self) {
        self.delays = 0;
        if !self.leaving.is_empty() && self.desk.arrivals.send(&mut self.leaving) {
            // An error means that the main thread has just been woken by others.
            let _ = self.desk.waker.wake();
        }
    }

    /// Reads the connections with input, as long as the main thread can take them.
    fn read(&mut self) {
        while self.away_count < AWAY_MAX
            && let Some(handle) = self.readable.pop_front()
        {
            // The connection may have left, or returned, since it was put into the list.
            let Some(ConnectionEntry::Here(connection)) = self.entries.get_mut(handle.0 as usize) else {
                continue;
            };
            if !std::mem::take(&mut connection.is_queued) {
                continue;
            }
            let mut buffer = self.buffers.pop().unwrap_or_else(|| vec![0; READ_BUFFER_BYTES]);
            connection.reader.lend(&mut buffer);
            connection.read(READ_TOGETHER_BYTES);
            while connection.reader.is_in_large_argument()
                && connection.may_have_input
                && connection.arrived_bytes < READ_TOGETHER_BYTES
            {
                connection.read(READ_TOGETHER_BYTES);
            }
            connection.reader.look_ahead(usize::MAX);
            let has_news = connection.arrived_bytes > 0 || connection.is_ended;
            if !has_news {
                connection.reader.give_back(&mut buffer);
                if connection.may_have_input {
                    connection.is_queued = true;
                    self.readable.push_back(handle);
                }
            }
            if !buffer.is_empty() {
                self.buffers.push(buffer);
            }
            if has_news {
                self.leave(handle);
            }
        }
    }

    /// Sends output of a connection, within the limit of one step.
    fn write(&mut self, handle: Handle) {
        let Some(ConnectionEntry::Here(connection)) = self.entries.get_mut(handle.0 as usize) else { return };
        let mut written = 0;
        while !connection.output.is_empty() && !connection.is_write_blocked {
            if written >= WRITTEN_PER_STEP_BYTES {
                self.writable.push(handle);
                return;
            }
            let result = if connection.output.is_contiguous() {
                connection.stream.write(connection.output.front())
            } else {
                connection.stream.write_vectored(&connection.output.slices(SLICES_PER_WRITE))
            };
            match result {
                Ok(count) => {
                    written += count;
                    connection.output.consume(count);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => connection.is_write_blocked = true,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => {
                    connection.output.clear();
                    connection.is_ended = true;
                    self.leave(handle);
                    return;
                }
            }
        }
        if !connection.output.is_empty() && !self.slow.iter().any(|&(other, _)| other == handle) {
            self.slow.push((handle, Instant::now() + Duration::from_millis(SLOW_MS)));
        }
    }

    /// Leaves clients that have not taken their output in time to the main thread.
    fn give_up_slow_clients(&mut self) {
        if self.slow.is_empty() {
            return;
        }
        let now = Instant::now();
        for (handle, until) in std::mem::take(&mut self.slow) {
            match self.entry(handle) {
                ConnectionEntry::Here(connection) if !connection.output.is_empty() => {
                    if now >= until {
                        self.leave(handle);
                    } else {
                        self.slow.push((handle, until));
                    }
                }
                _ => {}
            }
        }
    }
}

impl<L> ConnectionEntry<L> {
    fn note(
        &mut self,
        event: &Event,
        handle: Handle,
        readable: &mut VecDeque<Handle>,
        writable: &mut Vec<Handle>,
    ) {
        let is_writable = event.is_writable();
        let is_read_closed = event.is_read_closed();
        let is_readable = event.is_readable() || is_read_closed;
        match self {
            Self::Vacant => {}
            Self::Away(missed) => {
                missed.is_readable |= is_readable;
                missed.is_read_closed |= is_read_closed;
                missed.is_writable |= is_writable;
            }
            Self::Here(connection) => {
                if is_writable && std::mem::take(&mut connection.is_write_blocked) {
                    writable.push(handle);
                }
                if is_readable {
                    connection.may_have_input = true;
                    connection.is_read_closed |= is_read_closed;
                    if !std::mem::replace(&mut connection.is_queued, true) {
                        readable.push_back(handle);
                    }
                }
            }
        }
    }
}
