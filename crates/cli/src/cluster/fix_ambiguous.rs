//! Repairs slots with an ambiguous owner. Several nodes have keys of such a slot, and it has no owner or several owners.
//! `fix` only reports these slots, unless `--cluster-fix-owner` says how to choose.

use super::client::Cluster;
use super::log::log;
use super::names::ADVICE;
use super::plan::fix::{SlotState, look_at};
use crate::console::out;
use crate::exit::{Step, fail};
use crate::options::Options;

/// How the owner of such a slot is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Rule {
    /// The node with the most keys, as `redis-cli` does.
    MostKeys,
    /// The node with the greatest config epoch, as nodes decide among themselves.
    HighestEpoch,
    /// The member with this index.
    Node(usize),
}

/// The decision about a slot without a single owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The owner is not ambiguous. At most one node has keys, or exactly one node owns the slot, so no choice loses data.
    Clear,
    /// The given rule chooses this member as the owner.
    Told(usize),
    /// The slot stays as it is. The reason has been printed.
    Refused,
}

/// Decides about the owner of a slot. If the owner is ambiguous, prints the known facts and follows `--cluster-fix-owner`.
pub(super) fn judge(cluster: &mut Cluster, slot: u16, options: &Options) -> Step<Verdict> {
    let states = look_at(cluster, &[slot])?;
    let Some(state) = states.first().filter(|state| is_guess(state)) else { return Ok(Verdict::Clear) };
    show(slot, state);
    let Some(rule) = rule(cluster, options)? else {
        log!(
            Error,
            "[ERR] Slot {slot} is left alone: several nodes have keys of it, and {} it.\n*** Say whose it is: \
             --cluster-fix-owner most-keys, highest-epoch, or the id of a node. The others' keys then move there.\n",
            match state.owners.len() {
                0 => "none owns".to_owned(),
                count => format!("{count} own"),
            }
        );
        return Ok(Verdict::Refused);
    };
    let epoch = |index: usize| cluster.members[index].node.epoch;
    Ok(choice(&rule, &state.holders, &epoch).map_or(Verdict::Refused, Verdict::Told))
}

/// Whether the owner of the slot is ambiguous.
fn is_guess(state: &SlotState) -> bool {
    state.holders.len() > 1 && state.owners.len() != 1
}

fn show(slot: u16, state: &SlotState) {
    log!(Warning, "*** Who has what of slot {slot}:\n");
    let nodes = state.evidence["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
    for node in nodes {
        let word = |name: &str| node[name].as_str().unwrap_or_default().to_owned();
        let owns = if node["owner"] == true { "owner" } else { "-" };
        let moves = match (node["migrating_to"].as_str(), node["importing_from"].as_str()) {
            (Some(id), _) => format!("migrating to {id}"),
            (None, Some(id)) => format!("importing from {id}"),
            (None, None) => String::new(),
        };
        let (epoch, keys) = (&node["epoch"], &node["keys"]);
        out!("    {} {} {owns:5} epoch {epoch} {keys} keys {moves}\n", word("node"), word("address"));
    }
}

fn rule(cluster: &Cluster, options: &Options) -> Step<Option<Rule>> {
    let rule = match options.cluster.fix_owner.as_deref() {
        None => return Ok(None),
        Some("most-keys") => Rule::MostKeys,
        Some("highest-epoch") => Rule::HighestEpoch,
        Some(id) => match cluster.find_primary(id)? {
            Some(index) => Rule::Node(index),
            None => fail!(
                "[ERR] --cluster-fix-owner is most-keys, highest-epoch or the id of a master, not '{id}'. {ADVICE}"
            ),
        },
    };
    Ok(Some(rule))
}

/// The member that a rule chooses. The first one wins a tie.
fn choice(rule: &Rule, holders: &[(usize, u64)], epoch: &dyn Fn(usize) -> u64) -> Option<usize> {
    let worth = |&(index, keys): &(usize, u64)| match rule {
        Rule::MostKeys => keys,
        _ => epoch(index),
    };
    match rule {
        Rule::Node(index) => Some(*index),
        _ => holders.iter().rev().max_by_key(|holder| worth(holder)).map(|(index, _)| *index),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_owners_are_detected() {
        for (owners, holders, expected) in [
            (&[0][..], &[(0, 3), (1, 2)][..], false),
            (&[], &[(1, 2)], false),
            (&[0, 1], &[(1, 2)], false),
            (&[0, 1], &[], false),
            (&[0, 1], &[(0, 1), (1, 2)], true),
            (&[], &[(0, 1), (2, 2)], true),
            (&[3, 4], &[(0, 1), (2, 2)], true),
        ] {
            let (owners, holders) = (owners.to_vec(), holders.to_vec());
            let state = SlotState { owners, holders, ..SlotState::default() };
            assert_eq!(is_guess(&state), expected, "{:?} {:?}", state.owners, state.holders);
        }
    }

    #[test]
    fn rules_choose() {
        let holders = [(0, 5), (1, 9), (2, 9)];
        let epochs = [7, 3, 4];
        for (rule, expected) in [(Rule::MostKeys, 1), (Rule::HighestEpoch, 0), (Rule::Node(2), 2)] {
            assert_eq!(choice(&rule, &holders, &|index| epochs[index]), Some(expected), "{rule:?}");
        }
    }
}
