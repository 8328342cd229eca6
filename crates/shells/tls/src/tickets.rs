//! Tickets with which clients continue an earlier session.
//! The clients keep them, so they need no memory here.

use rustls::crypto::GetRandomFailed;
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::server::ProducesTickets;
use rustls::{Error, TicketRotator};
use std::sync::Arc;

#[derive(Debug)]
struct Tickets(Arc<dyn ProducesTickets>);

impl ProducesTickets for Tickets {
    fn enabled(&self) -> bool {
        self.0.enabled()
    }

    fn lifetime(&self) -> u32 {
        self.0.lifetime()
    }

    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        self.0.encrypt(plain)
    }

    fn decrypt(&self, cipher: &[u8]) -> Option<Vec<u8>> {
        self.0.decrypt(cipher)
    }
}

/// Makes tickets that are valid for this time, and at most twice as long.
pub(crate) fn tickets(lifetime_s: u32) -> Result<Arc<dyn ProducesTickets>, Error> {
    let generate = || -> Result<Box<dyn ProducesTickets>, GetRandomFailed> {
        Ok(Box::new(Tickets(Ticketer::new().map_err(|_| GetRandomFailed)?)))
    };
    Ok(Arc::new(TicketRotator::new(lifetime_s.max(1), generate)?))
}
