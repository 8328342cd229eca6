//! Finds out whether a port uses TLS, after a connection to it has failed.

use crate::{Address, Client, Encryption, Timeouts, stream};
use shoal_tls::{Refusal, Settings, Tls, Trust};
use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

/// The time limit for each step of a trial.
const TRIAL_TIME: Duration = Duration::from_secs(1);

/// Whether the port takes part in a TLS handshake. The trial sends no request, so any certificate will do.
pub fn answers_with_tls(address: &Address) -> bool {
    let Address::Tcp { .. } = address else { return false };
    let Ok(tls) = Tls::load(&Settings { trust: Trust::Anyone, ..Settings::default() }) else { return false };
    let encryption = Encryption { tls: Arc::new(tls), name: None };
    match Client::connect_with(address, Timeouts::all(TRIAL_TIME), Some(&encryption)) {
        Ok(_) => true,
        Err(error) => {
            matches!(Refusal::of(&error), Some(Refusal::CertificateRequired | Refusal::OwnCertificate))
        }
    }
}

/// Whether the port replies to a PING without TLS. The trial sends no password.
pub fn answers_without_tls(address: &Address) -> bool {
    let Address::Tcp { host, port } = address else { return false };
    let mut first = [0];
    let trial = stream::connect_tcp(host, *port, Some(TRIAL_TIME)).and_then(|mut socket| {
        socket.set_read_timeout(Some(TRIAL_TIME))?;
        socket.write_all(b"PING\r\n")?;
        socket.read_exact(&mut first)
    });
    trial.is_ok() && matches!(first, [b'+' | b'-'])
}
