//! The section Memory, and the same facts for MEMORY STATS.

use super::Facts;
use crate::base::Base;
use crate::dataset::Dataset;
use crate::host::{Host, ProcessStats};
use crate::node::Node;
use crate::replication::PrimaryConnection;
use shoal_protocol::trouble::{Trouble, TroubleKind};
use shoal_server_core::info::{Human, Hundredths, Lines, percent};
use shoal_server_core::{ClientKind, ClientType, Session, held_bytes};
use shoal_state_machine::Now;
use shoal_store::tier::Tier;

#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryUse {
    /// The figures of the system and the allocator.
    pub process: ProcessStats,
    /// The maximum of the used memory since the start.
    pub peak_bytes: u64,
    /// The used memory when the node started.
    pub startup_bytes: u64,
    /// All memory except keys and values.
    pub overhead_bytes: u64,
    /// Keys and values.
    pub dataset_bytes: u64,
    pub table_bytes: u64,
    pub backlog_bytes: u64,
    pub normal_client_bytes: u64,
    /// The part of it in values that replies share with keys or with each other.
    pub shared_reply_bytes: u64,
    /// The memory that is kept for slow replicas beyond the backlog.
    pub replica_client_bytes: u64,
    /// The memory that does not count for `maxmemory`.
    pub uncounted_bytes: u64,
    /// The data that waits to be written to the append-only file.
    pub aof_bytes: u64,
    /// The buffers of slot migrations from and to this node.
    pub export_bytes: u64,
    pub import_bytes: u64,
    pub script_bytes: u64,
    /// The code of function libraries.
    pub function_bytes: u64,
}

impl MemoryUse {
    /// The share of the dataset in the memory that was allocated since the start, in percent.
    pub(crate) fn dataset_percent(&self) -> f64 {
        let net = self.process.used_memory_bytes.saturating_sub(self.startup_bytes);
        if net == 0 { 0.0 } else { self.dataset_bytes as f64 * 100.0 / net as f64 }
    }
}

/// Measures the memory in use. `own` is the client whose command is running.
pub(crate) fn memory_use(node: &mut Node, host: &mut dyn Host, own: &Session) -> MemoryUse {
    let table_bytes = node.base.dataset().table_bytes();
    divide_memory(node, host.now(), host.process().stats(), table_bytes, own)
}

fn divide_memory(
    node: &mut Node,
    now: Now,
    process: ProcessStats,
    table_bytes: u64,
    own: &Session,
) -> MemoryUse {
    let (startup_bytes, peak_bytes) = node.cron.record_memory(now, process.used_memory_bytes);
    let base = &node.base;
    // Without replicas, the memory beyond the backlog is freed soon, so it does not count.
    let has_replicas = !node.replication.primary.replicas.online().is_empty() || base.stream().marks.are_on();
    // A value that the stream shares with its key belongs to the dataset.
    let stream_bytes = (base.stream().bytes().size_bytes() - base.stream().bytes().lent_bytes()) as u64;
    let replica_output_bytes = if has_replicas { base.replica_output_bytes().min(stream_bytes) } else { 0 };
    let mut found = MemoryUse {
        peak_bytes,
        startup_bytes,
        table_bytes,
        backlog_bytes: stream_bytes - replica_output_bytes,
        replica_client_bytes: replica_output_bytes,
        uncounted_bytes: node.housekeeping().bytes(base),
        aof_bytes: base.changes().aof.waiting_bytes(),
        export_bytes: node.cluster.migrations.exports.buffered_bytes(base),
        script_bytes: base.dataset().scripts.bytes() as u64,
        function_bytes: base.dataset().libraries.bytes() as u64,
        process,
        ..MemoryUse::default()
    };
    for session in base.core().clients.iter().map(|(_, session)| session).chain(std::iter::once(own)) {
        // The output for replicas is a part of the replication stream, and counts there.
        if ClientType::of(session) != ClientType::Replica {
            found.normal_client_bytes += held_bytes(session) as u64;
            found.shared_reply_bytes += session.output.shared_bytes() as u64;
        }
        if session.kind == ClientKind::Import {
            found.import_bytes += held_bytes(session) as u64;
        }
    }
    found.overhead_bytes = found.startup_bytes
        + found.table_bytes
        + found.backlog_bytes
        + found.normal_client_bytes
        + found.replica_client_bytes
        + found.aof_bytes
        + base.keys().accounted_bytes()
        + found.script_bytes
        + found.function_bytes;
    found.dataset_bytes = found.process.used_memory_bytes.saturating_sub(found.overhead_bytes);
    found
}

/// `part / whole` with two decimals, and the difference.
fn ratio(lines: &mut Lines, name: &str, part: u64, whole: u64) {
    let value = if whole == 0 { 0.0 } else { part as f64 / whole as f64 };
    let difference = part.wrapping_sub(whole).cast_signed();
    lines.0.push_str(name);
    lines.field("_ratio", Hundredths(value, ""));
    lines.0.push_str(name);
    lines.field("_bytes", difference);
}

pub(super) fn memory(facts: &mut Facts<'_>, lines: &mut Lines) {
    let process = facts.process().clone();
    let Facts { node, session, now, .. } = facts;
    let table_bytes = node.base.dataset_mut().recent_table_bytes(now.monotonic);
    let found = divide_memory(node, *now, process, table_bytes, session);
    let process = &found.process;
    let used = process.used_memory_bytes;
    lines.bytes("used_memory", used);
    lines.bytes("used_memory_rss", process.resident_bytes);
    lines.bytes("used_memory_peak", found.peak_bytes);
    lines.field("used_memory_peak_time", node.cron.peak_unix_s());
    lines.field("used_memory_peak_perc", percent(used, found.peak_bytes));
    lines.field("used_memory_overhead", found.overhead_bytes);
    lines.field("used_memory_startup", found.startup_bytes);
    lines.field("used_memory_dataset", found.dataset_bytes);
    lines.field("used_memory_dataset_perc", Hundredths(found.dataset_percent(), "%"));
    lines.field("allocator_allocated", used);
    lines.field("allocator_active", process.allocator_active_bytes);
    lines.field("allocator_resident", process.allocator_resident_bytes);
    lines.field("allocator_muzzy", process.allocator_muzzy_bytes);
    lines.bytes("total_system_memory", process.system_memory_bytes);
    lines.bytes("cgroup_memory_limit", process.cgroup_limit_bytes);
    write_scripts(node.base.dataset(), lines);
    write_limit(&node.base, lines);
    ratio(lines, "allocator_frag", process.allocator_active_bytes, used);
    ratio(lines, "allocator_rss", process.allocator_resident_bytes, process.allocator_active_bytes);
    ratio(lines, "rss_overhead", process.resident_bytes, process.allocator_resident_bytes);
    ratio(lines, "mem_fragmentation", process.resident_bytes, used);
    lines.field("mem_not_counted_for_evict", found.uncounted_bytes);
    lines.field("mem_replication_backlog", found.backlog_bytes);
    lines.field("mem_total_replication_buffers", found.backlog_bytes + found.replica_client_bytes);
    let kept_bytes = node.replication.connection().map_or(0, PrimaryConnection::kept_bytes);
    lines.field("mem_replica_full_sync_buffer", kept_bytes);
    lines.field("mem_replicas_repl_buffer", kept_bytes);
    lines.field("mem_clients_slaves", found.replica_client_bytes);
    lines.field("mem_clients_normal", found.normal_client_bytes);
    lines.field("mem_clients_normal_shared", found.shared_reply_bytes);
    lines.field(
        "mem_clients_normal_unshared",
        found.normal_client_bytes.saturating_sub(found.shared_reply_bytes),
    );
    lines.field("mem_cluster_links", process.cluster_link_bytes);
    lines.field("mem_cluster_slot_import", found.import_bytes);
    lines.field("mem_cluster_slot_export", found.export_bytes);
    lines.field("mem_cluster_slot_migration_output_buffer", found.export_bytes);
    lines.field("mem_cluster_slot_migration_input_buffer", found.import_bytes);
    let import_peak_bytes = node.base.stats().slot_import_peak_bytes.max(found.import_bytes);
    lines.field("mem_cluster_slot_migration_input_buffer_peak", import_peak_bytes);
    lines.field("mem_aof_buffer", found.aof_bytes);
    lines.field("mem_snapshot", node.base.keys().snapshot_memory().bytes());
    lines.field("mem_long_reads", node.base.keys().view_memory().bytes());
    lines.field("mem_sync_buffers", node.synchronisation_bytes());
    lines.field("mem_held_replies", node.replication.quorum.held_bytes());
    lines.field("mem_lazyfree_pending", node.base.keys().garbage_memory().bytes());
    let budget = node.base.budget();
    lines.field("mem_extra_budget", budget.limit_bytes().unwrap_or(0));
    lines.field("mem_extra_used", budget.used_bytes());
    lines.field(
        "mem_extra_on_disk",
        budget.spooled_bytes() + node.replication.primary.backlog.spool().file_bytes(),
    );
    lines.field("mem_allocator", &process.allocator);
    // Tables grow without a second table.
    lines.field("mem_overhead_db_hashtable_rehashing", 0);
    lines.field("active_defrag_running", node.defragmentation.state(now.monotonic).0);
    write_compression(&node.base, lines);
    write_disk_tier(&node.base, lines);
    lines.field("lazyfree_pending_objects", process.pending_objects);
    lines.field(
        "lazyfreed_objects",
        node.base.stats().lazily_freed_objects.saturating_sub(process.pending_objects),
    );
}

fn write_compression(base: &Base, lines: &mut Lines) {
    let balance = base.keys().compression_balance();
    let usage = balance.usage;
    lines.field("compression_enabled", u8::from(base.config().value_compression));
    lines.field("compressed_values", usage.values);
    lines.field("compressed_plain_bytes", usage.plain_bytes);
    lines.field("compression_saved_bytes", usage.saved_bytes());
    lines.field("compression_held_bytes", usage.held_bytes());
    lines.field("compression_waiting_bytes", balance.waiting_bytes);
    lines.field("compression_freeable_bytes", balance.freeable_bytes);
    lines.field("compression_open_bytes", usage.open_bytes);
    lines.field("compression_dictionaries", usage.dictionaries);
    lines.field("compression_dictionary_bytes", usage.dictionary_bytes);
    lines.field("compression_exemplars", usage.exemplars);
    lines.field("compression_running", u8::from(balance.is_running));
}

fn write_disk_tier(base: &Base, lines: &mut Lines) {
    let tier = base.keys().tier();
    let balance = base.keys().tier_balance().unwrap_or_default();
    let traffic = tier.map(Tier::traffic).unwrap_or_default();
    lines.field("disk_tier_state", balance.state.word());
    if let Some(error) = tier.and_then(Tier::error) {
        lines.field("disk_tier_error", Trouble::new(TroubleKind::Disk, error).text.as_str());
    }
    lines.field("disk_tier_size", base.config().disk_tier_size_bytes);
    lines.field("disk_tier_values", balance.values);
    lines.field("disk_tier_plain_bytes", balance.plain_bytes);
    lines.field("disk_tier_used_bytes", balance.record_bytes);
    lines.field("disk_tier_free_bytes", balance.free_bytes());
    lines.field("disk_tier_file_bytes", balance.file_bytes);
    lines.field("disk_tier_movable_bytes", balance.movable_bytes);
    lines.field("disk_tier_open_bytes", balance.open_bytes);
    lines.field("disk_tier_freeable_bytes", balance.freeable_bytes);
    lines.field("disk_tier_reads", traffic.reads);
    lines.field("disk_tier_blocking_reads", traffic.blocking_reads);
    lines.field("disk_tier_waits", base.stats().disk_tier_waits);
    lines.field("disk_tier_waiting_clients", base.cold_reads().len());
    lines.field("disk_tier_written_bytes", traffic.written_bytes);
    lines.field("disk_tier_copied_bytes", traffic.copied_bytes);
}

fn write_limit(base: &Base, lines: &mut Lines) {
    lines.bytes("maxmemory", base.config().maxmemory_bytes);
    lines.field("maxmemory_policy", base.config().maxmemory_policy.name());
    if let paused @ 1.. = shoal_search::upkeep::totals(base.keys()).paused {
        lines.field("search_indexes_without_memory", paused);
    }
}

/// Writes the memory of scripts and functions. The fields with `vm` are the memory of the interpreters.
fn write_scripts(dataset: &Dataset, lines: &mut Lines) {
    let cache = &dataset.scripts;
    let libraries = &dataset.libraries;
    let eval_bytes = cache.interpreter_bytes() as u64;
    let function_bytes = libraries.interpreter_bytes() as u64;
    lines.field("used_memory_lua", eval_bytes);
    lines.field("used_memory_vm_eval", eval_bytes);
    lines.field("used_memory_lua_human", Human(eval_bytes));
    lines.field("used_memory_scripts_eval", cache.bytes());
    lines.field("number_of_cached_scripts", cache.len());
    lines.field("number_of_functions", libraries.function_count());
    lines.field("number_of_libraries", libraries.iter().len());
    lines.field("used_memory_vm_functions", function_bytes);
    lines.bytes("used_memory_vm_total", eval_bytes + function_bytes);
    lines.field("used_memory_functions", libraries.bytes());
    lines.bytes("used_memory_scripts", (cache.bytes() + libraries.bytes()) as u64);
}
