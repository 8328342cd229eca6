//! The writes whose result depends on their sender.

use super::{after, quickly, run_all};
use shoal_protocol::OwnedRequest;
use shoal_store::Access;
use shoal_store::context::Propagation;
use shoal_store::testing::Fixture;

#[derive(Clone, Copy, Debug)]
enum Sender {
    Client,
    Redis,
    Release0_3,
    Release0_4,
}

const SENDERS: [Sender; 4] = [Sender::Client, Sender::Redis, Sender::Release0_3, Sender::Release0_4];

fn with_sender(start: &[&str], sender: Sender) -> Fixture {
    let mut fixture = after(start);
    fixture.access = Access {
        from_primary: !matches!(sender, Sender::Client),
        from_redis: matches!(sender, Sender::Redis),
        from_release_0_3: matches!(sender, Sender::Release0_3),
        ..fixture.access
    };
    fixture
}

/// The reply to a query after a line, for each of [`SENDERS`]. A replica must have the same data, whichever
/// release it takes its primary for.
#[track_caller]
fn results(start: &[&str], line: &str, query: &str) -> [String; 4] {
    SENDERS.map(|sender| {
        let mut fixture = with_sender(start, sender);
        quickly(&mut fixture, line);
        let propagated = match &fixture.effects.propagation {
            _ if fixture.effects.dirty == 0 => Vec::new(),
            Propagation::Verbatim => vec![OwnedRequest::new(line.split(' '))],
            Propagation::Instead(requests) => requests.clone(),
        };
        let result = fixture.run(query);
        for release in [Sender::Release0_3, Sender::Release0_4] {
            let mut replica = with_sender(start, release);
            for request in &propagated {
                assert!(!replica.run_unchecked(request).starts_with(b"-"), "{line} of {sender:?}");
            }
            assert_eq!(replica.run(query), result, "{line} of {sender:?}");
        }
        result
    })
}

#[test]
fn nan_follows_the_policy_only_in_the_commands_of_a_release() {
    let expected = ["[:1 +17]", "[:1 +17]", "[:1 +NaN]", "[:1 +NaN]"];
    for (start, line) in [
        ("TS.ADD a 1 17 DUPLICATE_POLICY last", "TS.ADD a 1 nan"),
        ("TS.ADD a 1 nan DUPLICATE_POLICY first", "TS.ADD a 1 17"),
        ("TS.ADD a 1 17", "TS.ADD a 1 nan ON_DUPLICATE last"),
        ("TS.ADD a 1 nan DUPLICATE_POLICY first", "TS.MADD a 0 5 a 1 17"),
    ] {
        assert_eq!(results(&[start], line, "TS.GET a"), expected, "{line}");
    }
}

#[test]
fn a_sum_of_opposite_infinities_replaces_a_sample_only_for_release_0_3() {
    let found = results(&["TS.INCRBY a inf TIMESTAMP 1"], "TS.DECRBY a inf TIMESTAMP 1", "TS.GET a");
    assert_eq!(found.map(|reply| reply.contains("NaN")), [false, false, true, false]);
}

#[test]
fn ignore_follows_the_policy_of_the_command() {
    for line in ["TS.ADD a 8 41 ON_DUPLICATE last", "TS.INCRBY a 1 TIMESTAMP 8", "TS.DECRBY a -1 TIMESTAMP 8"]
    {
        let found = results(&["TS.ADD a 7 40 IGNORE 60 2"], line, "TS.GET a");
        assert_eq!(found, ["[:7 +40]", "[:7 +40]", "[:8 +41]", "[:8 +41]"], "{line}");
    }
}

#[test]
fn a_closing_bucket_replaces_any_sample_of_a_client() {
    for (aggregator, aggregate) in [("sum", 15), ("max", 8), ("count", 2)] {
        let rule = format!("TS.CREATERULE a b AGGREGATION {aggregator} 10");
        let start = ["TS.CREATE a", "TS.CREATE b", &rule, "TS.ADD b 10 77", "TS.ADD a 11 7"];
        let replaced = format!("[[:10 +{aggregate}]]");
        let found = results(&start, "TS.MADD a 12 8 a 21 1 a 22 1", "TS.RANGE b - +");
        assert_eq!(found, [&*replaced, &replaced, "[[:10 +77]]", "[[:10 +77]]"], "{aggregator}");
    }
}

#[test]
fn a_short_retention_does_not_keep_the_sample_of_a_client() {
    let start = ["TS.CREATE a RETENTION 2", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10"];
    for line in ["TS.ADD a 21 1", "TS.INCRBY a 1 TIMESTAMP 21"] {
        let start = [&start[..], &["TS.ADD b 10 0", "TS.MADD a 11 7 a 18 8"]].concat();
        assert_eq!(results(&start, line, "TS.GET b")[0], "[:10 +15]", "{line}");
    }
    let mut fixture = after(&start);
    run_all(&mut fixture, &["TS.MADD a 11 7 a 21 1"]);
    assert_eq!(fixture.propagated("TS.MADD a 11 7 a 21 1"), ["TS.MADD a 11 7 a 21 1"]);
}
