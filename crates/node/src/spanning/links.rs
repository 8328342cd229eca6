//! The connections of the coordinator. Each belongs to one job, watch or recovery at a time, and is then used again.

use crate::base::Below;
use crate::change_log::encoded;
use crate::cluster::{address_of, login};
use crate::host::Action;
use shoal_protocol::scanner::ReplyScanner;
use shoal_server_core::{ClientKind, Handle, Identity, LINK_NAME};
use shoal_spanning::{Message, Peer, SpanId, Verb};
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of unused connections to a node.
const SPARE_MAX: usize = 256;
/// The time after which an unused connection is closed.
const SPARE_MS: u64 = 30_000;
/// The time in which a released connection must get its last replies.
const DRAIN_MS: u64 = 1000;
/// The time between two lines in the log about a refused login.
const NOTICE_MS: u64 = 10_000;

/// The ticket of a connection.
pub(super) type LinkId = u64;

/// The receiver of replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Job(u64),
    Recovery(SpanId),
}

/// The connection has failed, and has no further replies.
pub(super) struct Lost;

struct Link {
    peer: Peer,
    /// `None` until it is open.
    handle: Option<Handle>,
    is_lost: bool,
    /// The requests for a connection that is not open yet, or those that leave with the next one.
    unsent: Vec<u8>,
    /// For each reply that will follow, whether the owner wants it. Those of `unsent` are included.
    expected: VecDeque<bool>,
    input: Vec<u8>,
    scanner: ReplyScanner,
    replies: VecDeque<Vec<u8>>,
    owner: Option<Owner>,
    released_at: Option<Monotonic>,
}

#[derive(Default)]
pub(super) struct Links {
    links: BTreeMap<LinkId, Link>,
    /// The released connections of each node that wait for no reply, the newest last.
    spare: BTreeMap<Peer, Vec<LinkId>>,
    /// The owners with new replies or lost connections.
    news: BTreeSet<Owner>,
    noticed_at: Option<Monotonic>,
}

impl Links {
    #[inline]
    pub fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    pub fn take_news(&mut self) -> BTreeSet<Owner> {
        std::mem::take(&mut self.news)
    }

    /// A connection for the caller alone, until [`Links::release`] or [`Links::close`].
    pub fn take(&mut self, below: &mut Below<'_>, peer: Peer) -> LinkId {
        while let Some(id) = self.spare.get_mut(&peer).and_then(Vec::pop) {
            if let Some(link) = self.links.get_mut(&id).filter(|link| !link.is_lost) {
                link.released_at = None;
                return id;
            }
        }
        let ticket = below.new_ticket();
        let config = &below.core.config;
        let address =
            below.view().and_then(|view| Some(address_of(view, config, view.node_by_name(&peer.0)?)));
        let greeting =
            login(config).into_iter().chain([vec![b"CLIENT".as_slice(), b"SETNAME", LINK_NAME.as_bytes()]]);
        let greeting: Vec<Vec<u8>> = greeting.map(|words: Vec<&[u8]>| encoded(&words)).collect();
        let link = Link {
            peer,
            handle: None,
            is_lost: address.is_none(),
            unsent: greeting.concat(),
            expected: vec![false; greeting.len()].into(),
            input: Vec::new(),
            scanner: ReplyScanner::default(),
            replies: VecDeque::new(),
            owner: None,
            released_at: None,
        };
        self.links.insert(ticket, link);
        if let Some((host, port)) = address {
            below.ask(Action::ConnectSpan { ticket, host, port });
        }
        ticket
    }

    /// FORGET is not urgent, so it leaves with the next message or tick.
    pub fn send(&mut self, below: &mut Below<'_>, id: LinkId, owner: Owner, message: &Message) {
        self.add(id, owner, message.needs_answer(), |bytes| message.encode(bytes));
        if message.verb != Verb::Forget {
            self.flush(below, id);
        }
    }

    /// Sends a message at once, and gives the owner its reply in any case.
    pub fn ask(&mut self, below: &mut Below<'_>, id: LinkId, owner: Owner, message: &Message) {
        self.add(id, owner, true, |bytes| message.encode(bytes));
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
        if let Some(link) = self.links.get_mut(&id) {
            link.unsent.extend(encoded(words));
            link.expected.push_back(owner.is_some());
            link.owner = owner.or(link.owner);
            self.news.extend(owner.filter(|_| link.is_lost));
        }
        self.flush(below, id);
    }

    /// The next reply that the owner wants, if it has arrived.
    pub fn receive(&mut self, id: LinkId, owner: Owner) -> Result<Option<Vec<u8>>, Lost> {
        let link = self.links.get_mut(&id).filter(|link| link.owner == Some(owner)).ok_or(Lost)?;
        match link.replies.pop_front() {
            None if link.is_lost => Err(Lost),
            reply => Ok(reply),
        }
    }

    /// Drops the replies to all requests so far.
    pub fn ignore_replies(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.replies.clear();
            link.expected.iter_mut().for_each(|is_wanted| *is_wanted = false);
        }
    }

    /// Lets others use a connection after its last reply.
    pub fn release(&mut self, now: Monotonic, id: LinkId) {
        self.ignore_replies(id);
        let Some(link) = self.links.get_mut(&id) else { return };
        link.owner = None;
        link.released_at = Some(now);
        // FORGET does not keep it from being used.
        if link.expected.len() <= usize::from(!link.unsent.is_empty()) && link.handle.is_some() {
            self.spare.entry(link.peer).or_default().push(id);
        }
    }

    pub fn close(&mut self, below: &mut Below<'_>, id: LinkId) {
        let Some(link) = self.links.remove(&id) else { return };
        self.spare.get_mut(&link.peer).into_iter().for_each(|spare| spare.retain(|other| *other != id));
        if !link.is_lost {
            below.ask(Action::DisconnectSpan(id));
        }
    }

    /// Sends what has waited, and closes the connections that are not needed.
    pub fn tick(&mut self, below: &mut Below<'_>) {
        let now = below.now.monotonic;
        let released =
            self.links.iter().filter_map(|(id, link)| Some((*id, now.ms_since(link.released_at?))));
        for (id, unused_ms) in released.collect::<Vec<_>>() {
            let link = &self.links[&id];
            let limit_ms = if link.expected.is_empty() { SPARE_MS } else { DRAIN_MS };
            let is_surplus = link.expected.is_empty()
                && self.spare.get(&link.peer).is_some_and(|spare| spare.len() > SPARE_MAX);
            if link.is_lost || is_surplus || unused_ms > limit_ms {
                self.close(below, id);
            } else {
                self.flush(below, id);
            }
        }
    }

    pub fn opened(&mut self, below: &mut Below<'_>, id: LinkId, identity: Identity) -> Option<Handle> {
        let link = self.links.get_mut(&id)?;
        let mut session = below.base.core.new_session(below.now, identity);
        session.kind = ClientKind::Server;
        session.is_authenticated = true;
        let handle = *link.handle.insert(below.core.clients.insert(session));
        self.flush(below, id);
        Some(handle)
    }

    pub fn input(&mut self, below: &mut Below<'_>, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.links.get_mut(&id).filter(|link| !link.is_lost) else { return };
        let was_busy = !link.expected.is_empty();
        if let Err(problem) = link.read(bytes) {
            let now = below.now.monotonic;
            if self.noticed_at.is_none_or(|at| now.ms_since(at) > NOTICE_MS) {
                self.noticed_at = Some(now);
                let node = String::from_utf8_lossy(&link.peer.0);
                below.warn(&format!("Transactions across shards cannot use the node {node}. {problem}"));
            }
            below.ask(Action::DisconnectSpan(id));
            return self.lose(id);
        }
        self.news.extend(link.owner.filter(|_| !link.replies.is_empty()));
        if was_busy && link.expected.is_empty() && link.released_at.is_some() {
            let spare = self.spare.entry(link.peer).or_default();
            spare.retain(|other| *other != id);
            spare.push(id);
        }
    }

    pub fn ended(&mut self, handle: Handle) {
        let id = self.links.iter().find(|(_, link)| link.handle == Some(handle)).map(|(id, _)| *id);
        id.into_iter().for_each(|id| self.lose(id));
    }

    pub fn lose(&mut self, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.is_lost = true;
            link.handle = None;
            self.news.extend(link.owner);
        }
    }

    fn add(&mut self, id: LinkId, owner: Owner, is_wanted: bool, write: impl FnOnce(&mut Vec<u8>)) {
        if let Some(link) = self.links.get_mut(&id) {
            write(&mut link.unsent);
            link.expected.push_back(is_wanted);
            link.owner = Some(owner);
            self.news.extend(link.is_lost.then_some(owner));
        }
    }

    fn flush(&mut self, below: &mut Below<'_>, id: LinkId) {
        if let Some(link) = self.links.get_mut(&id).filter(|link| !link.unsent.is_empty())
            && let Some(handle) = link.handle
        {
            below.write_to(handle, &mut None, &std::mem::take(&mut link.unsent));
        }
    }
}

impl Link {
    /// Takes received bytes. The error is the reason why the connection is useless.
    fn read(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        const NOT_REDIS: &str = "It does not speak the protocol of Redis.";
        self.input.extend_from_slice(bytes);
        let mut start = 0;
        while let Some(length) = self.scanner.end(&self.input[start..]).map_err(|_| NOT_REDIS)? {
            let reply = &self.input[start..start + length];
            if reply.starts_with(b"-NOAUTH ") || reply.starts_with(b"-NOPERM ") {
                return Err(
                    "It refuses the login. Set cluster-secret, or primaryauth for a user with all rights.",
                );
            }
            if self.expected.pop_front().ok_or(NOT_REDIS)? {
                self.replies.push_back(reply.to_vec());
            }
            start += length;
        }
        if start > 0 {
            self.input = self.input.split_off(start);
        }
        Ok(())
    }
}
