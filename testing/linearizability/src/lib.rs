//! Checks whether a history of operations on one register is linearizable. Each operation must be able to take effect at one
//! moment between its begin and its end.
//!
//! The algorithm is just-in-time linearization (Lowe, *Testing for linearizability*, 2017). The check visits the ends of the
//! operations in order. It keeps all possible states of the register and of the running operations. At the end of an
//! operation, it drops the states in which the operation has not happened. If no state remains, the history is not
//! linearizable.
//!
//! The module [`transactions`] checks histories over several keys.

pub mod transactions;

use std::collections::{BTreeMap, BTreeSet};

const CONCURRENT_MAX: usize = 64;

/// The effect of an operation. Written values are unique. `None` is the value of a register before the first write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Write(u64),
    Read(Option<u64>),
}

/// An operation on a register. All times come from one clock, in any unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The time of the request.
    pub begin: u64,
    /// The time of the reply. `None` means that no reply came, so the operation may or may not have happened.
    pub end: Option<u64>,
    pub action: Action,
}

/// The state of a register before the first operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Before {
    /// The register has no value yet.
    Empty,
    /// The register may have any value.
    Unknown,
}

/// Returns the part of a history from `from` to `to`. Writes that overlap a border are included, because they may take
/// effect inside. They lose their end, because they may also take effect outside. Reads must lie completely inside.
pub fn part(operations: &[Operation], from: u64, to: u64) -> Vec<Operation> {
    let inside = operations.iter().filter_map(|operation| {
        let end = operation.end.filter(|&end| end <= to);
        let touches = operation.begin <= to && operation.end.is_none_or(|end| end >= from);
        match operation.action {
            Action::Write(_) => {
                touches.then_some(Operation { end: end.filter(|_| operation.begin >= from), ..*operation })
            }
            Action::Read(_) => (operation.begin >= from && end.is_some()).then_some(*operation),
        }
    });
    inside.collect()
}

/// Checks the operations on one register.
///
/// # Errors
/// Returns a text that names the impossible operation.
pub fn check(operations: &[Operation], before: Before) -> Result<(), String> {
    let operations = with_known_ends(operations);
    // At equal times, begins sort before ends. Operations without a known order may have overlapped.
    let mut events: Vec<(u64, bool, usize)> = Vec::new();
    for (index, &(operation, end)) in operations.iter().enumerate() {
        events.push((operation.begin, false, index));
        events.push((end, true, index));
    }
    events.sort_unstable();
    let mut places: [Option<usize>; CONCURRENT_MAX] = [None; CONCURRENT_MAX];
    let value = (before == Before::Empty).then_some(None);
    let mut states = BTreeSet::from([State { happened: 0, value }]);
    for (at, is_end, index) in events {
        if !is_end {
            let free = places.iter().position(Option::is_none).ok_or("too many operations at once")?;
            places[free] = Some(index);
            continue;
        }
        let Some(place) = places.iter().position(|&held| held == Some(index)) else { continue };
        states = states_with(&states, place, &places, &operations);
        places[place] = None;
        if states.is_empty() {
            let operation = operations[index].0;
            return Err(format!(
                "{:?} from {} to {at} has no moment at which it can be",
                operation.action, operation.begin
            ));
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    /// One bit for each place in the table of running operations. The bit is set if the operation has happened.
    happened: u64,
    /// The value of the register, if it is known.
    value: Option<Option<u64>>,
}

/// Returns all states in which the operation at `place` has happened. The place is free in these states.
fn states_with(
    states: &BTreeSet<State>,
    place: usize,
    places: &[Option<usize>; CONCURRENT_MAX],
    operations: &[(Operation, u64)],
) -> BTreeSet<State> {
    let mut seen = states.clone();
    let mut to_visit: Vec<State> = states.iter().copied().collect();
    let mut found = BTreeSet::new();
    while let Some(state) = to_visit.pop() {
        if state.happened & (1 << place) != 0 {
            found.insert(State { happened: state.happened & !(1 << place), ..state });
            continue;
        }
        for (other, index) in places.iter().enumerate() {
            let Some(index) = *index else { continue };
            if state.happened & (1 << other) != 0 {
                continue;
            }
            let value = match operations[index].0.action {
                Action::Write(value) => Some(value),
                Action::Read(value) if state.value.is_none_or(|held| held == value) => value,
                Action::Read(_) => continue,
            };
            let next = State { happened: state.happened | 1 << other, value: Some(value) };
            if seen.insert(next) {
                to_visit.push(next);
            }
        }
    }
    found
}

/// Returns the operations whose end is known. Reads without a reply prove nothing and are dropped. A write without a reply
/// is dropped too if its value was never read. Otherwise it ends with the first read of its value.
fn with_known_ends(operations: &[Operation]) -> Vec<(Operation, u64)> {
    let mut first_read: BTreeMap<u64, u64> = BTreeMap::new();
    for operation in operations {
        if let (Action::Read(Some(value)), Some(end)) = (operation.action, operation.end) {
            first_read.entry(value).and_modify(|first| *first = (*first).min(end)).or_insert(end);
        }
    }
    let known = operations.iter().filter_map(|operation| {
        let end = operation.end.or_else(|| match operation.action {
            Action::Write(value) => first_read.get(&value).copied(),
            Action::Read(_) => None,
        })?;
        // A value may be read before its write begins. The check must find this error, so the write stays.
        Some((*operation, end.max(operation.begin)))
    });
    known.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Action::{Read, Write};

    fn operation(begin: u64, end: impl Into<Option<u64>>, action: Action) -> Operation {
        Operation { begin, end: end.into(), action }
    }

    #[test]
    fn linearizable_histories_pass() {
        let cases: &[&[Operation]] = &[
            &[],
            &[operation(0, 1, Write(1)), operation(2, 3, Read(Some(1)))],
            &[operation(0, 10, Write(1)), operation(1, 2, Read(None)), operation(3, 4, Read(Some(1)))],
            // Two concurrent writes can happen in either order.
            &[operation(0, 9, Write(1)), operation(0, 9, Write(2)), operation(10, 11, Read(Some(1)))],
            &[operation(0, 9, Write(1)), operation(0, 9, Write(2)), operation(10, 11, Read(Some(2)))],
            // A write without a reply can happen late, or never.
            &[operation(0, None, Write(1)), operation(1, 2, Read(None)), operation(5, 6, Read(Some(1)))],
            &[operation(0, None, Write(1)), operation(1, 2, Write(2)), operation(5, 6, Read(Some(2)))],
            &[operation(0, 1, Write(1)), operation(2, None, Read(None)), operation(5, 6, Read(Some(1)))],
        ];
        for case in cases {
            assert_eq!(check(case, Before::Empty), Ok(()), "{case:?}");
        }
    }

    #[test]
    fn other_histories_fail() {
        let cases: &[&[Operation]] = &[
            // A lost write.
            &[operation(0, 1, Write(1)), operation(2, 3, Read(None))],
            // A stale read.
            &[operation(0, 1, Write(1)), operation(2, 3, Write(2)), operation(4, 5, Read(Some(1)))],
            // The new value was seen, then the old one.
            &[
                operation(0, 1, Write(1)),
                operation(2, 20, Write(2)),
                operation(3, 4, Read(Some(2))),
                operation(5, 6, Read(Some(1))),
            ],
            // A value without a write, and a value that was read before its write began.
            &[operation(0, 1, Read(Some(7)))],
            &[operation(0, 1, Read(Some(7))), operation(5, None, Write(7))],
            // A write without a reply was read, and then disappeared.
            &[operation(0, None, Write(1)), operation(1, 2, Read(Some(1))), operation(3, 4, Read(None))],
        ];
        for case in cases {
            assert!(check(case, Before::Empty).is_err(), "{case:?}");
        }
    }

    #[test]
    fn parts_can_begin_with_any_value() {
        let stale = [operation(5, 6, Read(Some(9))), operation(7, 8, Read(Some(9)))];
        assert!(check(&stale, Before::Empty).is_err());
        assert_eq!(check(&stale, Before::Unknown), Ok(()));
        let changing = [operation(5, 6, Read(Some(9))), operation(7, 8, Read(Some(8)))];
        assert!(check(&changing, Before::Unknown).is_err());
    }

    #[test]
    fn a_write_with_a_late_reply_can_be_overwritten_before_a_part() {
        let history =
            [operation(0, 12, Write(1)), operation(2, 4, Write(2)), operation(14, 15, Read(Some(2)))];
        assert_eq!(check(&part(&history, 10, 20), Before::Unknown), Ok(()));
    }

    #[test]
    fn parts_include_overlapping_writes() {
        let history = [
            operation(0, 4, Write(1)),
            operation(6, 12, Write(2)),
            operation(7, 8, Read(Some(2))),
            operation(9, 30, Read(Some(2))),
            operation(15, None, Write(3)),
            operation(25, 26, Read(Some(3))),
        ];
        let first = part(&history, 0, 10);
        assert_eq!(first, [history[0], Operation { end: None, ..history[1] }, history[2]]);
        assert_eq!(check(&first, Before::Empty), Ok(()));
        let second = part(&history, 20, u64::MAX);
        assert_eq!(second, [history[4], history[5]]);
        assert_eq!(check(&second, Before::Unknown), Ok(()));
    }
}
