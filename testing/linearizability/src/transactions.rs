//! Checks whether a history of transactions on several keys is strictly serializable.
//!
//! That is linearizability of all keys as one object. The search is that of the crate `todc-utils` (Wing and Gong, with the
//! cache of Lowe). This file only says what one transaction does.

use std::cell::Cell;
use std::marker::PhantomData;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

/// The most transactions that one search may place. Each needs two bytes for every transaction of the history.
const PLACEMENTS_MAX: u64 = 200_000;

/// A key is a small index. All values are 0 at first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Read(usize, i64),
    Write(usize, i64),
    Add(usize, i64),
}

/// A transaction that has not been refused. All times come from one clock, in any unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub begin: u64,
    /// `None` without a reply. The transaction may then take effect after all others, so its reads must be certain.
    pub end: Option<u64>,
    pub steps: Vec<Step>,
}

/// Checks that the transactions can run one after another, each between its begin and its end.
///
/// Each transaction without an end and without an effect doubles the work. Callers should leave those out.
///
/// # Errors
/// No such order exists, or the search has reached its limit.
pub fn check(transactions: &[Transaction]) -> Result<(), String> {
    // At equal times, begins sort before ends. Transactions without a known order may have overlapped.
    let mut events: Vec<(u64, bool, usize)> = Vec::new();
    for (index, transaction) in transactions.iter().enumerate() {
        events.push((transaction.begin, false, index));
        events.push((transaction.end.unwrap_or(u64::MAX).max(transaction.begin), true, index));
    }
    events.sort_unstable();
    let search = Search::default();
    let action = |(_, is_end, index): (u64, bool, usize)| {
        let operation = (&transactions[index], &search);
        (index, if is_end { Action::Response(operation) } else { Action::Call(operation) })
    };
    let actions: Vec<_> = events.into_iter().map(action).collect();
    if actions.is_empty() || WGLChecker::<Keys<'_>>::is_linearizable(History::from_actions(actions)) {
        return Ok(());
    }
    let verdict = match search.placements.get() < PLACEMENTS_MAX {
        true => "not strictly serializable",
        false => "the search has found no serial order within its limit",
    };
    let (depth, obstacle) = search.obstacle.take().unwrap_or_default();
    Err(format!("{verdict}: the longest order has {depth} transactions, and ends before {obstacle}"))
}

/// The progress of a search. It limits the work and explains a failure.
#[derive(Default)]
struct Search {
    placements: Cell<u64>,
    /// The length of the longest order so far, and a transaction that cannot follow it.
    obstacle: Cell<Option<(usize, String)>>,
}

impl std::fmt::Debug for Search {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} placements", self.placements.get())
    }
}

struct Keys<'a>(PhantomData<&'a Search>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    /// The number of transactions that have run.
    depth: usize,
    values: Vec<i64>,
}

impl<'a> Specification for Keys<'a> {
    type State = State;
    type Operation = (&'a Transaction, &'a Search);

    fn init() -> State {
        State::default()
    }

    fn apply(&(transaction, search): &Self::Operation, before: &State) -> (bool, State) {
        let mut after = State { depth: before.depth + 1, values: before.values.clone() };
        if transaction.steps.iter().all(|&step| after.run(step)) {
            search.placements.update(|count| count + 1);
            return (search.placements.get() < PLACEMENTS_MAX, after);
        }
        let deeper = search.obstacle.take().filter(|(depth, _)| *depth >= before.depth);
        let obstacle = || (before.depth, format!("{transaction:?} with the values {:?}", before.values));
        search.obstacle.set(Some(deeper.unwrap_or_else(obstacle)));
        (false, after)
    }
}

impl State {
    /// Returns false if the step reads another value.
    fn run(&mut self, step: Step) -> bool {
        let (Step::Read(key, _) | Step::Write(key, _) | Step::Add(key, _)) = step;
        self.values.resize(self.values.len().max(key + 1), 0);
        match step {
            Step::Read(_, value) => return self.values[key] == value,
            Step::Write(_, value) => self.values[key] = value,
            Step::Add(_, amount) => self.values[key] += amount,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::Step::{Add, Read, Write};
    use super::*;

    const TRANSFER: &[Step] = &[Add(0, -5), Add(1, 5)];
    const BEFORE: &[Step] = &[Read(0, 0), Read(1, 0)];
    const AFTER: &[Step] = &[Read(0, -5), Read(1, 5)];

    fn during(begin: u64, end: impl Into<Option<u64>>, steps: &[Step]) -> Transaction {
        Transaction { begin, end: end.into(), steps: steps.to_vec() }
    }

    #[track_caller]
    fn assert_rejected(history: &[Transaction]) {
        assert!(check(history).unwrap_err().starts_with("not strictly serializable"));
    }

    #[test]
    fn serializable_histories_pass() {
        let cases: &[&[Transaction]] = &[
            &[],
            &[during(0, 9, TRANSFER), during(1, 2, BEFORE), during(3, 4, AFTER)],
            // Equal times have no order.
            &[during(0, 1, TRANSFER), during(1, 2, BEFORE)],
            // A transaction without a reply can happen late, or never.
            &[during(0, None, TRANSFER), during(1, 2, BEFORE), during(3, 4, AFTER)],
            &[during(0, None, TRANSFER), during(1, 2, BEFORE)],
            &[during(0, 9, &[Read(1, 2), Write(0, 1)]), during(1, 8, &[Read(0, 0), Write(1, 2)])],
        ];
        for case in cases {
            assert_eq!(check(case), Ok(()), "{case:?}");
        }
    }

    #[test]
    fn half_a_transfer_is_rejected() {
        assert_rejected(&[during(0, 9, TRANSFER), during(1, 2, &[Read(0, -5), Read(1, 0)])]);
        // Two reads of single keys see it too.
        assert_rejected(&[during(0, None, TRANSFER), during(1, 2, &AFTER[..1]), during(3, 4, &BEFORE[1..])]);
    }

    #[test]
    fn write_skew_is_rejected() {
        assert_rejected(&[
            during(0, 9, &[Read(1, 0), Write(0, 1)]),
            during(0, 9, &[Read(0, 0), Write(1, 2)]),
        ]);
    }

    #[test]
    fn a_stale_read_is_rejected() {
        assert_rejected(&[during(0, 1, TRANSFER), during(2, 3, BEFORE)]);
        assert_rejected(&[during(0, None, TRANSFER), during(1, 2, AFTER), during(3, 4, BEFORE)]);
    }

    #[test]
    fn the_effect_of_a_refused_transfer_is_rejected() {
        assert_rejected(&[during(2, 3, AFTER)]);
    }

    #[test]
    fn a_search_that_is_too_long_is_not_a_success() {
        let mut history: Vec<_> = (0..20).map(|key| during(0, None, &[Write(key, 1)])).collect();
        history.push(during(1, 2, &[Read(0, 2)]));
        assert!(check(&history).unwrap_err().contains("limit"));
    }
}
