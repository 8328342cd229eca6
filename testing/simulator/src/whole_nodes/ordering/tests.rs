//! Right and wrong histories for the checkers, and seeds that must not raise an alarm.

use super::Pace;
use super::calm::Calm;
use super::effects::{Effects, Lists, MISSING, Request};
use super::messages::{DELIVERY_US, Entry, Messages, Publication, Subscription};
use super::pipeliner::Fate;
use crate::report::Report;
use crate::whole_nodes::history::Promise;
use crate::whole_nodes::plan::Plan;
use crate::whole_nodes::world::World;

const APPLIED: Fate = Fate::Applied { end_us: 100 };

fn request(connection: usize, reads: &[(&str, u64)], writes: &[(&str, u64)]) -> Request {
    let owned = |pairs: &[(&str, u64)]| pairs.iter().map(|&(key, value)| (key.to_owned(), value)).collect();
    let (reads, writes) = (owned(reads), owned(writes));
    Request {
        text: String::new(),
        connection,
        begin_us: 0,
        fate: APPLIED,
        reads,
        writes,
        is_abandoned: false,
    }
}

fn set(connection: usize, key: &str, value: u64) -> Request {
    request(connection, &[], &[(key, value)])
}

fn get(connection: usize, key: &str, value: u64) -> Request {
    request(connection, &[(key, value)], &[])
}

fn during(begin_us: u64, end_us: u64, request: Request) -> Request {
    Request { begin_us, fate: Fate::Applied { end_us }, ..request }
}

fn has_order(requests: &[Request]) -> bool {
    Effects { requests: requests.to_vec() }.check_order(&Lists::new()).is_ok()
}

fn list(values: &[u64]) -> Lists {
    Lists::from([("list".to_owned(), values.to_vec())])
}

/// The publications are pairs of a connection and an entry. All overlap.
fn messages(publications: &[(usize, Entry)], received: &[usize]) -> Messages {
    let publication = |&(connection, entry)| Publication {
        text: String::new(),
        connection,
        begin_us: 10,
        fate: APPLIED,
        entry,
    };
    let received = received.iter().map(|&number| (number, 200)).collect();
    Messages {
        publications: publications.iter().map(publication).collect(),
        subscriptions: vec![Subscription { node: 0, begin_us: 0, end_us: u64::MAX, received }],
    }
}

fn fault_at(begin_us: u64) -> Calm {
    let mut calm = Calm::default();
    calm.disturb(begin_us, begin_us);
    calm
}

#[test]
fn an_observer_of_a_later_write_sees_the_earlier_one() {
    let history = |fate, seen| {
        let first = Request { fate, ..set(0, "x", 1) };
        [first, set(0, "y", 2), during(10, 20, get(1, "y", 2)), during(30, 40, get(1, "x", seen))]
    };
    assert!(has_order(&history(APPLIED, 1)));
    assert!(!has_order(&history(APPLIED, MISSING)));
    assert!(has_order(&history(Fate::Unknown, MISSING)));
    assert!(has_order(&history(Fate::Refused, MISSING)));
}

#[test]
fn two_reads_of_a_pipeline_have_no_order() {
    assert!(has_order(&[set(0, "x", 1), set(0, "y", 2), get(1, "y", 2), get(1, "x", MISSING)]));
}

#[test]
fn one_of_two_writers_sees_the_other() {
    let history = |y, x| [set(0, "x", 1), get(0, "y", y), set(1, "y", 2), get(1, "x", x)];
    assert!(has_order(&history(2, 1)) && has_order(&history(MISSING, 1)) && has_order(&history(2, MISSING)));
    assert!(!has_order(&history(MISSING, MISSING)));
}

#[test]
fn a_write_does_not_overtake_a_read() {
    let history = |x| [get(0, "y", 2), set(0, "x", 1), get(1, "x", x), set(1, "y", 2)];
    assert!(has_order(&history(MISSING)));
    assert!(!has_order(&history(1)));
}

#[test]
fn a_write_with_an_unknown_outcome_may_be_late() {
    let history =
        |fate| [Request { fate, ..set(0, "x", 1) }, set(0, "x", 2), during(200, 210, get(1, "x", 1))];
    assert!(has_order(&history(Fate::Unknown)));
    assert!(!has_order(&history(APPLIED)));
}

#[test]
fn no_write_runs_twice_or_after_its_refusal() {
    let effects =
        Effects { requests: vec![set(0, "list", 1), Request { fate: Fate::Refused, ..set(0, "list", 2) }] };
    assert_eq!(effects.check_once(&list(&[1])), Ok(()));
    assert!(effects.check_once(&list(&[1, 1])).unwrap_err().contains("twice"));
    assert!(effects.check_once(&list(&[1, 2])).unwrap_err().contains("refused"));
}

#[test]
fn all_requests_of_a_closed_connection_run_in_their_order() {
    let abandoned = |value| Request { fate: Fate::Unknown, is_abandoned: true, ..set(0, "list", value) };
    let effects = Effects { requests: vec![abandoned(1), abandoned(2)] };
    assert_eq!(effects.check_abandoned(&list(&[1, 2])), Ok(()));
    assert!(effects.check_abandoned(&list(&[1])).unwrap_err().contains("missing"));
    assert!(effects.check_abandoned(&list(&[2, 1])).unwrap_err().contains("overtaken"));
}

#[test]
fn messages_keep_their_order_without_faults() {
    let at = |position| Entry::At { round: 0, position };
    let mut late = messages(&[(0, Entry::None), (1, Entry::None)], &[1, 0]);
    assert_eq!(late.check_order(&Calm::default()), Ok(()));
    late.publications[1].begin_us = 101;
    late.publications[1].fate = Fate::Applied { end_us: 102 };
    for (mut wrong, reason) in [
        (late, "answered earlier"),
        (messages(&[(0, Entry::None), (0, Entry::None)], &[1, 0]), "same connection"),
        (messages(&[(0, at(1)), (1, at(0))], &[0, 1]), "shared key"),
    ] {
        assert!(wrong.check_order(&Calm::default()).unwrap_err().contains(reason));
        assert_eq!(wrong.check_order(&fault_at(50)), Ok(()));
        wrong.subscriptions[0].received.reverse();
        assert_eq!(wrong.check_order(&Calm::default()), Ok(()));
    }
}

#[test]
fn only_a_fault_or_a_late_subscription_loses_a_message() {
    assert_eq!(messages(&[(0, Entry::None)], &[0]).check_delivery(&Calm::default()), Ok(1));
    let mut lost = messages(&[(0, Entry::None)], &[]);
    assert_eq!(lost.check_delivery(&fault_at(100 + DELIVERY_US)), Ok(0));
    assert!(lost.check_delivery(&fault_at(101 + DELIVERY_US)).is_err());
    lost.subscriptions[0].begin_us = 10;
    assert_eq!(lost.check_delivery(&Calm::default()), Ok(0));
}

#[test]
fn no_message_arrives_twice_or_without_its_transaction() {
    let check = |ledger: &[u64], received: &[usize], may_lose_writes| {
        let mut messages = messages(&[(0, Entry::Expected)], received);
        messages.record_ledger(0, ledger, 300, may_lose_writes);
        messages.check_once()
    };
    assert_eq!([check(&[0], &[0], false), check(&[], &[0], true)], [Ok(()), Ok(())]);
    assert!(check(&[0], &[0, 0], true).unwrap_err().contains("twice"));
    assert!(check(&[], &[0], false).unwrap_err().contains("not applied"));
    assert!(check(&[0], &[1], true).unwrap_err().contains("no client"));
    let mut refused = messages(&[(0, Entry::None)], &[0]);
    refused.publications[0].fate = Fate::Refused;
    assert!(refused.check_once().unwrap_err().contains("not applied"));
}

#[test]
fn clients_without_pipelines_raise_no_alarm() {
    let (mut total, mut failures) = (Report::default(), Vec::new());
    for promise in [Promise::Asynchronous, Promise::Linearizable] {
        for seed in 0..2 {
            let mut plan =
                if seed % 2 == 0 { Plan::forwarding(seed, promise) } else { Plan::spanning(seed, promise) };
            plan.settings.visitors = Some(Pace::Serial);
            match World::new(seed, plan, false).run() {
                Ok(report) => total.include(&report),
                Err(failure) => failures.push(format!("{promise:?}, {failure}")),
            }
        }
    }
    println!("{total}");
    assert!(failures.is_empty(), "{failures:#?}");
    let names = ["judged ordered requests", "judged abandoned requests", "judged messages", "woken workers"];
    assert!(names.iter().all(|name| total[name] > 0), "too much is excused: {total}");
}
