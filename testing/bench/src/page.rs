//! Makes the charts, and the generated passages of the documents, from the data file.
//!
//! A passage is between the lines `<!-- begin NAME -->` and `<!-- end NAME -->`. People write the rest of a document.

use crate::chart::{self, grouped};
use crate::queues::{LIBRARIES, SETUPS};
use crate::report::is_higher_better;
use crate::results::{self, Record};
use shoal_harness::{Outcome, workspace};

const PAGE: &str = "docs/benchmarks.md";
/// Gets the passage `headline` if it has the two lines.
const README: &str = "README.md";
/// Gets each of the passages `queues` and `pipelines` if it has the two lines.
const FORWARDING: &str = "docs/forwarding.md";
/// A figure that is at most this many percent worse than that of the best peer counts as noise.
const NOISE_PERCENT: f64 = 10.0;
/// The same for percentiles and maxima, which few requests decide.
const TAIL_NOISE_PERCENT: f64 = 25.0;

/// A chart of the rows of `part` whose names have this prefix and this suffix. The rest of a name is the title of a panel.
struct Chart {
    file: &'static str,
    title: &'static str,
    part: &'static str,
    prefix: &'static str,
    suffix: &'static str,
}

const CHARTS: [Chart; 5] = [
    Chart {
        file: "throughput.svg",
        title: "Throughput on one core (higher is better)",
        part: "headline",
        prefix: "",
        suffix: ": throughput",
    },
    Chart {
        file: "latency.svg",
        title: "p99 latency at full load (lower is better)",
        part: "headline",
        prefix: "",
        suffix: ": p99",
    },
    Chart {
        file: "memory.svg",
        title: "Resident memory (lower is better)",
        part: "headline",
        prefix: "",
        suffix: ": memory",
    },
    Chart {
        file: "elements.svg",
        title: "Memory per element (lower is better)",
        part: "elements",
        prefix: "resident, ",
        suffix: "",
    },
    Chart {
        file: "commands.svg",
        title: "CPU per pipelined request (lower is better)",
        part: "threads",
        prefix: "io-threads 1, -P 16, ",
        suffix: ": CPU of all threads",
    },
];

/// Stores the data file, and writes everything that is made from it.
pub fn write(data: &str) -> Outcome<()> {
    let store = |path: &str, text: &str| {
        std::fs::write(workspace::root().join(path), text).map_err(|error| format!("{path}: {error}"))
    };
    store(results::PATH, data)?;
    files(&results::parse(data)?)?.iter().try_for_each(|(path, text)| store(path, text))
}

/// The path and the content of each chart and document.
fn files(records: &[Record<'_>]) -> Outcome<Vec<(String, String)>> {
    let (mut files, mut images) = (Vec::new(), Vec::new());
    for Chart { file, title, part, prefix, suffix } in CHARTS {
        let panels: Vec<_> = of_part(records, part)
            .filter_map(|record| Some((record.figure.strip_prefix(prefix)?.strip_suffix(suffix)?, record)))
            .collect();
        if let Some((_, first)) = panels.first() {
            let subtitle = format!("{} Each panel has its own scale.", origin(first));
            files.push((format!("docs/benchmarks/{file}"), chart::draw(title, &subtitle, &panels)));
            images.push(format!("![{title}](benchmarks/{file})\n"));
        }
    }
    let mut page = workspace::text(PAGE)?.unwrap_or_default();
    for (name, passage) in [
        ("headline", &headline(records)),
        ("charts", &images.join("\n")),
        ("behind", &behind(records)),
        ("hostile", &table(&of_part(records, "hostile").collect::<Vec<_>>())),
    ] {
        page =
            fill(&page, name, passage).ok_or_else(|| format!("{PAGE} lacks the two lines around {name}"))?;
    }
    files.push((PAGE.to_owned(), page));
    let readme = workspace::text(README)?.unwrap_or_default();
    // Without a pipeline, the system's work decides, and the servers differ by less than the noise.
    let is_telling = |record: &Record<'_>| record.figure.contains("-P") || record.figure.ends_with("memory");
    let telling = Vec::from_iter(records.iter().copied().filter(is_telling));
    files.extend(fill(&readme, "headline", &headline(&telling)).map(|text| (README.to_owned(), text)));
    let mut text = workspace::text(FORWARDING)?.unwrap_or_default();
    let pipelines = table(&of_part(records, "pipelines").collect::<Vec<_>>());
    for (name, passage) in [("queues", queues(records)), ("pipelines", pipelines)] {
        text = fill(&text, name, &passage).unwrap_or(text);
    }
    files.push((FORWARDING.to_owned(), text));
    Ok(files)
}

fn of_part<'a>(records: &[Record<'a>], part: &str) -> impl Iterator<Item = Record<'a>> {
    records.iter().copied().filter(move |record| record.part == part)
}

fn fill(document: &str, name: &str, passage: &str) -> Option<String> {
    let (begin, end) = (format!("<!-- begin {name} -->"), format!("<!-- end {name} -->"));
    let (head, rest) = document.split_once(&begin)?;
    let (_, tail) = rest.split_once(&end)?;
    let passage = if passage.is_empty() { String::new() } else { format!("\n{passage}\n") };
    Some(format!("{head}{begin}\n{passage}{end}{tail}"))
}

fn origin(Record { date, machine, profile, .. }: &Record<'_>) -> String {
    format!("{date}, {machine}, profile {profile}.")
}

fn headline(records: &[Record<'_>]) -> String {
    let rows = of_part(records, "headline").filter_map(|record| match record.figure.rsplit_once(": ")? {
        (figure, "throughput" | "memory") => Some(record.renamed(figure)),
        (_, "p99") => Some(record.renamed(record.figure)),
        _ => None,
    });
    table(&rows.collect::<Vec<_>>())
}

/// A table with one column for each server. All rows are of one part.
fn table(rows: &[Record<'_>]) -> String {
    let Some(first) = rows.first() else { return String::new() };
    let names: Vec<&str> = first.servers().map(|(name, _)| name).collect();
    let mut text = format!("| figure | {} |\n|---|{}\n", names.join(" | "), "---:|".repeat(names.len()));
    for row in rows {
        let figures: Vec<String> = row.servers().map(|(_, figure)| grouped(figure)).collect();
        text.push_str(&format!("| {} ({}) | {} |\n", row.figure, row.unit, figures.join(" | ")));
    }
    format!("{text}\n{}\n", origin(first))
}

/// A table with one row for each library and unit, and one column for each setup.
fn queues(records: &[Record<'_>]) -> String {
    let Some(first) = of_part(records, "queues").next() else { return String::new() };
    let mut text = format!("| library | {} |\n|---|{}\n", SETUPS.join(" | "), "---:|".repeat(SETUPS.len()));
    for library in LIBRARIES {
        for (unit, title) in [("jobs/s", "jobs per second"), ("µs", "CPU of all servers per job (µs)")] {
            let figures: Vec<String> = of_part(records, "queues")
                .filter(|record| record.figure.starts_with(library) && record.unit == unit)
                .map(|record| grouped(&format!("{:.0}", record.ours.parse().unwrap_or(f64::NAN))))
                .collect();
            text.push_str(&format!("| {library}, {title} | {} |\n", figures.join(" | ")));
        }
    }
    format!("{text}\n{}\n", origin(&first))
}

fn behind(records: &[Record<'_>]) -> String {
    let count =
        |is_counted: fn(&Record<'_>) -> bool| records.iter().filter(|record| is_counted(record)).count();
    let (compared, behind) = (count(|record| record.best_peer().is_some()), count(is_behind));
    let limited = count(|record| !record.verdict.is_empty());
    let missed = count(|record| !["", "kept"].contains(&record.verdict));
    format!(
        "Of {compared} figures with a peer, {behind} are worse than the best peer's by more than the noise. That is \
         {NOISE_PERCENT} %, or {TAIL_NOISE_PERCENT} % for\npercentiles and maxima. Shoal misses {missed} of the \
         project's {limited} limits.\n"
    )
}

/// Judges the figures that the table shows. The column `ratio` can differ from them, because it may compare single rounds.
fn is_behind(record: &Record<'_>) -> bool {
    let theirs = record.best_peer().and_then(|(_, figure)| figure.parse::<f64>().ok());
    let (Ok(ours), Some(theirs)) = (record.ours.parse::<f64>(), theirs) else { return false };
    let ratio = ours / theirs;
    // `profiles` has no peer, and the number of writes only shows the size of a sample.
    if record.part == "profiles" || record.unit == "writes" {
        return false;
    }
    let is_tail = ["p99", "longest", "slowest"].iter().any(|word| record.figure.contains(word));
    let factor = 1.0 + if is_tail { TAIL_NOISE_PERCENT } else { NOISE_PERCENT } / 100.0;
    if is_higher_better(record.unit) { ratio * factor < 1.0 } else { ratio > factor }
}

#[cfg(test)]
mod tests {
    use super::{files, headline, is_behind};
    use crate::results::{parse, read};
    use shoal_harness::workspace;

    #[test]
    fn the_documents_and_charts_follow_the_data_file() {
        for (path, text) in files(&parse(&read().unwrap()).unwrap()).unwrap() {
            let is_current = workspace::text(&path) == Ok(Some(text));
            assert!(is_current, "{path} differs from the data file: run `cargo xtask bench --render`");
        }
    }

    #[test]
    fn the_shown_figures_and_their_kind_decide_what_is_behind() {
        let cases = [
            ("CPU", "µs", "1.10", false),
            ("CPU", "µs", "1.11", true),
            ("p99", "ms", "1.25", false),
            ("p99", "ms", "1.26", true),
            ("throughput", "requests/s", "0.91", false),
            ("throughput", "requests/s", "0.90", true),
            ("throughput", "requests/s", "2.00", false),
        ];
        for (figure, unit, ours, expected) in cases {
            let data = format!("\nspeed\t{figure}\t{unit}\t{ours}\t1\tR\t1.50\t\t\tday\tbox\trelease");
            assert_eq!(is_behind(&parse(&data).unwrap()[0]), expected, "{data}");
        }
    }

    #[test]
    fn the_headline_has_a_column_for_each_server() {
        let data = "\nheadline\tGET: throughput\trequests/s\t1002003\t999 / 4000\tV 9 / R 8\t\t\t\tday\tbox\trelease\
                    \nheadline\tGET: p99\tms\t1.00\t2.00 / 3.00\tV 9 / R 8\t\t\t\tday\tbox\trelease";
        let expected = "| figure | Shoal | V 9 | R 8 |\n|---|---:|---:|---:|\n\
                        | GET (requests/s) | 1,002,003 | 999 | 4,000 |\n\
                        | GET: p99 (ms) | 1.00 | 2.00 | 3.00 |\n\nday, box, profile release.\n";
        assert_eq!(headline(&parse(data).unwrap()), expected);
    }
}
