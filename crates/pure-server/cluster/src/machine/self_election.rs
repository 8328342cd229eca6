//! Connects [`super::provisional_primary`] and [`super::ratification`] to the other parts.

use super::effects::{Action, Effect};
use super::{ClusterMachine, epochs, provisional_primary, ratification, slots};
use crate::messages::{Extensions, Header};
use crate::view::NodeKey;
use crate::{LogLevel, SafeSlots};
use shoal_replication::quorum::Rule;
use shoal_state_machine::record_situation;

impl ClusterMachine {
    pub(super) fn review_provisional_primary(&mut self) {
        let support = self.election.replacement_support(&self.state, self.health.status());
        let effects = self.provisional_primary.review(&mut self.state, self.health.status(), support);
        self.carry_out(effects);
    }

    pub(super) fn review_ratification(&mut self) {
        // The voters compare the announced claim.
        if self.announcements.is_current() {
            let has_outdated_claim = self.slot_claims.needs_ratification(&self.state) && !self.is_replaced();
            let requests = self.ratification.cron(&mut self.state, &mut self.rng, has_outdated_claim);
            self.carry_out(requests);
        }
    }

    /// Whether another primary leads this shard by now. The slots that this node still has are leftovers for
    /// that one, and a greater epoch would keep them here.
    fn is_replaced(&self) -> bool {
        let me = self.state.me();
        let has_successor = self.state.nodes().iter().any(|(_, node)| {
            node.is_primary() && node.shard_id == me.shard_id && node.config_epoch > me.config_epoch
        });
        let is_replaced = has_successor && !self.election.is_leader(&self.state, self.health.status());
        record_situation("a replaced primary has an unconfirmed claim", || is_replaced);
        is_replaced
    }

    pub(super) fn learn_about_provisional_primaries(
        &mut self,
        sender: NodeKey,
        header: &Header,
        extensions: &Extensions,
    ) {
        let state = &mut self.state;
        let status = self.health.status();
        state.record_ratification(extensions.last_ratification);
        if let Some(request) = &extensions.ratification {
            let is_leader = self.election.is_leader(state, status) && self.announcements.is_current();
            let updates = ratification::on_request(state, sender, header, request, status, is_leader);
            self.carry_out(updates);
        }
        if extensions.is_provisional
            && self.state.is_of_my_shard(sender)
            && self.state.provisional_primary().is_none()
        {
            self.review_provisional_primary();
        }
    }

    /// Whether a config epoch without votes would apply only to slots that this shard certainly owns.
    pub(super) fn may_take_epoch_alone(&self) -> bool {
        let state = &self.state;
        let is_certain =
            self.election.is_leader(state, self.health.status()) && !self.slot_claims.is_confirming(state);
        !state.me().is_provisional && (is_certain || !state.is_self_electing())
    }

    /// An elected primary lacks the votes of its predecessor, which may contest an unconfirmed claim.
    pub(super) fn outdate_open_claims(&mut self) {
        if self.state.is_self_electing() && Rule::RenewClaims.applies() {
            self.state.record_ratification(self.state.me().config_epoch);
        }
    }

    /// Promotes this replica to a provisional primary, after the members of its shard have elected it.
    pub(super) fn promote_provisional_primary(&mut self, safe: &SafeSlots) {
        let state = &mut self.state;
        let Some(claimed) = provisional_primary::slots_to_claim(state, safe) else { return };
        let text = "The members have elected this deputy. It serves the safe slots of its shard. It gives no votes and \
                    moves no slots until every other shard has a leader that ratifies it.";
        state.log(LogLevel::Warning, text);
        epochs::set_config_epoch(state, safe.reserved_epoch);
        slots::set_as_primary(state, state.myself());
        state.me_mut().is_provisional = true;
        state.change_slots(|table, nodes| table.inherit_slots(nodes, &claimed));
        self.election.record_promotion(None);
        self.health.record_election_won(state);
        self.health.record_promotion(state);
        state.when_safe(Action::BroadcastPong);
        // The suspicions of this node count from now on.
        let suspected = state.nodes().suspected().to_vec();
        self.carry_out(suspected.into_iter().map(Effect::Suspect));
    }
}
