//! The results of a run. All simulations use these types.

use crate::circumstances::Pairs;
use std::collections::BTreeSet;
use std::fmt;

/// The numbers and the events of a run, or the sums of several runs. `report["name"]` reads a number.
#[derive(Clone, Debug, Default)]
pub struct Report {
    numbers: Vec<(&'static str, u64)>,
    /// All events as text. A simulation may leave it empty if [`crate::Options::log`] is not set.
    pub log: String,
    /// The rare branches that the code has reached. See [`shoal_state_machine::record_situation`].
    pub(crate) situations: BTreeSet<&'static str>,
    /// The features and faults that have met.
    pub(crate) pairs: Pairs,
}

/// A broken invariant.
#[derive(Clone, Debug)]
pub struct Failure {
    pub seed: u64,
    /// The virtual time, in microseconds.
    pub time_us: u64,
    pub text: String,
    /// The events before the failure, as in [`Report::log`].
    pub log: String,
}

impl Report {
    /// Creates a report in which these numbers are 0. A name that begins with "longest" marks a maximum, not a sum.
    pub(crate) fn new(names: &[&'static str]) -> Self {
        names.iter().map(|&name| (name, 0)).collect()
    }

    /// Adds to a number, or raises a maximum.
    pub(crate) fn add(&mut self, name: &str, amount: u64) {
        let index = self.index_of(name);
        let number = &mut self.numbers[index].1;
        *number = if name.starts_with("longest") { amount.max(*number) } else { *number + amount };
    }

    /// Adds the numbers of another run of the same simulation.
    pub(crate) fn include(&mut self, other: &Self) {
        if self.numbers.is_empty() {
            self.numbers.clone_from(&other.numbers);
        } else {
            other.numbers.iter().for_each(|&(name, number)| self.add(name, number));
        }
    }

    /// Returns the report if the run has passed, and its failure otherwise.
    pub(crate) fn conclude(
        self,
        seed: u64,
        time_us: u64,
        result: Result<(), String>,
    ) -> Result<Self, Failure> {
        match result {
            Ok(()) => Ok(self),
            Err(text) => Err(Failure { seed, time_us, text, log: self.log }),
        }
    }

    /// Panics for an unknown name, so that a misspelt name in a test does not count as 0.
    fn index_of(&self, name: &str) -> usize {
        let index = self.numbers.iter().position(|(known, _)| *known == name);
        index.unwrap_or_else(|| panic!("the report has no number {name:?}"))
    }
}

impl FromIterator<(&'static str, u64)> for Report {
    fn from_iter<I: IntoIterator<Item = (&'static str, u64)>>(numbers: I) -> Self {
        Self { numbers: numbers.into_iter().collect(), ..Self::default() }
    }
}

impl std::ops::Index<&str> for Report {
    type Output = u64;

    fn index(&self, name: &str) -> &u64 {
        &self.numbers[self.index_of(name)].1
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> =
            self.numbers.iter().map(|(name, number)| format!("{name}: {number}")).collect();
        formatter.write_str(&parts.join(", "))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.time_us as f64 / 1e6;
        write!(formatter, "seed {}: after {seconds:.6} s: {}", self.seed, self.text)
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_add_up_except_for_maxima() {
        let mut total = Report::default();
        for numbers in [[("crashes", 2), ("longest outage", 7)], [("crashes", 3), ("longest outage", 5)]] {
            total.include(&numbers.into_iter().collect());
        }
        assert_eq!(total.to_string(), "crashes: 5, longest outage: 7");
    }
}
