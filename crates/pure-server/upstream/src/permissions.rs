//! Ends the waiting of clients that lose a permission. Their servers know only the user of the connection.

use crate::expected::{Expected, Task};
use crate::replies::Answer;
use crate::retries::Retries;
use crate::state::State;
use shoal_protocol::{ErrorReply, OutputBuffer, Reply};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

/// Checks the commands that wait for data again.
pub(crate) fn end_forbidden_waits(state: &mut State, retries: &mut Retries, core: &mut ClientCore, now: Now) {
    for client in state.clients().handles() {
        if let Some(error) = find_denial(state, core, now, client)
            && let Some(expected) = retries.forget(client).or_else(|| take_back(state, core, client))
        {
            let mut output = OutputBuffer::new();
            Reply::new(&mut output, false).error(&error);
            state.counters_mut().record_refusal();
            state.answer(core, &expected, Answer::Error(&output.to_vec()));
        }
    }
}

fn find_denial(state: &State, core: &mut ClientCore, now: Now, client: Handle) -> Option<ErrorReply> {
    let wait = state.client(client).wait()?;
    if !state.client(client).owes_replies() {
        return None;
    }
    let request = wait.request();
    let command = core.names.find(&request).ok()?;
    let session = core.clients.take(client)?;
    let checked = core.check_permissions(now, &session, command, &request);
    core.clients.put_back(client, session);
    checked.err()
}

/// Takes a waiting command back from its server, which forgets it when the connection ends.
fn take_back(state: &mut State, core: &mut ClientCore, client: Handle) -> Option<Expected> {
    let is_meant = |expected: &&Expected| {
        expected.task == Task::Waiting && expected.to.is_some_and(|to| to.client == client)
    };
    let (index, expected) = (state.links().iter().enumerate())
        .find_map(|(index, link)| Some((index, *link.requests().iter().find(is_meant)?)))?;
    state.drop_link(core, index);
    state.record_return(core, &expected);
    Some(expected)
}
