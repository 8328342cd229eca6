//! The mode `--keystats`. It shows the memory and the lengths of all keys, in the tables of redis-cli 8.

use super::interrupt_flag;
use super::keys::{Found, Measure, ratio, sizes_of, types_of, usual_types};
use super::scan::{Scan, total_size};
use crate::session::Session;
use hdrhistogram::Histogram;
use shoal_protocol::quoting::quote;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::output::{self, out};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// The longest key names of each row in their table.
const NAME_LIMITS: [u64; 7] = [32, 256, 64 << 10, 1 << 20, 16 << 20, 128 << 20, u64::MAX];
const SIZE_DIGITS: u8 = 4;

struct Statistics {
    /// The figures of each type. Both lists have the same order.
    memory: Vec<Found>,
    lengths: Vec<Found>,
    /// The largest keys with their sizes and types.
    top: BTreeSet<(Reverse<u64>, Vec<u8>, usize)>,
    sizes: Histogram<u64>,
    names: [u64; NAME_LIMITS.len()],
    name_bytes: u64,
    longest_name: u64,
}

pub(super) fn run(session: &mut Session) -> Outcome {
    let interrupted = interrupt_flag();
    let total = total_size(session)?.max(0).unsigned_abs();
    let Ok(sizes) = Histogram::new(SIZE_DIGITS) else { fail!("Unable to create a histogram") };
    let memory = usual_types();
    let lengths = usual_types();
    let top = BTreeSet::new();
    let names = Default::default();
    let mut statistics = Statistics { memory, lengths, top, sizes, names, name_bytes: 0, longest_name: 0 };
    out!(
        "\n# Scanning the entire keyspace to find the biggest keys and distribution information.\n\
         # Use -i 0.1 to sleep 0.1 sec per 100 SCAN commands (not usually needed).\n\
         # Use --cursor <n> to start the scan at the cursor <n> (usually after a Ctrl-C).\n\
         # Use --top <n> to display <n> top key sizes (default is 10).\n\
         # Ctrl-C to stop the scan.\n\n"
    );
    let mut scan = Scan::default();
    while !interrupted.load(Ordering::Relaxed)
        && let Some(keys) = scan.next_keys(session)?
    {
        statistics.add(session, &keys)?;
        if output::is_output_terminal() && scan.rounds.is_multiple_of(100) {
            out!("{}\r", statistics.progress(total));
            output::flush();
        }
        scan.pause(session);
    }
    out!("{}\nKeys sampled: {}\n", statistics.progress(total), statistics.sizes.len());
    out!("Keys size:    {}\n\n", human(statistics.memory.iter().map(|found| found.total).sum()));
    statistics.print_largest(session.options.top_keys);
    if !statistics.sizes.is_empty() {
        statistics.print_distributions();
        statistics.print_types();
    }
    // A cursor is valid for one node only.
    if let Some(cursor) = scan.unfinished_cursor()
        && !session.options.cluster_mode
    {
        out!("\nScan interrupted:\nUse '--keystats --cursor {cursor}' to restart from the last cursor.\n");
    }
    Ok(())
}

impl Statistics {
    fn add(&mut self, session: &mut Session, keys: &[Vec<u8>]) -> Outcome {
        let types = types_of(session, keys, &mut self.lengths)?;
        self.memory.extend(self.lengths[self.memory.len()..].iter().cloned());
        let samples = session.options.memory_samples;
        let sizes = sizes_of(session, keys, &types, &self.lengths, Measure::Memory { samples })?;
        let lengths = sizes_of(session, keys, &types, &self.lengths, Measure::Elements)?;
        for ((key, kind), (size, length)) in keys.iter().zip(types).zip(sizes.into_iter().zip(lengths)) {
            // The key was deleted during the scan.
            let Some(kind) = kind else { continue };
            if size == 0 {
                continue;
            }
            self.memory[kind].add(key, size);
            self.lengths[kind].add(key, length);
            self.top.insert((Reverse(size), key.clone(), kind));
            if self.top.len() > session.options.top_keys {
                self.top.pop_last();
            }
            self.sizes.record(size).unwrap_or_else(|_| self.sizes.saturating_record(size));
            let name = key.len() as u64;
            self.names[NAME_LIMITS.partition_point(|limit| *limit < name)] += 1;
            self.name_bytes += name;
            self.longest_name = self.longest_name.max(name);
        }
        Ok(())
    }

    fn progress(&self, total: u64) -> String {
        format!("{:6.2}% keys scanned", 100.0 * ratio(self.sizes.len(), total).min(1.0))
    }

    fn print_largest(&self, top_keys: usize) {
        out!("--- Top {top_keys} key sizes ---\n");
        for (rank, (Reverse(size), key, kind)) in (1..).zip(&self.top) {
            out!("{rank:3} {:>8} {:<10} {}\n", human(*size), self.memory[*kind].name, quote(key));
        }
        out!("\n--- Top size per type ---\n");
        for found in &self.memory {
            if let Some(key) = &found.biggest_key {
                out!("{:<10} {key} is {}\n", found.name, human(found.biggest));
            }
        }
        out!("\n--- Top length and cardinality per type ---\n");
        for found in &self.lengths {
            if let Some(key) = &found.biggest_key {
                out!("{:<10} {key} has {}\n", found.name, length_text(found, found.biggest));
            }
        }
    }

    fn print_distributions(&self) {
        let count = self.sizes.len();
        let mut keys = 0;
        out!("\nKey size Percentile Total keys\n-------- ---------- -----------\n");
        for step in self.sizes.iter_quantiles(1).filter(|step| step.count_since_last_iteration() > 0) {
            keys += step.count_since_last_iteration();
            out!("{:>8} {:9.4}% {keys:11}\n", human(step.value_iterated_to()), 100.0 * ratio(keys, count));
        }
        let mean = human(self.sizes.mean() as u64);
        let deviation = human(self.sizes.stdev() as u64);
        out!("Note: 0.01% size precision, Mean: {mean}, StdDeviation: {deviation}\n");
        out!("\nKey name length Percentile Total keys\n--------------- ---------- -----------\n");
        keys = 0;
        for (limit, names) in NAME_LIMITS.into_iter().zip(self.names).filter(|(_, names)| *names > 0) {
            keys += names;
            out!(
                "{:>15} {:9.4}% {keys:11}\n",
                human(limit.min(self.longest_name)),
                100.0 * ratio(keys, count)
            );
        }
        out!("Total key length is {} ({} avg)\n", human(self.name_bytes), human(self.name_bytes / count));
    }

    fn print_types(&self) {
        out!("\nType        Total keys  Keys % Tot size Avg size  Total length/card Avg ln/card\n");
        out!("--------- ------------ ------- -------- -------- ------------------ -----------\n");
        for (memory, lengths) in self.memory.iter().zip(&self.lengths).filter(|(memory, _)| memory.count > 0)
        {
            let Found { name, count, total, .. } = memory;
            let (all, average) = match lengths.unit {
                "?" => ("-".to_owned(), "-".to_owned()),
                "bytes" => (human(lengths.total), human(lengths.total / count)),
                _ => (length_text(lengths, lengths.total), format!("{:.2}", ratio(lengths.total, *count))),
            };
            let share = 100.0 * ratio(*count, self.sizes.len());
            let size = human(*total);
            let mean = human(total / count);
            out!("{name:<10} {count:11} {share:6.2}% {size:>8} {mean:>8} {all:>18} {average:>11}\n");
        }
    }
}

fn length_text(found: &Found, length: u64) -> String {
    if found.unit == "bytes" { human(length) } else { format!("{length} {}", found.unit) }
}

fn human(bytes: u64) -> String {
    super::statistics::human_bytes(bytes.try_into().unwrap_or(i64::MAX))
}
