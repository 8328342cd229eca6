//! The tokens of the poll. The range of a token tells which kind of source an event comes from.

use mio::Token;

/// The token for wakers of other threads. Their events only end the waiting.
pub const WAKER: Token = Token(0);
pub(crate) const SIGNALS: Token = Token(1);
/// The tokens that a program can use for its own sources, such as pipes.
pub const PROGRAM_TOKENS: std::ops::Range<usize> = 2..FIRST_LISTENER;
pub(crate) const FIRST_LISTENER: usize = 8;
/// The first token of open connections. The tokens of listeners are smaller.
pub(crate) const FIRST_CONNECTION: usize = 64;
/// The first token of connections to other servers that are being opened.
pub(crate) const FIRST_OPENING: usize = usize::MAX / 2;

/// The tokens of the program for which events have arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnTokens(u8);

impl OwnTokens {
    pub(crate) fn add(&mut self, token: usize) {
        self.0 |= 1 << token;
    }

    pub fn contains(self, token: Token) -> bool {
        token.0 < FIRST_LISTENER && self.0 & (1 << token.0) != 0
    }

    /// Whether a signal has arrived.
    pub fn has_signal(self) -> bool {
        self.contains(SIGNALS)
    }
}
