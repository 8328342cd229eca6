//! Clients that write and record the replies.

use crate::Outcome;
use crate::model::{Model, Step};
use crate::server::connect;
use shoal_client::Client;
use shoal_state_machine::Rng;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The steps of one client.
#[derive(Clone, Debug)]
pub struct History {
    client: usize,
    rng: Rng,
    done: Vec<Done>,
    /// The state after all steps.
    model: Model,
}

/// A step and the time of its reply.
#[derive(Clone, Debug)]
struct Done {
    step: Step,
    acknowledged: Option<Instant>,
}

impl History {
    pub fn new(client: usize, rng: Rng) -> Self {
        Self { client, rng, done: Vec::new(), model: Model::new(client) }
    }

    pub fn len(&self) -> usize {
        self.done.len()
    }

    /// Whether the history has no steps.
    pub fn is_empty(&self) -> bool {
        self.done.is_empty()
    }

    /// Writes until the server stops, or until `stop` is set.
    ///
    /// # Errors
    /// The server answered with an error.
    pub fn write(&mut self, port: u16, stop: &AtomicBool) -> Outcome<()> {
        let Some(mut client) = connect(port) else { return Ok(()) };
        while !stop.load(Ordering::Relaxed) {
            let step = self.model.next_step(&mut self.rng);
            self.model.apply(&step);
            self.done.push(Done { step: step.clone(), acknowledged: None });
            if !send(&mut client, &step)? {
                return Ok(());
            }
            if let Some(done) = self.done.last_mut() {
                done.acknowledged = Some(Instant::now());
            }
        }
        Ok(())
    }

    /// Returns the number of steps that must survive a crash at `killed`. Steps that were acknowledged at least `grace` earlier
    /// are safe.
    fn safe_steps(&self, killed: Instant, grace: Duration) -> usize {
        let is_safe = |done: &Done| done.acknowledged.is_some_and(|at| at + grace <= killed);
        self.done.iter().rposition(is_safe).map_or(0, |index| index + 1)
    }

    /// Returns the number of steps that were acknowledged by the time `at`.
    pub fn acknowledged_by(&self, at: Instant) -> usize {
        self.safe_steps(at, Duration::ZERO)
    }

    /// Finds the number of steps that the server has kept, and continues the history from there. Returns the number of lost
    /// acknowledged steps.
    ///
    /// # Errors
    /// Safe steps are missing, or the keys have a state that never existed.
    pub fn compare(&mut self, client: &mut Client, killed: Instant, grace: Duration) -> Outcome<usize> {
        let safe = self.safe_steps(killed, grace);
        self.compare_from(client, safe, self.acknowledged_by(killed))
    }

    /// Same as [`History::compare`], for a known number of safe steps.
    ///
    /// # Errors
    /// See [`History::compare`].
    pub fn compare_from(&mut self, client: &mut Client, safe: usize, acknowledged: usize) -> Outcome<usize> {
        let number = self.client;
        let found = self.model.ask(client).ok_or("the server does not answer")?;
        let matching = self.find(&found, safe, self.done.len()).or_else(|| self.find(&found, 0, safe));
        match matching {
            Some(steps) if steps >= safe => {
                self.done.truncate(steps);
                self.model = self.after(steps);
                Ok(acknowledged.saturating_sub(steps))
            }
            Some(steps) => Err(format!(
                "client {number}: the first {safe} of {} steps had to be safe, but only {steps} are there; missing first: {:?}",
                self.done.len(),
                self.done[steps].step.0
            )),
            None => Err(self.strange_state(safe, &found)),
        }
    }

    /// Returns the first number of steps within the bounds that leads to the state `described`.
    fn find(&self, described: &str, from: usize, to: usize) -> Option<usize> {
        let mut model = self.after(from);
        let mut differing = model.differing_keys(described);
        for steps in from..=to {
            if differing.is_empty() {
                return Some(steps);
            }
            let step = &self.done.get(steps)?.step;
            model.apply(step);
            for key in step.keys() {
                if model.differs(key, described) {
                    differing.insert(key.to_owned());
                } else {
                    differing.remove(key);
                }
            }
        }
        None
    }

    fn after(&self, steps: usize) -> Model {
        let mut model = self.model.clone_empty();
        self.done[..steps].iter().for_each(|done| model.apply(&done.step));
        model
    }

    /// Describes how an impossible state differs from the nearest possible one.
    fn strange_state(&self, safe: usize, found: &str) -> String {
        let mut model = self.model.clone_empty();
        let mut nearest = (usize::MAX, 0, String::new());
        for steps in 0..=self.done.len() {
            let described = model.describe();
            let differing = lines_only_in(&described, found).len() + lines_only_in(found, &described).len();
            if differing < nearest.0 {
                nearest = (differing, steps, described);
            }
            match self.done.get(steps) {
                Some(done) => model.apply(&done.step),
                None => break,
            }
        }
        let (_, steps, expected) = nearest;
        let show = |one: &str, other: &str| -> String {
            let lines = lines_only_in(one, other);
            lines.iter().take(4).map(|line| format!("    {}\n", without_filling(line))).collect()
        };
        format!(
            "client {}: the keys hold what they never held together. Nearest is the state after {steps} of {} steps, of which \
             {safe} had to be there,\n  expected:\n{}  found:\n{}",
            self.client,
            self.done.len(),
            show(&expected, found),
            show(found, &expected)
        )
    }
}

fn lines_only_in<'a>(one: &'a str, other: &str) -> Vec<&'a str> {
    one.lines().filter(|line| !other.lines().any(|of| of == *line)).collect()
}

/// Removes the filler letters of the values. They carry no information.
fn without_filling(line: &str) -> String {
    line.chars().filter(|&character| character != 'x').collect()
}

/// Sends a command or a transaction. Returns false if the connection has ended.
fn send(client: &mut Client, step: &Step) -> Outcome<bool> {
    let is_transaction = step.0.len() > 1;
    let begin = [vec!["MULTI".to_owned()]];
    let end = [vec!["EXEC".to_owned()]];
    let commands = if is_transaction {
        begin.iter().chain(&step.0).chain(&end).collect::<Vec<_>>()
    } else {
        step.0.iter().collect()
    };
    for words in commands {
        let Ok(reply) = client.call(words) else { return Ok(false) };
        // BUSYGROUP and NOGROUP errors are expected. Such commands change nothing.
        let error =
            reply.as_error().filter(|error| !error.starts_with("BUSYGROUP") && !error.starts_with("NOGROUP"));
        if let Some(error) = error {
            return Err(format!("{words:?} was answered with an error: {error}"));
        }
    }
    Ok(true)
}
