//! Streams keep their state when they travel as commands.

use super::{Snapshot, SnapshotOptions};
use crate::testing::Fixture;
use shoal_protocol::request::Limits;
use shoal_protocol::{OwnedRequest, RequestReader};

const HISTORY: [&str; 22] = [
    "XGROUP CREATE s g 0 MKSTREAM",
    "XADD s 1 a 1",
    "XADD s 2 a 2",
    "XADD s 3 a 3",
    "XADD s 4 a 4",
    "XADD s 5 a 5",
    "XREADGROUP GROUP g one COUNT 3 STREAMS s >",
    "XREADGROUP GROUP g one STREAMS s 0",
    "XGROUP CREATECONSUMER s g idle",
    "XREADGROUP GROUP g two STREAMS s >",
    "XGROUP CREATE s later $",
    "XTRIM s MAXLEN 4",
    "XDEL s 4",
    "XREADGROUP GROUP g two STREAMS s 0",
    "XCLAIM s g three 0 3 IDLE 5",
    "XNACK s g FAIL IDS 2 5 1",
    "XREADGROUP GROUP g one COUNT 1 CLAIM 1 STREAMS s >",
    "XCFGSET s IDMP-MAXSIZE 7",
    "XADD s IDMP p m * a 6",
    "XADD s IDMP p m * a 6",
    "XTRIM s MAXLEN 0",
    "XAUTOCLAIM s g one 0 0 COUNT 2",
];
const PENDING: &str = "XPENDING s g - + 100";

fn rewritten(fixture: &Fixture, max_string_bytes: usize) -> Fixture {
    let mut options =
        SnapshotOptions { as_commands: true, ..SnapshotOptions::new(fixture.now(), fixture.options) };
    options.store.max_string_bytes = max_string_bytes;
    let mut reader = RequestReader::new();
    reader.feed(&Snapshot::new(&fixture.keyspace, &options).to_vec());
    let mut copy = Fixture::after(&[]);
    copy.now_ms = fixture.now_ms;
    while let Some(request) = reader.next(&Limits::default()).unwrap() {
        let reply = copy.run_request(&OwnedRequest::copy(&request));
        assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
    }
    copy
}

#[test]
fn a_rewrite_keeps_all_state() {
    let mut fixture = Fixture::default();
    for line in HISTORY {
        assert!(!fixture.run(line).starts_with('-'), "{line}");
        fixture.now_ms += 10;
        rewritten(&fixture, usize::MAX).check("XINFO STREAM s FULL", &fixture.run("XINFO STREAM s FULL"));
        rewritten(&fixture, 0).check(PENDING, &fixture.run(PENDING));
    }
}

#[test]
fn replicas_get_each_delivery() {
    let mut primary = Fixture::default();
    let mut replica = Fixture::default();
    replica.access.from_primary = true;
    for line in HISTORY {
        primary.run(line);
        primary.now_ms += 10;
        replica.now_ms += 10;
        primary.propagated(line).iter().for_each(|effect| drop(replica.run(effect)));
        for read in [PENDING, "XINFO GROUPS s"] {
            assert_eq!(replica.run(read), primary.run(read), "{line}");
        }
    }
}
