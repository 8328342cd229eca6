//! The reply of a primary to PSYNC.

use crate::id::ReplicationId;

/// The state of a node's stream.
#[derive(Clone, Copy, Debug)]
pub struct Continuable {
    pub id: ReplicationId,
    /// The previous replication ID, and the first offset for which it is not valid.
    pub second: Option<(ReplicationId, u64)>,
    /// The oldest offset that can be sent. `None` if the stream is not recorded.
    pub first: Option<u64>,
    /// The offset of the next byte.
    pub end: u64,
}

/// The type of synchronisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The stream continues from this offset.
    Partial(u64),
    /// The replica needs a snapshot first.
    Full(Refusal),
}

/// The reason why a stream cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The replica asked for a snapshot.
    Wanted,
    /// The data of the replica has another history.
    OtherHistory,
    /// The replica has continued with the second replication ID.
    /// This node has used that ID only up to this offset.
    LeftBehind(u64),
    /// The stream does not have the bytes any more.
    TooOld,
    /// The offset is after the end of the stream.
    Ahead,
}

/// Chooses the reply to `PSYNC id offset`.
pub fn choose(history: &Continuable, id: &[u8], offset: i64) -> Choice {
    if !history.id.matches(id) {
        match history.second {
            Some((second, valid_before)) if second.matches(id) => {
                if offset > 0 && offset.unsigned_abs() > valid_before {
                    return Choice::Full(Refusal::LeftBehind(valid_before));
                }
            }
            _ if id.first() == Some(&b'?') => return Choice::Full(Refusal::Wanted),
            _ => return Choice::Full(Refusal::OtherHistory),
        }
    }
    let Ok(offset) = u64::try_from(offset) else { return Choice::Full(Refusal::TooOld) };
    match history.first {
        _ if offset > history.end => Choice::Full(Refusal::Ahead),
        Some(first) if offset >= first => Choice::Partial(offset),
        _ => Choice::Full(Refusal::TooOld),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_to_psync() {
        let id = |byte: u8| ReplicationId::parse(&[byte; 40]).unwrap();
        let history = Continuable { id: id(b'a'), second: Some((id(b'b'), 120)), first: Some(100), end: 150 };
        let cases: [(&[u8], i64, Choice); 14] = [
            (&[b'a'; 40], 100, Choice::Partial(100)),
            (&[b'A'; 40], 150, Choice::Partial(150)),
            (&[b'a'; 40], 99, Choice::Full(Refusal::TooOld)),
            (&[b'a'; 40], 151, Choice::Full(Refusal::Ahead)),
            (&[b'a'; 40], -1, Choice::Full(Refusal::TooOld)),
            (&[b'a'; 40], i64::MIN, Choice::Full(Refusal::TooOld)),
            (&[b'b'; 40], 120, Choice::Partial(120)),
            (&[b'b'; 40], 121, Choice::Full(Refusal::LeftBehind(120))),
            (&[b'b'; 40], 99, Choice::Full(Refusal::TooOld)),
            (&[b'c'; 40], 120, Choice::Full(Refusal::OtherHistory)),
            (b"?", -1, Choice::Full(Refusal::Wanted)),
            (b"?", 120, Choice::Full(Refusal::Wanted)),
            (b"", 120, Choice::Full(Refusal::OtherHistory)),
            (&[b'a'; 41], 120, Choice::Full(Refusal::OtherHistory)),
        ];
        for (asked, offset, expected) in cases {
            assert_eq!(choose(&history, asked, offset), expected, "{asked:?} {offset}");
        }
        let nothing_kept = Continuable { first: None, ..history };
        assert_eq!(choose(&nothing_kept, &[b'a'; 40], 150), Choice::Full(Refusal::TooOld));
        let one_history = Continuable { second: None, ..history };
        assert_eq!(choose(&one_history, &[b'b'; 40], 110), Choice::Full(Refusal::OtherHistory));
    }
}
