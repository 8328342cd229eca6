//! The address that a node announces to clients. It can differ from the address that other nodes use, for
//! example behind NAT or in containers.
//!
//! The directives `cluster-announce-client-*`, the extensions of the bus and the fields of nodes.conf have
//! the names of Valkey 8 and 9.

use crate::view::NodeFacts;
use std::sync::Arc;

/// The addresses and ports that a node announces to clients. Unset fields have the same value as for nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientAddress {
    /// For clients that are connected by IPv4.
    pub ipv4: Option<Arc<str>>,
    /// For clients that are connected by IPv6.
    pub ipv6: Option<Arc<str>>,
    /// The port without TLS, 0 if not set.
    pub port: u16,
    /// The port with TLS, 0 if not set.
    pub tls_port: u16,
}

/// The connection type of a client. It decides which address of a node the client receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientNetwork {
    /// The client is connected over IPv6.
    pub is_ipv6: bool,
    /// The client is connected over TLS.
    pub is_tls: bool,
}

impl ClientAddress {
    /// Returns `None` if no field is set.
    pub fn if_any(self) -> Option<Arc<Self>> {
        (self != Self::default()).then(|| Arc::new(self))
    }
}

impl NodeFacts {
    pub fn host_for(&self, client_network: ClientNetwork) -> &str {
        let announced = self.client.as_ref().and_then(|client| {
            if client_network.is_ipv6 { client.ipv6.as_deref() } else { client.ipv4.as_deref() }
        });
        announced.unwrap_or(&self.host)
    }

    /// Returns the client port of this node for a client.
    /// A client gets a port of its own kind, with or without TLS.
    pub fn port_for(&self, client_network: ClientNetwork, is_tls_cluster: bool) -> u16 {
        let announced = self
            .client
            .as_ref()
            .map_or(0, |client| if client_network.is_tls { client.tls_port } else { client.port });
        if announced != 0 { announced } else { self.client_port(client_network.is_tls != is_tls_cluster) }
    }
}
