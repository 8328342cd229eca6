//! Advice for errors that an option avoids. It goes to standard error, once in a run.

use shoal_client::{Address, Client, Timeouts};
use shoal_protocol::ErrorCode;
use shoal_protocol::value::Value;
use shoal_terminal::output::err;
use std::time::Duration;

/// The time for the connection that shows whether a server still answers.
const PROBE_LIMIT: Duration = Duration::from_secs(2);
const CLOSED_BY_SERVER: &str = "The server still answers, and has closed only this connection. Its log says if the request or \
    the reply has exceeded a limit, such as client-query-buffer-limit, client-output-buffer-limit or maxmemory.";

/// The kinds of errors, and the advice for them.
const HINTS: [(&[ErrorCode], &str); 3] = [
    (
        &[ErrorCode::Moved, ErrorCode::Ask],
        "Another node of the cluster has the key. With -c, each command goes to the right node.",
    ),
    (&[ErrorCode::NoAuth], "Give the password with -a, or in REDISCLI_AUTH; with ACLs also --user."),
    (
        &[ErrorCode::SelectInCluster],
        "This cluster has only database 0. For more, set cluster-databases on all nodes.",
    ),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Unused,
    Due,
    Printed,
}

#[derive(Debug, Default)]
pub(crate) struct Hints {
    stages: [Stage; HINTS.len()],
    /// A server has replied, or the advice about TLS is printed.
    is_tls_settled: bool,
}

impl Hints {
    /// Makes the advice for a reply due, if there is any.
    pub(crate) fn note(&mut self, reply: &Value) {
        self.is_tls_settled = true;
        let Some(code) = reply.error_code() else { return };
        for (stage, (codes, _)) in self.stages.iter_mut().zip(HINTS) {
            if *stage == Stage::Unused && codes.contains(&code) {
                *stage = Stage::Due;
            }
        }
    }

    /// Explains a connection that was closed before its first reply. A port with TLS does that to each
    /// connection without TLS, and a limit only to one. So a second connection tells them apart.
    pub(crate) fn explain_disconnect(&mut self, address: &Address) {
        if std::mem::replace(&mut self.is_tls_settled, true) {
            return;
        }
        let Ok(mut client) = Client::connect(address, Timeouts::all(PROBE_LIMIT)) else { return };
        match client.call(&["PING"]) {
            Ok(_) => err!("Hint: {CLOSED_BY_SERVER}"),
            Err(error) if error.is_disconnect() && !shoal_client::uses_tls() => {
                err!("Hint: {}", shoal_manager::WITHOUT_TLS);
            }
            Err(_) => {}
        }
    }

    /// Prints the advice that is due.
    pub(crate) fn print(&mut self) {
        for (stage, (_, text)) in self.stages.iter_mut().zip(HINTS).filter(|(stage, _)| **stage == Stage::Due)
        {
            *stage = Stage::Printed;
            err!("Hint: {text}");
        }
    }
}
