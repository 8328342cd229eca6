//! Deletion of entries to which consumer groups refer. A group refers to its pending entries and to those
//! that it has not read yet. Source of the rules: Redis 8.2.

use super::group::Group;
use super::log::Trim;
use super::{Parts, Stream};
use crate::removed::Removed;
use shoal_formats::stream_id::StreamId;

/// The treatment of the references to entries that a command deletes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum References {
    /// `KEEPREF`: deleted entries stay pending.
    #[default]
    Keep,
    /// `DELREF`: deleted entries are not pending any more.
    Delete,
    /// `ACKED`: only entries without references are deleted.
    Respect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The entry does not exist. With [`References::Delete`], `was_pending` says whether a group had a
    /// reference.
    Missing {
        was_pending: bool,
    },
    Deleted,
    /// The entry stays, because a group refers to it.
    Referenced,
}

impl Stream {
    /// Deletes an entry.
    pub fn delete(&mut self, id: StreamId, references: References) -> Deletion {
        let Parts { log, groups, .. } = &mut *self.0;
        if references == References::Respect && is_referenced(groups.values(), id) {
            return Deletion::Referenced;
        }
        let was_pending = references == References::Delete && release(groups.values_mut(), id);
        if log.delete(&[id]) > 0 { Deletion::Deleted } else { Deletion::Missing { was_pending } }
    }

    /// Deletes entries from the start of the log. Returns their number, and the nodes that take long to free.
    /// Unless references are kept, every entry is checked, and the limits of `trim` do not apply.
    pub fn trim(&mut self, trim: Trim, references: References) -> (u64, Option<Removed>) {
        let Parts { log, groups, .. } = &mut *self.0;
        match references {
            References::Keep => log.trim(trim),
            References::Delete => log.trim_chosen(trim.to, |id| {
                release(groups.values_mut(), id);
                true
            }),
            References::Respect => log.trim_chosen(trim.to, |id| !is_referenced(groups.values(), id)),
        }
    }
}

fn is_referenced<'a>(mut groups: impl Iterator<Item = &'a Group>, id: StreamId) -> bool {
    groups.any(|group| group.last_id < id || group.pending(id).is_some())
}

/// Removes an entry from the pending ones of all groups. Returns whether it was pending.
fn release<'a>(groups: impl Iterator<Item = &'a mut Group>, id: StreamId) -> bool {
    groups.map(|group| group.release(id)).filter(|was_pending| *was_pending).count() > 0
}
