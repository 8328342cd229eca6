//! The processors on which the threads of this process run (`server_cpulist` and the similar directives).
//!
//! A new thread inherits the processors of its creator.
//! So each thread that the executor can start must call [`run_as`].

use crate::own;
use std::io;
use std::sync::OnceLock;

/// The greatest number of a processor.
const NUMBER_MAX: usize = 1023;

/// The kind of work of a thread or a child process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    Requests,
    Background,
    Snapshot,
    Rewrite,
}

/// The processors for each kind of work. Unset if no directive names any.
static PLAN: OnceLock<[Vec<usize>; 4]> = OnceLock::new();

/// Sets the lists for all kinds of work, in the order of [`Work`].
/// An empty list means the processors that the process has now.
pub fn plan(lists: [Vec<usize>; 4]) {
    if lists.iter().any(|list| !list.is_empty()) {
        let all = own::processors();
        PLAN.get_or_init(|| lists.map(|list| if list.is_empty() { all.clone() } else { list }));
    }
}

/// Moves this thread to the processors for its work.
pub fn run_as(work: Work) {
    if let Some(plan) = PLAN.get() {
        // The start has checked the list. A processor may be offline now, and the work must still be done.
        let _ = own::set_processors(&plan[work as usize]);
    }
}

/// The number of processors for this work. `None` without a plan.
pub fn count(work: Work) -> Option<usize> {
    PLAN.get().map(|plan| plan[work as usize].len())
}

/// Reads a list such as `0-7:2,9`: single numbers, and ranges with an optional step.
///
/// # Errors
/// The text has another form, or the system lets this process use none of the processors.
pub fn usable(text: &str) -> io::Result<Vec<usize>> {
    let list = parse(text).ok_or_else(|| io::Error::other("expected a list such as 0-7:2,9"))?;
    let before = own::processors();
    own::set_processors(&list)?;
    own::set_processors(&before).map(|()| list)
}

fn parse(text: &str) -> Option<Vec<usize>> {
    let number = |text: &str| text.trim().parse().ok().filter(|number| *number <= NUMBER_MAX);
    let mut list = Vec::new();
    for part in text.split(',') {
        let (range, step) = part.split_once(':').unwrap_or((part, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let range = Some(number(first)?..=number(last)?).filter(|range| !range.is_empty())?;
        list.extend(range.step_by(number(step).filter(|step| *step > 0)?));
    }
    Some(list)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn lists_have_numbers_ranges_and_steps() {
        assert_eq!(parse("0-7:3,9, 11-12"), Some(vec![0, 3, 6, 9, 11, 12]));
        for text in ["", "x", "3-1", "0-3:0", "1,", "1024", "-1"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
