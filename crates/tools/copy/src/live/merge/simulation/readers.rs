//! Runs the shipped assignment of readers as the watcher does. Connections break, attempts fail, and
//! primaries change.

use crate::live::streaming::RETRY_RULES;
use shoal_state_machine::Rng;
use shoal_stream::{Action, Assignment, Ending, ReaderId};

/// The name of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Server {
    shard: usize,
    /// The number of the shard's failovers before this server became its primary.
    failovers: u64,
}

/// The readers of one process of the copy.
pub(super) struct Readers {
    assignment: Assignment<Server>,
    shards: Vec<Shard>,
}

struct Shard {
    primary: Server,
    /// The reader of the shard's stream, and the server that it reads.
    reader: Option<(ReaderId, Server)>,
    /// The time of the last failed attempt on the present primary.
    failed_ms: Option<u64>,
}

impl Readers {
    pub fn new(shard_count: usize) -> Self {
        let new_shard =
            |shard| Shard { primary: Server { shard, failovers: 0 }, reader: None, failed_ms: None };
        Self { assignment: Assignment::new(RETRY_RULES), shards: (0..shard_count).map(new_shard).collect() }
    }

    /// Whether each primary has a reader. A round needs that.
    pub fn are_complete(&self) -> bool {
        self.shards.iter().all(|shard| shard.reader.is_some_and(|(_, server)| server == shard.primary))
    }

    /// The old primary still runs, so only a survey ends its reader.
    pub fn fail_over(&mut self, shard: usize) {
        self.shards[shard].primary.failovers += 1;
        self.shards[shard].failed_ms = None;
    }

    /// Surveys the source, and carries out the actions.
    pub fn follow(&mut self, now_ms: u64, has_faults: bool, rng: &mut Rng) {
        for shard in &mut self.shards {
            if let Some((reader, _)) = shard.reader.take_if(|_| has_faults && rng.chance(1, 500)) {
                self.assignment.see_end(now_ms, reader, Ending::Urgent);
            }
            if let Some((reader, _)) = shard.reader {
                self.assignment.see_progress(reader);
            }
        }
        self.assignment.see_primaries(now_ms, self.shards.iter().map(|shard| shard.primary));
        while let Some(action) = self.assignment.next_action(now_ms) {
            match action {
                Action::Start { reader, index, .. } => {
                    self.attempt(now_ms, reader, index, has_faults && rng.chance(1, 10));
                }
                Action::End(reader) => self.end(reader),
            }
        }
    }

    fn attempt(&mut self, now_ms: u64, reader: ReaderId, index: usize, fails: bool) {
        let shard = &mut self.shards[index];
        assert_eq!(shard.reader, None, "two readers write one stream");
        let has_paused = shard.failed_ms.is_none_or(|failed_ms| now_ms >= failed_ms + RETRY_RULES.pause_ms);
        assert!(has_paused, "a primary is tried again without a pause");
        if fails {
            shard.failed_ms = Some(now_ms);
            self.assignment.see_end(now_ms, reader, Ending::Usual);
        } else {
            shard.reader = Some((reader, shard.primary));
            self.assignment.see_start(now_ms, reader);
        }
    }

    fn end(&mut self, reader: ReaderId) {
        let is_meant = |shard: &&mut Shard| shard.reader.is_some_and(|(id, _)| id == reader);
        let shard = self.shards.iter_mut().find(is_meant).unwrap();
        assert_ne!(shard.reader.take(), Some((reader, shard.primary)), "the reader of a primary is ended");
    }
}
