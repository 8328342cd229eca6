//! The record of one queue, and its check.

use std::collections::BTreeSet;

/// The result of one request of the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    Job(u64),
    /// An error that says that the request has changed nothing.
    Refusal,
    /// Another error, or a lost connection. The request may have taken one job.
    Doubt,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// The producer adds the jobs in the order of their numbers. A job without a confirmation can arrive late, or never.
    pub confirmed: BTreeSet<u64>,
    pub taken: Vec<Taken>,
}

#[derive(Debug, Default)]
pub(super) struct Totals {
    confirmed: usize,
    delivered: usize,
    errors: usize,
    missing: usize,
}

impl History {
    /// Checks that no job arrives twice, and that each missing job has an error between its neighbours.
    pub fn check(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let mut awaited = self.confirmed.iter().copied().peekable();
        let mut doubts = 0;
        for &taken in &self.taken {
            match taken {
                Taken::Job(job) if !seen.insert(job) => return Err(format!("job {job} is delivered twice")),
                Taken::Job(job) if self.confirmed.contains(&job) => {
                    let skipped = std::iter::from_fn(|| awaited.next_if(|&next| next < job)).collect();
                    check_gap(skipped, std::mem::take(&mut doubts))?;
                    awaited
                        .next_if_eq(&job)
                        .ok_or_else(|| format!("job {job} is delivered after a later one"))?;
                }
                Taken::Doubt => doubts += 1,
                Taken::Job(_) | Taken::Refusal => {}
            }
        }
        check_gap(awaited.collect(), doubts)
    }
}

impl Totals {
    pub fn add(&mut self, history: &History) {
        let job = |taken: &Taken| if let Taken::Job(job) = taken { Some(*job) } else { None };
        let jobs: Vec<u64> = history.taken.iter().filter_map(job).collect();
        self.confirmed += history.confirmed.len();
        self.delivered += jobs.len();
        self.errors += history.taken.len() - jobs.len();
        self.missing += history.confirmed.difference(&jobs.into_iter().collect()).count();
    }
}

impl std::fmt::Display for Totals {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { confirmed, delivered, errors, missing } = self;
        write!(
            formatter,
            "{confirmed} jobs confirmed, {delivered} delivered, {errors} errors of workers, {missing} confirmed jobs not delivered"
        )
    }
}

fn check_gap(skipped: Vec<u64>, doubts: usize) -> Result<(), String> {
    if skipped.len() <= doubts {
        return Ok(());
    }
    Err(format!("the confirmed jobs {skipped:?} are missing, and the worker has got {doubts} errors there"))
}

#[cfg(test)]
mod tests {
    use super::Taken::{Doubt, Job, Refusal};
    use super::*;

    fn check(taken: &[Taken]) -> Result<(), String> {
        History { confirmed: BTreeSet::from([1, 2, 4]), taken: taken.to_vec() }.check()
    }

    #[test]
    fn only_an_error_at_its_place_excuses_a_missing_job() {
        assert_eq!(check(&[Job(1), Job(2), Job(4), Job(3)]), Ok(()));
        assert_eq!(check(&[Job(1), Doubt, Job(4)]), Ok(()));
        for wrong in [
            &[Job(1), Job(4)][..],
            &[Job(1), Refusal, Job(4)],
            &[Doubt, Job(1), Job(4), Doubt],
            &[Doubt, Job(4)],
            &[Job(1), Job(2)],
        ] {
            assert!(check(wrong).unwrap_err().contains("missing"), "{wrong:?}");
        }
    }

    #[test]
    fn no_error_excuses_a_repeated_or_late_job() {
        assert!(check(&[Job(1), Doubt, Job(1)]).unwrap_err().contains("twice"));
        assert!(check(&[Doubt, Job(2), Job(1)]).unwrap_err().contains("later"));
    }
}
