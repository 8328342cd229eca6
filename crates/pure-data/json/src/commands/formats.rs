//! The forms in which a reply has a value: as JSON text, or as nested replies.

use super::{reply_number, reply_text};
use crate::limits::{Budget, Stop};
use crate::text::{Style, Writer};
use crate::value::{Content, Node};
use shoal_protocol::{Arguments, ErrorReply, Reply};

pub const NEEDS_RESP3: ErrorReply = ErrorReply::new("ERR FORMAT argument is not supported on RESP2");
const WRONG_FORMAT: ErrorReply = ErrorReply::new("ERR wrong reply format");
/// The bytes of a short reply, for the budget.
const ITEM_BYTES: usize = 8;

/// The form of containers in a reply whose scalars keep their types.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Nesting {
    /// An array that begins with `[` or `{`, as in JSON.RESP.
    Marked,
    /// The arrays and maps of RESP3, for FORMAT EXPAND.
    Expanded,
    /// A JSON text, for FORMAT EXPAND1. A string is one too, so that a client can tell it from a container.
    Text,
}

/// Reads the word after FORMAT. `default` is the command's word for a reply with only JSON text.
pub fn take_format(
    arguments: &mut Arguments<'_>,
    default: &'static str,
) -> Result<Option<Nesting>, ErrorReply> {
    let choices = [(default, None), ("EXPAND1", Some(Nesting::Text)), ("EXPAND", Some(Nesting::Expanded))];
    arguments.take_choice(choices).ok_or(WRONG_FORMAT)
}

/// Replies with a text, if the budget allows it.
pub fn reply_json(
    reply: &mut Reply<'_>,
    style: Style<'_>,
    budget: &mut Budget,
    write: impl FnOnce(&mut Writer<'_>) -> Result<(), Stop>,
) -> Result<(), Stop> {
    reply_text(reply, |text| {
        let written = write(&mut Writer::new(text, style, budget.room_bytes()));
        budget.spend_reply(text.len()).and(written)
    })
}

pub fn reply_nested(
    reply: &mut Reply<'_>,
    node: Node<'_>,
    nesting: Nesting,
    budget: &mut Budget,
) -> Result<(), Stop> {
    let content = node.content();
    budget.spend_reply(ITEM_BYTES + if node.kind().is_container() { 0 } else { node.size_bytes() })?;
    let is_object = matches!(content, Content::Object);
    match (content, nesting) {
        (Content::Null, _) => reply.null(),
        (Content::Boolean(value), Nesting::Marked) => reply.simple(if value { "true" } else { "false" }),
        (Content::Boolean(value), _) => reply.boolean(value),
        (Content::Number(number), _) => reply_number(reply, &number),
        (Content::String(text), Nesting::Marked | Nesting::Expanded) => reply.bulk(text),
        (_, Nesting::Text) => {
            return reply_json(reply, Style::default(), budget, |writer| writer.node(node));
        }
        (_, Nesting::Expanded) if is_object => reply.map(node.count()),
        (_, Nesting::Expanded) => reply.array(node.count()),
        (_, Nesting::Marked) => {
            reply.array(1 + (node.count() << u8::from(is_object)));
            reply.simple(if is_object { "{" } else { "[" });
        }
    }
    for child in node.children() {
        if is_object {
            budget.spend_reply(ITEM_BYTES + child.name.len())?;
            reply.bulk(child.name);
        }
        reply_nested(reply, child.node, nesting, budget)?;
    }
    Ok(())
}
