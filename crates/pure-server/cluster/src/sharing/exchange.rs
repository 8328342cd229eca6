//! Keeps the table of a node equal to those of the others.
//!
//! ```text
//! a change:    Change ──▶ all nodes ──▶ Confirm
//! a new peer, one that may have missed a change, and a random one each second:
//!              Ask ──▶ Answer, if the digests are equal
//!                  └─▶ Compare ──▶ Fetch with the groups that differ ──▶ Answer with what it lacks
//! ```

use super::message::{Message, Purpose};
use super::reclaim::is_mark;
use super::table::{Entry, Key, Kind, Sums, Table};
use crate::NodeId;
use shoal_state_machine::{Monotonic, Now, Rng};
use std::collections::{BTreeMap, BTreeSet};

/// The longest wait for the confirmations of a change.
pub const CONFIRMATION_MS: u64 = 1000;
/// The interval between questions to a peer that does not answer.
const RETRY_MS: u64 = 300;
/// The interval between comparisons with a random peer.
const COMPARISON_MS: u64 = 1000;

/// Another node, as the view of the cluster shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: NodeId,
    pub is_reachable: bool,
    pub has_slots: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contact {
    /// The peer may have missed a change. It is asked at this time.
    Due(Monotonic),
    Sharing,
    /// The peer does not share settings.
    Off,
}

#[derive(Debug)]
struct Known {
    contact: Contact,
    has_slots: bool,
    /// This node has had the peer's table since its own start.
    has_answered: bool,
    /// The digest in its last message.
    digest: String,
}

/// A change whose confirmations are missing.
#[derive(Debug)]
struct Unconfirmed {
    until: Monotonic,
    peers: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Merged {
    changed: Vec<Key>,
    /// The replies to entries whose names were reclaimed here.
    deletions: Table,
}

#[derive(Debug, Default)]
pub struct Exchange {
    table: Table,
    digest: String,
    /// The entries that were added since [`Exchange::take_unsaved`].
    unsaved: Table,
    /// The users that the files of this node define. A restart would bring them back without their entries.
    users_in_files: BTreeSet<Vec<u8>>,
    /// Names were deleted since the last attempt to reclaim them.
    may_reclaim: bool,
    run: u64,
    /// This node and whether it has slots. `None` before the first view.
    myself: Option<(NodeId, bool)>,
    peers: BTreeMap<NodeId, Known>,
    /// The changes of the last [`CONFIRMATION_MS`], by their tickets.
    unconfirmed: BTreeMap<u64, Unconfirmed>,
    last_ticket: u64,
    compare_at: Monotonic,
    /// The peers whose comparison is awaited. A busy peer answers many questions at once, and only one may
    /// fetch its table.
    asked: BTreeSet<NodeId>,
    outbox: Vec<(Vec<NodeId>, Message)>,
}

impl Exchange {
    /// `run` must differ between the starts of a node.
    pub fn new(table: Table, run: u64) -> Self {
        Self { digest: table.digest(), table, run, may_reclaim: true, ..Self::default() }
    }

    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Equal tables have equal digests.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Whether this node has the tables of most primaries with slots. A cluster without slots needs none.
    pub fn is_informed(&self) -> bool {
        let Some((_, has_slots)) = self.myself else { return false };
        let owners = self.peers.values().filter(|peer| peer.has_slots);
        let all = owners.clone().count() + usize::from(has_slots);
        let own = usize::from(has_slots);
        all == 0 || owners.filter(|peer| peer.has_answered).count() + own > all / 2
    }

    /// Whether a peer can still confirm this change.
    pub fn is_awaited(&self, ticket: u64) -> bool {
        self.unconfirmed.get(&ticket).is_some_and(|change| !change.peers.is_empty())
    }

    /// The messages to send, each with its receivers.
    /// The caller takes them after each input, when it has saved the table.
    pub fn take_messages(&mut self) -> Vec<(Vec<NodeId>, Message)> {
        std::mem::take(&mut self.outbox)
    }

    /// The entries that the file lacks.
    pub fn take_unsaved(&mut self) -> Table {
        std::mem::take(&mut self.unsaved)
    }

    /// These names stay in the table after their deletion.
    pub fn set_users_in_files(&mut self, names: BTreeSet<Vec<u8>>) {
        self.users_in_files = names;
    }

    /// Takes the nodes of a new view.
    pub fn see(&mut self, myself: Peer, peers: impl Iterator<Item = Peer>) {
        self.myself = Some((myself.id, myself.has_slots));
        let mut before = std::mem::take(&mut self.peers);
        let known = |Peer { id, is_reachable, has_slots }| {
            let old = before.remove(&id);
            let has_answered = old.as_ref().is_some_and(|old| old.has_answered);
            let contact =
                old.as_ref().map(|old| old.contact).filter(|&old| is_reachable || old != Contact::Sharing);
            let digest = old.map(|old| old.digest).unwrap_or_default();
            (
                id,
                Known {
                    digest,
                    contact: contact.unwrap_or(Contact::Due(Monotonic(0))),
                    has_slots,
                    has_answered,
                },
            )
        };
        self.peers = peers.map(known).collect();
        self.asked.retain(|id| self.peers.contains_key(id));
    }

    /// Ends waits that are too long, and asks the peers that are due.
    pub fn tick(&mut self, now: Monotonic, rng: &mut Rng) {
        for (_, change) in self.unconfirmed.extract_if(.., |_, change| change.until <= now) {
            let silent = self.peers.iter_mut().filter(|(id, _)| change.peers.contains(id));
            silent.for_each(|(_, peer)| peer.contact = Contact::Due(now));
        }
        let mut asked = Vec::new();
        if now >= self.compare_at {
            self.compare_at = now.plus_ms(COMPARISON_MS);
            self.reclaim();
            if !self.peers.is_empty() {
                asked.extend(self.peers.keys().nth(rng.below(self.peers.len() as u64) as usize));
            }
        }
        for (id, peer) in &mut self.peers {
            if matches!(peer.contact, Contact::Due(at) if at <= now) {
                peer.contact = Contact::Due(now.plus_ms(RETRY_MS));
                asked.extend((asked.first() != Some(id)).then_some(*id));
            }
        }
        self.asked.extend(&asked);
        self.send(asked, Purpose::Ask, self.run, 0, Table::default());
    }

    /// Sets or deletes entries, and sends them to all peers. Returns the ticket of the change.
    pub fn change(&mut self, now: Now, changes: Vec<(Key, Option<Vec<u8>>)>) -> u64 {
        if changes.is_empty() {
            return 0;
        }
        let Some((myself, _)) = self.myself else { return 0 };
        let entries = self.table.successors(myself, now.unix_us, changes);
        self.merge(&entries);
        self.last_ticket += 1;
        let peers_with = |is_wanted: fn(Contact) -> bool| {
            self.peers.iter().filter(move |(_, peer)| is_wanted(peer.contact)).map(|(id, _)| *id)
        };
        let peers = peers_with(|contact| contact == Contact::Sharing).collect();
        let receivers = peers_with(|contact| contact != Contact::Off).collect();
        let until = now.monotonic.plus_ms(CONFIRMATION_MS);
        self.unconfirmed.insert(self.last_ticket, Unconfirmed { until, peers });
        self.send(receivers, Purpose::Change, self.run, self.last_ticket, entries);
        self.last_ticket
    }

    /// Returns the keys of the entries that have changed.
    pub fn receive(&mut self, message: &Message) -> Vec<Key> {
        let &Message { purpose, sender, run, ticket, .. } = message;
        // These entries were chosen for the table of an earlier process.
        if purpose == Purpose::Answer && run != self.run || purpose == Purpose::Fetch && ticket != self.run {
            return Vec::new();
        }
        let Merged { changed, deletions } = self.merge(&message.entries);

        if let Some(peer) = self.peers.get_mut(&sender) {
            let is_answer = purpose == Purpose::Answer;
            peer.digest.clone_from(&message.digest);
            peer.has_answered |= is_answer;
            // A peer that asks has just started, so the next changes must wait for it.
            if is_answer || purpose == Purpose::Ask && peer.has_answered {
                peer.contact = Contact::Sharing;
            } else if purpose == Purpose::Ask {
                peer.contact = Contact::Due(Monotonic(0));
            }
        }
        self.reply(message, deletions);
        changed
    }

    /// Records that a peer does not share settings. Nothing waits for it then.
    pub fn record_off(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.contact = Contact::Off;
            peer.has_answered = true;
        }
    }

    /// `deletions` remove the outdated entries that the message has shown.
    fn reply(&mut self, message: &Message, mut deletions: Table) {
        let &Message { purpose, sender, run, ticket, .. } = message;
        let differs = message.digest != self.digest;
        let nothing = Table::default();
        let to = vec![sender];
        match (purpose, &message.sums) {
            (Purpose::Ask, _) if !differs => self.send(to, Purpose::Answer, run, 0, nothing),
            (Purpose::Ask, Some(_)) => self.send(to, Purpose::Compare, run, self.run, nothing),
            (Purpose::Ask, None) => self.send(to, Purpose::Answer, run, 0, self.table.clone()),
            (Purpose::Compare, Some(sums)) if run == self.run && self.asked.remove(&sender) => {
                self.send(to, Purpose::Fetch, run, ticket, self.table.differing_from(sums));
            }
            (Purpose::Fetch, Some(sums)) => {
                let mut entries = self.table.differing_from(sums).newer_than(&message.entries);
                entries.extend(std::mem::take(&mut deletions).entries().clone());
                self.send(to, Purpose::Answer, run, 0, entries);
            }
            (Purpose::Answer, None) if differs => {
                self.send(to, Purpose::Change, run, 0, self.table.newer_than(&message.entries));
            }
            (Purpose::Change, _) if ticket != 0 => self.send(to, Purpose::Confirm, run, ticket, nothing),
            (Purpose::Confirm, _) if run == self.run => self.confirm(ticket, sender),
            _ => {}
        }
        if !deletions.entries().is_empty() {
            self.send(vec![sender], Purpose::Change, self.run, 0, deletions);
        }
    }

    /// Reclaims deleted names if all nodes have this table. They get the marks with their next comparison.
    fn reclaim(&mut self) {
        if !self.may_reclaim {
            return;
        }
        let Some((myself, _)) = self.myself else { return };
        let sharing = self.peers.iter().filter(|(_, peer)| peer.contact != Contact::Off);
        if sharing.clone().any(|(_, peer)| peer.digest != self.digest) {
            return;
        }
        if let Some(marks) = self.table.marks(sharing.map(|(id, _)| *id).chain([myself])) {
            self.merge(&marks);
        }
        self.may_reclaim = false;
    }

    fn confirm(&mut self, ticket: u64, sender: NodeId) {
        if let Some(change) = self.unconfirmed.get_mut(&ticket) {
            change.peers.remove(&sender);
        }
    }

    /// Takes the entries that win.
    fn merge(&mut self, entries: &Table) -> Merged {
        let mut merged = Merged::default();
        let mut accepted = Vec::new();
        // The marks among the entries do not apply to the others yet.
        for (key, entry) in entries.entries() {
            if Some(entry) <= self.table.entries().get(key) {
                continue;
            }
            if self.table.value(key).is_some() || !self.table.has_seen(key, entry) {
                accepted.push((key, entry));
            } else if entry.value.is_some() {
                let deletion =
                    Entry { generation: entry.generation.saturating_add(1), value: None, ..*entry };
                merged.deletions.insert(key.clone(), deletion);
            }
        }
        let mut has_covered = false;
        for (key, entry) in accepted {
            has_covered |= is_mark(key) || self.table.has_seen(key, entry);
            self.may_reclaim |= entry.value.is_none();
            self.store(key.clone(), entry.clone());
            merged.changed.push(key.clone());
        }
        if has_covered {
            self.remove_reclaimed();
        }
        self.digest = self.table.digest();
        merged
    }

    fn remove_reclaimed(&mut self) {
        for key in self.table.remove_reclaimed() {
            if let Some((origin, _)) = self.myself
                && key.0 == Kind::User
                && self.users_in_files.contains(&key.1)
            {
                // A new user of this name wins over the generation 0.
                self.store(
                    key,
                    Entry { generation: 0, time_us: self.table.next_time_us(), origin, value: None },
                );
            }
        }
    }

    fn store(&mut self, key: Key, entry: Entry) {
        self.unsaved.insert(key.clone(), entry.clone());
        self.table.insert(key, entry);
    }

    fn send(&mut self, receivers: Vec<NodeId>, purpose: Purpose, run: u64, ticket: u64, entries: Table) {
        if let Some((sender, _)) = self.myself
            && !receivers.is_empty()
        {
            let digest = self.digest.clone();
            let has_sums = matches!(purpose, Purpose::Compare | Purpose::Fetch);
            let sums = Some(if has_sums { self.table.sums().clone() } else { Sums::new() });
            self.outbox.push((receivers, Message { purpose, sender, run, ticket, digest, sums, entries }));
        }
    }
}
