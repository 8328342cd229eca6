//! The commands that reply with a property of each match.

use super::{
    NO_ARRAY, NO_KEY, NO_PATH, clamp, find, finish, last_path, parse_value, read_document, take_index,
    with_prefix, wrong_kind,
};
use crate::limits::{Budget, Stop};
use crate::path::{Path, are_equal};
use crate::value::{Kind, Node};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_store::KeyContext;

const NO_OBJECT: ErrorReply = ErrorReply::new("ERR Path does not exist or not an object");

/// The replies of a command that differ from those of the others.
struct Rules {
    /// With another type, a match gives null, or an error if the path is old.
    kind: Option<Kind>,
    /// The error for an old path whose match has another type. Without it, the error names both types.
    other_kind: Option<ErrorReply>,
    /// The reply if the key does not exist. The argument tells whether the path is old.
    without_key: fn(&mut Reply<'_>, bool) -> Outcome,
    /// An old path without a match gives an error, and not null.
    needs_match: bool,
    /// The reply is in one more array.
    is_wrapped: bool,
}

impl Rules {
    const ANY: Self = Self {
        kind: None,
        other_kind: None,
        without_key: null_if_old,
        needs_match: false,
        is_wrapped: false,
    };

    fn of(kind: Kind) -> Self {
        Self { kind: Some(kind), ..Self::ANY }
    }
}

pub(super) fn kind(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let path = last_path(&mut arguments)?;
    let without_key = |reply: &mut Reply<'_>, _| null_if_old(reply, true);
    let rules = Rules { without_key, is_wrapped: context.reply.is_resp3(), ..Rules::ANY };
    inspect(context, key, &path, &rules, |node, reply, _| {
        reply.bulk(node.kind().name().as_bytes());
        Ok(())
    })
}

pub(super) fn string_length(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let rules = Rules { needs_match: true, ..Rules::of(Kind::String) };
    measure(context, arguments, &rules, |node| node.string().map_or(0, <[u8]>::len))
}

pub(super) fn array_length(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let rules = Rules { other_kind: Some(NO_ARRAY), needs_match: true, ..Rules::of(Kind::Array) };
    measure(context, arguments, &rules, |node| node.count())
}

pub(super) fn object_length(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let without_key = |reply: &mut Reply<'_>, is_old| null_if_old(reply, is_old).or(Err(NO_OBJECT));
    let rules = Rules { without_key, ..Rules::of(Kind::Object) };
    measure(context, arguments, &rules, |node| node.count())
}

pub(super) fn memory(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let without_key = |reply: &mut Reply<'_>, is_old| {
        if is_old {
            reply.integer(0);
        } else {
            reply.array(0);
        }
        Ok(())
    };
    let rules = Rules { without_key, needs_match: true, ..Rules::ANY };
    measure(context, arguments, &rules, |node| node.size_bytes())
}

pub(super) fn help(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    context.reply.bulks(["MEMORY <key> [path] - reports memory usage", "HELP                - this message"]);
    Ok(())
}

pub(super) fn names(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let path = last_path(&mut arguments)?;
    let rules = Rules { other_kind: Some(NO_OBJECT), ..Rules::of(Kind::Object) };
    inspect(context, key, &path, &rules, |node, reply, budget| {
        reply.array(node.count());
        for child in node.children() {
            budget.spend_reply(b"$1\r\n\r\n".len() + child.name.len())?;
            reply.bulk(child.name);
        }
        Ok(())
    })
}

pub(super) fn index(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let path = Path::parse(arguments.take()?)?;
    let wanted = parse_value(context, arguments.take()?, None).map_err(|error| with_prefix(&error))?.value;
    let mut take_bound = || if arguments.is_empty() { Ok(0) } else { take_index(&mut arguments) };
    let start = take_bound()?;
    let stop = take_bound()?;
    finish(&arguments, "json.arrindex")?;
    let rules = Rules { without_key: |_, _| Err(NO_PATH), needs_match: true, ..Rules::of(Kind::Array) };
    inspect(context, key, &path, &rules, |node, reply, budget| {
        let start = clamp(start, node.count());
        let end = match stop {
            0 => node.count(),
            ..0 => clamp(stop, node.count()),
            _ => clamp(stop, node.count() + 1),
        };
        for child in node.elements_from(start).take(end.saturating_sub(start)) {
            if are_equal(child.node, wanted.node(), true, budget)? {
                reply.integer(child.position as i64);
                return Ok(());
            }
        }
        reply.integer(-1);
        Ok(())
    })
}

fn null_if_old(reply: &mut Reply<'_>, is_old: bool) -> Outcome {
    is_old.then(|| reply.null()).ok_or(NO_KEY)
}

fn measure(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    rules: &Rules,
    size: fn(Node<'_>) -> usize,
) -> Outcome {
    let key = arguments.take()?;
    inspect(context, key, &last_path(&mut arguments)?, rules, |node, reply, _| {
        reply.integer(size(node) as i64);
        Ok(())
    })
}

/// Lets `answer` reply for each match that has the right type.
fn inspect(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    path: &Path,
    rules: &Rules,
    answer: impl Fn(Node<'_>, &mut Reply<'_>, &mut Budget) -> Result<(), Stop>,
) -> Outcome {
    let wrap = |reply: &mut Reply<'_>| rules.is_wrapped.then(|| reply.array(1));
    let Some(found) = find(context, key)? else {
        wrap(context.reply);
        return (rules.without_key)(context.reply, path.is_old());
    };
    read_document(context, key, found, |root, reply, budget| {
        let nodes = path.select(root, budget)?;
        wrap(reply);
        match (path.is_old(), nodes.is_empty()) {
            (false, _) => reply.array(nodes.len()),
            (true, true) if rules.needs_match => return Err(NO_PATH),
            (true, true) => reply.null(),
            (true, false) => {}
        }
        for node in nodes {
            match rules.kind.filter(|kind| *kind != node.kind()) {
                Some(kind) if path.is_old() => {
                    return Err(rules.other_kind.clone().unwrap_or_else(|| wrong_kind(kind)));
                }
                Some(_) => reply.null(),
                None => answer(node, reply, budget)?,
            }
        }
        Ok(())
    })
}
