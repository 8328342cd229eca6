//! Plans the repairs of `--cluster fix` for each slot, from the known facts about the slot.

use super::step::{Action, Cost, PlannedStep, Risk};

/// The known facts about a slot.
#[derive(Clone, Debug, Default)]
pub struct SlotState {
    pub slot: u16,
    /// The primaries that own the slot, move it or have keys of it.
    pub parties: Vec<Party>,
}

/// The part of one primary in a slot.
#[derive(Clone, Debug, Default)]
pub struct Party {
    /// The index of the member.
    pub node: usize,
    pub id: String,
    pub address: String,
    pub epoch: u64,
    pub is_owner: bool,
    pub keys: u64,
    /// The ID of the other node of a move.
    pub migrating_to: Option<String>,
    pub importing_from: Option<String>,
}

impl Party {
    pub fn is_involved(&self) -> bool {
        self.is_owner || self.keys > 0 || self.migrating_to.is_some() || self.importing_from.is_some()
    }
}

impl SlotState {
    pub fn owners(&self) -> Vec<&Party> {
        self.with(|party| party.is_owner)
    }

    /// The primaries that have keys of the slot.
    pub fn holders(&self) -> Vec<&Party> {
        self.with(|party| party.keys > 0)
    }

    /// Whether the choice of an owner is a guess about data.
    pub fn is_ambiguous(&self) -> bool {
        self.holders().len() > 1 && self.owners().len() != 1
    }

    fn with(&self, is_wanted: fn(&Party) -> bool) -> Vec<&Party> {
        self.parties.iter().filter(|party| is_wanted(party)).collect()
    }

    fn in_words(&self) -> String {
        let words = self.parties.iter().map(|Party { address, is_owner, epoch, keys, .. }| {
            let claim = if *is_owner { "owns it" } else { "does not own it" };
            format!("{address} {claim}, epoch {epoch}, {keys} keys")
        });
        words.collect::<Vec<_>>().join("; ")
    }

    /// Adds the slot, its keys and these facts to a step.
    fn attach_to(self, step: PlannedStep) -> PlannedStep {
        assert!(!self.is_ambiguous() || step.risk == Risk::High, "a guess about data has a high risk");
        let cost = Cost { slots: 1, keys: self.parties.iter().map(|party| party.keys).sum(), bytes: 0 };
        PlannedStep { slots: vec![self.slot], cost, evidence: Some(self), ..step }
    }
}

/// Open slots have one step each. The other `uncovered` slots go to a node that has keys of them.
pub fn repairs(open: Vec<SlotState>, uncovered: Vec<SlotState>, lacks_primaries: bool) -> Vec<PlannedStep> {
    let count = open.len() + uncovered.len();
    let mut steps: Vec<PlannedStep> = open.into_iter().map(repair_of_open_slot).collect();
    let mut empty = Vec::new();
    for state in uncovered {
        match repair_of_uncovered_slot(&state) {
            Some(step) => steps.push(state.attach_to(step)),
            None => empty.push(state.slot),
        }
    }
    if !empty.is_empty() {
        let text = format!("give {} slots without an owner and without keys to any primary", empty.len());
        let cost = Cost { slots: empty.len(), ..Cost::default() };
        let why = "no reachable node has keys of them; nodes that cannot be reached may";
        let risk = if lacks_primaries { Risk::High } else { Risk::Low };
        steps.push(PlannedStep::new(Action::Cover, text, risk, why).with(empty, cost));
    }
    assert_eq!(steps.iter().map(|step| step.slots.len()).sum::<usize>(), count, "each slot has one repair");
    steps
}

fn repair_of_open_slot(state: SlotState) -> PlannedStep {
    let slot = state.slot;
    let known = state.in_words();
    let claims = state.with(|party| party.is_owner || party.keys > 0).len();
    let migrating = state.with(|party| party.migrating_to.is_some());
    let importing = state.with(|party| party.importing_from.is_some());
    let step = match (&state.owners()[..], &migrating[..], &importing[..]) {
        ([_], [source], [target]) => {
            let text =
                format!("finish moving slot {slot} from {} to {} ({known})", source.address, target.address);
            let step = PlannedStep::new(
                Action::FinishMove,
                text,
                Risk::Low,
                "both nodes say that it is moving there",
            );
            PlannedStep { from: Some(source.id.clone()), ..towards(target, step) }
        }
        ([owner], ..) if claims == 1 => {
            let text = format!("close slot {slot}, which stays at {} ({known})", owner.address);
            let why = "it has one owner, and no other node has keys of it";
            towards(owner, PlannedStep::new(Action::Close, text, Risk::Low, why))
        }
        ([owner], ..) => {
            let text = format!("move the keys of slot {slot} home to {} ({known})", owner.address);
            let why =
                "keys that are on both sides are compared; they are replaced only if told, and saved before";
            towards(owner, PlannedStep::new(Action::MoveKeys, text, Risk::Medium, why))
        }
        _ => {
            let text = format!("give slot {slot} to the node with the most keys of it ({known})");
            PlannedStep::new(Action::ChooseOwner, text, Risk::High, "it has no single owner: this is a guess")
        }
    };
    state.attach_to(step)
}

/// Returns `None` if no node has keys of the slot.
fn repair_of_uncovered_slot(state: &SlotState) -> Option<PlannedStep> {
    let holders = state.holders();
    let target = holders.iter().max_by_key(|holder| holder.keys)?;
    let give = format!("give slot {} to {}", state.slot, target.address);
    let known = state.in_words();
    let step = if holders.len() == 1 {
        let why = "it has no owner, and only this node has keys of it";
        PlannedStep::new(Action::Cover, format!("{give} ({known})"), Risk::Medium, why)
    } else {
        let text = format!("{give} and move the others' keys there ({known})");
        let why = "several nodes have keys of it: which are newer is a guess";
        PlannedStep::new(Action::GatherKeys, text, Risk::High, why)
    };
    Some(towards(target, step))
}

fn towards(party: &Party, step: PlannedStep) -> PlannedStep {
    PlannedStep { to: Some(party.id.clone()), ..step }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_owners_are_detected() {
        for (owners, holders, expected) in [
            (&[0][..], &[0, 1][..], false),
            (&[], &[1], false),
            (&[0, 1], &[1], false),
            (&[0, 1], &[], false),
            (&[0, 1], &[0, 1], true),
            (&[], &[0, 2], true),
            (&[3, 4], &[0, 2], true),
        ] {
            let party = |node| Party {
                is_owner: owners.contains(&node),
                keys: holders.contains(&node).into(),
                ..Party::default()
            };
            let state = SlotState { slot: 0, parties: (0..5).map(party).collect() };
            assert_eq!(state.is_ambiguous(), expected, "{owners:?} {holders:?}");
        }
    }

    #[test]
    #[should_panic(expected = "a guess about data has a high risk")]
    fn no_guess_looks_harmless() {
        let state = SlotState { slot: 5, parties: vec![Party { keys: 1, ..Party::default() }; 2] };
        state.attach_to(PlannedStep::new(Action::Cover, String::new(), Risk::Medium, ""));
    }
}
