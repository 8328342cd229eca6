//! The encryption of a pool.

use shoal_config::AuthClients;

/// Which connections of a pool use TLS, and with which certificates. Files that are not set are empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// Those of clients.
    pub clients: bool,
    /// Those to servers and Sentinels.
    pub servers: bool,
    /// The certificate that clients and servers see, and its key.
    pub certificate_file: String,
    pub key_file: String,
    /// The authorities that have signed the certificates of clients and servers.
    pub ca_file: String,
    /// Whether clients must show a certificate.
    pub auth_clients: AuthClients,
}

impl Default for TlsConfig {
    fn default() -> Self {
        Self {
            clients: false,
            servers: false,
            certificate_file: String::new(),
            key_file: String::new(),
            ca_file: String::new(),
            auth_clients: AuthClients::Yes,
        }
    }
}
