//! The search commands that need more than keys: FT.CONFIG, and the requests of other nodes for some slots.

use super::config;
use crate::base::{Base, Hold};
use crate::context::NodeContext;
use shoal_config::{Config, OLD_SEARCH_NAMES};
use shoal_coordinator::search::{Coverage, PURGED, Share, UNFINISHED, read_question, take_subject};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, SlotSet, errors};
use shoal_query::Subject;
use shoal_search::{DatabaseIndexes, delete_slice, shard};
use shoal_spanning::Peer;
use shoal_store::KeyContext;
use shoal_store::table::Item;
use std::collections::BTreeMap;

pub(super) fn config_get(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let wanted = arguments.take()?;
    let names = OLD_SEARCH_NAMES
        .iter()
        .filter(|(old, _)| wanted == b"*" || wanted.eq_ignore_ascii_case(old.as_bytes()));
    let found = Vec::from_iter(
        names.filter_map(|(old, new)| Some((old, context.node.config().value_of(new.as_bytes())?))),
    );
    let mut reply = context.reply();
    if reply.is_resp3() {
        reply.map(found.len());
        found.iter().for_each(|(name, value)| reply.field(name).bulk(value));
    } else {
        reply.array(found.len());
        found.iter().for_each(|(name, value)| reply.bulks([name.as_bytes(), value]));
    }
    Ok(())
}

pub(super) fn config_help(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let wanted = arguments.take_optional().unwrap_or(b"*");
    arguments.finish()?;
    let names = OLD_SEARCH_NAMES
        .iter()
        .filter(|(old, _)| wanted == b"*" || wanted.eq_ignore_ascii_case(old.as_bytes()));
    let found = Vec::from_iter(names.filter_map(|(old, new)| {
        let description = Config::directive(new.as_bytes())?.description.trim();
        Some((old, description, context.node.config().value_of(new.as_bytes())?))
    }));
    let mut reply = context.reply();
    if reply.is_resp3() {
        reply.map(found.len());
        for (name, description, value) in &found {
            reply.field(name).map(2);
            reply.field("Description").bulk(description.as_bytes());
            reply.field("Value").bulk(value);
        }
    } else {
        reply.array(found.len());
        for (name, description, value) in &found {
            reply.bulks([name.as_bytes(), b"Description", description.as_bytes(), b"Value", value]);
        }
    }
    Ok(())
}

pub(super) fn config_set(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let wanted = arguments.take()?;
    let value = arguments.take()?;
    let found = OLD_SEARCH_NAMES.iter().find(|(old, _)| wanted.eq_ignore_ascii_case(old.as_bytes()));
    let (_, directive) = found.ok_or(ErrorReply::new("SEARCH_OPTION_INVALID Invalid option"))?;
    let request = OwnedRequest::new([&b"CONFIG"[..], b"SET", directive.as_bytes(), value]);
    config::set(context, Arguments::new(request.as_request(), 2))
}

pub(super) fn ask(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let (asked, rest) = read_question(arguments)?;
    let subject = subject_of(context, &mut arguments)?;
    let share = Share::take(rest)?;
    let coverage = cover(context, &subject, &share, Hold::All)?;
    with_keys(context, coverage, |keys, slots| {
        shard::answer(keys, &subject, &asked, slots, share.skipped_keys)
    })
}

pub(super) fn purge(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let subject = subject_of(context, &mut arguments)?;
    let coverage = cover(context, &subject, &Share::take(arguments)?, Hold::Writes)?;
    with_keys(context, coverage, |keys, slots| {
        let is_complete = delete_slice(keys, &subject.name, |key| slots.contains(key_slot(key)))?;
        keys.reply.output().extend(if is_complete { PURGED } else { UNFINISHED });
        Ok(())
    })
}

fn subject_of(context: &NodeContext<'_>, arguments: &mut Arguments<'_>) -> Result<Subject, ErrorReply> {
    take_subject(&DatabaseIndexes::catalogue_of(context.keys().database(context.session.database)), arguments)
}

/// Chooses the slots that this node serves now. `stop` is the smallest hold that excludes a slot.
fn cover(
    context: &NodeContext<'_>,
    subject: &Subject,
    share: &Share,
    stop: Hold,
) -> Result<Coverage, ErrorReply> {
    let base: &Base = &context.node.base;
    let may_be_down = stop == Hold::All && base.config().cluster_allow_reads_when_down;
    let view = base.view().filter(|view| {
        (view.is_ok || may_be_down) && !view.is_stale(context.now.monotonic) && !base.is_replica()
    });
    let (view, own) = view.and_then(|view| Some((view, view.my_facts()?))).ok_or(errors::CLUSTER_DOWN)?;
    let mut slots = own.slots.intersection(&share.slots);
    for &slot in view.importing.keys().filter(|slot| share.is_arriving && share.slots.contains(**slot)) {
        slots.insert(slot);
    }
    if base.pauses().holds_slots() {
        for slot in share.slots.iter().filter(|slot| base.pauses().hold_of(*slot) >= Some(stop)) {
            slots.remove(slot);
        }
    }
    let mut moved = BTreeMap::new();
    for (&slot, &target) in view.migrating.iter().filter(|(slot, _)| slots.contains(**slot)) {
        let Some(target) = view.node(target) else { continue };
        let rest = moved.entry(Peer(*target.id.as_bytes())).or_insert_with(|| Share::of(SlotSet::empty()));
        rest.slots.insert(slot);
        base.keys().database(context.session.database).slot_entries(slot, usize::MAX, |entry| {
            rest.skipped_keys.extend(subject.definition.covers(entry.key()).then(|| entry.key().to_vec()));
        });
    }
    Ok(Coverage { slots, moved })
}

/// An error of `answer` becomes the last element of the reply.
fn with_keys(
    context: &mut NodeContext<'_>,
    coverage: Coverage,
    answer: impl FnOnce(&mut KeyContext<'_, '_>, SlotSet) -> Outcome,
) -> Outcome {
    let access = context.node.base.access(context.session, true);
    let database = context.session.database;
    let reply = &mut context.session.reply();
    coverage.write(reply);
    context.node.base.with_keys(context.now, database, reply, access, |keys| answer(keys, coverage.slots))
}

#[cfg(test)]
mod tests {
    use crate::testing::Fixture;

    #[test]
    fn the_help_has_the_description_and_the_value_of_a_directive() {
        let mut fixture = Fixture::new();
        let reply = fixture.run("FT.CONFIG HELP minprefix");
        assert!(reply.starts_with(r#"[["MINPREFIX", "Description", "The "#), "{reply}");
        assert!(reply.ends_with(r#", "Value", "2"]]"#), "{reply}");
        fixture.check("FT.CONFIG HELP unknown", "[]");
    }
}
