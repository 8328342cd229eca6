//! The commands `CF.*`.

use super::filter::{self, NOT_FOUND};
use super::{bounded, integer_in, pairs, read, store, write_count, write_map};
use crate::cuckoo::{Cuckoo, Settings};
use crate::filter::{CAPACITY_MAX, CHUNK_TOO_LONG, EXPANSION_MAX, Filter, NO_LAYER};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_store::context::Editor;
use shoal_store::{Change, Found, KeyContext};

/// The sizes of the structures of Redis, for CF.INFO.
const FILTER_BYTES: u64 = 40;
const LAYER_BYTES: u64 = 16;

const CAPACITY_RANGE: &str = "Capacity must be in the range [2 * BUCKETSIZE, 1073741824]";
const INSERT_CAPACITY_RANGE: &str = "Capacity must be in the range [cf-bucket-size * 2, 1073741824]";
const CAPACITY_ERRORS: [&str; 2] = ["Bad capacity", CAPACITY_RANGE];
const BUCKET_ERRORS: [&str; 2] =
    ["Couldn't parse BUCKETSIZE", "BUCKETSIZE: value must be in the range [1, 255]"];
const ITERATION_ERRORS: [&str; 2] =
    ["Couldn't parse MAXITERATIONS", "MAXITERATIONS: value must be in the range [1, 65535]"];
const EXPANSION_ERRORS: [&str; 2] =
    ["Couldn't parse EXPANSION", "EXPANSION: value must be in the range [0, 32768]"];

/// The arguments of CF.RESERVE.
#[derive(Clone, Copy)]
struct ReserveOptions {
    capacity: u64,
    bucket_size: u64,
    iterations_max: u64,
    expansion: u64,
}

pub(crate) fn reserve(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let capacity = bounded(arguments.take()?, 1..=CAPACITY_MAX, CAPACITY_ERRORS)?;
    let mut options = ReserveOptions { capacity, ..ReserveOptions::defaults(context) };
    if !arguments.remaining().is_multiple_of(2) {
        return Err(errors::wrong_arity("cf.reserve"));
    }
    // Redis ignores other options, and a repeated one.
    let option = |name: &[u8], range, errors, default| {
        let pair = pairs(&arguments).find(|(word, _)| word.eq_ignore_ascii_case(name));
        pair.map_or(Ok(default), |(_, value)| bounded(value, range, errors))
    };
    options.iterations_max =
        option(b"MAXITERATIONS", 1..=u16::MAX.into(), ITERATION_ERRORS, options.iterations_max)?;
    options.bucket_size = option(b"BUCKETSIZE", 1..=u8::MAX.into(), BUCKET_ERRORS, options.bucket_size)?;
    options.expansion = option(b"EXPANSION", 0..=EXPANSION_MAX, EXPANSION_ERRORS, options.expansion)?;
    filter::reserve(context, key, |context| options.create(context, CAPACITY_RANGE))?;
    options.propagate(context, key);
    Ok(())
}

pub(crate) fn add(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    add_one(context, arguments, false)
}

pub(crate) fn add_new(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    add_one(context, arguments, true)
}

pub(crate) fn insert(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    add_many(context, arguments, false)
}

pub(crate) fn insert_new(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    add_many(context, arguments, true)
}

pub(crate) fn exists(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    filter::exists::<Cuckoo>(context, arguments, false)
}

pub(crate) fn exist_many(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    filter::exists::<Cuckoo>(context, arguments, true)
}

pub(crate) fn count(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let found = context.find_module::<Cuckoo>(arguments.take()?).unwrap_or_default();
    let item = arguments.take()?;
    let count = found.map_or(0, |found| context.read_module(found, |filter: &Cuckoo, _| filter.count(item)));
    write_count(context.reply, count);
    Ok(())
}

pub(crate) fn delete(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let item = arguments.take()?;
    let found = context.find_module_for_write::<Cuckoo>(key).unwrap_or_default().ok_or("Not found")?;
    context.edit_module(found, key, |filter: &mut Cuckoo, Editor { reply, .. }| {
        let is_deleted = filter.delete(item);
        reply.boolean(is_deleted);
        Ok(Change::QUIET.times(is_deleted.into()))
    })
}

pub(crate) fn compact(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_module_for_write::<Cuckoo>(key)?.ok_or("Cuckoo filter was not found")?;
    context.edit_module(found, key, |filter: &mut Cuckoo, Editor { reply, .. }| {
        filter.compact(true);
        reply.ok();
        Ok(Change::QUIET)
    })
}

pub(crate) fn info(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, NOT_FOUND, |filter: &Cuckoo, reply| {
        let settings = filter.settings();
        let layers = filter.layer_count() as u64;
        let fields = [
            ("Size", FILTER_BYTES + layers * LAYER_BYTES + filter.array_bytes()),
            ("Number of buckets", settings.buckets),
            ("Number of filters", layers),
            ("Number of items inserted", filter.items()),
            ("Number of items deleted", filter.deletions()),
            ("Bucket size", settings.bucket_size.into()),
            ("Expansion rate", settings.expansion.into()),
            ("Max iterations", settings.iterations_max.into()),
        ];
        write_map(reply, &fields);
        Ok(())
    })
}

pub(crate) fn debug(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, NOT_FOUND, |filter: &Cuckoo, reply| {
        let Settings { buckets, bucket_size, iterations_max, expansion } = filter.settings();
        let line = format!(
            "bktsize:{bucket_size} buckets:{buckets} items:{} deletes:{} filters:{} \
             max_iterations:{iterations_max} expansion:{expansion}",
            filter.items(),
            filter.deletions(),
            filter.layer_count(),
        );
        reply.bulk(line.as_bytes());
        Ok(())
    })
}

pub(crate) fn scan_dump(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let iterator = parse_iterator(arguments.take()?)?;
    read(context, key, NOT_FOUND, |filter: &Cuckoo, reply| {
        if !filter::write_chunk(filter, iterator, reply) {
            reply.array(2);
            reply.integer(0);
            reply.null();
        }
        Ok(())
    })
}

pub(crate) fn load_chunk(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    filter::load_chunk::<Cuckoo>(context, arguments, parse_iterator).map_err(|error| {
        if [NO_LAYER, CHUNK_TOO_LONG].contains(&error) { "Couldn't load chunk!".into() } else { error }
    })
}

fn parse_iterator(word: &[u8]) -> Result<u64, ErrorReply> {
    Ok(integer_in(word, 0..=u64::MAX).ok_or("Invalid position")?)
}

#[inline]
fn add_one(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, only_new: bool) -> Outcome {
    let key = arguments.take()?;
    let item = arguments.take()?;
    let found = match context.find_module_for_write::<Cuckoo>(key)? {
        Some(found) => found,
        None => {
            let found = ReserveOptions::defaults(context).store(context, key)?;
            context.propagate_instead(arguments.request().iter());
            found
        }
    };
    let room = context.room();
    let layers_max = layers_max(context);
    context.edit_module(found, key, |filter: &mut Cuckoo, Editor { reply, .. }| {
        let is_added = !(only_new && filter.contains(item));
        if is_added {
            filter.add(item, layers_max, &room)?;
        }
        reply.boolean(is_added);
        Ok(Change::QUIET.times(is_added.into()))
    })
}

fn add_many(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, only_new: bool) -> Outcome {
    let key = arguments.take()?;
    let options = parse_insert_options(context, &mut arguments)?;
    if arguments.is_empty() {
        return Err(errors::wrong_arity(if only_new { "cf.insertnx" } else { "cf.insert" }));
    }
    let existing = context.find_module_for_write::<Cuckoo>(key)?;
    let found = match existing {
        Some(found) => found,
        None => options.ok_or(NOT_FOUND)?.store(context, key)?,
    };
    let room = context.room();
    let layers_max = layers_max(context);
    // The numbers of the refused words, in ascending order.
    let mut refused = Vec::new();
    context.edit_module(found, key, |filter: &mut Cuckoo, Editor { reply, .. }| {
        reply.array(arguments.remaining());
        let mut added = 0;
        for (number, item) in (arguments.request().len() - arguments.remaining()..).zip(arguments.rest()) {
            if only_new && filter.contains(item) {
                reply.integer(0);
            } else if filter.add(item, layers_max, &room).is_ok() {
                added += 1;
                if only_new { reply.integer(1) } else { reply.boolean(true) }
            } else {
                refused.push(number);
                if only_new || !reply.is_resp3() { reply.integer(-1) } else { reply.boolean(false) }
            }
        }
        Ok(Change::QUIET.times(added))
    })?;
    // A replica has no limits for growth, so it must not get a refused item.
    if existing.is_none() || !refused.is_empty() && context.effects.dirty > 0 {
        let words = arguments.request().iter().enumerate();
        let kept = words.filter(|(number, _)| refused.binary_search(number).is_err());
        context.propagate_instead(kept.map(|(_, word)| word));
    }
    Ok(())
}

/// Reads the options up to ITEMS. Returns `None` for NOCREATE.
fn parse_insert_options(
    context: &KeyContext<'_, '_>,
    arguments: &mut Arguments<'_>,
) -> Result<Option<ReserveOptions>, ErrorReply> {
    let mut options = ReserveOptions::defaults(context);
    let mut must_exist = false;
    while let Some(word) = arguments.take_optional() {
        match filter::initials(word)[0] {
            b'i' => break,
            b'c' => {
                let Some(value) = arguments.take_optional() else { break };
                options.capacity = bounded(value, 1..=CAPACITY_MAX, ["Bad capacity", INSERT_CAPACITY_RANGE])?;
            }
            b'n' => must_exist = true,
            _ => return Err(filter::UNKNOWN_OPTION),
        }
    }
    Ok((!must_exist).then_some(options))
}

/// `cf-max-expansions`. A replica obeys its primary.
fn layers_max(context: &KeyContext<'_, '_>) -> usize {
    if context.access.from_primary {
        usize::MAX
    } else {
        context.options.filters.cuckoo_expansions_max as usize
    }
}

impl ReserveOptions {
    fn defaults(context: &KeyContext<'_, '_>) -> Self {
        let defaults = &context.options.filters;
        let bucket_size = defaults.cuckoo_bucket_size.into();
        Self {
            capacity: defaults.cuckoo_capacity.max(2 * bucket_size),
            bucket_size,
            iterations_max: defaults.cuckoo_iterations_max.into(),
            expansion: defaults.cuckoo_expansion.into(),
        }
    }

    fn create(self, context: &KeyContext<'_, '_>, too_small: &'static str) -> Result<Cuckoo, ErrorReply> {
        // Redis omits the bucket size if it is its default, and ours can be larger.
        if self.capacity < 2 * self.bucket_size && !context.access.from_primary {
            return Err(too_small.into());
        }
        let settings = Settings {
            buckets: (self.capacity / self.bucket_size).next_power_of_two(),
            bucket_size: self.bucket_size as u8,
            iterations_max: self.iterations_max as u16,
            expansion: if self.expansion == 0 { 0 } else { self.expansion.next_power_of_two() as u16 },
        };
        Cuckoo::new(settings, &context.room())
    }

    /// Stores a filter for a command that adds items. The caller must then propagate that command.
    #[cold]
    fn store(self, context: &mut KeyContext<'_, '_>, key: &[u8]) -> Result<Found, ErrorReply> {
        let filter = self.create(context, INSERT_CAPACITY_RANGE)?;
        self.propagate(context, key);
        Ok(store(context, None, key, filter))
    }

    fn propagate(self, context: &mut KeyContext<'_, '_>, key: &[u8]) {
        let Self { capacity, bucket_size, iterations_max, expansion } = self;
        let options = format!(
            "{capacity} BUCKETSIZE {bucket_size} MAXITERATIONS {iterations_max} EXPANSION {expansion}"
        );
        context
            .propagate_instead([b"CF.RESERVE", key].into_iter().chain(options.split(' ').map(str::as_bytes)));
    }
}
