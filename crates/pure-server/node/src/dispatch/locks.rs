//! Lets commands wait for the keys that transactions across shards have locked.

use crate::base::{Base, Needs, Runs};
use crate::dataset::Dataset;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::{Command, CommandId, Request, SlotRanges, keys};
use shoal_script_store::may_write;
use shoal_server_core::{ClientKind, Handle, Session};
use shoal_spanning::{Message, Need, Verb};
use shoal_state_machine::Now;

/// Returns whether the client must wait, and then puts it into the queue of the locks.
/// [`Base::resume_unlocked`] resumes it.
#[inline]
pub(super) fn must_wait(
    base: &mut Base,
    now: Now,
    handle: Handle,
    session: &Session,
    needs: &Needs<'_>,
) -> bool {
    if !base.has_locks() || session.kind != ClientKind::Normal {
        return false;
    }
    let wanted = match needs.runs {
        Runs::Itself => slots_of_command(base, now, needs.command, &needs.request),
        Runs::Queue => Some((Need::Use, slots_of_transaction(base.dataset(), now, session, needs))),
        Runs::Nothing => None,
    };
    let Some((need, slots)) = wanted else { return false };
    base.dataset_mut().spans.must_wait(handle.0, need, slots)
}

/// The slots that a single command needs, and its use of them. `None` if it never waits.
fn slots_of_command(
    base: &Base,
    now: Now,
    command: &Command,
    request: &Request<'_>,
) -> Option<(Need, SlotRanges)> {
    let mut slots = SlotRanges::default();
    let need = match command.id {
        CommandId::Span => return Message::awaited_slots(request),
        // A paused transaction would keep its keys from the readers.
        CommandId::ClientPause if request.argument(3).eq_ignore_ascii_case(b"write") => {
            slots = SlotRanges::all();
            Need::Read
        }
        // The client of a prepared transaction may have its reply already, so a search must see its changes.
        _ if command.id == CommandId::FtShardAsk
            || command.has(Properties::INDEXED) && only_reads(command) =>
        {
            if base.dataset().spans.ledger().prepared().next().is_some() {
                slots = SlotRanges::all();
            }
            Need::Read
        }
        CommandId::ClusterSetslot => {
            slots.extend(slot_of_setslot(request));
            Need::Move
        }
        _ => {
            add_taken_slots(&mut slots, base.dataset(), now, command, request);
            if only_reads(command) { Need::Read } else { Need::Use }
        }
    };
    Some((need, slots))
}

fn slots_of_transaction(dataset: &Dataset, now: Now, session: &Session, needs: &Needs<'_>) -> SlotRanges {
    let mut slots = SlotRanges::default();
    for (command, request) in needs.commands_now(session) {
        add_taken_slots(&mut slots, dataset, now, command, &request);
        // EXEC cannot wait after a trial, because it has ended its watch.
        if command.has(Properties::SCRIPT) && !session.takes_trials() || command.has(Properties::INDEXED) {
            slots = SlotRanges::all();
        }
    }
    let watched = session.watches.keys.iter().filter(|(_, key)| dataset.is_taken(key, true));
    slots.extend(watched.map(|(_, key)| key_slot(key)));
    slots
}

/// Whether a request is a message of a span that can run while writes are paused. Readers share their
/// connections with other spans, so each message passes that changes no key and does not wait anyway. TRY is
/// refused then.
pub(super) fn passes_pause(base: &Base, needs: &Needs<'_>) -> bool {
    let message = (needs.command.id == CommandId::Span).then(|| Message::parse(&needs.request)).flatten();
    let spans = &base.dataset().spans;
    message.is_some_and(|Message { id, verb }| match verb {
        Verb::Lock(lock) => lock.need == Need::Share || !lock.waits,
        Verb::Alive | Verb::Leave | Verb::Forget | Verb::Coordinate(_) => true,
        _ => spans.only_reads(id) || spans.slots_of(id).is_none() && spans.ledger().find(id).is_none(),
    })
}

/// Whether a command may find a key in a locked slot.
/// The transaction has an earlier time, so the key must stay.
pub(super) fn may_read_locked(base: &Base, command: &Command, request: &Request<'_>) -> bool {
    let mut is_locked =
        command.key_specs.is_empty() || matches!(command.id, CommandId::Sort | CommandId::SortRo);
    keys::for_each(command, request, |key| is_locked |= base.dataset().is_locked(key));
    is_locked
}

fn only_reads(command: &Command) -> bool {
    !may_write(command, command.flags) && !command.has(Properties::SCRIPT)
}

/// A script finds the locks of other keys in its trial.
fn add_taken_slots(
    slots: &mut SlotRanges,
    dataset: &Dataset,
    now: Now,
    command: &Command,
    request: &Request<'_>,
) {
    let mut has_keys = false;
    keys::for_each(command, request, |_| has_keys = true);
    slots.add(&dataset.taken_slots(now, command, request, only_reads(command)));
    let uses_any_key = command.flags.contains(Flags::WRITE) && command.parent != Some(CommandId::Function)
        || command.id == CommandId::ClusterSetslot;
    if !has_keys && uses_any_key {
        *slots = SlotRanges::all();
    }
}

fn slot_of_setslot(request: &Request<'_>) -> Option<u16> {
    u16::try_from(parse_i64(request.argument(2))?).ok().filter(|slot| *slot < SLOT_COUNT)
}
