//! The notes that `shoal copy switch` and the running copy leave for each other at the destination, as JSON.

use serde::{Deserialize, Serialize};
use shoal_copy_control::cutover::CutoverOptions;

/// The JSON fields of [`CutoverOptions`], whose pure crate has no `serde`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "CutoverOptions", default = "CutoverOptions::default")]
struct StoredOptions {
    reverses: bool,
    has_stopped_writers: bool,
    is_forced: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    pub id: u64,
    /// A counter that grows while the command waits. The request of an interrupted command does not change
    /// any more, and so is ignored.
    pub beat: u64,
    #[serde(with = "StoredOptions")]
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
    fn a_request_keeps_its_bytes() {
        let request = read::<Request>(br#"{"id":1,"beat":2,"options":{"is_forced":true}}"#).unwrap();
        let options = r#"{"reverses":false,"has_stopped_writers":false,"is_forced":true}"#;
        assert_eq!(text(&request), format!(r#"{{"id":1,"beat":2,"options":{options}}}"#));
    }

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
