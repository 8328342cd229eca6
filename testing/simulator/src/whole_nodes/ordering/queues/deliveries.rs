//! The jobs and the errors that the workers of one queue have got.

use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(in crate::whole_nodes::ordering) struct Deliveries {
    /// The numbers of the jobs, in the order of their arrival.
    pub jobs: Vec<u64>,
    /// The number of jobs that requests with an unknown outcome can have taken. A refusal takes none.
    pub doubted: usize,
    /// The first error or lost connection of a blocking request.
    pub first_failure: Option<String>,
}

impl Deliveries {
    /// The added jobs that no worker has got.
    pub fn missing(&self, added: &[u64]) -> Vec<u64> {
        let delivered: BTreeSet<&u64> = self.jobs.iter().collect();
        added.iter().filter(|job| !delivered.contains(job)).copied().collect()
    }

    /// Checks that each missing job has an error of its own.
    pub fn check_complete(&self, added: &[u64]) -> Result<(), String> {
        let missing = self.missing(added);
        if missing.len() <= self.doubted {
            return Ok(());
        }
        Err(format!("no worker has got the jobs {missing:?}, and errors explain {} of them", self.doubted))
    }

    pub fn check_once(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let repeated = self.jobs.iter().find(|job| !seen.insert(**job));
        repeated.map_or(Ok(()), |job| Err(format!("job {job} is delivered twice")))
    }
}
