//! The scripts of the operator: what waits, what runs, and what runs again.

use crate::interface::{Output, ScriptEnd};
use crate::settings::Timing;
use shoal_state_machine::{Backoff, Monotonic};
use std::collections::VecDeque;

/// The maximum number of scripts in the queue. The oldest waiting one is dropped.
const QUEUE_MAX: usize = 256;
const RUNNING_MAX: usize = 16;
/// The maximum number of runs of a script that asks to be run again.
const RUNS_MAX: u32 = 10;

/// A script in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    pub id: u64,
    /// The path and the arguments.
    pub words: Vec<String>,
    /// The number of runs that have begun.
    pub runs: u32,
    /// The start of the current run, or the time of the next one. `None` for as soon as possible.
    pub at: Option<Monotonic>,
    pub is_running: bool,
    /// The process of the current run. 0 if there is none.
    pub process_id: u32,
    is_killed: bool,
}

/// The final failure of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub path: String,
    pub end: ScriptEnd,
}

#[derive(Debug, Default)]
pub(crate) struct Scripts {
    queue: VecDeque<Script>,
    last_id: u64,
}

impl Scripts {
    pub fn queue(&self) -> impl Iterator<Item = &Script> {
        self.queue.iter()
    }

    pub fn schedule(&mut self, words: Vec<String>) {
        if self.queue.len() == QUEUE_MAX
            && let Some(index) = self.queue.iter().position(|script| !script.is_running)
        {
            self.queue.remove(index);
        }
        self.last_id += 1;
        let script = Script {
            id: self.last_id,
            words,
            runs: 0,
            at: None,
            is_running: false,
            process_id: 0,
            is_killed: false,
        };
        self.queue.push_back(script);
    }

    pub fn started(&mut self, id: u64, process_id: u32) {
        if let Some(script) = self.queue.iter_mut().find(|script| script.id == id) {
            script.process_id = process_id;
        }
    }

    /// The process of a running script, or 0.
    pub fn process_of(&self, id: u64) -> u32 {
        self.queue.iter().find(|script| script.id == id).map_or(0, |script| script.process_id)
    }

    /// Starts scripts and kills those that have run for too long.
    /// Returns the paths and processes of the killed ones.
    pub fn tick(&mut self, now: Monotonic, timing: &Timing, outputs: &mut Vec<Output>) -> Vec<String> {
        let mut killed = Vec::new();
        let mut running = self.queue.iter().filter(|script| script.is_running).count();
        for script in &mut self.queue {
            if script.is_running {
                let started = script.at.unwrap_or(now);
                if !script.is_killed && now.ms_since(started) > timing.script_max_runtime_ms {
                    script.is_killed = true;
                    outputs.push(Output::KillScript { script: script.id });
                    let path = script.words.first().map_or("", String::as_str);
                    killed.push(format!("{path} {}", script.process_id));
                }
            } else if running < RUNNING_MAX && script.at.is_none_or(|at| at <= now) {
                running += 1;
                script.is_running = true;
                script.runs += 1;
                script.at = Some(now);
                outputs.push(Output::RunScript { script: script.id, words: script.words.clone() });
            }
        }
        killed
    }

    /// Handles the end of a script. It runs again if it asked for that with exit code 1, or if a signal has
    /// ended it.
    pub fn ended(&mut self, now: Monotonic, id: u64, end: ScriptEnd, timing: &Timing) -> Option<Failure> {
        let index = self.queue.iter().position(|script| script.id == id)?;
        let script = self.queue.get_mut(index)?;
        let wants_more = matches!(end, ScriptEnd::Exited(1) | ScriptEnd::Killed(_));
        if wants_more && script.runs < RUNS_MAX {
            let delay_ms = Backoff::new(timing.script_retry_delay_ms, u64::MAX).doubled_ms(script.runs - 1);
            script.is_running = false;
            script.process_id = 0;
            script.is_killed = false;
            script.at = Some(now.plus_ms(delay_ms));
            return None;
        }
        let script = self.queue.remove(index)?;
        let path = script.words.into_iter().next().unwrap_or_default();
        (end != ScriptEnd::Exited(0)).then_some(Failure { path, end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(outputs: &[Output]) -> Vec<u64> {
        let started = |output: &Output| match output {
            Output::RunScript { script, .. } => Some(*script),
            _ => None,
        };
        outputs.iter().filter_map(started).collect()
    }

    #[test]
    fn scripts_run_again_with_growing_delays() {
        let mut scripts = Scripts::default();
        let timing = Timing::default();
        scripts.schedule(vec!["a".to_owned()]);
        let mut now = Monotonic(0);
        for run in 1..=RUNS_MAX {
            let mut outputs = Vec::new();
            scripts.tick(now, &timing, &mut outputs);
            assert_eq!(ids(&outputs), [1], "run {run}");
            let failure = scripts.ended(now, 1, ScriptEnd::Exited(1), &timing);
            assert_eq!(failure.is_some(), run == RUNS_MAX);
            outputs.clear();
            let delay_ms = 30_000 << (run - 1);
            scripts.tick(now.plus_ms(delay_ms - 1), &timing, &mut outputs);
            assert!(outputs.is_empty());
            now = now.plus_ms(delay_ms);
        }
        assert_eq!(scripts.queue().count(), 0);
    }

    #[test]
    fn the_queue_and_the_run_time_have_limits() {
        let mut scripts = Scripts::default();
        let timing = Timing::default();
        for _ in 0..QUEUE_MAX {
            scripts.schedule(vec!["a".to_owned()]);
        }
        let mut outputs = Vec::new();
        scripts.tick(Monotonic(0), &timing, &mut outputs);
        assert_eq!(ids(&outputs), (1..=16).collect::<Vec<_>>());
        scripts.schedule(vec!["b".to_owned()]);
        let waiting: Vec<u64> =
            scripts.queue().filter(|script| !script.is_running).map(|script| script.id).collect();
        assert_eq!((scripts.queue().count(), waiting[0]), (QUEUE_MAX, 18), "number 17 was dropped");
        outputs.clear();
        assert_eq!(scripts.tick(Monotonic::from_ms(60_001), &timing, &mut outputs).len(), RUNNING_MAX);
        assert_eq!(outputs[0], Output::KillScript { script: 1 });
        assert_eq!(scripts.ended(Monotonic(0), 1, ScriptEnd::Exited(0), &timing), None);
        let failure = scripts.ended(Monotonic(0), 2, ScriptEnd::Exited(2), &timing);
        assert_eq!(failure, Some(Failure { path: "a".to_owned(), end: ScriptEnd::Exited(2) }));
    }
}
