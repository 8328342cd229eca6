//! Commands that set whole values.

use super::compare::Comparison;
use super::{ValueArgument, reply_with_string};
use crate::commands::expiry::{ExpiryArgument, ExpiryUnit};
use crate::context::{Change, EventClass, KeyContext};
use crate::prefetch::KeysAhead;
use crate::types::Type;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, errors, number};

const INVALID_KEY_COUNT: ErrorReply = ErrorReply::new("ERR invalid numkeys value or out of range");

/// The options after the value in SET.
#[derive(Default)]
struct Options<'q> {
    /// `XX` wants an existing key, and `NX` a new one.
    key_exists: Option<bool>,
    /// The comparison, and its value or digest.
    comparison: Option<(Comparison, &'q [u8])>,
    get: bool,
    keep_expiry: bool,
    expiry: Option<ExpiryArgument<'q>>,
}

impl<'q> Options<'q> {
    fn parse(arguments: &mut Arguments<'q>) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        while let Some(word) = arguments.take_optional() {
            if word.eq_ignore_ascii_case(b"NX") && options.key_exists != Some(true) {
                options.key_exists = Some(false);
            } else if word.eq_ignore_ascii_case(b"XX") && options.key_exists != Some(false) {
                options.key_exists = Some(true);
            } else if let Some(comparison) = Comparison::from_option(word) {
                // As in Redis, NX and XX may follow a comparison, but not precede it.
                if options.key_exists.is_some()
                    || options.comparison.is_some_and(|(other, _)| other != comparison)
                {
                    return Err(errors::SYNTAX);
                }
                options.comparison = Some((comparison, arguments.take()?));
            } else if word.eq_ignore_ascii_case(b"GET") {
                options.get = true;
            } else if word.eq_ignore_ascii_case(b"KEEPTTL") && options.expiry.is_none() {
                options.keep_expiry = true;
            } else {
                let unit = ExpiryUnit::from_option(word).ok_or(errors::SYNTAX)?;
                let other_unit = options.expiry.is_some_and(|before| before.unit != unit);
                if options.keep_expiry || other_unit {
                    return Err(errors::SYNTAX);
                }
                options.expiry = Some(ExpiryArgument { unit, number: arguments.take()? });
            }
        }
        Ok(options)
    }
}

/// The replies for a value that was set and for one that was not.
#[derive(Clone, Copy)]
enum Replies {
    OkOrNull,
    OneOrZero,
}

pub(crate) fn set(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let value = ValueArgument::take(&mut arguments)?;
    let options = if arguments.is_empty() { Options::default() } else { Options::parse(&mut arguments)? };
    let is_set = set_with(context, key, value, &options, "set", Replies::OkOrNull)?;
    if is_set && options.expiry.is_none() && (options.get || options.comparison.is_some()) {
        // Replicas need neither the reply nor the comparison.
        // They must not fail if the old value had another type.
        propagate_set(context, key, value, if options.keep_expiry { &[b"KEEPTTL"] } else { &[] });
    }
    Ok(())
}

pub(crate) fn setnx(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let value = ValueArgument::take(&mut arguments)?;
    let options = Options { key_exists: Some(false), ..Options::default() };
    set_with(context, key, value, &options, "setnx", Replies::OneOrZero).map(|_| ())
}

pub(crate) fn setex(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiring(context, arguments, ExpiryUnit::Seconds, "setex")
}

pub(crate) fn psetex(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    set_expiring(context, arguments, ExpiryUnit::Milliseconds, "psetex")
}

fn set_expiring(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    unit: ExpiryUnit,
    name: &'static str,
) -> Outcome {
    let key = arguments.take()?;
    let expiry = ExpiryArgument { unit, number: arguments.take()? };
    let value = ValueArgument::take(&mut arguments)?;
    let options = Options { expiry: Some(expiry), ..Options::default() };
    set_with(context, key, value, &options, name, Replies::OkOrNull).map(|_| ())
}

/// Sets a key if the options allow it. True if the key was set.
fn set_with(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    value: ValueArgument<'_>,
    options: &Options<'_>,
    name: &'static str,
    replies: Replies,
) -> Result<bool, ErrorReply> {
    let expiry_ms = match options.expiry {
        Some(expiry) => Some(expiry.to_unix_ms(context.now, name)?),
        None => None,
    };
    if options.get {
        let found = context.find_for_read(key);
        context.check_type(found, Type::String)?;
    }
    let found = context.find_for_write(key);
    let is_allowed = match options.comparison {
        _ if options.key_exists.is_some_and(|wanted| wanted != found.is_some()) => false,
        Some((comparison, operand)) => comparison.holds(context, found, operand)?,
        None => true,
    };
    match found {
        _ if !options.get => {}
        Some(found) => context.reply_value(found)?,
        None => context.reply.null(),
    }
    if !is_allowed {
        match replies {
            Replies::OneOrZero => context.reply.integer(0),
            Replies::OkOrNull if !options.get => context.reply.null(),
            Replies::OkOrNull => {}
        }
        return Ok(false);
    }
    context.announce_overwrite(found, key, Type::String);
    context.store(
        found,
        key,
        value.to_value(),
        if options.keep_expiry { None } else { Some(expiry_ms) },
        Change::new(EventClass::String, "set"),
    );
    if let Some(expiry_ms) = expiry_ms {
        context.event(EventClass::Generic, "expire", key);
        // The effect of an absolute expiry does not depend on the time when the command runs.
        propagate_set(context, key, value, &[b"PXAT", itoa::Buffer::new().format(expiry_ms).as_bytes()]);
    }
    match replies {
        Replies::OneOrZero => context.reply.integer(1),
        Replies::OkOrNull if !options.get => context.reply.ok(),
        Replies::OkOrNull => {}
    }
    Ok(true)
}

/// Propagates SET with these options instead of the command.
fn propagate_set(context: &mut KeyContext<'_, '_>, key: &[u8], value: ValueArgument<'_>, options: &[&[u8]]) {
    if context.effects.skip_propagation {
        return;
    }
    let mut request = OwnedRequest::new([b"SET".as_slice(), key]);
    match value.shared {
        Some(shared) => request.push_shared(shared),
        None => request.push(value.bytes),
    }
    options.iter().for_each(|word| request.push(word));
    context.propagate_request_instead(request);
}

pub(crate) fn getset(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let value = ValueArgument::take(&mut arguments)?;
    reply_with_string(context, key)?;
    let found = context.find_for_write(key);
    context.announce_overwrite(found, key, Type::String);
    context.store(found, key, value.to_value(), Some(None), Change::new(EventClass::String, "set"));
    context.propagate_instead([b"SET".as_slice(), key, value.bytes]);
    Ok(())
}

pub(crate) fn mset(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    check_pairs(&arguments, "mset")?;
    set_pairs(context, arguments, arguments.remaining() / 2, Some(None))?;
    context.reply.ok();
    Ok(())
}

pub(crate) fn msetnx(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    check_pairs(&arguments, "msetnx")?;
    for key in arguments.rest().step_by(2) {
        if context.find_for_write(key).is_some() {
            context.reply.integer(0);
            return Ok(());
        }
    }
    set_pairs(context, arguments, arguments.remaining() / 2, Some(None))?;
    context.reply.integer(1);
    Ok(())
}

/// MSETEX of Valkey 9.1: `MSETEX number key value … [NX | XX] [EX … | PX … | EXAT … | PXAT … | KEEPTTL]`.
pub(crate) fn msetex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let count = arguments.take_optional().and_then(number::parse_i64);
    let count = count.filter(|count| (1..=i64::from(i32::MAX)).contains(count)).ok_or(INVALID_KEY_COUNT)?;
    let pairs = arguments;
    let mut keys = Vec::new();
    for _ in 0..count {
        keys.push(arguments.take()?);
        arguments.take()?;
    }
    let options = Options::parse(&mut arguments)?;
    if options.get || options.comparison.is_some() {
        return Err(errors::SYNTAX);
    }
    let expiry_ms = options.expiry.map(|expiry| expiry.to_unix_ms(context.now, "msetex")).transpose()?;
    let is_allowed = options
        .key_exists
        .is_none_or(|wanted| keys.iter().all(|key| context.find_for_write(key).is_some() == wanted));
    if is_allowed {
        let expiry = if options.keep_expiry { None } else { Some(expiry_ms) };
        propagate_msetex(context, pairs, keys.len(), expiry);
        set_pairs(context, pairs, keys.len(), expiry)?;
    }
    context.reply.integer(i64::from(is_allowed));
    Ok(())
}

/// Propagates the command without a condition and with an absolute expiry.
fn propagate_msetex(
    context: &mut KeyContext<'_, '_>,
    pairs: Arguments<'_>,
    count: usize,
    expiry: Option<Option<u64>>,
) {
    if context.effects.skip_propagation {
        return;
    }
    let mut request = OwnedRequest::new([b"MSETEX".as_slice(), itoa::Buffer::new().format(count).as_bytes()]);
    let first = pairs.request().len() - pairs.remaining();
    (first..first + 2 * count).for_each(|index| request.push_from(pairs.request(), index));
    match expiry {
        None => request.push(b"KEEPTTL"),
        Some(Some(at)) => {
            request.push(b"PXAT");
            request.push(itoa::Buffer::new().format(at).as_bytes());
        }
        Some(None) => {}
    }
    context.propagate_request_instead(request);
}

fn check_pairs(arguments: &Arguments<'_>, name: &str) -> Outcome {
    if arguments.remaining().is_multiple_of(2) { Ok(()) } else { Err(errors::wrong_arity(name)) }
}

/// Sets `count` keys to the values after them. `None` keeps the expiries.
fn set_pairs(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    count: usize,
    expiry: Option<Option<u64>>,
) -> Outcome {
    let request = arguments.request();
    let first = request.len() - arguments.remaining();
    let mut keys = KeysAhead::new((0..count).map(|pair| request.argument(first + 2 * pair)));
    while let Some(key) = keys.next(context) {
        arguments.take()?;
        let value = ValueArgument::take(&mut arguments)?;
        let found = context.find_for_write(key);
        context.announce_overwrite(found, key, Type::String);
        context.store(found, key, value.to_value(), expiry, Change::new(EventClass::String, "set"));
        if let Some(Some(_)) = expiry {
            context.event(EventClass::Generic, "expire", key);
        }
    }
    Ok(())
}
