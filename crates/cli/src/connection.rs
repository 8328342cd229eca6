//! The options that say which server to use, and how to log in. The client and the benchmark share them.

use crate::exit::{Step, fail};
use crate::options::table::path;
use crate::sentinel::{Group, Login};
use crate::text::{lossy, option_integer};
use crate::tls::TlsOptions;
use crate::uri;
use shoal_client::{Address, Preferences};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub(crate) struct ConnectionOptions {
    pub host: String,
    pub port: i64,
    pub socket: Option<PathBuf>,
    /// The group whose primary is used instead of `host` and `port`.
    pub group: Group,
    pub user: Option<Vec<u8>>,
    pub password: Option<Vec<u8>>,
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
            user: None,
            password: None,
            database: 0,
            tls: TlsOptions::default(),
            preferences: Preferences::default(),
        }
    }
}

impl ConnectionOptions {
    /// Applies the option with this name.
    pub fn set(&mut self, setting: Setting, name: &str, value: &[u8]) -> Step {
        match setting {
            Setting::Host => self.host = lossy(value).into_owned(),
            Setting::Port => self.port = option_integer(name, value)?,
            Setting::Socket => self.socket = Some(path(value)),
            Setting::Sentinels => self.group.set_sentinels(&lossy(value)),
            Setting::GroupName => self.group.name = lossy(value).into_owned(),
            Setting::User => self.user = Some(value.to_vec()),
            Setting::Password => self.password = Some(value.to_vec()),
            Setting::Database => self.database = option_integer(name, value)?,
            Setting::Uri => {
                let server = uri::parse(value).or_else(|error| fail!("{error}"))?;
                self.tls.is_on |= server.tls;
                self.user = server.user.or(self.user.take());
                self.password = server.password.or(self.password.take());
                self.host = server.host.unwrap_or(std::mem::take(&mut self.host));
                self.port = server.port.unwrap_or(self.port);
                self.database = server.database.unwrap_or(self.database);
            }
        }
        Ok(())
    }

    /// Uses the options for all connections of this program.
    pub fn apply(&mut self) -> Step {
        // An empty name or password means that there is none. URLs often have the form `redis://:password@host`.
        for text in [&mut self.user, &mut self.password] {
            text.take_if(|text| text.is_empty());
        }
        shoal_client::prefer(self.preferences);
        self.tls.apply()
    }

    pub fn address(&self) -> Address {
        match &self.socket {
            Some(path) => Address::Unix(path.clone()),
            None => Address::Tcp { host: self.host.clone(), port: self.port },
        }
    }

    pub fn login(&self) -> Login<'_> {
        Login { user: self.user.as_deref(), password: self.password.as_deref() }
    }
}
