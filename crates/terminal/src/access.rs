//! The login and the TLS settings on a command line.

use crate::exit::{Outcome, fail};
use crate::input::ask_password;
use crate::output::err;
use crate::repeated::Given;
use crate::tls::TlsOptions;
use crate::uri;
use shoal_client::{Address, Preferences};
use shoal_manager::{Access, Login};
use std::ffi::OsString;

/// The options besides those for TLS.
const FLAGS: [&[u8]; 4] = [b"--askpass", b"--no-auth-warning", b"-4", b"-6"];
const WITH_VALUE: [&[u8]; 5] = [b"-a", b"--pass", b"--user", SENTINEL_USER, SENTINEL_PASSWORD];

/// The options for Sentinels with their own login. The client lacks them, because it uses only one server.
const SENTINEL_USER: &[u8] = b"--sentinel-user";
const SENTINEL_PASSWORD: &[u8] = b"--sentinel-pass";
const SENTINEL_PASSWORD_VARIABLE: &str = "SHOAL_SENTINEL_AUTH";

/// The connection options of the programs other than the client.
pub struct AccessOptions(Vec<Vec<u8>>);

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

    /// Separates the connection options from the other arguments.
    pub fn split(arguments: Vec<OsString>) -> (Self, Vec<String>) {
        let words: Vec<Vec<u8>> = arguments.into_iter().map(OsString::into_encoded_bytes).collect();
        let (mut taken, mut others, mut rest) = (Vec::new(), Vec::new(), words.as_slice());
        while let [word, ..] = rest {
            let count = TlsOptions::default()
                .take(&rest[..rest.len().min(2)], &mut Given::default())
                .or_else(|| FLAGS.contains(&word.as_slice()).then_some(1))
                .or_else(|| WITH_VALUE.contains(&word.as_slice()).then_some(2));
            let (option, tail) = rest.split_at(count.unwrap_or(1).min(rest.len()));
            match count {
                Some(_) => taken.extend_from_slice(option),
                None => others.push(String::from_utf8_lossy(word).into_owned()),
            }
            rest = tail;
        }
        (Self(taken), others)
    }

    /// Applies the options to this program. `url` is a `redis://` or `rediss://` address. Also returns its host and port.
    ///
    /// # Errors
    /// An option is wrong. The message has been printed.
    pub fn apply(self, url: Option<&str>) -> Outcome<(Access, Address)> {
        let url = uri::parse(url.unwrap_or("redis://").as_bytes()).or_else(|error| fail!("{error}"))?;
        let mut tls = TlsOptions { is_on: url.tls, ..TlsOptions::default() };
        let mut login = Login { user: url.user, password: url.password };
        let mut sentinel = Login::default();
        let mut flags = Vec::new();
        let (mut given, mut rest) = (Given::default(), self.0.as_slice());
        while let [name, tail @ ..] = rest {
            if let Some(count) = tls.take(rest, &mut given) {
                rest = &rest[count..];
                continue;
            }
            if FLAGS.contains(&name.as_slice()) {
                flags.push(name.as_slice());
                rest = tail;
                continue;
            }
            let [value, tail @ ..] = tail else {
                fail!("Unrecognized option or bad number of args for: '{}'", name.escape_ascii())
            };
            let name: &[u8] = if name == b"--pass" { b"-a" } else { name };
            given.replace(name, value);
            *match name {
                b"-a" => &mut login.password,
                SENTINEL_USER => &mut sentinel.user,
                SENTINEL_PASSWORD => &mut sentinel.password,
                _ => &mut login.user,
            } = Some(value.clone());
            rest = tail;
        }
        let has = |flag: &str| flags.contains(&flag.as_bytes());
        complete(&mut login, has("--no-auth-warning"));
        let family = flags.iter().rfind(|flag| matches!(**flag, b"-4" | b"-6"));
        shoal_client::prefer(Preferences {
            ipv6: family.is_some_and(|flag| *flag == b"-6"),
            multipath: false,
        });
        tls.apply()?;
        if has("--askpass") {
            ask(&mut login)?;
        }
        let of_variable = || std::env::var_os(SENTINEL_PASSWORD_VARIABLE).map(OsString::into_encoded_bytes);
        sentinel.password = sentinel.password.or_else(of_variable);
        let sentinel_login = (sentinel.user.is_some() || sentinel.password.is_some()).then(|| Login {
            password: sentinel.password.or_else(|| login.password.clone()).or(Some(Vec::new())),
            user: sentinel.user,
        });
        let address = Address::Tcp {
            host: url.host.unwrap_or_else(|| "127.0.0.1".to_owned()),
            port: url.port.unwrap_or(6379),
        };
        Ok((Access { sentinel_login, ..Access::new(login) }, address))
    }
}

/// Warns of a password on the command line, or takes one from the environment.
pub fn complete(login: &mut Login, is_quiet: bool) {
    if login.password.is_none() {
        login.password = variable("AUTH").map(OsString::into_encoded_bytes);
        let password = login.password.as_deref().unwrap_or_default();
        if let Some(warning) = shoal_protocol::secret_text::warning_about("REDISCLI_AUTH", password) {
            err!("{warning}");
        }
    } else if !is_quiet {
        err!(
            "Warning: Using a password with '-a' or '-u' option on the command line interface may not be safe."
        );
    }
    drop_empty(login);
}

/// An empty name or password means that there is none. URLs often have the form `redis://:password@host`.
pub fn drop_empty(login: &mut Login) {
    for text in [&mut login.user, &mut login.password] {
        text.take_if(|text| text.is_empty());
    }
}

/// Carries out `--askpass`.
///
/// # Errors
/// The user has ended the input.
pub fn ask(login: &mut Login) -> Outcome {
    login.password = Some(ask_password("Please input password: ")?).filter(|text| !text.is_empty());
    Ok(())
}

/// The value of `REDISCLI_NAME`, or else of `VALKEYCLI_NAME`.
pub fn variable(name: &str) -> Option<OsString> {
    let values = ["REDISCLI", "VALKEYCLI"].map(|program| std::env::var_os(format!("{program}_{name}")));
    values.into_iter().flatten().find(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str) -> (AccessOptions, Vec<String>) {
        AccessOptions::split(line.split(' ').map(OsString::from).collect())
    }

    #[test]
    fn connection_options_are_separated() {
        let line = "h:1 -a --port --port 7 --tls --cacert file --askpass --json --user";
        let (taken, others) = split(line);
        assert_eq!(taken.0.join(&b' '), b"-a --port --tls --cacert file --askpass --user");
        assert_eq!(others, ["h:1", "--port", "7", "--json"]);
    }

    #[test]
    fn a_url_has_the_address() {
        let (options, _) = split("--no-auth-warning --sentinel-user watcher");
        let (access, address) = options.apply(Some("redis://:secret@h:7")).unwrap();
        assert_eq!(access.login.words().unwrap().join(&b' '), b"AUTH secret");
        assert_eq!(access.sentinel_login.unwrap().words().unwrap().join(&b' '), b"AUTH watcher secret");
        assert_eq!(address.to_string(), "h:7");
    }
}
