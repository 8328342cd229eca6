//! Runs commands on one index, and on three indexes with encoded messages and tiny budgets.

mod aggregate;
mod gaps;
mod others;
mod random;
mod references;
mod search;

use crate::{
    Answer, Circumstances, Condition, Cursors, Documents, Kind, Need, Plan, Question, Settings, Stop,
    Subject, Task,
};
use shoal_index::{Budget, Definition, Index, Scope};
use shoal_protocol::quoting::split_arguments;
use shoal_protocol::{ErrorReply, Outcome, OutputBuffer, Reply};
use shoal_store::Entry;
use shoal_store::family::Family;
use shoal_store::testing::{Fixture, show_bytes};
use std::sync::Arc;

static FAMILIES: [&Family; 1] = [&shoal_json::FAMILY];

struct World {
    store: Fixture,
    subject: Subject,
    whole: Index,
    shards: [Index; 3],
    stamp: u64,
    settings: Settings,
    condition: Condition,
    cursors: Cursors,
    is_resp3: bool,
}

impl World {
    fn new(definition: &str, writes: &[&str]) -> Self {
        let definition = Arc::new(with_words(definition, Definition::parse).unwrap());
        let index = || Index::new(definition.clone(), false);
        let mut world = Self {
            store: Fixture::with_families(&FAMILIES),
            whole: index(),
            shards: [index(), index(), index()],
            subject: Subject { name: b"index".to_vec(), definition, synonyms: Arc::default() },
            stamp: 0,
            settings: Settings { dialect: 2, ..Settings::default() },
            condition: Condition::default(),
            cursors: Cursors::default(),
            is_resp3: false,
        };
        for (position, line) in writes.iter().enumerate() {
            world.stamp += 1;
            world.write(line, position % 3);
        }
        world
    }

    /// Four hashes. The vectors are two letters, so `aa` and `ad` have the distance 9.
    fn shop() -> Self {
        Self::new(
            "PAYLOAD_FIELD p SCHEMA t TEXT g TAG s TEXT SORTABLE n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2",
            &[
                "HSET d t 'red shoes' g x s Bee n 10 v ad p secret",
                "HSET c t 'red red dress' g y s ant n 3 v aa",
                "HSET b t 'green shoes' g x n 8.0 v ac",
                "HSET a t hat v ab other 1",
            ],
        )
    }

    fn write(&mut self, line: &str, shard: usize) {
        let reply = self.store.run(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
        self.store.read(&with_words(line, |words| words[1].to_vec()), &mut |entry| {
            self.whole.update(entry, self.store.now_ms, self.stamp);
            self.shards[shard].update(entry, self.store.now_ms, self.stamp);
        });
    }

    fn plan(&self, kind: Kind, line: &str, is_alone: bool) -> Result<Plan, ErrorReply> {
        let circumstances = Circumstances {
            settings: self.settings,
            is_resp3: self.is_resp3,
            is_alone,
            seed: 7,
            dictionary: &|name| {
                (name == b"words").then(|| ["rad", "rod", "Straße"].into_iter().map(Vec::from).collect())
            },
            cursors: &self.cursors,
            now_ms: 0,
        };
        with_words(line, |words| Plan::new(kind, words, self.subject.clone(), &circumstances))
    }

    fn task(&self, question: Question) -> Result<Task, ErrorReply> {
        Task::new(question, Scope { now_ms: self.store.now_ms, ..Scope::default() }, self.condition)
    }

    fn complete(&self, mut task: Task, index: &Index, mut budget_ns: usize) -> Result<Answer, ErrorReply> {
        let mut is_loading = false;
        loop {
            let result = if is_loading {
                task.load(index, &self.store, &mut Budget::of_ns(1)).map(|()| Need::Documents)
            } else {
                task.compute(index, &mut Budget::of_ns(budget_ns))
            };
            match result {
                Ok(Need::Nothing) => return Ok(task.into_answer()),
                Ok(Need::Documents) => {
                    is_loading = !is_loading;
                    budget_ns = 1;
                }
                Err(Stop::Exhausted) => budget_ns = budget_ns.saturating_mul(8),
                Err(Stop::Error(error)) => return Err(error),
            }
        }
    }

    fn execute(&self, kind: Kind, line: &str, is_alone: bool, reply: &mut Reply) -> Outcome {
        let mut plan = self.plan(kind, line, is_alone)?;
        while let Some(question) = plan.question() {
            let ask = |index| {
                let task = self.task(Question::decode(&question.encode(), self.subject.clone())?)?;
                Ok(Answer::decode(&self.complete(task, index, 1)?.encode()).unwrap())
            };
            plan.take(if is_alone {
                vec![self.complete(self.task(question)?, &self.whole, usize::MAX)?]
            } else {
                self.shards.iter().map(ask).collect::<Result<_, ErrorReply>>()?
            })?;
        }
        plan.finish(500, reply)
    }

    /// Shows a reply without quotes.
    fn show(&self, write: impl FnOnce(&mut Reply) -> Outcome) -> String {
        let mut output = OutputBuffer::new();
        match write(&mut Reply::new(&mut output, self.is_resp3)) {
            Ok(()) => show_bytes(&output.to_vec()).replace("\\\"", "'").replace('"', ""),
            Err(error) => {
                assert!(output.is_empty());
                format!("-{error}")
            }
        }
    }

    fn run_on(&self, kind: Kind, line: &str, is_alone: bool) -> String {
        self.show(|reply| self.execute(kind, line, is_alone, reply))
    }

    /// Returns the reply, which must not depend on the shards.
    #[track_caller]
    fn run(&self, kind: Kind, line: &str) -> String {
        let reply = self.run_on(kind, line, true);
        assert_eq!(self.run_on(kind, line, false), reply, "three shards and one differ for {line}");
        reply
    }

    /// Each line has a command, ` -> ` and the reply. `..` in the reply matches any text.
    #[track_caller]
    fn check(&self, kind: Kind, table: &str) {
        let failures: Vec<_> = cases(table)
            .map(|(line, expected)| (line, expected, self.run(kind, line)))
            .filter(|(_, expected, reply)| !fits(reply, expected))
            .collect();
        assert!(failures.is_empty(), "{failures:#?}");
    }
}

impl Documents for Fixture {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&Entry)) {
        let database = self.keyspace.database(0);
        if let Some(found) = database.find(key) {
            visit(&database.entry(found));
        }
    }
}

fn cases(table: &str) -> impl Iterator<Item = (&str, &str)> {
    table.trim().lines().map(|line| line.trim().split_once(" -> ").unwrap())
}

fn fits(reply: &str, pattern: &str) -> bool {
    let Some((start, later)) = pattern.split_once("..") else { return reply == pattern };
    reply
        .strip_prefix(start)
        .is_some_and(|rest| (0..=rest.len()).any(|skipped| fits(&rest[skipped..], later)))
}

#[track_caller]
fn assert_fits(reply: &str, pattern: &str) {
    assert!(fits(reply, pattern), "{reply}\ndoes not fit\n{pattern}");
}

fn with_words<R>(line: &str, use_words: impl FnOnce(&[&[u8]]) -> R) -> R {
    let words = split_arguments(line.as_bytes()).unwrap();
    use_words(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
}
