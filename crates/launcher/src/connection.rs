//! Connections to nodes.

use std::ffi::OsString;
use std::time::Duration;

use shoal_client::{Address, Client, ClientError, Timeouts};

/// The time limit for connecting to a node and for its replies.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn connect(port: u16) -> Result<Client, ClientError> {
    connect_to(&Address::local(port))
}

pub(crate) fn connect_to(address: &Address) -> Result<Client, ClientError> {
    let mut client = Client::connect(address, Timeouts::all(NODE_TIMEOUT))?;
    if let Some(password) = password() {
        // A new node refuses the password until it has the shared settings.
        client.call(&[b"AUTH", password.as_slice()])?;
    }
    Ok(client)
}

pub(crate) fn password() -> Option<Vec<u8>> {
    std::env::var_os("REDISCLI_AUTH").map(OsString::into_encoded_bytes)
}

pub(crate) fn needs_password(port: u16) -> bool {
    is_locked(Client::connect(&Address::local(port), Timeouts::all(NODE_TIMEOUT)).map_err(Into::into))
}

pub(crate) fn is_locked(client: Result<Client, ClientError>) -> bool {
    let reply = client.and_then(|mut client| client.run(&["PING"]));
    reply.is_err_and(|error| error.to_string().contains("NOAUTH"))
}
