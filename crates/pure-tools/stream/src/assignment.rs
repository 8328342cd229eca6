//! Keeps a reader on each primary of a source, and decides when a failed reader is tried again.
//!
//! ```text
//!  see_primaries ─▶ next_action ─┬─ End:   the server is no longer a primary
//!                                └─ Start: the primary has no reader, and its pause is over
//!                                     └─▶ see_start, see_progress, see_end
//! ```
//!
//! Readers start only after a survey, because an old list can name a server that has lost its role. The
//! machine decides on one primary at a time. So the caller can carry out an action and report its result
//! before it asks for the next one.
//!
//! All times are milliseconds of one monotonic clock.

use std::collections::{BTreeMap, VecDeque};

/// The number of a reader. One machine never uses a number twice.
pub type ReaderId = u64;

/// The pauses between the readers of one primary.
#[derive(Clone, Copy, Debug)]
pub struct RetryRules {
    /// The usual pause.
    pub pause_ms: u64,
    /// The limit for a pause that [`Ending::Wasteful`] doubles.
    pub pause_max_ms: u64,
    /// The attempts on a server are forgotten this long after the last one. With `None`, they are forgotten
    /// when the server is no longer a primary.
    pub memory_ms: Option<u64>,
}

/// A change that the caller must carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start a reader. It counts as running until [`Assignment::see_end`].
    Start {
        reader: ReaderId,
        /// The index of its primary in the last survey.
        index: usize,
        /// The time since the first attempt on this primary that has made no progress. It is 0 for the first
        /// attempt.
        tried_ms: u64,
    },
    /// End this reader. The machine has forgotten it already.
    End(ReaderId),
}

/// The effect of a reader's end on the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The next reader waits for the usual pause.
    Usual,
    /// The primary has worked for nothing, for example on a snapshot. The pause doubles, so that it is not
    /// kept busy.
    Wasteful,
    /// No new pause begins, because the stream is needed again at once.
    Urgent,
}

/// The readers of one source. `P` names a primary, for example by its address.
#[derive(Debug)]
pub struct Assignment<P> {
    rules: RetryRules,
    /// The primaries of the last survey, and the number of those that [`Assignment::next_action`] has
    /// examined.
    primaries: Vec<P>,
    examined: usize,
    readers: BTreeMap<ReaderId, Reader<P>>,
    last_id: ReaderId,
    /// The readers that a survey has made needless, until the caller has got their actions.
    needless: VecDeque<ReaderId>,
    /// At most one for each server. [`RetryRules::memory_ms`] bounds their number.
    retries: Vec<Retry<P>>,
}

#[derive(Debug)]
struct Reader<P> {
    primary: P,
    /// The time of the first attempt in the series that this reader belongs to.
    first_ms: u64,
}

/// A series of attempts on one server.
#[derive(Debug)]
struct Retry<P> {
    primary: P,
    first_ms: u64,
    /// The end of the last attempt, and the pause after it.
    last_ms: u64,
    pause_ms: u64,
}

impl<P: Clone + PartialEq> Assignment<P> {
    pub fn new(rules: RetryRules) -> Self {
        Self {
            rules,
            primaries: Vec::new(),
            examined: 0,
            readers: BTreeMap::new(),
            last_id: 0,
            needless: VecDeque::new(),
            retries: Vec::new(),
        }
    }

    /// Takes the result of a survey. The caller then calls [`Assignment::next_action`] until that returns
    /// `None`.
    pub fn see_primaries(&mut self, now_ms: u64, primaries: impl IntoIterator<Item = P>) {
        self.primaries.clear();
        self.primaries.extend(primaries);
        self.examined = 0;
        let needless = self.readers.extract_if(.., |_, reader| !self.primaries.contains(&reader.primary));
        self.needless.extend(needless.map(|(id, _)| id));
        self.retries.retain(|retry| match self.rules.memory_ms {
            Some(_) => retry.is_remembered(now_ms, self.rules),
            None => self.primaries.contains(&retry.primary),
        });
    }

    /// Returns the ends first, and then at most one start for each primary, in the order of the survey.
    pub fn next_action(&mut self, now_ms: u64) -> Option<Action> {
        if let Some(reader) = self.needless.pop_front() {
            return Some(Action::End(reader));
        }
        while let Some(primary) = self.primaries.get(self.examined) {
            let index = self.examined;
            self.examined += 1;
            if self.readers_of(primary).next().is_none() && !self.is_pausing(now_ms, primary) {
                let tried_ms = now_ms.saturating_sub(self.first_attempt_ms(now_ms, primary));
                let reader = self.add_reader(now_ms, primary.clone());
                return Some(Action::Start { reader, index, tried_ms });
            }
        }
        None
    }

    /// Counts a reader that the caller has started on its own, for example to take a new snapshot.
    pub fn add_reader(&mut self, now_ms: u64, primary: P) -> ReaderId {
        let first_ms = self.first_attempt_ms(now_ms, &primary);
        self.last_id += 1;
        self.readers.insert(self.last_id, Reader { primary, first_ms });
        self.last_id
    }

    /// Whether a second reader may start beside this one. A primary has at most two, and its pauses also hold
    /// for them.
    pub fn may_add_beside(&self, now_ms: u64, reader: ReaderId) -> bool {
        self.readers.get(&reader).is_some_and(|reader| {
            self.readers_of(&reader.primary).count() == 1 && !self.is_pausing(now_ms, &reader.primary)
        })
    }

    /// The reader has got its stream. The usual pause begins now, so that [`Ending::Urgent`] cannot cause a
    /// busy loop.
    pub fn see_start(&mut self, now_ms: u64, reader: ReaderId) {
        self.begin_pause(now_ms, reader, Ending::Usual);
    }

    /// The reader has proved that it works. So the earlier attempts on its primary are forgotten.
    pub fn see_progress(&mut self, reader: ReaderId) {
        if let Some(reader) = self.readers.get(&reader) {
            self.retries.retain(|retry| retry.primary != reader.primary);
        }
    }

    /// The reader has ended, or has failed to start. An unknown reader is ignored.
    pub fn see_end(&mut self, now_ms: u64, reader: ReaderId, ending: Ending) {
        if ending != Ending::Urgent {
            self.begin_pause(now_ms, reader, ending);
        }
        self.readers.remove(&reader);
    }

    fn begin_pause(&mut self, now_ms: u64, reader: ReaderId, ending: Ending) {
        let Some(Reader { primary, first_ms }) = self.readers.get(&reader) else { return };
        let earlier = self.retries.extract_if(.., |retry| retry.primary == *primary).next();
        let pause_ms = if ending == Ending::Wasteful {
            let earlier_ms = earlier.map_or(self.rules.pause_ms, |earlier| earlier.pause_ms);
            earlier_ms.saturating_mul(2).min(self.rules.pause_max_ms)
        } else {
            self.rules.pause_ms
        };
        self.retries.push(Retry { primary: primary.clone(), first_ms: *first_ms, last_ms: now_ms, pause_ms });
    }

    fn readers_of(&self, primary: &P) -> impl Iterator<Item = &Reader<P>> {
        self.readers.values().filter(move |reader| reader.primary == *primary)
    }

    fn retry_of(&self, now_ms: u64, primary: &P) -> Option<&Retry<P>> {
        self.retries.iter().find(|retry| retry.primary == *primary && retry.is_remembered(now_ms, self.rules))
    }

    fn is_pausing(&self, now_ms: u64, primary: &P) -> bool {
        self.retry_of(now_ms, primary)
            .is_some_and(|retry| now_ms < retry.last_ms.saturating_add(retry.pause_ms))
    }

    fn first_attempt_ms(&self, now_ms: u64, primary: &P) -> u64 {
        self.retry_of(now_ms, primary).map_or(now_ms, |retry| retry.first_ms)
    }
}

impl<P> Retry<P> {
    fn is_remembered(&self, now_ms: u64, rules: RetryRules) -> bool {
        rules.memory_ms.is_none_or(|memory_ms| now_ms.saturating_sub(self.last_ms) < memory_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::Action::End;
    use super::*;

    const DOUBLING: RetryRules = RetryRules { pause_ms: 200, pause_max_ms: 1000, memory_ms: None };
    const FORGETTING: RetryRules = RetryRules { pause_ms: 100, pause_max_ms: 100, memory_ms: Some(5000) };

    /// Each letter is a primary.
    fn survey(assignment: &mut Assignment<char>, now_ms: u64, primaries: &str) -> Vec<Action> {
        assignment.see_primaries(now_ms, primaries.chars());
        std::iter::from_fn(|| assignment.next_action(now_ms)).collect()
    }

    fn start(reader: ReaderId, index: usize, tried_ms: u64) -> Action {
        Action::Start { reader, index, tried_ms }
    }

    #[test]
    fn a_reader_follows_a_failover() {
        let assignment = &mut Assignment::new(DOUBLING);
        assert_eq!(survey(assignment, 0, "aba"), [start(1, 0, 0), start(2, 1, 0)]);
        assert_eq!(survey(assignment, 10, "ba"), []);
        assert_eq!(survey(assignment, 20, "cb"), [End(1), start(3, 0, 0)]);
        // The late report of an ended reader causes no pause.
        assignment.see_end(20, 1, Ending::Wasteful);
        assert_eq!(survey(assignment, 30, "ab"), [End(3), start(4, 0, 0)]);
    }

    #[test]
    fn wasted_work_doubles_the_pause_up_to_its_limit() {
        let assignment = &mut Assignment::new(DOUBLING);
        survey(assignment, 0, "a");
        let mut now_ms = 0;
        let endings = [Ending::Wasteful, Ending::Wasteful, Ending::Wasteful, Ending::Usual];
        for ((reader, ending), pause_ms) in (1..).zip(endings).zip([400, 800, 1000, 200]) {
            assignment.see_end(now_ms, reader, ending);
            now_ms += pause_ms;
            assert_eq!(survey(assignment, now_ms - 1, "a"), []);
            assert_eq!(survey(assignment, now_ms, "a"), [start(reader + 1, 0, now_ms)]);
        }
    }

    #[test]
    fn progress_resets_the_pause() {
        let assignment = &mut Assignment::new(DOUBLING);
        survey(assignment, 0, "a");
        assignment.see_end(0, 1, Ending::Wasteful);
        survey(assignment, 400, "a");
        assignment.see_progress(2);
        assignment.see_end(1000, 2, Ending::Wasteful);
        assert_eq!(survey(assignment, 1400, "a").len(), 1);
    }

    #[test]
    fn the_rules_say_whether_a_pause_outlasts_the_role_of_its_server() {
        for (rules, starts) in [(DOUBLING, 1), (FORGETTING, 0)] {
            let assignment = &mut Assignment::new(rules);
            survey(assignment, 0, "a");
            assignment.see_end(0, 1, Ending::Usual);
            survey(assignment, 1, "");
            assert_eq!(survey(assignment, 2, "a").len(), starts);
        }
    }

    #[test]
    fn a_series_of_attempts_ends_after_a_long_break() {
        for (break_ms, tried_ms) in [(4999, 11_999), (5000, 0)] {
            let assignment = &mut Assignment::new(FORGETTING);
            survey(assignment, 0, "a");
            // A slow attempt does not count as a break.
            assignment.see_end(7000, 1, Ending::Usual);
            assert_eq!(survey(assignment, 7000 + break_ms, "a"), [start(2, 0, tried_ms)]);
        }
    }

    #[test]
    fn an_urgent_reader_is_replaced_at_once_unless_it_has_just_started() {
        let assignment = &mut Assignment::new(FORGETTING);
        survey(assignment, 0, "a");
        assignment.see_start(10, 1);
        assignment.see_end(20, 1, Ending::Urgent);
        assert_eq!(survey(assignment, 109, "a"), []);
        assert_eq!(survey(assignment, 110, "a"), [start(2, 0, 110)]);
        assignment.see_start(110, 2);
        assignment.see_progress(2);
        assignment.see_end(120, 2, Ending::Urgent);
        assert_eq!(survey(assignment, 120, "a"), [start(3, 0, 0)]);
    }

    #[test]
    fn the_result_of_an_action_counts_for_the_later_primaries_of_the_same_survey() {
        let assignment = &mut Assignment::new(FORGETTING);
        let old = assignment.add_reader(0, 'b');
        assignment.see_primaries(0, ['a', 'b']);
        assert_eq!(assignment.next_action(0), Some(start(2, 0, 0)));
        assignment.see_end(0, 2, Ending::Usual);
        assignment.see_end(0, old, Ending::Urgent);
        assert_eq!(assignment.next_action(500), Some(start(3, 1, 0)));
        assert_eq!(assignment.next_action(500), None);
    }

    #[test]
    fn a_primary_has_at_most_two_readers() {
        let assignment = &mut Assignment::new(DOUBLING);
        survey(assignment, 0, "a");
        assert!(assignment.may_add_beside(0, 1));
        let second = assignment.add_reader(0, 'a');
        assert!(!assignment.may_add_beside(0, 1));
        assignment.see_end(0, second, Ending::Wasteful);
        assert_eq!([399, 400].map(|now_ms| assignment.may_add_beside(now_ms, 1)), [false, true]);
        let third = assignment.add_reader(400, 'a');
        assert_eq!(survey(assignment, 500, ""), [End(1), End(third)]);
    }
}
