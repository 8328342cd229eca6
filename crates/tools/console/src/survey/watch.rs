//! The threads of a survey. Each node has its own, so a node that hangs delays no other.

use super::Survey;
use super::probe::{Probe, Reading};
use crate::nodes::silence;
use shoal_client::{ClientError, io_error_text};
use shoal_manager::{Access, now_ms};
use shoal_planner::{Silence, SilenceKind};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, sleep};
use std::time::Duration;

/// A survey that updates itself until the program ends.
pub(crate) struct Watch {
    access: Arc<Access>,
    survey: Mutex<Survey>,
    interval_ms: u64,
}

impl Watch {
    /// Begins with the node at `address`, which need not run yet.
    pub fn start(access: Arc<Access>, address: String, interval: Duration) -> io::Result<Arc<Self>> {
        let interval_ms = interval.as_millis() as u64;
        let watch = Arc::new(Self { access, survey: Mutex::new(Survey::new(address)), interval_ms });
        watch.start_threads(&mut watch.survey());
        let sampler = Arc::clone(&watch);
        Builder::new().name("charts".to_owned()).spawn(move || {
            loop {
                // The readings have arrived in the middle of an interval.
                sleep(Duration::from_millis(interval_ms - (now_ms() + interval_ms / 2) % interval_ms));
                sampler.survey().sample(now_ms());
            }
        })?;
        Ok(watch)
    }

    /// Locks the survey. No thread waits for a node while it has the lock.
    pub fn survey(&self) -> MutexGuard<'_, Survey> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start_threads(self: &Arc<Self>, survey: &mut Survey) {
        for address in survey.claim_addresses() {
            let watch = Arc::clone(self);
            let own = address.clone();
            if let Err(error) = Builder::new().name("probe".to_owned()).spawn(move || watch.follow(&own)) {
                let cause = format!("The console cannot start a thread for it: {}", io_error_text(&error));
                survey.record_failure(&address, Silence::new(SilenceKind::NotAsked, cause), now_ms());
            }
        }
    }

    /// Asks a node until no member has its address.
    fn follow(self: &Arc<Self>, address: &str) {
        let mut probe = None;
        // All threads ask at the same moments, so that their figures can be compared.
        // The first pause is not too short for a rate.
        let mut pause_min_ms = self.interval_ms / 2;
        loop {
            let is_witness = self.survey().is_witness(address);
            let outcome = self.read(&mut probe, address, is_witness);
            let mut survey = self.survey();
            survey.record(address, outcome, now_ms());
            self.start_threads(&mut survey);
            if survey.release(address) {
                return;
            }
            drop(survey);
            sleep(Duration::from_millis(
                pause_min_ms + self.interval_ms - (now_ms() + pause_min_ms) % self.interval_ms,
            ));
            pause_min_ms = 0;
        }
    }

    fn read(&self, kept: &mut Option<Probe>, address: &str, is_witness: bool) -> Result<Reading, Silence> {
        // A closed connection says little. A new one shows whether the process still runs.
        let earlier = kept.take().map(|mut probe| probe.read(is_witness).map(|reading| (probe, reading)));
        let (probe, reading) =
            match earlier.filter(|outcome| !outcome.as_ref().is_err_and(ClientError::is_disconnect)) {
                Some(outcome) => outcome.map_err(silence)?,
                None => {
                    let mut probe = Probe::open(&self.access, address)?;
                    probe.read(is_witness).map(|reading| (probe, reading)).map_err(silence)?
                }
            };
        *kept = Some(probe);
        Ok(reading)
    }
}
