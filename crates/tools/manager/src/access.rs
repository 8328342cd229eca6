//! The logins and time limits for connections to servers.

use crate::timeouts::TimeLimits;
use shoal_client::{Address, Client, ClientError, Encryption, Timeouts};
use shoal_protocol::error_code::without_arguments;

/// The user, the password and the time limits for all servers. It has no `Debug`, which would print the
/// password.
#[derive(Clone, Default)]
pub struct Access {
    pub login: Login,
    /// The login of Sentinels that have another one than the servers.
    pub sentinel_login: Option<Login>,
    pub limits: TimeLimits,
    /// The TLS of these servers, in a program that also uses others.
    pub encryption: Option<Encryption>,
}

#[derive(Clone, Default)]
pub struct Login {
    pub user: Option<Vec<u8>>,
    pub password: Option<Vec<u8>>,
}

impl Login {
    /// The AUTH command, if there is a password.
    pub fn words(&self) -> Option<Vec<&[u8]>> {
        let password = self.password.as_deref()?;
        Some([b"AUTH".as_slice()].into_iter().chain(self.user.as_deref()).chain([password]).collect())
    }

    /// The arguments with which MIGRATE logs in at its target.
    pub(crate) fn for_migrate(&self) -> Vec<&[u8]> {
        match (&self.user, &self.password) {
            (_, None) => Vec::new(),
            (None, Some(password)) => vec![b"AUTH", password],
            (Some(user), Some(password)) => vec![b"AUTH2", user, password],
        }
    }
}

impl Access {
    pub fn new(login: Login) -> Self {
        Self { login, ..Self::default() }
    }

    pub fn uses_tls(&self) -> bool {
        self.encryption.is_some() || shoal_client::uses_tls()
    }

    /// Connects and logs in. A Sentinel may refuse the password of the servers.
    ///
    /// # Errors
    /// The connection failed, or the server refused the password.
    pub fn connect(&self, address: &Address, timeouts: Timeouts) -> Result<Client, ClientError> {
        let mut client = Client::connect_with(address, timeouts, self.encryption.as_ref())?;
        let outcome = match self.login.words() {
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
        _ = self.sentinel_login.as_ref().and_then(Login::words).map(|words| client.run(&words));
        client.run(&["SENTINEL", "MASTERS"]).is_ok()
    }

    /// Cuts off the arguments that a server repeats in an error. A server without AUTH repeats the password
    /// there.
    pub(crate) fn without_password(&self, error: &str) -> String {
        let shown = if self.login.password.is_some() { without_arguments(error) } else { error };
        shown.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_do_not_repeat_the_password() {
        let access = Access::new(Login { user: None, password: Some(b"secret".into()) });
        let error = "ERR unknown command 'AUTH', with args beginning with: 'secret' ";
        assert_eq!(access.without_password(error), "ERR unknown command 'AUTH'");
    }
}
