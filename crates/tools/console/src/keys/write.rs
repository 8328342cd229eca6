//! Writes to a key if it is still as expected.
//!
//! ```text
//!   WATCH ──▶ checks ──▶ MULTI, commands, EXEC ──▶ done
//!     ▲                                   │
//!     └─── another client wrote the key ──┘
//! ```

use super::link::{Failure, Link, explain};
use crate::refusal::Refusal;
use crate::text::elements;
use hyper::StatusCode;
use shoal_client::ClientError;
use shoal_protocol::ErrorCode;
use shoal_protocol::value::Value;

/// The number of transactions that may fail because other clients write other elements of the key.
const ATTEMPTS_MAX: usize = 50;

pub(super) type Words = Vec<Vec<u8>>;

pub(super) enum Write {
    /// A command that checks by itself, and the problem if its reply is 0 or null.
    Single(Words, &'static str),
    Checked {
        checks: Vec<Check>,
        commands: Vec<Words>,
        /// The field of a hash whose own time to live must stay. HSET removes it.
        field: Option<Vec<u8>>,
    },
}

/// A command that reads, and the reply that it must have.
pub(super) struct Check {
    command: Words,
    /// An integer counts as its digits, and an array as its first element. `None` is the null reply.
    expected: Option<Vec<u8>>,
    /// Gives the reply the form that the page has seen.
    conversion: Option<fn(&str) -> String>,
    problem: &'static str,
}

impl Check {
    pub fn new(command: Words, expected: impl AsRef<[u8]>, problem: &'static str) -> Self {
        Self { command, expected: Some(expected.as_ref().to_vec()), conversion: None, problem }
    }

    pub fn null(command: Words, problem: &'static str) -> Self {
        Self { command, expected: None, conversion: None, problem }
    }

    pub fn compared_as(self, conversion: fn(&str) -> String) -> Self {
        Self { conversion: Some(conversion), ..self }
    }

    fn make(&self, link: &mut Link<'_>) -> Result<(), Failure> {
        let reply = link.run(&self.command)?;
        let found = match (elements(&reply).first().unwrap_or(&reply), self.conversion) {
            (Value::Integer(number), _) => Some(number.to_string().into_bytes()),
            (reply, Some(convert)) => reply.as_text().map(|text| convert(&text).into_bytes()),
            (reply, None) => reply.as_bytes().map(<[u8]>::to_vec),
        };
        if found == self.expected { Ok(()) } else { Err(conflict(self.problem)) }
    }
}

impl Write {
    pub fn checked(checks: Vec<Check>, commands: Vec<Words>) -> Self {
        Self::Checked { checks, commands, field: None }
    }

    pub fn carry_out(&self, link: &mut Link<'_>, key: &[u8]) -> Result<(), Failure> {
        let (checks, commands, field) = match self {
            Self::Checked { checks, commands, field } => (checks, commands, field),
            Self::Single(command, problem) => {
                return match link.run(command).map_err(uncertain)? {
                    Value::Integer(0) | Value::Null(_) => Err(conflict(problem)),
                    _ => Ok(()),
                };
            }
        };
        for _ in 0..ATTEMPTS_MAX {
            link.run(&[b"WATCH", key])?;
            checks.iter().try_for_each(|check| check.make(link))?;
            let expiry = field.as_ref().map(|field| field_expiry(link, key, field)).transpose()?.flatten();
            // ASKING holds for the whole transaction.
            link.run(&["MULTI"])?;
            for command in commands.iter().chain(&expiry) {
                link.client.run(command)?;
            }
            let replies = link.client.run(&["EXEC"]).map_err(uncertain)?;
            if let Some(error) = elements(&replies).iter().find_map(Value::as_error) {
                return Err(format!("{}: {error}.", link.peer.address).as_str().into());
            }
            if !replies.is_null() {
                return Ok(());
            }
        }
        Err(conflict("Other clients write this key too often. Try again, or use the command line."))
    }
}

/// Returns the command that gives a field its present time of expiry again, if it has one.
fn field_expiry(link: &mut Link<'_>, key: &[u8], field: &[u8]) -> Result<Option<Words>, ClientError> {
    let reply = match link.run(&[b"HPEXPIRETIME", key, b"FIELDS", b"1", field]) {
        // Fields cannot expire before Redis 7.4.
        Err(error) if error.code() == Some(ErrorCode::UnknownCommand) => return Ok(None),
        outcome => outcome?,
    };
    let at_ms = elements(&reply).first().and_then(Value::as_integer).filter(|at_ms| *at_ms >= 0);
    Ok(at_ms.map(|at_ms| {
        [b"HPEXPIREAT", key, at_ms.to_string().as_bytes(), b"FIELDS", b"1", field].map(<[u8]>::to_vec).into()
    }))
}

/// Explains the failure of a command that writes. Only a reply of the server shows that nothing has changed.
fn uncertain(error: ClientError) -> Failure {
    match error {
        ClientError::Refused(_) => error.into(),
        _ => format!("{}. The change may have been made. Refresh the key.", explain(&error)).as_str().into(),
    }
}

fn conflict(text: &str) -> Failure {
    Failure::Console(Refusal::new(StatusCode::CONFLICT, text))
}
