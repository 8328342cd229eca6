//! CLUSTER: commands that change state go to the cluster state machine. Commands that only read use the view.

use crate::base::Cause;
use crate::cluster::client_network;
use crate::context::NodeContext;
use crate::host::BusTraffic;
use crate::node::Parts;
use shoal_cluster::command::{NodeName, SetSlotAction};
use shoal_cluster::coordination::Coordination;
use shoal_cluster::view::NodeFacts;
use shoal_cluster::{
    ClientNetwork, ClusterCommand, ClusterView, CommandReply, EndpointKind, FailoverKind, NodeFlags, NodeId,
    ResetKind, SlotSet, command,
};
use shoal_coordinator::endpoint;
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors};
use shoal_replication::Permit;
use shoal_state_machine::record_situation;
use shoal_store::commands::{ServedSlots, cluster_scan};
use shoal_store::table::Item;
use std::sync::Arc;

/// Requests a view with exact times and counts from the cluster state machine.
fn fresh_view(context: &mut NodeContext<'_>) -> Result<Arc<ClusterView>, ErrorReply> {
    context.view()?;
    // An old view is better than none.
    let _ = context.run_cluster_command(ClusterCommand::Refresh);
    context.view()
}

fn run(context: &mut NodeContext<'_>, command: ClusterCommand) -> Outcome {
    context.view()?;
    match context.run_cluster_command(command) {
        Ok(CommandReply::Ok) => context.reply().ok(),
        Ok(CommandReply::Text(text)) => context.reply().simple(&text),
        Err(text) => return Err(text.into()),
    }
    Ok(())
}

pub(super) fn parse_slot(word: &[u8]) -> Result<u16, ErrorReply> {
    parse_i64(word)
        .and_then(|slot| u16::try_from(slot).ok())
        .filter(|&slot| slot < SLOT_COUNT)
        .ok_or(ErrorReply::new(command::INVALID_SLOT))
}

fn node_name(word: &[u8]) -> NodeName {
    Arc::from(word)
}

/// Parses pairs of first and last slots. No slot may occur twice.
pub(super) fn distinct_slots(
    context: &NodeContext<'_>,
    arguments: &mut Arguments<'_>,
) -> Result<SlotSet, ErrorReply> {
    let mut set = SlotSet::empty();
    match slot_ranges(context, arguments)?.into_iter().find(|&slot| !set.insert(slot)) {
        Some(slot) => Err(format!("ERR Slot {slot} specified multiple times").into()),
        None => Ok(set),
    }
}

fn slot_list(arguments: &mut Arguments<'_>) -> Result<Vec<u16>, ErrorReply> {
    arguments.rest().map(parse_slot).collect()
}

/// Parses pairs of first and last slots. Returns all slots between them.
fn slot_ranges(context: &NodeContext<'_>, arguments: &mut Arguments<'_>) -> Result<Vec<u16>, ErrorReply> {
    if !arguments.remaining().is_multiple_of(2) {
        return Err(errors::wrong_arity(context.command.name));
    }
    let mut slots = Vec::new();
    while let (Some(first), Some(last)) = (arguments.take_optional(), arguments.take_optional()) {
        let first = parse_slot(first)?;
        let last = parse_slot(last)?;
        if first > last {
            return Err(command::range_error(first, last).into());
        }
        slots.extend(first..=last);
        // This number of slots already shows that one slot is named twice.
        if slots.len() > 2 * usize::from(SLOT_COUNT) {
            break;
        }
    }
    Ok(slots)
}

pub(super) fn add_slots(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slots = slot_list(&mut arguments)?;
    run(context, ClusterCommand::AddSlots { slots })
}

pub(super) fn add_slots_range(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slots = slot_ranges(context, &mut arguments)?;
    run(context, ClusterCommand::AddSlots { slots })
}

pub(super) fn delete_slots(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slots = slot_list(&mut arguments)?;
    run(context, ClusterCommand::DeleteSlots { slots })
}

pub(super) fn delete_slots_range(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slots = slot_ranges(context, &mut arguments)?;
    run(context, ClusterCommand::DeleteSlots { slots })
}

pub(super) fn flush_slots(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let database_is_empty = context.keys().is_empty();
    run(context, ClusterCommand::FlushSlots { database_is_empty })
}

pub(super) fn set_slot(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slot = parse_slot(arguments.take()?)?;
    let word = arguments.take()?;
    let is = |known: &str| word.eq_ignore_ascii_case(known.as_bytes());
    let is_timeout = |word: &[u8]| word.eq_ignore_ascii_case(b"timeout");
    let has_name = arguments.peek().is_some_and(|next| !is("stable") || !is_timeout(next));
    let name = has_name.then(|| arguments.take().map(node_name)).transpose()?;
    let action = match name {
        Some(name) if is("migrating") => SetSlotAction::Migrating(name),
        Some(name) if is("importing") => SetSlotAction::Importing(name),
        Some(name) if is("node") => SetSlotAction::Node(name),
        None if is("stable") => SetSlotAction::Stable,
        _ => return Err(ErrorReply::new(command::INVALID_SETSLOT)),
    };
    // Valkey limits its wait for the replicas with this time. Shoal does not send SETSLOT to them.
    while arguments.take_keyword("timeout") {
        let word = arguments.take_optional().ok_or(ErrorReply::new("ERR Missing timeout value"))?;
        if parse_i64(word).ok_or(ErrorReply::new("ERR timeout is not an integer or out of range"))? < 0 {
            return Err(ErrorReply::new("ERR timeout is negative"));
        }
    }
    let opens_slot = matches!(action, SetSlotAction::Migrating(_) | SetSlotAction::Importing(_));
    if opens_slot && context.node.base.dataset().destination.is_closed() {
        return Err(ErrorReply::new(
            "ERR The slots of a copy's destination can only move whole. Use shoal cli --cluster reshard, or CLUSTER MIGRATESLOTS",
        ));
    }
    if matches!(action, SetSlotAction::Node(_) | SetSlotAction::Stable) {
        context.node.cluster.fences.raise(slot, context.node.base.core().next_client_id());
    }
    let keys_in_slot = context.keys().slot_len(slot) as u64;
    let begins_migration =
        matches!(action, SetSlotAction::Migrating(_)) && !context.view()?.migrating.contains_key(&slot);
    run(context, ClusterCommand::SetSlot { slot, action, keys_in_slot })?;
    if begins_migration {
        context.node.cluster.router.stray_copies.record_opened(slot);
    }
    Ok(())
}

pub(super) fn bump_epoch(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    run(context, ClusterCommand::BumpEpoch)
}

pub(super) fn save_config(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    run(context, ClusterCommand::SaveConfig)
}

pub(super) fn set_config_epoch(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let epoch = arguments.take_i64()?;
    run(context, ClusterCommand::SetConfigEpoch { epoch })
}

pub(super) fn meet(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let host = String::from_utf8_lossy(arguments.take()?).into_owned();
    let port_word = arguments.take()?;
    let invalid = |what: &str, word: &[u8]| {
        ErrorReply::with_words("ERR Invalid {} specified: {}", &[what.as_bytes(), word])
    };
    let port = parse_i64(port_word).ok_or_else(|| invalid("base port", port_word))?;
    let bus_port = match arguments.take_optional() {
        None => None,
        Some(word) => Some(parse_i64(word).ok_or_else(|| invalid("bus port", word))?),
    };
    arguments.finish()?;
    let local = context.session.identity.local_address.parse::<std::net::SocketAddr>();
    let reached_at = local.map(|local| local.ip().to_string()).unwrap_or_default().into();
    run(context, ClusterCommand::Meet { host: host.into(), port, bus_port, reached_at })
}

pub(super) fn forget(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let node = node_name(arguments.take()?);
    let is_member = |view: &ClusterView| {
        view.node_by_name(&node).zip(view.my_facts()).is_some_and(|(other, me)| other.shard_id == me.shard_id)
    };
    let gives_up_member = context.node.replication.quorum.lacks_majority() && is_member(&*context.view()?);
    run(context, ClusterCommand::Forget { node })?;
    // A primary that still lacks its majority may only be cut off.
    // A higher epoch would take the slots from its successor.
    let continues =
        gives_up_member && context.node.replication.quorum.hears_most_remaining_members(&context.node.base);
    record_situation("a primary forgets a member, and still lacks its majority", || {
        gives_up_member && !continues
    });
    if continues {
        // The reply is written. A change that cannot be saved is logged.
        _ = context.run_cluster_command(ClusterCommand::OutrankLostMembers);
    }
    Ok(())
}

pub(super) fn replicate(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let node = node_name(arguments.take()?);
    if !arguments.is_empty() {
        if !node.eq_ignore_ascii_case(b"no") || !arguments.take_keyword("one") || !arguments.is_empty() {
            return Err(errors::wrong_arity(context.command.name));
        }
        context.node.cluster.allow_leaving(Permit::given_up("CLUSTER REPLICATE NO ONE"));
        return run(context, ClusterCommand::LeaveShard);
    }
    let database_is_empty = context.keys().is_empty();
    let chosen = NodeId::parse(&node);
    run(context, ClusterCommand::Replicate { node, database_is_empty })?;
    chosen.into_iter().for_each(|node| context.node.replication.record_choice_of_user(node));
    Ok(())
}

pub(super) fn failover(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let kind = if arguments.is_empty() {
        FailoverKind::Coordinated
    } else if arguments.take_keyword("force") {
        FailoverKind::Force
    } else if arguments.take_keyword("takeover") {
        FailoverKind::Takeover
    } else {
        return Err(errors::SYNTAX);
    };
    arguments.finish()?;
    if kind != FailoverKind::Takeover {
        return run(context, ClusterCommand::Failover { kind });
    }
    // The cluster may have promoted this node already, while its shard cannot elect it.
    if context.node.replication.quorum.lacks_majority() {
        run(context, ClusterCommand::OutrankLostMembers)?;
    } else {
        run(context, ClusterCommand::Failover { kind })?;
    }
    let Parts { below, replication, cluster, .. } = &mut context.parts();
    replication.quorum.force(below.now.monotonic);
    cluster.trust_claims(below, replication);
    Ok(())
}

pub(super) fn reset(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let kind = if arguments.take_keyword("hard") {
        ResetKind::Hard
    } else if arguments.is_empty() || arguments.take_keyword("soft") {
        ResetKind::Soft
    } else {
        return Err(errors::SYNTAX);
    };
    arguments.finish()?;
    let database_is_empty = context.keys().is_empty();
    context.node.cluster.allow_leaving(Permit::given_up("CLUSTER RESET"));
    run(context, ClusterCommand::Reset { kind, database_is_empty })?;
    for database in context.keys().indexed().to_vec() {
        let own = Some((context.handle, &mut *context.session));
        context
            .node
            .base
            .change(context.now, Cause::Server, own, |keys| shoal_search::upkeep::forget(keys, database));
    }
    let Parts { below, cluster, .. } = &mut context.parts();
    cluster
        .healing
        .as_mut()
        .and_then(|healing| healing.turn(below, Default::default(), None, Coordination::reset));
    context.node.replication.quorum.start_again(context.now.monotonic);
    Ok(())
}

pub(super) fn my_id(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let view = context.view()?;
    let id = view.my_facts().map(|node| node.id).ok_or(errors::CLUSTER_DOWN)?;
    context.reply().bulk(id.as_bytes());
    Ok(())
}

pub(super) fn my_shard_id(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let view = context.view()?;
    let id = view.my_facts().map(|node| node.shard_id).ok_or(errors::CLUSTER_DOWN)?;
    context.reply().bulk(id.as_bytes());
    Ok(())
}

pub(super) fn nodes(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let text = fresh_view(context)?.nodes_text(client_network(context.session));
    context.reply_text(&text)
}

pub(super) fn info(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let mut text = fresh_view(context)?.info_text(context.now.monotonic);
    let BusTraffic { sent, received } = context.host.cluster_bus().traffic();
    let kinds = [
        ("", sent.all, received.all),
        ("pubsub_", sent.pubsub, received.pubsub),
        ("module_", sent.module, received.module),
    ];
    for (kind, sent, received) in kinds {
        text += &format!(
            "cluster_stats_{kind}bytes_sent:{sent}\r\ncluster_stats_{kind}bytes_received:{received}\r\n"
        );
    }
    let migrations = &context.node.cluster.migrations;
    let tasks = ("active_tasks", migrations.running_count() as u64);
    for (name, value) in [tasks].into_iter().chain(migrations.imports.counters(context.keys())) {
        text += &format!("cluster_slot_migration_{name}:{value}\r\n");
    }
    context.reply_text(&text)
}

pub(super) fn replicas(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    let view = fresh_view(context)?;
    let node = view.node_by_name(name).ok_or_else(|| ErrorReply::from(command::unknown_node(name)))?;
    if node.flags.has(NodeFlags::REPLICA) {
        return Err(ErrorReply::new(command::NOT_A_PRIMARY));
    }
    let network = client_network(context.session);
    let lines: Vec<String> =
        view.replicas_of(node.key).map(|replica| view.node_text(replica, network)).collect();
    context.reply().bulks(lines);
    Ok(())
}

pub(super) fn count_failure_reports(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    let view = fresh_view(context)?;
    let node = view.node_by_name(name).ok_or_else(|| ErrorReply::from(command::unknown_node(name)))?;
    context.reply().integer(node.failure_reports as i64);
    Ok(())
}

pub(super) fn key_slot_of(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slot = key_slot(arguments.take()?);
    context.reply().integer(i64::from(slot));
    Ok(())
}

pub(super) fn count_keys_in_slot(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slot = arguments.take_i64()?;
    let slot = u16::try_from(slot)
        .ok()
        .filter(|&slot| slot < SLOT_COUNT)
        .ok_or(ErrorReply::new("ERR Invalid slot"))?;
    let count = context.keys().database(context.session.database).slot_len(slot);
    context.reply().integer(count as i64);
    Ok(())
}

pub(super) fn keys_in_slot(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.view()?;
    let slot = arguments.take_i64()?;
    let count = arguments.take_i64()?;
    let invalid = || ErrorReply::new("ERR Invalid slot or number of keys");
    let slot = u16::try_from(slot).ok().filter(|&slot| slot < SLOT_COUNT).ok_or_else(invalid)?;
    let count = usize::try_from(count).map_err(|_| invalid())?;
    let mut keys: Vec<Vec<u8>> = Vec::new();
    context
        .keys()
        .database(context.session.database)
        .slot_entries(slot, count, |entry| keys.push(entry.key().to_vec()));
    // redis-cli would take an empty list for the end of the move, and the keys of the other databases would
    // be lost.
    let is_moving = context.view()?.migrating.contains_key(&slot);
    if is_moving
        && !context.session.choices.knows_databases
        && keys.is_empty()
        && count > 0
        && context.keys().slot_len(slot) > 0
    {
        let text = format!(
            "ERR Slot {slot} has keys in other databases. Finish its move with shoal cli --cluster fix"
        );
        return Err(text.into());
    }
    context.reply().bulks(keys);
    Ok(())
}

/// CLUSTERSCAN.
pub(super) fn scan(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let view = context.view()?;
    // The order of keys depends on the key of the hash, which is new at each start unless `hash-seed` is set.
    let origin = context.keys().hasher().hash(b"origin") >> 24;
    let shard = view.my_facts().and_then(|myself| view.node(myself.primary.unwrap_or(myself.key)));
    let served = ServedSlots {
        origin,
        next_foreign: &|slot| shard.map_or(slot, |primary| primary.slots.next_gap(slot)),
        next_leaving: &|first| {
            view.migrating.range(first..).map(|(&slot, _)| slot).find(|&slot| view.owns(slot))
        },
    };
    context.with_store(|store| cluster_scan(store, arguments, &served))
}

/// Writes a node for CLUSTER SLOTS: its address, its port, its name, and its alternative addresses. Without
/// alternative addresses, a RESP2 reply has only three elements, as in Redis 6. Old clients such as go-redis
/// v8 reject a fourth element.
fn reply_node(reply: &mut Reply<'_>, view: &ClusterView, node: &NodeFacts, network: ClientNetwork) {
    let mut facts: Vec<(&str, &str)> = Vec::new();
    if view.config.preferred_endpoint != EndpointKind::Ip {
        facts.push(("ip", node.host_for(network)));
    }
    if view.config.preferred_endpoint != EndpointKind::Hostname
        && let Some(hostname) = &node.hostname
    {
        facts.push(("hostname", hostname));
    }
    let has_facts = !facts.is_empty() || reply.is_resp3();
    reply.array(3 + usize::from(has_facts));
    reply_endpoint(reply, view, node, network);
    reply.integer(i64::from(node.port_for(network, view.config.tls_cluster)));
    reply.bulk(node.id.as_bytes());
    if !has_facts {
        return;
    }
    reply.map(facts.len());
    for (name, value) in facts {
        reply.field(name).bulk(value.as_bytes());
    }
}

fn reply_endpoint(reply: &mut Reply<'_>, view: &ClusterView, node: &NodeFacts, network: ClientNetwork) {
    match view.config.preferred_endpoint {
        EndpointKind::Unknown => reply.null(),
        _ => reply.bulk(endpoint(node, view, network).as_bytes()),
    }
}

pub(super) fn slots(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let view = context.view()?;
    let ranges = view.slots();
    let network = client_network(context.session);
    let mut reply = context.reply();
    reply.array(ranges.len());
    for range in ranges {
        reply.array(3 + range.replicas.len());
        reply.integer(i64::from(range.first));
        reply.integer(i64::from(range.last));
        reply_node(&mut reply, &view, range.primary, network);
        for replica in range.replicas {
            reply_node(&mut reply, &view, replica, network);
        }
    }
    Ok(())
}

pub(super) fn shards(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let view = context.view()?;
    let shards = view.shards();
    let network = client_network(context.session);
    let mut reply = context.reply();
    reply.array(shards.len());
    for shard in shards {
        reply.map(2);
        reply.field("slots").array(shard.slots.as_slice().len() * 2);
        for &(first, last) in shard.slots.as_slice() {
            reply.integer(i64::from(first));
            reply.integer(i64::from(last));
        }
        reply.field("nodes").array(shard.nodes.len());
        for node in shard.nodes {
            reply_shard_node(&mut reply, &view, node, network);
        }
    }
    Ok(())
}

fn reply_shard_node(reply: &mut Reply<'_>, view: &ClusterView, node: &NodeFacts, network: ClientNetwork) {
    let hostname = node.hostname.as_deref();
    reply.map(7 + usize::from(hostname.is_some()) + usize::from(node.zone.is_some()));
    reply.field("id").bulk(node.id.as_bytes());
    reply.field("port").integer(i64::from(node.port_for(network, view.config.tls_cluster)));
    reply.field("ip").bulk(node.host_for(network).as_bytes());
    reply_endpoint(reply.field("endpoint"), view, node, network);
    if let Some(hostname) = hostname {
        reply.field("hostname").bulk(hostname.as_bytes());
    }
    reply.field("role").bulk(if node.flags.has(NodeFlags::REPLICA) { b"replica" } else { b"master" });
    reply.field("replication-offset").integer(node.replication_offset.cast_signed());
    reply.field("health").bulk(node.health().as_bytes());
    if let Some(zone) = &node.zone {
        reply.field("availability-zone").bulk(zone.as_bytes());
    }
}

pub(super) fn links(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let view = fresh_view(context)?;
    let links: Vec<_> = view
        .nodes
        .iter()
        .flat_map(|node| {
            let to = node.link_to.map(|link| ("to", node.id, link));
            let from = node.link_from.map(|link| ("from", node.id, link));
            to.into_iter().chain(from)
        })
        .collect();
    let buffers = context.host.cluster_bus().link_buffers();
    let mut reply = context.reply();
    reply.array(links.len());
    for (direction, id, link) in links {
        reply.map(6);
        reply.field("direction").bulk(direction.as_bytes());
        reply.field("node").bulk(id.as_bytes());
        reply.field("create-time").integer(link.created_ms.cast_signed());
        reply.field("events").bulk(b"rw");
        let buffer = buffers.get(&link.link).copied().unwrap_or_default();
        reply.field("send-buffer-allocated").integer(buffer.allocated_bytes.cast_signed());
        reply.field("send-buffer-used").integer(buffer.used_bytes.cast_signed());
    }
    Ok(())
}

pub(super) fn help(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "ADDSLOTS <slot> [<slot> ...]",
        "    Let this node serve these slots.",
        "ADDSLOTSRANGE <first> <last> [<first> <last> ...]",
        "    Let this node serve all slots of these ranges.",
        "BUMPEPOCH",
        "    Take a new configuration epoch without asking the others.",
        "CANCELSLOTMIGRATIONS",
        "    End the migrations of slots from this node.",
        "COUNT-FAILURE-REPORTS <node-id>",
        "    How many primaries report this node as failing.",
        "CONFIG (SET <directive> <value> ...|GET <pattern> ...|UNSET <directive> ...)",
        "    Set, show or remove the directives that all nodes share.",
        "COUNTKEYSINSLOT <slot>",
        "    How many keys of the selected database this node has in a slot.",
        "DELSLOTS <slot> [<slot> ...]",
        "    Forget who serves these slots.",
        "DELSLOTSRANGE <first> <last> [<first> <last> ...]",
        "    Forget who serves the slots of these ranges.",
        "FAILOVER [FORCE|TAKEOVER]",
        "    Make this replica the primary of its shard.",
        "FLUSHSLOT <slot> [ASYNC|SYNC]",
        "    Delete all keys that this node has in a slot.",
        "FLUSHSLOTS",
        "    Give up all slots of this node.",
        "FORGET <node-id>",
        "    Remove a node from the cluster.",
        "GETKEYSINSLOT <slot> <count>",
        "    Some keys of the selected database that this node has in a slot.",
        "GETSLOTMIGRATIONS",
        "    Migrations of slots to and from this node, now and in the past.",
        "GOAL [PAUSE|RESUME|SET [SHARDS <count>] [REPLICAS <count>] [LEAVING <count> <node-id> ...]]",
        "    Show or change the desired size of a cluster that heals itself.",
        "INFO",
        "    How the cluster is doing.",
        "KEYSLOT <key>",
        "    The slot of a key.",
        "LINKS",
        "    The connections of the cluster bus.",
        "MEET <ip> <port> [<bus-port>]",
        "    Join this node with another one.",
        "MIGRATESLOTS SLOTSRANGE <first> <last> [<first> <last> ...] NODE <node-id> [SLOTSRANGE ...]",
        "    Give slots of this node with their keys to other primaries.",
        "MIGRATION (IMPORT <first> <last> [<first> <last> ...]|(CANCEL|STATUS) (ID <task-id>|ALL))",
        "    Take slots with their keys from another primary, or cancel or show such tasks.",
        "MYID",
        "    The id of this node.",
        "MYSHARDID",
        "    The id of this node's shard.",
        "NODES",
        "    The nodes as this node sees them: one line each.",
        "REPLICAS <node-id>",
        "    The replicas of a node.",
        "REPLICATE (<node-id>|NO ONE)",
        "    Make this node a replica of another one, or an empty primary.",
        "RESET [HARD|SOFT]",
        "    Leave the cluster and start as a new node (default: SOFT).",
        "SAVECONFIG",
        "    Write the cluster's configuration to disk.",
        "SET-CONFIG-EPOCH <epoch>",
        "    Set the configuration epoch of a fresh node.",
        "SETSLOT <slot> (IMPORTING <node-id>|MIGRATING <node-id>|STABLE|NODE <node-id>)",
        "    Change the state of a slot.",
        "SHARDS",
        "    Slots and nodes of each shard.",
        "SLOTS",
        "    Which nodes serve which slots.",
    ]);
    Ok(())
}
