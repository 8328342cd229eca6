//! The settings that filters, series and queries get if a command gives none.
//! The directives `bf-*`, `cf-*`, `ts-*` and `search-*` change them.

use crate::number::parse_i64;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FilterDefaults {
    pub bloom_error_rate: f64,
    pub bloom_capacity: u64,
    pub bloom_expansion: u32,
    pub cuckoo_capacity: u64,
    pub cuckoo_bucket_size: u32,
    pub cuckoo_iterations_max: u32,
    pub cuckoo_expansion: u32,
    /// The most parts of one cuckoo filter.
    pub cuckoo_expansions_max: u32,
}

impl Default for FilterDefaults {
    fn default() -> Self {
        Self {
            bloom_error_rate: 0.01,
            bloom_capacity: 100,
            bloom_expansion: 2,
            cuckoo_capacity: 1024,
            cuckoo_bucket_size: 2,
            cuckoo_iterations_max: 20,
            cuckoo_expansion: 1,
            cuckoo_expansions_max: 32,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SeriesDefaults {
    pub retention_ms: u64,
    pub chunk_bytes: u32,
    /// The name of the policy, in lower case.
    pub duplicate_policy: &'static str,
    pub is_compressed: bool,
    pub ignored_time_ms: u64,
    pub ignored_difference: f64,
    pub compaction: CompactionPolicy,
}

impl Default for SeriesDefaults {
    fn default() -> Self {
        Self {
            retention_ms: 0,
            chunk_bytes: 4096,
            duplicate_policy: "block",
            is_compressed: true,
            ignored_time_ms: 0,
            ignored_difference: 0.0,
            compaction: CompactionPolicy::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SearchDefaults {
    pub dialect: u8,
    pub min_prefix: usize,
    pub max_expansions: usize,
    pub max_search_results: usize,
    pub max_aggregate_results: usize,
    /// 0 means no limit.
    pub timeout_ms: u64,
    /// A gap in a result is a warning, and not an error.
    pub allows_partial: bool,
    pub cursor_idle_ms: u64,
    pub tanh_factor: f64,
    pub default_scorer: &'static str,
    /// The limit for the rows of one query.
    pub memory_max_bytes: usize,
}

impl Default for SearchDefaults {
    fn default() -> Self {
        Self {
            dialect: 1,
            min_prefix: 2,
            max_expansions: 100_000,
            max_search_results: 1_000_000,
            max_aggregate_results: 1 << 31,
            timeout_ms: 10_000,
            allows_partial: false,
            cursor_idle_ms: 300_000,
            tanh_factor: 4.0,
            default_scorer: "BM25STD",
            memory_max_bytes: 1 << 30,
        }
    }
}

/// The rules that a series gets if its first sample creates it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionPolicy([Option<PolicyRule>; POLICY_RULES_MAX]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyRule {
    /// One of [`AGGREGATORS`].
    pub aggregator: &'static str,
    pub bucket_ms: u64,
    pub retention_ms: u64,
    pub alignment_ms: u64,
}

const POLICY_RULES_MAX: usize = 16;

/// The names of the aggregators, in the order of their numbers in snapshots, which begin at 1.
pub const AGGREGATORS: [&str; 15] = [
    "min", "max", "sum", "avg", "count", "first", "last", "range", "std.p", "std.s", "var.p", "var.s", "twa",
    "countnan", "countall",
];

impl CompactionPolicy {
    /// Parses rules of the form `AGGREGATOR:BUCKET:RETENTION[:ALIGNMENT]`, with `;` between them.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut policy = Self::default();
        for (index, rule) in text.split(|byte| *byte == b';').filter(|rule| !rule.is_empty()).enumerate() {
            *policy.0.get_mut(index)? = Some(PolicyRule::parse(rule)?);
        }
        Some(policy)
    }

    pub fn rules(&self) -> impl Iterator<Item = &PolicyRule> {
        self.0.iter().map_while(Option::as_ref)
    }
}

impl PolicyRule {
    fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = text.split(|byte| *byte == b':');
        let name = parts.next()?;
        let rule = Self {
            aggregator: AGGREGATORS.into_iter().find(|known| known.as_bytes().eq_ignore_ascii_case(name))?,
            bucket_ms: duration_ms(parts.next()?).filter(|bucket_ms| *bucket_ms > 0)?,
            retention_ms: duration_ms(parts.next()?)?,
            alignment_ms: parts.next().map_or(Some(0), duration_ms)?,
        };
        parts.next().is_none().then_some(rule)
    }
}

/// A number with its unit. `m` means milliseconds, and `M` minutes. 0 needs no unit.
fn duration_ms(text: &[u8]) -> Option<u64> {
    if text == b"0" {
        return Some(0);
    }
    let (unit, digits) = text.split_last()?;
    let unit_ms = match unit {
        b'm' => 1,
        b's' | b'S' => 1000,
        b'M' => 60_000,
        b'h' | b'H' => 3_600_000,
        b'd' | b'D' => 86_400_000,
        _ => return None,
    };
    parse_i64(digits)?.checked_mul(unit_ms)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_has_rules_with_units() {
        let policy = CompactionPolicy::parse(b"MAX:1M:1h;twa:2d:0m:30s").unwrap();
        let rules: Vec<_> = policy
            .rules()
            .map(|rule| (rule.aggregator, rule.bucket_ms, rule.retention_ms, rule.alignment_ms))
            .collect();
        assert_eq!(rules, [("max", 60_000, 3_600_000, 0), ("twa", 172_800_000, 0, 30_000)]);
        assert_eq!(CompactionPolicy::parse(b"max:1M:1h:0;twa:2d:0:30s"), Some(policy));
        for wrong in [
            "max:0:1h",
            "max:0m:1h",
            "max:1:1h",
            "most:1M:1h",
            "max:1M",
            "max:-1M:1h",
            &"max:1M:1h;".repeat(17),
        ] {
            assert_eq!(CompactionPolicy::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
