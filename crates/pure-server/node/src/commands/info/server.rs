//! The sections Server, TLS, Clients, CPU, Hotkeys, Scripting Engines, Cluster and Keyspace.

use super::Facts;
use crate::base::{PauseKind, PauseReason};
use crate::cluster::Knowledge;
use crate::dataset::Dataset;
use crate::host::CertificateInfo;
use shoal_cluster::view::{IdentityFacts, NodeFacts};
use shoal_protocol::CommandId;
use shoal_protocol::modules::{FAMILIES, Family};
use shoal_protocol::trouble::TroubleKind;
use shoal_server_core::info::{Lines, Seconds, WaitingClients, cpu_info, list_value};
use shoal_state_machine::Rng;
use shoal_store::Database;

/// The number of expiring keys that are sampled to estimate the average time to live.
const EXPIRY_SAMPLES: usize = 32;

pub(super) fn server(facts: &mut Facts<'_>, lines: &mut Lines) {
    let remaining_ms = facts.node.shutdown.remaining_ms(facts.now);
    let core = facts.node.base.core();
    core.server_info(facts.now, core.mode_for(facts.session), remaining_ms, lines);
}

pub(super) fn clients(facts: &mut Facts<'_>, lines: &mut Lines) {
    let node = &facts.node;
    let (_, with_deadline) = node.replication.waits.count();
    let links =
        |node: &NodeFacts| usize::from(node.link_to.is_some()) + usize::from(node.link_from.is_some());
    let (keys, keys_until_gone) = node.base.observers().blocking.key_counts();
    let waiting = WaitingClients {
        cluster_connections: node.base.view().map_or(0, |view| view.nodes.iter().map(links).sum()),
        tracking_clients: node.base.observers().tracking.client_count(),
        blocked_elsewhere: node.spanning.as_ref().map_or(0, |spanning| spanning.blocked_clients()),
        with_deadline: with_deadline + node.base.observers().blocking.deadline_count(),
        keys,
        keys_until_gone,
        watched_keys: node.base.observers().watchers.key_count(),
    };
    node.base.core().client_info(facts.now, facts.session, &waiting, lines);
    let pause = node.base.pauses().reason();
    let reason = pause.map_or("none", |(reason, _)| match reason {
        PauseReason::ByClient => "client_pause",
        PauseReason::Shutdown => "shutdown_in_progress",
        PauseReason::Failover => "failover_in_progress",
    });
    lines.field("paused_reason", reason);
    let actions = node.base.pauses().kind().map(|kind| if kind == PauseKind::All { "all" } else { "write" });
    lines.field("paused_actions", actions.unwrap_or("none"));
    lines.field(
        "paused_timeout_milliseconds",
        pause.map_or(0, |(_, until)| until.ms_since(facts.now.monotonic)),
    );
    if !node.base.is_cluster() {
        sentinel_commands(facts, lines);
    }
}

/// Names the commands of a failover that this client could not use. A Sentinel cannot try them beforehand.
fn sentinel_commands(facts: &Facts<'_>, lines: &mut Lines) {
    const NEEDED: [(&str, CommandId); 4] = [
        ("slaveof", CommandId::Slaveof),
        ("config", CommandId::ConfigRewrite),
        ("client", CommandId::ClientKill),
        ("exec", CommandId::Exec),
    ];
    let core = facts.node.base.core();
    let user = core.users.user(facts.session.user);
    let refusal = |(name, id): (&str, CommandId)| {
        let mut renamed = core.config.file.renamed_commands.iter();
        let kind = if user.is_some_and(|user| !user.has_command(id.row())) {
            TroubleKind::Forbidden
        } else if renamed.any(|line| line.name.eq_ignore_ascii_case(name.as_bytes())) {
            TroubleKind::Renamed
        } else {
            return None;
        };
        Some(format!("{name}={}", kind.word()))
    };
    let refusals = Vec::from_iter(NEEDED.into_iter().filter_map(refusal));
    if !refusals.is_empty() {
        lines.field("sentinel_commands_refused", refusals.join(","));
    }
}

pub(super) fn cpu(facts: &mut Facts<'_>, lines: &mut Lines) {
    let process = facts.process();
    cpu_info(process.system_cpu_us, process.user_cpu_us, lines);
    lines.field("used_active_time_main_thread", Seconds(facts.node.base.core().stats.loop_us));
}

pub(super) fn hot_keys(facts: &mut Facts<'_>, lines: &mut Lines) {
    if let Some(hot_keys) = facts.node.base.hot_keys() {
        lines.field("hotkeys-tracking-active", u8::from(hot_keys.is_running()));
    }
}

pub(super) fn engines(facts: &mut Facts<'_>, lines: &mut Lines) {
    let Dataset { scripts, libraries, .. } = facts.node.base.dataset();
    let used_bytes = scripts.interpreter_bytes() + libraries.interpreter_bytes();
    let overhead_bytes = scripts.bytes() + libraries.bytes();
    lines.field("engines_count", 1);
    lines.field("engines_total_used_memory", used_bytes);
    lines.field("engines_total_memory_overhead", overhead_bytes);
    lines.field(
        "engine_0",
        format!("name=LUA,module=built-in,used_memory={used_bytes},memory_overhead={overhead_bytes}"),
    );
}

pub(super) fn modules(_: &mut Facts<'_>, lines: &mut Lines) {
    for Family { module, version, .. } in &FAMILIES {
        let text = format!("name={module},ver={version},api=1,filters=0,usedby=[],using=[],options=[]");
        lines.field("module", text.as_str());
    }
}

pub(super) fn search(facts: &mut Facts<'_>, lines: &mut Lines) {
    let totals = shoal_search::upkeep::totals(facts.node.keyspace());
    lines.field("search_number_of_indexes", totals.indexes);
    lines.field("search_number_of_active_indexes_indexing", totals.scanning);
    lines.field("search_number_of_paused_indexes", totals.paused);
    lines.field("search_number_of_linking_indexes", totals.linking);
    lines.field("search_total_num_docs_in_indexes", totals.documents);
    lines.field("search_used_memory_indexes", totals.size_bytes);
}

fn spans(facts: &Facts<'_>, lines: &mut Lines) {
    let stats = &facts.node.base.stats().coordinator;
    let spans = &facts.node.base.dataset().spans;
    lines.field("span_commits", stats.span_commits);
    lines.field("span_pipelines", stats.span_pipelines);
    lines.field("span_retries", stats.span_retries);
    lines.field("span_locked_slots", spans.locked().len());
    lines.field("span_prepared", spans.ledger().prepared().count());
    lines.field("span_decisions", spans.ledger().decided().count());
    let spanning = facts.node.spanning.as_ref();
    if let Some((prefix, commits)) = spanning.and_then(|spanning| spanning.best_prefix(facts.now.monotonic)) {
        lines.field("span_prefix", prefix.escape_ascii().to_string().as_str());
        lines.field("span_prefix_commits", commits);
    }
}

pub(super) fn cluster(facts: &mut Facts<'_>, lines: &mut Lines) {
    lines.field(
        "cluster_enabled",
        u8::from(facts.node.base.is_cluster() && !facts.session.identity.is_forwarding),
    );
    let config = facts.node.config();
    if !config.link_secrets().is_empty() {
        lines.field("cluster_secret_required", config.cluster_secret_required.name());
    }
    if let Some(peer) = facts.host.process().secret_mismatch() {
        lines.field("cluster_secret_mismatch", peer);
    }
    for (index, (address, trouble)) in facts.host.process().bus_errors().into_iter().enumerate() {
        lines.field(
            &format!("cluster_link_error{index}"),
            format!("address={},{trouble}", list_value(&address)),
        );
    }
    if let Some(forwarding) = &facts.node.cluster.forwarding {
        forwarding.info(&facts.node.base, lines);
    }
    if facts.node.base.is_cluster() {
        spans(facts, lines);
    }
    let view = facts.node.base.view().map(|view| &**view);
    if let Some(IdentityFacts { name, exclusion, twin, foreigner, .. }) = view.map(|view| &view.identity) {
        name.iter().for_each(|name| lines.field("cluster_name", name));
        exclusion.iter().chain(twin).take(1).for_each(|fault| lines.field("cluster_identity_fault", fault));
        foreigner.iter().for_each(|caller| lines.field("cluster_foreign_caller", caller));
    }
    if let Some(reason) = view.and_then(|view| view.failover_obstacle) {
        lines.field("cluster_failover_obstacle", reason);
    }
    if let Some(healing) = &facts.node.cluster.healing {
        let (state, detail) = healing.coordination.state(facts.now.monotonic, view);
        lines.field("cluster_goal_state", state.word());
        lines.field("cluster_goal_detail", detail);
        lines.field("cluster_goal_shards", healing.size(config).shards);
        lines.field("cluster_goal_replicas", healing.size(config).replicas);
        lines.field("cluster_goal_placed", u8::from(healing.coordination.is_placed()));
        let id = view.and_then(|view| view.my_facts()).map(|facts| facts.id);
        if let Some(unfitness) = id.and_then(|id| healing.coordination.unfitness(facts.now.monotonic, id)) {
            lines.field("cluster_unfit", format!("This node {unfitness}"));
        }
    }
    if let Some(shared) = &facts.node.cluster.shared {
        lines.field("shared_settings_informed", u8::from(shared.knowledge() == Knowledge::Informed));
        lines.field("shared_settings_bytes", shared.table().size_bytes());
        lines.field("shared_settings_digest", shared.digest());
    }
}

pub(super) fn keyspace(facts: &mut Facts<'_>, lines: &mut Lines) {
    let is_short = shoal_protocol::join::reads_short_databases(&facts.session.name);
    let Facts { node, now, .. } = facts;
    let mut rng = node.base.rng().fork();
    for (index, database) in node.keyspace().databases().enumerate() {
        if database.visible_len().0 == 0 {
            continue;
        }
        let timed_collections = database.timed_collections_len();
        let mut value = format!(
            "keys={},expires={},avg_ttl={},subexpiry={timed_collections}",
            database.visible_len().0,
            database.visible_len().1,
            average_ttl_ms(database, now.unix_ms(), &mut rng)
        );
        if !is_short {
            value += &format!(",keys_with_volatile_items={timed_collections}");
        }
        lines.field(&format!("db{index}"), value);
    }
}

fn average_ttl_ms(database: &Database, now_ms: u64, rng: &mut Rng) -> u64 {
    let samples = database.expiring_len().min(EXPIRY_SAMPLES);
    let sum: u64 = (0..samples)
        .filter_map(|_| database.random(rng, true))
        .filter_map(|entry| entry.expiry_ms())
        .map(|at| at.saturating_sub(now_ms))
        .fold(0, u64::saturating_add);
    sum / samples.max(1) as u64
}

pub(super) fn certificates(facts: &mut Facts<'_>, lines: &mut Lines) {
    for CertificateInfo { role, serial, expires_in_s } in facts.host.process().certificates() {
        let serial = serial.as_deref().unwrap_or("none");
        lines.0.push_str(&format!(
            "tls_{role}_cert_serial:{serial}\r\ntls_{role}_cert_expires_in_seconds:{expires_in_s}\r\n"
        ));
    }
}
