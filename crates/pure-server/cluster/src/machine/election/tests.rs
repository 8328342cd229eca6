//! Tests of elections, without the other parts of the machine.

use super::*;
use crate::machine::fixture::*;

fn run(election: &mut Election, state: &mut State) -> Vec<Effect> {
    election.run(state, &mut Rng::new(1), &just_cut_off(100))
}

/// Lets node 1 fail. Returns the election of its replica, and the delay.
fn schedule(state: &mut State) -> (Election, u64) {
    let mut election = Election::new(state, None);
    fail(state, 1);
    run(&mut election, state);
    let Phase::Scheduled { at, is_first: true, .. } = election.phase else { panic!() };
    (election, at.ms_since(state.now()))
}

/// Returns an election that has asked for votes in epoch 7.
fn voting(state: &mut State) -> Election {
    let (mut election, delay_ms) = schedule(state);
    pass(state, delay_ms);
    assert_eq!(run(&mut election, state), [], "the epoch is not saved");
    assert_eq!(state.take_actions(), [Action::RequestVotes { epoch: 7 }]);
    assert_eq!(election.request_votes(state, 7), Some(Effect::RequestVotes { epoch: 7, voters: None }));
    election
}

#[test]
fn a_majority_promotes_the_replica() {
    let mut state = state(4);
    let mut election = voting(&mut state);
    for (voter, effects) in [(0, vec![]), (2, vec![Effect::Promote])] {
        election.on_vote(&mut state, NodeKey(voter), 7);
        assert_eq!(run(&mut election, &mut state), effects);
    }
    assert_eq!(state.me().config_epoch, 7);
}

/// Node 0 votes, and then says that it follows node 3. This node does not know about that promotion.
#[test]
fn a_replaced_voter_neither_counts_nor_shrinks_the_majority() {
    let mut state = state(4);
    let mut election = voting(&mut state);
    election.on_vote(&mut state, NodeKey(0), 7);
    crate::machine::slots::learn(&mut state, NodeKey(0), &Header { primary: Some(id(3)), ..header(0) });
    election.on_vote(&mut state, NodeKey(2), 7);
    assert_eq!(run(&mut election, &mut state), []);

    // With two such shards, the failed primary alone would be a majority of the known voters.
    crate::machine::slots::learn(&mut state, NodeKey(2), &Header { primary: Some(id(5)), ..header(2) });
    election.on_vote(&mut state, NodeKey(1), 7);
    assert_eq!(run(&mut election, &mut state), []);

    crate::machine::slots::on_update(&mut state, id(3), 6, &slots_of(0).into());
    election.on_vote(&mut state, NodeKey(3), 7);
    assert_eq!(run(&mut election, &mut state), [Effect::Promote]);
}

#[test]
fn a_manual_failover_ends_with_the_pause_of_the_primary() {
    for (named_ms, limit_ms) in [(None, 5000), (Some(1000), 1000), (Some(20_000), 9000)] {
        let mut state = state(4);
        state.replace_config(crate::ClusterConfig { manual_failover_timeout_ms: 9000, ..config() }.into());
        let mut election = Election::new(&mut state, None);
        election.begin_manual(&mut state, false);
        election.record_paused_primary(&mut state, NodeKey(1), &Header { paused: true, ..header(1) });
        named_ms.into_iter().for_each(|pause_ms| election.record_pause(&state, NodeKey(1), pause_ms));
        for (after_ms, is_manual) in [(limit_ms, true), (1, false)] {
            pass(&mut state, after_ms);
            election.cron(&mut state);
            assert_eq!(election.is_manual(), is_manual, "{named_ms:?}");
        }
    }
}

#[test]
fn a_manual_failover_ends_with_the_process_that_has_paused() {
    let mut state = state(4);
    let mut election = Election::new(&mut state, None);
    election.begin_manual(&mut state, false);
    for (paused, process, is_manual) in [(true, 7, true), (false, 7, true), (false, 8, false)] {
        election.record_paused_primary(&mut state, NodeKey(1), &Header { paused, process, ..header(1) });
        assert_eq!(election.is_manual(), is_manual, "{paused} {process}");
    }
}

/// A failed primary does not delay other elections if no replica can replace it, or if it failed long
/// ago.
#[test]
fn elections_of_failed_shards_start_one_after_the_other() {
    for (failed, ago_ms, delay_ms) in
        [(&[][..], 0, 100), (&[0], 0, 120), (&[3, 0], 0, 100), (&[0], 4 * TIMEOUT_MS + 100, 100)]
    {
        let mut state = state(4);
        failed.iter().for_each(|&node| fail(&mut state, node));
        pass(&mut state, ago_ms);
        assert_eq!(schedule(&mut state).1, delay_ms, "{failed:?}");
    }
}

#[test]
fn an_unfit_replica_lets_a_fit_one_ask_first_unless_that_loses_data() {
    for (is_durable, other_offset, rank) in [(true, 99, 1), (false, 100, 1), (false, 99, 0)] {
        let mut state = state(4);
        state.replace_config(crate::ClusterConfig { is_durable, ..config() }.into());
        state.nodes_mut().set_primary(NodeKey(5), Some(NodeKey(1)));
        state.node_mut(NodeKey(5)).unwrap().replication_offset = other_offset;
        ranking::record_unfit(&mut state, &[id(4)]);
        assert_eq!(ranking::rank(&state, &just_cut_off(100)), rank);
    }
}

/// An attempt between two others would take the epoch of one of the three.
#[test]
fn a_repeated_election_starts_after_all_waiting_ones() {
    for (failed, delay_ms) in [(1, 20), (0, 60)] {
        let mut state = state(4);
        fail(&mut state, failed);
        let mut election = voting(&mut state);
        pass(&mut state, QUICK_ELECTION_MS + 1);
        run(&mut election, &mut state);
        assert_eq!(election.phase.begins(), Some(state.now().plus_ms(delay_ms)));
    }
}
