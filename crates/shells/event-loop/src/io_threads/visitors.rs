//! The connections of I/O threads at the main thread. Here they run their requests like all others.
//!
//! A connection returns to its thread in the same turn, unless something else than its own requests can cause
//! output for it. So the main thread alone deals with subscribers, waiting clients, replicas and clients that
//! do not take their replies.

use crate::connection::Connection;
use crate::receive::readers;
use crate::sockets::Sockets;
use crate::tokens::FIRST_CONNECTION;
use arrayvec::ArrayVec;
use mio::{Interest, Token};
use shoal_server_core::{ClientService, CoreHost, Handle, LogLevel};
use shoal_system::processors::{self, Work};

/// A new connection moves to an I/O thread after this number of turns with requests.
/// Those of short programs end before.
const TURNS_BEFORE_MOVE: u8 = 4;

/// The number of connections whose keys are looked up together.
const GROUP_MAX: usize = 16;

impl<L: Copy + Send + 'static> Sockets<L> {
    /// Starts or ends I/O threads after a change of `io-threads`. This number includes the main thread.
    /// Threads that share a core wait for each other, so the number of cores limits it.
    pub(crate) fn adjust_threads<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) {
        let wanted = service.core().config.io_threads;
        if wanted == self.io_threads {
            return;
        }
        self.io_threads = wanted;
        for handle in std::mem::take(&mut self.visitors) {
            self.keep(handle);
        }
        for connection in self.crew.dismiss() {
            let handle = connection.handle;
            self.unpack(service, connection);
            self.watch_connection(handle);
            self.queue(handle);
        }
        let mut usable = wanted as usize;
        if !service.core().config.io_threads_beyond_cores
            && let Ok(cores) = std::thread::available_parallelism()
            && let cores = cores.get().min(processors::count(Work::Requests).unwrap_or(usize::MAX))
            && cores < usable
        {
            usable = cores;
            let text = format!(
                "io-threads is {wanted}, but the server uses only {usable}, one for each core. The CPU affinity and the \
                 cgroup quota of the process decide the number of cores."
            );
            host.log(LogLevel::Warning, &text);
        }
        while self.crew.len() + 1 < usable {
            if let Err(error) = self.crew.hire() {
                let count = self.crew.len() + 1;
                let text = format!("Cannot start all io-threads, {count} are running: {error}");
                host.log(LogLevel::Warning, &text);
                break;
            }
        }
        service.core_mut().io_thread_count = self.crew.len();
    }

    /// Serves the connections that the I/O threads have read.
    pub(crate) fn serve_visitors<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) {
        let mut arrivals = std::mem::take(&mut self.arriving);
        self.crew.take_arrivals(&mut arrivals);
        let mut arrivals_left = arrivals.drain(..);
        let mut group = ArrayVec::<Handle, GROUP_MAX>::new();
        while arrivals_left.len() > 0 {
            for connection in arrivals_left.by_ref().take(GROUP_MAX) {
                group.push(connection.handle);
                self.visitors.push(connection.handle);
                self.unpack(service, connection);
            }
            if group.len() > 1 {
                service.prefetch_group(readers(&self.connections, &group));
            }
            for handle in group.drain(..) {
                self.serve(service, host, handle);
            }
        }
        drop(arrivals_left);
        self.arriving = arrivals;
    }

    /// Takes a connection that was at an I/O thread.
    fn unpack<S: ClientService<Link = L>>(&mut self, service: &mut S, mut connection: Box<Connection<L>>) {
        let handle = connection.handle;
        let core = service.core_mut();
        if !connection.output.is_empty() {
            core.return_output(handle, &mut connection.output);
        }
        if self.crew.arrived(handle) {
            core.clients.mark_pending(handle);
        }
        core.stats.thread(connection.thread_number().max(1)).reads += u64::from(connection.arrived_bytes > 0);
        self.connections[handle.0 as usize] = Some(connection);
    }

    /// Counts a turn of a client that the main thread reads. After a few turns, it can move to an I/O thread.
    pub(crate) fn consider_move(&mut self, handle: Handle) {
        if self.crew.len() > 0
            && let Some(connection) = self.connection_mut(handle)
            && connection.link.is_none()
            && connection.watched_by.is_none()
        {
            connection.turns = connection.turns.saturating_add(1);
            if connection.turns >= TURNS_BEFORE_MOVE {
                self.visitors.push(handle);
            }
        }
    }

    /// Decides which connections go to an I/O thread at the end of this turn. Their output goes with them.
    pub(crate) fn choose_leaving<S: ClientService<Link = L>>(&mut self, service: &S) {
        let mut visitors = std::mem::take(&mut self.visitors);
        for handle in visitors.drain(..) {
            let only_answers = service.only_answers(handle);
            let Some(connection) = self.connection_mut(handle) else { continue };
            if !only_answers || connection.is_ended || connection.is_write_blocked {
                self.keep(handle);
            } else if connection.may_have_requests || connection.is_queued {
                self.visitors.push(handle);
            } else {
                connection.is_leaving = true;
                self.leaving.push(handle);
            }
        }
        // Connections that stay for one more turn are few, and the longer list keeps its memory.
        visitors.append(&mut self.visitors);
        self.visitors = visitors;
    }

    /// Sends the chosen connections to the I/O threads.
    pub(crate) fn send_leaving(&mut self) {
        let mut leaving = std::mem::take(&mut self.leaving);
        for handle in leaving.drain(..) {
            let entry = self.connections.get_mut(handle.0 as usize);
            let Some(mut connection) = entry.and_then(Option::take) else { continue };
            connection.is_leaving = false;
            if connection.watched_by.is_none() {
                let _ = self.registry.deregister(connection.stream.source());
            }
            self.crew.post(connection);
        }
        self.leaving = leaving;
        self.crew.send_messages();
    }

    /// Watches a connection here that an I/O thread has watched until now.
    fn keep(&mut self, handle: Handle) {
        if let Some(connection) = self.connections.get_mut(handle.0 as usize).and_then(Option::as_deref_mut)
            && connection.watched_by.is_some()
        {
            self.crew.release(connection);
            // The lent buffer is too large for a connection that may wait for long.
            connection.reader.give_back(&mut Vec::new());
            connection.turns = 0;
            if !connection.is_ended {
                // No event reports the bytes that TLS has decrypted already.
                if connection.may_have_input {
                    self.queue(handle);
                }
                self.watch_connection(handle);
            }
        }
    }

    /// Watches an open connection. If the system refuses to, the connection ends.
    pub(crate) fn watch_connection(&mut self, handle: Handle) {
        let token = Token(FIRST_CONNECTION + handle.0 as usize);
        let entry = self.connections.get_mut(handle.0 as usize);
        let Some(connection) = entry.and_then(Option::as_deref_mut) else { return };
        let interests = Interest::READABLE | Interest::WRITABLE;
        if self.registry.register(connection.stream.source(), token, interests).is_err() {
            self.ended.push(handle);
        }
    }
}
