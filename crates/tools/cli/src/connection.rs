//! The options that say which server to use, and how to log in. The client and the benchmark share them.

use crate::options::table::path;
use crate::sentinel::Group;
use crate::text::{lossy, option_integer};
use shoal_client::{Address, Preferences};
use shoal_manager::Login;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::tls::TlsOptions;
use shoal_terminal::uri;
use std::path::PathBuf;

#[derive(Clone)]
pub(crate) struct ConnectionOptions {
    pub host: String,
    pub port: i64,
    pub socket: Option<PathBuf>,
    /// The group whose primary is used instead of `host` and `port`.
    pub group: Group,
    pub login: Login,
    pub database: i64,
    pub tls: TlsOptions,
    pub preferences: Preferences,
}

/// An option with a value. Each program has its own names and explanations for them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    Host,
    Port,
    Socket,
    Sentinels,
    GroupName,
    User,
    Password,
    Database,
    Uri,
}

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            host: "127.0.0.1".to_owned(),
            port: 6379,
            socket: None,
            group: Group::default(),
            login: Login::default(),
            database: 0,
            tls: TlsOptions::default(),
            preferences: Preferences::default(),
        }
    }
}

impl ConnectionOptions {
    /// Applies the option with this name.
    pub fn set(&mut self, setting: Setting, name: &str, value: &[u8]) -> Outcome {
        match setting {
            Setting::Host => self.host = lossy(value).into_owned(),
            Setting::Port => self.port = option_integer(name, value)?,
            Setting::Socket => self.socket = Some(path(value)),
            Setting::Sentinels => self.group.set_sentinels(&lossy(value)),
            Setting::GroupName => self.group.name = lossy(value).into_owned(),
            Setting::User => self.login.user = Some(value.to_vec()),
            Setting::Password => self.login.password = Some(value.to_vec()),
            Setting::Database => self.database = option_integer(name, value)?,
            Setting::Uri => {
                let server = uri::parse(value).or_else(|error| fail!("{error}"))?;
                self.tls.is_on |= server.tls;
                self.login.user = server.user.or(self.login.user.take());
                self.login.password = server.password.or(self.login.password.take());
                self.host = server.host.unwrap_or(std::mem::take(&mut self.host));
                self.port = server.port.unwrap_or(self.port);
                self.database = server.database.unwrap_or(self.database);
            }
        }
        Ok(())
    }

    /// Uses the options for all connections of this program.
    pub fn apply(&mut self) -> Outcome {
        shoal_terminal::access::drop_empty(&mut self.login);
        shoal_client::prefer(self.preferences);
        self.tls.apply()
    }

    pub fn address(&self) -> Address {
        match &self.socket {
            Some(path) => Address::Unix(path.clone()),
            None => Address::Tcp { host: self.host.clone(), port: self.port },
        }
    }
}
