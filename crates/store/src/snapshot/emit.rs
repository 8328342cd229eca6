//! Writes values in the format of files and payloads.

use super::{array, hash, list, set, sorted_set, stream};
use crate::context::StoreOptions;
use crate::entry::{Text, Value};
use shoal_formats::dump_payload::PayloadWriter;
use shoal_formats::rdb::{RdbElement, RdbString, RdbValue, VERSION_OF_REDIS_8_8, ValueLayout};

/// The destination of a value. A value comes either complete, or as an opening call followed by its parts.
pub trait ValueSink {
    /// Writes a complete value.
    fn value(&mut self, value: RdbValue<'_>);

    /// Begins a value with `count` parts. The parts follow.
    fn open(&mut self, layout: ValueLayout, count: u64);

    /// Begins a hash with `count` fields. The fields follow. The earliest field expiry is `base_ms`.
    fn open_timed_hash(&mut self, base_ms: u64, count: u64);

    /// Writes a part of the value.
    fn element(&mut self, element: &RdbElement<'_>);
}

impl ValueSink for PayloadWriter {
    fn value(&mut self, value: RdbValue<'_>) {
        self.value(value);
    }

    fn open(&mut self, layout: ValueLayout, count: u64) {
        self.open(layout, count);
    }

    fn open_timed_hash(&mut self, base_ms: u64, count: u64) {
        self.open_timed_hash(base_ms, count);
    }

    fn element(&mut self, element: &RdbElement<'_>) {
        self.element(element);
    }
}

/// Writes a value in the layouts of this RDB version.
pub fn emit(value: Value<'_>, rdb_version: u16, options: &StoreOptions, sink: &mut impl ValueSink) {
    match value {
        Value::String(Text::Integer(integer)) => sink.value(RdbValue::String(RdbString::Integer(integer))),
        Value::String(Text::Bytes(bytes)) => sink.value(RdbValue::String(RdbString::Bytes(bytes))),
        Value::String(Text::Shared(bytes)) => sink.value(RdbValue::String(RdbString::Bytes(bytes))),
        Value::List(list) => list::emit(list, sink),
        Value::Set(set) => set::emit(set, rdb_version, sink),
        Value::Hash(hash) => hash::emit(hash, rdb_version, sink),
        Value::SortedSet(set) => sorted_set::emit(set, sink),
        Value::Array(array) => array::emit(array, sink),
        Value::Stream(stream) => stream::emit(stream, rdb_version, options.limits.stream_idmp, sink),
    }
}

pub fn dump(value: Value<'_>, options: &StoreOptions) -> Vec<u8> {
    let mut writer = PayloadWriter::new(options.rdb_version, options.compress);
    let version = if value.needs_redis_8_8() { VERSION_OF_REDIS_8_8 } else { options.rdb_version };
    emit(value, version, options, &mut writer);
    writer.finish()
}
