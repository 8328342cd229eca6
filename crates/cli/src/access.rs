//! The connection options of the client, for other programs.

use crate::exit::{Exit, Step};
use crate::options;
use crate::options::table::{Action, Row};
use crate::repeated::Given;
use crate::text::{argument_bytes, lossy};
use crate::tls::TlsOptions;
use shoal_client::Address;
use shoal_manager::Access;
use std::ffi::OsString;

/// The options of the client that other programs accept too, besides those for TLS.
const SHARED: [&str; 7] = ["-a", "--pass", "--user", "--askpass", "--no-auth-warning", "-4", "-6"];

/// The options for Sentinels with their own login. The client lacks them, because it uses only one server.
const SENTINEL_USER: &[u8] = b"--sentinel-user";
const SENTINEL_PASSWORD: &[u8] = b"--sentinel-pass";
const SENTINEL_PASSWORD_VARIABLE: &str = "SHOAL_SENTINEL_AUTH";

/// The user, the password and the TLS settings on a command line.
pub struct AccessOptions;

impl AccessOptions {
    /// The lines of `--help` about the connection options.
    pub const HELP: &str = "Connection options, as for `shoal cli`:
  -a, --pass <password>  The password; REDISCLI_AUTH keeps it out of the process list
      --user <name>      The user
      --askpass          Asks for the password
      --no-auth-warning  Prints no warning about a password on the command line
  -4, -6                 Prefers IPv4 or IPv6 addresses of a host name
      --tls              Connects by TLS; also --cacert, --cacertdir, --cert, --key, --sni and --insecure

If the Sentinels have another login than the servers:
      --sentinel-pass <password>  Their password; SHOAL_SENTINEL_AUTH keeps it out of the process list
      --sentinel-user <name>      Their user";

    /// Separates the connection options from the other arguments. Returns them in this order.
    pub fn split(arguments: Vec<OsString>) -> (Vec<Vec<u8>>, Vec<String>) {
        let words = argument_bytes(arguments);
        let (mut taken, mut others, mut rest) = (Vec::new(), Vec::new(), words.as_slice());
        while let [word, ..] = rest {
            let of_row = |row: &Row| if matches!(row.action, Action::Flag(_)) { 1 } else { 2 };
            let count = TlsOptions::default()
                .take(&rest[..rest.len().min(2)], &mut Given::default())
                .or_else(|| Row::find(word).filter(|row| SHARED.contains(&row.name())).map(of_row))
                .or_else(|| [SENTINEL_USER, SENTINEL_PASSWORD].contains(&word.as_slice()).then_some(2));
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
    /// Also returns its host and port.
    ///
    /// # Errors
    /// The exit code. The message has been printed.
    pub fn apply(mut words: Vec<Vec<u8>>, url: Option<&str>) -> Result<(Access, Address), i32> {
        words.splice(..0, url.into_iter().flat_map(|url| ["-u".into(), url.into()]));
        let sentinel_password = take_value(&mut words, SENTINEL_PASSWORD)
            .or_else(|| std::env::var_os(SENTINEL_PASSWORD_VARIABLE).map(OsString::into_encoded_bytes));
        let sentinel_user = take_value(&mut words, SENTINEL_USER);
        let parse = || -> Step<_> {
            let (mut options, _) = options::parse(&words)?;
            crate::ask_for_password(&mut options)?;
            let mut access = Access::new(options.for_manager());
            if sentinel_user.is_some() || sentinel_password.is_some() {
                let password = sentinel_password.or(options.for_manager().password);
                access = access.with_sentinel_login(sentinel_user, password.unwrap_or_default());
            }
            Ok((access, options.server.address()))
        };
        parse().map_err(|Exit(code)| code)
    }
}

/// Removes an option with its value.
fn take_value(words: &mut Vec<Vec<u8>>, name: &[u8]) -> Option<Vec<u8>> {
    let index = words.windows(2).position(|pair| pair[0] == name)?;
    words.drain(index..index + 2).next_back()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::words;

    #[test]
    fn connection_options_are_separated() {
        let line = "h:1 -a --port --port 7 --tls --cacert file --askpass --json --user";
        let (taken, others) = AccessOptions::split(line.split(' ').map(OsString::from).collect());
        assert_eq!(taken, words("-a --port --tls --cacert file --askpass --user"));
        assert_eq!(others, ["h:1", "--port", "7", "--json"]);
    }

    #[test]
    fn a_url_has_the_address() {
        let (_, address) =
            AccessOptions::apply(words("--no-auth-warning"), Some("redis://:secret@h:7")).unwrap();
        assert_eq!(address.to_string(), "h:7");
    }
}
