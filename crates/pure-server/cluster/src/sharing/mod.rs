//! The users, function libraries and directives that all nodes share (`cluster-shared-settings`).
//!
//! Each node has a whole [`Table`]. Merging two tables keeps the greater entry of each name, so the order of
//! messages does not matter. An [`Exchange`] decides which node gets which entries, and a [`Seal`] encrypts
//! its messages for the bus. `docs/development/cluster-bus.md` describes the messages and the file.

mod exchange;
mod file;
mod message;
mod reclaim;
mod table;
#[cfg(test)]
mod tests;

pub use exchange::{CONFIRMATION_MS, Exchange, Peer};
pub use message::{Message, NONCE_BYTES, Seal};
pub use table::{Key, Kind, TABLE_MAX_BYTES, Table};

/// Reads any bytes as a file and as a message.
///
/// # Panics
/// The entries of a message do not survive a file.
pub fn fuzz_settings(data: &[u8]) {
    let _ = (Table::from_file(data), Seal::new(b"secret").open(data));
    if let Some(mut message) = Message::parse(data) {
        message.entries.remove_reclaimed();
        assert_eq!(Table::from_file(message.entries.to_file().as_bytes()), Ok(message.entries));
    }
}
