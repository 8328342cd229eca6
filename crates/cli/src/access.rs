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
    /// Also returns its host and port.
    ///
    /// # Errors
    /// The exit code. The message has been printed.
    pub fn apply(mut words: Vec<Vec<u8>>, url: Option<&str>) -> Result<(Access, Address), i32> {
        words.splice(..0, url.into_iter().flat_map(|url| ["-u".into(), url.into()]));
        let parse = || -> Step<_> {
            let (mut options, _) = options::parse(&words)?;
            crate::ask_for_password(&mut options)?;
            Ok((Access::new(options.for_manager()), options.server.address()))
        };
        parse().map_err(|Exit(code)| code)
    }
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
