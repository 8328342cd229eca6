//! CLUSTER SLOT-STATS and CLUSTER EVENTS.

use super::cluster::parse_slot;
use crate::cluster::SlotCost;
use crate::context::NodeContext;
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_store::Database;

/// The number of keys in a slot that are measured.
/// The estimate assumes that the other keys have the same average size.
const SAMPLED_KEYS: usize = 4;
/// The number of elements of a collection that are measured.
const SAMPLED_ELEMENTS: usize = 2;
/// The default number of events in the reply.
const EVENTS_SHOWN: usize = 10;

/// A metric of CLUSTER SLOT-STATS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Metric {
    Keys,
    Memory,
    Cpu,
    Received,
    Sent,
}

/// The metrics in the order of the reply. The last three need `cluster-slot-stats-enabled`.
const METRICS: &[(Metric, &str)] = &[
    (Metric::Keys, "key-count"),
    (Metric::Memory, "memory-bytes"),
    (Metric::Cpu, "cpu-usec"),
    (Metric::Received, "network-bytes-in"),
    (Metric::Sent, "network-bytes-out"),
];
const ALWAYS_KNOWN: usize = 2;

fn metrics(context: &NodeContext<'_>) -> &'static [(Metric, &'static str)] {
    match context.node.base.config().cluster_slot_stats_enabled {
        true => METRICS,
        false => METRICS.get(..ALWAYS_KNOWN).unwrap_or_default(),
    }
}

pub(super) fn slot_stats(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let view = context.view()?;
    let known = metrics(context);
    let slots: Vec<u16> = if arguments.take_keyword("slotsrange") {
        let first = parse_slot(arguments.take()?)?;
        let last = parse_slot(arguments.take()?)?;
        arguments.finish()?;
        if first > last {
            let text = format!("ERR Start slot number {first} is greater than end slot number {last}");
            return Err(ErrorReply::from(text));
        }
        (first..=last).filter(|&slot| view.owns(slot)).collect()
    } else if arguments.take_keyword("orderby") {
        let name = arguments.take()?;
        let metric = known.iter().find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name));
        let (metric, _) = *metric.ok_or(ErrorReply::new("ERR Unrecognized sort metric for ORDERBY."))?;
        let (limit, is_ascending) = take_order(&mut arguments)?;
        let mut slots: Vec<(u64, u16)> = (0..SLOT_COUNT)
            .filter(|&slot| view.owns(slot))
            .map(|slot| (figure(context, slot, metric), slot))
            .collect();
        slots.sort_unstable_by(|one, other| {
            let order = one.0.cmp(&other.0);
            if is_ascending { order } else { order.reverse() }.then(one.1.cmp(&other.1))
        });
        slots.into_iter().take(limit).map(|(_, slot)| slot).collect()
    } else {
        return Err(errors::SYNTAX);
    };
    reply_slots(context, &slots, known);
    Ok(())
}

/// Parses `[LIMIT n] [ASC | DESC]`. Each option can occur once.
fn take_order(arguments: &mut Arguments<'_>) -> Result<(usize, bool), ErrorReply> {
    let mut limit = None;
    let mut direction = None;
    while !arguments.is_empty() {
        if limit.is_none() && arguments.take_keyword("limit") {
            let bad =
                ErrorReply::new("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).");
            let count =
                parse_i64(arguments.take()?).filter(|count| (1..=i64::from(SLOT_COUNT)).contains(count));
            limit = Some(count.ok_or(bad)? as usize);
        } else if direction.is_none() && arguments.take_keyword("asc") {
            direction = Some(true);
        } else if direction.is_none() && arguments.take_keyword("desc") {
            direction = Some(false);
        } else {
            return Err(errors::SYNTAX);
        }
    }
    Ok((limit.unwrap_or(usize::from(SLOT_COUNT)), direction.unwrap_or(false)))
}

fn figure(context: &NodeContext<'_>, slot: u16, metric: Metric) -> u64 {
    let cost = || -> SlotCost {
        let stats = context.node.cluster.slot_stats();
        stats.map(|stats| stats.of(slot)).unwrap_or_default()
    };
    match metric {
        Metric::Keys => context.keys().slot_len(slot) as u64,
        Metric::Memory => context.keys().databases().map(|database| memory_bytes(database, slot)).sum(),
        Metric::Cpu => cost().cpu_us,
        Metric::Received => cost().received_bytes,
        Metric::Sent => cost().sent_bytes,
    }
}

/// The estimated memory of the keys of a slot, based on the first few keys.
fn memory_bytes(database: &Database, slot: u16) -> u64 {
    let mut bytes = 0;
    let mut seen = 0;
    database.slot_entries(slot, SAMPLED_KEYS, |entry| {
        bytes += entry.size_bytes(SAMPLED_ELEMENTS) as u64;
        seen += 1;
    });
    match seen {
        0 => 0,
        seen => bytes * database.slot_len(slot) as u64 / seen,
    }
}

fn reply_slots(context: &mut NodeContext<'_>, slots: &[u16], known: &[(Metric, &str)]) {
    context.reply().array(slots.len());
    for &slot in slots {
        let figures: Vec<u64> = known.iter().map(|(metric, _)| figure(context, slot, *metric)).collect();
        let mut reply = context.reply();
        reply.array(2);
        reply.integer(i64::from(slot));
        reply.map(known.len());
        for ((_, name), figure) in known.iter().zip(figures) {
            reply.field(name).integer(figure.cast_signed());
        }
    }
}

pub(super) fn events(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.require_cluster()?;
    let mut count = EVENTS_SHOWN;
    if arguments.take_keyword("count") {
        let wanted = parse_i64(arguments.take()?).and_then(|count| usize::try_from(count).ok());
        count = wanted.ok_or(ErrorReply::new("ERR COUNT must be a number of 0 or more"))?;
    }
    arguments.finish()?;
    let events: Vec<_> = context.node.cluster.events().newest().take(count).cloned().collect();
    let mut reply = context.reply();
    reply.array(events.len());
    for event in events {
        reply.map(6);
        reply.field("id").integer(event.id.cast_signed());
        reply.field("time").integer(event.at_ms.cast_signed());
        reply.field("event").bulk(event.kind.as_bytes());
        reply.field("node").bulk(event.node.as_bytes());
        reply.field("what").bulk(event.what.as_bytes());
        reply.field("why").bulk(event.why.as_bytes());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::{Fixture, cluster_view};
    use shoal_cluster::view::{NodeKey, SlotOwners};
    use shoal_cluster::{ClusterView, MachineMessage, NodeFlags};
    use shoal_protocol::slot::key_slot;
    use std::sync::Arc;

    /// A view of three nodes. Node 0 is the node under test. It owns the slots of these hash tags.
    fn view(hash_tags: &[&str]) -> ClusterView {
        let mut owners = SlotOwners::none();
        hash_tags.iter().for_each(|hash_tag| owners.set(key_slot(hash_tag.as_bytes()), Some(NodeKey(0))));
        cluster_view(3, owners)
    }

    fn show(fixture: &mut Fixture, mut view: ClusterView) {
        view.published_at = fixture.host.clock.monotonic;
        let message = MachineMessage::View { view: Arc::new(view), view_actions: Vec::new() };
        fixture.node.cluster_message(fixture.host.clock, &mut fixture.host, message);
    }

    #[test]
    fn figures_of_slots() {
        let mut fixture = Fixture::with_configuration(&[("cluster-enabled", "yes")]);
        // {a} is slot 15495, {b} 3300, {c} 7365.
        show(&mut fixture, view(&["a", "b", "c"]));
        fixture.run("SET {a}1 v");
        fixture.run("SET {a}2 v");
        fixture.run("SET {b}1 v");
        let keys = |fixture: &mut Fixture, words: &str| {
            let shown = fixture.run(&format!("CLUSTER SLOT-STATS {words}"));
            let slots = shown.split("[:").skip(1).map(|part| part.split(',').next().unwrap().to_owned());
            slots.collect::<Vec<_>>()
        };
        assert_eq!(keys(&mut fixture, "ORDERBY key-count"), ["15495", "3300", "7365"]);
        assert_eq!(keys(&mut fixture, "ORDERBY key-count ASC LIMIT 2"), ["7365", "3300"]);
        assert_eq!(keys(&mut fixture, "ORDERBY memory-bytes LIMIT 1"), ["15495"]);
        assert_eq!(keys(&mut fixture, "SLOTSRANGE 3300 8000"), ["3300", "7365"]);
        assert!(fixture.run("CLUSTER SLOT-STATS SLOTSRANGE 15495 15495").contains("\"key-count\", :2"));
        assert!(!fixture.run("CLUSTER SLOT-STATS SLOTSRANGE 15495 15495").contains("cpu-usec"));
        fixture.check_all(&[
            ("CLUSTER SLOT-STATS ORDERBY cpu-usec", "-ERR Unrecognized sort metric for ORDERBY."),
            (
                "CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0",
                "-ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
            ),
            ("CLUSTER SLOT-STATS ORDERBY key-count ASC DESC", "-ERR syntax error"),
            (
                "CLUSTER SLOT-STATS SLOTSRANGE 2 1",
                "-ERR Start slot number 2 is greater than end slot number 1",
            ),
            ("CLUSTER SLOT-STATS SLOTSRANGE 2 16384", "-ERR Invalid or out of range slot"),
            ("CLUSTER SLOT-STATS OTHER 1", "-ERR syntax error"),
            ("CONFIG SET cluster-slot-stats-enabled yes", "+OK"),
            ("GET {b}1", "\"v\""),
        ]);
        let shown = fixture.run("CLUSTER SLOT-STATS SLOTSRANGE 3300 3300");
        // *2 $3 GET $4 {b}1, and $1 v.
        assert!(shown.contains("\"network-bytes-in\", :23, \"network-bytes-out\", :7"), "{shown}");
        fixture.run("CONFIG RESETSTAT");
        let shown = fixture.run("CLUSTER SLOT-STATS SLOTSRANGE 3300 3300");
        assert!(shown.contains("\"network-bytes-in\", :0"), "{shown}");
    }

    #[test]
    fn changes_are_events() {
        let mut fixture = Fixture::with_configuration(&[("cluster-enabled", "yes")]);
        show(&mut fixture, view(&["a", "b"]));
        fixture.check("CLUSTER EVENTS", "[]");
        let mut next = view(&["a"]);
        Arc::make_mut(&mut next.owners).set(key_slot(b"b"), Some(NodeKey(1)));
        next.nodes[2].flags.set(NodeFlags::FAILED);
        next.nodes[1].config_epoch += 7;
        next.is_ok = !next.is_ok;
        show(&mut fixture, next.clone());
        let shown = fixture.run("CLUSTER EVENTS");
        for part in ["\"failed\"", "1 slots from ", "\"epoch\"", "\"state\""] {
            assert!(shown.contains(part), "{part} in {shown}");
        }
        assert_eq!(shown.matches("\"why\"").count(), 4, "{shown}");
        next.nodes.pop();
        show(&mut fixture, next);
        let newest = fixture.run("CLUSTER EVENTS COUNT 1");
        assert!(newest.contains("\"left\"") && newest.matches("\"why\"").count() == 1, "{newest}");
        fixture.check("CLUSTER EVENTS COUNT x", "-ERR COUNT must be a number of 0 or more");
    }
}
