//! Runs that must have searches in each situation, and wrong replies that the check must find.

use super::documents::{Document, Source};
use super::queries::{Filter, Form, Query, States};
use crate::whole_nodes::plan::{Step, Values};
use crate::whole_nodes::tests::{REPLICA, passes, plan_with};
use shoal_protocol::value::Value;

#[test]
fn short_and_long_searches_are_exact_while_the_cluster_changes() {
    for (step, name) in [
        (Step::MoveSlot { to: 1 }, "searches in atomic migrations"),
        (Step::MoveSlot { to: 1 }, "searches in transactions"),
        (Step::MoveKeys { to: 1 }, "searches in migrations by key"),
        (Step::Command(REPLICA, "CLUSTER FAILOVER"), "promotions"),
    ] {
        let counts = [(3, "1"), (7, "128kb")].map(|(seed, slice)| {
            let mut plan = plan_with(step.clone());
            plan.settings.contents.has_modules = true;
            plan.settings.directives.extend([("reply-slice-size", slice), ("cluster-forwarding", "yes")]);
            let report = passes(seed, plan);
            assert!(report["judged searches"] > 0 && report["written documents"] > 0, "{report}");
            assert_eq!(report["failed searches"], 0, "{report}");
            report[name]
        });
        assert_ne!(counts, [0, 0], "no run has {name}");
    }
}

#[test]
fn searches_near_the_memory_limit_are_exact_and_evict_nothing() {
    for step in [Step::MoveSlot { to: 1 }, Step::Command(REPLICA, "CLUSTER FAILOVER")] {
        let mut plan = plan_with(step);
        plan.settings.values = Values::NearLimit;
        plan.settings.contents.has_modules = true;
        let report = passes(3, plan);
        assert!(report["judged searches"] > 0 && report["failed searches"] == 0, "{report}");
    }
}

#[test]
fn wrong_hits_are_found() {
    let query = Query { source: Source::Hash, form: Form::Search, filter: Filter::All, sample: Document(0) };
    let states = States::from([("a", vec![Some(Document(1))]), ("b", vec![None, Some(Document(2))])]);
    let bulk = |text: &str| Value::Bulk(text.into());
    for (hits, verdict) in
        [("a1", "Ok"), ("a1 b2", "Ok"), ("a1 a1", "twice"), ("b2", "missing"), ("a2", "stale")]
    {
        let mut reply = vec![Value::Integer(hits.split(' ').count() as i64)];
        for (key, code) in hits.split(' ').map(|hit| hit.split_at(1)) {
            reply.extend([bulk(key), Value::Array(vec![bulk("code"), bulk(code)])]);
        }
        let found = format!("{:?}", query.check(&Value::Array(reply), &states));
        assert!(found.contains(verdict), "{hits}: {found}");
    }
}
