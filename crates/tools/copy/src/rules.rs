//! The compaction rules of series. The DUMP of Redis omits them, so TS.INFO is asked on all servers alike.

use crate::side::{Question, Side};
use shoal_formats::dump_payload::{self, module_of};
use shoal_formats::rdb::ModuleId;
use shoal_protocol::value::Value;
use shoal_source::Outcome;
use shoal_store::snapshot::{BuildOptions, read_value};
use shoal_store::{Hasher, NewValue, Object};

/// The links of one series. Other keys have none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    /// The series from which this one gets its samples.
    pub source: Option<Vec<u8>>,
    /// For each rule, the words of TS.CREATERULE after the source. They are sorted.
    pub own: Vec<[Vec<u8>; 5]>,
}

struct Info;

impl Question for Info {
    type Answer = Rules;

    fn commands(&self) -> &'static [&'static str] {
        &["TS.INFO"]
    }

    fn answer(&mut self, replies: &[Value]) -> Rules {
        let field = |name| replies.first()?.field(name);
        let number = |value: &Value| Some(value.as_integer()?.to_string().into_bytes());
        let rule = |rule: &Value| {
            let [key, bucket, aggregator, rest @ ..] = rule.as_elements()? else { return None };
            let alignment = rest.first().map_or(Some(b"0".to_vec()), number)?;
            let aggregator = aggregator.as_bytes()?.to_ascii_lowercase();
            Some([key.as_bytes()?.to_vec(), b"AGGREGATION".to_vec(), aggregator, number(bucket)?, alignment])
        };
        let mut own = Vec::from_iter(
            field("rules").and_then(Value::as_elements).into_iter().flatten().filter_map(rule),
        );
        own.sort();
        Rules { source: field("sourceKey").and_then(Value::as_bytes).map(Vec::from), own }
    }
}

pub(crate) fn is_series(payload: &[u8]) -> bool {
    module_of(payload).is_some_and(ModuleId::is_series)
}

/// Returns the rules in the order of the keys.
pub(crate) fn read(side: &mut Side, database: u64, series: &[&[u8]]) -> Outcome<Vec<Rules>> {
    if series.is_empty() { Ok(Vec::new()) } else { side.ask(&mut Info, database, series) }
}

/// Whether the payload of a series names other series. Those of Shoal do.
pub(crate) fn has_links(payload: &[u8]) -> bool {
    let options = BuildOptions::new(&shoal_commands::store_options(), Hasher::new(0, 0));
    let is_linked = |value: NewValue<'_>| matches!(value, NewValue::Object(Object::Module(module)) if !module.value().linked_keys().is_empty());
    dump_payload::read(payload, false).is_ok_and(|reader| read_value(reader, &options, is_linked) == Ok(true))
}
