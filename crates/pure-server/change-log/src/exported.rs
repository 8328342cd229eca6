//! The changes of slots that are moving to other nodes.
//! Their migrations take them after each input of the node.

use shoal_cluster::SlotSet;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, Pieces, Request, block_bytes, keys};

#[derive(Debug, Default)]
pub struct ExportedChanges {
    slots: Option<Box<SlotSet>>,
    changes: Vec<ExportedChange>,
    /// The memory of the encoded commands.
    bytes: usize,
}

#[derive(Debug)]
pub struct ExportedChange {
    pub slot: u16,
    pub database: usize,
    /// The encoded command.
    pub bytes: Vec<u8>,
}

impl ExportedChanges {
    #[inline]
    pub fn takes_effects(&self) -> bool {
        self.slots.is_some()
    }

    /// Chooses the slots whose changes are kept.
    pub fn set_slots(&mut self, slots: Option<Box<SlotSet>>) {
        self.slots = slots;
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub fn memory_bytes(&self) -> u64 {
        (self.bytes + block_bytes(self.changes.capacity() * size_of::<ExportedChange>())) as u64
    }

    pub fn take(&mut self) -> Vec<ExportedChange> {
        self.bytes = 0;
        std::mem::take(&mut self.changes)
    }

    /// Keeps a command if its slot moves. `bytes` is the request, encoded. Commands without keys, such as
    /// MULTI and EXEC, are left out. The target does not need them, because it hides the slots until all data
    /// has arrived.
    ///
    /// A client may have used another name (`rename-command`), so its `command` is given.
    /// The server's own requests have none.
    pub(super) fn append(
        &mut self,
        database: usize,
        command: Option<&'static Command>,
        request: &Request<'_>,
        bytes: &Pieces,
    ) {
        let named = || {
            Command::lookup(request.argument(0))
                .map(|command| command.subcommand(request.argument(1)).unwrap_or(command))
        };
        let Some(command) = command.or_else(named) else { return };
        let mut slot = None;
        keys::for_each(command, request, |key| slot = slot.or_else(|| Some(key_slot(key))));
        if let Some(slot) = slot.filter(|slot| self.slots.as_ref().is_some_and(|slots| slots.contains(*slot)))
        {
            self.bytes += block_bytes(bytes.len());
            self.changes.push(ExportedChange { slot, database, bytes: bytes.to_vec() });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::ChangeLog;
    use shoal_protocol::slot::key_slot;
    use shoal_protocol::{CommandId, OwnedRequest};
    use shoal_replication::ReplicationId;
    use shoal_store::Effects;

    #[test]
    fn subcommands_and_renamed_commands_are_exported() {
        let mut log = ChangeLog::new(ReplicationId::NONE, false);
        log.exported.set_slots(Some(Box::new([key_slot(b"key")].into_iter().collect())));
        let mut effects = Effects::default();
        effects.dirty = 1;
        for is_in_transaction in [false, true] {
            if is_in_transaction {
                log.open_transaction();
            }
            log.add_own(0, "XGROUP SETID key group 0".split(' '));
            log.add_own(0, "XGROUP SETID other group 0".split(' '));
            for (id, line) in
                [(CommandId::XgroupDestroy, "XGROUP DESTROY key group"), (CommandId::Set, "PUT key value")]
            {
                log.add_command(&mut effects, 0, id.row(), &OwnedRequest::new(line.split(' ')).as_request());
            }
            log.close_transaction();
            assert_eq!(log.exported.take().len(), 3);
        }
    }
}
