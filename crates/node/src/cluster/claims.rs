//! With `durability`, a primary serves a slot only after a majority of the primaries has saved that it is the owner.
//!
//! Before that, a replica of the previous owner could be elected with this slot and a greater epoch. The cluster would then drop
//! the writes that this node has confirmed. A promoted or restarted node asks for all of its slots, because it does not know
//! which ones its predecessor had just taken.

use crate::base::Below;
use shoal_cluster::view::ViewRole;
use shoal_cluster::{NodeMessage, SlotSet};
use shoal_config::Durability;
use shoal_replication::quorum::Rule;
use shoal_state_machine::Monotonic;

/// The time after which an unanswered request is repeated. The cluster state machine has given it up by then.
const REPEAT_MS: u64 = shoal_cluster::slot_migration::AGREEMENT_MAX_MS;

#[derive(Debug, Default)]
pub(crate) struct Claims {
    confirmed: SlotSet,
    asked: Option<Request>,
}

#[derive(Debug)]
struct Request {
    ticket: u64,
    slots: SlotSet,
    at: Monotonic,
}

impl Claims {
    /// Holds the commands on unconfirmed slots, and asks for their confirmation.
    pub fn review(&mut self, below: &mut Below<'_>) {
        let Some(view) = below.view().cloned() else { return };
        let Some(myself) = view.my_facts() else { return };
        let own = if view.role == ViewRole::Primary { &myself.slots } else { &SlotSet::empty() };
        if below.core.config.durability == Durability::Async || !Rule::ConfirmClaims.applies() {
            self.confirmed.clone_from(own);
        }
        let slots = own.minus(&self.confirmed);
        self.confirmed = own.minus(&slots);
        let now = below.now.monotonic;
        self.asked.take_if(|asked| asked.slots != slots || now.ms_since(asked.at) >= REPEAT_MS);
        if self.asked.is_none() && !slots.is_empty() {
            let ticket = below.new_ticket();
            let request =
                NodeMessage::AgreeOnEpoch { ticket, above: 0, source: myself.id, slots: slots.ranges() };
            below.host.cluster_bus().notify(request);
            self.asked = Some(Request { ticket, slots: slots.clone(), at: now });
        }
        if below.pauses.hold_unconfirmed((!slots.is_empty()).then(|| Box::new(slots))) {
            below.resume_deferred();
        }
    }

    pub fn record_confirmed(&mut self, below: &mut Below<'_>, ticket: u64) {
        if let Some(asked) = self.asked.take_if(|asked| asked.ticket == ticket) {
            self.confirmed = self.confirmed.union(&asked.slots);
            self.review(below);
        }
    }

    /// Serves the present slots without a confirmation, because an operator has forced a takeover.
    pub fn trust_all(&mut self, below: &mut Below<'_>) {
        self.confirmed = SlotSet::full();
        self.review(below);
    }
}
