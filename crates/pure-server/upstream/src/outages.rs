//! The only rule for requests that fail because of an *outage*: their server has failed, or was not found in
//! time.
//!
//! | the client | gets |
//! |---|---|
//! | of a forwarding port | the replies to its earlier requests, and then the end of its connection |
//! | of a pool, or one that has asked for errors | an error that says whether the request has run |
//!
//! Libraries are written for a server whose failure closes their connection. They then connect again, whereas
//! an error reply can end a whole worker. So the connection also ends if the request has certainly not run.
//! No error would do for that case: redis-py retries `LOADING`, but ioredis and node-redis retry none.

use crate::event::Event;
use crate::expected::Expected;
use crate::replies::{Answer, HANG_UP};
use crate::scripts;
use crate::state::State;
use shoal_protocol::error_code::{is_outage, is_script_refusal};
use shoal_server_core::ClientCore;

/// Ends a request or a part because of an outage. `error` is the answer for a client that takes errors.
pub(crate) fn fail(state: &mut State, core: &mut ClientCore, expected: &Expected, error: Answer<'_>) {
    let closed = if closes(core, expected) { expected.to } else { None };
    let Some(to) = closed else {
        return state.answer(core, expected, error);
    };
    let (Answer::Reply(text) | Answer::Error(text)) = error;
    if !state.client(to.client).replies().is_cut() {
        let text = String::from_utf8_lossy(text.get(1..).unwrap_or_default().trim_ascii_end());
        state.emit(Event::HungUp(text.into_owned()));
    }
    // The queue never becomes empty again, so no further request of the client begins.
    state.client_mut(to.client).wait_for_replies();
    state.answer(core, expected, Answer::Error(HANG_UP));
}

/// Like [`fail`], with an error that no server has sent.
pub(crate) fn refuse(state: &mut State, core: &mut ClientCore, expected: &Expected, error: &[u8]) {
    state.counters_mut().record_refusal();
    fail(state, core, expected, Answer::Error(error));
}

/// Whether an outage would end the connection of this request's client.
pub(crate) fn closes(core: &ClientCore, expected: &Expected) -> bool {
    let session = expected.recipient(core).and_then(|to| core.clients.session(to.client));
    session.is_some_and(|session| core.closes_in_outage(session))
}

/// Whether the final reply of a server reports an outage. The errors that scripts make up do not.
#[inline]
pub(crate) fn is_reported(expected: &Expected, reply: &[u8]) -> bool {
    reply.strip_prefix(b"-").is_some_and(is_outage)
        && (!expected.command.is_some_and(scripts::is_script) || is_script_refusal(reply))
}
