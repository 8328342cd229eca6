//! The commands `BF.*`.

use super::filter::{self, NOT_FOUND};
use super::{bounded, fraction, integer_in, read, store, write_count};
use crate::bloom::{Bloom, Layer, Settings};
use crate::filter::{CAPACITY_MAX, EXPANSION_MAX, Filter};
use shoal_protocol::number::{DoubleText, parse_f64, parse_i64};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};
use shoal_store::context::Editor;
use shoal_store::{Change, Found, KeyContext};

/// As in Redis, a higher error rate is treated as this one.
const ERROR_RATE_MAX: f64 = 0.25;
/// The sizes of the structures of Redis, for BF.INFO.
const FILTER_BYTES: u64 = 32;
const LAYER_BYTES: u64 = 64;

const BAD_ERROR_RATE: ErrorReply = ErrorReply::new("ERR bad error rate");
const ERROR_RATE_RANGE: ErrorReply =
    ErrorReply::new("ERR error rate must be in the range (0.000000, 1.000000)");
const CAPACITY_ERRORS: [&str; 2] = ["ERR bad capacity", "ERR capacity must be in the range [1, 1073741824]"];
const EXPANSION_ERRORS: [&str; 2] = ["ERR bad expansion", "ERR expansion must be in the range [0, 32768]"];

pub(crate) fn reserve(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let rate = arguments.take()?;
    parse_f64(rate).ok_or(BAD_ERROR_RATE)?;
    let error_rate = fraction(rate).ok_or(ERROR_RATE_RANGE)?.min(ERROR_RATE_MAX);
    let capacity = bounded(arguments.take()?, 1..=CAPACITY_MAX, CAPACITY_ERRORS)?;
    let mut expansion = None;
    let mut is_fixed = false;
    // Redis ignores other words, and a repeated option.
    while let Some(word) = arguments.take_optional() {
        is_fixed |= word.eq_ignore_ascii_case(b"NONSCALING");
        if word.eq_ignore_ascii_case(b"EXPANSION") && expansion.is_none() {
            let word = arguments.take_optional().ok_or("ERR no expansion")?;
            expansion = Some(bounded(word, 0..=EXPANSION_MAX, EXPANSION_ERRORS)? as u32);
        }
    }
    if is_fixed && expansion.is_some_and(|expansion| expansion > 0) {
        return Err("Nonscaling filters cannot expand".into());
    }
    let expansion = if is_fixed { 0 } else { expansion.unwrap_or(context.options.filters.bloom_expansion) };
    let settings = Settings { capacity, error_rate, expansion };
    filter::reserve(context, key, |context| Bloom::new(settings, &context.room()))?;
    let options = format!("{error_rate:?} {capacity} {}", growth_option(settings));
    context.propagate_instead([b"BF.RESERVE", key].into_iter().chain(options.split(' ').map(str::as_bytes)));
    Ok(())
}

pub(crate) fn add(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = match context.find_module_for_write::<Bloom>(key)? {
        Some(found) => found,
        None => create_with_defaults(context, key, arguments)?,
    };
    let item = arguments.take()?;
    let room = context.room();
    let is_from_primary = context.access.from_primary;
    context.edit_module(found, key, |filter: &mut Bloom, Editor { reply, .. }| {
        let is_new = match filter.add(item, &room) {
            // Redis passes on an item that its full filter has refused.
            Err(_) if is_from_primary && filter.expansion().is_none() => false,
            added => added?,
        };
        reply.boolean(is_new);
        Ok(if is_new { Change::QUIET } else { Change::NONE })
    })
}

pub(crate) fn add_many(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    add_items(context, key, Some(defaults(context)), arguments)
}

pub(crate) fn insert(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let mut settings = defaults(context);
    let mut is_fixed = false;
    let mut must_exist = false;
    while let Some(word) = arguments.take_optional() {
        let mut value = || arguments.take_optional().ok_or_else(|| errors::wrong_arity("bf.insert"));
        match &filter::initials(word) {
            [b'i', ..] => break,
            [b'c', ..] => settings.capacity = integer_in(value()?, 1..=CAPACITY_MAX).ok_or("Bad capacity")?,
            [b'e', b'r', _] => {
                settings.error_rate = fraction(value()?).ok_or("Bad error rate")?.min(ERROR_RATE_MAX);
            }
            [b'e', ..] => {
                settings.expansion = integer_in(value()?, 0..=EXPANSION_MAX).ok_or("Bad expansion")? as u32;
            }
            [b'n', _, b'c'] => must_exist = true,
            [b'n', ..] => is_fixed = true,
            _ => return Err(filter::UNKNOWN_OPTION),
        }
    }
    if arguments.is_empty() {
        return Err(errors::wrong_arity("bf.insert"));
    }
    if is_fixed {
        settings.expansion = 0;
    }
    add_items(context, key, (!must_exist).then_some(settings), arguments)
}

pub(crate) fn exists(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    filter::exists::<Bloom>(context, arguments, false)
}

pub(crate) fn exist_many(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    filter::exists::<Bloom>(context, arguments, true)
}

pub(crate) fn cardinality(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_module::<Bloom>(arguments.take()?)?;
    let items = found.map_or(0, |found| context.read_module(found, |filter: &Bloom, _| filter.items()));
    write_count(context.reply, items);
    Ok(())
}

pub(crate) fn info(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let wanted = arguments.take_optional();
    arguments.finish().map_err(|_| errors::wrong_arity("bf.info"))?;
    read(context, key, NOT_FOUND, |filter: &Bloom, reply| {
        let layers = filter.layers().len() as u64;
        let capacity = filter.layers().iter().map(|layer| layer.shape.capacity).fold(0, u64::saturating_add);
        let all = [
            ("CAPACITY", "Capacity", Some(capacity)),
            ("SIZE", "Size", Some(FILTER_BYTES + layers * LAYER_BYTES + filter.array_bytes())),
            ("FILTERS", "Number of filters", Some(layers)),
            ("ITEMS", "Number of items inserted", Some(filter.items())),
            ("EXPANSION", "Expansion rate", filter.expansion().map(u64::from)),
        ];
        let fields = match wanted {
            Some(word) => {
                let field = all.iter().find(|(keyword, ..)| word.eq_ignore_ascii_case(keyword.as_bytes()));
                std::slice::from_ref(field.ok_or("Invalid information value")?)
            }
            None => &all,
        };
        let has_names = wanted.is_none() || reply.is_resp3();
        if has_names {
            reply.map(fields.len());
        } else {
            reply.array(1);
        }
        for (_, name, count) in fields {
            if has_names {
                reply.simple(name);
            }
            reply.or_null(*count, write_count);
        }
        Ok(())
    })
}

pub(crate) fn debug(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, NOT_FOUND, |filter: &Bloom, reply| {
        reply.array(1 + filter.layers().len());
        reply.bulk(format!("size:{}", filter.items()).as_bytes());
        for Layer { shape, items, .. } in filter.layers() {
            let sizes = format!("bytes:{} bits:{} hashes:{}", shape.bytes, shape.bits, shape.hashes);
            let line = format!("{sizes} hashwidth:64 capacity:{} size:{items} ratio:", shape.capacity);
            reply.bulk(&[line.as_bytes(), DoubleText::with_digits(shape.error_rate, 6).as_bytes()].concat());
        }
        Ok(())
    })
}

pub(crate) fn scan_dump(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, NOT_FOUND, |filter: &Bloom, reply| {
        let iterator = parse_i64(arguments.take()?).ok_or("Second argument must be numeric")?;
        if !filter::write_chunk(filter, iterator.cast_unsigned(), reply) {
            reply.array(2);
            reply.integer(0);
            reply.bulk(b"");
        }
        Ok(())
    })
}

pub(crate) fn load_chunk(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    filter::load_chunk::<Bloom>(context, arguments, |word| {
        Ok(parse_i64(word).ok_or("ERR Second argument must be numeric")?.cast_unsigned())
    })
}

/// Adds items until one is refused. With `settings`, a missing filter is created.
fn add_items(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    settings: Option<Settings>,
    items: Arguments<'_>,
) -> Outcome {
    let room = context.room();
    let existing = context.find_module_for_write::<Bloom>(key)?;
    let found = match existing {
        Some(found) => found,
        None => store(context, None, key, Bloom::new(settings.ok_or(NOT_FOUND)?, &room)?),
    };
    let mut accepted = 0;
    context.edit_module(found, key, |filter: &mut Bloom, Editor { reply, .. }| {
        let mut answers = Vec::with_capacity(items.remaining());
        let outcome = items.rest().try_for_each(|item| filter.add(item, &room).map(|new| answers.push(new)));
        write_answers(reply, &answers, outcome.err());
        accepted = answers.len();
        Ok(Change::QUIET.times(answers.iter().filter(|is_new| **is_new).count()))
    })?;
    // A replica has no memory limit, so it must not get a refused item.
    if existing.is_none() || accepted < items.remaining() && context.effects.dirty > 0 {
        let settings = if existing.is_none() { settings } else { None };
        propagate_insert(context, key, settings, items.rest().take(accepted));
    }
    Ok(())
}

fn write_answers(reply: &mut Reply<'_>, answers: &[bool], error: Option<ErrorReply>) {
    reply.array(answers.len() + usize::from(error.is_some()));
    answers.iter().for_each(|is_new| reply.boolean(*is_new));
    error.iter().for_each(|error| reply.error(error));
}

#[cold]
fn create_with_defaults(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    items: Arguments<'_>,
) -> Result<Found, ErrorReply> {
    let settings = defaults(context);
    let filter = Bloom::new(settings, &context.room())?;
    propagate_insert(context, key, Some(settings), items.rest());
    Ok(store(context, None, key, filter))
}

/// Propagates items, with the `settings` of a filter that the command has created.
fn propagate_insert<'q>(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    settings: Option<Settings>,
    items: impl Iterator<Item = &'q [u8]>,
) {
    if context.effects.skip_propagation {
        return;
    }
    let options = settings.map_or("NOCREATE".to_owned(), |settings| {
        format!("CAPACITY {} ERROR {:?} {}", settings.capacity, settings.error_rate, growth_option(settings))
    });
    let mut words = vec![b"BF.INSERT", key];
    words.extend(options.split(' ').chain(["ITEMS"]).map(str::as_bytes));
    items.for_each(|item| words.push(item));
    context.propagate_instead(words);
}

fn growth_option(settings: Settings) -> String {
    match settings.expansion {
        0 => "NONSCALING".to_owned(),
        expansion => format!("EXPANSION {expansion}"),
    }
}

fn defaults(context: &KeyContext<'_, '_>) -> Settings {
    let defaults = &context.options.filters;
    Settings {
        capacity: defaults.bloom_capacity,
        error_rate: defaults.bloom_error_rate.min(ERROR_RATE_MAX),
        expansion: defaults.bloom_expansion,
    }
}
