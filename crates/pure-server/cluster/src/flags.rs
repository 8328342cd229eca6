//! The flags of a node, in the form of bus messages and nodes.conf.

use std::ops::{BitAnd, BitOr};

/// A set of flags. The bits are those of the Redis 7 bus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeFlags(pub u16);

impl NodeFlags {
    pub const NONE: Self = Self(0);
    /// Serves slots, or may.
    pub const PRIMARY: Self = Self(1);
    /// Copies a primary.
    pub const REPLICA: Self = Self(2);
    /// This node cannot reach the node (`fail?`).
    pub const SUSPECTED: Self = Self(4);
    /// A majority of the primaries cannot reach the node (`fail`).
    pub const FAILED: Self = Self(8);
    pub const MYSELF: Self = Self(16);
    /// The real name of the node is not known yet.
    pub const HANDSHAKE: Self = Self(32);
    pub const NO_ADDRESS: Self = Self(64);
    /// The first message to the node must be MEET.
    pub const MEET: Self = Self(128);
    /// A primary that replicas may migrate to.
    pub const MIGRATE_TO: Self = Self(256);
    /// A replica that does not start an election by itself.
    pub const NO_FAILOVER: Self = Self(512);

    /// The flags that a gossip entry may set for a node that was unknown so far.
    pub const FROM_GOSSIP: Self = Self(1 | 2 | 4 | 8 | 256 | 512);

    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub fn set(&mut self, other: Self) {
        self.0 |= other.0;
    }

    pub fn clear(&mut self, other: Self) {
        self.0 &= !other.0;
    }

    /// Returns the words of CLUSTER NODES, separated by commas, or `noflags` if there are none.
    pub fn text(self) -> String {
        let words: Vec<&str> =
            WORDS.iter().filter(|(flag, _)| self.has(*flag)).map(|&(_, word)| word).collect();
        if words.is_empty() { "noflags".to_owned() } else { words.join(",") }
    }

    /// Returns the flag for a word of nodes.conf, in upper or lower case. Returns `None` for an unknown word.
    pub fn from_word(word: &str) -> Option<Self> {
        if word.eq_ignore_ascii_case("noflags") {
            return Some(Self::NONE);
        }
        WORDS.iter().find(|(_, known)| known.eq_ignore_ascii_case(word)).map(|&(flag, _)| flag)
    }
}

impl BitOr for NodeFlags {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for NodeFlags {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// The words in the order in which CLUSTER NODES prints them.
const WORDS: [(NodeFlags, &str); 8] = [
    (NodeFlags::MYSELF, "myself"),
    (NodeFlags::PRIMARY, "master"),
    (NodeFlags::REPLICA, "slave"),
    (NodeFlags::SUSPECTED, "fail?"),
    (NodeFlags::FAILED, "fail"),
    (NodeFlags::HANDSHAKE, "handshake"),
    (NodeFlags::NO_ADDRESS, "noaddr"),
    (NodeFlags::NO_FAILOVER, "nofailover"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_survive_a_round_trip() {
        assert_eq!(NodeFlags::NONE.text(), "noflags");
        assert_eq!((NodeFlags::MYSELF | NodeFlags::PRIMARY).text(), "myself,master");
        assert_eq!((NodeFlags::REPLICA | NodeFlags::FAILED | NodeFlags::MEET).text(), "slave,fail");
        assert_eq!(NodeFlags::from_word("fail?"), Some(NodeFlags::SUSPECTED));
        assert_eq!(NodeFlags::from_word("NoFlags"), Some(NodeFlags::NONE));
        assert_eq!(NodeFlags::from_word("what"), None);
    }
}
