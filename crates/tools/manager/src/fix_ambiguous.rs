//! Repairs slots with an ambiguous owner. Several nodes have keys of such a slot, and it has no owner or
//! several owners. `fix` only reports these slots, unless `--cluster-fix-owner` says how to choose.

use crate::client::Cluster;
use crate::costs::count_keys;
use crate::error::{Outcome, fail};
use crate::names::ADVICE;
use crate::operator::{Operator, log, out};
use shoal_planner::plans::repair::{Party, SlotState};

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
pub(crate) enum Verdict {
    /// The owner is not ambiguous. At most one node has keys, or exactly one node owns the slot, so no choice
    /// loses data.
    Clear,
    /// The given rule chooses this member as the owner.
    Told(usize),
    /// The slot stays as it is. The reason has been printed.
    Refused,
}

/// Decides about the owner of a slot. If the owner is ambiguous, prints the known facts and follows
/// the rule with this name.
pub(crate) fn judge(cluster: &mut Cluster, slot: u16, name: Option<&str>) -> Outcome<Verdict> {
    let states = read_states(cluster, &[slot])?;
    let Some(state) = states.first().filter(|state| state.is_ambiguous()) else { return Ok(Verdict::Clear) };
    show(state, &cluster.operator);
    let Some(rule) = rule(cluster, name)? else {
        log!(
            cluster.operator,
            Error,
            "[ERR] Slot {slot} is left alone: several nodes have keys of it, and {} it.\n*** Say whose it is: \
             --cluster-fix-owner most-keys, highest-epoch, or the id of a node. The others' keys then move there.\n",
            match state.owners().len() {
                0 => "none owns".to_owned(),
                count => format!("{count} own"),
            }
        );
        return Ok(Verdict::Refused);
    };
    Ok(choice(&rule, &state.holders()).map_or(Verdict::Refused, Verdict::Told))
}

/// Asks all primaries about slots.
pub(crate) fn read_states(cluster: &mut Cluster, slots: &[u16]) -> Outcome<Vec<SlotState>> {
    let mut states: Vec<_> = slots.iter().map(|&slot| SlotState { slot, parties: Vec::new() }).collect();
    for index in cluster.primaries() {
        let counts = count_keys(&mut cluster.members[index], slots)?;
        let node = cluster.node(index);
        for (state, keys) in states.iter_mut().zip(counts) {
            let party = Party {
                node: index,
                id: node.id.clone(),
                address: node.address(),
                epoch: node.epoch,
                is_owner: node.slots.binary_search(&state.slot).is_ok(),
                keys,
                migrating_to: node.migrating.get(&state.slot).cloned(),
                importing_from: node.importing.get(&state.slot).cloned(),
            };
            state.parties.extend(party.is_involved().then_some(party));
        }
    }
    Ok(states)
}

fn show(state: &SlotState, operator: &Operator) {
    log!(operator, Warning, "*** Who has what of slot {}:\n", state.slot);
    for party @ Party { id, address, epoch, keys, .. } in &state.parties {
        let owns = if party.is_owner { "owner" } else { "-" };
        let moves = match (&party.migrating_to, &party.importing_from) {
            (Some(id), _) => format!("migrating to {id}"),
            (None, Some(id)) => format!("importing from {id}"),
            (None, None) => String::new(),
        };
        out!(operator, "    {id} {address} {owns:5} epoch {epoch} {keys} keys {moves}\n");
    }
}

fn rule(cluster: &Cluster, name: Option<&str>) -> Outcome<Option<Rule>> {
    let rule = match name {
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
fn choice(rule: &Rule, holders: &[&Party]) -> Option<usize> {
    let worth: fn(&Party) -> u64 = match rule {
        Rule::MostKeys => |holder| holder.keys,
        Rule::HighestEpoch => |holder| holder.epoch,
        Rule::Node(index) => return Some(*index),
    };
    holders.iter().rev().max_by_key(|holder| worth(holder)).map(|holder| holder.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_choose() {
        let holders = [(0, 5, 7), (1, 9, 3), (2, 9, 4)].map(|(node, keys, epoch)| Party {
            node,
            keys,
            epoch,
            ..Party::default()
        });
        for (rule, expected) in [(Rule::MostKeys, 1), (Rule::HighestEpoch, 0), (Rule::Node(2), 2)] {
            assert_eq!(choice(&rule, &holders.each_ref()), Some(expected), "{rule:?}");
        }
    }
}
