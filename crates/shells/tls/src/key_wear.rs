//! How much one key of TLS 1.2 may encrypt with AES-GCM. That version cannot change its keys.
//!
//! rustls ends a connection after 2^24 records, because it assumes that each has 16 KiB. A busy link sends
//! this many small records within an hour. The bound behind that number is on the sum of blocks and records
//! (draft-irtf-cfrg-aead-limits, 5.1.1), so this sum is counted instead.

use rustls::crypto::CipherSuiteCommon;
use rustls::{SupportedCipherSuite, Tls12CipherSuite};
use std::io;

const BLOCK_BYTES: usize = 16;
/// The blocks of 2^24 full records, which are 256 GiB.
const BLOCKS_MAX: u64 = 1 << 34;

/// The use of the sending key of one connection.
#[derive(Debug, Default)]
pub(crate) struct KeyWear {
    blocks: u64,
}

impl KeyWear {
    pub fn add(&mut self, bytes: usize, records: usize) {
        self.blocks += (bytes.div_ceil(BLOCK_BYTES) + records) as u64;
    }

    pub fn check(&self, suite: Option<SupportedCipherSuite>) -> io::Result<()> {
        if self.blocks > BLOCKS_MAX && suite.is_some_and(wears) {
            return Err(io::Error::other("TLS 1.2 with AES-GCM can send at most 256 GiB on one connection"));
        }
        Ok(())
    }
}

/// Whether connections with this cipher have a limit.
pub(crate) fn wears(suite: SupportedCipherSuite) -> bool {
    matches!(suite, SupportedCipherSuite::Tls12(suite) if suite.common.confidentiality_limit < u64::MAX)
}

/// Returns the same cipher with a limit of records that [`KeyWear`] reaches first. The copy is never freed.
pub(crate) fn counted_in_blocks(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let SupportedCipherSuite::Tls12(suite) = suite else { return suite };
    let confidentiality_limit = suite.common.confidentiality_limit.max(BLOCKS_MAX);
    let common = CipherSuiteCommon { confidentiality_limit, ..suite.common };
    SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*suite })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_records_count_by_their_size() {
        for suite in crate::ciphers::cipher_suites("", "", &mut Vec::new()) {
            let mut is_limited = false;
            if let SupportedCipherSuite::Tls12(old) = suite {
                assert!(old.common.confidentiality_limit > 1 << 30);
                is_limited = format!("{suite:?}").contains("GCM");
            }
            let mut wear = KeyWear::default();
            wear.add(64 << 30, 1 << 30);
            assert!(wear.check(Some(suite)).is_ok());
            wear.add(1 << 38, 1 << 24);
            assert_eq!(wear.check(Some(suite)).is_err(), is_limited, "{suite:?}");
        }
    }
}
