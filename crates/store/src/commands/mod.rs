//! The handlers of data commands, with one file or folder per family.

mod bitmap;
#[cfg(test)]
mod cursor_tests;
mod expiry;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod list;
mod random;
mod set;
mod sorted_set;
mod stream;
mod string;
pub mod timeout;

use crate::context::KeyContext;
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, CommandId, Outcome, Reply};

/// The handler of a data command. Its arguments begin after the name of the command or subcommand.
pub type Handler = for<'a, 'r, 'q> fn(&'a mut KeyContext<'_, 'r>, Arguments<'q>) -> Outcome;

#[inline]
pub fn handler(id: CommandId) -> Option<Handler> {
    HANDLERS[id as usize]
}

/// The handlers that the rows of the command table name.
static HANDLERS: [Option<Handler>; CommandId::COUNT] = shoal_protocol::handlers!(store);

fn reply_with_element(reply: &mut Reply<'_>, element: Element<'_>) {
    match element {
        Element::Integer(integer) => reply.bulk_integer(integer),
        Element::Bytes(bytes) => reply.bulk(bytes),
    }
}
