//! The port of a server that has several.

use crate::Config;

/// The difference between a port for clients and its forwarding port, unless a directive names that.
const FORWARDING_OFFSET: u16 = 1000;

impl Config {
    /// The port with or without TLS on which this node serves all keys. `None` if it has none.
    ///
    /// # Errors
    /// The text to show if the port would be above 65535.
    pub fn forwarding_port(&self, is_tls: bool) -> Result<Option<u16>, String> {
        let own = if is_tls { self.tls_port } else { self.port };
        if !self.cluster_enabled || !self.cluster_forwarding || own == 0 {
            return Ok(None);
        }
        if self.cluster_forwarding_port != 0 {
            return Ok((is_tls == (self.tls_port != 0)).then_some(self.cluster_forwarding_port));
        }
        let too_high =
            || format!("The port {own} is too high for cluster-forwarding. Set cluster-forwarding-port.");
        own.checked_add(FORWARDING_OFFSET).map(Some).ok_or_else(too_high)
    }

    /// The port that users see as the one of this server.
    pub fn shown_port(&self) -> u16 {
        if self.port == 0 { self.tls_port } else { self.port }
    }

    /// The port that this server tells its primary and other Sentinels.
    pub fn link_port(&self) -> u16 {
        if self.tls_replication && self.tls_port != 0 { self.tls_port } else { self.port }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_ports_follow_the_ports_for_clients() {
        let on = Config { cluster_enabled: true, cluster_forwarding: true, ..Config::default() };
        for (port, tls_port, cluster_forwarding_port, expected) in [
            (7000, 0, 0, [Some(8000), None]),
            (0, 7100, 0, [None, Some(8100)]),
            (7000, 7100, 0, [Some(8000), Some(8100)]),
            (7000, 0, 9000, [Some(9000), None]),
            (7000, 7100, 9000, [None, Some(9000)]),
        ] {
            let config = Config { port, tls_port, cluster_forwarding_port, ..on.clone() };
            assert_eq!([false, true].map(|is_tls| config.forwarding_port(is_tls).unwrap()), expected);
        }
        assert_eq!(Config { cluster_enabled: false, ..on.clone() }.forwarding_port(false), Ok(None));
        assert!(Config { port: 65_000, ..on }.forwarding_port(false).is_err());
    }
}
