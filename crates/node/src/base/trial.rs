//! A forwarded script or transaction that runs here, although it may turn out to need other shards. Until its end, all that it
//! does can be undone.

use super::Base;
use crate::dataset::Dataset;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Command, Request, keys};
use shoal_store::Entry;
use shoal_store::context::KeyEvent;
use std::collections::BTreeMap;

/// Something that clients get only after the end of the trial.
#[derive(Debug)]
pub(crate) enum Withheld {
    Events(Vec<KeyEvent>),
    Message { channel: Vec<u8>, message: Vec<u8>, is_sharded: bool },
}

#[derive(Debug, Default)]
pub(crate) struct Trial {
    /// The values before the first change, by database and key.
    old: BTreeMap<(usize, Vec<u8>), Option<Entry>>,
    pub withheld: Vec<Withheld>,
    /// The reply that gives the request back. No further command runs.
    pub verdict: Option<&'static [u8]>,
}

impl Base {
    /// Begins a trial, if this is a cluster node.
    pub fn begin_trial(&mut self) {
        self.trial = self.is_cluster().then(Box::default);
    }

    #[inline]
    pub fn trial(&self) -> Option<&Trial> {
        self.trial.as_deref()
    }

    pub fn trial_mut(&mut self) -> Option<&mut Trial> {
        self.trial.as_deref_mut()
    }

    #[inline]
    pub fn take_trial(&mut self) -> Option<Box<Trial>> {
        self.trial.take()
    }

    /// Must precede each command of a trial that can write.
    pub fn keep_old_values(&mut self, database: usize, command: &Command, request: &Request<'_>) {
        let Some(trial) = &mut self.trial else { return };
        let keys = self.dataset.keys();
        let targets =
            keys::target_databases(command, request).filter_map(|at| parse_i64(request.argument(at)));
        let targets = targets.filter_map(|index| usize::try_from(index).ok());
        for database in targets.filter(|&index| index < keys.database_count()).chain([database]) {
            keys::for_each(command, request, |key| {
                trial.old.entry((database, key.to_vec())).or_insert_with(|| keys.copy_of(database, key));
            });
        }
    }
}

impl Trial {
    pub fn undo(self, dataset: &mut Dataset) {
        self.old.into_iter().for_each(|((database, key), old)| dataset.put_back(database, &key, old));
    }
}
