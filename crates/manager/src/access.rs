//! Connections to servers for other programs.

use crate::options::Options;
use shoal_client::{Address, Client, ClientError, Timeouts};

/// The user, the password and the time limits for all servers. It has no `Debug`, which would print the
/// password.
pub struct Access {
    pub(crate) options: Options,
    /// The words of AUTH for Sentinels that have another password than the servers.
    sentinel_login: Option<Vec<Vec<u8>>>,
}

impl Access {
    pub fn new(options: Options) -> Self {
        Self { options, sentinel_login: None }
    }

    #[must_use]
    pub fn with_sentinel_login(self, user: Option<Vec<u8>>, password: Vec<u8>) -> Self {
        let words = [b"AUTH".to_vec()].into_iter().chain(user).chain([password]);
        Self { sentinel_login: Some(words.collect()), ..self }
    }

    /// Connects and logs in. A Sentinel may refuse the password of the servers.
    ///
    /// # Errors
    /// The connection failed, or the server refused the password.
    pub fn connect(&self, address: &Address, timeouts: Timeouts) -> Result<Client, ClientError> {
        let mut client = Client::connect(address, timeouts)?;
        let outcome = match self.options.login() {
            Some(words) => client.run(&words),
            None if self.sentinel_login.is_some() => client.run(&["INFO", "server"]),
            None => return Ok(client),
        };
        match outcome {
            Err(ClientError::Refused(_)) if self.enters_sentinel(&mut client) => Ok(client),
            Err(ClientError::Refused(text)) => Err(ClientError::Refused(self.without_password(&text))),
            outcome => outcome.map(|_| client),
        }
    }

    fn enters_sentinel(&self, client: &mut Client) -> bool {
        // The Sentinel may need no password.
        _ = self.sentinel_login.as_ref().map(|words| client.run(words));
        client.run(&["SENTINEL", "MASTERS"]).is_ok()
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
