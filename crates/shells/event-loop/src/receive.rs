//! Reads requests, and passes them to the service.

use crate::connection::{AFTER_LARGE_BYTES, Connection, Received, SHARED_BUFFER_BYTES, Stream, read_large};
use crate::crash_view::watched;
use crate::shares::{GREEDY_BYTES, Shares};
use crate::sockets::Sockets;
use crate::tokens::{FIRST_CONNECTION, FIRST_LISTENER, FIRST_OPENING, OwnTokens};
use crate::turn_time::TurnTime;
use mio::event::Event;
use shoal_protocol::RequestReader;
use shoal_protocol::request::ProtocolError;
use shoal_server_core::{ClientService, Close, CoreHost, Handle, RequestStatus};
use std::io::{self, Read};

const READS_PER_TURN: usize = 1;
/// A link shows its purpose within this number of commands, and then has other limits.
const GREETING_COMMANDS: u64 = 4;
/// The number of requests between two checks of the stopwatch, if the service does not measure them itself.
const UNTIMED_REQUESTS: usize = 16;
/// Reads in one turn from a connection that is in the middle of a large argument, which needs no copying.
const LARGE_READS_PER_TURN: usize = 4;

impl<L: Copy + Send + 'static> Sockets<L> {
    /// Handles the events of the last wait. Returns the tokens of the program among them.
    pub fn receive<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) -> OwnTokens {
        self.time = TurnTime::begin(host);
        self.adjust_threads(service, host);
        let reads = service.core().stats.reads;
        let mut own = OwnTokens::default();
        let Some(events) = self.events.take() else { return own };
        let busy_clients = events.iter().count() + self.queued.len();
        self.shares.begin_turn(self.time, busy_clients);
        for event in &events {
            match event.token().0 {
                token if token < FIRST_LISTENER => own.add(token),
                token if token < FIRST_CONNECTION => self.accept_soon(token),
                token if token >= FIRST_OPENING => {
                    self.finish_opening(service, host, token - FIRST_OPENING);
                }
                token => {
                    self.connection_event(service, host, event, Handle((token - FIRST_CONNECTION) as u32));
                }
            }
        }
        self.events = Some(events);
        self.serve_arrivals(service, host);
        self.serve_visitors(service, host);
        self.serve_queued(service, host);
        let stats = &mut service.core_mut().stats;
        stats.client_cycles += u64::from(stats.reads > reads);
        self.shares.end_requests(host.stopwatch_us());
        own
    }

    fn connection_event<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        event: &Event,
        handle: Handle,
    ) {
        if event.is_writable()
            && let Some(connection) = self.connection_mut(handle)
            && connection.is_write_blocked
        {
            connection.is_write_blocked = false;
            self.writable.push(handle);
        }
        if event.is_readable() || event.is_read_closed() {
            self.readable(service, host, handle, event.is_read_closed());
        }
    }

    fn readable<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        handle: Handle,
        is_read_closed: bool,
    ) {
        let Some(connection) = self.connections.get_mut(handle.0 as usize).and_then(Option::as_deref_mut)
        else {
            return;
        };
        connection.may_have_input = true;
        connection.is_read_closed |= is_read_closed;
        if let Some(link) = connection.link {
            // Otherwise, the connection is read again when the service wants more.
            if service.wants_link_input(link, handle) {
                self.serve(service, host, handle);
            }
            return;
        }
        if service.is_waiting(handle) {
            // A client that waits is not read. If it has disconnected, it need not wait any more, unless a
            // request has arrived before.
            if is_read_closed && !service.see_hang_up(handle) {
                let awaits_last_replies =
                    service.core().close_of(handle) == Close::AfterReply && service.input_ended(handle);
                if !awaits_last_replies {
                    self.close(service, host, handle);
                }
            }
            return;
        }
        if connection.is_greedy && connection.watched_by.is_none() {
            self.queue(handle);
            return;
        }
        if !connection.is_idle_client() {
            self.serve(service, host, handle);
            return;
        }
        let max_bytes = self.shares.bytes_for(connection);
        self.arrivals.read(connection, max_bytes);
        if self.arrivals.is_full() {
            self.serve_arrivals(service, host);
        }
    }

    /// Runs the requests of the clients in the group.
    fn serve_arrivals<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) {
        if let [_, _, ..] = self.arrivals.handles() {
            service.prefetch_group(readers(&self.connections, self.arrivals.handles()));
        }
        for index in 0..self.arrivals.len() {
            let handle = self.arrivals.exchange(index, &mut self.shared_buffer);
            self.serve(service, host, handle);
            self.arrivals.exchange(index, &mut self.shared_buffer);
        }
        self.arrivals.clear();
    }

    /// Serves the connections with work from earlier turns. The greedy ones have only a part of the turn.
    /// The rest comes first in the next turn.
    fn serve_queued<S: ClientService<Link = L>>(&mut self, service: &mut S, host: &mut S::Host) {
        if self.queued.is_empty() {
            return;
        }
        let mut later = Vec::new();
        let mut until_us = None;
        for handle in std::mem::take(&mut self.queued) {
            let Some(connection) = self.connection_mut(handle) else { continue };
            if connection.is_greedy {
                let now_us = host.stopwatch_us();
                if now_us >= *until_us.get_or_insert(now_us + self.shares.queue_us()) {
                    later.push(handle);
                    continue;
                }
            }
            if let Some(connection) = self.connection_mut(handle) {
                connection.is_queued = false;
                self.serve(service, host, handle);
            }
        }
        later.append(&mut self.queued);
        self.queued = later;
    }

    /// Runs the waiting requests of a connection and reads more, within the limits of one turn.
    pub(crate) fn serve<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        handle: Handle,
    ) {
        let Some(mut connection) = self.connections.get_mut(handle.0 as usize).and_then(Option::take) else {
            return;
        };
        match connection.link {
            None => self.serve_client(service, host, &mut connection),
            Some(link) => self.read_link(service, host, &mut connection, link),
        }
        // A client that waits is not read, so only its socket shows its end.
        let is_ended = connection.is_ended
            || connection.is_read_closed && connection.link.is_none() && service.is_waiting(handle);
        let may_read = connection.may_have_input && connection.watched_by.is_none();
        let has_more = may_read || connection.may_have_requests;
        let has_requests = connection.may_have_requests;
        self.connections[handle.0 as usize] = Some(connection);
        if is_ended {
            // Requests that arrived before the end are answered first.
            if has_requests && !service.is_waiting(handle) {
                self.queue(handle);
                return;
            }
            if service.see_hang_up(handle) || service.input_ended(handle) {
                return;
            }
            if service.has_output(handle) {
                self.ended.push(handle);
            } else {
                self.close(service, host, handle);
            }
        } else if has_more && !service.is_waiting(handle) {
            self.queue(handle);
        }
        self.consider_move(handle);
    }

    fn serve_client<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        connection: &mut Connection<L>,
    ) {
        let is_visitor = connection.watched_by.is_some();
        if !is_visitor {
            connection.reader.lend(&mut self.shared_buffer);
        }
        connection.is_greedy = false;
        // A client can be in the list for this turn, and begin to wait earlier in it.
        if connection.may_have_requests && !service.is_waiting(connection.handle) {
            run_requests(service, host, &self.shares, connection);
        }
        for number in 0..LARGE_READS_PER_TURN {
            if connection.arrived_bytes == 0 {
                let has_had_enough = number >= READS_PER_TURN && !connection.reader.is_in_large_argument();
                // Input that cannot run yet stays in the socket. Here it would take the memory of keys.
                if is_visitor
                    || connection.may_have_requests
                    || has_had_enough
                    || !connection.may_have_input
                    || service.is_waiting(connection.handle)
                {
                    break;
                }
                connection.read(self.shares.bytes_for(connection));
            }
            let count = std::mem::take(&mut connection.arrived_bytes);
            connection.is_greedy |= count >= GREEDY_BYTES;
            if count > 0 {
                let waiting = connection.reader.waiting_bytes();
                let free = connection.reader.free_bytes();
                let now = self.time.at(host.stopwatch_us());
                service.input_arrived(now, connection.handle, count, waiting, free);
                if service.is_waiting(connection.handle) {
                    connection.may_have_requests = true;
                    break;
                }
                run_requests(service, host, &self.shares, connection);
            }
        }
        if !is_visitor {
            connection.reader.give_back(&mut self.shared_buffer);
        }
        let waiting = connection.reader.waiting_bytes();
        let free = connection.reader.free_bytes();
        service.core_mut().input_left(connection.handle, waiting, free);
        if self.shared_buffer.is_empty() {
            self.shared_buffer = vec![0; SHARED_BUFFER_BYTES];
        }
    }

    /// Reads once from a connection to another server.
    fn read_link<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        connection: &mut Connection<L>,
        link: L,
    ) {
        if !service.wants_link_input(link, connection.handle) {
            return;
        }
        let mut direct = None;
        if let Stream::Tcp(stream) = &connection.stream {
            let after = &mut self.shared_buffer[..AFTER_LARGE_BYTES];
            service.receive_large_value(self.time.began(), host, link, connection.handle, |block, room| {
                direct = Some(read_large(stream, block, room, after));
            });
        }
        let Received { offered_bytes, result, buffered_bytes } = direct.unwrap_or_else(|| {
            let result = connection.stream.read(&mut self.shared_buffer);
            let buffered_bytes = *result.as_ref().unwrap_or(&0);
            Received { offered_bytes: self.shared_buffer.len(), result, buffered_bytes }
        });
        match result {
            Ok(0) => {
                connection.is_ended = true;
                connection.may_have_input = false;
            }
            Ok(count) => {
                connection.may_have_input =
                    count == offered_bytes || connection.is_read_closed || connection.stream.may_have_more();
                let bytes = &self.shared_buffer[..buffered_bytes];
                service.link_input(self.clock.now(), host, link, connection.handle, bytes);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => {
                connection.may_have_input = false;
                connection.is_ended = error.kind() != io::ErrorKind::WouldBlock;
            }
        }
    }
}

/// The request readers of connections that are here.
pub(crate) fn readers<'a, L>(
    connections: &'a [Option<Box<Connection<L>>>],
    handles: &'a [Handle],
) -> impl Iterator<Item = (Handle, &'a RequestReader)> {
    let connection = |handle: &Handle| connections.get(handle.0 as usize)?.as_deref();
    handles.iter().filter_map(connection).map(|connection| (connection.handle, &connection.reader))
}

/// Runs the requests that have arrived, as long as the client's share of the turn allows it.
fn run_requests<S: ClientService>(
    service: &mut S,
    host: &mut S::Host,
    shares: &Shares,
    connection: &mut Connection<S::Link>,
) {
    let handle = connection.handle;

    let session = service.core().clients.session(handle);
    let is_new = session.is_some_and(|session| session.traffic.commands < GREETING_COMMANDS);
    if is_new && let Some(secret) = connection.stream.secret() {
        service.core_mut().admit_node(handle, secret);
    }
    let mut limits = service.core().input_limits(handle);
    let mut slice = shares.slice(host.stopwatch_us());
    let now = slice.began;
    // The connection of this client can become pending too.
    let earlier_pending = service.core().clients.pending_count() + 1;
    service.requests_begin(now, host, handle);
    connection.may_have_requests = true;
    let mut count = 0;
    for number in 0_usize.. {
        // For a single request, prefetching has no benefit.
        if number % S::PREFETCHED_REQUESTS == 1 && !connection.reader.is_idle() {
            service.prefetch(handle, &mut connection.reader);
        }
        let status = match &connection.reader.next(&limits) {
            Ok(Some(request)) if service.core_mut().refuse_web_request(now, host, handle, request) => break,
            Ok(Some(request)) => {
                count = number + 1;
                watched(&connection.stream, request, || service.execute(now, host, handle, *request))
            }
            Ok(None) => {
                connection.may_have_requests = false;
                break;
            }
            &Err(error) => {
                if error == ProtocolError::BufferLimit {
                    service.core().log_input_limit(now, host, handle);
                }
                service.protocol_error(handle, error);
                break;
            }
        };
        match status {
            RequestStatus::Done if limits.authenticated && !is_new => {}
            RequestStatus::Done => limits = service.core().input_limits(handle),
            RequestStatus::Blocked => break,
            RequestStatus::Deferred => {
                service.request_deferred(now, handle, &connection.reader);
                connection.reader.put_back();
                break;
            }
        }
        match service.request_ended_us() {
            Some(ended_us) => slice.now_us = ended_us,
            // Another reading of the stopwatch would cost too much for each request.
            None if number % UNTIMED_REQUESTS == UNTIMED_REQUESTS - 1 => slice.now_us = host.stopwatch_us(),
            None => {}
        }
        if slice.is_over(|| service.core().clients.pending_count().saturating_sub(earlier_pending)) {
            connection.may_have_requests = !connection.reader.is_idle();
            connection.is_greedy |= connection.may_have_requests;
            break;
        }
    }
    service.requests_end(host);
    service.core_mut().requests_ran(handle, count, connection.thread_number());
}
