//! The stored form `TSDB-TYPE` 9 of Redis 8.6 and 8.8. `u` is a number, `d` a double and `s` a string.
//!
//! ```text
//!  s key   u retention   u chunk size   u kind   u last time   d last value   u samples   u policy
//!  u 1 and s source, or u 0   u d of IGNORE   u count, labels   u count, rules   u count, chunks
//! ```

mod chunks;
mod notes;
mod rules;

pub(crate) use chunks::StoredChunk;

use crate::labels::Labels;
use crate::series::Series;
use crate::settings::{CHUNK_MAX_BYTES, CHUNK_MIN_BYTES, Policy, Settings};
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType};
use shoal_store::snapshot::BadValue;

pub(crate) static TYPE: ModuleType =
    ModuleType { name: "TSDB-TYPE", version: 9, readable_versions: &[7, 8, 9], load };

/// Version 7, which Redis Stack 6.2.6 and 7.2 write, lacks the two fields of IGNORE.
const IGNORE_SINCE: u16 = 8;

const PLAIN: u64 = 1;
const COMPRESSED: u64 = 2;

const BAD_SETTING: BadValue = BadValue::Malformed("a time series has an invalid setting");
const BAD_TIME: BadValue = BadValue::Malformed("a time series has a negative time");

pub(crate) fn save(series: &Series, key: &[u8], fields: &mut FieldWriter<'_>) {
    let settings = series.samples.settings();
    let last = series.samples.last().unwrap_or_default();
    fields.text(key);
    write_time(fields, settings.retention_ms);
    fields.unsigned(settings.chunk_bytes.into());
    fields.unsigned(if settings.is_compressed { COMPRESSED } else { PLAIN });
    write_time(fields, last.time_ms);
    fields.double(last.value);
    fields.unsigned(series.samples.stored_len() as u64);
    fields.unsigned(settings.policy.map_or(0, |policy| policy as u64));
    fields.unsigned(series.source.is_some().into());
    series.source.iter().for_each(|source| fields.text(source));
    write_time(fields, settings.ignored_time_ms);
    fields.double(settings.ignored_difference);
    fields.unsigned(series.labels.iter().count() as u64);
    series.labels.iter().flat_map(<[_; 2]>::from).for_each(|text| fields.text(text));
    fields.unsigned((series.rules.len() + series.rules.iter().filter_map(notes::note_of).count()) as u64);
    for rule in &series.rules {
        rules::save(rule, fields);
        notes::note_of(rule).iter().for_each(|note| rules::save(note, fields));
    }
    chunks::save(&series.samples, fields);
}

fn load(version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    fields.text()?;
    let retention_ms = read_time(fields)?;
    let chunk_bytes = Some(fields.unsigned()?).filter(|bytes| (1..=CHUNK_MAX_BYTES.into()).contains(bytes));
    let chunk_bytes = (chunk_bytes.ok_or(BAD_SETTING)? as u32).max(CHUNK_MIN_BYTES);
    let is_compressed = match fields.unsigned()? {
        PLAIN => false,
        COMPRESSED => true,
        _ => return Err(BAD_SETTING),
    };
    // The chunks give the last sample and the count. The copies of Redis are sometimes outdated.
    fields.unsigned()?;
    fields.double()?;
    fields.unsigned()?;
    let policy = match fields.unsigned()? {
        0 => None,
        number => Some(Policy::ALL.into_iter().find(|known| *known as u64 == number).ok_or(BAD_SETTING)?),
    };
    let source = if fields.unsigned()? == 0 { None } else { Some(fields.text()?.into()) };
    let has_ignore = version >= IGNORE_SINCE;
    let ignored_time_ms = if has_ignore { read_time(fields)? } else { 0 };
    let ignored_difference = if has_ignore { fields.double()? } else { 0.0 };
    let labels: Result<Vec<_>, _> =
        (0..fields.count()?).map(|_| fields.text().and_then(|name| Ok((name, fields.text()?)))).collect();
    let labels = Labels::new(labels?).ok_or(BAD_SETTING)?;
    let mut rules =
        (0..fields.count()?).map(|_| rules::load(version, fields)).collect::<Result<Vec<_>, _>>()?;
    rules.dedup_by(|note, rule| notes::take(note, rule));
    rules.shrink_to_fit();
    let settings =
        Settings { retention_ms, chunk_bytes, is_compressed, policy, ignored_time_ms, ignored_difference };
    let samples = chunks::load(settings, fields)?;
    rules.iter_mut().for_each(|rule| rules::repair(rule, &samples));
    Ok(Module::new(Series { samples, labels, source, rules }))
}

fn write_time(fields: &mut FieldWriter<'_>, time_ms: i64) {
    fields.unsigned(time_ms.cast_unsigned());
}

fn read_time(fields: &mut FieldReader<'_>) -> Result<i64, BadValue> {
    fields.unsigned()?.try_into().map_err(|_| BAD_TIME)
}

fn read_numbers<const N: usize>(fields: &mut FieldReader<'_>) -> Result<[u64; N], BadValue> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = fields.unsigned()?;
    }
    Ok(numbers)
}
