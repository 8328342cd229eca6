//! Advice for errors that an option avoids. It goes to standard error, once in a run.

use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_manager::Login;
use shoal_protocol::ErrorCode;
use shoal_protocol::error_code::without_arguments;
use shoal_protocol::info::{info_count, info_field};
use shoal_protocol::value::Value;
use shoal_terminal::output::err;
use std::time::Duration;

/// The time for the connection that shows whether a server still answers.
const PROBE_LIMIT: Duration = Duration::from_secs(2);
const STILL_ANSWERS: &str = "The server still answers, and has closed only this connection.";
/// The fields of INFO that count the clients that a limit has disconnected, and the directives.
const LIMITS: [(&str, &str); 3] = [
    ("client_query_buffer_limit_disconnections", "client-query-buffer-limit"),
    ("client_output_buffer_limit_disconnections", "client-output-buffer-limit or maxmemory"),
    ("evicted_clients", "maxmemory-clients or maxmemory"),
];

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

    /// Explains a connection that was closed before its first reply, as far as a second connection shows the
    /// cause.
    pub(crate) fn explain_disconnect(&mut self, address: &Address, login: &Login) {
        if std::mem::replace(&mut self.is_tls_settled, true) {
            return;
        }
        let Ok(mut client) = Client::connect(address, Timeouts::all(PROBE_LIMIT)) else { return };
        let logged_in = login.words().map_or(Ok(()), |words| client.call(&words).map(drop));
        match logged_in.and_then(|()| client.text(&["INFO"])) {
            Ok(info) => err!("Hint: {STILL_ANSWERS} {}", reasons_in(&info)),
            Err(ClientError::Refused(error)) => {
                err!(
                    "Hint: {STILL_ANSWERS} The reason is unknown, because INFO has failed: {}",
                    without_arguments(&error)
                );
            }
            Err(_) if !shoal_client::uses_tls() && shoal_client::answers_with_tls(address) => {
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

/// The reasons for a closed connection for which INFO has evidence.
fn reasons_in(info: &str) -> String {
    let mut sentences = Vec::new();
    if info_field(info, "forwarded_requests").is_some() {
        sentences.push(
            "This is a forwarding port. It closes a connection if the primary of a request fails, because the outcome of \
             that request is unknown. `shoal status` shows the state of the cluster.".to_owned(),
        );
    }
    let reached =
        Vec::from_iter(LIMITS.iter().filter(|(field, _)| info_count(info, field) > 0).map(|(_, name)| *name));
    if !reached.is_empty() {
        sentences.push(format!(
            "It has disconnected clients at the limit of {}. Its log says whether this client was one of them.",
            reached.join(", and of ")
        ));
    }
    if sentences.is_empty() {
        sentences.push("INFO shows no reason, so read its log.".to_owned());
    }
    sentences.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_that_was_reached_is_named() {
        let none = "client_query_buffer_limit_disconnections:0\nevicted_clients:0\n";
        assert_eq!(reasons_in(none), "INFO shows no reason, so read its log.");
        let forwarded = reasons_in(&format!("{none}forwarded_requests:3\n"));
        assert!(forwarded.contains("primary") && !forwarded.contains("limit"), "{forwarded}");
        let reached = reasons_in("client_query_buffer_limit_disconnections:1\n");
        assert!(reached.contains("client-query-buffer-limit") && !reached.contains("maxmemory"), "{reached}");
    }
}
