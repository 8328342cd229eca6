//! The ids `$` and `+` of a blocked XREAD or TS.READ. On the next server they would skip entries, so the
//! proxy asks the first one for their values.

use crate::encoded::encoded_words;
use crate::replies::{Redirection, bulk, elements};
use shoal_protocol::Request;
use shoal_protocol::encoded::integer;

#[derive(Debug, Default)]
pub(crate) struct StreamEnds {
    ends: Vec<End>,
    /// The index of the end that the next answer describes.
    next: usize,
    is_series: bool,
}

#[derive(Debug)]
struct End {
    key: Vec<u8>,
    /// The index of the argument, and its value in the next attempt.
    index: usize,
    id: Vec<u8>,
    state: State,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// No server has accepted the command.
    Open,
    /// The command may wait behind an id that the proxy does not know.
    Asked,
    Known,
}

impl StreamEnds {
    pub fn new(request: &Request<'_>) -> Self {
        let first = request.iter().position(|word| word.eq_ignore_ascii_case(b"streams"));
        let count = first.map_or(0, |at| (request.len() - at - 1) / 2);
        let indexes =
            (request.len() - count..request.len()).filter(|&at| matches!(request.argument(at), b"$" | b"+"));
        let end = |index: usize| End {
            key: request.argument(index - count).to_vec(),
            index,
            id: request.argument(index).to_vec(),
            state: State::Open,
        };
        Self { ends: indexes.map(end).collect(), next: 0, is_series: false }
    }

    pub fn of_series(request: &Request<'_>) -> Self {
        let index = 2;
        let id = request.argument(index);
        let end = || End { key: request.argument(1).to_vec(), index, id: id.to_vec(), state: State::Open };
        Self { ends: Vec::from_iter(matches!(id, b"$" | b"+").then(end)), next: 0, is_series: true }
    }

    /// The requests that must precede an attempt on its connection.
    pub fn ask(&mut self) -> Vec<Vec<u8>> {
        self.next = 0;
        let is_series = self.is_series;
        let question = |end: &mut End| {
            end.state = State::Asked;
            if is_series {
                return encoded_words(&[&b"TS.READ"[..], &end.key, b"+"]);
            }
            encoded_words(&[&b"XREVRANGE"[..], &end.key, b"+", b"-", b"COUNT", b"1"])
        };
        self.ends.iter_mut().filter(|end| end.state != State::Known).map(question).collect()
    }

    pub fn take_answer(&mut self, reply: &[u8]) {
        let mut rest = self.ends.iter_mut().enumerate().skip(self.next);
        let Some((index, end)) = rest.find(|(_, end)| end.state == State::Asked) else { return };
        self.next = index + 1;
        let id = elements(reply).and_then(|entries| match entries.first() {
            None if self.is_series => Some(b"0".to_vec()),
            Some(sample) if self.is_series => {
                let time_ms = integer(elements(sample)?.first()?)?;
                Some((time_ms.unsigned_abs() + u64::from(end.id == b"$")).to_string().into_bytes())
            }
            None => Some(b"0-0".to_vec()),
            // The command does not wait.
            Some(_) if end.id == b"+" => Some(b"+".to_vec()),
            Some(entry) => bulk(elements(entry)?.first()?).map(Vec::from),
        });
        if let Some(id) = id {
            end.id = id;
            end.state = State::Known;
        } else if Redirection::read(reply).is_some() {
            end.state = State::Open;
        }
    }

    /// Whether another attempt could skip entries.
    pub fn could_skip(&self) -> bool {
        self.ends.iter().any(|end| end.state == State::Asked)
    }

    /// The known ids with the indexes of their arguments.
    pub fn known(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.ends.iter().filter(|end| end.state == State::Known).map(|end| (end.index, end.id.as_slice()))
    }
}
