//! Keeps the requests on one connection in their order while a server refuses some of them.
//!
//! ```text
//!  requests:  SET a   SET b      SET c      READWRITE   SET b   SET c
//!  replies:   -MOVED  !STOPPED   !STOPPED   +OK         +OK     +OK
//! ```
//!
//! After `CLIENT CAPA order`, a node of Shoal stops a connection with each refusal that its client will
//! repeat. So no later request passes the refused one. READWRITE lets the connection continue. Requests
//! behind that word could pass again, so each client first gets its open replies.

use crate::encoded::encoded_words;
use crate::expected::Task;
use crate::links::Purpose;
use crate::questions::ask;
use crate::state::State;
use shoal_server_core::ClientCore;
use shoal_state_machine::Now;

/// The reply on a stopped connection. It is a blob error, which no script can return.
pub const STOPPED: &[u8] = b"!7\r\nSTOPPED\r\n";

/// The request that prepares a connection, if it needs one. Other servers than Shoal may refuse it.
pub(crate) fn setup_request(state: &State, link: usize) -> Option<(Vec<u8>, Task)> {
    can_stop(state, link).then(|| (encoded_words(&["CLIENT", "CAPA", "order"]), Task::Ignored))
}

/// Must follow each reply that is a redirection.
pub(crate) fn resume(state: &mut State, core: &mut ClientCore, now: Now, link: usize) {
    let is_resumed = state.link(link).requests().back().is_some_and(|last| last.task == Task::Resume);
    if can_stop(state, link) && !is_resumed {
        state.record_resumption();
        ask(state, core, now, link, Task::Resume, b"*1\r\n$9\r\nREADWRITE\r\n");
    }
}

/// The other connections carry one request of a client at a time.
fn can_stop(state: &State, link: usize) -> bool {
    state.settings().dialect.keeps_order
        && matches!(state.link(link).purpose(), Purpose::Shared | Purpose::Private)
}
