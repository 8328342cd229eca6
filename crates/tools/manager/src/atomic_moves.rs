//! Moves many slots. If both nodes know CLUSTER MIGRATESLOTS, their slots move at once, and several pairs of
//! nodes work in parallel. Otherwise the slots move one by one with MIGRATE.
//!
//! ```text
//!  waiting ── both can, and there is room ──▶ running ── success ──▶ done
//!     └────── one cannot, or refuses ───────▶ slot by slot ────────▶ done
//! ```
//!
//! Just after a join or a restart, a node can refuse because it has not heard from another one yet.
//! The batch then waits.

use crate::client::{CallError, Cluster};
use crate::context::Context;
use crate::costs;
use crate::error::{Outcome, abort};
use crate::moving::MoveOptions;
use crate::node::ranges;
use crate::operator::{Unit, log, out};
use crate::progress::Progress;
use crate::serving;
use crate::timeouts::{Deadline, SLOW_GOSSIP};
use shoal_client::Waiting;
use shoal_planner::plans::slots::Transfer;
use shoal_planner::plans::step;
use shoal_protocol::ErrorCode;
use shoal_protocol::error_code::{is_refused_handshake, lacks_contact};
use shoal_protocol::value::Value;
use std::time::{Duration, Instant};

/// The interval at which nodes are asked for their progress.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time for a node that needs a message from another node first.
const CONTACT_TIME: Duration = Duration::from_secs(10);

fn sorted_ranges(slots: &[u16]) -> Vec<(u16, u16)> {
    let mut slots = slots.to_vec();
    slots.sort_unstable();
    ranges(&slots)
}

/// Ranges as nodes show them in CLUSTER GETSLOTMIGRATIONS.
fn shown(ranges: &[(u16, u16)]) -> String {
    ranges.iter().map(|(first, last)| format!("{first}-{last}")).collect::<Vec<_>>().join(" ")
}

/// Called for each finished transfer. The flag is true if the slots moved at once.
/// Slots that moved one by one have already been printed.
pub(crate) type Done<'a> = &'a mut dyn FnMut(&Cluster, &Transfer, bool);

/// The state of a batch.
enum Stage {
    Waiting,
    Running(Job),
    Done,
}

/// A running migration.
struct Job {
    name: String,
    /// Its state and its number of bytes, and the time of their last change.
    sign_of_life: (String, u64),
    since: Instant,
    reached: Reached,
}

/// The answer of a source about a batch.
enum Advance {
    Started(Job),
    /// The batch stays in its stage.
    Goes,
    Moved,
    /// No data were sent. The text is the node's reply, unless a node does not know the command.
    Refused(Option<String>),
}

/// The progress of a migration, as its source reports it.
#[derive(Clone, Copy, Debug, Default)]
struct Reached {
    percent: u64,
    keys: u64,
    bytes: u64,
}

/// Moves all batches. Calls `done` for each finished batch, in any order.
pub(crate) fn carry_out(
    cluster: &mut Cluster,
    batches: &[Transfer],
    moving: MoveOptions<'_>,
    context: &Context,
    done: Done<'_>,
) -> Outcome {
    cluster.prepare_moves(batches)?;
    serving::wait_for_receivers(cluster, batches, context)?;
    let _caught =
        context.operator.frontend().and_then(|frontend| frontend.catch_interruptions(&context.control));
    let able: Vec<bool> = (0..cluster.members.len()).map(|index| can_move_at_once(cluster, index)).collect();
    let mut stages: Vec<Stage> = batches.iter().map(|_| Stage::Waiting).collect();
    let all = batches.iter().map(|batch| batch.slots.len() as u64).sum();
    let progress = Progress::new("Moving", Unit::Slots, Some(all), context);
    let contact = Deadline::of_answer(CONTACT_TIME, &context.operator);
    let mut standstill = Standstill::new();
    let has_work = |stages: &[Stage]| stages.iter().any(|stage| !matches!(stage, Stage::Done));
    while has_work(&stages) {
        if context.control.is_cancelled() {
            cancel(cluster, batches, &stages);
            abort!(Cancelled: "*** Interrupted: the running migrations were cancelled.");
        }
        for (index, batch) in batches.iter().enumerate() {
            let advance = match &mut stages[index] {
                Stage::Done => continue,
                Stage::Running(job) => poll(cluster, batch, job, context),
                Stage::Waiting if able[batch.source] && able[batch.target] => start(cluster, batch),
                Stage::Waiting => Ok(Advance::Refused(None)),
            };
            let is_at_once = match advance.inspect_err(|_| cancel(cluster, batches, &stages))? {
                Advance::Goes => continue,
                Advance::Started(job) => {
                    stages[index] = Stage::Running(job);
                    continue;
                }
                Advance::Refused(Some(reason)) if lacks_contact(&reason) && !contact.has_passed() => {
                    stages[index] = Stage::Waiting;
                    continue;
                }
                Advance::Refused(reason) => {
                    reason.iter().for_each(|reason| progress.aside(|| warn(cluster, batch, reason)));
                    one_by_one(cluster, batch, moving, context, &progress)
                        .inspect_err(|_| cancel(cluster, batches, &stages))?;
                    false
                }
                Advance::Moved => true,
            };
            record_moved(cluster, batch);
            progress.aside(|| done(cluster, batch, is_at_once));
            stages[index] = Stage::Done;
        }
        show_reached(&progress, batches, &stages);
        if has_work(&stages) {
            if let Some(line) = standstill.notice(cluster, batches, &stages) {
                progress.aside(|| context.operator.warn(&line));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    wait_for_agreement(cluster, batches, context)
}

/// The time for which no move has ended. A bar shows the progress only on a terminal, and never names a
/// cause.
struct Standstill {
    done: usize,
    waiting: Waiting,
}

impl Standstill {
    fn new() -> Self {
        Self { done: 0, waiting: Waiting::begin() }
    }

    /// A line about the first move that has not ended, if one is due.
    fn notice(&mut self, cluster: &Cluster, batches: &[Transfer], stages: &[Stage]) -> Option<String> {
        let done = stages.iter().filter(|stage| matches!(stage, Stage::Done)).count();
        if done != self.done {
            *self = Self { done, ..Self::new() };
        }
        let (batch, stage) = batches.iter().zip(stages).find(|(_, stage)| !matches!(stage, Stage::Done))?;
        self.waiting.notice(|| {
            let cause = match stage {
                Stage::Running(Job { sign_of_life: (state, _), since, reached, .. }) => format!(
                    "It is in the state {state}, has sent {} keys, and has last advanced {} s ago. If it stands still, \
                     the receiving node is probably busy, or cannot be reached from the source.",
                    reached.keys,
                    since.elapsed().as_secs()
                ),
                _ => "It has not begun, because the source runs other moves or has no contact with the receiving node yet."
                    .to_owned(),
            };
            format!("the move of slots from {} to {}. {cause}", cluster.address(batch.source), cluster.address(batch.target))
        })
    }
}

/// Whether a node knows CLUSTER MIGRATESLOTS.
fn can_move_at_once(cluster: &mut Cluster, index: usize) -> bool {
    let reply = cluster.members[index].call(&["COMMAND", "INFO", "cluster|migrateslots"]);
    let rows = reply.ok().and_then(|reply| Some(reply.as_elements()?.first()?.as_elements()?.len()));
    rows.is_some_and(|words| words > 0)
}

fn warn(cluster: &Cluster, batch: &Transfer, reason: &str) {
    let from = cluster.address(batch.source);
    let to = cluster.address(batch.target);
    log!(
        cluster.operator,
        Warning,
        "[WARNING] The slots move one by one from {from} to {to}, after this reply: {reason}\n"
    );
}

fn start(cluster: &mut Cluster, batch: &Transfer) -> Outcome<Advance> {
    let ranges = sorted_ranges(&batch.slots);
    let target = cluster.members[batch.target].node.id.clone();
    let mut words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"].map(str::to_owned).to_vec();
    words.extend(ranges.iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]));
    words.extend(["NODE".to_owned(), target.clone()]);
    match cluster.members[batch.source].call(&words) {
        Ok(_) => {}
        Err(error) if error.code() == Some(ErrorCode::TooManyMigrations) => return Ok(Advance::Goes),
        Err(CallError::Refused(text)) => return Ok(Advance::Refused(Some(text))),
        Err(error) => return complain(cluster, batch.source, &error.to_string()),
    }
    let shown = shown(&ranges);
    let jobs = jobs_of(cluster, batch.source)?;
    let is_ours = |job: &&Value| {
        text(job, "slot_ranges") == shown
            && text(job, "target_node") == target
            && text(job, "operation") == "EXPORT"
    };
    match jobs.iter().find(is_ours) {
        Some(job) => Ok(Advance::Started(Job {
            name: text(job, "name"),
            sign_of_life: Default::default(),
            since: Instant::now(),
            reached: Reached::default(),
        })),
        None => complain(cluster, batch.source, "the migration is not shown by CLUSTER GETSLOTMIGRATIONS"),
    }
}

fn jobs_of(cluster: &mut Cluster, index: usize) -> Outcome<Vec<Value>> {
    let reply = cluster.members[index].call_or_complain(&["CLUSTER", "GETSLOTMIGRATIONS"])?;
    Ok(reply.as_elements().unwrap_or_default().to_vec())
}

fn text(job: &Value, field: &str) -> String {
    job.field(field).and_then(Value::as_text).unwrap_or_default().into_owned()
}

/// Checks the progress of a migration.
fn poll(cluster: &mut Cluster, batch: &Transfer, job: &mut Job, context: &Context) -> Outcome<Advance> {
    let Job { name, sign_of_life, since, reached } = job;
    let jobs = jobs_of(cluster, batch.source)?;
    let Some(job) = jobs.iter().find(|job| text(job, "name") == *name) else {
        let reason = "the node has forgotten the migration; it may have been restarted";
        return complain(cluster, batch.source, reason);
    };
    let message = text(job, "message");
    match text(job, "state").as_str() {
        "success" => return Ok(Advance::Moved),
        // No data were sent, so the slots can move one by one.
        "failed" if is_refused_handshake(&message) => return Ok(Advance::Refused(Some(message))),
        "failed" | "cancelled" => {
            let reason = if message.is_empty() { "the migration was cancelled" } else { &message };
            return complain(cluster, batch.source, reason);
        }
        _ => {}
    }
    let number =
        |field| job.field(field).and_then(Value::as_integer).and_then(|number| u64::try_from(number).ok());
    let figure = |field| number(field).unwrap_or(0);
    *reached =
        Reached { percent: figure("progress_percent"), keys: figure("keys_sent"), bytes: figure("bytes") };
    let sign = (text(job, "state"), reached.bytes);
    if *sign_of_life != sign {
        *sign_of_life = sign;
        *since = Instant::now();
    }
    let limit = Duration::from_millis(context.access.limits.migrate_ms.try_into().unwrap_or(u64::MAX));
    if since.elapsed() > limit {
        return complain(cluster, batch.source, "the migration makes no progress");
    }
    Ok(Advance::Goes)
}

fn one_by_one(
    cluster: &mut Cluster,
    batch: &Transfer,
    moving: MoveOptions<'_>,
    context: &Context,
    progress: &Progress,
) -> Outcome {
    costs::require_room(cluster, batch)?;
    for &slot in &batch.slots {
        if context.control.is_cancelled() {
            abort!(Cancelled: "*** Interrupted: slot {slot} and the remaining slots have not moved.");
        }
        let mut move_one = || cluster.move_slot(slot, batch.source, batch.target, moving, context);
        // The line of a slot gets a dot for each key, so the bar must not interrupt it.
        if moving.verbose { progress.aside(move_one) } else { move_one() }?;
        progress.advance(1);
    }
    Ok(())
}

/// Shows the total progress of all batches. Slots that move one by one are counted separately.
fn show_reached(progress: &Progress, batches: &[Transfer], stages: &[Stage]) {
    let mut slots = 0;
    let mut keys = 0;
    let mut bytes = 0;
    for (batch, stage) in batches.iter().zip(stages) {
        let count = batch.slots.len() as u64;
        match stage {
            Stage::Waiting => {}
            Stage::Running(Job { reached, .. }) => {
                slots += count * reached.percent.min(100) / 100;
                keys += reached.keys;
                bytes += reached.bytes;
            }
            Stage::Done => slots += count,
        }
    }
    let remark = || match keys {
        0 => String::new(),
        keys => format!(" ({keys} keys, {} on their way)", step::shown_bytes(bytes)),
    };
    progress.reach(slots, remark);
}

/// Updates the known slots of both nodes.
fn record_moved(cluster: &mut Cluster, batch: &Transfer) {
    let mut moved = batch.slots.clone();
    moved.sort_unstable();
    cluster.members[batch.source].node.slots.retain(|slot| moved.binary_search(slot).is_err());
    let slots = &mut cluster.members[batch.target].node.slots;
    slots.extend(&batch.slots);
    slots.sort_unstable();
    slots.dedup();
}

fn cancel(cluster: &mut Cluster, batches: &[Transfer], stages: &[Stage]) {
    for (batch, stage) in batches.iter().zip(stages) {
        if matches!(stage, Stage::Running(_)) {
            // The migration may have ended already. Then this command fails, which is harmless.
            let _ = cluster.members[batch.source].call(&["CLUSTER", "CANCELSLOTMIGRATIONS"]);
        }
    }
}

/// Waits until every node knows the new owners, so that the next command finds a consistent cluster.
fn wait_for_agreement(cluster: &mut Cluster, batches: &[Transfer], context: &Context) -> Outcome {
    let deadline = Deadline::of_wait(context);
    for index in 0..cluster.members.len() {
        let subject =
            format!("{} to learn the new owners of the slots. {SLOW_GOSSIP}", cluster.address(index));
        let has_agreed = deadline.wait(&subject, || {
            let known = cluster.members[index].known_nodes()?;
            Ok(batches.iter().all(|batch| {
                let target = known.iter().find(|node| node.id == cluster.node(batch.target).id);
                target
                    .is_some_and(|node| batch.slots.iter().all(|slot| node.slots.binary_search(slot).is_ok()))
            }))
        })?;
        if !has_agreed {
            let missing =
                format!("node {} does not know the new owners of all slots.", cluster.address(index));
            let advice = "The slots are moved. `--cluster check` shows whether that node reaches the others.";
            return Err(deadline.complain(&missing, advice));
        }
    }
    Ok(())
}

/// Moves all batches. A verbose move prints a line per slot, also for slots that move at once.
pub(crate) fn move_all(
    cluster: &mut Cluster,
    batches: &[Transfer],
    moving: MoveOptions<'_>,
    context: &Context,
) -> Outcome {
    carry_out(cluster, batches, moving, context, &mut |cluster, batch, is_at_once| {
        if is_at_once && moving.verbose {
            let from = cluster.address(batch.source);
            let to = cluster.address(batch.target);
            batch
                .slots
                .iter()
                .for_each(|slot| out!(context.operator, "Moving slot {slot} from {from} to {to}: \n"));
        }
    })
}

fn complain<T>(cluster: &Cluster, at: usize, reason: &str) -> Outcome<T> {
    abort!(Node: "*** Slots cannot be moved. Node {}: {reason}", cluster.address(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_shown_as_nodes_show_them() {
        assert_eq!(shown(&sorted_ranges(&[5, 7, 6, 9])), "5-7 9-9");
    }
}
