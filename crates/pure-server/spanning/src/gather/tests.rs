//! Tests of the decisions of a gather, with single letters as parts.

use super::*;

const PATIENCE_MS: u64 = 2000;
const BUSY: &[u8] = b"-BUSY\r\n";

fn at(ms: u64) -> Monotonic {
    Monotonic(0).plus_ms(ms)
}

/// A question whose parts `a` and `b` were asked at the time 0.
fn asking(gaps: Gaps, deadline: Option<Monotonic>) -> (Gather<char>, [Ticket; 2]) {
    let mut gather = Gather::new(gaps, deadline);
    gather.want('a');
    gather.want('b');
    assert_eq!(gather.take_due(at(0), PATIENCE_MS), Ok(vec!['a', 'b']));
    let tickets = ['a', 'b'].map(|part| gather.record_request(part));
    (gather, tickets)
}

/// Refuses each attempt. Returns the times of the attempts, and the final error.
fn refuse_always(refusal: Option<&[u8]>) -> (Vec<u64>, GatherError) {
    let mut gather = Gather::new(Gaps::Refused, None);
    let mut times = Vec::new();
    gather.want('a');
    for ms in 0..2 * PATIENCE_MS {
        match gather.take_due(at(ms), PATIENCE_MS) {
            Ok(parts) if parts.is_empty() => {}
            Ok(_) => {
                times.push(ms);
                gather.refuse('a', refusal.map(Vec::from));
            }
            Err(error) => return (times, error),
        }
    }
    panic!("the attempts do not end");
}

#[test]
fn a_question_ends_with_its_last_answer() {
    let (mut gather, [first, second]) = asking(Gaps::Refused, None);
    assert_eq!(gather.end_request(second), Some('b'));
    assert_eq!(gather.end_request(second), None);
    assert_eq!(gather.has_ended(at(1_000_000)), Ok(false));
    assert_eq!(gather.end_request(first), Some('a'));
    assert_eq!(gather.has_ended(at(1_000_000)), Ok(true));
    assert!(gather.cancel().is_empty());
    assert!(!gather.has_gap());
}

#[test]
fn only_the_lost_part_is_asked_again_after_the_other_replies_and_a_pause() {
    let (mut gather, [first, second]) = asking(Gaps::Refused, None);
    gather.end_request(first);
    gather.lose('a');
    assert_eq!(gather.retry_at(), None);
    assert_eq!(gather.take_due(at(0), PATIENCE_MS), Ok(vec![]));
    gather.end_request(second);
    assert_eq!(gather.has_ended(at(0)), Ok(false));
    assert_eq!(gather.retry_at(), Some(at(1)));
    assert_eq!(gather.take_due(at(0), PATIENCE_MS), Ok(vec![]));
    assert_eq!(gather.take_due(at(1), PATIENCE_MS), Ok(vec!['a']));
}

#[test]
fn an_allowed_gap_replaces_a_lost_part_but_not_one_that_has_moved() {
    let (mut gather, [first, second]) = asking(Gaps::Allowed, None);
    gather.end_request(first);
    gather.want('a');
    assert!(!gather.has_gap());
    gather.end_request(second);
    gather.refuse('b', Some(BUSY.to_vec()));
    assert!(gather.has_gap());
    assert_eq!(gather.take_due(at(1), PATIENCE_MS), Ok(vec!['a']));
}

#[test]
fn pauses_grow_until_the_patience_ends() {
    let (times, error) = refuse_always(None);
    let pauses = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
    assert!(pauses.is_sorted());
    assert_eq!(pauses.first(), Some(&1));
    assert_eq!(pauses.last(), Some(&PAUSES.longest_ms()));
    assert!(times.last().is_some_and(|last| last + PAUSES.longest_ms() > PATIENCE_MS));
    assert_eq!(error, GatherError::Unanswered);
    assert_eq!(refuse_always(Some(BUSY)).1, GatherError::Refused(BUSY.to_vec()));
}

#[test]
fn progress_renews_the_patience() {
    let mut gather = Gather::new(Gaps::Refused, None);
    for ms in [0, 1] {
        gather.want('a');
        assert_eq!(gather.take_due(at(ms), PATIENCE_MS), Ok(vec!['a']));
    }
    gather.record_progress();
    gather.want('a');
    assert_eq!(gather.take_due(at(2 * PATIENCE_MS), PATIENCE_MS), Ok(vec!['a']));
}

#[test]
fn the_deadline_gives_a_gap_or_an_error() {
    for (gaps, expected) in [(Gaps::Allowed, Ok(true)), (Gaps::Refused, Err(GatherError::TimedOut))] {
        let (gather, _) = asking(gaps, Some(at(100)));
        assert_eq!(gather.has_ended(at(99)), Ok(false));
        assert_eq!(gather.has_ended(at(100)), expected);
    }
}

#[test]
fn cancelling_returns_the_open_parts_and_ignores_late_replies() {
    let (mut gather, [first, second]) = asking(Gaps::Refused, None);
    gather.end_request(first);
    gather.want('c');
    assert_eq!(gather.cancel(), ['b', 'c']);
    assert!(gather.has_gap());
    assert_eq!(gather.end_request(second), None);
}
