//! Single events of operation, each with both values of `down-on-refusal`.

use super::process::GROUP;
use super::world::World;
use crate::whole_nodes::replication::world::{Changes, FIRST_PORT, STEP_MS};
use shoal_sentinel::{Input, Request};

/// A server that stops for this time does not return during a test.
const LONG_MS: u64 = 1_000_000;

struct Group(World);

/// Runs a scenario with three Sentinels and two replicas. Its second argument tells whether refusals count.
fn check(scenario: impl Fn(&mut Group, bool)) {
    for first in [0, 1] {
        let mut worlds = (first..1000).step_by(2).map(World::new);
        let mut group =
            Group(worlds.find(|world| world.processes.len() == 3 && world.stranger() == 3).unwrap());
        group.0.form().unwrap();
        group.within(10_000, World::is_healed);
        group.pass(1500);
        scenario(&mut group, first == 0);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.0.report.log);
        }
    }
}

impl Group {
    fn pass(&mut self, time_ms: u64) {
        (0..time_ms / STEP_MS).for_each(|_| self.0.step().unwrap());
    }

    #[track_caller]
    fn within(&mut self, limit_ms: u64, is_reached: impl Fn(&mut World) -> bool) {
        let end_ms = self.0.nodes.now_ms + limit_ms;
        while !is_reached(&mut self.0) {
            assert!(self.0.nodes.now_ms < end_ms, "not within {limit_ms} ms");
            self.pass(STEP_MS);
        }
    }

    /// Counts up at the first node. Returns the number of confirmed writes.
    fn count(&mut self, time_ms: u64) -> u64 {
        let write = |_| {
            let is_confirmed = self.0.nodes.members[0].try_write(&["INCR", "count"]);
            self.0.nodes.observe(0, Changes::One).unwrap();
            self.pass(STEP_MS);
            u64::from(is_confirmed)
        };
        (0..time_ms / STEP_MS).map(write).sum()
    }

    fn ask_for_failover(&mut self) {
        let request = Request::Failover { group: GROUP.to_owned() };
        self.0.processes[0].deliver(Input::Request { ticket: u64::MAX, request });
    }
}

fn has_new_master(world: &mut World) -> bool {
    world.processes.iter().all(|process| process.master_port() != Some(FIRST_PORT))
}

#[test]
fn a_quick_restart_is_a_failure_only_on_request() {
    check(|group, is_fast| {
        group.0.stop_node(0, if is_fast { 1900 } else { 700 }, true);
        group.within(15_000, World::is_healed);
        assert_eq!(group.0.report["promotions"], u64::from(is_fast));
    });
}

#[test]
fn a_replica_that_has_missed_restarts_does_not_replace_the_master() {
    check(|group, _| {
        (1..3).for_each(|replica| group.0.stop_node(replica, 1500, true));
        let mut confirmed = 0;
        for _ in 0..3 {
            group.0.stop_node(0, STEP_MS, true);
            confirmed += group.count(500);
        }
        group.within(15_000, World::is_healed);
        assert_eq!(group.0.nodes.members[1].ask("GET count"), format!("\"{confirmed}\""));
    });
}

#[test]
fn restarts_that_no_sentinel_has_seen_do_not_make_a_stranger() {
    check(|group, _| {
        let returns_at_ms = group.0.nodes.now_ms + 2000;
        group.0.processes.iter_mut().for_each(|process| process.crash(returns_at_ms));
        (1..3).for_each(|replica| group.0.stop_node(replica, 2000, true));
        for _ in 0..3 {
            group.0.stop_node(0, STEP_MS, true);
            group.count(500);
        }
        group.within(15_000, World::is_healed);
        assert_eq!(group.0.report["promotions"], 0);
    });
}

#[test]
fn a_restarting_replica_is_preferred_to_an_outdated_one() {
    check(|group, _| {
        group.0.stop_node(2, 12_000, true);
        let confirmed = group.count(500);
        group.pass(11_500);
        group.0.stop_node(1, 800, true);
        group.0.lose_file(0, STEP_MS);
        group.within(20_000, World::is_healed);
        assert_eq!(group.0.nodes.members[2].ask("GET count"), format!("\"{confirmed}\""));
    });
}

#[test]
fn empty_replicas_are_not_promoted_and_do_not_block_the_next_failover() {
    check(|group, _| {
        group.0.stop_node(0, 5000, true);
        group.0.lose_file(1, 100);
        group.0.lose_file(2, 100);
        group.within(15_000, World::is_healed);
        assert_eq!(group.0.report["promotions"], 0);
        group.0.stop_node(0, LONG_MS, false);
        group.within(5000, has_new_master);
    });
}

#[test]
fn a_returning_master_is_demoted_at_once() {
    check(|group, _| {
        group.0.stop_node(0, 15_000, true);
        group.pass(15_000);
        group.within(600, |world| world.nodes.members[0].facts().is_some_and(|facts| !facts.is_primary));
    });
}

#[test]
fn a_master_without_its_file_is_replaced_although_clients_fill_it() {
    check(|group, _| {
        group.0.lose_file(0, STEP_MS);
        group.count(1000);
        group.within(15_000, World::is_healed);
    });
}

#[test]
fn a_stranger_is_replaced_and_keeps_its_data() {
    check(|group, _| {
        group.0.let_stranger_in(0, LONG_MS);
        group.0.nodes.members[3].returns_at_ms = 0;
        group.within(5000, has_new_master);
        // The file of a Sentinel tells which data are those of the group.
        group.0.processes.iter_mut().for_each(|process| process.crash(0));
        group.pass(12_000);
        assert!(group.0.nodes.members[3].facts().unwrap().is_primary);
    });
}

#[test]
fn members_can_exchange_their_addresses() {
    check(|group, _| {
        group.0.exchange(0, 1, 100);
        group.within(12_000, World::is_healed);
    });
}

#[test]
fn the_only_copy_takes_over_at_the_address_of_the_master() {
    check(|group, _| {
        group.0.exchange(0, 1, 100);
        group.0.lose_file(0, 100);
        group.0.lose_file(2, 100);
        group.within(25_000, World::is_healed);
    });
}

#[test]
fn a_requested_failover_waits_for_the_last_write() {
    check(|group, _| {
        let until_ms = group.0.nodes.now_ms + 2500;
        (1..3).for_each(|replica| group.0.nodes.partitions.separate(0, replica, until_ms));
        let mut confirmed = group.count(500);
        group.ask_for_failover();
        confirmed += group.count(5000);
        group.within(10_000, |world| has_new_master(world) && world.is_healed());
        assert_eq!(group.0.nodes.members[1].ask("GET count"), format!("\"{confirmed}\""));
    });
}

#[test]
fn a_requested_failover_is_given_up_if_no_replica_catches_up() {
    check(|group, _| {
        (1..3).for_each(|replica| group.0.nodes.partitions.separate(0, replica, LONG_MS));
        group.count(500);
        group.ask_for_failover();
        group.pass(7000);
        assert_eq!((group.count(STEP_MS), group.0.report["promotions"]), (1, 0));
    });
}

#[test]
fn replicas_that_have_copied_a_stranger_do_not_make_its_data_those_of_the_group() {
    check(|group, _| {
        const AWAY_MS: u64 = 30_000;
        group.0.let_stranger_in(0, AWAY_MS);
        group.0.nodes.members[3].returns_at_ms = 0;
        for replica in [1, 2] {
            group.0.lose_file(replica, STEP_MS);
        }
        group.pass(6000);
        for replica in [1, 2] {
            group.0.stop_node(replica, STEP_MS, true);
        }
        group.pass(6000);
        for replica in [1, 2] {
            group.0.stop_node(replica, AWAY_MS, true);
        }
        group.pass(AWAY_MS + 10_000);
        let named = group.0.processes.iter().map(super::process::Process::master_port);
        assert!(named.into_iter().all(|port| port == Some(FIRST_PORT)));
    });
}
