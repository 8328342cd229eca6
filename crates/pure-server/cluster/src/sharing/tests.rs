//! Tests of exchanges that talk to each other directly.

use super::*;
use crate::NodeId;
use shoal_state_machine::{Monotonic, Now, Rng};

/// Three primaries.
struct Group {
    nodes: Vec<Exchange>,
    /// The messages from and to this node are lost.
    cut_off: Option<usize>,
    now_ms: u64,
    rng: Rng,
    carried_entries: usize,
}

fn id(index: usize) -> NodeId {
    NodeId::parse(&[b'0' + index as u8; 40]).unwrap()
}

fn started(index: usize, table: Table, run: u64) -> Exchange {
    let peer = |index| Peer { id: id(index), is_reachable: true, has_slots: true };
    let mut exchange = Exchange::new(table, run);
    exchange.see(peer(index), (0..3).filter(|&other| other != index).map(peer));
    exchange
}

fn alice() -> Key {
    (Kind::User, b"alice".to_vec())
}

impl Group {
    fn new() -> Self {
        let nodes = (0..3).map(|index| started(index, Table::default(), 1)).collect();
        let mut group = Self { nodes, cut_off: None, now_ms: 1, rng: Rng::new(1), carried_entries: 0 };
        group.run_ms(100);
        group
    }

    fn set(&mut self, index: usize, value: Option<&str>) -> u64 {
        let now = Now::new(Monotonic::from_ms(self.now_ms), self.now_ms * 1000);
        self.nodes[index].change(now, vec![(alice(), value.map(Vec::from))])
    }

    fn set_many(&mut self, index: usize, names: std::ops::Range<u64>, value: Option<&str>) {
        let change = |number| ((Kind::User, format!("user{number}").into_bytes()), value.map(Vec::from));
        let now = Now::new(Monotonic::from_ms(self.now_ms), self.now_ms * 1000);
        self.nodes[index].change(now, names.map(change).collect());
    }

    fn counts(&self) -> Vec<usize> {
        self.nodes.iter().map(|node| node.table().of_kind(Kind::User).len()).collect()
    }

    fn run_ms(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms / 10 {
            self.now_ms += 10;
            for from in 0..3 {
                self.nodes[from].tick(Monotonic::from_ms(self.now_ms), &mut self.rng);
                for (receivers, message) in self.nodes[from].take_messages() {
                    let is_linked = |&to: &usize| self.cut_off.is_none_or(|node| node != from && node != to);
                    for to in (0..3).filter(is_linked).filter(|&to| receivers.contains(&id(to))) {
                        self.carried_entries += message.entries.keys().len();
                        self.nodes[to].receive(&message);
                    }
                }
            }
        }
    }

    fn values(&self) -> Vec<Option<&str>> {
        self.nodes.iter().map(|node| str::from_utf8(node.table().value(&alice())?).ok()).collect()
    }
}

#[test]
fn a_change_waits_for_all_peers_but_not_twice_for_a_silent_one() {
    let mut group = Group::new();
    let ticket = group.set(0, Some("on"));
    assert!(group.nodes[0].is_awaited(ticket));
    group.run_ms(20);
    assert!(!group.nodes[0].is_awaited(ticket) && group.values() == [Some("on"); 3]);

    group.cut_off = Some(2);
    let ticket = group.set(0, Some("off"));
    group.run_ms(CONFIRMATION_MS - 10);
    assert!(group.nodes[0].is_awaited(ticket));
    group.run_ms(10);
    let tickets = [ticket, group.set(0, Some("last"))];
    group.run_ms(20);
    assert!(!tickets.iter().any(|&ticket| group.nodes[0].is_awaited(ticket)));
    group.cut_off = None;
    group.run_ms(350);
    assert_eq!(group.values(), [Some("last"); 3]);
}

#[test]
fn a_deletion_wins_over_later_changes_that_did_not_know_it() {
    let mut group = Group::new();
    group.set(0, Some("on"));
    group.run_ms(20);
    group.cut_off = Some(2);
    group.set(0, None);
    group.run_ms(100);
    group.set(2, Some("changed"));
    group.run_ms(100);
    group.cut_off = None;
    group.run_ms(2000);
    assert_eq!(group.values(), [None; 3]);
    group.set(2, Some("new"));
    group.run_ms(20);
    assert_eq!(group.values(), [Some("new"); 3]);
}

#[test]
fn a_change_wins_over_the_known_one_whatever_the_clock_says() {
    let mut group = Group::new();
    group.nodes[2].change(Now::new(Monotonic(0), u64::MAX / 2), vec![(alice(), Some(b"future".to_vec()))]);
    group.run_ms(20);
    group.set(0, Some("now"));
    group.run_ms(20);
    assert_eq!(group.values(), [Some("now"); 3]);
}

#[test]
fn only_fresh_answers_of_most_primaries_inform_a_node() {
    let mut group = Group::new();
    group.nodes[0].tick(Monotonic::from_ms(5000), &mut group.rng);
    let (_, question) = group.nodes[0].take_messages().remove(0);
    group.nodes[1].receive(&question);
    let (_, old_answer) = group.nodes[1].take_messages().remove(0);
    group.set(1, Some("on"));

    group.nodes[0] = started(0, Table::default(), 2);
    group.nodes[0].receive(&old_answer);
    assert!(!group.nodes[0].is_informed());
    group.cut_off = Some(2);
    group.run_ms(40);
    assert!(group.nodes[0].is_informed() && group.values()[0] == Some("on"));

    let mut beside_redis = started(0, Table::default(), 3);
    beside_redis.record_off(id(1));
    assert!(beside_redis.is_informed());
}

#[test]
fn a_sealed_message_needs_the_secret_and_all_its_bytes() {
    let mut group = Group::new();
    group.set(0, Some("on"));
    let (_, message) = group.nodes[0].take_messages().remove(0);
    let seal = Seal::new(b"the secret");
    let sealed = seal.close(&message, [7; NONCE_BYTES]).unwrap();
    assert_eq!(seal.open(&sealed), Some(message));
    assert!(!sealed.windows(5).any(|word| word == b"alice"));
    assert_eq!(Seal::new(b"another secret").open(&sealed), None);
    for index in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[index] ^= 1;
        assert!(seal.open(&changed).is_none() && seal.open(&sealed[..index]).is_none());
    }
}

#[test]
fn a_file_is_read_whole_or_not_at_all() {
    let odd = |kind| ((kind, b"a \"\n\xff".to_vec()), Some(b"end \r\n\0\\".to_vec()));
    let changes = vec![odd(Kind::Directive), odd(Kind::Library), (alice(), None)];
    let table = Table::default().successors(id(1), 5, changes);
    let text = table.to_file();
    assert_eq!(Table::from_file(text.as_bytes()), Ok(table));
    assert!((0..text.len() - 1).all(|length| Table::from_file(&text.as_bytes()[..length]).is_err()));
    assert!(Table::from_file(text.replace("alice", "carol").as_bytes()).is_err());
}

#[test]
fn an_appended_change_is_read_whole_or_not_at_all() {
    let with = |rules: &str| Table::default().successors(id(1), 5, vec![(alice(), Some(rules.into()))]);
    let first = with("on").to_file();
    let bytes = (first.clone() + &with("off").to_block()).into_bytes();
    assert_eq!(Table::from_file(&bytes), Ok(with("off")));
    for at in first.len()..bytes.len() - 1 {
        assert_eq!(Table::from_file(&bytes[..at]), Ok(with("on")));
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(Table::from_file(&changed).is_err(), "{at}");
    }
}

#[test]
fn a_missed_change_does_not_cost_the_table() {
    let mut group = Group::new();
    group.set_many(0, 0..3000, Some("on"));
    group.run_ms(100);
    group.carried_entries = 0;
    group.cut_off = Some(2);
    group.set(0, Some("on"));
    group.run_ms(2000);
    group.cut_off = None;
    group.run_ms(2000);
    assert_eq!(group.values(), [Some("on"); 3]);
    assert!(group.carried_entries < 50, "{}", group.carried_entries);
}

#[test]
fn a_lockout_wins_over_later_changes_that_did_not_know_it() {
    let mut group = Group::new();
    group.cut_off = Some(2);
    group.set(0, Some("off ~a"));
    group.run_ms(100);
    group.set(2, Some("on ~b"));
    group.cut_off = None;
    group.run_ms(2000);
    assert_eq!(group.values(), [Some("off ~a"); 3]);
}

#[test]
fn reclaimed_names_do_not_return_with_an_old_file() {
    let mut group = Group::new();
    group.nodes[1].set_users_in_files([b"user7".to_vec()].into());
    group.set_many(2, 0..210, Some("on"));
    group.run_ms(100);
    let old = group.nodes[2].table().clone();
    group.cut_off = Some(2);
    group.set_many(0, 0..200, None);
    group.run_ms(5000);
    assert_eq!(group.counts(), [210; 3]);
    group.cut_off = None;
    group.run_ms(10_000);
    assert_eq!(group.counts(), [11; 3], "ten users, and the name in a file");
    group.set_many(0, 0..1, Some("new"));
    let expected = group.nodes[0].table().clone();
    for (run, table) in [(2, old), (3, Table::default())] {
        group.nodes[2] = started(2, table, run);
        group.run_ms(50);
        assert!(
            group.nodes[2].is_informed()
                && group.nodes[2].table().value(&(Kind::User, b"user9".to_vec())).is_none()
        );
        group.run_ms(5000);
        assert!(group.nodes.iter().all(|node| *node.table() == expected));
    }
}

/// Each node changes its own names, so the result is known.
#[test]
#[ignore = "long"]
fn reclaiming_loses_no_change_under_cuts_and_restarts() {
    for seed in 0..12 {
        let mut group = Group::new();
        let mut rng = Rng::new(seed);
        let mut files = [(); 3].map(|()| Table::default().to_file());
        let mut existing = std::collections::BTreeSet::new();
        for run in 2..50 {
            let index = rng.below(3) as usize;
            let first = index as u64 * 1000 + rng.below(3) * 50;
            let value = (rng.below(3) == 0).then_some("on");
            existing.remove(&first);
            existing.extend(value.map(|_| first));
            group.set_many(index, first..first + 50, value);
            group.cut_off = Some(rng.below(8) as usize);
            group.run_ms(rng.below(2000));
            files[index] += &group.nodes[index].take_unsaved().to_block();
            if rng.below(8) == 0 {
                let table = Table::from_file(files[index].as_bytes()).unwrap();
                assert!(table == *group.nodes[index].table());
                group.nodes[index] = started(index, table, run);
            }
        }
        group.cut_off = None;
        group.run_ms(15_000);
        for node in &group.nodes {
            let users = node.table().of_kind(Kind::User);
            assert_eq!(
                users.iter().filter(|user| user.1.is_some()).count(),
                existing.len() * 50,
                "seed {seed}"
            );
            assert!(node.digest() == group.nodes[0].digest() && node.table().reclaimed_generation() > 0);
        }
    }
}

#[test]
fn a_busy_peer_sends_its_table_once_for_many_questions() {
    let mut group = Group::new();
    group.set_many(0, 0..100, Some("on"));
    group.run_ms(100);
    group.nodes[1] = started(1, Table::default(), 2);
    for _ in 0..10 {
        group.now_ms += 300;
        group.nodes[1].tick(Monotonic::from_ms(group.now_ms), &mut group.rng);
    }
    group.cut_off = Some(2);
    group.carried_entries = 0;
    group.run_ms(100);
    assert_eq!(group.counts()[1], 100);
    // Each of the two nodes can ask the other.
    assert!(group.carried_entries <= 200, "{}", group.carried_entries);
}
