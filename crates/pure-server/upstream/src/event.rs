//! The work that an upstream leaves to its owner.

use crate::expected::Expected;
use crate::layout::Address;
use crate::links::LinkId;
use shoal_server_core::Handle;
use shoal_state_machine::Monotonic;

/// Work for the owner. The call that causes an event limits their number, because the owner takes them after
/// each input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Connect {
        link: LinkId,
        address: Address,
    },
    /// Close a connection, also if it is not open yet.
    Disconnect(LinkId),
    /// A connection that only this client used has ended, and the client did not ask for it.
    LinkLost {
        client: Handle,
        link: usize,
    },
    /// A server has failed or has changed its role, so a new view is due.
    ViewInDoubt,
    /// The connection of [`crate::Upstream::choose_source`] has failed at this time.
    SourceFailed(Monotonic),
    /// The owner must run a request itself.
    Handover(Box<Handover>),
    /// The reply to the request of [`crate::RelayContext::check_watch`].
    WatchChecked {
        client: Handle,
        reply: Vec<u8>,
    },
    /// A reply or a message has arrived on a connection of [`crate::Upstream::open_aside`].
    Aside {
        link: LinkId,
        frame: Vec<u8>,
    },
    /// Unless the connection `was_ready`, its server has got none of the requests.
    AsideEnded {
        link: LinkId,
        was_ready: bool,
    },
    /// A client loses its connection instead of getting this error (`outages.rs`).
    HungUp(String),
    /// A line for the log.
    Notice(String),
}

/// A request whose reply the owner must give to [`crate::Upstream::answer`].
/// Later requests of the client wait for that.
#[derive(Clone, Debug)]
pub struct Handover {
    pub client: Handle,
    pub expected: Expected,
    /// The encoded commands. MULTI, RESTRICT and EXEC among them have no meaning.
    pub requests: Vec<u8>,
    /// The client expects the reply of EXEC.
    pub is_transaction: bool,
    /// The server did not know a script.
    pub lacks_script: bool,
}

/// A client has at most one handover at a time.
impl PartialEq for Handover {
    fn eq(&self, other: &Self) -> bool {
        self.client == other.client
    }
}

impl Eq for Handover {}

impl Handover {
    pub(crate) fn of_transaction(client: Handle, expected: Expected, requests: Vec<u8>) -> Self {
        Self { client, expected, requests, is_transaction: true, lacks_script: false }
    }
}
