//! Notices a second process with the ID of a node, which a copied directory causes.
//!
//! Each header has a random number of its process. The process at the known address of a node is the
//! original. Another number from another address can also be that node after a move. So this node refuses the
//! caller, and pings the known address. If the original keeps answering, the caller is a twin. Otherwise the
//! link to the original ends, a new one fails, and the caller is admitted at its next attempt.

use crate::machine::state::State;
use crate::messages::Header;
use crate::tables::Node;
use crate::view::NodeKey;
use crate::{LinkId, LogLevel};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The original must be heard this long after the first call. Earlier messages may have left before its end.
const PROOF_MS: u64 = 500;
/// A caller waits at most this long for a connection to the known address.
const CONNECT_MS: u64 = 1000;
/// The time for which this node remembers a caller, and for which views name a twin.
const MEMORY_MS: u64 = 60_000;
/// Further callers are refused without a verdict.
const CALLERS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Twins {
    /// The first call of each process that has the ID of a running node.
    callers: BTreeMap<(NodeKey, u64), Monotonic>,
    /// A sentence about the last twin, and the time of its last call.
    last: Option<(Arc<str>, Monotonic)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Original,
    /// The known address of this node must show whether the original still runs.
    Doubtful(NodeKey),
    /// The original runs at this address.
    Twin(Arc<str>),
}

impl Twins {
    pub fn last(&self) -> Option<&Arc<str>> {
        self.last.as_ref().map(|(text, _)| text)
    }

    pub fn cron(&mut self, state: &State) {
        self.callers.retain(|_, at| state.ms_since(*at) < MEMORY_MS);
        self.last.take_if(|(_, at)| state.ms_since(*at) >= MEMORY_MS);
    }

    /// Judges the sender of a message. `peer` is the address of the socket of an accepted link.
    pub fn judge(&mut self, state: &mut State, link: LinkId, peer: &str, header: &Header) -> Verdict {
        let now = state.now();
        let myself = state.myself();
        let key = state.nodes().find(&header.sender).filter(|key| *key != myself);
        let Some((key, node)) = key.and_then(|key| Some((key, state.node_mut(key)?))) else {
            return Verdict::Original;
        };
        let is_at_known_address =
            node.link == Some(link) || *node.host == *peer && node.bus_port == header.bus_port;
        let is_heard = node.is_link_open && node.is_up() && node.data_received.is_some();
        let first_call = self.callers.get(&(key, header.process)).copied().unwrap_or(now);
        let is_awaited = link.is_accepted() && may_answer(node) && now.ms_since(first_call) < CONNECT_MS;
        if node.process == header.process || is_at_known_address || !(is_heard || is_awaited) {
            node.process = header.process;
            return Verdict::Original;
        }
        let heard_at = node.data_received;
        let original = format!("{}:{}", node.host, node.port);
        if self.callers.len() < CALLERS_MAX {
            self.callers.entry((key, header.process)).or_insert(now);
        }
        if heard_at < Some(first_call.plus_ms(PROOF_MS)) {
            return Verdict::Doubtful(key);
        }
        self.name(state, peer, header, original)
    }

    /// Logs and remembers a twin of the node at `original`.
    pub fn name(&mut self, state: &mut State, peer: &str, header: &Header, original: String) -> Verdict {
        let now = state.now();
        let caller = format!("{peer}:{}", header.port);
        let text: Arc<str> = format!(
            "A second process at {caller} has the ID of the node at {original}, and is kept out. It runs on a copy of \
             that node's directory. Stop it."
        )
        .into();
        if self.last.replace((Arc::clone(&text), now)).is_none_or(|(last, _)| last != text) {
            state.log(LogLevel::Warning, &*text);
        }
        Verdict::Twin(original.into())
    }
}

/// Whether no call to a node has failed since its last message.
/// Links to running nodes also end, as after each handshake.
fn may_answer(node: &Node) -> bool {
    let is_pending = node.link.is_some() || node.connected_at <= node.data_received;
    is_pending && node.is_up() && !node.host.is_empty()
}
