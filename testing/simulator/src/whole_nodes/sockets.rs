//! The connections of a node or a Sentinel, wired as in `crates/shells/event-loop`.

use super::executor::NodeHost;
use super::heap::outside;
use super::network::{Actor, Packet, Socket, node_at};
use super::ordering::VISITORS;
use super::outages;
use super::pipelines::PIPELINES;
use super::search::FORWARDED_SEARCHER;
use super::tellers::FIRST_ORDINARY;
use crate::addresses::address;
use shoal_node::{ClientService, Handle, NodeLink, RequestStatus};
use shoal_protocol::RequestReader;
use shoal_protocol::request::Limits;
use shoal_server_core::{Close, Identity, LinkFailure};
use std::collections::BTreeMap;

/// A program that runs on the simulated network.
pub(super) trait Wired: ClientService {
    fn host_of<H: NodeHost>(host: &mut H) -> &mut Self::Host;

    /// Returns the link if it belongs to a node. Only such links can be sabotaged.
    fn node_link(_: Self::Link) -> Option<NodeLink> {
        None
    }
}

pub(super) struct Sockets<L> {
    connections: BTreeMap<Handle, Connection<L>>,
    opening: Vec<(Socket, L)>,
    /// Idle clients that take all free places.
    crowd: Vec<Handle>,
    /// The next turn must begin at once.
    pub has_more: bool,
}

struct Connection<L> {
    socket: Socket,
    /// `None` for a client.
    link: Option<L>,
    reader: RequestReader,
    /// Bytes that have arrived while the client was waiting.
    unread: Vec<u8>,
    /// The program has resumed the client.
    is_queued: bool,
    input: Input,
    /// The system reports that the client has closed its end. It does so again after the first write to that client.
    has_hang_up: bool,
    has_written_in_vain: bool,
    /// The network has not taken all output.
    is_stalled: bool,
    /// The connection is closed at the end of the turn.
    is_ended: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    Open,
    /// The client has closed its end. Its last requests may not have run yet.
    Closed,
    /// The shell has also read the end of the input.
    Drained,
}

/// The connections and the outside world during a turn.
pub(super) struct Wiring<'a, S: Wired, H> {
    pub sockets: &'a mut Sockets<S::Link>,
    pub host: &'a mut H,
}

impl<L> Sockets<L> {
    pub fn new() -> Self {
        Self { connections: BTreeMap::new(), opening: Vec::new(), crowd: Vec::new(), has_more: false }
    }

    /// Continues with the input of a client whose command has waited.
    pub fn resume(&mut self, handle: Handle) {
        self.has_more = true;
        self.connections.entry(handle).and_modify(|connection| connection.is_queued = true);
    }
}

impl<S: Wired, H: NodeHost> Wiring<'_, S, H> {
    /// Passes all input to the program.
    pub fn receive(&mut self, program: &mut S) {
        for (socket, link) in std::mem::take(&mut self.sockets.opening) {
            self.finish_opening(program, socket, link);
        }
        for handle in self.sockets.connections.keys().copied().collect::<Vec<_>>() {
            match self.sockets.connections.get(&handle).and_then(|connection| connection.link) {
                Some(link) => self.read_link(program, handle, link),
                None => self.serve_client(program, handle),
            }
        }
    }

    /// Sends all output, closes connections, and accepts new ones.
    pub fn send(&mut self, program: &mut S) {
        if self.host.files().has_aborted() {
            return;
        }
        let mut pending = Vec::new();
        ClientService::take_pending(program, &mut pending);
        let stalled = self.sockets.connections.iter().filter(|(_, connection)| connection.is_stalled);
        pending.extend(stalled.map(|(&handle, _)| handle));
        pending.retain(|&handle| self.write(program, handle));
        let ended = self.sockets.connections.iter().filter(|(_, connection)| connection.is_ended);
        pending.extend(ended.map(|(&handle, _)| handle));
        pending.into_iter().for_each(|handle| self.close(program, handle));
        self.adjust_crowd(program);
        while let Some(socket) = self.host.accept() {
            let identity = self.identity(socket);
            match program.core_mut().connect(self.host.now(), identity) {
                Ok(handle) => self.add(handle, socket, None),
                Err(_) => self.host.network().close(socket),
            }
        }
    }

    /// Closes links that the program has already forgotten, so it is not told.
    ///
    /// A real attempt can succeed in the turn in which the node gives it up. So on a slow route, a node still
    /// gets the result of its attempt.
    pub fn drop_links(&mut self, is_dropped: impl Fn(S::Link) -> bool) {
        let node = self.host.node();
        let has_route = self.host.network().routes.contains_key(&node);
        let is_cancelled = |link| is_dropped(link) && !(has_route && S::node_link(link).is_some());
        let Sockets { connections, opening, .. } = &mut *self.sockets;
        let open = connections.extract_if(.., |_, connection| connection.link.is_some_and(&is_dropped));
        let opening = opening.extract_if(.., |(_, link)| is_cancelled(*link)).map(|(socket, _)| socket);
        for socket in open.map(|(_, connection)| connection.socket).chain(opening) {
            self.host.network().close(socket);
        }
    }

    pub fn open(&mut self, link: S::Link, address: &str) {
        let socket = self.host.connect(node_at(address).unwrap_or(usize::MAX));
        self.sockets.opening.extend(socket.map(|socket| (socket, link)));
    }

    fn adjust_crowd(&mut self, program: &mut S) {
        let now = self.host.now();
        if !self.host.is_crowded() {
            for handle in self.sockets.crowd.drain(..) {
                ClientService::disconnected(program, now, S::host_of(self.host), handle);
            }
            return;
        }

        while let Ok(handle) = program.core_mut().connect(now, Identity::default()) {
            if !program
                .core()
                .clients
                .session(handle)
                .is_some_and(|session| session.admission().allows_all_commands())
            {
                return ClientService::disconnected(program, now, S::host_of(self.host), handle);
            }
            self.sockets.crowd.push(handle);
        }
    }

    fn identity(&mut self, socket: Socket) -> Identity {
        let host = match self.host.network().peer_of(socket) {
            Actor::Executor(node) => address(node),
            _ => "10.0.1.1".into(),
        };
        let peer = self.host.network().peer_of(socket);
        let is_forwarded = |index| {
            [VISITORS, FORWARDED_SEARCHER].contains(&index)
                || (PIPELINES.start..FIRST_ORDINARY).contains(&index)
        };
        let forwards = matches!(peer, Actor::Client(index) if is_forwarded(index));
        let local_address = format!("{}:{}", address(self.host.node()), if forwards { 7379 } else { 6379 });
        Identity { address: format!("{host}:50000"), local_address, ..Identity::default() }
    }

    fn add(&mut self, handle: Handle, socket: Socket, link: Option<S::Link>) {
        let reader = RequestReader::new();
        let connection = Connection {
            socket,
            link,
            reader,
            unread: Vec::new(),
            is_queued: false,
            input: Input::Open,
            has_hang_up: false,
            has_written_in_vain: false,
            is_stalled: false,
            is_ended: false,
        };
        if let Some(forgotten) = self.sockets.connections.insert(handle, connection) {
            self.host.network().close(forgotten.socket);
        }
        self.sockets.has_more = true;
    }

    fn finish_opening(&mut self, program: &mut S, socket: Socket, link: S::Link) {
        let now = self.host.now();
        match self.host.network().receive(socket) {
            None => return self.sockets.opening.push((socket, link)),
            Some(Packet::Closed { is_refused }) => {
                let reason =
                    if is_refused { "Connection refused" } else { "Connection timed out" }.to_owned();
                program.link_failed(
                    now,
                    S::host_of(self.host),
                    link,
                    &LinkFailure::of_network(&reason, is_refused),
                );
            }
            Some(_) => {
                let identity = self.identity(socket);
                if let Some(handle) = program.link_opened(now, S::host_of(self.host), link, identity) {
                    if let Some(NodeLink::SnapshotChannel(_)) = S::node_link(link) {
                        self.host.count("dual syncs");
                    }
                    return self.add(handle, socket, Some(link));
                }
                self.host.count("given up attempts");
            }
        }
        self.host.network().close(socket);
    }

    fn read_link(&mut self, program: &mut S, handle: Handle, link: S::Link) {
        let Some(connection) = self.sockets.connections.get_mut(&handle) else { return };
        while !connection.is_ended && program.wants_link_input(link, handle) {
            match self.host.network().receive(connection.socket) {
                None => break,
                Some(Packet::Bytes(mut bytes)) => {
                    self.host.sabotage().change_input(S::node_link(link), &mut bytes);
                    program.link_input(self.host.now(), S::host_of(self.host), link, handle, &bytes);
                }
                Some(_) => connection.is_ended = true,
            }
        }
    }

    fn serve_client(&mut self, program: &mut S, handle: Handle) {
        let Some(connection) = self.sockets.connections.get_mut(&handle) else { return };
        while connection.input == Input::Open
            && let Some(packet) = self.host.network().receive(connection.socket)
        {
            match packet {
                Packet::Bytes(bytes) => {
                    outside(|| connection.unread.extend(bytes));
                    connection.is_queued = true;
                }
                _ => (connection.input, connection.has_hang_up) = (Input::Closed, true),
            }
        }
        let is_queued = std::mem::take(&mut connection.is_queued);
        let has_hang_up = std::mem::take(&mut connection.has_hang_up);
        if connection.is_ended || !is_queued && !has_hang_up {
            return;
        }
        let is_waiting = ClientService::is_waiting(program, handle);
        if is_waiting && has_hang_up {
            // A client that waits is not read. So its unread requests end with its connection.
            connection.is_ended = !(program.see_hang_up(handle)
                || program.core().close_of(handle) == Close::AfterReply && program.input_ended(handle));
            return;
        }
        if is_queued && !is_waiting {
            self.run_requests(program, handle);
        }

        let Some(connection) = self.sockets.connections.get_mut(&handle) else { return };
        if connection.input == Input::Closed && !ClientService::is_waiting(program, handle) {
            connection.input = Input::Drained;
        }
        if connection.input == Input::Drained {
            connection.is_ended = !(program.see_hang_up(handle) || program.input_ended(handle));
        }
    }

    fn run_requests(&mut self, program: &mut S, handle: Handle) {
        let Some(connection) = self.sockets.connections.get_mut(&handle) else { return };
        let (now, bytes) = (self.host.now(), std::mem::take(&mut connection.unread));
        let reader = &mut connection.reader;
        if !bytes.is_empty() {
            reader.feed(&bytes);
            ClientService::input_arrived(
                program,
                now,
                handle,
                bytes.len(),
                reader.waiting_bytes(),
                reader.free_bytes(),
            );
        }
        program.requests_begin(now, S::host_of(self.host), handle);
        while !ClientService::is_waiting(program, handle) {
            match reader.next(&Limits::default()) {
                Ok(Some(request)) => {
                    match ClientService::execute(program, now, S::host_of(self.host), handle, request) {
                        RequestStatus::Done => continue,
                        RequestStatus::Blocked => {}
                        RequestStatus::Deferred => {
                            program.request_deferred(now, handle, reader);
                            reader.put_back();
                        }
                    }
                }
                Ok(None) => {}
                Err(error) => program.protocol_error(handle, error),
            }
            break;
        }
        program.requests_end(S::host_of(self.host));
        reader.give_back(&mut Vec::new());
        program.core_mut().input_left(handle, reader.waiting_bytes(), reader.free_bytes());
    }

    /// Sends the output of a connection. Returns true if the connection must be closed. A write to a client that has
    /// closed its end only drops the output.
    fn write(&mut self, program: &mut S, handle: Handle) -> bool {
        let Some(connection) = self.sockets.connections.get_mut(&handle) else { return false };
        if program.core().close_of(handle) == Close::Now {
            return true;
        }
        loop {
            let mut bytes = Vec::new();
            let room = self.host.network().room(connection.socket);
            connection.is_stalled = room == 0;
            for slice in ClientService::output_slices(program, handle, 64) {
                bytes.extend_from_slice(&slice[..slice.len().min(room - bytes.len())]);
            }
            if bytes.is_empty() {
                break;
            }
            outages::check(program.core(), handle, &bytes);
            ClientService::output_sent(program, handle, bytes.len());
            self.host.sabotage().change_output(connection.link.and_then(S::node_link), &mut bytes);
            self.host.network().send(connection.socket, bytes);
            if connection.input != Input::Open
                && !std::mem::replace(&mut connection.has_written_in_vain, true)
            {
                (connection.has_hang_up, self.sockets.has_more) = (true, true);
            }
        }
        let close = program.core().close_of(handle);
        close == Close::Now || close == Close::AfterReply && !ClientService::has_output(program, handle)
    }

    fn close(&mut self, program: &mut S, handle: Handle) {
        if let Some(connection) = self.sockets.connections.remove(&handle) {
            self.host.network().close(connection.socket);
            ClientService::disconnected(program, self.host.now(), S::host_of(self.host), handle);
        }
    }
}
