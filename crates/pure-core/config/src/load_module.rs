//! `loadmodule` lines. Shoal has some modules built in, so such a line only sets the directives that its
//! arguments mean.

use crate::OLD_SEARCH_NAMES;
use shoal_protocol::modules::FAMILIES;

/// The files of Valkey's modules for the same commands, and the module that only names Redis Stack.
const OTHER_LIBRARIES: [&str; 6] =
    ["json", "search", "valkey_bloom", "valkey_timeseries", "valkeylua", "rediscompat"];

/// The missing modules that Redis Stack and Valkey's bundle load by default, and their purposes.
/// Their commands, values and directives are still refused, so a deployment that uses one notices that.
const BUNDLED_LIBRARIES: [(&str, &str); 3] =
    [("redisgears", "triggers and JavaScript functions"), ("redisgraph", "graphs"), ("valkey_ldap", "LDAP")];

/// The beginnings of the directives that the modules of Valkey have for their tuning.
pub(crate) const VALKEY_PREFIXES: [&str; 4] = ["bf.", "json.", "search.", "ts."];

/// The arguments of the modules that have no value.
const FLAGS: [&str; 5] = ["CONCURRENT_WRITE_MODE", "NOGC", "NO_MEM_POOLS", "SAFEMODE", "--use-coordinator"];

/// The arguments of the modules, and their directives.
const ARGUMENTS: [(&str, &str); 11] = [
    ("ERROR_RATE", "bf-error-rate"),
    ("INITIAL_SIZE", "bf-initial-size"),
    ("CF_MAX_EXPANSIONS", "cf-max-expansions"),
    ("RETENTION_POLICY", "ts-retention-policy"),
    ("COMPACTION_POLICY", "ts-compaction-policy"),
    ("CHUNK_SIZE_BYTES", "ts-chunk-size-bytes"),
    ("DUPLICATE_POLICY", "ts-duplicate-policy"),
    ("ENCODING", "ts-encoding"),
    ("CHUNK_TYPE", "ts-encoding"),
    ("IGNORE_MAX_TIME_DIFF", "ts-ignore-max-time-diff"),
    ("IGNORE_MAX_VAL_DIFF", "ts-ignore-max-val-diff"),
];

/// Returns a warning if the whole line is ignored.
///
/// # Errors
/// The path is neither that of a built-in module, nor one of a stock configuration.
pub(crate) fn check_path(path: &[u8]) -> Result<Option<String>, String> {
    let path = String::from_utf8_lossy(path).to_lowercase();
    let file = path.rsplit('/').next().unwrap_or_default();
    let name = file.split(['.', '-']).next().unwrap_or_default();
    let name = name.strip_prefix("lib").unwrap_or(name);
    let libraries = FAMILIES.iter().map(|family| family.library);
    if libraries.clone().chain(OTHER_LIBRARIES).any(|known| known == name) {
        return Ok(None);
    }
    if let Some((_, purpose)) = BUNDLED_LIBRARIES.iter().find(|(known, _)| *known == name) {
        return Ok(Some(format!("loadmodule {file} has no effect. Shoal lacks this module for {purpose}.")));
    }
    let built_in = libraries.collect::<Vec<_>>().join(", ");
    Err(format!(
        "Shoal loads no modules, and has only these built in: {built_in}. Remove the loadmodule directive"
    ))
}

pub(crate) fn has_value(argument: &[u8]) -> bool {
    !FLAGS.iter().any(|flag| flag.as_bytes().eq_ignore_ascii_case(argument))
}

/// The directive for an argument. The name of a directive is accepted too.
pub(crate) fn directive_for(argument: &[u8]) -> Vec<u8> {
    let found = ARGUMENTS
        .iter()
        .chain(&OLD_SEARCH_NAMES)
        .find(|(name, _)| name.as_bytes().eq_ignore_ascii_case(argument));
    let own = argument.to_ascii_lowercase();
    let is_directive =
        ["bf-", "cf-", "search-", "ts-"].iter().any(|prefix| own.starts_with(prefix.as_bytes()));
    found.map_or(if is_directive { own } else { Vec::new() }, |(_, directive)| directive.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use crate::testing::NoFiles;
    use crate::{Config, Mode};

    #[test]
    fn lines_for_built_in_modules_set_their_directives() {
        let mut config = Config::default();
        let text = "loadmodule ./modules/redisjson/rejson.so\nloadmodule /usr/lib/valkey/libjson.so\n\
                    loadmodule /opt/redisbloom.so ERROR_RATE 0.5 cf-bucket-size 4\n\
                    loadmodule redistimeseries.Linux-x86_64.so duplicate_policy LAST OSS_GLOBAL_PASSWORD secret";
        config.load(text.as_bytes(), Mode::Server, &mut NoFiles).unwrap();
        let filters = config.filter_defaults();
        let series = config.series_defaults();
        assert_eq!((filters.bloom_error_rate, filters.cuckoo_bucket_size), (0.5, 4));
        assert_eq!(series.duplicate_policy, "last");
        assert_eq!(config.file.warnings, ["The argument OSS_GLOBAL_PASSWORD of loadmodule has no effect."]);
        config.load(b"search-fork-gc-run-interval 30", Mode::Server, &mut NoFiles).unwrap();
        assert!(config.file.warnings[1].starts_with("search-fork-gc-run-interval has no effect"));
        for wrong in ["loadmodule rejson.so/redisai.so", "loadmodule redisbloom.so ERROR_RATE 2"] {
            assert!(config.load(wrong.as_bytes(), Mode::Server, &mut NoFiles).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_lines_of_redis_stack_and_of_the_bundle_of_valkey_are_accepted() {
        let text = "loadmodule /opt/redis-stack/lib/rediscompat.so\n\
                    loadmodule /opt/redis-stack/lib/redisearch.so NOGC MAXSEARCHRESULTS 10000\n\
                    loadmodule /opt/redis-stack/lib/redisgears.so v8-plugin-path /opt/plugin.so\n\
                    loadmodule /usr/lib/valkey/libvalkey_ldap.so\n\
                    search.reader-threads 8\nrdbcompression lz4";
        let mut config = Config::default();
        config.load(text.as_bytes(), Mode::Server, &mut NoFiles).unwrap();
        assert_eq!(config.search_defaults().max_search_results, 10_000);
        assert!(config.rdbcompression);
        let subjects = ["NOGC", "redisgears.so", "LDAP", "search.reader-threads", "lz4"];
        assert_eq!(config.file.warnings.len(), subjects.len());
        assert!(config.file.warnings.iter().zip(subjects).all(|(text, subject)| text.contains(subject)));
        assert!(config.load(b"ldap.servers ldap://a", Mode::Server, &mut NoFiles).is_err());
    }
}
