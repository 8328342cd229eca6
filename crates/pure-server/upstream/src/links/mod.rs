//! The table of connections to servers. A connection is named by the index of its entry, which is used again.

mod lanes;
mod link;

pub(crate) use lanes::Lanes;
pub use link::LinkId;
pub(crate) use link::{Link, LinkKind, Purpose};

use crate::expected::Expected;
use shoal_server_core::Handle;
use std::collections::VecDeque;
use std::ops::{Index, IndexMut, Range};

/// The maximum number of connections to a server that wait for the next transaction. Further ones are closed.
const SPARE_LINKS_MAX: usize = 16;

/// The entries of the shared connections to one server, by their kind.
type SharedLinks = Vec<(LinkKind, Box<[usize]>)>;

#[derive(Debug)]
pub(crate) struct Links {
    entries: Vec<Link>,
    /// By the indexes of the servers.
    shared: Vec<SharedLinks>,
    lanes: Lanes,
}

/// What a connection leaves behind.
#[derive(Debug)]
pub(crate) struct Closed {
    pub server: Option<usize>,
    pub purpose: Purpose,
    pub owner: Option<Handle>,
    pub unanswered: VecDeque<Expected>,
}

impl Links {
    pub fn new(has_lanes: bool) -> Self {
        Self { entries: Vec::new(), shared: Vec::new(), lanes: Lanes::new(has_lanes) }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Link> {
        self.entries.iter()
    }

    pub fn indexes(&self) -> Range<usize> {
        0..self.entries.len()
    }

    /// The entry of a connection, or `None` if it was given up.
    #[inline]
    pub fn index_of(&self, link: LinkId) -> Option<usize> {
        self.entries.get(link.index()).is_some_and(|entry| entry.is_current(link)).then_some(link.index())
    }

    #[inline]
    pub fn lanes(&self) -> Lanes {
        self.lanes
    }

    /// The entries of the shared connections of this kind to a server. If there are none, it gets `count`.
    #[inline]
    pub fn shared(&mut self, server: usize, kind: LinkKind, count: u32) -> &[usize] {
        let known = self.shared.get(server).and_then(|all| all.iter().position(|(other, _)| *other == kind));
        let position = known.unwrap_or_else(|| self.add_shared(server, kind, count));
        &self.shared[server][position].1
    }

    /// An entry for a connection that is not shared. A spare connection is used again.
    pub fn take(
        &mut self,
        server: Option<usize>,
        kind: LinkKind,
        purpose: Purpose,
        owner: Option<Handle>,
    ) -> usize {
        let may_reuse = matches!(purpose, Purpose::Own | Purpose::Feed);
        let fits =
            |link: &Link| may_reuse && link.server() == server && link.kind() == kind && link.is_spare();
        let index = self.entries.iter().position(fits).unwrap_or_else(|| self.unused_entry());
        self.entries[index].assign(server, kind, purpose, owner);
        index
    }

    /// Retires a spare connection if its server has enough others.
    #[inline]
    pub fn limit_spares(&mut self, index: usize) {
        let link = &self.entries[index];
        let is_alike = |other: &&Link| other.is_spare() && other.server() == link.server();
        if link.is_spare() && self.entries.iter().filter(is_alike).count() > SPARE_LINKS_MAX {
            self.entries[index].retire();
        }
    }

    /// A server has left the pool, and its connections are retired. Another server may get its index.
    pub fn forget_server(&mut self, server: usize) {
        self.shared.get_mut(server).into_iter().for_each(Vec::clear);
    }

    pub fn retire_all(&mut self) {
        self.entries.iter_mut().for_each(Link::retire);
        self.shared.clear();
    }

    /// Keeps the begin of an incomplete reply.
    #[inline]
    pub fn end_input(&mut self, index: usize, partial: Vec<u8>) {
        if self.entries[index].end_input(partial, self.lanes) {
            self.review_lanes();
        }
    }

    /// Forgets the state of a closed connection. Only a shared one keeps its entry.
    pub fn reset(&mut self, index: usize) -> Closed {
        let link = &mut self.entries[index];
        let mut closed = Closed {
            server: link.server(),
            purpose: link.purpose(),
            owner: link.owner(),
            unanswered: VecDeque::new(),
        };
        let was_clogged = link.is_clogged();
        let kept_server = if closed.purpose == Purpose::Shared { closed.server } else { None };
        closed.unanswered = link.reset(kept_server);
        if was_clogged {
            self.review_lanes();
        }
        closed
    }

    /// Returns the position of the new connections among those of the server.
    #[cold]
    fn add_shared(&mut self, server: usize, kind: LinkKind, count: u32) -> usize {
        let links = (0..count).map(|_| self.take(Some(server), kind, Purpose::Shared, None)).collect();
        if self.shared.len() <= server {
            self.shared.resize_with(server + 1, Vec::new);
        }
        self.shared[server].push((kind, links));
        self.shared[server].len() - 1
    }

    fn unused_entry(&mut self) -> usize {
        let unused = self.entries.iter().position(|link| link.server().is_none() && link.is_closed());
        unused.unwrap_or_else(|| {
            self.entries.push(Link::default());
            self.entries.len() - 1
        })
    }

    #[cold]
    fn review_lanes(&mut self) {
        self.lanes
            .review(|lane| self.entries.iter().any(|link| link.is_clogged() && link.kind().lane == lane));
    }
}

impl Index<usize> for Links {
    type Output = Link;

    #[inline]
    fn index(&self, index: usize) -> &Link {
        &self.entries[index]
    }
}

impl IndexMut<usize> for Links {
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut Link {
        &mut self.entries[index]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: LinkKind = LinkKind { database: 0, is_resp3: false, lane: 0 };

    #[test]
    fn each_kind_has_its_own_shared_connections_until_the_server_leaves() {
        let mut links = Links::new(false);
        assert_eq!(links.shared(1, KIND, 2), [0, 1]);
        assert_eq!(links.shared(1, LinkKind { database: 3, ..KIND }, 2), [2, 3]);
        assert_eq!(links.shared(1, KIND, 2), [0, 1]);
        links[0].begin_attempt(0);
        links.retire_all();
        assert_eq!(links.shared(1, KIND, 2), [1, 2], "the open connection still brings its replies");
    }

    #[test]
    fn an_entry_that_was_spare_serves_its_new_purpose() {
        let mut links = Links::new(false);
        let index = links.take(Some(0), KIND, Purpose::Own, None);
        links.retire_all();
        assert_eq!(links.shared(0, KIND, 1), [index]);
        assert_eq!(links[index].purpose(), Purpose::Shared);
    }

    #[test]
    fn only_a_shared_connection_keeps_its_entry() {
        let mut links = Links::new(false);
        let shared = links.shared(0, KIND, 1)[0];
        let own = links.take(Some(0), KIND, Purpose::Own, Some(Handle(7)));
        let id = links[own].begin_attempt(own);
        assert_eq!(links.index_of(id), Some(own));
        assert_eq!([shared, own].map(|index| links.reset(index).owner), [None, Some(Handle(7))]);
        assert_eq!([shared, own].map(|index| links[index].server()), [Some(0), None]);
        assert_eq!(links.index_of(id), None);
    }

    #[test]
    fn spare_connections_are_used_again_and_limited() {
        let mut links = Links::new(false);
        let take = |links: &mut Links| links.take(Some(0), KIND, Purpose::Own, Some(Handle(0)));
        let taken: Vec<usize> = (0..=SPARE_LINKS_MAX).map(|_| take(&mut links)).collect();
        for index in taken {
            assert!(links[index].free());
            links.limit_spares(index);
        }
        assert_eq!(links.iter().filter(|link| link.server().is_some()).count(), SPARE_LINKS_MAX);
        assert_eq!(take(&mut links), 0);
    }
}
