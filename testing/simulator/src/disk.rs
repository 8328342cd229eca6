//! The simulated disk of a node. Synced data survive a crash. A write in progress may survive or not.

use crate::scenario::Sabotage;
use shoal_cluster::nodes_conf::NodesConf;
use shoal_state_machine::Rng;
use std::sync::Arc;

/// The file nodes.conf of one node.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    synced: Option<Arc<NodesConf>>,
    writing: Option<(u64, Arc<NodesConf>)>,
    /// The synced file before the last vote, for [`Sabotage::DoubleVote`].
    before_vote: Option<Arc<NodesConf>>,
    /// Whether `before_vote` is kept. For thousands of nodes it would need gigabytes of memory.
    keeps_older: bool,
    /// Until this time, writes fail.
    pub(crate) full_until_us: u64,
}

impl Disk {
    pub(crate) fn holding(contents: Option<NodesConf>, sabotage: Option<Sabotage>) -> Self {
        let keeps_older = sabotage == Some(Sabotage::DoubleVote);
        Self { synced: contents.map(Arc::new), keeps_older, ..Self::default() }
    }

    pub(crate) fn write(&mut self, ticket: u64, contents: Arc<NodesConf>) {
        self.writing = Some((ticket, contents));
    }

    /// Completes a write. Returns whether this write was in progress.
    pub(crate) fn finish(&mut self, ticket: u64) -> bool {
        match self.writing.take_if(|(writing, _)| *writing == ticket) {
            None => false,
            Some((_, contents)) => {
                self.keep(contents);
                true
            }
        }
    }

    /// A write fails. Returns whether this write was in progress.
    pub(crate) fn fail(&mut self, ticket: u64) -> bool {
        self.writing.take_if(|(writing, _)| *writing == ticket).is_some()
    }

    /// The node crashes. A write in progress may reach the disk or not.
    pub(crate) fn crash(&mut self, rng: &mut Rng) {
        if let Some((_, contents)) = self.writing.take()
            && rng.chance(1, 2)
        {
            self.keep(contents);
        }
    }

    fn keep(&mut self, contents: Arc<NodesConf>) {
        let voted = |conf: &NodesConf| conf.last_vote_epoch;
        if self.keeps_older
            && let Some(old) = &self.synced
            && voted(old) < voted(&contents)
        {
            self.before_vote = Some(old.clone());
        }
        self.synced = Some(contents);
    }

    /// Returns the text of the file after a crash, or `None` without a file.
    pub(crate) fn text(&self, sabotage: Option<Sabotage>) -> Option<String> {
        match (sabotage, &self.before_vote) {
            // The deliberate bug. The last vote never reached the disk, although the machine got a confirmation.
            (Some(Sabotage::DoubleVote), Some(stale)) => Some(stale.to_string()),
            _ => self.synced.as_ref().map(|conf| conf.to_string()),
        }
    }
}
