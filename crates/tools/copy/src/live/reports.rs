//! Tells the source how its reverse copy is doing, so that `shoal status` there shows whether a rollback is
//! possible.
//!
//! Redis as the destination cannot report that itself. The source forgets a report after 15 seconds, so it
//! notices the end of the copy.

use super::destination::record_of;
use super::position::Position;
use super::writer::Writer;
use crate::side::Side;
use shoal_source::time::uptime_ms;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

const REPETITION_TIME: Duration = Duration::from_secs(3);
/// The time for a primary to connect, and to reply.
const REPLY_LIMIT: Duration = Duration::from_secs(2);

/// Repeats the report until it is dropped. It has its own thread, so that a lost primary delays no batch.
pub(super) struct Reporter {
    updates: Sender<State>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct State {
    /// The destination has all writes up to this uptime.
    pub reached_ms: Option<u64>,
    /// The destination has refused a write.
    pub is_incomplete: bool,
}

impl Reporter {
    /// Returns `None` unless the source was a copy of the destination before, or the destination runs Redis.
    pub fn start(source: &mut Side, writer: &Writer) -> Option<Self> {
        let position = record_of(source).and_then(|record| Position::of(&record).ok());
        let is_reverse =
            position.is_some_and(|position| position.is_of(writer.destination.side.fingerprints()));
        if !is_reverse && writer.destination.abilities().shows_status {
            return None;
        }
        let (updates, received) = mpsc::channel();
        let mut source = Side::of_primaries(source.topology.clone()).with_limit(REPLY_LIMIT);
        let destination = writer.name().to_owned();
        std::thread::spawn(move || {
            let mut state = State::default();
            loop {
                match received.recv_timeout(REPETITION_TIME) {
                    Ok(new) => state = received.try_iter().last().unwrap_or(new),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                report(&mut source, &destination, state, is_reverse);
            }
        });
        Some(Self { updates })
    }

    /// Each call causes a report. The thread takes all waiting states at once, so at most those of one slow
    /// report wait.
    pub fn update(&self, state: State) {
        _ = self.updates.send(state);
    }
}

/// Failures are ignored: the copy's output has these facts too, and older releases refuse the requests.
fn report(source: &mut Side, destination: &str, state: State, is_reverse: bool) {
    let lag_ms = state.reached_ms.map(|reached_ms| uptime_ms().saturating_sub(reached_ms).to_string());
    let words = match &lag_ms {
        _ if state.is_incomplete => vec!["DESTINATION", "INCOMPLETE", destination],
        Some(lag_ms) if is_reverse => vec!["DESTINATION", "FOLLOWED", destination, lag_ms],
        _ => return,
    };
    _ = source.survey();
    for shard in source.serving() {
        _ = source.at(&shard, |link| Ok(link.client.call(&words)?));
    }
}
