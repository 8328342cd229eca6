//! The errors MOVED and ASK, with which a node of a cluster names another one.

use crate::ErrorCode;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirection {
    /// Only the next request belongs to the other node, and not the whole slot.
    pub is_ask: bool,
    pub slot: u16,
    /// An address of IPv6 has no brackets here. An empty one means the host of the node that has sent the
    /// error.
    pub host: String,
    pub port: u16,
}

impl Redirection {
    /// Reads the text of an error, without the minus.
    pub fn parse(error: &[u8]) -> Option<Self> {
        let is_ask = match ErrorCode::of(error) {
            ErrorCode::Moved => false,
            ErrorCode::Ask => true,
            _ => return None,
        };
        let mut words = str::from_utf8(error).ok()?.split_whitespace().skip(1);
        let slot = words.next()?.parse().ok()?;
        let (host, port) = words.next()?.rsplit_once(':')?;
        Some(Self { is_ask, slot, host: host.to_owned(), port: port.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirections_are_read() {
        let parse = |text: &str| Redirection::parse(text.as_bytes());
        let expected =
            |is_ask, slot, host: &str, port| Some(Redirection { is_ask, slot, host: host.to_owned(), port });
        assert_eq!(parse("MOVED 3999 127.0.0.1:6381"), expected(false, 3999, "127.0.0.1", 6381));
        assert_eq!(parse("ASK 1 ::1:7000"), expected(true, 1, "::1", 7000));
        assert_eq!(parse("MOVED 1 :7000"), expected(false, 1, "", 7000));
        for other in ["ERR no", "MOVED", "MOVED x y", "ASK 1 host", "MOVED 1 h:p"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
