//! Finds the FLUSHALL and FLUSHDB commands of a backup. In a cluster, one mistake is a command on each shard.

use crate::catalog::{Catalog, Flush};

/// Two timelines of one shard can both have a command, with times that differ by less than this.
const ECHO_MS: u64 = 1000;
/// The same command on a further shard continues a series within this time.
/// An operator may type one after another.
const SERIES_MS: u64 = 60_000;

/// One command on one or more shards.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Series {
    /// The command on the first shard.
    pub first: Flush,
    /// The time of the command on the last shard.
    last_ms: u64,
    /// The addresses of the primaries, as of their snapshots.
    pub primaries: Vec<String>,
}

/// Returns the flushes, the oldest first.
pub(crate) fn of(catalog: &Catalog) -> Vec<Series> {
    let timelines = catalog
        .timelines
        .values()
        .filter(|timeline| timeline.owned.iter().any(|dated| !dated.slots.is_empty()));
    join(
        timelines
            .flat_map(|timeline| timeline.flushes.iter().map(|flush| (flush, timeline.address.as_str())))
            .collect(),
    )
}

/// Returns the last flush that a restore of this time repeats, if it is recent.
/// The user has probably chosen a wrong time.
pub(crate) fn shortly_before(catalog: &Catalog, time_ms: u64, recent_ms: u64) -> Option<Flush> {
    let last = of(catalog).into_iter().rfind(|series| series.first.time_ms < time_ms)?;
    (time_ms.saturating_sub(last.last_ms) <= recent_ms).then_some(last.first)
}

fn join(mut flushes: Vec<(&Flush, &str)>) -> Vec<Series> {
    flushes.sort_unstable();
    let mut all: Vec<Series> = Vec::new();
    for (flush, primary) in flushes {
        match all.last_mut().filter(|series| series.includes(flush, primary)) {
            Some(series) => series.add(flush, primary),
            None => all.push(Series::new(flush, primary)),
        }
    }
    all
}

impl Series {
    fn new(flush: &Flush, primary: &str) -> Self {
        Self { first: flush.clone(), last_ms: flush.time_ms, primaries: vec![primary.to_owned()] }
    }

    fn includes(&self, flush: &Flush, primary: &str) -> bool {
        let limit_ms = if self.has(primary) { ECHO_MS } else { SERIES_MS };
        flush.command == self.first.command && flush.time_ms - self.last_ms < limit_ms
    }

    fn add(&mut self, flush: &Flush, primary: &str) {
        if !self.has(primary) {
            self.primaries.push(primary.to_owned());
            self.last_ms = flush.time_ms;
        }
    }

    fn has(&self, primary: &str) -> bool {
        self.primaries.iter().any(|other| other == primary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Dated, Timeline};
    use shoal_protocol::SlotRanges;

    /// The shards are named `0`, `1` and so on. Each has a FLUSHALL at its times.
    fn catalog(shards: &[&[u64]]) -> Catalog {
        let timeline = |(index, times_ms): (u64, &&[u64])| Timeline {
            address: index.to_string(),
            owned: vec![Dated {
                time_ms: 0,
                slots: SlotRanges::parse(index.to_string().as_bytes()).unwrap(),
            }],
            flushes: times_ms.iter().map(|&time_ms| Flush { time_ms, command: "FLUSHALL".into() }).collect(),
            ..Timeline::default()
        };
        Catalog { timelines: (0..).zip((0..).zip(shards).map(timeline)).collect(), ..Catalog::default() }
    }

    fn found(shards: &[&[u64]]) -> Vec<String> {
        let text = |series: &Series| format!("{} on {}", series.first.time_ms, series.primaries.join(" "));
        of(&catalog(shards)).iter().map(text).collect()
    }

    #[test]
    fn commands_on_one_shard_after_another_are_one_flush() {
        assert_eq!(found(&[&[20_000], &[1000], &[70_000]]), ["1000 on 1 0 2"]);
        assert_eq!(found(&[&[1000], &[61_000]]), ["1000 on 0", "61000 on 1"]);
    }

    #[test]
    fn a_second_command_on_a_shard_is_another_flush() {
        assert_eq!(found(&[&[1000, 1900, 5000], &[1100, 5100]]), ["1000 on 0 1", "5000 on 0 1"]);
    }

    #[test]
    fn a_time_soon_after_a_flush_is_suspicious() {
        let catalog = catalog(&[&[1000], &[4000]]);
        let suspect = |time_ms| shortly_before(&catalog, time_ms, 600_000).map(|flush| flush.time_ms);
        assert_eq!([1000, 1100, 604_000, 604_100].map(suspect), [None, Some(1000), Some(1000), None]);
    }
}
