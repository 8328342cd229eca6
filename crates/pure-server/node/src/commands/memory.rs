//! MEMORY: shows how the server uses its memory.

use super::info::{MemoryUse, memory_use};
use crate::context::NodeContext;
use shoal_protocol::{Arguments, Outcome, Reply};
use std::fmt::Write as _;

fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

pub(super) fn stats(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let found = memory_use(context.node, context.host, context.session);
    let databases: Vec<(usize, usize)> = context
        .keys()
        .databases()
        .enumerate()
        .filter(|(_, database)| !database.is_empty())
        .map(|(index, database)| (index, database.table_bytes()))
        .collect();
    let key_count = context.keys().len() as u64;
    let mut reply = context.reply();
    reply.map(10 + databases.len() + 17);
    reply.field("peak.allocated").integer(found.peak_bytes.cast_signed());
    reply.field("total.allocated").integer(found.process.used_memory_bytes.cast_signed());
    reply.field("startup.allocated").integer(found.startup_bytes.cast_signed());
    reply.field("replication.backlog").integer(found.backlog_bytes.cast_signed());
    reply.field("clients.slaves").integer(found.replica_client_bytes.cast_signed());
    reply.field("clients.normal").integer(found.normal_client_bytes.cast_signed());
    reply.field("cluster.links").integer(found.process.cluster_link_bytes.cast_signed());
    reply.field("aof.buffer").integer(found.aof_bytes.cast_signed());
    reply.field("lua.caches").integer(found.script_bytes.cast_signed());
    reply.field("functions.caches").integer(found.function_bytes.cast_signed());
    for (index, table_bytes) in databases {
        reply.field(&format!("db.{index}")).map(3);
        reply.field("overhead.hashtable.main").integer(table_bytes as i64);
        // Expiry times and slots have no separate table.
        // The main table marks the keys that expire, and each slot has its own table.
        reply.field("overhead.hashtable.expires").integer(0);
        reply.field("overhead.hashtable.slot-to-keys").integer(0);
    }
    write_totals(&mut reply, &found, key_count);
    Ok(())
}

fn write_totals(reply: &mut Reply<'_>, found: &MemoryUse, key_count: u64) {
    let process = &found.process;
    let used = process.used_memory_bytes;
    let net = used.saturating_sub(found.startup_bytes);
    reply.field("overhead.total").integer(found.overhead_bytes.cast_signed());
    reply.field("keys.count").integer(key_count.cast_signed());
    reply.field("keys.bytes-per-key").integer(net.checked_div(key_count).unwrap_or(0).cast_signed());
    reply.field("dataset.bytes").integer(found.dataset_bytes.cast_signed());
    reply.field("dataset.percentage").double(found.dataset_percent());
    reply.field("peak.percentage").double(ratio(used, found.peak_bytes) * 100.0);
    reply.field("allocator.allocated").integer(used.cast_signed());
    reply.field("allocator.active").integer(process.allocator_active_bytes.cast_signed());
    reply.field("allocator.resident").integer(process.allocator_resident_bytes.cast_signed());
    for (ratio_name, bytes_name, part, whole) in [
        (
            "allocator-fragmentation.ratio",
            "allocator-fragmentation.bytes",
            process.allocator_active_bytes,
            used,
        ),
        (
            "allocator-rss.ratio",
            "allocator-rss.bytes",
            process.allocator_resident_bytes,
            process.allocator_active_bytes,
        ),
        (
            "rss-overhead.ratio",
            "rss-overhead.bytes",
            process.resident_bytes,
            process.allocator_resident_bytes,
        ),
        ("fragmentation", "fragmentation.bytes", process.resident_bytes, used),
    ] {
        reply.field(ratio_name).double(ratio(part, whole));
        reply.field(bytes_name).integer(part.cast_signed().wrapping_sub(whole.cast_signed()));
    }
}

/// With less memory in use, the ratios below have no meaning.
const DOCTOR_FROM_BYTES: u64 = 5 * 1024 * 1024;
/// The report mentions the peak above this ratio.
const PEAK_RATIO: f64 = 1.5;
/// The report mentions fragmentation above this ratio.
const FRAGMENTATION_RATIO: f64 = 1.4;
/// The report mentions client buffers above this average size.
const CLIENT_BYTES: u64 = 200 * 1024;

pub(super) fn doctor(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let found = memory_use(context.node, context.host, context.session);
    let client_count = context.node.base.core().clients.count().max(1) as u64;
    let text = diagnosis(&found, client_count);
    context.reply_text(&text)
}

fn diagnosis(found: &MemoryUse, client_count: u64) -> String {
    let used = found.process.used_memory_bytes;
    if used < DOCTOR_FROM_BYTES {
        return "This instance uses too little memory to say anything about it.\n".to_owned();
    }
    let mut text = String::new();
    let peak_ratio = ratio(found.peak_bytes, used);
    if peak_ratio > PEAK_RATIO {
        let _ = writeln!(
            text,
            "* Peak memory: {peak_ratio:.1} times the memory in use now was in use at some time. The allocator may keep \
             pages for it, so that the process seems larger than its data."
        );
    }
    let fragmentation = ratio(found.process.allocator_resident_bytes, used);
    if fragmentation > FRAGMENTATION_RATIO {
        let _ = writeln!(
            text,
            "* High fragmentation: the allocator holds {fragmentation:.1} times the memory that is in use. Values that \
             change their size often cause this; MEMORY PURGE may help."
        );
    }
    let process = ratio(found.process.resident_bytes, found.process.allocator_resident_bytes);
    if process > FRAGMENTATION_RATIO {
        let _ = writeln!(
            text,
            "* High overhead of the process: it occupies {process:.1} times the memory of its allocator."
        );
    }
    if found.normal_client_bytes / client_count > CLIENT_BYTES {
        text.push_str(
            "* Big client buffers: clients use more than 200 KiB each. CLIENT LIST shows which ones do not read their \
             replies or send large requests.\n",
        );
    }
    if text.is_empty() {
        return "No problems with memory were found.\n".to_owned();
    }
    format!("Something about the memory of this instance may need attention:\n\n{text}")
}

pub(super) fn malloc_stats(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let facts = context.host.process().stats();
    let text = format!(
        "allocated: {}\nactive: {}\nresident: {}\n",
        facts.used_memory_bytes, facts.allocator_active_bytes, facts.allocator_resident_bytes
    );
    context.reply_text(&text)
}

pub(super) fn purge(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.host.process().purge_memory();
    context.reply_ok()
}

pub(super) fn help(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "DOCTOR",
        "    What may be wrong with the use of memory.",
        "MALLOC-STATS",
        "    The figures of the allocator.",
        "PURGE",
        "    Ask the allocator to give unused memory back.",
        "STATS",
        "    What memory is used for.",
        "USAGE <key> [SAMPLES <count>]",
        "    About how much memory a key and its value take.",
    ]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Fixture;

    #[test]
    fn usage_of_keys() {
        let mut fixture = Fixture::new();
        fixture.run("SET key:000000000001 1");
        let shown = fixture.run("MEMORY USAGE key:000000000001 SAMPLES 0");
        let bytes: usize = shown.trim_start_matches(':').parse().unwrap();
        assert!((16 + 8..64).contains(&bytes), "{bytes} bytes for a key of 16 bytes and an integer");
        fixture.check_all(&[
            ("MEMORY USAGE nothing", "nil"),
            ("MEMORY USAGE k SAMPLES", "-ERR syntax error"),
            ("MEMORY USAGE k SAMPLES -1", "-ERR syntax error"),
            ("MEMORY USAGE k SAMPLES x", "-ERR value is not an integer or out of range"),
            ("MEMORY PURGE", "+OK"),
        ]);
        assert_eq!(fixture.host.purges, 1);
    }

    #[test]
    fn statistics() {
        let mut fixture = Fixture::new();
        fixture.run("HELLO 3");
        fixture.advance_ms(1000);
        fixture.run("DEBUG POPULATE 100");
        fixture.host.facts.used_memory_bytes += 1000;
        let text = fixture.run("MEMORY STATS");
        for part in [
            "\"total.allocated\": :2098152",
            "\"startup.allocated\": :2097152",
            "\"keys.count\": :100, \"keys.bytes-per-key\": :10",
            "\"db.0\": {\"overhead.hashtable.main\": :",
            "\"peak.percentage\": ,100,",
            "\"fragmentation.bytes\": :4193304}",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        fixture.run("HELLO 2");
        assert!(fixture.text("MEMORY MALLOC-STATS").starts_with("allocated: 2098152\n"));
        assert!(fixture.text("MEMORY DOCTOR").contains("too little memory"));
    }

    #[test]
    fn diagnoses() {
        let mut found = MemoryUse::default();
        found.process.used_memory_bytes = 10 << 20;
        found.process.allocator_resident_bytes = 11 << 20;
        found.process.resident_bytes = 12 << 20;
        found.peak_bytes = 10 << 20;
        assert_eq!(diagnosis(&found, 1), "No problems with memory were found.\n");
        found.peak_bytes = 20 << 20;
        found.process.allocator_resident_bytes = 20 << 20;
        found.process.resident_bytes = 40 << 20;
        found.normal_client_bytes = 1 << 20;
        assert_eq!(diagnosis(&found, 1).matches("\n* ").count(), 4);
    }
}
