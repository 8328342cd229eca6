//! The tables of the manual that summarise the cells.

use super::cells::{VALUE_BYTES, size_name};
use super::setup::SETUPS;
use crate::median;
use crate::results::Record;
use std::collections::BTreeMap;

/// The ratio of a cell, with the parts of its name.
struct Measured<'a> {
    command: &'a str,
    size: &'a str,
    setup: &'a str,
    ratio: f64,
}

/// One row for each size and one column for each set-up, with the median ratio of their cells.
pub fn medians(records: &[Record<'_>]) -> String {
    let setups = SETUPS.map(super::Setup::name);
    let mut text = format!("| value | {} |\n|---|{}\n", setups.join(" | "), "---:|".repeat(setups.len()));
    for size in VALUE_BYTES.map(size_name) {
        let figures = setups.map(|setup| {
            let chosen = cells(records).filter(|cell| cell.size == size && cell.setup == setup);
            format!("{:.2}", median(chosen.map(|cell| cell.ratio).collect()))
        });
        text.push_str(&format!("| {size} | {} |\n", figures.join(" | ")));
    }
    text
}

/// One row for each command and size with a ratio above 1, the worst first.
pub fn cells_behind(records: &[Record<'_>]) -> String {
    let mut ratios: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    for cell in cells(records) {
        ratios.entry((cell.command, cell.size)).or_default().push(cell.ratio);
    }
    let mut rows = Vec::new();
    for ((command, size), ratios) in ratios {
        let behind = ratios.iter().filter(|ratio| **ratio > 1.0).count();
        let highest = ratios.iter().copied().fold(0.0, f64::max);
        if behind > 0 {
            let row = format!("| `{command}` of {size} | {behind} of {} | {highest:.2} |\n", ratios.len());
            rows.push((highest, row));
        }
    }
    rows.sort_by(|(one, _), (other, _)| other.total_cmp(one));
    let head = "| operation | cases above 1 | highest ratio |\n|---|---:|---:|\n".to_owned();
    rows.into_iter().fold(head, |text, (_, row)| text + &row)
}

/// Leaves out the summaries, which have no ratio.
fn cells<'a>(records: &[Record<'a>]) -> impl Iterator<Item = Measured<'a>> {
    records.iter().filter_map(|record| {
        let ratio = record.ratio.parse().ok()?;
        let mut parts = record.figure.split(", ");
        let (command, size) = parts.next()?.split_once(" of ")?;
        Some(Measured { command, size, setup: parts.next()?, ratio })
    })
}

#[cfg(test)]
mod tests {
    use super::cells_behind;
    use crate::results::parse;

    #[test]
    fn only_operations_with_a_ratio_above_one_are_behind() {
        let rows = [
            ("alone: highest ratio (SET of 1 MB, alone, -P 2)", ""),
            ("GET of 1 MB, alone, no pipeline", "1.04"),
            ("GET of 1 MB, with TLS, -P 2", "0.80"),
            ("GET of 1 KB, alone, -P 16", "1.00"),
            ("SET of 1 MB, alone, -P 2", "1.20"),
        ];
        let data = rows.map(|(name, ratio)| format!("\ngrid\t{name}\tµs\t1\t\t\t{ratio}\t\t\t\t\t")).concat();
        let text = cells_behind(&parse(&data).unwrap());
        let expected = ["| `SET` of 1 MB | 1 of 1 | 1.20 |", "| `GET` of 1 MB | 1 of 2 | 1.04 |"];
        assert_eq!(Vec::from_iter(text.lines().skip(2)), expected);
    }
}
