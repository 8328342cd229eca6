//! The messages about shared settings, and their encryption.

use super::table::{Sums, Table};
use crate::NodeId;
use chacha20poly1305::aead::Aead;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use sha2::{Digest, Sha256};

/// The length of the random bytes that each sealed message begins with.
pub const NONCE_BYTES: usize = 24;
/// Keeps the key apart from other uses of the same secret.
const KEY_PREFIX: &str = "shoal-settings 1\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Asks for an answer.
    Ask,
    /// Has all entries that the asking node lacks.
    Answer,
    /// Has new entries, and asks for a confirmation.
    Change,
    Confirm,
    /// Replies to a question with another digest. Has the sums of the groups.
    Compare,
    /// Has the sums and the groups that differ, and asks for an answer.
    Fetch,
}

const PURPOSES: [(Purpose, &str); 6] = [
    (Purpose::Ask, "ask"),
    (Purpose::Answer, "answer"),
    (Purpose::Change, "change"),
    (Purpose::Confirm, "confirm"),
    (Purpose::Compare, "compare"),
    (Purpose::Fetch, "fetch"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub(super) purpose: Purpose,
    /// The bus does not prove its senders, so the sealed text names the sender again.
    pub(super) sender: NodeId,
    /// The random number of the process that asks.
    /// Replies repeat it, so a recorded reply proves nothing later.
    pub(super) run: u64,
    /// The number of a change, the random number of the process that compares, or 0.
    pub(super) ticket: u64,
    /// The digest of the sender's table.
    pub(super) digest: String,
    /// `None` if the sender has an earlier version, which exchanges whole tables.
    pub(super) sums: Option<Sums>,
    pub(super) entries: Table,
}

impl Message {
    fn to_text(&self) -> String {
        let Self { purpose, sender, run, ticket, digest, sums, entries } = self;
        let pairs: Vec<_> = sums.iter().flatten().map(|(group, sum)| format!(" {group}:{sum:x}")).collect();
        let sums = if sums.is_some() { format!(" sums{}", pairs.concat()) } else { String::new() };
        format!(
            "{} {sender} {run} {ticket} {digest}{sums}\n{}",
            PURPOSES[*purpose as usize].1,
            entries.to_lines()
        )
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (first, lines) = str::from_utf8(bytes).ok()?.split_once('\n')?;
        let mut words = first.split(' ');
        let word = words.next()?;
        let pair = |word: &str| {
            let (group, sum) = word.split_once(':')?;
            Some((group.parse().ok()?, u64::from_str_radix(sum, 16).ok()?))
        };
        Some(Self {
            purpose: PURPOSES.iter().find(|(_, name)| *name == word)?.0,
            sender: NodeId::parse(words.next()?.as_bytes())?,
            run: words.next()?.parse().ok()?,
            ticket: words.next()?.parse().ok()?,
            digest: words.next()?.to_owned(),
            sums: (words.next() == Some("sums")).then(|| words.map_while(pair).collect()),
            entries: Table::from_lines(lines)?,
        })
    }
}

/// Encrypts and authenticates messages with XChaCha20-Poly1305.
/// Without the secret, they can be neither read nor made.
pub struct Seal(XChaCha20Poly1305);

impl Seal {
    pub fn new(secret: &[u8]) -> Self {
        let key: [u8; 32] = Sha256::new().chain_update(KEY_PREFIX).chain_update(secret).finalize().into();
        Self(XChaCha20Poly1305::new(&key.into()))
    }

    /// The nonce must be unpredictable. Returns `None` for a message of hundreds of gigabytes.
    pub fn close(&self, message: &Message, nonce: [u8; NONCE_BYTES]) -> Option<Vec<u8>> {
        let sealed = self.0.encrypt(&nonce.into(), message.to_text().as_bytes()).ok()?;
        Some([&nonce[..], &sealed].concat())
    }

    /// Returns `None` if the bytes were sealed with another secret, or changed.
    pub fn open(&self, bytes: &[u8]) -> Option<Message> {
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        Message::parse(&self.0.decrypt(&(*nonce).into(), sealed).ok()?)
    }
}
