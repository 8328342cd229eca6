//! The events that Sentinel writes into its log and publishes.

use crate::interface::Level;

/// An event. Clients subscribe to the name as a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub level: Level,
    pub name: &'static str,
    /// The payload in the format of Redis.
    pub text: String,
    /// The reason, in plain English.
    pub cause: String,
}

/// The level of an event. Events of the level debug are only in the log.
pub(crate) fn level_of(name: &str) -> Level {
    match name {
        "+slave"
        | "+sentinel"
        | "+sentinel-address-switch"
        | "+sentinel-address-update"
        | "+sentinel-invalid-addr"
        | "+reboot"
        | "+failover-state-send-slaveof-noone"
        | "+failover-state-wait-promotion"
        | "+slave-reconf-sent"
        | "+slave-reconf-inprog"
        | "+slave-reconf-done"
        | "+slave-reconf-sent-be"
        | "-slave-reconf-sent-timeout"
        | "+convert-to-slave"
        | "+fix-slave-config" => Level::Notice,
        "+role-change" | "-role-change" => Level::Verbose,
        "+script-child" | "-script-child" | "-cmd-link-reconnection" | "-pubsub-link-reconnection" => {
            Level::Debug
        }
        _ => Level::Warning,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels() {
        assert_eq!(level_of("+switch-master"), Level::Warning);
        assert_eq!(level_of("+slave"), Level::Notice);
        assert_eq!(level_of("-role-change"), Level::Verbose);
        assert_eq!(level_of("-script-child"), Level::Debug);
    }
}
