//! Gives a transaction the texts of its scripts.
//!
//! Libraries such as ioredis send a script with EVAL once per connection, and only EVALSHA afterwards. A
//! connection to the proxy outlasts a failover and reaches several servers, so the server of a later request
//! may lack the script. Outside of a transaction, the library handles NOSCRIPT. In a transaction, the other
//! commands would run without the script.
//!
//! So the first EVALSHA of each script in a transaction becomes an EVAL.

use shoal_protocol::{CommandId, OwnedRequest, Request};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The limits of the kept scripts, in each thread of a pool. Beyond them, the oldest script is forgotten.
/// A server keeps the same number of scripts from EVAL.
const SCRIPTS_MAX: usize = 500;
const TEXTS_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The SHA-1 digest of a script, in lowercase hexadecimal digits.
type Digest = Vec<u8>;

/// The scripts that clients have sent with EVAL.
#[derive(Debug, Default)]
pub(super) struct KnownScripts {
    by_digest: BTreeMap<Digest, Arc<[u8]>>,
    /// Finds a known text without computing its digest again.
    texts: BTreeSet<Arc<[u8]>>,
    oldest_first: VecDeque<Digest>,
    bytes: usize,
}

/// The use of scripts by one client.
#[derive(Debug, Default)]
pub(super) struct ClientScripts {
    /// Other clients expect no script on a server, and may lack the permission for EVAL.
    has_sent_text: bool,
    /// The scripts whose text the open transaction has got.
    in_transaction: BTreeSet<Digest>,
}

impl ClientScripts {
    #[cold]
    fn end_transaction(&mut self) {
        self.in_transaction.clear();
    }
}

impl KnownScripts {
    /// Notes an accepted request.
    #[inline(always)]
    pub fn observe(&mut self, client: &mut ClientScripts, command: CommandId, request: &Request<'_>) {
        match command {
            CommandId::Eval => {
                client.has_sent_text = true;
                self.keep(request.argument(1));
            }
            CommandId::Exec | CommandId::Discard => client.end_transaction(),
            CommandId::ScriptFlush => self.flush(),
            _ => {}
        }
    }

    #[cold]
    fn flush(&mut self) {
        *self = Self::default();
    }

    /// The EVAL that replaces an EVALSHA in a transaction. `None` if the request stays as it is.
    pub fn with_text(&self, client: &mut ClientScripts, request: &Request<'_>) -> Option<OwnedRequest> {
        let digest = request.argument(1).to_ascii_lowercase();
        let text = self.by_digest.get(&digest)?;
        if !client.has_sent_text || !client.in_transaction.insert(digest) {
            return None;
        }
        Some(OwnedRequest::new([b"EVAL".as_slice(), text].into_iter().chain(request.iter().skip(2))))
    }

    // Inlined, it would make `observe` too large for the path of each request.
    #[inline(never)]
    fn keep(&mut self, text: &[u8]) {
        if text.len() > TEXTS_MAX_BYTES || self.texts.contains(text) {
            return;
        }
        let digest = sha1_smol::Sha1::from(text).digest().to_string().into_bytes();
        if self.by_digest.contains_key(&digest) {
            return;
        }
        let text: Arc<[u8]> = text.into();
        self.bytes += text.len();
        self.texts.insert(text.clone());
        self.by_digest.insert(digest.clone(), text);
        self.oldest_first.push_back(digest);
        while self.by_digest.len() > SCRIPTS_MAX || self.bytes > TEXTS_MAX_BYTES {
            let oldest = self.oldest_first.pop_front().and_then(|digest| self.by_digest.remove(&digest));
            let Some(oldest) = oldest else { return };
            self.bytes -= oldest.len();
            self.texts.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_scripts_give_way() {
        let mut scripts = KnownScripts::default();
        for number in 0..=SCRIPTS_MAX {
            scripts.keep(format!("return {number}").as_bytes());
        }
        assert_eq!(scripts.texts.len(), SCRIPTS_MAX);
        assert!(!scripts.texts.contains(b"return 0".as_slice()));
        scripts.keep(&vec![b' '; TEXTS_MAX_BYTES]);
        assert_eq!(scripts.by_digest.len(), 1);
        assert_eq!(scripts.bytes, TEXTS_MAX_BYTES);
    }
}
