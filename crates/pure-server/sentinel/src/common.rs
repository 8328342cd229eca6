//! The parts that all groups share.

use crate::event::{Event, level_of};
use crate::interface::{Address, Level, Output};
use crate::links::Links;
use crate::names::Names;
use crate::saves::Saves;
use crate::scripts::Scripts;
use crate::settings::{Settings, Timing};
use crate::tilt::Tilt;
use shoal_state_machine::{Now, Rng};
use std::collections::VecDeque;

/// The number of events that EVENTS can show.
const HISTORY_MAX: usize = 1000;

/// The crashes that `SENTINEL SIMULATE-FAILURE` has asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimulatedFailures {
    pub crash_after_election: bool,
    pub crash_after_promotion: bool,
}

#[derive(Debug)]
pub(crate) struct Common {
    /// The time of the current input.
    pub now: Now,
    pub settings: Settings,
    /// The credentials for other Sentinels before the last change.
    /// See [`crate::group::Group::previous_auth`].
    pub previous_auth: Option<Vec<String>>,
    pub timing: Timing,
    /// The highest epoch that this Sentinel knows.
    pub epoch: u64,
    pub links: Links,
    pub names: Names,
    pub saves: Saves,
    pub scripts: Scripts,
    pub tilt: Tilt,
    pub rng: Rng,
    pub failures: SimulatedFailures,
    pub outputs: Vec<Output>,
    /// The last events, with their times in milliseconds since 1970.
    pub history: VecDeque<(u64, Event)>,
    /// The next tick must follow at once.
    pub is_urgent: bool,
    /// Other Sentinels repeat their messages, so the log names a refused host name only once.
    pub has_warned_of_host_name: bool,
}

impl Common {
    /// Writes and publishes an event. An event of the level warning also starts the script at `script`, if
    /// there is one.
    pub fn event(&mut self, script: &str, name: &'static str, text: String, cause: impl Into<String>) {
        let level = level_of(name);
        if level == Level::Warning && !script.is_empty() {
            self.scripts.schedule(vec![script.to_owned(), name.to_owned(), text.clone()]);
        }
        let event = Event { level, name, text, cause: cause.into() };
        if level > Level::Debug {
            if self.history.len() == HISTORY_MAX {
                self.history.pop_front();
            }
            self.history.push_back((self.now.unix_ms(), event.clone()));
        }
        self.outputs.push(Output::Event(event));
    }

    pub fn log(&mut self, level: Level, text: String) {
        self.outputs.push(Output::Log { level, text });
    }

    /// An address as clients and servers see it.
    pub fn shown(&self, address: &Address) -> Address {
        if self.settings.announce_hostnames {
            return address.clone();
        }
        Address::new(self.names.ip_of(&address.host).unwrap_or(&address.host), address.port)
    }

    /// The name of a connection of this Sentinel.
    pub fn client_name(&self, end: &str) -> String {
        format!("sentinel-{}-{end}", self.settings.id.get(..8).unwrap_or_default())
    }

    /// The credentials for another Sentinel, as words of AUTH.
    pub fn sentinel_auth(&self) -> Option<Vec<String>> {
        let Settings { sentinel_user, sentinel_password, own_password, .. } = &self.settings;
        if sentinel_password.is_empty() {
            return auth("", own_password);
        }
        auth(sentinel_user, sentinel_password)
    }
}

/// The words of AUTH, if there is a password.
pub(crate) fn auth(user: &str, password: &str) -> Option<Vec<String>> {
    let words = ["AUTH", user, password].into_iter().filter(|word| !word.is_empty());
    (!password.is_empty()).then(|| words.map(str::to_owned).collect())
}
