//! Carries out a cutover inside the running copy, which continues to follow meanwhile.
//!
//! Read [`shoal_copy_control::cutover`] first: it has the order of the steps and all decisions. `steps` does
//! their input and output, and `session` talks with the command `shoal copy switch` that has asked for it.

mod session;
mod steps;

use super::End;
use super::batch::{Filter, Flow, Halt};
use super::fence::Fence;
use super::follower::Follower;
use super::notes::Request;
use super::notices::{seconds_text, tell};
use super::writer::Writer;
use crate::topology::Topology;
use session::{Session, SharedFence};
use shoal_copy_control::cutover::{ClosedSource, Closure, CutoverEnd, Stop, cut_over};
use shoal_source::time::uptime_ms;
use steps::LiveSteps;

/// Returns `None` if the cutover has failed, and the copy continues.
pub(super) fn run(follower: &mut Follower<'_>, filter: &Filter, request: Request) -> Flow<Option<End>> {
    let session = &mut Session::new(follower, request);
    let end = match LiveSteps::new(session, filter) {
        Ok(mut steps) => cut_over(&mut steps, request.options)?,
        Err(error) => session.report(Stop::Failed(error.into()), &Ok(())).map(|()| CutoverEnd::GivenUp)?,
    };
    match end {
        CutoverEnd::Opened(source) => {
            let end = announce(session, &filter.topology.name, source, request.options.reverses);
            session.end(Ok(()));
            Ok(Some(end))
        }
        CutoverEnd::GivenUp => Ok(None),
        // The next admission finds the intent, and calls `recover`.
        CutoverEnd::SourceMayBeClosed => Err(Halt::Changed),
    }
}

/// Ends a cutover whose intent the destination still has.
pub(super) fn recover(writer: &mut Writer, source: &Topology) -> Flow {
    Fence::survey(source)?.undo(&writer.position.source_min_replicas)?;
    writer.forget_cutover_intent()?;
    tell(&writer.operator, "A cutover has not ended. The source takes writes again.");
    Ok(())
}

/// Tells the user that the destination is open, and makes the closing of the source last.
fn announce(
    session: &mut Session<'_, '_>,
    source: &str,
    closed: Option<ClosedSource<SharedFence>>,
    reverses: bool,
) -> End {
    let name = session.writer().name().to_owned();
    let Some(ClosedSource { fence, paused_ms, closure }) = closed else {
        session
            .say(&format!("{name} is open. {source} was not closed, so start the writers only at {name}."));
        return End::Done;
    };
    let mut fence = fence.borrow_mut();
    let pause = seconds_text(uptime_ms() - paused_ms);
    session.say(&format!("{name} is open. Writes have paused for {pause}. Send the clients there now."));
    session.say(&match (reverses, fence.uses_directive()) {
        (true, _) => format!(
            "{source} refuses writes, and follows {name}. For a rollback, run `shoal copy switch {source}`."
        ),
        (false, true) => {
            format!("{source} refuses writes with NOREPLICAS, because of its min-replicas-to-write.")
        }
        (false, false) => format!("{source} refuses writes."),
    });
    if let Closure::OpenForScripts { address } = closure {
        session.say(&format!(
            "Warning: scripts can still write to {address}, and these writes are lost. Shut that server down now."
        ));
    }
    let warnings = [fence.unblock(), fence.save("a restart lets this server take writes again")];
    warnings.concat().iter().for_each(|text| session.say(text));
    if reverses { End::Reversed } else { End::Done }
}
