//! Visits all entries of a database.
//!
//! The order of a table is unrelated to the order in memory. In a large database, nearly every entry is then on another page,
//! and most of the time of a snapshot is lost waiting for memory and for the translation of addresses. So the entries are
//! visited in large groups, each in the order of its addresses.

use super::Database;
use crate::entry::Entry;
use crate::table::{ItemRef, prefetch_item};

/// The maximum number of entries in a group. Their pointers take 2 MB.
const GROUP_MAX: usize = 256 * 1024;
/// The minimum number of entries for groups. The processor's caches hold smaller databases.
const GROUPED_MIN: usize = 64 * 1024;
/// The distance between the entry that is visited and the one that is prefetched.
const VISITED_AHEAD: usize = 16;

impl Database {
    /// Visits every entry. The order depends on the addresses in memory if there are many entries.
    pub fn for_each(&self, mut visit: impl FnMut(&Entry)) {
        let tables = self.tables.iter().flatten();
        if self.length < GROUPED_MIN {
            for table in tables {
                table.for_each(|entry| visit(&entry));
            }
            return;
        }
        let mut group = Vec::with_capacity(self.length.min(GROUP_MAX));
        for table in tables {
            table.for_each_unsorted(|entry| {
                group.push(entry);
                if group.len() == GROUP_MAX {
                    visit_group(&mut group, &mut visit);
                }
            });
        }
        visit_group(&mut group, &mut visit);
    }
}

/// Visits the entries in the order of their addresses, and leaves the group empty.
fn visit_group(group: &mut Vec<ItemRef<'_, Entry>>, visit: &mut impl FnMut(&Entry)) {
    group.sort_unstable_by_key(|entry| entry.address());
    for (index, entry) in group.iter().enumerate() {
        if let Some(next) = group.get(index + VISITED_AHEAD) {
            prefetch_item(next.address());
        }
        // The entry shows where its value is.
        if let Some(next) = group.get(index + VISITED_AHEAD / 2) {
            next.value().prefetch();
        }
        visit(entry);
    }
    group.clear();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::Layout;
    use crate::entry::NewValue;
    use crate::hasher::Hasher;
    use crate::table::Item;

    #[test]
    #[ignore = "long"]
    fn every_entry_is_visited_once() {
        for layout in [Layout::Single, Layout::PerSlot] {
            for count in [0, 1000, GROUPED_MIN, GROUP_MAX + 1000] {
                let mut database = Database::new(layout, Hasher::new(1, 2));
                for number in 0..count {
                    let key = number.to_string();
                    let entry = Entry::new(key.as_bytes(), NewValue::Integer(number as i64), None);
                    database.insert(database.hashed(key.as_bytes()), entry);
                }
                let mut visits = vec![0; count];
                database.for_each(|entry| {
                    let number: usize = str::from_utf8(entry.key()).unwrap().parse().unwrap();
                    visits[number] += 1;
                });
                assert!(visits.iter().all(|&visits| visits == 1), "{layout:?}, {count} entries");
            }
        }
    }
}
