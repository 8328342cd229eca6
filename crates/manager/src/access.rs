//! Connections to servers for other programs.

use crate::options::Options;
use shoal_client::{Address, Client, ClientError, Timeouts};

/// The user, the password and the time limits for all servers. It has no `Debug`, which would print the
/// password.
pub struct Access {
    pub(crate) options: Options,
}

impl Access {
    pub fn new(options: Options) -> Self {
        Self { options }
    }

    /// Connects and logs in. A Sentinel that needs no password may refuse that of the servers.
    ///
    /// # Errors
    /// The connection failed, or the server refused the password.
    pub fn connect(&self, address: &Address, timeouts: Timeouts) -> Result<Client, ClientError> {
        let mut client = Client::connect(address, timeouts)?;
        let Some(words) = self.options.login() else { return Ok(client) };
        match client.run(&words) {
            Err(ClientError::Refused(_)) if client.run(&["SENTINEL", "MASTERS"]).is_ok() => Ok(client),
            Err(ClientError::Refused(text)) => Err(ClientError::Refused(self.without_password(&text))),
            outcome => outcome.map(|_| client),
        }
    }

    /// Cuts off the arguments that a server repeats in an error. A server without AUTH repeats the password
    /// there.
    pub(crate) fn without_password(&self, error: &str) -> String {
        let start = error.split_once(", with args beginning").map(|(start, _)| start);
        start.filter(|_| self.options.password.is_some()).unwrap_or(error).to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_do_not_repeat_the_password() {
        let access = Access::new(Options { password: Some(b"secret".into()), ..Options::new() });
        let error = "ERR unknown command 'AUTH', with args beginning with: 'secret' ";
        assert_eq!(access.without_password(error), "ERR unknown command 'AUTH'");
    }
}
