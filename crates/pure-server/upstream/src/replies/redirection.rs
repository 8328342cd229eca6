//! Errors that mean that a request can succeed later, or on another server.

use crate::layout::Address;
use crate::stops::STOPPED;
use shoal_protocol::ErrorCode;
use shoal_protocol::redirection::Redirection as Named;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redirection {
    /// Another server has the slot from now on.
    Moved { slot: u16, address: Address },
    /// Another server already has this key.
    Ask { address: Address },
    /// The server cannot carry out the request now.
    Later,
}

impl Redirection {
    /// The meaning of an error reply, or `None` if the client must get it.
    pub fn read(reply: &[u8]) -> Option<Self> {
        if reply == STOPPED { Some(Self::Later) } else { Self::of_error(reply.strip_prefix(b"-")?) }
    }

    /// The same for the text of an error, which has no leading `-`.
    pub fn of_error(text: &[u8]) -> Option<Self> {
        if ErrorCode::of(text).is_worth_waiting() {
            return Some(Self::Later);
        }
        let Named { is_ask, slot, host, port } = Named::parse(text)?;
        if port == 0 || host == "?" {
            return Some(Self::Later);
        }
        let address = Address::Tcp { host, port };
        Some(if is_ask { Self::Ask { address } } else { Self::Moved { slot, address } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_clusters() {
        let address = |host: &str| Address::Tcp { host: host.to_owned(), port: 6381 };
        for (reply, expected) in [
            (
                "-MOVED 3999 127.0.0.1:6381\r\n",
                Some(Redirection::Moved { slot: 3999, address: address("127.0.0.1") }),
            ),
            ("-MOVED 3999 :6381\r\n", Some(Redirection::Moved { slot: 3999, address: address("") })),
            ("-ASK 3999 ::1:6381\r\n", Some(Redirection::Ask { address: address("::1") })),
            ("-TRYAGAIN Multiple keys request during rehashing of slot\r\n", Some(Redirection::Later)),
            ("-LOADING Redis is loading the dataset in memory\r\n", Some(Redirection::Later)),
            ("-MOVED 3999 :0\r\n", Some(Redirection::Later)),
            ("-ERR unknown command\r\n", None),
            ("-MOVED 3999 127.0.0.1:x\r\n", None),
            ("-MOVED 99999 127.0.0.1:6381\r\n", None),
            ("-MOVED\r\n", None),
        ] {
            assert_eq!(Redirection::read(reply.as_bytes()), expected, "{reply}");
        }
    }
}
