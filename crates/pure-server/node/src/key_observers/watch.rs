//! The keys that clients watch.
//!
//! FLUSHALL, FLUSHDB and SWAPDB follow the rules of Redis 7.2. They break a watch only if its key exists
//! before or after the command. The deletion of a key that had already expired at WATCH breaks no watch.

use super::Audience;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{CommandId, Request};
use shoal_server_core::{Handle, Session};
use shoal_state_machine::Now;
use shoal_store::{Database, Keyspace};
use std::collections::BTreeMap;

/// The memory of a watch in addition to its key: in the session, and in the table of watched keys.
const WATCH_OVERHEAD_BYTES: usize = 96;

/// The watching clients of each key.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    keys: BTreeMap<(usize, Vec<u8>), Vec<Handle>>,
}

/// The effect of a command on one watch of a client.
#[derive(Debug)]
pub(crate) struct WatchChange {
    client: Handle,
    key: Vec<u8>,
    consequence: Consequence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Consequence {
    /// The key has changed.
    Broken,
    /// The key had already expired at WATCH and no longer exists.
    /// If the key is created again, this counts as a change.
    Gone,
    /// The key did not exist. Now it exists but has expired, so this is not a change.
    Expired,
}

impl Watchers {
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Whether no client watches a key.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Watches a key of the client's database, unless the client does so already.
    pub fn add(&mut self, client: Handle, session: &mut Session, key: &[u8], is_expired: bool) {
        let database_key = (session.database, key.to_vec());
        if session.watches.keys.contains(&database_key) {
            return;
        }
        session.watches.keys.push(database_key.clone());
        session.watches.size_bytes += key.len() + WATCH_OVERHEAD_BYTES;
        session.watches.expired.extend(is_expired.then(|| key.to_vec()));
        self.keys.entry(database_key).or_default().push(client);
    }

    /// Ends all watches of a client.
    pub fn forget(&mut self, client: Handle, session: &mut Session) {
        for database_key in session.watches.keys.drain(..) {
            let Some(clients) = self.keys.get_mut(&database_key) else { continue };
            clients.retain(|&other| other != client);
            if clients.is_empty() {
                self.keys.remove(&database_key);
            }
        }
        session.watches.expired.clear();
        session.watches.size_bytes = 0;
        session.watches.is_broken = false;
    }

    /// Records a change of a key in the sessions of its watchers. The deletion of a key that had already
    /// expired at WATCH does not count as a change. A later change of this key counts.
    pub fn touch(&self, audience: &mut Audience<'_>, database_key: &(usize, Vec<u8>)) {
        let Some(clients) = self.keys.get(database_key) else { return };
        let exists = audience.dataset.keys().database(database_key.0).find(&database_key.1).is_some();
        for &client in clients {
            let Some(watcher) = audience.session(client) else { continue };
            match watcher.watches.expired.iter().position(|other| *other == database_key.1) {
                Some(index) if !exists => drop(watcher.watches.expired.swap_remove(index)),
                _ => watcher.watches.is_broken = true,
            }
        }
    }

    /// Breaks the watches of all keys that exist now, or in the keyspace that was replaced.
    pub fn touch_replaced(&self, audience: &mut Audience<'_>, old: &Keyspace) {
        for ((database, key), clients) in &self.keys {
            if [old, audience.dataset.keys()].iter().any(|keys| keys.database(*database).find(key).is_some())
            {
                for &client in clients {
                    audience.session(client).into_iter().for_each(|watcher| watcher.watches.is_broken = true);
                }
            }
        }
    }

    /// Calculates the effect on watches before databases are emptied.
    /// Each has the database that replaces it, if there is one.
    pub fn foresee(
        &self,
        audience: &mut Audience<'_>,
        now: Now,
        emptied: &[(usize, Option<usize>)],
    ) -> Vec<WatchChange> {
        let mut changes = Vec::new();
        for &(database, replacement) in emptied {
            for ((_, key), clients) in self.keys.range((database, Vec::new())..(database + 1, Vec::new())) {
                let replacement = replacement.map(|other| audience.dataset.keys().database(other));
                let presence =
                    KeyPresence::of(now, audience.dataset.keys().database(database), replacement, key);
                for &client in clients {
                    let had_expired =
                        audience.session(client).is_some_and(|watcher| watcher.watches.expired.contains(key));
                    let change = |consequence| WatchChange { client, key: key.clone(), consequence };
                    changes.extend(presence.consequence(had_expired).map(change));
                }
            }
        }
        changes
    }

    /// Applies the calculated effects after the command has succeeded.
    pub fn apply(audience: &mut Audience<'_>, changes: Vec<WatchChange>) {
        for WatchChange { client, key, consequence } in changes {
            let Some(watcher) = audience.session(client) else { continue };
            match consequence {
                Consequence::Broken => watcher.watches.is_broken = true,
                Consequence::Gone => watcher.watches.expired.retain(|other| *other != key),
                Consequence::Expired => watcher.watches.expired.push(key),
            }
        }
    }
}

/// The databases that a command will empty if it succeeds.
/// Each has the database that replaces it, if there is one.
pub(crate) fn databases_to_be_emptied(
    count: usize,
    session: &Session,
    id: CommandId,
    request: &Request<'_>,
) -> Vec<(usize, Option<usize>)> {
    let index = |position: usize| {
        let number = (position < request.len()).then(|| parse_i64(request.argument(position))).flatten();
        number.and_then(|number| usize::try_from(number).ok()).filter(|&number| number < count)
    };
    match id {
        CommandId::Flushall => (0..count).map(|database| (database, None)).collect(),
        CommandId::Flushdb => vec![(session.database, None)],
        CommandId::Swapdb => match (index(1), index(2)) {
            (Some(first), Some(second)) if first != second => {
                vec![(first, Some(second)), (second, Some(first))]
            }
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// The state of a watched key before and after the command.
struct KeyPresence {
    is_here: bool,
    follows: bool,
    follows_expired: bool,
}

impl KeyPresence {
    fn of(now: Now, database: &Database, replacement: Option<&Database>, key: &[u8]) -> Self {
        let next = replacement.and_then(|database| Some((database, database.find(key)?)));
        let expiry_ms = next.and_then(|(database, found)| database.entry(found).expiry_ms());
        Self {
            is_here: database.find(key).is_some(),
            follows: next.is_some(),
            follows_expired: expiry_ms.is_some_and(|at| at <= now.unix_ms()),
        }
    }

    fn consequence(&self, had_expired: bool) -> Option<Consequence> {
        match self {
            Self { is_here: false, follows: false, .. } => None,
            Self { follows: false, .. } if had_expired => Some(Consequence::Gone),
            Self { follows_expired: true, .. } if had_expired => None,
            Self { is_here: false, follows_expired: true, .. } => Some(Consequence::Expired),
            _ => Some(Consequence::Broken),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Fixture;

    /// Whether these commands of another client break the watch.
    fn is_broken(prepare: &[&str], watch: &str, commands: &[&str]) -> bool {
        let mut fixture = Fixture::new();
        fixture.run("DEBUG SET-ACTIVE-EXPIRE 0");
        for line in prepare {
            fixture.run(line);
        }
        fixture.advance_ms(10);
        let watcher = fixture.connect();
        fixture.check_as(watcher, watch, "+OK");
        for line in commands {
            fixture.run(line);
        }
        fixture.advance_ms(10);
        fixture.check_as(watcher, "MULTI", "+OK");
        fixture.run_as(watcher, "EXEC") == "nil"
    }

    #[test]
    fn flushes_and_exchanges() {
        let other = ["SELECT 1", "SET k v", "SELECT 0"];
        let other_expired = ["SELECT 1", "SET k v PX 5", "SELECT 0"];
        let both = ["SET k v", "SELECT 1", "SET k v", "SELECT 0"];
        for (prepare, commands, expected) in [
            (&["SET k v"][..], &["FLUSHALL"][..], true),
            (&["SET k v"], &["FLUSHDB"], true),
            (&["SET other v"], &["FLUSHALL"], false),
            (&["SET other v"], &["FLUSHDB ASYNC"], false),
            (&["SET k v"], &["SELECT 1", "FLUSHDB"], false),
            (&["SET k v"], &["FLUSHALL what"], false),
            (&["SET k v"], &["SWAPDB 0 1"], true),
            (&["SET k v"], &["SWAPDB 0 99"], false),
            (&["SET k v"], &["SWAPDB 1 2"], false),
            (&other, &["SWAPDB 0 1"], true),
            (&both, &["SWAPDB 1 0"], true),
            (&[], &["SWAPDB 0 1"], false),
            // A key that had already expired at WATCH can be deleted, but its creation counts as a change.
            (&["SET k v PX 5"], &["FLUSHALL"], false),
            (&["SET k v PX 5"], &["FLUSHALL", "SET k v"], true),
            (&["SET k v PX 5"], &["SWAPDB 0 1"], false),
            (&["SET k v PX 5"], &["DEL k"], false),
            (&["SET k v PX 5"], &["GET k"], false),
            (&["SET k v PX 5"], &["DEL k", "SET k v"], true),
            (&["SET k v PX 5"], &["SET k v"], true),
            // The key did not exist, and the other database has an expired key with the same name.
            (&other_expired, &["SWAPDB 0 1"], false),
        ] {
            assert_eq!(is_broken(prepare, "WATCH k", commands), expected, "{prepare:?} {commands:?}");
        }
    }

    #[test]
    fn flushes_by_the_watching_client() {
        let mut fixture = Fixture::new();
        fixture.check_all(&[
            ("SET k v", "+OK"),
            ("WATCH k", "+OK"),
            ("FLUSHALL", "+OK"),
            ("MULTI", "+OK"),
            ("EXEC", "nil"),
            ("WATCH k", "+OK"),
            ("FLUSHALL", "+OK"),
            ("MULTI", "+OK"),
            ("EXEC", "[]"),
        ]);
    }
}
