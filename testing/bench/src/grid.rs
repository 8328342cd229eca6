//! The CPU time of reads and writes of four types, in five sizes and four set-ups, with and without pipelines.
//!
//! Each combination is a *cell*. Its figure is the CPU time of all servers of a set-up for one operation. The
//! rounds of a cell alternate between Shoal and its peers, and its ratio is the median over the rounds. The
//! rows begin with the worst cell.

mod cells;
mod load;
pub mod passages;
mod setup;

use super::Size;
use super::report::{self, Row};
use super::server::KINDS;
use cells::{Cell, FAMILIES, Family, VALUE_BYTES};
use load::Load;
use setup::{Group, SETUPS, Setup};
use shoal_harness::Outcome;

/// More rounds would make the whole grid too slow to be run often.
const ROUNDS_MAX: usize = 5;

/// The servers of one program, and their clients.
struct Contestant {
    group: Group,
    load: Load,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut summaries = Vec::new();
    let mut rows = Vec::new();
    for setup in SETUPS {
        let of_setup = measure_setup(binary, setup, size)?;
        if !of_setup.is_empty() {
            summaries.extend(report::summary(setup.name(), &of_setup));
        }
        rows.extend(of_setup);
    }
    if rows.is_empty() {
        return Err("--cells names no cell of the grid".to_owned());
    }
    let ratio = |row: &Row| row.ratio().unwrap_or(f64::INFINITY);
    rows.sort_by(|one, other| ratio(other).total_cmp(&ratio(one)));
    summaries.extend(rows);
    Ok(summaries)
}

fn measure_setup(binary: &str, setup: Setup, size: Size) -> Outcome<Vec<Row>> {
    let mut contestants = Vec::new();
    for kind in KINDS {
        let group = Group::start(kind, binary, setup)?;
        let load = Load::connect(&group)?;
        contestants.push(Contestant { group, load });
    }
    let mut rows = Vec::new();
    for value_bytes in VALUE_BYTES {
        for family in &FAMILIES {
            rows.extend(measure_family(&mut contestants, setup, family, value_bytes, size)?);
        }
    }
    Ok(rows)
}

/// Measures the cells that share one dataset.
fn measure_family(
    contestants: &mut [Contestant],
    setup: Setup,
    family: &'static Family,
    value_bytes: usize,
    size: Size,
) -> Outcome<Vec<Row>> {
    let mut cells = family.cells(setup, value_bytes);
    let filling = cells[0];
    cells.retain(|cell| size.cells.iter().all(|text| cell.name().contains(text)));
    if cells.is_empty() {
        return Ok(Vec::new());
    }
    for Contestant { group, load } in contestants.iter_mut() {
        group.empty()?;
        group.primary.named(load.fill(&filling))?;
        group.finish_writes()?;
    }
    cells.iter().map(|cell| measure_cell(contestants, cell, size)).collect()
}

fn measure_cell(contestants: &mut [Contestant], cell: &Cell, size: Size) -> Outcome<Row> {
    let mut samples = <[Vec<f64>; 3]>::default();
    for _ in 0..size.rounds.min(ROUNDS_MAX) {
        for (Contestant { group, load }, samples) in contestants.iter_mut().zip(&mut samples) {
            let before = group.cpu()?;
            let operations = group.primary.named(load.run(cell, size.cell_round))?;
            if cell.is_write {
                group.finish_writes()?;
            }
            samples.push(group.cpu()?.saturating_sub(before).as_secs_f64() * 1e6 / operations as f64);
        }
    }
    let row = Row::of_rounds(cell.name(), "µs", samples, cell.limit());
    eprintln!("  {}: {} µs, {}", row.name, row.our_text(), row.judgement().join(" "));
    Ok(row)
}
