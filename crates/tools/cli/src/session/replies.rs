//! CLIENT REPLY. The session hides the replies itself, and the server continues to send them.
//! So the session always knows whether a command was refused, and never waits for a reply that does not come.

/// Which replies are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Replies {
    #[default]
    All,
    /// All but the next one.
    SkipNext,
    None,
}

impl Replies {
    /// What a command asks for, if it is CLIENT REPLY.
    pub fn wanted_by(words: &[Vec<u8>]) -> Option<Self> {
        let [container, subcommand, mode] = words else { return None };
        if !container.eq_ignore_ascii_case(b"client") || !subcommand.eq_ignore_ascii_case(b"reply") {
            return None;
        }
        match mode.to_ascii_lowercase().as_slice() {
            b"on" => Some(Self::All),
            b"skip" => Some(Self::SkipNext),
            b"off" => Some(Self::None),
            _ => None,
        }
    }

    /// The state after CLIENT REPLY. SKIP changes nothing while all replies are hidden.
    pub fn changed_to(self, wanted: Self) -> Self {
        if (self, wanted) == (Self::None, Self::SkipNext) { self } else { wanted }
    }

    /// Whether the next reply is shown.
    pub fn take(&mut self) -> bool {
        let is_shown = *self == Self::All;
        if *self == Self::SkipNext {
            *self = Self::All;
        }
        is_shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_modes_count() {
        let wanted = |line: &str| Replies::wanted_by(&crate::text::words(line));
        assert_eq!(wanted("CLIENT reply Off"), Some(Replies::None));
        assert_eq!(wanted("client reply skip"), Some(Replies::SkipNext));
        for other in ["client reply", "client reply maybe", "client reply on 1", "get reply on"] {
            assert_eq!(wanted(other), None, "{other}");
        }
    }

    #[test]
    fn one_reply_is_skipped() {
        let mut replies = Replies::All.changed_to(Replies::SkipNext);
        assert_eq!([replies.take(), replies.take()], [false, true]);
        let mut replies = Replies::None.changed_to(Replies::SkipNext);
        assert_eq!([replies.take(), replies.take()], [false, false]);
    }
}
