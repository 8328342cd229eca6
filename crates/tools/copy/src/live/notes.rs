//! The notes that `shoal copy switch` and the running copy leave for each other at the destination, as JSON.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CutoverOptions {
    /// The source becomes the destination.
    pub reverses: bool,
    /// The user has stopped the writers, so the source stays open.
    pub has_stopped_writers: bool,
    /// The source is closed even if only some of its keys are copied.
    pub is_forced: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    pub id: u64,
    /// A counter that grows while the command waits. The request of an interrupted command does not change
    /// any more, and so is ignored.
    pub beat: u64,
    pub options: CutoverOptions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Answer {
    pub id: u64,
    /// The progress so far.
    pub lines: Vec<String>,
    pub end: Option<Result<(), String>>,
}

/// Finds the requests whose command is waiting.
#[derive(Default)]
pub(super) struct Inbox {
    seen: Option<Request>,
    taken: Option<u64>,
}

pub(super) fn read<T: for<'a> Deserialize<'a>>(note: &[u8]) -> Option<T> {
    serde_json::from_slice(note).ok()
}

pub(super) fn text(note: &impl Serialize) -> String {
    serde_json::to_string(note).unwrap_or_default()
}

impl Inbox {
    /// Returns each request once.
    pub fn take(&mut self, note: &[u8]) -> Option<Request> {
        let request = read::<Request>(note)?;
        let is_alive =
            self.seen.replace(request).is_some_and(|seen| seen.id == request.id && seen.beat != request.beat);
        (is_alive && self.taken.replace(request.id) != Some(request.id)).then_some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_request_of_a_waiting_command_is_taken() {
        let mut inbox = Inbox::default();
        let notes = [(1, 5), (1, 5), (2, 1), (2, 2), (2, 3)]
            .map(|(id, beat)| text(&Request { id, beat, ..Request::default() }));
        assert_eq!(
            notes.map(|note| inbox.take(note.as_bytes()).is_some()),
            [false, false, false, true, false]
        );
    }
}
