//! The section Keysizes: the number of keys for each type and each power of two of their size.

use super::{Facts, Lines};
use shoal_store::Type;
use shoal_store::database::Histogram;
use std::fmt::Write;

const COLLECTIONS: [(Type, &str); 4] =
    [(Type::List, "lists"), (Type::Set, "sets"), (Type::SortedSet, "zsets"), (Type::Hash, "hashes")];

pub(super) fn key_sizes(facts: &mut Facts<'_>, lines: &mut Lines) {
    for (index, database) in
        facts.node.keyspace().databases().enumerate().filter(|(_, keys)| !keys.is_empty())
    {
        let mut write = |histogram: &Histogram, (kind, name), unit| {
            if let Some(text) = classes(histogram, kind) {
                lines.field(&format!("db{index}_distrib_{name}_{unit}"), text);
            }
        };
        let tally = database.tally();
        write(tally.lengths(), (Type::String, "strings"), "sizes");
        COLLECTIONS.into_iter().for_each(|collection| write(tally.lengths(), collection, "items"));
        if let Some(memory) = tally.memory() {
            COLLECTIONS.into_iter().for_each(|collection| write(memory, collection, "sizes"));
        }
    }
}

/// A text such as `2=7,4K=1`. `None` if no key has the type.
fn classes(histogram: &Histogram, kind: Type) -> Option<String> {
    let mut text = String::new();
    for (lowest, count) in histogram.classes(kind) {
        let thousands = lowest.checked_ilog2().unwrap_or(0) / 10;
        let unit = ["", "K", "M", "G", "T", "P", "E"][thousands as usize];
        let _ = write!(text, "{}{unit}={count},", lowest >> (10 * thousands));
    }
    text.pop().map(|_| text)
}

#[cfg(test)]
mod tests {
    use crate::testing::Fixture;

    fn section(fixture: &mut Fixture) -> Vec<String> {
        fixture.text("INFO keysizes").lines().skip(1).map(str::to_owned).collect()
    }

    #[test]
    fn keys_are_counted_by_type_and_size() {
        let mut fixture = Fixture::new();
        for line in [
            "SET e ''",
            "SET n 123",
            "SET t ab",
            "SETRANGE l 5000 x",
            "SELECT 2",
            "RPUSH l a b c",
            "ARSET a 0 x",
        ] {
            fixture.run(line);
        }
        let lengths = ["db0_distrib_strings_sizes:0=1,2=2,4K=1", "db2_distrib_lists_items:2=1"];
        assert_eq!(section(&mut fixture), lengths);
        fixture.check("CONFIG SET key-memory-histograms yes", "+OK");
        assert_eq!(section(&mut fixture)[2], "db2_distrib_lists_sizes:32=1");
        fixture.run(&format!("LSET l 0 {}", "x".repeat(1100)));
        assert_eq!(section(&mut fixture)[2], "db2_distrib_lists_sizes:1K=1");
        fixture.check("CONFIG SET key-memory-histograms no", "+OK");
        assert_eq!(section(&mut fixture), lengths);
    }
}
