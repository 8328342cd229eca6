//! The directives of the built-in modules, in the form in which their commands use them.

use crate::choices::OnTimeout;
use crate::{Config, SeriesEncoding};
use shoal_protocol::module_defaults::{CompactionPolicy, FilterDefaults, SearchDefaults, SeriesDefaults};
use shoal_protocol::number::parse_f64;

/// The names that FT.CONFIG and `loadmodule` have for the directives of search.
pub const OLD_SEARCH_NAMES: [(&str, &str); 12] = [
    ("BM25STD_TANH_FACTOR", "search-bm25std-tanh-factor"),
    ("CURSOR_MAX_IDLE", "search-cursor-max-idle"),
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("DEFAULT_SCORER", "search-default-scorer"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("MAXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXPREFIXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MINPREFIX", "search-min-prefix"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("TIMEOUT", "search-timeout"),
    ("WORKERS", "search-workers"),
];

/// The rows of one query can take this fraction (1/4) of the memory limit.
const QUERY_SHARE: u64 = 4;

pub(crate) fn scorer_named(name: &str) -> Option<&'static str> {
    "BM25STD BM25STD.NORM BM25STD.TANH BM25 TFIDF TFIDF.DOCNORM DISMAX DOCSCORE HAMMING"
        .split(' ')
        .find(|known| known.eq_ignore_ascii_case(name))
}

impl Config {
    pub fn search_defaults(&self) -> SearchDefaults {
        let usual = SearchDefaults::default();
        let limits =
            [self.maxmemory_bytes, self.available_memory_bytes].into_iter().filter(|bytes| *bytes > 0);
        SearchDefaults {
            dialect: self.search_default_dialect as u8,
            min_prefix: self.search_min_prefix as usize,
            max_expansions: self.search_max_prefix_expansions as usize,
            max_search_results: usize::try_from(self.search_max_search_results).unwrap_or(usize::MAX),
            max_aggregate_results: usize::try_from(self.search_max_aggregate_results).unwrap_or(usize::MAX),
            timeout_ms: self.search_timeout_ms,
            allows_partial: self.search_on_timeout != OnTimeout::Fail,
            cursor_idle_ms: self.search_cursor_max_idle_ms,
            tanh_factor: self.search_bm25std_tanh_factor.into(),
            default_scorer: scorer_named(&self.search_default_scorer).unwrap_or(usual.default_scorer),
            memory_max_bytes: limits
                .map(|bytes| (bytes / QUERY_SHARE) as usize)
                .fold(usual.memory_max_bytes, usize::min),
        }
    }

    pub fn filter_defaults(&self) -> FilterDefaults {
        FilterDefaults {
            bloom_error_rate: parse_f64(self.bf_error_rate.as_bytes()).unwrap_or(0.01),
            bloom_capacity: self.bf_initial_size,
            bloom_expansion: self.bf_expansion_factor,
            cuckoo_capacity: self.cf_initial_size,
            cuckoo_bucket_size: self.cf_bucket_size,
            cuckoo_iterations_max: self.cf_max_iterations,
            cuckoo_expansion: self.cf_expansion_factor,
            cuckoo_expansions_max: self.cf_max_expansions,
        }
    }

    pub fn series_defaults(&self) -> SeriesDefaults {
        SeriesDefaults {
            retention_ms: self.ts_retention_policy_ms,
            chunk_bytes: self.ts_chunk_size_bytes / 8 * 8,
            duplicate_policy: self.ts_duplicate_policy.name(),
            is_compressed: self.ts_encoding == SeriesEncoding::Compressed,
            ignored_time_ms: self.ts_ignore_max_time_diff_ms,
            ignored_difference: parse_f64(self.ts_ignore_max_val_diff.as_bytes()).unwrap_or(0.0),
            compaction: CompactionPolicy::parse(self.ts_compaction_policy.as_bytes()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_has_the_same_defaults() {
        assert_eq!(Config::default().filter_defaults(), FilterDefaults::default());
        assert_eq!(Config::default().series_defaults(), SeriesDefaults::default());
        assert_eq!(Config::default().search_defaults(), SearchDefaults::default());
    }
}
