//! Follows the redirections of one request.

use shoal_protocol::redirection::Redirection;

/// This number of redirections means that the nodes send a request in a circle.
pub const REDIRECTIONS_MAX: u32 = 16;
/// The number of redirections that are followed at once. After these, the nodes probably need time to agree.
const REDIRECTIONS_AT_ONCE: u32 = 5;

/// The redirections that one request has got.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trail {
    redirections: u32,
}

/// The next node of a redirected request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// Its host is never empty, unless that of the sender is.
    pub to: Redirection,
    pub pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    AtOnce,
    /// After [`crate::PAUSE_MS`].
    AfterPause,
    /// The request has got [`REDIRECTIONS_MAX`] redirections. A caller without a deadline gives up.
    Circling,
}

impl Trail {
    /// Reads an error of the node at `sender_host`. Returns `None` unless it is `MOVED` or `ASK`.
    pub fn follow(&mut self, error: &[u8], sender_host: &str) -> Option<Hop> {
        let mut to = Redirection::parse(error)?;
        if to.host.is_empty() {
            sender_host.clone_into(&mut to.host);
        }
        self.redirections = self.redirections.saturating_add(1);
        let pace = match self.redirections {
            ..=REDIRECTIONS_AT_ONCE => Pace::AtOnce,
            REDIRECTIONS_MAX.. => Pace::Circling,
            _ => Pace::AfterPause,
        };
        Some(Hop { to, pace })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read() {
        let read = |error: &str| {
            let Hop { to, .. } = Trail::default().follow(error.as_bytes(), "h")?;
            Some((to.is_ask, format!("{}:{}", to.host, to.port)))
        };
        assert_eq!(read("ASK 5 10.0.0.1:7000"), Some((true, "10.0.0.1:7000".to_owned())));
        assert_eq!(read("ASK 5 :7000"), Some((true, "h:7000".to_owned())));
        assert_eq!(read("MOVED 5 10.0.0.1:7000"), Some((false, "10.0.0.1:7000".to_owned())));
        assert_eq!(read("TRYAGAIN 5 h:1"), None);
    }

    #[test]
    fn a_request_slows_down_before_it_counts_as_circling() {
        let mut trail = Trail::default();
        let paces = Vec::from_iter((0..17).map(|_| trail.follow(b"MOVED 5 h:1", "h").unwrap().pace));
        let expected = [&[Pace::AtOnce; 5][..], &[Pace::AfterPause; 10], &[Pace::Circling; 2]].concat();
        assert_eq!(paces, expected);
    }
}
