//! Lets commands wait for the slots that transactions across shards have locked.

use crate::base::{Base, may_write};
use crate::cluster::RequestKeys;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::{Command, CommandId, Request, SlotRanges, keys};
use shoal_server_core::{Handle, Session};
use shoal_spanning::{Message, Need};

/// Returns true if the client must wait. [`Base::resume_unlocked`] then resumes it.
pub(super) fn must_wait(base: &mut Base, handle: Handle, session: &Session, keys: &RequestKeys<'_>) -> bool {
    let (command, request) = (keys.command, &keys.request);
    let mut slots = SlotRanges::default();
    let need = match command.id {
        CommandId::Span => {
            let Some((need, awaited)) = Message::awaited_slots(request) else { return false };
            slots = awaited;
            need
        }
        // Queued commands are checked at EXEC.
        _ if session.transaction.is_some() && command.id != CommandId::Exec => return false,
        CommandId::ClusterSetslot => {
            slots.extend(slot_of_setslot(request));
            Need::Move
        }
        CommandId::Exec => {
            for (command, request) in session.transaction.iter().flat_map(|transaction| &transaction.queue) {
                add_slots(&mut slots, session, command, &request.as_request());
            }
            slots.extend(session.watches.keys.iter().map(|(_, key)| key_slot(key)));
            Need::Use
        }
        _ => {
            add_slots(&mut slots, session, command, request);
            if may_write(command, command.flags) || command.has(Properties::SCRIPT) {
                Need::Use
            } else {
                Need::Read
            }
        }
    };
    base.dataset_mut().spans.must_wait(handle.0, need, slots)
}

fn add_slots(slots: &mut SlotRanges, session: &Session, command: &Command, request: &Request<'_>) {
    let mut has_keys = false;
    keys::for_each(command, request, |key| {
        has_keys = true;
        slots.insert(key_slot(key));
    });
    // A trial ends when it meets a lock.
    let uses_any_key = command.has(Properties::SCRIPT) && !session.takes_trials()
        || command.flags.contains(Flags::WRITE) && command.parent != Some(CommandId::Function)
        || command.id == CommandId::ClusterSetslot;
    if !has_keys && uses_any_key {
        *slots = SlotRanges::all();
    }
}

fn slot_of_setslot(request: &Request<'_>) -> Option<u16> {
    u16::try_from(parse_i64(request.argument(2))?).ok().filter(|slot| *slot < SLOT_COUNT)
}
