//! TS.INFO.

use super::options::Spelling;
use super::{Lookup, options, partners, require};
use crate::rule::Rule;
use crate::samples::Samples;
use crate::series::Series;
use shoal_protocol::join::series::{Shown, begin_item, begin_list, write_labels};
use shoal_protocol::{Arguments, Outcome, Reply, size_class};
use shoal_store::KeyContext;
use shoal_store::long_read::sets_aside;
use shoal_store::module::ModuleValue;

const FIELDS: usize = 14;
const DEBUG_FIELDS: usize = 2;
const CHUNK_FIELDS: usize = 5;

pub(crate) fn info(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = require(context, key)?;
    partners::ask_sources(context, &[(key, found)])?;
    partners::ask_destinations(context, found, key, &[])?;
    let is_debug = options::after(arguments, "DEBUG", Spelling::AnyCase).is_some();
    if is_debug {
        let elements = Lookup::new(context).at(found).samples.chunk_count() * CHUNK_FIELDS;
        let links = context.database().direct_links(key);
        if sets_aside(context, elements, links.iter().map(Vec::as_slice).chain([key])) {
            return Ok(());
        }
    }
    let (lookup, reply) = Lookup::with_reply(context);
    let series = &*lookup.at(found);
    let samples = &series.samples;
    let settings = samples.settings();
    reply.map(FIELDS + if is_debug { DEBUG_FIELDS } else { 0 });
    field(reply, "totalSamples").integer(samples.len() as i64);
    field(reply, "memoryUsage").integer((size_class(size_of::<Series>()) + series.size_bytes(0)) as i64);
    field(reply, "firstTimestamp")
        .integer(samples.scan(0, i64::MAX, false).next().unwrap_or_default().time_ms);
    field(reply, "lastTimestamp").integer(samples.last().unwrap_or_default().time_ms);
    field(reply, "retentionTime").integer(settings.retention_ms);
    field(reply, "chunkCount").integer(samples.chunk_count() as i64);
    field(reply, "chunkSize").integer(settings.chunk_bytes.into());
    field(reply, "chunkType").simple(settings.encoding_name());
    field(reply, "duplicatePolicy").or_null(settings.policy, |reply, policy| reply.simple(policy.name()));
    write_labels(field(reply, "labels"), Shown::All, series.labels.iter());
    field(reply, "sourceKey").or_null(lookup.source(key, series), Reply::bulk);
    write_rules(field(reply, "rules"), &Vec::from_iter(lookup.rules(key, series)));
    field(reply, "ignoreMaxTimeDiff").integer(settings.ignored_time_ms);
    field(reply, "ignoreMaxValDiff").double(settings.ignored_difference);
    if is_debug {
        field(reply, "keySelfName").bulk(key);
        write_chunks(field(reply, "Chunks"), samples);
    }
    Ok(())
}

fn write_rules(reply: &mut Reply<'_>, rules: &[&Rule]) {
    begin_list(reply, rules.len());
    for rule in rules {
        begin_item(reply, &rule.destination, 3);
        reply.integer(rule.grid.bucket_ms);
        reply.simple(&rule.aggregator.name().to_uppercase());
        reply.integer(rule.grid.alignment_ms);
    }
}

fn write_chunks(reply: &mut Reply<'_>, samples: &Samples) {
    reply.array(samples.chunk_count());
    for (index, chunk) in samples.chunks(0, i64::MAX).enumerate() {
        let (first_ms, last_ms) = chunk.bounds();
        // The open chunk shows the size to which it can grow.
        let min_bytes = if index + 1 == samples.chunk_count() { samples.settings().chunk_bytes } else { 0 };
        let bytes = size_of_val(chunk.words()).max(min_bytes as usize);
        reply.map(CHUNK_FIELDS);
        field(reply, "startTimestamp").integer(first_ms);
        field(reply, "endTimestamp").integer(last_ms);
        field(reply, "samples").integer(chunk.len() as i64);
        field(reply, "size").integer(bytes as i64);
        field(reply, "bytesPerSample").double(bytes as f64 / chunk.len() as f64);
    }
}

/// Writes the name of a field as a simple string. Its value must follow.
fn field<'a, 'r>(reply: &'a mut Reply<'r>, name: &str) -> &'a mut Reply<'r> {
    reply.simple(name);
    reply
}
