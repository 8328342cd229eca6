//! The data file with all published figures. It has one row per line, and tabs between the columns.
//!
//! | column | content |
//! |---|---|
//! | `peer_figures`, `peers` | lists in the same order, separated by ` / `. `best of A, B` is one entry |
//! | `ratio` | Shoal's figure divided by that of the best peer. For CPU time in `threads` and `profiles`, it is the median of the ratios of single rounds |
//! | `limit` | `0.8 ×` is at most 0.8 times the best peer. `65.00` is at most this value. `65.00, 1 ×` is both. `0.1 × or 5.00` is one of both. A lower limit begins with `at least` |
//! | `verdict` | `kept`, `missed`, or `failed: ` with the reason why the row has no figures |
//! | `profile` | the cargo profile of the measured program |
//!
//! Figures stay texts, so rows that are not renewed keep their digits.

use crate::report::{OF_BEST_PEER, Row, figure_text};
use shoal_harness::{Outcome, process, workspace};
use std::process::Command;

pub const PATH: &str = "docs/benchmarks/results.tsv";
const HEADER: &str =
    "part\tfigure\tunit\tshoal\tpeer_figures\tpeers\tratio\tlimit\tverdict\tdate\tmachine\tprofile";
const LIST_SEPARATOR: &str = " / ";

/// A line of the data file.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub part: &'a str,
    pub figure: &'a str,
    pub unit: &'a str,
    pub ours: &'a str,
    theirs: &'a str,
    peers: &'a str,
    pub ratio: &'a str,
    pub date: &'a str,
    pub machine: &'a str,
    pub profile: &'a str,
}

impl<'a> Record<'a> {
    pub fn renamed(self, figure: &'a str) -> Self {
        Self { figure, ..self }
    }

    /// The name and the figure of each peer.
    pub fn peers(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let pairs = self.peers.split(LIST_SEPARATOR).zip(self.theirs.split(LIST_SEPARATOR));
        pairs.filter(|(_, figure)| !figure.is_empty())
    }

    /// The name and the figure of Shoal and of each peer.
    pub fn servers(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        std::iter::once(("Shoal", self.ours)).chain(self.peers())
    }
}

pub fn read() -> Outcome<String> {
    workspace::text(PATH)?.ok_or_else(|| format!("{PATH} is not text"))
}

pub fn parse(text: &str) -> Outcome<Vec<Record<'_>>> {
    let mut records = Vec::new();
    for (index, line) in text.lines().enumerate().skip(1) {
        let [part, figure, unit, ours, theirs, peers, ratio, _limit, _verdict, date, machine, profile] =
            line.split('\t').collect::<Vec<_>>()[..]
        else {
            return Err(format!(
                "{PATH}:{}: the line does not have the columns of the first line",
                index + 1
            ));
        };
        records.push(Record { part, figure, unit, ours, theirs, peers, ratio, date, machine, profile });
    }
    Ok(records)
}

/// The last three columns for a measurement of today on this machine.
pub fn origin(profile: &str) -> Outcome<String> {
    let day = process::output(Command::new("date").args(["-u", "+%Y-%m-%d"]))?;
    let cores = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let count = crate::server::core_count();
    let model = cores.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let model = model.trim_start_matches([' ', '\t', ':']);
    Ok(format!("{}\t{count} cores ({model})\t{profile}", day.trim()))
}

/// Returns the data file with new rows for one part. The parts are in the order of `order`.
pub fn replace(
    text: &str,
    order: &[&str],
    part: &str,
    rows: &[Row],
    peers: &[String],
    origin: &str,
) -> String {
    let line = |row: &Row| {
        let theirs: Vec<String> = row.theirs.0.iter().copied().map(figure_text).collect();
        let peers = if theirs.is_empty() && row.unit != OF_BEST_PEER { &[] } else { peers };
        let (theirs, peers) = (theirs.join(LIST_SEPARATOR), peers.join(LIST_SEPARATOR));
        let (ours, judgement) = (row.our_text(), row.judgement().join("\t"));
        [part, &row.name, row.unit, &ours, &theirs, &peers, &judgement, origin].join("\t")
    };
    let is_of = |line: &str, part: &str| line.split('\t').next() == Some(part);
    let others = text.lines().skip(1).filter(|line| !is_of(line, part)).map(str::to_owned);
    let mut lines: Vec<String> = others.chain(rows.iter().map(line)).collect();
    lines.sort_by_key(|line| order.iter().position(|part| is_of(line, part)));
    format!("{HEADER}\n{}\n", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::{Row, parse, replace};

    #[test]
    fn a_part_replaces_all_its_rows_and_no_others() {
        let put = |text: &str, part, names: &[&str], origin| {
            let row = |name: &&str| Row::against((*name).to_owned(), "s", 1.0, [4.0, 2.0], 0.8);
            let rows: Vec<Row> = names.iter().map(row).collect();
            replace(text, &["a", "ab"], part, &rows, &["V 9".to_owned(), "R 8".to_owned()], origin)
        };
        let text = put("", "ab", &["x"], "Monday\tbox\tdist");
        let text = put(&text, "a", &["x", "y"], "Monday\tbox\tdist");
        let text = put(&text, "a", &["z"], "Friday\tbox\trelease");
        let expected = [
            "a\tz\ts\t1.00\t4.00 / 2.00\tV 9 / R 8\t0.50\t0.8 ×\tkept\tFriday\tbox\trelease",
            "ab\tx\ts\t1.00\t4.00 / 2.00\tV 9 / R 8\t0.50\t0.8 ×\tkept\tMonday\tbox\tdist",
        ];
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), expected);
        assert_eq!(Vec::from_iter(parse(&text).unwrap()[0].peers()), [("V 9", "4.00"), ("R 8", "2.00")]);
        assert!(parse(&format!("{text}a\tb\n")).unwrap_err().contains("results.tsv:4:"));
    }
}
