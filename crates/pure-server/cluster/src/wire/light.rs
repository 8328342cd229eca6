//! Light messages, which omit the part of the header that rarely changes.
//!
//! Nearly all messages of a node contain the same slots, primary and addresses, and these are most of their
//! bytes. A light message omits them. The sender uses it if the peer on the link has shown that it runs Shoal
//! of [`super::LIGHT_VERSION`] or later. In addition, this part of the header must equal that of the last
//! whole PING, PONG or MEET on the same link. The header of a light message is:
//!
//! | offset | size | field |
//! |---|---|---|
//! | 0 | 4 | signature |
//! | 4 | 4 | total length |
//! | 8 | 2 | version, 1 |
//! | 10 | 2 | unused |
//! | 12 | 2 | 0x5300 + type |
//! | 14 | 2 | gossip entries |
//! | 16 | 8 | current epoch |
//! | 24 | 8 | config epoch |
//! | 32 | 8 | replication offset |
//! | 40 | 2 | node flags |
//! | 42 | 1 | cluster state |
//! | 43 | 1 | message flags |
//! | 44 | 2 | extensions |
//! | 46 | 2 | unused |
//!
//! The data of the message type follow, as in a whole message. The receiver takes the omitted fields from the
//! last whole PING, PONG or MEET. Links keep the order and lose nothing, so both sides remember the same
//! message. A new link begins with a whole message.

use super::decode::{self, Reader};
use super::{LIGHT_KIND, WireError, encode};
use crate::NodeFlags;
use crate::messages::{Header, Message};
use std::sync::Arc;

/// The end of the type field.
pub(super) const KIND_END: usize = 14;

/// Whether the first bytes of a message are those of a light one.
pub(super) fn is_light(head: &[u8]) -> bool {
    head.get(8..13) == Some(&[0, 1, 0, 0, LIGHT_KIND.to_be_bytes()[0]])
}

/// Encodes the messages of one link.
#[derive(Debug, Default)]
pub struct Encoder {
    /// The header of the last whole PING, PONG or MEET.
    last: Option<Header>,
}

impl Encoder {
    /// Encodes the next message on the link.
    pub fn encode(&mut self, message: &Message, peer_takes_light: bool) -> Vec<u8> {
        if peer_takes_light && self.last.as_ref().is_some_and(|last| lasts(last, &message.header)) {
            return encode::encode_light(message);
        }
        if is_base(message) {
            self.last = Some(message.header.clone());
        }
        encode::encode(message)
    }
}

/// Whether later messages may omit the fields of this whole one. This is only true for message types that
/// every version understands. Otherwise the receiver could skip a message that the sender relies on.
pub(super) fn is_base(message: &Message) -> bool {
    message.body.gossip().is_some()
}

/// Whether a light message can represent `header` after a whole message with the header `last`.
fn lasts(last: &Header, header: &Header) -> bool {
    (Arc::ptr_eq(&last.slots, &header.slots) || last.slots == header.slots)
        && last.sender == header.sender
        && last.primary == header.primary
        && last.announced_host == header.announced_host
        && (last.port, last.other_port, last.bus_port) == (header.port, header.other_port, header.bus_port)
        && (last.shoal_version, last.process) == (header.shoal_version, header.process)
}

/// Returns the length of a light or whole message, in bytes.
pub fn length(message: &Message, is_light: bool) -> usize {
    encode::length(message, is_light)
}

/// Decodes exactly one light message. `last` is the header of the last whole PING, PONG or MEET.
pub(super) fn decode(bytes: &[u8], last: &Header) -> Result<Option<Message>, WireError> {
    let mut reader = Reader { bytes };
    reader.take(KIND_END - 1)?;
    let [kind] = reader.array()?;
    let count = reader.u16()?;
    let current_epoch = reader.u64()?;
    let config_epoch = reader.u64()?;
    let replication_offset = reader.u64()?;
    let flags = NodeFlags(reader.u16()?);
    let [state, message_flags] = reader.array()?;
    let extension_count = reader.u16()?;
    reader.take(2)?;
    let bits = decode::HeaderBits { state, message_flags };
    let extension_count = if bits.has_extensions() { extension_count } else { 0 };
    let Some(body) = decode::body(&mut reader, u16::from(kind), count, extension_count)? else {
        return Ok(None);
    };
    if !reader.bytes.is_empty() {
        return Err(WireError::Contents);
    }
    let header =
        bits.put_into(Header { current_epoch, config_epoch, replication_offset, flags, ..last.clone() });
    Ok(Some(Message { header, body }))
}
