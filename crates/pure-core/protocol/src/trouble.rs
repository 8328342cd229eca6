//! The reason why a server or a Sentinel fails at its own work, in the form in which INFO reports it.
//!
//! The program that meets an error knows its kind. It publishes the kind together with the text, so that no
//! tool has to guess the cause from its effects.

use crate::ErrorCode;
use crate::error_code::without_arguments;
use crate::info::property;
use std::fmt;

/// The maximum number of characters of a text.
const TEXT_MAX: usize = 400;

/// An error that lasts until the work succeeds again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Trouble {
    pub kind: TroubleKind,
    /// The error of the system, the reply of the other server, or the program's own words.
    pub text: String,
}

/// The kind of a [`Trouble`]. Decisions use only the kind, so the text can have any wording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TroubleKind {
    /// No process listens at the address.
    ConnectionRefused,
    /// The name of the host has no address.
    UnknownHost,
    /// The connection has failed with another error of the system.
    Network,
    /// The other side has sent nothing for too long.
    Timeout,
    /// The other side has closed a connection before its first reply.
    Closed,
    /// The same, for a connection that is known to use TLS.
    ClosedWithTls,
    /// The same, for a connection that is known not to use TLS.
    ClosedWithoutTls,
    /// A connection that has worked has ended.
    Interrupted,
    /// This program does not trust the certificate of the other side.
    Certificate,
    /// The certificate of the other side has expired, or is not valid yet.
    OutdatedCertificate,
    /// The other side does not accept the certificate of this program.
    OwnCertificate,
    /// TLS has failed for another reason.
    Tls,
    /// The two sides have no `cluster-secret` in common.
    Secret,
    /// The other side has sent an error reply, which is the text.
    Reply,
    /// The other side has sent something that the protocol does not allow.
    Protocol,
    /// A replica cannot store or load the snapshot of its primary, or cannot set its old data aside.
    Snapshot,
    /// A command of the primary has failed at the replica.
    Command,
    /// The program cannot write one of its files.
    Disk,
    /// A replica has exceeded the limit of its output.
    OutputLimit,
    /// A server lacks the command with the name that a Sentinel would use.
    Renamed,
    /// The user of a Sentinel lacks the permission for a command.
    Forbidden,
    /// Another Sentinel has the same ID, so each ignores the other.
    SameId,
    /// No replica can be promoted.
    NoCandidate,
    /// Too few Sentinels can vote.
    NoQuorum,
    /// A Sentinel distrusts its clock, and takes no decisions.
    Tilt,
    /// Any other kind, also one of a later release.
    Other,
}

/// The words in INFO.
const WORDS: [(TroubleKind, &str); 26] = [
    (TroubleKind::ConnectionRefused, "connection_refused"),
    (TroubleKind::UnknownHost, "unknown_host"),
    (TroubleKind::Network, "network"),
    (TroubleKind::Timeout, "timeout"),
    (TroubleKind::Closed, "closed"),
    (TroubleKind::ClosedWithTls, "closed_with_tls"),
    (TroubleKind::ClosedWithoutTls, "closed_without_tls"),
    (TroubleKind::Interrupted, "interrupted"),
    (TroubleKind::Certificate, "certificate"),
    (TroubleKind::OutdatedCertificate, "outdated_certificate"),
    (TroubleKind::OwnCertificate, "own_certificate"),
    (TroubleKind::Tls, "tls"),
    (TroubleKind::Secret, "secret"),
    (TroubleKind::Reply, "reply"),
    (TroubleKind::Protocol, "protocol"),
    (TroubleKind::Snapshot, "snapshot"),
    (TroubleKind::Command, "command"),
    (TroubleKind::Disk, "disk"),
    (TroubleKind::OutputLimit, "output_limit"),
    (TroubleKind::Renamed, "renamed"),
    (TroubleKind::Forbidden, "forbidden"),
    (TroubleKind::SameId, "same_id"),
    (TroubleKind::NoCandidate, "no_candidate"),
    (TroubleKind::NoQuorum, "no_quorum"),
    (TroubleKind::Tilt, "tilt"),
    (TroubleKind::Other, "other"),
];

impl TroubleKind {
    /// The word in INFO.
    pub fn word(self) -> &'static str {
        WORDS.iter().find(|(kind, _)| *kind == self).map_or("other", |(_, word)| word)
    }

    /// Reads the word in INFO.
    pub fn of_word(word: &str) -> Self {
        WORDS.iter().find(|(_, known)| *known == word).map_or(Self::Other, |(kind, _)| *kind)
    }
}

impl Trouble {
    /// Makes the text fit into a list in INFO. Client libraries split such a list at each comma.
    pub fn new(kind: TroubleKind, text: &str) -> Self {
        let fit = |letter: char| match letter {
            ',' => ';',
            _ if letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}') => ' ',
            _ => letter,
        };
        Self { kind, text: text.trim().chars().take(TEXT_MAX).map(fit).collect() }
    }

    /// The trouble with an error reply. A server that lacks `AUTH` repeats the password, so the arguments are
    /// left out.
    pub fn of_reply(error: &str) -> Self {
        Self::new(TroubleKind::Reply, without_arguments(error))
    }

    /// Reads the items `kind` and `error` of a list in INFO.
    pub fn read(list: &str) -> Option<Self> {
        let kind = TroubleKind::of_word(property(list, ',', "kind")?);
        Some(Self::new(kind, property(list, ',', "error")?))
    }

    /// The kind of the error reply, if the trouble is one.
    pub fn code(&self) -> Option<ErrorCode> {
        (self.kind == TroubleKind::Reply).then(|| ErrorCode::of(&self.text))
    }

    /// Whether the trouble ends only after a change by a person. No start or restart explains such a trouble.
    pub fn is_lasting(&self) -> bool {
        use TroubleKind as Kind;
        match self.code() {
            Some(code) => {
                code.is_about_access()
                    || matches!(
                        code,
                        ErrorCode::UnknownCommand | ErrorCode::Denied | ErrorCode::InvalidPassword
                    )
            }
            None => matches!(
                self.kind,
                Kind::Certificate
                    | Kind::OutdatedCertificate
                    | Kind::OwnCertificate
                    | Kind::Tls
                    | Kind::Secret
                    | Kind::Protocol
                    | Kind::Snapshot
                    | Kind::Command
                    | Kind::Disk
                    | Kind::OutputLimit
                    | Kind::Renamed
                    | Kind::Forbidden
                    | Kind::SameId
            ),
        }
    }
}

/// Two items of a list in INFO, such as `kind=reply,error=NOAUTH Authentication required.`
impl fmt::Display for Trouble {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "kind={},error={}", self.kind.word(), self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_and_any_text_pass_through_a_list() {
        for (kind, _) in WORDS {
            let trouble = Trouble::new(kind, "a,kind=tls\r\nrole:master");
            assert_eq!(trouble.text, "a;kind=tls  role:master");
            assert_eq!(Trouble::read(&format!("ip=h,{trouble}")), Some(trouble));
        }
        assert_eq!(Trouble::read("kind=later,error=x").unwrap().kind, TroubleKind::Other);
        assert_eq!(Trouble::read("none"), None);
    }

    #[test]
    fn a_reply_does_not_repeat_the_password() {
        let trouble = Trouble::of_reply("ERR unknown command 'AUTH', with args beginning with: 'secret' ");
        assert_eq!(trouble.text, "ERR unknown command 'AUTH'");
        assert!(trouble.is_lasting() && !Trouble::of_reply("LOADING wait").is_lasting());
    }
}
