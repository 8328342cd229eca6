//! Tests of the source and the target, with single inputs.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::*;
use shoal_state_machine::Monotonic;

const PAUSE_AT_MOST_BYTES: usize = 1000;
const TIMEOUT_MS: u64 = 60_000;

fn at(ms: u64) -> Monotonic {
    Monotonic::from_ms(ms)
}

fn view(slots_of: SlotsOf) -> ExportInput {
    ExportInput::View { slots_of, epoch: 7, is_target_gone: false, is_primary: true }
}

/// Creates an export and gives it these inputs. Returns it with the outputs of the last input.
fn export(inputs: &[ExportInput]) -> (Export, Vec<ExportOutput>) {
    let mut outputs = Vec::new();
    let mut export = Export::new(
        at(0),
        TIMEOUT_MS,
        PauseLimits { unsent_bytes: PAUSE_AT_MOST_BYTES as u64, timeout_ms: u64::MAX },
        &mut outputs,
    );
    assert_eq!(outputs, [ExportOutput::Connect]);
    for input in inputs {
        outputs.clear();
        export.handle(at(1), input.clone(), &mut outputs);
    }
    (export, outputs)
}

/// Each state of an export, with the input that leads to it.
fn way() -> [(&'static str, ExportInput); 10] {
    let ok = || ExportInput::Reply(Ok("OK".to_owned()));
    [
        ("connecting", view(SlotsOf::Mine)),
        ("reading-auth-response", ExportInput::Connected { sends_auth: true }),
        ("reading-establish-response", ok()),
        ("waiting-to-snapshot", ok()),
        ("snapshotting", ExportInput::SnapshotBegan),
        ("replicating", ExportInput::SnapshotSent),
        ("waiting-to-pause", ExportInput::Message(LinkMessage::RequestPause)),
        ("failover-paused", ExportInput::Waiting(PAUSE_AT_MOST_BYTES)),
        ("failover-granted", ExportInput::Message(LinkMessage::RequestFailover)),
        ("success", view(SlotsOf::Target)),
    ]
}

fn way_to(state: &str) -> Vec<ExportInput> {
    let end = way().iter().position(|(name, _)| *name == state).unwrap();
    way()[..=end].iter().map(|(_, input)| input.clone()).collect()
}

/// Like [`export`], with the inputs that lead to `state` and then `more`.
fn after(state: &str, more: &[ExportInput]) -> (Export, Vec<ExportOutput>) {
    export(&[&way_to(state), more].concat())
}

/// The states before the end.
fn states() -> impl Iterator<Item = &'static str> {
    way().into_iter().map(|(name, _)| name).filter(|&name| name != "success")
}

#[test]
fn an_export_passes_through_all_states() {
    use ExportOutput::{
        BeginSnapshot, Close, Ended, PauseAll, PauseWrites, Release, Send, SendAuth, SendEstablish,
    };
    for (state, expected) in [
        ("reading-auth-response", vec![SendAuth]),
        ("reading-establish-response", vec![SendEstablish]),
        ("waiting-to-snapshot", vec![Send(LinkMessage::Ack), BeginSnapshot]),
        ("snapshotting", vec![]),
        ("replicating", vec![Send(LinkMessage::SnapshotEof)]),
        ("waiting-to-pause", vec![]),
        ("failover-paused", vec![PauseWrites, Send(LinkMessage::Paused)]),
        ("failover-granted", vec![PauseAll]),
        ("success", vec![Release, Close, Ended(Outcome::Success, String::new())]),
    ] {
        let (export, outputs) = export(&way_to(state));
        assert_eq!((export.state_word(), outputs), (state, expected));
    }
}

#[test]
fn too_many_unsent_bytes_delay_the_pause() {
    let (export, outputs) = after("waiting-to-pause", &[ExportInput::Waiting(PAUSE_AT_MOST_BYTES + 1)]);
    assert_eq!((export.state_word(), outputs.len()), ("waiting-to-pause", 0));
}

/// Before the grant, a lost link, a cancellation or the loss of the slots ends a job at once.
/// Clients can continue.
#[test]
fn an_export_ends_at_once_before_the_grant() {
    for state in states().filter(|state| *state != "failover-granted") {
        for (input, outcome) in [
            (ExportInput::LinkLost, Outcome::Failed),
            (ExportInput::Cancel, Outcome::Cancelled),
            (ExportInput::Abort("Data was flushed"), Outcome::Failed),
            (view(SlotsOf::Others), Outcome::Failed),
            (ExportInput::Message(LinkMessage::GaveUp), Outcome::Failed),
        ] {
            let (export, outputs) = after(state, std::slice::from_ref(&input));
            assert_eq!(export.state(), ExportState::Ended(outcome), "{state} {input:?}");
            let has = |wanted: &ExportOutput| outputs.contains(wanted);
            assert!(has(&ExportOutput::Close));
            assert_eq!(has(&ExportOutput::Release), state == "failover-paused", "{state}");
            let has_child = matches!(state, "snapshotting" | "waiting-to-snapshot");
            assert_eq!(has(&ExportOutput::CancelSnapshot), has_child, "{state}");
        }
    }
}

#[test]
fn a_silent_target_is_given_up_and_a_pause_ends() {
    for state in states().filter(|state| !matches!(*state, "snapshotting" | "failover-granted")) {
        let (mut export, _) = export(&way_to(state));
        let mut outputs = Vec::new();
        let timeout_ms = if state == "failover-paused" { PAUSE_MAX_MS } else { TIMEOUT_MS };
        export.tick(at(timeout_ms), &mut outputs);
        assert!(!export.has_ended(), "{state}");
        export.tick(at(timeout_ms + 2), &mut outputs);
        assert!(export.has_ended(), "{state}");
    }
}

/// After the grant, the source serves none of the slots until it knows what the target has done.
#[test]
fn a_grant_lasts_until_its_result_is_known() {
    let run = |more: &[ExportInput]| after("failover-granted", more);
    for input in [
        ExportInput::LinkLost,
        ExportInput::Cancel,
        ExportInput::Abort("x"),
        ExportInput::Unreachable("x".to_owned()),
        ExportInput::Reply(Err("LOADING".to_owned())),
        ExportInput::Reply(Ok("in-progress".to_owned())),
        ExportInput::Reply(Ok("success".to_owned())),
        view(SlotsOf::Mine),
    ] {
        let (export, outputs) = run(std::slice::from_ref(&input));
        assert_eq!(export.state_word(), "failover-granted", "{input:?}");
        assert!(!outputs.contains(&ExportOutput::Release), "{input:?}");
    }
    let (mut export, _) = run(&[ExportInput::LinkLost]);
    let mut outputs = Vec::new();
    export.tick(at(ASK_INTERVAL_MS), &mut outputs);
    assert_eq!(outputs, []);
    export.tick(at(ASK_INTERVAL_MS + 1), &mut outputs);
    assert_eq!(outputs, [ExportOutput::Connect]);
    outputs.clear();
    export.handle(at(300), ExportInput::Connected { sends_auth: true }, &mut outputs);
    assert_eq!(outputs, [ExportOutput::SendAuth, ExportOutput::SendStatus]);
    for (input, revokes) in [
        (ExportInput::Reply(Ok("failed".to_owned())), false),
        (ExportInput::Reply(Ok("unknown".to_owned())), false),
        (ExportInput::Message(LinkMessage::GaveUp), false),
        (view(SlotsOf::Others), false),
        (
            ExportInput::View { slots_of: SlotsOf::Mine, epoch: 7, is_target_gone: true, is_primary: true },
            true,
        ),
    ] {
        let (export, outputs) = run(&[ExportInput::LinkLost, input.clone()]);
        assert_eq!(export.state(), ExportState::Ended(Outcome::Failed), "{input:?}");
        let revoke = ExportOutput::Revoke { epoch_max: 7 + EPOCHS_GRANTED };
        let position = |wanted: &ExportOutput| outputs.iter().position(|output| output == wanted);
        assert_eq!(position(&revoke).is_some(), revokes, "{input:?}");
        assert!(
            position(&ExportOutput::Release) > position(&revoke),
            "{input:?}: first the epoch, then the clients"
        );
    }
}

/// Gives an import one input. Returns the outputs.
fn give(import: &mut Import, ms: u64, input: ImportInput) -> Vec<ImportOutput> {
    let mut outputs = Vec::new();
    import.handle(at(ms), input, &mut outputs);
    outputs
}

/// Creates an import and gives it these messages. Its replicas have the snapshot as soon as it does.
fn import(messages: &[LinkMessage]) -> (Import, Vec<ImportOutput>) {
    let mut import = Import::new(at(0), TIMEOUT_MS);
    let mut outputs = Vec::new();
    for message in messages {
        outputs = give(&mut import, 1, ImportInput::Message(*message));
        if *message == LinkMessage::SnapshotEof {
            assert_eq!(std::mem::take(&mut outputs), [ImportOutput::WaitForReplicas]);
            import.handle(at(1), ImportInput::ReplicasCaughtUp, &mut outputs);
        }
    }
    (import, outputs)
}

#[test]
fn an_import_passes_through_all_states() {
    use ImportOutput::{AgreeOnEpoch, Claim, Close, Ended, Send, WaitForReplicas};
    let (mut import, outputs) = import(&[LinkMessage::Ack, LinkMessage::SnapshotEof]);
    assert_eq!((import.state_word(), outputs), ("waiting-for-paused", vec![AgreeOnEpoch { above: 0 }]));
    let mut take = |input| give(&mut import, 2, input);
    assert_eq!(take(ImportInput::EpochAgreed(8)), [Send(LinkMessage::RequestPause)]);
    assert_eq!(take(ImportInput::Message(LinkMessage::Paused)), [WaitForReplicas]);
    assert_eq!(take(ImportInput::ReplicasCaughtUp), [Send(LinkMessage::RequestFailover)]);
    let granted = LinkMessage::FailoverGranted { epoch_max: 9, above: 7 };
    assert_eq!(take(ImportInput::Message(granted)), [Claim { epoch: 8, epoch_max: 9 }]);
    // The source may already know the claim and close the link. This must not undo the claim.
    for input in
        [ImportInput::LinkLost, ImportInput::Abort("x".to_owned()), ImportInput::Message(LinkMessage::Ack)]
    {
        assert_eq!(take(input), []);
    }
    assert_eq!(take(ImportInput::Claimed(Ok(()))), [Close, Ended(Outcome::Success, String::new())]);
    assert_eq!(import.status_word(), "success");
}

/// The target may have given some slots to a third node before this one learns about the other slots.
/// This node must not serve these again.
#[test]
fn slots_that_moved_to_a_third_node_do_not_end_a_grant() {
    for (state, slots_of, expected) in [
        ("failover-granted", SlotsOf::Partly, "failover-granted"),
        ("failover-granted", SlotsOf::Others, "failed"),
        ("failover-granted", SlotsOf::Target, "success"),
        ("failover-paused", SlotsOf::Partly, "failed"),
    ] {
        let (export, _) = after(state, &[view(slots_of)]);
        assert_eq!(export.state_word(), expected, "{slots_of:?} in {state}");
    }
}

/// The grant contains the greatest epoch with which the source has claimed the slots.
/// The target needs a greater one.
#[test]
fn a_grant_says_between_which_epochs() {
    let (mut export, _) = export(&way_to("failover-granted"));
    for (config_epoch, epoch_max) in [(5, 7 + EPOCHS_GRANTED), (20, 20 + EPOCHS_GRANTED)] {
        let mut outputs = Vec::new();
        export.handle(at(1), ExportInput::GrantMade { config_epoch }, &mut outputs);
        let granted = LinkMessage::FailoverGranted { epoch_max, above: config_epoch };
        assert_eq!(outputs, [ExportOutput::Send(granted)]);
    }
}

/// If the source has a greater epoch than the agreed one, the target needs another agreement.
#[test]
fn an_epoch_that_is_too_small_is_not_used_for_a_claim() {
    let granted_at = |above| {
        let (mut import, _) = import(&[LinkMessage::Ack, LinkMessage::SnapshotEof]);
        let granted = LinkMessage::FailoverGranted { epoch_max: 70, above };
        let mut outputs = Vec::new();
        for input in [
            ImportInput::EpochAgreed(8),
            ImportInput::Message(LinkMessage::Paused),
            ImportInput::ReplicasCaughtUp,
            ImportInput::Message(granted),
        ] {
            outputs = give(&mut import, 2, input);
        }
        (import, outputs)
    };
    assert_eq!(granted_at(7).1, [ImportOutput::Claim { epoch: 8, epoch_max: 70 }]);
    let (mut import, outputs) = granted_at(8);
    assert_eq!(outputs, [ImportOutput::AgreeOnEpoch { above: 8 }]);
    // The source does not serve the slots meanwhile, and asks for the result.
    assert_eq!((give(&mut import, 3, ImportInput::LinkLost), import.status_word()), (vec![], "in-progress"));
    let outputs = give(&mut import, 3, ImportInput::EpochAgreed(11));
    assert_eq!(outputs, [ImportOutput::Claim { epoch: 11, epoch_max: 70 }]);
    // Without a majority the target gives up, and cannot take the slots any more.
    let (mut import, _) = granted_at(8);
    let mut outputs = Vec::new();
    import.tick(at(2 + AGREEMENT_MAX_MS), &mut outputs);
    assert_eq!(
        outputs,
        [ImportOutput::Send(LinkMessage::GaveUp), ImportOutput::Close, ImportOutput::CleanUp]
    );
    assert_eq!(
        (give(&mut import, 20_000, ImportInput::EpochAgreed(11)), import.status_word()),
        (vec![], "failed")
    );
    assert_eq!(granted_at(70).0.status_word(), "failed");
}

/// Another import may have given the target a greater epoch than the agreed one.
/// It then asks for another agreement.
#[test]
fn a_claim_with_an_old_epoch_is_repeated() {
    let (mut import, _) = import(&[LinkMessage::Ack, LinkMessage::SnapshotEof]);
    let mut outputs = Vec::new();
    for (input, expected) in [
        (ImportInput::EpochAgreed(8), ImportOutput::Send(LinkMessage::RequestPause)),
        (ImportInput::Message(LinkMessage::Paused), ImportOutput::WaitForReplicas),
        (ImportInput::EpochIsOld { epoch_max: 70 }, ImportOutput::WaitForReplicas),
        (ImportInput::ReplicasCaughtUp, ImportOutput::Send(LinkMessage::RequestFailover)),
        (
            ImportInput::Message(LinkMessage::FailoverGranted { epoch_max: 70, above: 7 }),
            ImportOutput::Claim { epoch: 8, epoch_max: 70 },
        ),
        (ImportInput::EpochIsOld { epoch_max: 70 }, ImportOutput::AgreeOnEpoch { above: 0 }),
        (ImportInput::EpochAgreed(12), ImportOutput::Claim { epoch: 12, epoch_max: 70 }),
    ] {
        import.handle(at(2), input, &mut outputs);
        assert_eq!(outputs.last(), Some(&expected));
    }
    assert_eq!(outputs.len(), 6);
}

/// The source would have to take back the grant at once.
#[test]
fn nothing_is_granted_to_a_target_that_has_failed() {
    for (is_target_gone, expected) in [(false, "failover-granted"), (true, "failed")] {
        let view = ExportInput::View { slots_of: SlotsOf::Mine, epoch: 7, is_target_gone, is_primary: true };
        let (export, _) =
            after("failover-paused", &[view, ExportInput::Message(LinkMessage::RequestFailover)]);
        assert_eq!(export.state_word(), expected);
    }
}

#[test]
fn without_a_majority_no_slots_are_taken() {
    let (mut import, _) = import(&[LinkMessage::Ack, LinkMessage::SnapshotEof]);
    let mut outputs = Vec::new();
    import.tick(at(AGREEMENT_MAX_MS), &mut outputs);
    assert_eq!(import.state_word(), "waiting-for-paused");
    import.tick(at(AGREEMENT_MAX_MS + 1), &mut outputs);
    assert!(outputs.contains(&ImportOutput::Send(LinkMessage::GaveUp)));
    assert_eq!(import.state_word(), "cleaning-up");
}

/// The target does not take slots if its replicas are too slow.
/// This applies both before the pause and while writes wait.
#[test]
fn waiting_for_slow_replicas_has_a_time_limit() {
    let (paused, _) = import(&[LinkMessage::Ack, LinkMessage::SnapshotEof, LinkMessage::Paused]);
    let (mut loaded, mut outputs) = import(&[LinkMessage::Ack]);
    loaded.handle(at(1), ImportInput::Message(LinkMessage::SnapshotEof), &mut outputs);
    for (mut import, wait_ms) in [(loaded, REPLICA_CATCH_UP_MAX_MS), (paused, REPLICA_WAIT_MAX_MS)] {
        let mut outputs = Vec::new();
        assert_eq!(import.waits_for_replicas_until(), Some(at(1 + wait_ms)));
        import.heard(at(wait_ms));
        import.tick(at(wait_ms), &mut outputs);
        assert_eq!(import.state_word(), "waiting-for-replicas");
        outputs.clear();
        import.tick(at(1 + wait_ms), &mut outputs);
        let gave_up = ImportOutput::Send(LinkMessage::GaveUp);
        assert_eq!(outputs, [gave_up, ImportOutput::Close, ImportOutput::CleanUp]);
        assert_eq!(
            (give(&mut import, 2 + wait_ms, ImportInput::ReplicasCaughtUp), import.status_word()),
            (vec![], "failed")
        );
    }
}

/// An import that fails deletes its keys, and cannot take the slots any more.
#[test]
fn an_import_that_fails_cleans_up() {
    let granted = LinkMessage::FailoverGranted { epoch_max: 9, above: 0 };
    let way = [LinkMessage::Ack, LinkMessage::SnapshotEof, LinkMessage::Paused];
    for length in 0..=way.len() {
        for input in [
            ImportInput::LinkLost,
            ImportInput::Abort("x".to_owned()),
            ImportInput::Message(LinkMessage::RequestPause),
        ] {
            let (mut import, _) = import(&way[..length]);
            let outputs = give(&mut import, 2, input.clone());
            assert!(outputs.contains(&ImportOutput::CleanUp), "{input:?} after {length}");
            assert_eq!(import.status_word(), "failed");
            assert_eq!(give(&mut import, 3, ImportInput::Message(granted)), []);
            let outputs = give(&mut import, 3, ImportInput::CleanedUp);
            assert!(matches!(outputs.last(), Some(ImportOutput::Ended(Outcome::Failed, _))));
        }
    }
}

#[test]
fn a_replica_follows_an_import() {
    let take = |input: ImportInput| {
        let mut import = Import::elsewhere(at(0), TIMEOUT_MS);
        let mut outputs = Vec::new();
        import.tick(at(TIMEOUT_MS * 2), &mut outputs);
        import.handle(at(1), input, &mut outputs);
        (import.state(), outputs)
    };
    let finished = |is_success| ImportInput::Finished { is_success, message: String::new() };
    assert_eq!(take(finished(true)).0, ImportState::Ended(Outcome::Success));
    let (state, outputs) = take(finished(false));
    assert_eq!(state, ImportState::Ended(Outcome::Failed));
    assert!(!outputs.contains(&ImportOutput::CleanUp), "the primary has deleted the keys");
    let (state, outputs) = take(ImportInput::Promoted { owns_slots: true });
    assert_eq!(state, ImportState::Ended(Outcome::Success));
    assert!(outputs.contains(&ImportOutput::CleanUpOthers), "some may have moved to other nodes");
    let (state, outputs) = take(ImportInput::Promoted { owns_slots: false });
    assert_eq!(state, ImportState::CleaningUp(Outcome::Failed));
    assert!(outputs.contains(&ImportOutput::CleanUp));
    assert_eq!(take(ImportInput::Abort("x".to_owned())).0, ImportState::OccurringOnPrimary);
}
