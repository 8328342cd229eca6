//! Restores search definitions. One primary gets the commands, and passes them to its cluster.

use super::Existing;
use super::delivery::has_slots;
use crate::client::{CallError, Cluster, LinkedNode};
use crate::databases;
use crate::definitions::{
    Catalogue, Definitions, KEEP, RECORDS, Title, Words, describe, loss_text, title_of,
};
use crate::error::{Outcome, fail};
use crate::timeouts::Deadline;
use shoal_client::wait_for;
use shoal_protocol::ErrorCode;
use shoal_protocol::info::info_count;
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time for the scans of one primary.
const SCAN_LIMIT: Duration = Duration::from_secs(3600);

/// Fails if [`restore`] would meet another definition with the same name.
pub(super) fn refuse_others(cluster: &mut Cluster, saved: &Definitions, existing: Existing) -> Outcome {
    let Some(member) = cluster.members.iter_mut().find(|member| has_slots(member)) else { return Ok(()) };
    for (&database, catalogue) in &saved.0 {
        if databases::has(member, database)? {
            databases::in_each(member, &[database], |member| plan(member, catalogue, existing).map(drop))?;
        }
    }
    Ok(())
}

/// Returns a warning for each definition that the destination cannot take.
pub(super) fn restore(
    cluster: &mut Cluster,
    saved: &Definitions,
    existing: Existing,
) -> Outcome<Vec<String>> {
    let mut warnings = Vec::new();
    let Some(member) = cluster.members.iter_mut().find(|member| has_slots(member)) else {
        return Ok(warnings);
    };
    for (&database, catalogue) in &saved.0 {
        let mut refused = BTreeMap::<Title, String>::new();
        if databases::has(member, database)? {
            databases::in_each(member, &[database], |member| {
                for (title, words) in plan(member, catalogue, existing)? {
                    match member.call(&words) {
                        Ok(_) => {}
                        Err(CallError::Refused(text)) => _ = refused.entry(title).or_insert(text),
                        Err(error) => return Err(member.complain(&error)),
                    }
                }
                Ok(())
            })?;
        } else {
            refused.extend(
                catalogue.titles().into_iter().map(|title| (title, "it lacks that database.".to_owned())),
            );
        }
        let texts = refused.iter().map(|(title, reason)| loss_text(database, title, reason));
        warnings.extend(texts.chain(catalogue.clone().take_unknown(database)));
    }
    Ok(warnings)
}

/// Waits until the indexes of all primaries have their documents.
///
/// # Errors
/// An index does not fit into the memory, or takes too long.
pub(super) fn await_scans(cluster: &mut Cluster) -> Outcome {
    for member in cluster.members.iter_mut().filter(|member| has_slots(member)) {
        let address = member.node.address();
        let deadline = Deadline::of_answer(SCAN_LIMIT, &member.operator);
        let paused = wait_for("the search indexes", SCAN_LIMIT, || {
            deadline.tell(|| format!("the search indexes of {address}. They read all restored keys, and FT.INFO shows how far they are."));
            // The user may lack the right to ask.
            let info = member.call(&["INFO", "search"]).ok();
            let count =
                |name| info.as_ref().and_then(Value::as_text).map_or(0, |text| info_count(&text, name));
            let paused = count("search_number_of_paused_indexes");
            (count("search_number_of_active_indexes_indexing") <= paused).then_some(paused)
        });
        match paused {
            Ok(0) => {}
            Ok(_) => fail!(
                "All keys are restored, but a search index does not fit into the memory of {address}. Raise maxmemory, and its scan continues."
            ),
            Err(_) => fail!(
                "All keys are restored, but the search indexes of {address} are not complete yet. See FT.INFO."
            ),
        }
    }
    Ok(())
}

/// The commands for the selected database. Definitions that the backup lacks stay.
fn plan(member: &mut LinkedNode, saved: &Catalogue, existing: Existing) -> Outcome<Vec<(Title, Words)>> {
    let (present, is_foreign) = match member.call(&RECORDS) {
        Ok(reply) => (Catalogue::of_reply(&reply).unwrap_or_default(), false),
        Err(CallError::Refused(text)) => {
            (Catalogue::default(), ErrorCode::of(text) == ErrorCode::UnknownCommand)
        }
        Err(error) => return Err(member.complain(&error)),
    };
    let mut wanted = saved.clone();
    wanted.take_unknown(member.database());
    let mut taken = wanted.titles();
    let differing = BTreeSet::from_iter(present.differences(&wanted).iter().map(title_of));
    for title in &(&taken & &present.titles()) & &differing {
        match existing {
            Existing::Replace => {}
            Existing::Keep => _ = taken.remove(&title),
            Existing::Refuse => fail!(
                "{} has another search {}. --replace overwrites it, and --keep-existing leaves it. \
                 `--cluster restore` needs --cluster-replace.",
                member.node.address(),
                describe(member.database(), &title)
            ),
        }
    }
    wanted.0.retain(|name, _| taken.contains(&title_of(name)));
    wanted.0.extend(present.0.clone().into_iter().filter(|(name, _)| !taken.contains(&title_of(name))));
    let mut commands = present.commands_for(&wanted);
    if is_foreign {
        for (_, words) in &mut commands {
            words.retain(|word| word != KEEP.as_bytes());
        }
    }
    Ok(commands)
}
