//! The connection options of the client, for other programs.

use crate::exit::{Exit, Step};
use crate::options::table::{Action, Row};
use crate::options::{self, Options};
use crate::repeated::Given;
use crate::text::{argument_bytes, lossy};
use crate::tls::TlsOptions;
use shoal_client::{Address, Client, ClientError, Timeouts};
use std::ffi::OsString;

/// The options of the client that other programs accept too, besides those for TLS.
const SHARED: [&str; 7] = ["-a", "--pass", "--user", "--askpass", "--no-auth-warning", "-4", "-6"];

/// The user, the password and the TLS settings for all servers. It has no `Debug`, which would print the password.
pub struct Access {
    pub(crate) options: Options,
}

impl Access {
    /// The lines of `--help` about the connection options.
    pub const HELP: &str = "Connection options, as for `shoal cli`:
  -a, --pass <password>  The password; REDISCLI_AUTH keeps it out of the process list
      --user <name>      The user
      --askpass          Asks for the password
      --no-auth-warning  Prints no warning about a password on the command line
  -4, -6                 Prefers IPv4 or IPv6 addresses of a host name
      --tls              Connects by TLS; also --cacert, --cacertdir, --cert, --key, --sni and --insecure";

    /// Separates the connection options from the other arguments. Returns them in this order.
    pub fn split(arguments: Vec<OsString>) -> (Vec<Vec<u8>>, Vec<String>) {
        let words = argument_bytes(arguments);
        let (mut taken, mut others, mut rest) = (Vec::new(), Vec::new(), words.as_slice());
        while let [word, ..] = rest {
            let of_row = |row: &Row| if matches!(row.action, Action::Flag(_)) { 1 } else { 2 };
            let count = TlsOptions::default()
                .take(&rest[..rest.len().min(2)], &mut Given::default())
                .or_else(|| Row::find(word).filter(|row| SHARED.contains(&row.name())).map(of_row));
            let (option, tail) = rest.split_at(count.unwrap_or(1).min(rest.len()));
            match count {
                Some(_) => taken.extend_from_slice(option),
                None => others.push(lossy(word).into_owned()),
            }
            rest = tail;
        }
        (taken, others)
    }

    /// Applies the connection options from [`Self::split`] to this program. `url` is a `redis://` or `rediss://` address.
    ///
    /// # Errors
    /// The exit code. The message has been printed.
    pub fn new(mut words: Vec<Vec<u8>>, url: Option<&str>) -> Result<Self, i32> {
        words.splice(..0, url.into_iter().flat_map(|url| ["-u".into(), url.into()]));
        let parse = || -> Step<Self> {
            let (mut options, _) = options::parse(&words)?;
            crate::ask_for_password(&mut options)?;
            options.cluster.is_embedded = true;
            Ok(Self { options })
        };
        parse().map_err(|Exit(code)| code)
    }

    /// The host and the port of the URL.
    pub fn address(&self) -> Address {
        self.options.server.address()
    }

    /// Connects and logs in. A Sentinel that needs no password may refuse that of the servers.
    ///
    /// # Errors
    /// The connection failed, or the server refused the password.
    pub fn connect(&self, address: &Address, timeouts: Timeouts) -> Result<Client, ClientError> {
        let mut client = Client::connect(address, timeouts)?;
        let Some(words) = self.options.server.login().request() else { return Ok(client) };
        match client.run(&words) {
            Err(ClientError::Refused(_)) if client.run(&["SENTINEL", "MASTERS"]).is_ok() => Ok(client),
            Err(ClientError::Refused(text)) => Err(ClientError::Refused(self.without_password(&text))),
            outcome => outcome.map(|_| client),
        }
    }

    /// Cuts off the arguments that a server repeats in an error. A server without AUTH repeats the password there.
    pub(crate) fn without_password(&self, error: &str) -> String {
        let start = error.split_once(", with args beginning").map(|(start, _)| start);
        start.filter(|_| self.options.server.password.is_some()).unwrap_or(error).to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::words;

    #[test]
    fn connection_options_are_separated() {
        let line = "h:1 -a --port --port 7 --tls --cacert file --askpass --json --user";
        let (taken, others) = Access::split(line.split(' ').map(OsString::from).collect());
        assert_eq!(taken, words("-a --port --tls --cacert file --askpass --user"));
        assert_eq!(others, ["h:1", "--port", "7", "--json"]);
    }

    #[test]
    fn errors_do_not_repeat_the_password() {
        let access = Access::new(words("--no-auth-warning"), Some("redis://:secret@h:7")).ok().unwrap();
        assert_eq!(access.address().to_string(), "h:7");
        let error = "ERR unknown command 'AUTH', with args beginning with: 'secret' ";
        assert_eq!(access.without_password(error), "ERR unknown command 'AUTH'");
    }
}
