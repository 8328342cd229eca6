//! The certificates of a pool.

use shoal_process::certificates::client_certificates;
use shoal_proxy::config::PoolConfig;
use shoal_tls::{Identity, Settings, Trust};

/// The time in which a client can continue an earlier session, as by default in Redis.
const TICKET_LIFETIME_S: u32 = 300;

/// Returns `None` if a pool does not use TLS.
pub fn settings(pool: &PoolConfig) -> Option<Settings> {
    let tls = &pool.tls;
    if !(tls.clients || tls.servers) {
        return None;
    }
    let own = (!tls.certificate_file.is_empty()).then(|| Identity {
        certificate_file: tls.certificate_file.clone(),
        key_file: tls.key_file.clone(),
        key_password: String::new(),
    });
    Some(Settings {
        server: if tls.clients { own.clone() } else { None },
        client: own,
        trust: match tls.ca_file.is_empty() {
            true => Trust::Anyone,
            false => Trust::Files { file: tls.ca_file.clone(), directory: String::new() },
        },
        client_certificates: client_certificates(tls.auth_clients),
        ticket_lifetime_s: Some(TICKET_LIFETIME_S),
        ..Settings::default()
    })
}
