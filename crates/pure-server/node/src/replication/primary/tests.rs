//! The primary side without a node.

use super::*;
use crate::testing::Ground;

#[test]
fn a_replica_continues_in_the_backlog_and_gets_new_changes() {
    let mut ground = Ground::new("");
    let below = &mut ground.below();
    let handle = Handle(0);
    let mut primary = Primary::new(below.now.monotonic);
    let mut persistence = Persistence::new(below, below.now);
    ensure_backlog(below);
    let id = below.stream().id().to_bytes();
    let mut session = Session::new(1, Default::default(), below.now);
    primary.synchronise(below, &mut persistence, handle, &mut session, Some((&id, 1)));
    session.output.clear();
    assert_eq!(below.core_mut().clients.insert(session), handle);
    below.changes_mut().add_own(0, ["DEL", "k"]);
    primary.read_changes(below);
    assert!(below.core().clients.has_pending() && !primary.are_up_to_date(below));
    assert!(primary.output_slices(below, handle, 1)[0].ends_with(b"DEL\r\n$1\r\nk\r\n"));
}
