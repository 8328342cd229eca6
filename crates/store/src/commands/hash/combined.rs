//! HSETEX, HGETEX and HGETDEL, which read or write fields and change their expiries. Source of the rules: Redis 8.2. The
//! conditions NX and XX are those of Valkey 9.1.
//!
//! ```text
//! HSETEX  key [NX | XX] [FNX | FXX] [EX … | PX … | EXAT … | PXAT … | KEEPTTL] FIELDS number field value …    0 1
//! HGETEX  key [EX … | PX … | EXAT … | PXAT … | PERSIST]                       FIELDS number field …          the values
//! HGETDEL key                                                                 FIELDS number field …          the values
//! ```

use super::expire::{COUNT, edit_expiries, take_expiry, take_fields};
use crate::commands::expiry::{ExpiryUnit, is_already_past};
use crate::commands::{reply_with_element, reply_zero};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::types::Hash;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, errors, number};

const TWO_CONDITIONS: ErrorReply = ErrorReply::new("ERR Only one of FXX or FNX arguments can be specified");
const TWO_EXPIRIES: ErrorReply =
    ErrorReply::new("ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified");
const INVALID_COUNT: ErrorReply = ErrorReply::new("ERR invalid number of fields");

/// The expiry that HSETEX gives to the fields.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expiry {
    Keep,
    /// Milliseconds since 1970.
    At(i64),
}

#[derive(Default)]
struct SetOptions {
    /// `XX` wants an existing key, and `NX` a new one.
    key_exists: Option<bool>,
    /// `FXX` wants only existing fields, and `FNX` only new ones.
    fields_exist: Option<bool>,
    expiry: Option<Expiry>,
}

impl SetOptions {
    /// Reads the options and `FIELDS number`. Exactly this number of fields with values must follow.
    fn take(context: &KeyContext<'_, '_>, arguments: &mut Arguments<'_>) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        while let Some(word) = arguments.take_optional() {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            if is("FIELDS") {
                let count = arguments.take_optional().and_then(number::parse_i64);
                let count = count.filter(|count| (1..=i64::from(i32::MAX)).contains(count));
                let is_matched = 2 * count.ok_or(INVALID_COUNT)? == arguments.remaining() as i64;
                return if is_matched { Ok(options) } else { Err(errors::wrong_arity("hsetex")) };
            }
            if is("NX") || is("XX") {
                if options.key_exists.replace(is("XX")).is_some() {
                    return Err(errors::SYNTAX);
                }
            } else if is("FNX") || is("FXX") {
                if options.fields_exist.replace(is("FXX")).is_some() {
                    return Err(TWO_CONDITIONS);
                }
            } else {
                let expiry = match ExpiryUnit::from_option(word) {
                    Some(unit) => Expiry::At(take_expiry(context, arguments, unit, "hsetex")?),
                    None if is("KEEPTTL") => Expiry::Keep,
                    None => return Err(errors::unknown_argument(word)),
                };
                if options.expiry.replace(expiry).is_some() {
                    return Err(TWO_EXPIRIES);
                }
            }
        }
        Err(errors::wrong_arity("hsetex"))
    }

    fn allow<'q>(&self, hash: Option<&Hash>, mut fields: impl Iterator<Item = &'q [u8]>) -> bool {
        let fits_key = self.key_exists.is_none_or(|wanted| hash.is_some() == wanted);
        let contains = |field| hash.is_some_and(|hash| hash.contains(field));
        fits_key && self.fields_exist.is_none_or(|wanted| fields.all(|field| contains(field) == wanted))
    }
}

pub(crate) fn hsetex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let options = SetOptions::take(context, &mut arguments)?;
    let fields = arguments.rest().step_by(2);
    let found = context.find_hash_for_write(key, fields.clone())?;
    let hash = found.map(|found| context.keyspace.collection::<Hash>(context.database_index, found));
    if !options.allow(hash.as_deref(), fields.clone()) {
        return reply_zero(context);
    }
    let found = found.unwrap_or_else(|| context.create(key, Hash::default()));
    context.reply.integer(1);
    context.event(EventClass::Hash, "hset", key);
    match options.expiry {
        Some(Expiry::At(at)) if is_already_past(context, at) => {
            edit_expiries(context, (found, key), 0, |hash, Editor { settings, .. }, touched| {
                for field in fields {
                    hash.remove(field, settings);
                    touched.deleted.push(field);
                }
            })
        }
        expiry => set_fields(context, (found, key), arguments, expiry),
    }
}

fn set_fields(
    context: &mut KeyContext<'_, '_>,
    (found, key): (Found, &[u8]),
    mut arguments: Arguments<'_>,
    expiry: Option<Expiry>,
) -> Outcome {
    propagate_set(context, key, arguments, expiry);
    let change = Change::QUIET.times(arguments.remaining() / 2);
    context.edit(found, key, |hash: &mut Hash, Editor { settings, .. }| {
        hash.expect(arguments.rest(), settings);
        while let (Some(field), Some(value)) = (arguments.take_optional(), arguments.take_optional()) {
            if expiry.is_none() {
                hash.set(field, value, settings);
            } else {
                hash.set_and_keep_expiry(field, value, settings);
            }
            if let Some(Expiry::At(at)) = expiry {
                hash.set_expiry(field, Some(u64::try_from(at).unwrap_or(0)), settings);
            }
        }
        Ok(change)
    })?;
    if let Some(Expiry::At(_)) = expiry {
        context.event(EventClass::Hash, "hexpire", key);
        context.reschedule_fields(key);
    }
    Ok(())
}

/// Propagates the command without conditions and with an absolute expiry.
fn propagate_set(context: &mut KeyContext<'_, '_>, key: &[u8], pairs: Arguments<'_>, expiry: Option<Expiry>) {
    if context.effects.skip_propagation {
        return;
    }
    let mut request = OwnedRequest::new([b"HSETEX", key]);
    match expiry {
        Some(Expiry::At(at)) => {
            request.push(b"PXAT");
            request.push(itoa::Buffer::new().format(at).as_bytes());
        }
        Some(Expiry::Keep) => request.push(b"KEEPTTL"),
        None => {}
    }
    request.push(b"FIELDS");
    request.push(itoa::Buffer::new().format(pairs.remaining() / 2).as_bytes());
    let words = pairs.request().len();
    (words - pairs.remaining()..words).for_each(|index| request.push_from(pairs.request(), index));
    context.propagate_request_instead(request);
}

/// The change that HGETEX makes to the expiries.
#[derive(Clone, Copy)]
enum ExpiryChange {
    Nothing,
    Persist,
    /// Milliseconds since 1970.
    Expire(i64),
}

impl ExpiryChange {
    fn take(context: &KeyContext<'_, '_>, arguments: &mut Arguments<'_>) -> Result<Self, ErrorReply> {
        if arguments.take_keyword("PERSIST") {
            return Ok(Self::Persist);
        }
        let Some(unit) = arguments.peek().and_then(ExpiryUnit::from_option) else { return Ok(Self::Nothing) };
        arguments.take()?;
        take_expiry(context, arguments, unit, "hgetex").map(Self::Expire)
    }
}

pub(crate) fn hgetex(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_hash_for_write(key, std::iter::empty())?;
    let change = ExpiryChange::take(context, &mut arguments)?;
    take_fields(&mut arguments, COUNT)?;
    context.reply.array(arguments.remaining());
    let Some(found) = found else {
        arguments.rest().for_each(|_| context.reply.null());
        return Ok(());
    };
    let now_ms = context.fields_now_ms();
    let (at_ms, is_past) = match change {
        ExpiryChange::Expire(at) => (u64::try_from(at).unwrap_or(0), is_already_past(context, at)),
        ExpiryChange::Persist | ExpiryChange::Nothing => (0, false),
    };
    edit_expiries(context, (found, key), at_ms, |hash, Editor { reply, settings, .. }, touched| {
        for field in arguments.rest() {
            let Some(value) = hash.live(now_ms).value(field) else {
                reply.null();
                continue;
            };
            reply_with_element(reply, value);
            match change {
                ExpiryChange::Persist if hash.expiry_ms(field).is_some() => {
                    hash.set_expiry(field, None, settings);
                    touched.persisted.push(field);
                }
                ExpiryChange::Expire(_) if is_past => {
                    hash.remove(field, settings);
                    touched.deleted.push(field);
                }
                ExpiryChange::Expire(_) => {
                    hash.set_expiry(field, Some(at_ms), settings);
                    touched.updated.push(field);
                }
                ExpiryChange::Persist | ExpiryChange::Nothing => {}
            }
        }
    })
}

pub(crate) fn hgetdel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_hash_for_write(key, std::iter::empty())?;
    take_fields(&mut arguments, COUNT)?;
    context.reply.array(arguments.remaining());
    let Some(found) = found else {
        arguments.rest().for_each(|_| context.reply.null());
        return Ok(());
    };
    let (now_ms, mut deleted) = (context.fields_now_ms(), Vec::new());
    context.edit(found, key, |hash: &mut Hash, Editor { reply, settings, .. }| {
        for field in arguments.rest() {
            match hash.live(now_ms).value(field) {
                Some(value) => {
                    reply_with_element(reply, value);
                    hash.remove(field, settings);
                    deleted.push(field);
                }
                None => reply.null(),
            }
        }
        Ok(Change::new(EventClass::Hash, "hdel").times(deleted.len()))
    })?;
    if !deleted.is_empty() {
        context.propagate_instead([b"HDEL", key].iter().chain(&deleted));
    }
    Ok(())
}
