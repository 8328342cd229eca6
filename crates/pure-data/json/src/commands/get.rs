//! The commands that reply with values: JSON.GET, JSON.MGET and JSON.RESP.

use super::formats::{NEEDS_RESP3, Nesting, reply_json, reply_nested, take_format};
use super::{NO_PATH, find, read_document, read_keys, reply_text};
use crate::document::Document;
use crate::limits::{Budget, Stop};
use crate::path::{PlainKeys, Selection, is_old};
use crate::text::{Style, Writer, write_packed};
use crate::value::{Form, Node, packed};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};
use shoal_store::{Found, KeyContext};
use std::collections::BTreeSet;
use std::convert::Infallible;

#[derive(Default)]
struct Options<'a> {
    style: Style<'a>,
    nesting: Option<Nesting>,
    paths: Vec<(&'a [u8], Selection)>,
    has_several_paths: bool,
}

pub(super) fn get(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = find(context, key)?;
    if let (Some(found), ..=1) = (found, arguments.remaining()) {
        // No option begins with one of these characters.
        let path = arguments.peek().unwrap_or(b".");
        if matches!(path, [b'$' | b'.', ..])
            && context
                .read_module(found, |document: &Document, reply| reply_plain(reply, document.root(), path))
        {
            return Ok(());
        }
    }
    get_any(context, key, found, arguments)
}

pub(super) fn mget(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let keys = arguments.rest().take(arguments.remaining() - 1);
    let path = Selection::parse(arguments.rest().last().unwrap_or_default())?;
    read_keys(context, keys.clone(), |context, budget| {
        context.reply.array(keys.len());
        let mut outcome = Ok(());
        // Each key counts as used, even if another thread will write the reply.
        for key in keys {
            let found = find(context, key).unwrap_or_default();
            if outcome.is_err() || context.access.gives_up(context.reply) {
                continue;
            }
            let Some(found) = found else {
                context.reply.null();
                continue;
            };
            outcome = context.read_module(found, |document: &Document, reply| {
                budget.add_document(document.0.size_bytes());
                let values = path.select(document.root(), budget, path.is_old())?;
                let nodes = values.shown();
                if path.is_old() && nodes.is_empty() {
                    reply.null();
                    return Ok(());
                }
                reply_json(reply, Style::default(), budget, |writer| {
                    write_matches(writer, &nodes, path.is_old())
                })
            });
        }
        Ok(outcome?)
    })
}

pub(super) fn resp(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let path = arguments.take_optional().map_or(Ok(Selection::OLD_ROOT), Selection::parse)?;
    let Some(found) = find(context, key)? else {
        context.reply.null();
        return Ok(());
    };
    read_document(context, key, found, |root, reply, budget| {
        let values = path.select(root, budget, path.is_old())?;
        let nodes = values.shown();
        if !path.is_old() {
            reply.array(nodes.len());
        } else if nodes.is_empty() {
            return Err(NO_PATH);
        }
        Ok(nodes.iter().try_for_each(|node| reply_nested(reply, *node, Nesting::Marked, budget))?)
    })
}

#[inline(never)]
fn get_any(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    found: Option<Found>,
    arguments: Arguments<'_>,
) -> Outcome {
    let options = Options::parse(arguments, context.reply.is_resp3())?;
    let Some(found) = found else {
        context.reply.null();
        return Ok(());
    };
    read_document(context, key, found, |root, reply, budget| options.reply(root, reply, budget))
}

/// The fast path. Replies if the path is plain and leads to a small value.
#[inline]
fn reply_plain(reply: &mut Reply<'_>, root: Node<'_>, path: &[u8]) -> bool {
    let Some(Node(Form::Packed(bytes))) = PlainKeys::new(path).follow(root) else { return false };
    reply_packed(reply, bytes, is_old(path));
    true
}

/// Replies with the text for the only match of a path.
#[inline]
pub(super) fn reply_packed(reply: &mut Reply<'_>, bytes: &[u8], is_old: bool) {
    let mut digits = itoa::Buffer::new();
    let (body, is_string) = match bytes[0] {
        ..packed::NULL => (&bytes[1..], true),
        packed::INTEGER..packed::FALSE => (digits.format(packed::read_integer(bytes)).as_bytes(), false),
        _ => return reply_other(reply, bytes, is_old),
    };
    // The usual values need no buffer on the heap. The text has room for brackets and quotes.
    let mut text = [b'"'; packed::NULL as usize + 4];
    let start = 1 + usize::from(is_string);
    let last = 2 * start + body.len() - 1;
    text[start..][..body.len()].copy_from_slice(body);
    text[0] = b'[';
    text[last] = b']';
    reply.bulk(if is_old { &text[1..last] } else { &text[..=last] });
}

fn reply_other(reply: &mut Reply<'_>, bytes: &[u8], is_old: bool) {
    let Ok(()) = reply_text::<Infallible>(reply, |text| {
        text.extend((!is_old).then_some(b'['));
        write_packed(text, bytes);
        text.extend((!is_old).then_some(b']'));
        Ok(())
    });
}

impl<'a> Options<'a> {
    fn parse(mut arguments: Arguments<'a>, is_resp3: bool) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        let mut known = BTreeSet::new();
        while !arguments.is_empty() {
            let Style { indent, newline, space } = &mut options.style;
            if let Some(text) =
                arguments.take_choice([("INDENT", indent), ("NEWLINE", newline), ("SPACE", space)])
            {
                *text = arguments.take_optional().ok_or_else(|| errors::wrong_arity("json.get"))?;
            } else if arguments.take_option("FORMAT") {
                options.nesting = take_format(&mut arguments, "STRING")?;
            } else if !arguments.take_keyword("NOESCAPE") {
                let text = arguments.take()?;
                options.paths.push((text, Selection::parse(text)?));
            }
        }
        if options.nesting.is_some() && !is_resp3 {
            return Err(NEEDS_RESP3);
        }
        if options.paths.is_empty() {
            options.paths.push((b".", Selection::OLD_ROOT));
        }
        options.has_several_paths = options.paths.len() > 1;
        if options.has_several_paths && options.nesting.is_none() {
            // The paths become the names of an object.
            options.paths.retain(|(text, _)| known.insert(*text));
        }
        Ok(options)
    }

    fn reply(&self, root: Node<'_>, reply: &mut Reply<'_>, budget: &mut Budget) -> Outcome {
        let is_old = self.nesting.is_none() && self.paths.iter().all(|(_, path)| path.is_old());
        let mut matches = Vec::with_capacity(self.paths.len());
        for (text, path) in &self.paths {
            let values = path.select(root, budget, is_old)?;
            if is_old && values.count() == 0 {
                return Err(NO_PATH);
            }
            matches.push((*text, values));
        }
        if let Some(nesting) = self.nesting {
            reply.array(matches.len());
            for (_, values) in matches {
                reply.array(values.count());
                values.shown().iter().try_for_each(|node| reply_nested(reply, *node, nesting, budget))?;
            }
            return Ok(());
        }
        Ok(reply_json(reply, self.style, budget, |writer| match self.has_several_paths {
            true => writer
                .object(matches.into_iter(), |writer, values| write_matches(writer, &values.shown(), is_old)),
            false => write_matches(writer, &matches[0].1.shown(), is_old),
        })?)
    }
}

fn write_matches(writer: &mut Writer<'_>, nodes: &[Node<'_>], is_old: bool) -> Result<(), Stop> {
    match nodes {
        [first, ..] if is_old => writer.node(*first),
        _ => writer.array(nodes.iter().copied()),
    }
}
