//! Connects to a server and reads its settings before the load begins.

use super::options::Options;
use shoal_client::{Address, Client, ClientError, Timeouts, io_error_text};
use shoal_protocol::ErrorCode;
use shoal_protocol::value::Value;
use shoal_terminal::exit::{Exit, Outcome};
use shoal_terminal::output::err;

/// The persistence settings of the server, for the report. They affect the speed of writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServerConfiguration {
    pub save: String,
    pub appendonly: String,
}

impl ServerConfiguration {
    /// Reads the settings. Returns `None` if the server cannot be reached or does not report them.
    ///
    /// # Errors
    /// The server requires a password.
    pub(super) fn fetch(address: &Address, options: &Options) -> Outcome<Option<Self>> {
        let Some(mut connection) = open(address, options)? else { return Ok(None) };
        let mut setting = |name: &str| -> Outcome<Option<String>> {
            let Ok(reply) = connection.call(&["CONFIG", "GET", name]) else { return Ok(None) };
            if let Some(error) =
                reply.as_error().filter(|error| ErrorCode::of(error.as_bytes()) == ErrorCode::NoAuth)
            {
                return Err(complain(address, &error));
            }
            Ok(reply.field(name).and_then(Value::as_text).map(|text| text.into_owned()))
        };
        let save = setting("save")?;
        let appendonly = setting("appendonly")?;
        Ok(save.zip(appendonly).map(|(save, appendonly)| Self { save, appendonly }))
    }
}

/// Connects and authenticates. If the server cannot be reached, prints the reason and returns `None`.
///
/// # Errors
/// The password is wrong.
pub(super) fn open(address: &Address, options: &Options) -> Outcome<Option<Client>> {
    let mut connection = match Client::connect(address, Timeouts::NONE) {
        Ok(connection) => connection,
        Err(error) => {
            err!("Could not connect to Redis at {address}: {}", io_error_text(&error));
            return Ok(None);
        }
    };
    match options.server.login.words().map(|words| connection.run(&words)) {
        None | Some(Ok(_)) => Ok(Some(connection)),
        Some(Err(ClientError::Refused(error))) => Err(complain(address, &error)),
        Some(Err(_)) => {
            err!("ERROR: failed to fetch reply from {address}");
            Ok(None)
        }
    }
}

fn complain(address: &Address, error: &str) -> Exit {
    err!("Node {address} replied with error:\n{error}");
    if ErrorCode::of(error) == ErrorCode::NoAuth {
        err!("Hint: Give the password with -a; with ACLs also --user.");
    }
    Exit(1)
}
