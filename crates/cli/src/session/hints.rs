//! Advice for errors that an option avoids. It goes to standard error, once in a run.

use shoal_protocol::value::Value;
use shoal_terminal::output::err;

/// The beginnings of errors, and the advice for them.
const HINTS: [(&[&str], &str); 3] = [
    (
        &["MOVED ", "ASK "],
        "Another node of the cluster has the key. With -c, each command goes to the right node.",
    ),
    (&["NOAUTH "], "Give the password with -a, or in REDISCLI_AUTH; with ACLs also --user."),
    (
        &["ERR SELECT is not allowed in cluster mode"],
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
        let Value::Error(error) = reply else { return };
        for (stage, (beginnings, _)) in self.stages.iter_mut().zip(HINTS) {
            if *stage == Stage::Unused && beginnings.iter().any(|text| error.starts_with(text.as_bytes())) {
                *stage = Stage::Due;
            }
        }
    }

    /// A port with TLS closes a connection without TLS before the first reply.
    pub(crate) fn explain_disconnect(&mut self) {
        if !std::mem::replace(&mut self.is_tls_settled, true) && !shoal_client::uses_tls() {
            err!("Hint: {}", shoal_manager::WITHOUT_TLS);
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
