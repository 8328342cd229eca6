//! The connections of the coordinator. One for each node is shared by the spans that never wait, so their
//! messages leave together. Each other one belongs to one job, watch or recovery at a time, and is then used
//! again.

use super::myself;
use super::own_links::OwnLinks;
use crate::forwarding::address_of;
use crate::requests::{encoded, login};
use crate::surroundings::{Action, Below};
use shoal_protocol::scanner::ReplyScanner;
use shoal_protocol::{ErrorCode, OutputBuffer, block_bytes};
use shoal_server_core::{ClientCore, ClientKind, Close, Handle, Identity, LINK_NAME};
use shoal_spanning::{Message, Peer, SpanId, Verb};
use shoal_state_machine::Monotonic;
use shoal_store::account::Booking;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of unused connections to a node.
const SPARE_MAX: usize = 256;
/// The time after which an unused connection is closed.
const SPARE_MS: u64 = 30_000;
/// The time in which a released connection must get its last replies, and a shared one its next.
const DRAIN_MS: u64 = 1000;
/// The memory that a connection keeps for replies.
const INPUT_KEPT_BYTES: usize = 4096;
/// The time between two lines in the log about a refused login.
const NOTICE_MS: u64 = 10_000;

/// The ticket of a connection.
pub(super) type LinkId = u64;

/// The receiver of replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Job(u64),
    Batch(u64),
    Recovery(SpanId),
    /// The regular comparison of the catalogues of search.
    Catalogues,
}

/// The connection has failed, and has no further replies.
pub(super) struct Lost;

struct Link {
    peer: Peer,
    /// `None` until it is open.
    handle: Option<Handle>,
    /// It is one of [`OwnLinks`].
    is_own: bool,
    is_lost: bool,
    /// The node may have got its requests.
    was_open: bool,
    /// The requests for a connection that is not open yet, or those that leave with the next one.
    unsent: OutputBuffer,
    /// For each reply that will follow, the owner that wants it. Those of `unsent` are included.
    expected: VecDeque<Option<Owner>>,
    input: Vec<u8>,
    scanner: ReplyScanner,
    /// The owners, with the replies that they have not taken yet.
    owners: BTreeMap<Owner, VecDeque<Vec<u8>>>,
    usage: Usage,
    /// Large replies are not data, so they must cause no eviction.
    memory: Booking,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Usage {
    Alone,
    Released(Monotonic),
    /// The time is that of the last reply, or of the last request if none was open before it.
    Shared(Monotonic),
}

#[derive(Default)]
pub(super) struct Links {
    links: BTreeMap<LinkId, Link>,
    /// The released connections of each node that wait for no reply, the newest last.
    spare: BTreeMap<Peer, Vec<LinkId>>,
    /// The connection of each node that further spans can share.
    shared: BTreeMap<Peer, LinkId>,
    /// The owners with new replies or lost connections.
    news: BTreeSet<Owner>,
    /// The nodes whose shared connection has failed, or has become silent.
    doubted: BTreeSet<Peer>,
    noticed_at: Option<Monotonic>,
    own: OwnLinks,
}

impl Links {
    #[inline]
    pub fn has_news(&self) -> bool {
        !self.news.is_empty() || self.own.has_due()
    }

    pub fn own(&mut self) -> &mut OwnLinks {
        &mut self.own
    }

    /// The nodes whose other connections may have failed without a notice, since the last call.
    pub fn take_doubted(&mut self) -> BTreeSet<Peer> {
        std::mem::take(&mut self.doubted)
    }

    /// Whether the node may have got the requests on a connection.
    pub fn was_open(&self, id: LinkId) -> bool {
        self.links.get(&id).is_none_or(|link| link.was_open)
    }

    /// Takes the replies that can leave a session. Returns false if it is not that of an own connection.
    #[inline]
    pub fn take_own_output(&mut self, core: &mut ClientCore, handle: Handle) -> bool {
        let Some(id) = self.own.id_of(handle) else { return false };
        let link = self.links.get_mut(&id);
        let Some((link, session)) =
            link.zip(core.clients.session_mut(handle)).filter(|(_, session)| session.close == Close::No)
        else {
            return self.own.resume(handle);
        };
        let was_busy = !link.expected.is_empty();
        let slices = session.output.slices(usize::MAX);
        let count = slices.iter().map(|slice| slice.len()).sum();
        if slices.iter().any(|slice| link.read(slice, &mut self.news).is_err()) {
            core.close(handle, Close::Now);
            return self.own.resume(handle);
        }
        session.output.consume(count);
        self.offer_spare(id, was_busy);
        true
    }

    pub fn take_news(&mut self) -> BTreeSet<Owner> {
        std::mem::take(&mut self.news)
    }

    /// A connection for the caller alone, until [`Links::release`] or [`Links::close`].
    pub fn take(&mut self, below: &mut Below<'_>, peer: Peer) -> LinkId {
        while let Some(id) = self.spare.get_mut(&peer).and_then(Vec::pop) {
            if let Some(link) = self.links.get_mut(&id).filter(|link| !link.is_lost) {
                link.usage = Usage::Alone;
                return id;
            }
        }
        self.open(below, peer, Usage::Alone)
    }

    /// The connection that spans share. Each must call [`Links::leave`] at its end.
    pub fn join(&mut self, below: &mut Below<'_>, peer: Peer) -> LinkId {
        let is_usable = |id: &LinkId| self.links.get(id).is_some_and(|link| !link.is_lost);
        self.shared.get(&peer).copied().filter(is_usable).unwrap_or_else(|| {
            let id = self.open(below, peer, Usage::Shared(below.now.monotonic));
            self.shared.insert(peer, id);
            id
        })
    }

    /// Drops the replies of an owner, also those that will follow.
    /// Its next attempt can join the connection again.
    pub fn leave(&mut self, id: LinkId, owner: Owner) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.owners.remove(&owner);
        link.expected.iter_mut().for_each(|expected| _ = expected.take_if(|other| *other == owner));
    }

    fn open(&mut self, below: &mut Below<'_>, peer: Peer, usage: Usage) -> LinkId {
        let ticket = below.new_ticket();
        let mut link = Link {
            peer,
            handle: None,
            is_own: myself(below.base) == Some(peer),
            is_lost: false,
            was_open: false,
            unsent: OutputBuffer::new(),
            expected: VecDeque::new(),
            input: Vec::new(),
            scanner: ReplyScanner::default(),
            owners: BTreeMap::new(),
            usage,
            memory: below.keys().view_memory().book(0),
        };
        let config = below.config();
        if link.is_own {
            self.own.add(*link.handle.insert(below.base.core_mut().connect_myself(below.now)), ticket);
        } else if let Some((host, port)) =
            below.view().and_then(|view| Some(address_of(view, config, view.node_by_name(&peer.0)?)))
        {
            for words in login(config).into_iter().chain([vec![
                b"CLIENT".as_slice(),
                b"SETNAME",
                LINK_NAME.as_bytes(),
            ]]) {
                link.unsent.extend(&encoded(&words));
                link.expected.push_back(None);
            }
            below.ask(Action::ConnectSpan { ticket, host, port });
        } else {
            link.is_lost = true;
        }
        self.links.insert(ticket, link);
        ticket
    }

    /// Sends a message on the shared connection of a node, which shows whether that node has restarted.
    pub fn probe(&mut self, below: &mut Below<'_>, peer: Peer, message: &Message) {
        let id = self.join(below, peer);
        self.add(below, id, None, false, |output| message.encode(output));
        self.flush(below, id);
    }

    /// FORGET is not urgent, so it leaves for another node with the next message or tick.
    pub fn send(&mut self, below: &mut Below<'_>, id: LinkId, owner: Owner, message: &Message) {
        self.add(below, id, Some(owner), message.needs_answer(), |output| message.encode(output));
        if message.verb != Verb::Forget || self.links.get(&id).is_some_and(|link| link.is_own) {
            self.flush(below, id);
        }
    }

    /// Sends a message at once, and gives the owner its reply in any case.
    pub fn ask(&mut self, below: &mut Below<'_>, id: LinkId, owner: Owner, message: &Message) {
        self.add(below, id, Some(owner), true, |output| message.encode(output));
        self.flush(below, id);
    }

    /// Sends any command. Its reply goes to the owner if there is one.
    pub fn send_words(
        &mut self,
        below: &mut Below<'_>,
        id: LinkId,
        owner: Option<Owner>,
        words: &[impl AsRef<[u8]>],
    ) {
        self.add(below, id, owner, true, |output| output.extend(&encoded(words)));
        self.flush(below, id);
    }

    /// The next reply that the owner wants, if it has arrived.
    pub fn receive(&mut self, id: LinkId, owner: Owner) -> Result<Option<Vec<u8>>, Lost> {
        let link = self.links.get_mut(&id).ok_or(Lost)?;
        let reply = link.owners.get_mut(&owner).ok_or(Lost)?.pop_front();
        link.review_memory();
        if reply.is_none() && link.is_lost { Err(Lost) } else { Ok(reply) }
    }

    /// Drops the replies to all requests so far.
    pub fn ignore_replies(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.owners.values_mut().for_each(VecDeque::clear);
            link.expected.iter_mut().for_each(|owner| *owner = None);
        }
    }

    /// Lets others use a connection after its last reply.
    pub fn release(&mut self, now: Monotonic, id: LinkId) {
        self.ignore_replies(id);
        let Some(link) = self.links.get_mut(&id) else { return };
        link.owners.clear();
        link.usage = Usage::Released(now);
        // An unsent FORGET does not prevent the reuse of the connection.
        if link.expected.len() <= usize::from(!link.unsent.is_empty()) && link.handle.is_some() {
            self.spare.entry(link.peer).or_default().push(id);
        }
    }

    pub fn close(&mut self, below: &mut Below<'_>, id: LinkId) {
        let Some(link) = self.links.remove(&id) else { return };
        self.spare.get_mut(&link.peer).into_iter().for_each(|spare| spare.retain(|other| *other != id));
        self.shared.retain(|_, other| *other != id);
        match link.handle {
            Some(handle) if link.is_own => below.core_mut().close(handle, Close::Now),
            _ if link.is_lost => {}
            _ => below.ask(Action::DisconnectSpan(id)),
        }
    }

    /// Sends what has waited, and closes the connections that are not needed.
    pub fn tick(&mut self, below: &mut Below<'_>) {
        let now = below.now.monotonic;
        for id in self.links.keys().copied().collect::<Vec<_>>() {
            let Some(link) = self.links.get_mut(&id) else { continue };
            link.unsent.shrink();
            link.review_memory();
            let limit_ms = if link.expected.is_empty() { SPARE_MS } else { DRAIN_MS };
            let is_useless = match link.usage {
                Usage::Alone => continue,
                Usage::Released(at) => {
                    let is_surplus = link.expected.is_empty()
                        && self.spare.get(&link.peer).is_some_and(|spare| spare.len() > SPARE_MAX);
                    link.is_lost || is_surplus || now.ms_since(at) > limit_ms
                }
                Usage::Shared(at) => {
                    let is_silent = !link.is_own && now.ms_since(at) > limit_ms;
                    if (link.is_lost || is_silent) && self.shared.get(&link.peer) == Some(&id) {
                        self.shared.remove(&link.peer);
                        self.doubted.insert(link.peer);
                    }
                    link.owners.is_empty() && self.shared.get(&link.peer) != Some(&id)
                }
            };
            if is_useless { self.close(below, id) } else { self.flush(below, id) }
        }
    }

    pub fn opened(&mut self, below: &mut Below<'_>, id: LinkId, identity: Identity) -> Option<Handle> {
        let link = self.links.get_mut(&id)?;
        let mut session = below.base.core_mut().new_session(below.now, identity);
        session.kind = ClientKind::Server;
        session.is_authenticated = true;
        link.was_open = true;
        let handle = *link.handle.insert(below.core_mut().clients.insert(session));
        self.flush(below, id);
        Some(handle)
    }

    pub fn input(&mut self, below: &mut Below<'_>, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.links.get_mut(&id).filter(|link| !link.is_lost) else { return };
        let was_busy = !link.expected.is_empty();
        if let Usage::Shared(heard_at) = &mut link.usage {
            *heard_at = below.now.monotonic;
        }
        if let Err(problem) = link.read(bytes, &mut self.news) {
            let now = below.now.monotonic;
            if self.noticed_at.is_none_or(|at| now.ms_since(at) > NOTICE_MS) {
                self.noticed_at = Some(now);
                let node = String::from_utf8_lossy(&link.peer.0);
                below.warn(&format!("Transactions across shards cannot use the node {node}. {problem}"));
            }
            below.ask(Action::DisconnectSpan(id));
            return self.lose(id);
        }
        self.offer_spare(id, was_busy);
    }

    /// A released connection can be used again after its last reply.
    fn offer_spare(&mut self, id: LinkId, was_busy: bool) {
        let Some(link) = self.links.get(&id) else { return };
        if was_busy && link.expected.is_empty() && matches!(link.usage, Usage::Released(_)) {
            let spare = self.spare.entry(link.peer).or_default();
            spare.retain(|other| *other != id);
            spare.push(id);
        }
    }

    pub fn ended(&mut self, handle: Handle) {
        self.own.remove(handle);
        let id = self.links.iter().find(|(_, link)| link.handle == Some(handle)).map(|(id, _)| *id);
        id.into_iter().for_each(|id| self.lose(id));
    }

    pub fn lose(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.is_lost = true;
            link.handle = None;
            self.doubted.extend(matches!(link.usage, Usage::Shared(_)).then_some(link.peer));
            self.news.extend(link.owners.keys());
        }
    }

    fn add(
        &mut self,
        below: &Below<'_>,
        id: LinkId,
        owner: Option<Owner>,
        is_wanted: bool,
        write: impl FnOnce(&mut OutputBuffer),
    ) {
        let Some(link) = self.links.get_mut(&id) else { return };
        match &mut link.usage {
            Usage::Shared(at) if link.expected.is_empty() => *at = below.now.monotonic,
            Usage::Shared(_) => {}
            _ => link.owners.retain(|other, _| owner.is_none_or(|owner| owner == *other)),
        }
        write(&mut link.unsent);
        link.expected.push_back(if is_wanted { owner } else { None });
        if let Some(owner) = owner {
            link.owners.entry(owner).or_default();
            self.news.extend(link.is_lost.then_some(owner));
        }
    }

    fn flush(&mut self, below: &mut Below<'_>, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id).filter(|link| !link.unsent.is_empty())
            && let Some(handle) = link.handle
        {
            if link.is_own {
                return self.own.send(handle, &mut link.unsent);
            }
            below.session_mut(handle).into_iter().for_each(|session| session.output.append(&mut link.unsent));
            below.core_mut().clients.mark_pending(handle);
        }
    }
}

impl Link {
    /// Ends the claim after the last reply has left.
    fn review_memory(&mut self) {
        if !self.memory.is_empty() && self.input.is_empty() && self.owners.values().all(VecDeque::is_empty) {
            self.memory = self.memory.account().book(0);
        }
    }

    /// Takes received bytes. The error is the reason why the connection is useless.
    fn read(&mut self, bytes: &[u8], news: &mut BTreeSet<Owner>) -> Result<(), &'static str> {
        const NOT_REDIS: &str = "It does not speak the protocol of Redis.";
        self.input.extend_from_slice(bytes);
        if self.input.len() > INPUT_KEPT_BYTES {
            self.memory.raise_to(block_bytes(self.input.capacity()));
        }
        let mut start = 0;
        while let Some(length) = self.scanner.end(&self.input[start..]).map_err(|_| NOT_REDIS)? {
            let reply = &self.input[start..start + length];
            if matches!(ErrorCode::of_reply(reply), Some(ErrorCode::NoAuth | ErrorCode::NoPerm)) {
                return Err(
                    "It refuses the login. Set cluster-secret, or primaryauth for a user with all permissions.",
                );
            }
            if let Some(owner) = self.expected.pop_front().ok_or(NOT_REDIS)?
                && let Some(replies) = self.owners.get_mut(&owner)
            {
                replies.push_back(reply.to_vec());
                news.insert(owner);
            }
            start += length;
        }
        self.input.drain(..start);
        if self.input.is_empty() {
            self.input.shrink_to(INPUT_KEPT_BYTES);
        }
        Ok(())
    }
}
