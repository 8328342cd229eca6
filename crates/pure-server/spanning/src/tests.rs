//! Tests of the protocol, with participants that have no keys.
//! `testing/model` explores all orders of its events.

use crate::*;
use shoal_protocol::{OwnedRequest, RequestReader, SlotRanges};
use shoal_state_machine::Monotonic;

const ID: SpanId = SpanId { process: 0xabc, number: 7 };
const OTHER: SpanId = SpanId { process: 0xabc, number: 8 };
const THIRD: SpanId = SpanId { process: 0, number: u64::MAX };

/// Node 1 has the slots from 100 to 199, and so on. The order of the IDs is the reverse.
fn owner(slot: u16) -> Option<Peer> {
    (slot < 300).then(|| Peer([9 - (slot / 100) as u8; 40]))
}

fn call(slot: u16, may_write: bool) -> Call {
    Call { slot, may_write, step: SlotCommand::new(0, ["PING"]) }
}

fn lock(need: Need, slot: u16, waits: bool) -> LockRequest {
    LockRequest { need, slots: SlotRanges::one(slot), waits }
}

/// The messages since the last call, as the number of the node and the verb.
fn sent(attempt: &mut Attempt) -> String {
    attempt.proceed();
    let messages = attempt.take_messages().into_iter();
    messages
        .map(|(peer, message)| format!("{}{}", 9 - peer.0[0], message.verb.name()))
        .collect::<Vec<_>>()
        .join(" ")
}

fn answer(attempt: &mut Attempt, node: u16, answers: &[Answer]) {
    answers.iter().for_each(|answer| attempt.receive(owner(node * 100).unwrap(), answer.clone()));
}

fn replies(reply: &str) -> Answer {
    Answer::Replies(vec![reply.into()])
}

/// Two writes, up to the DECIDE at node 1.
fn deciding() -> Attempt {
    let mut attempt = Attempt::new(ID, &owner, &[5, 105].into_iter().collect());
    attempt.call(&owner, vec![call(5, true), call(105, true)], true);
    attempt.commit();
    assert_eq!(sent(&mut attempt), "1LOCK 1QUEUE");
    answer(&mut attempt, 1, &[Answer::Done, Answer::Done]);
    assert_eq!(sent(&mut attempt), "0LOCK 0QUEUE 0PREPARE");
    answer(&mut attempt, 0, &[Answer::Done, Answer::Done, Answer::Prepared]);
    assert_eq!(sent(&mut attempt), "1DECIDE");
    attempt
}

fn prepared() -> Participant<()> {
    let mut participant = Participant::default();
    participant.lock(Monotonic(0), 1, ID, &lock(Need::Lock, 5, true), || ()).unwrap();
    participant.branch(1, ID).unwrap().add_queued(vec![SlotCommand::new(3, ["SET", "a", ""])]).unwrap();
    assert!(participant.prepare(1, ID, 2, 105).unwrap().is_some());
    participant
}

#[test]
fn two_shards_commit_in_four_rounds() {
    let mut attempt = deciding();
    answer(&mut attempt, 1, &[replies(":105")]);
    assert_eq!(sent(&mut attempt), "0COMMIT");
    answer(&mut attempt, 0, &[replies(":5")]);
    assert_eq!(sent(&mut attempt), "1FORGET");
    assert_eq!(attempt.proceed(), Progress::Committed);
    assert_eq!(attempt.take_replies(), [b":5".to_vec(), b":105".to_vec()]);
}

#[test]
fn a_lost_decision_is_neither_aborted_nor_committed() {
    let mut attempt = deciding();
    attempt.lose(owner(105).unwrap());
    assert_eq!(sent(&mut attempt), "");
    assert_eq!(attempt.proceed(), Progress::Failed(Failure::Unknown));
    assert!(attempt.leaves_branches());
}

#[test]
fn a_refused_decision_aborts_all_branches() {
    let mut attempt = deciding();
    answer(&mut attempt, 1, &[Answer::Refused(b"TRYAGAIN now".to_vec())]);
    assert_eq!(sent(&mut attempt), "1ABORT 0ABORT");
    assert_eq!(
        attempt.proceed(),
        Progress::Failed(Failure::Temporary(crate::CodedError::new("TRYAGAIN now")))
    );
}

#[test]
fn a_decision_stays_until_all_have_committed() {
    let mut attempt = deciding();
    answer(&mut attempt, 1, &[replies(":105")]);
    assert_eq!(sent(&mut attempt), "0COMMIT");
    attempt.lose(owner(5).unwrap());
    assert_eq!(sent(&mut attempt), "");
    assert_eq!(attempt.proceed(), Progress::Failed(Failure::RepliesLost));
}

#[test]
fn a_slot_on_the_way_is_only_tried() {
    let mut attempt = Attempt::new(ID, &owner, &SlotRanges::one(5));
    assert_eq!(sent(&mut attempt), "0LOCK");
    answer(&mut attempt, 0, &[Answer::Done]);
    assert_eq!(attempt.proceed(), Progress::Ready);
    attempt.call(&owner, vec![call(205, false)], false);
    answer(&mut attempt, 2, &[Answer::Refused(b"LOCKED by another".to_vec())]);
    assert_eq!(sent(&mut attempt), "2TRY 2RUN 0ABORT 2ABORT");
    assert_eq!(attempt.proceed(), Progress::Failed(Failure::Conflict));
}

#[test]
fn reads_of_three_shards_need_two_rounds() {
    let mut attempt = Attempt::new(ID, &owner, &[5, 105, 205].into_iter().collect());
    attempt.call(&owner, [5, 105, 205].map(|slot| call(slot, false)).into(), true);
    attempt.choose_locks(false);
    attempt.commit();
    assert_eq!(sent(&mut attempt), "2SHARE 2RUN 1SHARE 1RUN 0SHARE 0RUN");
    (0..3).for_each(|node| answer(&mut attempt, node, &[Answer::Done, replies(":1")]));
    assert_eq!(sent(&mut attempt), "2PREPARE 1PREPARE 0PREPARE");
    (0..3).for_each(|node| answer(&mut attempt, node, &[Answer::Released]));
    assert_eq!(attempt.proceed(), Progress::Committed);
}

#[test]
fn readers_share_a_slot_until_a_writer_waits() {
    let mut participant = Participant::default();
    let slot = SlotRanges::one(5);
    assert_eq!(participant.lock(Monotonic(0), 1, ID, &lock(Need::Share, 5, false), || ()), Ok(()));
    assert_eq!(participant.lock(Monotonic(0), 2, OTHER, &lock(Need::Share, 5, false), || ()), Ok(()));
    assert!(participant.must_wait(3, Need::Use, slot.clone()));
    assert!(!participant.must_wait(4, Need::Read, slot.clone()));
    assert!(participant.must_wait(4, Need::Share, slot.clone()));
    assert_eq!(
        participant.lock(Monotonic(0), 5, THIRD, &lock(Need::Share, 5, false), || ()),
        Err(Refusal::Locked)
    );
    assert_eq!(
        participant.branch(1, ID).unwrap().add_run(vec![SlotCommand::new(0, ["DEL", "a"])]),
        Err(Refusal::Lost)
    );
    [1, 2].into_iter().for_each(|connection| participant.end_connection(connection));
    assert_eq!(participant.wake(), [3]);
}

#[test]
fn a_writer_that_never_waits_prepares_only_after_its_home_has_a_branch() {
    let mut attempt = Attempt::new(ID, &owner, &[5, 105, 205].into_iter().collect());
    attempt.call(&owner, [5, 105, 205].map(|slot| call(slot, true)).into(), true);
    attempt.choose_locks(false);
    attempt.commit();
    assert_eq!(sent(&mut attempt), "2TRY 2QUEUE");
    answer(&mut attempt, 2, &[Answer::Done, Answer::Done]);
    assert_eq!(sent(&mut attempt), "1TRY 1QUEUE 1PREPARE 0TRY 0QUEUE 0PREPARE");
}

#[test]
fn the_home_is_the_own_node_unless_another_one_has_large_changes() {
    for (value_bytes, first) in [(10, "0TRY 0QUEUE"), (2 << 20, "1TRY 1QUEUE")] {
        let mut attempt = Attempt::new(ID, &owner, &[5, 105, 205].into_iter().collect()).at(owner(5));
        let step = SlotCommand::new(0, ["SET", "k", &"v".repeat(value_bytes)]);
        attempt.call(&owner, vec![call(5, true), Call { step, ..call(105, true) }, call(205, true)], true);
        attempt.choose_locks(false);
        attempt.commit();
        assert_eq!(sent(&mut attempt), first);
    }
}

#[test]
fn a_working_branch_stops_only_commands_with_a_conflict() {
    let mut participant = Participant::default();
    participant.lock(Monotonic(0), 1, ID, &lock(Need::Lock, 5, true), || ()).unwrap();
    assert_eq!([false, true].map(|conflicts| participant.stops(5, |()| conflicts)), [false, true]);
    assert!(prepared().stops(5, |()| false) && !prepared().stops(6, |()| true));
}

#[test]
fn a_reservation_keeps_a_slot_for_one_connection_and_expires() {
    let mut participant = Participant::default();
    participant.reserve(Monotonic(0), 1, 5);
    assert!(participant.stops(5, |()| false));
    let lock = lock(Need::Lock, 5, false);
    assert_eq!(participant.lock(Monotonic(0), 2, OTHER, &lock, || ()), Err(Refusal::Reserved));
    assert_eq!(participant.lock(Monotonic(0), 1, ID, &lock, || ()), Ok(()));
    assert_eq!(
        (participant.tick(Monotonic::from_ms(499)), participant.tick(Monotonic::from_ms(500))),
        (vec![], vec![1])
    );
}

#[test]
fn the_end_of_a_reservation_is_reported_after_a_demotion_too() {
    let mut participant = Participant::<()>::default();
    participant.reserve(Monotonic(0), 1, 5);
    participant.step_down();
    assert_eq!(participant.tick(Monotonic::from_ms(500)), [1]);
}

#[test]
fn a_stall_of_the_participant_does_not_end_held_locks() {
    let mut participant = Participant::default();
    participant.tick(Monotonic(0));
    participant.lock(Monotonic(0), 1, ID, &lock(Need::Lock, 5, false), || ()).unwrap();
    participant.hold(Monotonic(0), 1, ID).unwrap();
    participant.tick(Monotonic::from_ms(60_000));
    assert!(participant.has_holds());
    for second in 61..120 {
        participant.tick(Monotonic::from_ms(second * 1000));
    }
    assert!(!participant.has_holds(), "the silence of the coordinator ends them");
}

#[test]
fn spans_of_one_connection_end_singly_and_pass_no_waiting_request() {
    let mut participant = prepared();
    let mut attempt = |id, slot| participant.lock(Monotonic(0), 1, id, &lock(Need::Lock, slot, false), || ());
    assert_eq!((attempt(OTHER, 6), attempt(THIRD, 6)), (Ok(()), Err(Refusal::Locked)));
    assert!(participant.must_wait(2, Need::Use, SlotRanges::one(6)));
    participant.leave(1, OTHER);
    let late = participant.lock(Monotonic(0), 1, THIRD, &lock(Need::Lock, 6, false), || ());
    assert_eq!((late, participant.wake()), (Err(Refusal::Locked), vec![2]));
    participant.leave(2, ID);
    assert_eq!(participant.orphans().count(), 0);
    participant.leave(1, ID);
    assert_eq!(participant.orphans().count(), 1);
}

#[test]
fn an_id_has_one_text() {
    for id in [ID, THIRD, SpanId { process: u64::MAX, number: u64::MAX }] {
        let record = Record::Ended(id).encode();
        assert!(record.ends_with(format!("\n{id}\r\n").as_bytes()));
        assert_eq!(Record::parse(&record), Some(Record::Ended(id)));
    }
}

#[test]
fn a_branch_that_has_missed_a_message_does_not_prepare() {
    let mut participant = Participant::default();
    participant.lock(Monotonic(0), 1, ID, &lock(Need::Lock, 5, true), || ()).unwrap();
    participant.tick(Monotonic(0).plus_ms(2000));
    participant.lock(Monotonic(0), 1, ID, &lock(Need::Lock, 6, true), || ()).unwrap();
    assert_eq!(participant.prepare(1, ID, 2, 105), Err(Refusal::Lost));
    assert!(participant.is_idle());
}

#[test]
fn a_promoted_replica_keeps_the_locks_and_asks_the_home() {
    let mut replica = Participant::<()>::default();
    Ledger::records_in(&prepared().ledger().encode())
        .unwrap()
        .into_iter()
        .for_each(|record| replica.apply(record));
    assert_eq!(replica.ledger(), prepared().ledger());
    assert_eq!(replica.lock(Monotonic(0), 2, OTHER, &lock(Need::Lock, 5, true), || ()), Err(Refusal::Locked));
    let mut recovery = replica.orphans().next().unwrap();
    assert_eq!(recovery.next(), Some((Target::OwnerOf(105), Message { id: ID, verb: Verb::Ask(105) })));
    recovery.receive(&Answer::Committed);
    assert_eq!(recovery.next(), Some((Target::Myself, Message { id: ID, verb: Verb::Commit(5) })));
    assert_eq!(replica.commit(ID).unwrap().changes.steps, [SlotCommand::new(3, ["SET", "a", ""])]);
    assert!(replica.commit(ID).is_none() && replica.is_idle());
}

#[test]
fn waiting_requests_keep_their_order() {
    let mut participant = prepared();
    let both: SlotRanges = [5, 6].into_iter().collect();
    assert!(participant.must_wait(2, Need::Lock, both.clone()));
    assert!(participant.must_wait(3, Need::Lock, SlotRanges::one(6)));
    assert!(!participant.must_wait(4, Need::Use, SlotRanges::one(6)));
    assert!(participant.must_wait(4, Need::Use, SlotRanges::one(5)));
    participant.abort(ID);
    assert_eq!(participant.wake(), [4, 2]);
    assert!(!participant.must_wait(2, Need::Lock, both));
    assert!(!participant.must_wait(4, Need::Use, SlotRanges::one(5)));
    assert_eq!(participant.wake(), [3]);
}

#[test]
fn messages_survive_their_encoding() {
    let step = SlotCommand {
        database: 2,
        is_resp3: true,
        memory: Memory::Ignored,
        kind: StepKind::Scratch,
        part_of: crate::PartOf::Rename,
        words: Words::new(["GET", ""]),
    };
    for verb in [
        Verb::Lock(LockRequest { need: Need::Lock, slots: SlotRanges::all(), waits: true }),
        Verb::Run(vec![step.clone(), step.clone()]),
        Verb::Queue(vec![SlotCommand { memory: Memory::Needed, kind: StepKind::Pipelined, ..step.clone() }]),
        Verb::Coordinate(vec![step]),
        Verb::Yield(SlotRanges::one(3)),
        Verb::Time { unix_us: 1 << 51, age_us: 9 },
        Verb::Extend { silence_ms: 7000 },
        Verb::Hold,
        Verb::Cover { age_ms: 12 },
        Verb::Observe { database: 0, wanted: Wanted::Group(b"g".to_vec()), keys: vec![b"s".to_vec()] },
        Verb::Prepare { steps: 3, home: 16383 },
        Verb::Decide { steps: 1, others: SlotRanges::default() },
        Verb::Observe { database: 1, wanted: Wanted::List, keys: vec![b"a".to_vec()] },
        Verb::Lock(lock(Need::Share, 1, false)),
        Verb::Await,
        Verb::Leave,
        Verb::Lock(lock(Need::Lock, 7, false)),
        Verb::Commit(7),
    ] {
        let message = Message { id: ID, verb };
        let mut output = shoal_protocol::OutputBuffer::new();
        message.encode(&mut output);
        let mut reader = RequestReader::new();
        reader.feed(&output.to_vec());
        assert_eq!(Message::parse(&reader.next(&Default::default()).unwrap().unwrap()), Some(message));
    }
    for line in [
        "SPAN RUN a-1 0 0 2 GET",
        "SPAN RUN a-1 0 0 0",
        "SPAN ASK a-1 16384",
        "SPAN ALIVE a-1 x",
        "SPAN ALIVE a",
    ] {
        assert_eq!(Message::parse(&OwnedRequest::new(line.split(' ')).as_request()), None, "{line}");
    }
}

#[test]
fn a_branch_cannot_replace_the_record_of_its_span() {
    let mut participant = Participant::default();
    participant.lock(Monotonic(0), 1, ID, &lock(Need::Lock, 5, true), || ()).unwrap();
    participant.branch(1, ID).unwrap().add_queued(vec![SlotCommand::new(0, ["SET", "a", ""])]).unwrap();
    participant.apply(Record::Decided { id: ID, home: 5, others: SlotRanges::one(105) });
    assert_eq!(participant.prepare(1, ID, 2, 105), Err(Refusal::Lost));
    assert!(participant.ask(ID), "the decision stays");
}
