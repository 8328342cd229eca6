//! Votes on claims of slots: the conditions for a vote, and the use of the votes.

use super::*;
use crate::messages::ClaimRequest;
use crate::slot_migration::{AGREEMENT_MAX_MS, EPOCH_IS_OLD};
use crate::wire::SHOAL_VERSION;

/// The slot that moves. Its first owner is node 2.
const SLOT: u16 = 2;
/// A slot of node 0.
const GRANTED: u16 = 0;

fn header(node: u32) -> Header {
    Header { shoal_version: SHOAL_VERSION, ..fixture::header(node) }
}

fn claim(node: u32, config_epoch: u64, slots: SlotSet) -> Header {
    Header { config_epoch, slots: slots.into(), ..header(node) }
}

/// The sender asks for a vote, so that it may claim [`SLOT`] of node 2 with this epoch.
fn request(bench: &mut Bench, header: Header, epoch: u64) -> Outputs {
    let claims = vec![ClaimRequest { epoch, source: id(2), source_epoch: 3, slots: Arc::new(only(SLOT)) }];
    bench.receive(header, Body::Ping(extended(Extensions { claims, ..Extensions::default() })))
}

/// The epochs of votes for node 1.
fn votes(outputs: &Outputs) -> Vec<u64> {
    pick!(outputs.messages, (1, message) if message.body == Body::AuthAck => message.header.current_epoch)
}

/// Node 1 asks for a vote. Returns the epochs of the votes.
fn ask(bench: &mut Bench, epoch: u64) -> Vec<u64> {
    votes(&request(bench, header(1), epoch))
}

/// Waits until all elections with a vote of this node must be over.
fn pass_time(bench: &mut Bench) {
    bench.after(2 * TIMEOUT_MS);
    bench.open_links();
}

/// The replica of `primary` asks for a vote and gets it.
fn elect_replica_of(bench: &mut Bench, primary: u32) {
    bench.fail(primary);
    assert!(bench.grants_vote(Header { current_epoch: 7, ..header(primary + 3) }));
}

#[test]
fn one_vote_in_each_epoch_and_not_before_it_is_saved() {
    let mut bench = Bench::new(0);
    bench.persists = false;
    assert_eq!(ask(&mut bench, 9), [], "it is not saved");
    bench.persists = true;
    assert_eq!(votes(&bench.give(bench.outputs.persisted())), [9]);
    assert_eq!(bench.machine.state.last_vote_epoch(), 9);
    assert_eq!(ask(&mut bench, 9), [9], "the vote may have been lost");
    assert_eq!(ask(&mut bench, 8), [], "an election may have been won in that epoch");
    // A replica does not get a vote in this epoch either.
    bench.fail(2);
    assert!(!bench.grants_vote(Header { current_epoch: 9, ..header(5) }));
    assert_eq!(ask(&mut bench, 10), [10]);
}

/// A claimant or a source may have been replaced without knowing it.
/// It must not take slots from the elected replica.
#[test]
fn no_vote_against_an_elected_replica() {
    for primary in [1, 2] {
        let mut bench = Bench::new(0);
        elect_replica_of(&mut bench, primary);
        assert_eq!(ask(&mut bench, 9), [], "of node {primary}");
        bench.pong(header(primary + 3));
        pass_time(&mut bench);
        assert_eq!(ask(&mut bench, 9), [], "it may have been elected since, and cut off");
        bench.pong(header(primary + 3));
        assert_eq!(ask(&mut bench, 9), [9], "the election has failed");

        // Here the claim of the elected replica is already known.
        let mut bench = Bench::new(0);
        bench.pong(Header { sender: id(primary + 3), config_epoch: 7, ..header(primary) });
        assert_eq!(ask(&mut bench, 9), [], "of node {primary}, which is known to be replaced");
    }
}

#[test]
fn no_vote_when_the_source_has_taken_a_grant_back() {
    for (config_epoch, expected) in [(8, vec![9]), (80, Vec::new())] {
        let mut bench = Bench::new(0);
        bench.pong(Header { config_epoch, ..header(2) });
        assert_eq!(ask(&mut bench, 9), expected);
    }
}

/// A vote counts after a restart of the voter, too. The replica may have been elected and then disconnected.
#[test]
fn a_vote_against_a_primary_is_remembered() {
    for forgets in [false, true] {
        let mut bench = Bench::new(0);
        elect_replica_of(&mut bench, 2);
        bench.restart();
        pass_time(&mut bench);
        assert_eq!(ask(&mut bench, 9), []);
        match forgets {
            true => assert_eq!(bench.command(ClusterCommand::Forget { node: name(5) }).reply(), OK),
            false => drop(bench.pong(header(5))),
        }
        assert_eq!(ask(&mut bench, 9), [9], "forgets: {forgets}");
        assert_eq!(bench.outputs.saved().voted_against, []);
    }
}

/// Older versions do not save for which replica a node has voted.
/// After a restart the node only knows whether that vote can matter.
#[test]
fn a_restarted_voter_may_refuse_a_vote() {
    for (last_vote_epoch, expected) in [(3, vec![9]), (4, Vec::new())] {
        let mut bench = Bench::start(config(), Some(&NodesConf { last_vote_epoch, ..saved(0) }));
        assert_eq!(ask(&mut bench, 9), expected, "the last vote was in epoch {last_vote_epoch}");
        pass_time(&mut bench);
        assert_eq!(ask(&mut bench, 10), [10]);
    }
}

/// The state machine is node 0. The other primaries have this version.
fn among(shoal_version: u8) -> Bench {
    let mut bench = Bench::new(0);
    (1..3).for_each(|node| drop(bench.pong(Header { shoal_version, ..header(node) })));
    bench
}

/// The executor wants to take [`SLOT`] of node 2.
fn agree(bench: &mut Bench, ticket: u64) -> Outputs {
    bench.tell(NodeMessage::AgreeOnEpoch { ticket, above: 0, source: id(2), slots: only(SLOT) })
}

/// Returns the epochs of all requests for votes, with the receivers.
fn requests(outputs: &Outputs) -> Vec<(u32, u64)> {
    let claims = outputs.gossip().map(|(node, gossip)| (node, &gossip.extensions.claims));
    claims.flat_map(|(node, claims)| claims.iter().map(move |claim| (node, claim.epoch))).collect()
}

fn agreed(outputs: &Outputs) -> Vec<(u64, u64)> {
    pick!(outputs.told(), MachineMessage::EpochAgreed { ticket, epoch } => (*ticket, *epoch))
}

fn vote(bench: &mut Bench, node: u32, current_epoch: u64) -> Outputs {
    bench.receive(Header { current_epoch, ..header(node) }, Body::AuthAck)
}

#[test]
fn a_majority_of_votes_is_an_agreement() {
    let mut bench = among(SHOAL_VERSION);
    assert_eq!(requests(&agree(&mut bench, 5)), [(1, 7), (2, 7)]);
    assert_eq!(bench.machine.state.last_vote_epoch(), 7, "it has voted itself");
    assert_eq!(agreed(&vote(&mut bench, 4, 7)), [], "a replica has no vote");
    assert_eq!(agreed(&vote(&mut bench, 1, 6)), [], "an older epoch");
    // Without an answer, the node asks in another epoch. Votes in both epochs count.
    assert!(requests(&bench.after(100)).contains(&(2, 8)));
    assert_eq!(agreed(&vote(&mut bench, 1, 7)), [(5, 7)]);
    assert_eq!(agreed(&vote(&mut bench, 2, 7)), [], "only once");
    // The node stops asking after a time limit.
    agree(&mut bench, 6);
    bench.after(AGREEMENT_MAX_MS);
    let epoch = bench.machine.current_epoch();
    assert!(epoch < 40, "{epoch} epochs were used up");
    assert_eq!((requests(&bench.after(5000)), bench.machine.current_epoch()), (Vec::new(), epoch));
}

/// A node votes for its own claim only under the usual conditions.
/// Here it has voted for a replica of the source.
#[test]
fn a_claimant_may_refuse_its_own_vote() {
    let mut bench = among(SHOAL_VERSION);
    elect_replica_of(&mut bench, 2);
    let epoch = requests(&agree(&mut bench, 5))[0].1;
    assert_eq!(agreed(&vote(&mut bench, 1, epoch)), []);
    assert_eq!(agreed(&vote(&mut bench, 2, epoch)), [(5, epoch)]);
}

/// Redis does not vote on claims. Instead, a majority must know the next epoch.
#[test]
fn without_votes_a_majority_must_know_the_next_epoch() {
    let mut bench = among(0);
    assert_eq!(requests(&agree(&mut bench, 5)), []);
    assert_eq!(agreed(&vote(&mut bench, 1, 7)), []);
    let mut known = |epoch| agreed(&bench.pong(Header { shoal_version: 0, ..in_epoch(1, epoch) }));
    assert_eq!((known(7), known(8)), (vec![], vec![(5, 7)]));
}

/// A node that has just started does not know yet which nodes vote. It must still wait for votes.
#[test]
fn a_claim_waits_for_votes_before_the_voters_are_known() {
    let mut bench = Bench::new(0);
    agree(&mut bench, 5);
    let header = Header { current_epoch: 20, ..header(1) };
    bench.receive(header.clone(), Body::Fail { node: id(5) });
    bench.pong(header);
    assert!(!requests(&bench.after(100)).is_empty());
    assert_eq!(agreed(&bench.outputs), []);
}

/// If the epoch of this node has increased since the vote, no primary has voted for a claim with it.
#[test]
fn a_claim_with_an_old_epoch_is_refused() {
    for (epoch, owner, reply) in [(9, 0, OK), (8, 2, Some(Err(EPOCH_IS_OLD)))] {
        let mut bench = Bench::new(0);
        bench.machine.state.me_mut().config_epoch = 9;
        let take = ClusterCommand::TakeSlots { slots: only(SLOT), from: id(2), epoch, epoch_max: 50 };
        assert_eq!((bench.command(take).reply(), bench.owner(SLOT)), (reply, Some(owner)));
    }
}

/// A node that lost a slot without knowing it can only claim it with a greater epoch than the last claim of
/// its owner. Otherwise it would get a slot that the owner has granted to another node.
#[test]
fn a_former_owner_claims_a_granted_slot_above_the_epoch_it_was_claimed_with() {
    for (epoch, expected) in [(7, 2), (8, 1)] {
        let mut bench = Bench::new(0);
        bench.pong(claim(1, 6, with(1, SLOT)));
        bench.pong(claim(2, 7, slots_of(2)));
        bench.pong(claim(2, 9, without(2, SLOT)));
        bench.pong(claim(1, epoch, with(1, SLOT)));
        assert_eq!(bench.owner(SLOT), Some(expected), "claimed with {epoch}");
    }
}

/// The claim of a failed target arrives after the source has taken its grant back.
#[test]
fn a_slot_that_is_claimed_again_is_safe_from_older_claims() {
    let mut bench = Bench::new(0);
    bench.pong(claim(2, 3, without(2, SLOT)));
    bench.pong(claim(2, 9, slots_of(2)));
    bench.pong(claim(1, 8, with(1, SLOT)));
    assert_eq!(bench.owner(SLOT), Some(2));
}

/// A replica that was disconnected does not get slots that its primary has given away. This holds even if the
/// primary has a greater epoch than the new owner now. The replica is informed about the new owner.
#[test]
fn a_replica_is_not_elected_for_slots_that_moved_away() {
    for moves in [false, true] {
        let mut bench = Bench::new(0);
        if moves {
            bench.pong(claim(1, 7, with(1, SLOT)));
            bench.pong(claim(2, 9, without(2, SLOT)));
        }
        bench.fail(2);
        assert_eq!(bench.grants_vote(Header { current_epoch: 20, config_epoch: 9, ..header(5) }), !moves);
        assert_eq!(bench.outputs.updates(SLOT), Vec::from_iter(moves.then_some((id(1), 7, true))));
    }
}

/// An elected node may stop before its executor has deleted the keys of other nodes' slots.
/// It then deletes them after the restart, and does not consider these slots importing.
#[test]
fn keys_of_other_nodes_are_deleted_after_an_election() {
    for elected in [false, true] {
        let mut bench = Bench::new(3);
        if elected {
            bench.failover(FailoverKind::Takeover);
            bench.restart();
        }
        let outputs = bench.tell(NodeMessage::Loaded {
            slots_with_keys: Box::new([0, SLOT].into_iter().collect()),
            offset: 0,
        });
        assert_eq!(
            outputs.view_actions(),
            Vec::from_iter(elected.then(|| ViewAction::DropSlots { slots: only(SLOT) }))
        );
        assert!(bench.machine.state.slots().importing().is_empty());
    }
}

#[test]
fn a_replica_that_has_left_its_shard_deletes_its_keys_after_a_restart() {
    let mut bench = Bench::new(3);
    bench.command(ClusterCommand::LeaveShard);
    bench.restart();
    let outputs =
        bench.tell(NodeMessage::Loaded { slots_with_keys: Box::new([0].into_iter().collect()), offset: 0 });
    assert_eq!(outputs.view_actions(), [ViewAction::DropSlots { slots: only(0) }]);
    assert!(bench.machine.state.slots().importing().is_empty());
}

/// An overtaken message may claim a slot that has no other owner.
/// That claim does not have the current epoch of the sender.
#[test]
fn an_overtaken_claim_has_its_own_epoch() {
    let mut bench = Bench::new(0);
    bench.command(ClusterCommand::DeleteSlots { slots: vec![SLOT] });
    bench.pong(claim(2, 9, without(2, SLOT)));
    bench.pong(header(2));
    let state = &bench.machine.state;
    assert_eq!(state.slots().claim(state.nodes(), SLOT), Some((NodeKey(2), 3)));
    bench.pong(claim(1, 8, with(1, SLOT)));
    assert_eq!(bench.owner(SLOT), Some(1));
}

/// The state machine is node 0. It has granted one of its slots, and takes it back because the target has
/// failed.
fn reclaimer() -> Bench {
    let mut bench = among(SHOAL_VERSION);
    bench.command(ClusterCommand::GrantSlots { slots: only(GRANTED) });
    let outputs = bench.tell(NodeMessage::Reclaim { slots: only(GRANTED), above_epoch: Some(70) });
    assert_eq!(requests(&outputs), [(1, 71), (2, 71)], "above what the target may have claimed them with");
    bench
}

/// Whether the executor is informed that it may serve the slot again, if this node still owns it.
fn is_released(outputs: &Outputs) -> bool {
    outputs.told().iter().any(|message| matches!(message, MachineMessage::Reclaimed { .. }))
}

/// The target may have claimed the slots, and a majority may know that.
/// So the source needs a vote to take them back.
#[test]
fn a_grant_is_taken_back_by_vote() {
    let mut bench = reclaimer();
    // The node does not give up.
    bench.after(2 * AGREEMENT_MAX_MS);
    bench.open_links();
    let asked = bench.after(TIMEOUT_MS / 4);
    let epoch = bench.machine.current_epoch();
    assert!(!is_released(&bench.outputs) && !bench.machine.header().slots.contains(GRANTED));
    assert!(requests(&asked).contains(&(1, epoch)));
    assert!(!is_released(&vote(&mut bench, 1, 71)), "it may have learned about another owner since");
    assert!(is_released(&vote(&mut bench, 1, epoch)));
    assert_eq!((bench.me().config_epoch, bench.machine.header().config_epoch), (epoch, epoch));
    assert!(bench.machine.header().slots.contains(GRANTED));
    assert_eq!(requests(&bench.after(2000)), []);
}

/// After a restart, this node would claim the other granted slot with the new epoch, too.
#[test]
fn a_grant_is_not_taken_back_while_another_grant_exists() {
    let mut bench = reclaimer();
    bench.command(ClusterCommand::GrantSlots { slots: only(3) });
    assert!(!is_released(&vote(&mut bench, 1, 71)));
    bench.tell(NodeMessage::Reclaim { slots: only(3), above_epoch: None });
    assert!(is_released(&vote(&mut bench, 1, 71)));
    assert!(bench.machine.header().slots.contains(GRANTED));
}

/// A primary knows a claim of the target, or of a replica that was elected in place of the source.
#[test]
fn a_grant_is_not_taken_back_from_a_new_owner() {
    for (votes, takes_all) in [(false, false), (false, true), (true, false)] {
        let mut bench = reclaimer();
        let slots = Arc::new(if takes_all { slots_of(0) } else { only(GRANTED) });
        if votes {
            // The majority has voted before.
            vote(&mut bench, 2, 71);
        }
        let mut outputs = bench.receive(header(2), Body::Update { node: id(1), config_epoch: 60, slots });
        outputs.extend(bench.after(200));
        let owner = Some(u32::from(!votes));
        assert_eq!(bench.owner(GRANTED), owner, "voted: {votes}, all: {takes_all}");
        assert_eq!(is_released(&outputs), !votes, "the executor redirects its clients");
        assert_eq!(bench.me().is_replica(), takes_all);
        assert_eq!(requests(&bench.after(500)), []);
        vote(&mut bench, 2, 71);
        assert_eq!(bench.owner(GRANTED), owner, "a vote that comes late");
    }
}

/// A primary that knows the claim of the target does not vote. It informs the source about the new owner.
#[test]
fn no_vote_against_the_claim_of_the_target() {
    for is_claimed in [false, true] {
        let mut bench = Bench::new(0);
        bench.pong(claim(2, 3, without(2, SLOT)));
        if is_claimed {
            bench.pong(claim(1, 60, with(1, SLOT)));
        }
        let outputs = request(&mut bench, claim(2, 3, without(2, SLOT)), 71);
        assert_eq!(outputs.sent(), [("pong", 2), (if is_claimed { "update" } else { "auth-ack" }, 2)]);
        assert_eq!(outputs.updates(SLOT).contains(&(id(1), 60, true)), is_claimed);
    }
}

#[test]
fn odd_epochs_from_a_file_or_a_peer_break_no_assertion() {
    for (current_epoch, last_vote_epoch) in [(0, 0), (6, 9), (u64::MAX, 0), (u64::MAX, u64::MAX)] {
        let mut bench =
            Bench::start(config(), Some(&NodesConf { current_epoch, last_vote_epoch, ..saved(1) }));
        bench.command(ClusterCommand::BumpEpoch);
        bench.tell(NodeMessage::AgreeOnEpoch { ticket: 1, above: 0, source: id(0), slots: only(0) });
        bench.after(3 * TIMEOUT_MS);
        bench.pong(in_epoch(2, u64::MAX));
        bench.after(3 * TIMEOUT_MS);
        assert!(bench.outputs.saved().last_vote_epoch >= last_vote_epoch);
    }
}
