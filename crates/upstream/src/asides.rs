//! Connections on which the owner itself talks to any server, also to one outside the pool.
//!
//! They begin with the usual greeting. Afterwards, each reply or message becomes an [`Event::Aside`]. The
//! owner sets its own time limits, and a failure does not count against a server of the pool.

use crate::layout::Address;
use crate::links::link::LinkId;
use crate::links::{LinkKind, Purpose};
use crate::upstream::{Event, Upstream};
use shoal_server_core::ClientCore;

impl Upstream {
    /// Begins a connection. It ends with [`Event::AsideEnded`].
    pub fn open_aside(&mut self, address: Address) -> LinkId {
        let index = self.unused_link();
        self.links[index].kind = LinkKind::default();
        self.links[index].purpose = Purpose::Aside;
        let link = self.links[index].begin_attempt(index);
        self.events.push_back(Event::Connect { link, address });
        link
    }

    /// Sends encoded requests, as soon as the connection is prepared.
    pub fn send_aside(&mut self, core: &mut ClientCore, link: LinkId, requests: &[u8]) {
        if let Some(index) = self.index_of(link) {
            self.send_stream(core, index, |output| output.extend(requests));
        }
    }

    pub fn close_aside(&mut self, core: &mut ClientCore, link: LinkId) {
        if let Some(index) = self.index_of(link) {
            self.drop_link(core, index);
        }
    }
}
