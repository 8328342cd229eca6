//! Each reason to refuse or defer a write applies to all the ways in which a client can send it.

use crate::testing::Fixture;
use shoal_server_core::Handle;

const WRITE: &str = "SET k v";

#[derive(Clone, Copy, Debug)]
enum Way {
    Directly,
    /// The reason exists before MULTI.
    Queued,
    /// The reason arises between the queued write and EXEC.
    AtExec,
    InScript,
}

/// Brings the node into a state. The handle is that of another client.
type Cause = fn(&mut Fixture, Handle);

/// A part of each error, with its cause.
const REFUSALS: [(&str, Cause); 9] = [
    ("used memory > 'maxmemory'", |fixture, other| {
        fixture.check_as(other, "CONFIG SET maxmemory 1000000 maxmemory-policy noeviction", "+OK");
        fixture.host.facts.used_memory_bytes = 2_000_000;
    }),
    ("read only replica", |fixture, other| fixture.check_as(other, "REPLICAOF 127.0.0.1 1", "+OK")),
    ("Not enough good replicas", |fixture, other| {
        fixture.check_as(other, "CONFIG SET min-replicas-to-write 1", "+OK");
    }),
    ("unable to persist to disk", |fixture, other| {
        fixture.check_as(other, "CONFIG SET save \"3600 1\" stop-writes-on-bgsave-error yes", "+OK");
        fixture.check_start_as(other, "BGSAVE", "+Background saving started");
        fixture.end_snapshot(Err("No space left on device".to_owned()));
    }),
    ("Link with MASTER is down", |fixture, other| {
        fixture.check_as(other, "CONFIG SET replica-read-only no", "+OK");
        fixture.check_as(other, "REPLICAOF 127.0.0.1 1", "+OK");
        fixture.check_as(other, "CONFIG SET replica-serve-stale-data no", "+OK");
    }),
    ("loading the dataset", |fixture, _| fixture.node.base.dataset_mut().set_loading(true)),
    ("no permission", |fixture, other| fixture.check_as(other, "ACL SETUSER default -set", "+OK")),
    ("CLOSED", |fixture, other| {
        fixture.check_as(other, "DESTINATION CLAIM 7", "+OK");
        fixture.check_as(other, r#"DESTINATION SET "shoal-copy-1 following 1 5 0-16383\nold:1\n""#, "+OK");
    }),
    ("busy running a script", |fixture, other| {
        fixture.check_as(other, "CONFIG SET busy-reply-threshold 50", "+OK");
        fixture.host.stopwatch_step_us = 1000;
        fixture.check_as(other, "EVAL \"while true do end\" 0", "");
    }),
];

impl Way {
    const ALL: [Self; 4] = [Self::Directly, Self::Queued, Self::AtExec, Self::InScript];

    /// Sends a write to a new node. Returns the node and the last reply.
    fn write(self, cause: Cause) -> (Fixture, String) {
        let (before, after): (&[&str], &[&str]) = match self {
            Self::Directly => (&[], &[WRITE]),
            Self::Queued => (&[], &["MULTI", WRITE]),
            Self::AtExec => (&["MULTI", WRITE], &["EXEC"]),
            Self::InScript => (&[], &["EVAL \"return redis.call('set', 'k', 'v')\" 0"]),
        };
        let mut fixture = Fixture::new();
        let other = fixture.connect();
        for line in before {
            fixture.check_start(line, "+");
        }
        cause(&mut fixture, other);
        let mut reply = String::new();
        for line in after {
            reply = fixture.run(line);
        }
        (fixture, reply)
    }
}

#[test]
fn each_refusal_applies_directly_in_a_transaction_and_in_a_script() {
    for way in Way::ALL {
        for (text, cause) in REFUSALS {
            let (fixture, reply) = way.write(cause);
            assert!(reply.contains(text), "{way:?}, {text}: {reply}");
            assert!(fixture.node.keyspace().is_empty(), "{way:?}, {text}");
        }
    }
}

#[test]
fn a_pause_applies_directly_in_a_transaction_and_in_a_script() {
    for (way, expected) in Way::ALL.into_iter().zip(["+OK", "+QUEUED", "[+OK]", "+OK"]) {
        let (mut fixture, reply) =
            way.write(|fixture, other| fixture.check_as(other, "CLIENT PAUSE 60000 WRITE", "+OK"));
        assert_eq!(reply, "", "{way:?}");
        assert!(fixture.node.keyspace().is_empty(), "{way:?}");
        let operator = fixture.connect();
        fixture.check_as(operator, "CLIENT UNPAUSE", "+OK");
        fixture.settle();
        assert_eq!(fixture.received(fixture.first()), [expected], "{way:?}");
    }
}
