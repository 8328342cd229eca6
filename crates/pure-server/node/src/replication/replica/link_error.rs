//! The reason why the link to the primary is down, as the field `master_link_error` of INFO shows it.

use crate::persistence::Aof;
use shoal_protocol::trouble::{Trouble, TroubleKind};
use shoal_replication::Handshake;
use std::fmt::Write as _;

/// An attempt without an answer is reported after this time. It ends only after `repl-timeout`.
const SILENT_S: u64 = 3;

/// The error of the last attempt. It stays until the link is up.
#[derive(Debug, Default)]
pub(in crate::replication) struct LinkError(Option<Trouble>);

impl LinkError {
    pub fn record(&mut self, kind: TroubleKind, text: &str) {
        self.0 = Some(Trouble::new(kind, text));
    }

    /// Records that a failed append-only file stops the replica, if it has failed.
    pub fn record_disk(&mut self, aof: &Aof) {
        if let Some(error) = aof.write_error() {
            self.record(TroubleKind::Disk, &format!("it cannot write to its append-only file: {error}"));
        }
    }

    /// Records a handshake that has failed, or whose connection the primary has closed.
    pub fn record_handshake(&mut self, handshake: &Handshake, is_tls: bool) {
        let (kind, end) = match (handshake.awaits_first_reply(), is_tls) {
            (true, true) => (TroubleKind::ClosedWithTls, "a TLS connection before its first reply"),
            (true, false) => {
                (TroubleKind::ClosedWithoutTls, "a connection without TLS before its first reply")
            }
            (false, _) => (TroubleKind::Interrupted, "the connection during the handshake"),
        };
        let closed = || Trouble::new(kind, &format!("the primary has closed {end}"));
        self.0 = Some(handshake.trouble().unwrap_or_else(closed));
    }

    /// Writes the field. `is_accepted` says that the primary has accepted the present attempt, and `silent_s`
    /// for how long that attempt has waited for an answer.
    pub fn info(&self, is_accepted: bool, silent_s: u64, text: &mut String) {
        use TroubleKind::{Command, Disk, Interrupted, Snapshot};
        let silence = (!is_accepted && silent_s >= SILENT_S)
            .then(|| Trouble::new(TroubleKind::Timeout, &format!("no answer for {silent_s} s")));
        // An accepted attempt has disproved the errors of connections and logins.
        let can_repeat =
            |last: &&Trouble| !is_accepted || matches!(last.kind, Command | Disk | Interrupted | Snapshot);
        let _ = match silence.as_ref().or(self.0.as_ref().filter(can_repeat)) {
            Some(trouble) => write!(text, "master_link_error:{trouble}\r\n"),
            None => write!(text, "master_link_error:none\r\n"),
        };
    }
}
