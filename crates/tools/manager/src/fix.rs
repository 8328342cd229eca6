//! The command `--cluster fix`. It closes open slots, covers uncovered slots and leaves one owner for every
//! slot.
//!
//! If a repair needs a guess, the command asks the user or refuses.

use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::{Error, ErrorKind, Outcome, abort};
use crate::fix_ambiguous::{self, Verdict};
use crate::info::KeyCounts;
use crate::moving::{KeyMoves, MoveOptions};
use crate::node::{describe, format_slots};
use crate::operator::{Level, log, out};
use crate::value_types::able_owner;
use crate::{check, serving, stranded_keys};
use shoal_protocol::slot::SLOT_COUNT;
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of moves for [`Repair::move_slot`].
const COLD: bool = true;
const WARM: bool = false;

#[derive(Clone, Debug)]
pub struct Fix {
    pub entry: Entry,
    pub searches_multiple_owners: bool,
    /// Whether slots are repaired although primaries are out of reach.
    pub gives_up_unreachable: bool,
    /// The rule that chooses among ambiguous owners: `most-keys`, `highest-epoch` or the name of a node.
    pub owner: Option<String>,
    pub keys: KeyMoves,
}

/// A running command.
struct Repair<'a> {
    command: &'a Fix,
    context: &'a Context,
}

impl Repair<'_> {
    /// Moves a slot, with a line for it. A cold move only carries keys, and neither opens nor closes the
    /// slot.
    fn move_slot(
        &self,
        cluster: &mut Cluster,
        slot: u16,
        source: usize,
        target: usize,
        cold: bool,
    ) -> Outcome {
        let moving = MoveOptions { keys: &self.command.keys, verbose: true, cold, fix: true };
        cluster.move_slot(slot, source, target, moving, self.context)
    }
}

/// Checks a cluster and repairs the problems.
pub fn run(command: &Fix, context: &Context) -> Outcome<i32> {
    let mut cluster = Cluster::load(&command.entry, context)?;
    let repair = &Repair { command, context };
    KeyCounts::collect(&mut cluster)?.print(&cluster);
    check::print_headline(&cluster);
    for member in &cluster.members {
        out!(context.operator, "{}\n", describe(&member.node, cluster.operator.manner.style));
    }
    let views = check::views(&mut cluster.members);
    let mut findings = check::diagnose(&cluster.nodes(), &views);
    let mut is_sound = findings.consistent;
    check::print_agreement(&findings, &cluster.operator);
    check::print_open_slots(&findings, &cluster.operator);
    // Otherwise the refusal of `redis-cli` follows.
    let may_repair = cluster.unreachable_primaries == 0 || command.gives_up_unreachable;
    if may_repair && !findings.uncovered.is_empty() {
        stranded_keys::require_none(&mut cluster, &findings.uncovered)?;
        stranded_keys::require_replicas(&cluster, command.gives_up_unreachable)?;
    }
    let mut are_open_fixed = true;
    for slot in findings.open_slots() {
        require_reachable(&cluster, "open slots", repair)?;
        are_open_fixed = fix_open_slot(&mut cluster, slot, repair)?;
        is_sound = are_open_fixed;
        if !is_sound {
            break;
        }
    }
    let covered: BTreeSet<u16> =
        cluster.members.iter().flat_map(|member| member.node.slots.iter().copied()).collect();
    findings.uncovered = (0..SLOT_COUNT).filter(|slot| !covered.contains(slot)).collect();
    check::print_coverage(&findings, &cluster.operator);
    if !findings.uncovered.is_empty() {
        require_reachable(&cluster, "slots coverage", repair)?;
        let count = findings.uncovered.len();
        let are_covered = cover(&mut cluster, &findings.uncovered, repair)? == count;
        if are_covered && cluster.unreachable_primaries == 0 {
            serving::wait(cluster.members_at(|_| true), context)?;
        }
        is_sound = are_covered && are_open_fixed;
    }
    if command.searches_multiple_owners {
        is_sound = fix_multiple_owners(&mut cluster, repair)? && is_sound;
    }
    Ok(i32::from(!is_sound))
}

/// Refuses a repair while primaries are unreachable, unless the options allow it.
/// Their slots and keys would look lost.
fn require_reachable(cluster: &Cluster, what: &str, repair: &Repair<'_>) -> Outcome {
    let count = cluster.unreachable_primaries;
    if count == 0 || repair.command.gives_up_unreachable {
        return Ok(());
    }
    let text = format!(
        "*** Fixing {what} with {count} unreachable masters is dangerous: redis-cli will assume that slots about masters that \
         are not reachable are not covered, and will try to reassign them to the reachable nodes. This can cause data loss \
         and is rarely what you want to do. If you really want to proceed use the --cluster-fix-with-unreachable-masters \
         option."
    );
    Err(Error::new(ErrorKind::Refused, text).at(Some(Level::Warning)))
}

/// The nodes that are involved in an open slot.
#[derive(Debug, Default)]
struct Parties {
    /// The nodes that own the slot or have keys of it.
    owners: Vec<usize>,
    migrating: Vec<usize>,
    importing: Vec<usize>,
}

/// Repairs a slot that is migrating or importing at some node. Returns false if that is impossible.
fn fix_open_slot(cluster: &mut Cluster, slot: u16, repair: &Repair<'_>) -> Outcome<bool> {
    log!(cluster.operator, Information, ">>> Fixing open slot {slot}\n");
    let mut parties = find_parties(cluster, slot)?;
    let single = if let [owner] = parties.owners[..] { Some(owner) } else { None };
    find_states(cluster, slot, single, &mut parties)?;
    let shown = (addresses(cluster, &parties.migrating), addresses(cluster, &parties.importing));
    if !shown.0.is_empty() {
        out!(cluster.operator, "Set as migrating in: {}\n", shown.0);
    }
    if !shown.1.is_empty() {
        out!(cluster.operator, "Set as importing in: {}\n", shown.1);
    }
    let owner = if single.is_some() { single } else { choose_owner(cluster, slot, &mut parties, repair)? };
    let Some(owner) = owner else { return Ok(false) };
    if parties.owners.len() > 1 {
        depose_others(cluster, slot, owner, &mut parties)?;
    }
    if single.is_none() && parties.owners.len() > 1 {
        let owners = &parties.owners;
        serving::wait(cluster.members_at(|index| owners.contains(&index)), repair.context)?;
    }
    match (&parties.migrating[..], &parties.importing[..]) {
        (&[source], &[target]) => {
            let from = cluster.address(source);
            let to = cluster.address(target);
            log!(cluster.operator, Information, ">>> Case 1: Moving slot {slot} from {from} to {to}\n");
            repair.move_slot(cluster, slot, source, target, WARM)?;
        }
        ([], importing @ [_, ..]) => bring_keys_home(cluster, slot, owner, importing, repair)?,
        (&[source], importing @ [_, _, ..]) => {
            for &index in importing {
                if cluster.count_keys(index, slot)? > 0 {
                    return Ok(cannot_fix(cluster, owner, &shown));
                }
            }
            finish_or_close(cluster, slot, source, importing, repair)?;
        }
        (&[source], []) if source == owner || cluster.count_keys(source, slot)? == 0 => {
            log!(
                cluster.operator,
                Information,
                ">>> Case 4: Closing slot {slot} on {}\n",
                cluster.address(source)
            );
            cluster.set_stable(source, slot)?;
        }
        _ => return Ok(cannot_fix(cluster, owner, &shown)),
    }
    Ok(true)
}

fn cannot_fix(cluster: &Cluster, owner: usize, shown: &(String, String)) -> bool {
    log!(
        cluster.operator,
        Error,
        "[ERR] Sorry, redis-cli can't fix this slot yet (work in progress). Slot is set as migrating in {}, as importing in \
         {}, owner is {}\n",
        shown.0,
        shown.1,
        cluster.address(owner)
    );
    false
}

fn find_parties(cluster: &mut Cluster, slot: u16) -> Outcome<Parties> {
    let mut parties = Parties::default();
    for index in cluster.primaries() {
        if cluster.members[index].node.slots.binary_search(&slot).is_ok() {
            parties.owners.push(index);
        } else if cluster.count_keys(index, slot)? > 0 {
            log!(
                cluster.operator,
                Warning,
                "*** Found keys about slot {slot} in non-owner node {}!\n",
                cluster.address(index)
            );
            parties.owners.push(index);
        }
    }
    Ok(parties)
}

/// Finds the nodes that are migrating or importing the slot.
/// A node that only has keys of the slot counts as importing.
fn find_states(cluster: &mut Cluster, slot: u16, owner: Option<usize>, parties: &mut Parties) -> Outcome {
    for index in cluster.primaries() {
        let node = &cluster.members[index].node;
        if node.migrating.contains_key(&slot) {
            parties.migrating.push(index);
        } else if node.importing.contains_key(&slot) {
            parties.importing.push(index);
        } else if Some(index) != owner && cluster.count_keys(index, slot)? > 0 {
            log!(
                cluster.operator,
                Warning,
                "*** Found keys about slot {slot} in node {}!\n",
                cluster.address(index)
            );
            parties.importing.push(index);
        }
    }
    Ok(())
}

/// Chooses the owner of a slot. If the choice is ambiguous, `--cluster-fix-owner` decides.
/// Otherwise the primary with the most keys becomes the owner.
fn choose_owner(
    cluster: &mut Cluster,
    slot: u16,
    parties: &mut Parties,
    repair: &Repair<'_>,
) -> Outcome<Option<usize>> {
    let verdict = fix_ambiguous::judge(cluster, slot, repair.command.owner.as_deref())?;
    let owner = match verdict {
        Verdict::Refused => return Ok(None),
        Verdict::Told(owner) => Some(owner),
        Verdict::Clear => {
            log!(
                cluster.operator,
                Information,
                ">>> No single clear owner for the slot, selecting an owner by # of keys...\n"
            );
            let all = cluster.primaries();
            with_most_keys(cluster, &all, slot)?
        }
    };
    let Some(owner) = owner else {
        log!(cluster.operator, Error, "[ERR] Can't select a slot owner. Impossible to fix.\n");
        return Ok(None);
    };
    let owner = able_owner(cluster, slot, owner, &parties.owners)?;
    log!(cluster.operator, Warning, "*** Configuring {} as the slot owner\n", cluster.address(owner));
    cluster.set_stable(owner, slot)?;
    set_owner(cluster, owner, slot, false)?;
    parties.migrating.retain(|index| *index != owner);
    parties.importing.retain(|index| *index != owner);
    Ok(Some(owner))
}

/// Removes the slot from all nodes except its owner.
/// These nodes then count as importing, because their keys move next.
fn depose_others(cluster: &mut Cluster, slot: u16, owner: usize, parties: &mut Parties) -> Outcome {
    for index in parties.owners.clone().into_iter().filter(|index| *index != owner) {
        delete_slot(cluster, index, slot)?;
        cluster.set_slot(index, slot, "node", owner)?;
        cluster.set_slot(index, slot, "importing", owner)?;
        parties.migrating.retain(|other| *other != index);
        parties.importing.retain(|other| *other != index);
        parties.importing.push(index);
    }
    Ok(())
}

/// Moves the keys that nodes hold of a slot to its owner.
fn bring_keys_home(
    cluster: &mut Cluster,
    slot: u16,
    owner: usize,
    importing: &[usize],
    repair: &Repair<'_>,
) -> Outcome {
    log!(
        cluster.operator,
        Information,
        ">>> Case 2: Moving all the {slot} slot keys to its owner {}\n",
        cluster.address(owner)
    );
    for &index in importing.iter().filter(|index| **index != owner) {
        repair.move_slot(cluster, slot, index, owner, COLD)?;
        log!(cluster.operator, Information, ">>> Setting {slot} as STABLE in {}\n", cluster.address(index));
        cluster.set_stable(index, slot)?;
    }
    for index in cluster.other_primaries(owner) {
        cluster.set_slot(index, slot, "NODE", owner)?;
    }
    Ok(())
}

/// Repairs a slot that one node is migrating and several nodes are importing.
/// The slot moves to the target of the migration if that node is importing it. Otherwise the slot stays.
fn finish_or_close(
    cluster: &mut Cluster,
    slot: u16,
    source: usize,
    importing: &[usize],
    repair: &Repair<'_>,
) -> Outcome {
    let target_id = cluster.members[source].node.migrating.get(&slot).cloned().unwrap_or_default();
    let target = importing.iter().copied().find(|&index| cluster.members[index].node.id == target_id);
    let Some(target) = target else {
        log!(
            cluster.operator,
            Information,
            ">>> Case 3: Closing slot {slot} on both migrating and importing nodes.\n"
        );
        cluster.set_stable(source, slot)?;
        return importing.iter().try_for_each(|&index| cluster.set_stable(index, slot));
    };
    log!(
        cluster.operator,
        Information,
        ">>> Case 3: Moving slot {slot} from {} to {} and closing it on all the other importing nodes.\n",
        cluster.address(source),
        cluster.address(target)
    );
    repair.move_slot(cluster, slot, source, target, WARM)?;
    importing.iter().filter(|index| **index != target).try_for_each(|&index| cluster.set_stable(index, slot))
}

/// Gives uncovered slots to primaries, after asking. Returns how many.
fn cover(cluster: &mut Cluster, uncovered: &[u16], repair: &Repair<'_>) -> Outcome<usize> {
    log!(cluster.operator, Information, ">>> Fixing slots coverage...\n");
    let mut holders: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
    for &slot in uncovered {
        let mut nodes = Vec::new();
        for index in cluster.primaries() {
            if cluster.count_keys(index, slot)? > 0 {
                nodes.push(index);
            }
        }
        holders.insert(slot, nodes);
    }
    let with = |wanted: fn(usize) -> bool| -> Vec<u16> {
        holders.iter().filter(|(_, nodes)| wanted(nodes.len())).map(|(slot, _)| *slot).collect()
    };
    let none = with(|count| count == 0);
    let single = with(|count| count == 1);
    let several = with(|count| count > 1);
    let mut fixed = 0;
    let no_keys = (
        "The following uncovered slots have no keys across the cluster:",
        "Fix these slots by covering with a random node?",
    );
    let one_node = (
        "The following uncovered slots have keys in just one node:",
        "Fix these slots by covering with those nodes?",
    );
    for (slots, (headline, question)) in [(none, no_keys), (single, one_node)] {
        if !ask(cluster, headline, &slots, question) {
            continue;
        }
        let primaries = cluster.primaries();
        for slot in slots {
            let Some(&owner) = holders[&slot].first().or_else(|| fastrand::choice(&primaries)) else { break };
            log!(cluster.operator, Information, ">>> Covering slot {slot} with {}\n", cluster.address(owner));
            set_owner(cluster, owner, slot, false)?;
            fixed += 1;
        }
    }
    Ok(fixed + gather_in_one_place(cluster, several, &holders, repair)?)
}

/// Covers uncovered slots of which several nodes have keys.
/// Needs a chosen owner for the slot and the consent of the user. Returns the number of covered slots.
fn gather_in_one_place(
    cluster: &mut Cluster,
    slots: Vec<u16>,
    holders: &BTreeMap<u16, Vec<usize>>,
    repair: &Repair<'_>,
) -> Outcome<usize> {
    let mut targets = BTreeMap::new();
    for slot in slots {
        if let Verdict::Told(owner) = fix_ambiguous::judge(cluster, slot, repair.command.owner.as_deref())? {
            targets.insert(slot, owner);
        }
    }
    let slots: Vec<u16> = targets.keys().copied().collect();
    let headline = "The following uncovered slots have keys in multiple nodes:";
    if !ask(cluster, headline, &slots, "Fix these slots by moving keys into a single node?") {
        return Ok(0);
    }
    for (&slot, &target) in &targets {
        set_owner(cluster, target, slot, true)?;
        for &source in holders[&slot].iter().filter(|index| **index != target) {
            cluster.set_slot(source, slot, "NODE", target)?;
        }
    }
    let involved: BTreeSet<usize> =
        targets.iter().flat_map(|(slot, target)| holders[slot].iter().chain([target])).copied().collect();
    serving::wait(cluster.members_at(|index| involved.contains(&index)), repair.context)?;
    for (slot, target) in targets {
        gather_keys(cluster, slot, target, &holders[&slot], repair)?;
    }
    Ok(slots.len())
}

/// Moves the keys of a slot from the other nodes to its new owner.
fn gather_keys(
    cluster: &mut Cluster,
    slot: u16,
    target: usize,
    holders: &[usize],
    repair: &Repair<'_>,
) -> Outcome {
    log!(
        cluster.operator,
        Information,
        ">>> Covering slot {slot} moving keys to {}\n",
        cluster.address(target)
    );
    for &source in holders.iter().filter(|index| **index != target) {
        // MIGRATE is not redirected while the slot is importing. So it finds the keys.
        cluster.set_slot(source, slot, "IMPORTING", target)?;
        repair.move_slot(cluster, slot, source, target, COLD)?;
        cluster.set_stable(source, slot)?;
    }
    Ok(())
}

/// Leaves one owner for every slot. Returns false if a slot could not be repaired.
fn fix_multiple_owners(cluster: &mut Cluster, repair: &Repair<'_>) -> Outcome<bool> {
    log!(cluster.operator, Information, ">>> Check for multiple slot owners...\n");
    let several = check::find_multiple_owners(cluster)?;
    for (slot, owners) in &several {
        log!(cluster.operator, Error, "[WARNING] Slot {slot} has {} owners:\n", owners.len());
        owners.iter().for_each(|node| log!(cluster.operator, Error, "    {node}\n"));
        log!(cluster.operator, Information, ">>> Fixing multiple owners for slot {slot}...\n");
        let mut candidates = cluster.primaries();
        candidates.retain(|&index| owners.contains(&cluster.address(index)));
        let owner = match fix_ambiguous::judge(cluster, *slot, repair.command.owner.as_deref())? {
            Verdict::Refused => return Ok(false),
            Verdict::Told(owner) => Some(owner),
            Verdict::Clear => with_most_keys(cluster, &candidates, *slot)?,
        };
        let Some(owner) = owner else { return Ok(false) };
        let owner = able_owner(cluster, *slot, owner, &candidates)?;
        log!(cluster.operator, Information, ">>> Setting slot {slot} owner: {}\n", cluster.address(owner));
        set_owner(cluster, owner, *slot, false)?;
        for index in cluster.other_primaries(owner) {
            let keys = cluster.count_keys(index, *slot)?;
            delete_slot(cluster, index, *slot)?;
            cluster.set_slot(index, *slot, "node", owner)?;
            if keys > 0 {
                repair.move_slot(cluster, *slot, index, owner, COLD)?;
            }
        }
    }
    log!(cluster.operator, Success, "[OK] No multiple owners found.\n");
    Ok(true)
}

/// Makes a node the owner of a slot with a new config epoch, in one transaction.
fn set_owner(cluster: &mut Cluster, owner: usize, slot: u16, close: bool) -> Outcome {
    let number = slot.to_string();
    let member = &mut cluster.members[owner];
    member.call_or_complain(&["MULTI"])?;
    member.call_or_complain(&["CLUSTER", "DELSLOTS", &number])?;
    member.call_or_complain(&["CLUSTER", "ADDSLOTS", &number])?;
    if close {
        member.call_or_complain(&["CLUSTER", "SETSLOT", &number, "STABLE"])?;
    }
    member.call_or_complain(&["CLUSTER", "BUMPEPOCH"])?;
    let reply = member.call_or_complain(&["EXEC"])?;
    /// The index of the ADDSLOTS reply. Errors of the other commands are harmless.
    const ADDSLOTS_INDEX: usize = 1;
    let added = reply.as_elements().and_then(|replies| replies.get(ADDSLOTS_INDEX));
    if let Some(error) = added.and_then(|reply| reply.as_error()) {
        abort!(Node: "Node {} replied with error:\n{error}", member.node.address());
    }
    member.add_slot(slot);
    Ok(())
}

/// Removes the owner of a slot in the view of a node. The slot may already have no owner there.
fn delete_slot(cluster: &mut Cluster, at: usize, slot: u16) -> Outcome {
    let member = &mut cluster.members[at];
    if let Err(error) = member.call(&["CLUSTER", "DELSLOTS", &slot.to_string()])
        && member.knows_owner_of(slot)?
    {
        abort!(Node: "Node {} replied with error:\n{error}", member.node.address());
    }
    member.node.slots.retain(|other| *other != slot);
    Ok(())
}

fn with_most_keys(cluster: &mut Cluster, candidates: &[usize], slot: u16) -> Outcome<Option<usize>> {
    let mut best: Option<(usize, i64)> = None;
    for &index in candidates {
        let keys = cluster.count_keys(index, slot)?;
        if best.is_none_or(|(_, most)| keys > most) {
            best = Some((index, keys));
        }
    }
    Ok(best.map(|(index, _)| index))
}

fn addresses(cluster: &Cluster, indexes: &[usize]) -> String {
    indexes.iter().map(|&index| cluster.address(index)).collect::<Vec<_>>().join(",")
}

/// Shows slots and asks whether to repair them. `--cluster-yes` answers this question only with JSON output.
fn ask(cluster: &Cluster, headline: &str, slots: &[u16], question: &str) -> bool {
    if slots.is_empty() {
        return false;
    }
    out!(cluster.operator, "{headline}\n{}\n", format_slots(slots, cluster.operator.manner.style));
    cluster.operator.confirm_in_any_case(question)
}
