//! Adds the rules and their open buckets to the payload of a series, because the DUMP of Redis omits them.
//!
//! A new rule counts only later samples. But it computes its open bucket from all samples when one of them
//! changes. So the series gets a wrong last value, then its rules, and then the right value again. All this
//! happens on scratch keys, so that the real destinations of the rules are not touched.
//!
//! That bucket is wrong if some of its samples have expired, or are older than the rule. If the state of an
//! aggregator is only its result, the value that the source shows then replaces the computed one.

use super::scratch::EmptyKeys;
use crate::rules::{OpenBucket, Rule, Rules, Sample};
use shoal_formats::dump_payload::{self, PayloadWriter};
use shoal_formats::rdb::{Element, ModuleField, VALKEY_VERSION_MIN, ValueEvent};
use shoal_protocol::quoting::quote;
use shoal_protocol::value::{Decoder, Value};
use shoal_source::{ErrorKind, Outcome};
use shoal_spanning::SlotCommand;
use shoal_spanning::plans::Scratch as _;

/// In the stored form of a rule, this many integers lie between its destination and the doubles of its state.
const INTEGERS_BEFORE_STATE: usize = 5;

pub(super) struct Complete {
    pub payload: Vec<u8>,
    /// The destinations of the rules whose open buckets may differ from those of the source.
    pub flaws: Vec<(Vec<u8>, Flaw)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The retention has removed samples of the bucket.
    Expired,
    /// The bucket could not be computed.
    Missing,
    /// The bucket has all its samples, but the source shows another aggregate.
    Recomputed,
    /// The bucket has all its samples, but the source does not show whether the rule has got them all.
    Unchecked,
    /// The bucket of `twa` has the aggregate of the source, but the sample before it may have expired.
    WithoutNeighbour,
}

/// The scratch keys of one series.
struct Bench<'a> {
    keys: EmptyKeys,
    name: &'a [u8],
}

/// Gives a series its links.
///
/// # Errors
/// Shoal cannot read the payload, or refuses a rule.
pub(super) fn complete(name: &[u8], payload: &[u8], rules: &Rules) -> Outcome<Complete> {
    let mut bench = Bench::with(name, payload)?;
    let last = bench.run(&[b"TS.GET", name])?;
    let Some(Sample { time_ms: last_ms, value: last_value }) = Sample::parse(&last) else {
        return bench.link(rules.source.as_deref(), &rules.own, Vec::new());
    };
    let mut own = rules.own.clone();
    // The source may have shown the buckets of another moment than that of the payload.
    let is_outdated = rules.last_ms != Some(last_ms);
    for rule in &mut own {
        // A bucket with only `nan` has no aggregate, but `twa` still remembers the sample before it.
        let hides_state = last_value.is_nan() && rule.needs_neighbour() && rule.open == OpenBucket::Empty;
        if is_outdated || hides_state {
            rule.open = OpenBucket::Unknown;
        }
    }
    let (empty, filled): (Vec<_>, Vec<_>) = own.into_iter().partition(|rule| rule.open == OpenBucket::Empty);
    if !filled.is_empty() && bench.compute_buckets(&filled, &last).is_err() {
        let flaws = filled.into_iter().map(|rule| (rule.destination, Flaw::Missing)).collect();
        return Bench::with(name, payload)?.link(rules.source.as_deref(), &rules.own, flaws);
    }
    let flaws = bench.correct_buckets(&filled, last_ms)?;
    bench.link(rules.source.as_deref(), &empty, flaws)
}

impl Flaw {
    pub fn is_loss(self) -> bool {
        matches!(self, Self::Expired | Self::Missing)
    }

    pub fn describe(self, source: &[u8], destination: &[u8]) -> String {
        let cause = match self {
            Self::Expired => "can lack samples, because the retention has removed them",
            Self::Missing => "lacks its samples, because it cannot be computed again",
            Self::Recomputed => "was computed from all its samples, but the source has another value",
            Self::Unchecked => "was computed from all its samples, although the rule may be newer than some",
            Self::WithoutNeighbour => {
                "has the value of the source, but the sample before it may have expired"
            }
        };
        format!(
            "The open bucket of the rule from {} to {} {cause}. So the next aggregate can differ.",
            quote(source),
            quote(destination)
        )
    }
}

impl<'a> Bench<'a> {
    fn with(name: &'a [u8], payload: &[u8]) -> Outcome<Self> {
        let mut bench = Self { keys: EmptyKeys::new(0), name };
        bench.restore(payload)?;
        Ok(bench)
    }

    /// Adds these rules with their open buckets. `last` is the reply to TS.GET for the series.
    fn compute_buckets(&mut self, rules: &[Rule], last: &Value) -> Outcome {
        let failure = || ErrorKind::Refused.error("its last sample cannot be replaced");
        let sample = Sample::parse(last).ok_or_else(failure)?;
        let time = sample.time_ms.to_string();
        let name = self.name;
        let replace = |bench: &mut Self, value: f64| {
            let text = format!("{value:e}");
            bench.run(&[b"TS.ADD", name, time.as_bytes(), text.as_bytes(), b"ON_DUPLICATE", b"LAST"])
        };
        if sample.value.is_nan() {
            // `nan` never replaces a number. So the sample is deleted, which computes the buckets too.
            rules.iter().try_for_each(|rule| self.add_rule(rule))?;
            self.run(&[b"TS.DEL", name, time.as_bytes(), time.as_bytes()])?;
        } else {
            // The option IGNORE of the series would drop a value that is close to the present one.
            replace(self, if sample.value < 0.0 { f64::MAX } else { f64::MIN })?;
            rules.iter().try_for_each(|rule| self.add_rule(rule))?;
        }
        replace(self, sample.value)?;
        if self.run(&[b"TS.GET", name])? == *last { Ok(()) } else { Err(failure()) }
    }

    /// Gives the open buckets the values of the source, as far as possible. Returns the flaws of the others.
    fn correct_buckets(&mut self, rules: &[Rule], last_ms: i64) -> Outcome<Vec<(Vec<u8>, Flaw)>> {
        if rules.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(payload) = with_shown_values(&self.dump()?, rules) {
            self.restore(&payload)?;
        }
        let info = self.run(&[b"TS.INFO", self.name])?;
        let retention_ms = info.field("retentionTime").and_then(Value::as_integer).unwrap_or(0);
        let mut flaws = Vec::new();
        for rule in rules {
            let latest = Sample::parse(&self.run(&[b"TS.GET", &rule.destination, b"LATEST"])?);
            let differs = rule.open.differs_from(rule.open_bucket(latest, last_ms));
            let has_expired = retention_ms > 0 && rule.start_ms(last_ms) < last_ms - retention_ms;
            let is_equal = !differs && rule.open != OpenBucket::Unknown;
            // An equal average or variance does not prove an equal number of samples.
            let is_proven = is_equal && state_index(rule).is_some();
            let lacks_neighbour = rule.needs_neighbour()
                && (1..last_ms).contains(&retention_ms)
                && !self.has_sample_before(rule.start_ms(last_ms))?;
            if has_expired && !is_proven || lacks_neighbour && !is_equal {
                flaws.push((rule.destination.clone(), Flaw::Expired));
            } else if differs {
                flaws.push((rule.destination.clone(), Flaw::Recomputed));
            } else if rule.open == OpenBucket::Unknown {
                flaws.push((rule.destination.clone(), Flaw::Unchecked));
            } else if lacks_neighbour {
                flaws.push((rule.destination.clone(), Flaw::WithoutNeighbour));
            }
        }
        Ok(flaws)
    }

    fn has_sample_before(&mut self, time_ms: i64) -> Outcome<bool> {
        if time_ms == 0 {
            return Ok(false);
        }
        let end = (time_ms - 1).to_string();
        let found = self.run(&[b"TS.REVRANGE", self.name, b"-", end.as_bytes(), b"COUNT", b"1"])?;
        Ok(found.as_elements().is_some_and(|samples| !samples.is_empty()))
    }

    /// Adds the source of the series, and rules without an open bucket.
    fn link(
        mut self,
        source: Option<&[u8]>,
        rules: &[Rule],
        flaws: Vec<(Vec<u8>, Flaw)>,
    ) -> Outcome<Complete> {
        rules.iter().try_for_each(|rule| self.add_rule(rule))?;
        if let Some(source) = source {
            // A destination stores only the name of its source, so any rule will do.
            self.run(&[b"TS.CREATE", source])?;
            self.run(&[b"TS.CREATERULE", source, self.name, b"AGGREGATION", b"sum", b"1"])?;
        }
        Ok(Complete { payload: self.dump()?, flaws })
    }

    fn add_rule(&mut self, rule: &Rule) -> Outcome {
        self.run(&[b"TS.CREATE", &rule.destination])?;
        let words = rule.words();
        let head = [b"TS.CREATERULE".as_slice(), self.name];
        self.run(&Vec::from_iter(head.into_iter().chain(words.iter().map(Vec::as_slice)))).map(drop)
    }

    fn restore(&mut self, payload: &[u8]) -> Outcome {
        self.run(&[b"RESTORE", self.name, b"0", payload, b"REPLACE"]).map(drop)
    }

    fn dump(&mut self) -> Outcome<Vec<u8>> {
        match self.run(&[b"DUMP", self.name])? {
            Value::Bulk(payload) => Ok(payload),
            _ => Err(ErrorKind::Refused.error("it has no payload")),
        }
    }

    fn run(&mut self, words: &[&[u8]]) -> Outcome<Value> {
        let mut decoder = Decoder::new();
        decoder.feed(&self.keys.run(&SlotCommand::new(0, words)).reply);
        let reply = decoder.next_value().ok().flatten();
        let reply = reply.ok_or_else(|| ErrorKind::Refused.error("a reply is invalid"))?;
        reply.as_error().map(|text| ErrorKind::Refused.error(text)).map_or(Ok(reply), Err)
    }
}

/// The index of the result among the doubles of a rule's stored state, if the result is all that matters.
/// `stored/rules.rs` of `shoal-timeseries` describes that form, which is the one of Redis.
fn state_index(rule: &Rule) -> Option<usize> {
    match rule.aggregator.as_str() {
        "sum" | "max" | "first" | "last" | "count" | "countnan" | "countall" => Some(0),
        "min" => Some(1),
        _ => None,
    }
}

/// Replaces the states of the rules in a payload of Shoal. Returns `None` if there is nothing to replace.
fn with_shown_values(payload: &[u8], rules: &[Rule]) -> Option<Vec<u8>> {
    let mut reader = dump_payload::read(payload, false).ok()?;
    let mut writer = PayloadWriter::new(VALKEY_VERSION_MIN, true);
    // The rule that the last text names, and the number of fields since then.
    let mut present: Option<&Rule> = None;
    let mut fields = 0;
    let mut has_changed = false;
    loop {
        let mut element = match reader.next().ok()? {
            Some(ValueEvent::Open { layout, count }) => {
                writer.open(layout, count);
                continue;
            }
            Some(ValueEvent::Element(element)) => element,
            _ => return has_changed.then(|| writer.finish()),
        };
        match &mut element {
            Element::Module(ModuleField::Text(text)) => {
                present = rules.iter().find(|rule| rule.destination == **text);
                fields = 0;
            }
            Element::Module(ModuleField::Double(state)) if fields >= INTEGERS_BEFORE_STATE => {
                if let Some(rule) = present
                    && let OpenBucket::Value(shown) = rule.open
                    && state_index(rule) == Some(fields - INTEGERS_BEFORE_STATE)
                {
                    has_changed |= std::mem::replace(state, shown).to_bits() != shown.to_bits();
                }
                fields += 1;
            }
            Element::Module(ModuleField::Unsigned(_)) if fields < INTEGERS_BEFORE_STATE => fields += 1,
            _ => present = None,
        }
        writer.element(&element);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGGREGATORS: &str =
        "sum min max first last count countnan countall avg range std.p std.s var.p var.s twa";

    fn run(bench: &mut Bench<'_>, line: &str) -> Value {
        bench.run(&Vec::from_iter(line.split(' ').map(str::as_bytes))).unwrap()
    }

    /// A sample every 100 ms, up to 1700. The one at 1200 is `nan`.
    fn regular_samples() -> Vec<Sample> {
        let value = |time_ms| if time_ms == 1200 { f64::NAN } else { (time_ms * 7 % 1300) as f64 + 0.25 };
        Vec::from_iter((0..1800).step_by(100).map(|time_ms| Sample { time_ms, value: value(time_ms) }))
    }

    fn add_samples(bench: &mut Bench<'_>, samples: &[Sample]) {
        for Sample { time_ms, value } in samples {
            run(bench, &format!("TS.ADD raw {time_ms} {value}"));
        }
    }

    fn copy(aggregator: &str, options: &str, rule_ms: i64, is_shown: bool) -> (bool, Option<Flaw>) {
        copy_samples(&regular_samples(), aggregator, options, rule_ms, is_shown)
    }

    /// Copies a series in the middle of its second bucket, as Redis would give it, and closes that bucket.
    /// The rule begins at `rule_ms`. Returns whether the aggregates are equal, and the flaw.
    fn copy_samples(
        samples: &[Sample],
        aggregator: &str,
        options: &str,
        rule_ms: i64,
        is_shown: bool,
    ) -> (bool, Option<Flaw>) {
        let (older, newer) = samples.split_at(samples.partition_point(|sample| sample.time_ms < rule_ms));
        let last_ms = samples.last().unwrap().time_ms;
        let mut rule = Rule {
            destination: b"total".to_vec(),
            aggregator: aggregator.to_owned(),
            bucket_ms: 1000,
            alignment_ms: 0,
            open: OpenBucket::Unknown,
        };
        let [mut source, mut plain] = [(); 2].map(|()| Bench { keys: EmptyKeys::new(0), name: b"raw" });
        for bench in [&mut source, &mut plain] {
            run(bench, &format!("TS.CREATE raw {options} LABELS kind total"));
            add_samples(bench, older);
        }
        source.add_rule(&rule).unwrap();
        add_samples(&mut source, newer);
        add_samples(&mut plain, newer);
        if is_shown {
            rule.open = rule.open_bucket(Sample::parse(&run(&mut source, "TS.GET total LATEST")), last_ms);
        }
        let rules = Rules { source: None, own: vec![rule], last_ms: Some(last_ms) };
        let raw = complete(b"raw", &plain.dump().unwrap(), &rules).unwrap();
        run(&mut plain, "TS.CREATE total");
        let total = run(&mut plain, "DUMP total");
        let rules = Rules { source: Some(b"raw".to_vec()), ..Rules::default() };
        let total = complete(b"total", total.as_bytes().unwrap(), &rules).unwrap();
        let mut copy = Bench::with(b"raw", &raw.payload).unwrap();
        copy.run(&[b"RESTORE", b"total", b"0", &total.payload]).unwrap();
        assert_eq!(run(&mut copy, "TS.RANGE raw - +"), run(&mut source, "TS.RANGE raw - +"));
        let [expected, found] = [source, copy].map(|mut bench| {
            add_samples(&mut bench, &[1800, 2000].map(|time_ms| Sample { time_ms, value: 500.5 }));
            let last = Sample::parse(&run(&mut bench, "TS.GET total")).filter(|last| last.time_ms == 1000);
            last.map_or(OpenBucket::Empty, |last| OpenBucket::Value(last.value))
        });
        (!found.differs_from(expected), raw.flaws.first().map(|(_, flaw)| *flaw))
    }

    #[test]
    fn each_aggregator_keeps_its_open_bucket() {
        for aggregator in AGGREGATORS.split(' ') {
            for options in ["RETENTION 0", "DUPLICATE_POLICY LAST IGNORE 5 100000"] {
                for is_shown in [false, true] {
                    assert_eq!(
                        copy(aggregator, options, 0, is_shown),
                        (true, (!is_shown).then_some(Flaw::Unchecked)),
                        "{aggregator} {options}"
                    );
                }
            }
        }
    }

    /// Each of four times has a number, `nan` or no sample.
    #[test]
    fn a_bucket_is_exact_unless_the_retention_causes_a_known_loss() {
        for pattern in 0..81_u32 {
            let sample = |(time_ms, index): (i64, u32)| {
                let value = [Some(time_ms as f64 / 8.0), Some(f64::NAN), None];
                Some(Sample { time_ms, value: value[(pattern / 3_u32.pow(index) % 3) as usize]? })
            };
            let samples = Vec::from_iter([100, 1100, 1400, 1700].into_iter().zip(0..).filter_map(sample));
            if samples.last().is_none_or(|last| last.time_ms < 1000) {
                continue;
            }
            for aggregator in AGGREGATORS.split(' ') {
                for retention_ms in [0, 350, 900] {
                    for is_shown in [false, true] {
                        let options = format!("RETENTION {retention_ms}");
                        let (is_equal, flaw) = copy_samples(&samples, aggregator, &options, 0, is_shown);
                        let is_loss = flaw.is_some_and(Flaw::is_loss);
                        let is_right =
                            if retention_ms == 0 { is_equal && !is_loss } else { is_equal || is_loss };
                        assert!(
                            is_right,
                            "{aggregator} {options} {is_shown} {samples:?}: {is_equal} {flaw:?}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn a_shown_value_replaces_expired_and_older_samples() {
        for aggregator in ["sum", "min", "max", "first", "last", "count", "countall"] {
            assert_eq!(copy(aggregator, "RETENTION 250", 0, true), (true, None), "{aggregator}");
            assert_eq!(copy(aggregator, "RETENTION 0", 1500, true), (true, None), "{aggregator}");
        }
    }

    #[test]
    fn a_rule_without_samples_gets_no_bucket() {
        assert_eq!(copy("avg", "RETENTION 0", 1800, true), (true, None));
    }

    #[test]
    fn each_other_bucket_has_a_flaw() {
        assert_eq!(copy("avg", "RETENTION 250", 0, true), (false, Some(Flaw::Expired)));
        assert_eq!(copy("sum", "RETENTION 250", 0, false), (false, Some(Flaw::Expired)));
        assert_eq!(copy("avg", "RETENTION 0", 1500, true), (false, Some(Flaw::Recomputed)));
        assert_eq!(copy("sum", "RETENTION 0", 1500, false), (false, Some(Flaw::Unchecked)));
    }
}
