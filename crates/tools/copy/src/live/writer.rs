//! Owns the record of a destination, and repeats each batch until it is stored once.

use super::batch::{DestinationCommand, Flow, Halt};
use super::destination::{Change, Committed, Destination, Stored};
use super::notices::{Troubles, warn};
use super::plan::key_count;
use super::position::{Defect, Position, Progress};
use crate::side::Side;
use shoal_copy_control::Fault;
use shoal_formats::destination::{CopyRecord, CopyState};
use shoal_manager::Operator;
use shoal_protocol::SlotRanges;
use shoal_protocol::error_code::names_dump_version;
use shoal_routing::{PAUSE_MS, RETRY_LIMIT_MS};
use shoal_source::time::uptime_ms;
use shoal_source::{Error, ErrorKind, Outcome};
use std::time::Duration;

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(PAUSE_MS);
pub(super) const RETRY_TIME: Duration = Duration::from_millis(RETRY_LIMIT_MS);

pub(super) struct Writer {
    pub operator: Operator,
    pub destination: Destination,
    /// As of the last read or batch.
    pub stored: Stored,
    /// The next batch stores `position` and `peer`.
    pub position: Position,
    pub peer: String,
    /// The time for which a batch is repeated. `None` has no end.
    pub retry_time: Option<Duration>,
    /// Describes a library that the last batch could not load.
    pub refused_library: Option<String>,
    /// The last uptime that a batch has reached, and its time.
    /// Each conversion would give a slightly different one.
    reached: Option<(u64, u64)>,
    troubles: Troubles,
}

/// Whether another attempt can succeed without a change by the user of the command.
pub(super) fn can_pass(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Server | ErrorKind::Busy | ErrorKind::Full)
}

impl Writer {
    /// Call [`Side::survey`] first, so that the side knows its primaries.
    pub fn open(side: Side, operator: &Operator) -> Outcome<Self> {
        let (stored, position, peer) = Default::default();
        let destination = Destination::open(side)?;
        let troubles = Troubles::new(operator);
        Ok(Self {
            operator: operator.clone(),
            destination,
            stored,
            position,
            peer,
            retry_time: Some(RETRY_TIME),
            refused_library: None,
            reached: None,
            troubles,
        })
    }

    pub fn name(&self) -> &str {
        &self.destination.side.topology.name
    }

    pub fn record(&self) -> &CopyRecord {
        self.stored.record()
    }

    /// The age of the moment that the data show.
    pub fn lag(&self) -> Duration {
        Duration::from_millis(self.stored.status.clock_ms(uptime_ms()).saturating_sub(self.record().time_ms))
    }

    pub fn key_count(&mut self) -> Outcome<u64> {
        self.persist(|destination| key_count(&mut destination.side))
    }

    pub fn read(&mut self) -> Outcome {
        self.stored = self.persist(Destination::read)?;
        self.position = Position::of(self.record())?;
        self.peer = self.record().peer.clone();
        Ok(())
    }

    /// Applies the steps. With them, the data have the source's writes up to the uptime `reached_ms`.
    pub fn write(&mut self, steps: &[DestinationCommand], state: CopyState, reached_ms: Option<u64>) -> Flow {
        let old = self.record().clone();
        self.reached.take_if(|(last_ms, _)| reached_ms != Some(*last_ms));
        let time_ms = reached_ms.map_or(old.time_ms, |reached_ms| {
            self.reached.get_or_insert((reached_ms, self.stored.status.clock_ms(reached_ms))).1
        });
        let record = CopyRecord {
            state,
            sequence: old.sequence.saturating_add(1),
            time_ms: if state == CopyState::Copying { 0 } else { time_ms },
            slots: SlotRanges::all(),
            peer: self.peer.clone(),
            position: self.position.text(),
        };
        let change = Change { steps, expected: self.stored.is_agreed.then_some(&old), record: &record };
        let committed = self.persist(|destination| destination.commit(change));
        self.refused_library = self
            .destination
            .refused_library
            .take()
            .map(|text| format!("A library of functions was not copied: {text}"));
        let lost_definitions = std::mem::take(&mut self.destination.lost_definitions);
        self.refused_library.iter().chain(&lost_definitions).for_each(|text| warn(&self.operator, text));
        match committed {
            Ok(Committed::Done { before, failed_change }) => {
                self.stored = before;
                self.stored.status.record = record;
                self.stored.is_agreed = true;
                failed_change.map_or(Ok(()), |failed_change| self.see_failed_change(&failed_change))
            }
            Ok(Committed::Other(found)) if found.has(&record) => {
                self.stored = found;
                Ok(())
            }
            Ok(Committed::TooLarge) if matches!(self.position.progress, Progress::Points(_)) => {
                Err(ErrorKind::Refused
                    .error("A value is too large for SCAN. --match can leave its key out.")
                    .into())
            }
            Ok(Committed::TooLarge) => {
                Err(Halt::Lost("a transaction is too large for the destination".to_owned()))
            }
            Ok(Committed::Other(_)) => Err(Halt::Changed),
            Err(error) if error.kind == ErrorKind::Taken => Err(Halt::Changed),
            Err(error) => Err(error.into()),
        }
    }

    /// Stores the position without changing keys.
    /// If a shard has lost batches, no process may continue from it.
    pub fn write_position(&mut self) -> Flow {
        if self.stored.is_agreed {
            return self.write(&[], self.record().state, None);
        }
        self.position.progress.give_up_streams();
        self.write(&[], CopyState::Copying, None)
    }

    /// Call it only after the source was reopened.
    pub fn forget_cutover_intent(&mut self) -> Flow {
        self.position.has_cutover_intent = false;
        self.write_position()
    }

    /// Lets clients write when the search indexes are complete.
    pub fn open_after_indexing(&mut self) -> Flow {
        while self.persist(Destination::await_indexing)? {}
        self.open_for_clients(&[])
    }

    /// Lets clients write, after these last steps.
    pub fn open_for_clients(&mut self, steps: &[DestinationCommand]) -> Flow {
        self.position.has_cutover_intent = false;
        self.write(steps, CopyState::Open, None)?;
        let warnings = self.destination.finish_opening(&self.position.own_min_replicas)?;
        warnings.iter().for_each(|text| warn(&self.operator, text));
        Ok(())
    }

    /// Repeats work while it fails for a reason that can pass. Each repetition knows the present primaries.
    pub fn persist<T>(&mut self, mut work: impl FnMut(&mut Destination) -> Outcome<T>) -> Outcome<T> {
        loop {
            match work(&mut self.destination) {
                Err(error) if can_pass(&error) => {
                    let error = error.reworded(|text| format!("Cannot write to {}: {text}", self.name()));
                    if !self.troubles.see(&error.to_string(), Fault::Passing, self.retry_time) {
                        return Err(error);
                    }
                    std::thread::sleep(RETRY_PAUSE);
                    // The next attempt shows what is missing.
                    _ = self.destination.side.survey();
                }
                result => {
                    self.troubles.end();
                    return result;
                }
            }
        }
    }

    /// A change of the source has failed here, so a key differs.
    fn see_failed_change(&mut self, failed_change: &str) -> Flow {
        if !self.destination.abilities().takes_snapshots {
            let remedy = if names_dump_version(failed_change) {
                " Set rdb-version-compat at the source first."
            } else {
                ""
            };
            warn(
                &self.operator,
                &format!("{failed_change}. The next cutover copies that key again.{remedy}"),
            );
            let is_first = !self.position.defects.has(Defect::FailedChange);
            self.position.defects.insert(Defect::FailedChange, failed_change.to_owned());
            return if is_first { self.write(&[], self.record().state, None) } else { Ok(()) };
        }
        if !self.position.progress.give_up_streams() {
            return Err(ErrorKind::Refused
                .error(format!("{failed_change}. --match can leave that key out."))
                .into());
        }
        self.write(&[], self.record().state, None)?;
        Err(Halt::Lost(failed_change.to_owned()))
    }
}
