//! Handles the messages of the executor.

use super::ClusterMachine;
use crate::interface::{LogLevel, NodeMessage};
use crate::{HostAddress, NodeFlags, SlotSet};
use std::sync::Arc;

impl ClusterMachine {
    pub(super) fn on_node_message(&mut self, message: NodeMessage) {
        self.progress_at = self.monotonic();
        self.watch_executor();
        self.send_owed_pongs();
        match message {
            NodeMessage::Status(status) => {
                self.record_synced(&status);
                self.status = status;
                self.status_at = self.monotonic();
                self.pending_checks.manual_failover = true;
            }
            NodeMessage::Loaded { slots_with_keys } => {
                self.check_loaded_slots(&slots_with_keys);
                self.restart_check.record_loaded();
                self.run_restart_check();
            }
            NodeMessage::Published { publication, sharded } => self.spread(publication, sharded),
            NodeMessage::Paused { ticket, offset } => self.on_paused(ticket, offset),
            NodeMessage::Applied { version } => self.on_applied(version),
            NodeMessage::Reclaim { slots, above_epoch } => self.reclaim_slots(slots, above_epoch),
            NodeMessage::AgreeOnEpoch { ticket, above, source, slots } => {
                self.agree_on_epoch(ticket, above, source, &slots);
            }
            NodeMessage::Progress => {}
            NodeMessage::ConfigChanged(config) => self.set_config(config),
        }
    }

    /// Allows this replica to replace its primary once it has the data of the primary. A status can be older than a change of
    /// the primary. It counts only if the executor has confirmed the view with this change.
    fn record_synced(&mut self, status: &crate::NodeStatus) {
        if self.never_synced && status.has_been_in_step && self.views.applied >= self.views.fence {
            self.never_synced = false;
            self.changed();
        }
    }

    /// Compares the keys on disk with nodes.conf after a restart, because the two may disagree. The node takes over slots with
    /// keys that have no owner. Slots of other nodes become importing, so that the operator can decide. Slots that this node
    /// has given away are an exception. Their keys exist on two nodes, so this node deletes them.
    fn check_loaded_slots(&mut self, slots_with_keys: &SlotSet) {
        if !self.me().is_primary() {
            return;
        }
        let is_given =
            |slot: &u16| self.slots.owner(*slot).is_some() && !self.slots.importing().contains_key(slot);
        let given: SlotSet = slots_with_keys
            .intersection(&self.slots.stale_keys(&self.table))
            .iter()
            .filter(is_given)
            .collect();
        if !given.is_empty() {
            let slots = given.ranges();
            let text =
                format!("I have keys for slots that I have given to other nodes. Deleting them: {slots}");
            self.log(LogLevel::Warning, text);
            self.orders.extend(self.slots.release_keys(&self.table, &given));
            self.changed();
        }
        for slot in slots_with_keys.minus(&given).iter() {
            let owner = self.slots.owner(slot);
            if owner == Some(self.myself) || self.slots.importing().contains_key(&slot) {
                continue;
            }
            let text = match owner {
                None => {
                    self.slots.adopt(&mut self.table, self.myself, &SlotSet::from_iter([slot]));
                    format!("I have keys for unassigned slot {slot}. Taking responsibility for it.")
                }
                Some(owner) => {
                    self.slots.set_importing(slot, Some(owner));
                    format!(
                        "I have keys for slot {slot}, but the slot is assigned to another node. \
                         Setting it to importing state."
                    )
                }
            };
            self.log(LogLevel::Warning, text);
            self.pending_checks.state = true;
            self.changed();
        }
    }

    fn set_config(&mut self, config: Arc<crate::ClusterConfig>) {
        let old = std::mem::replace(&mut self.config, config);
        if old.announce_host.is_some() && self.config.announce_host.is_none() {
            // The next message from a peer shows the address that the peer uses for this node.
            self.me_mut().host = HostAddress::unknown();
            self.changed();
        }
        if old.nodes_conf_without_auxiliary != self.config.nodes_conf_without_auxiliary {
            self.changed();
        }
        self.apply_config();
    }

    /// Copies the configuration into the table entry of this node.
    pub(super) fn apply_config(&mut self) {
        let config = self.config.clone();
        let ports = config.announced_ports();
        let me = self.me_mut();
        let mut flags = me.flags;
        flags.clear(NodeFlags::NO_FAILOVER);
        if !config.stands_by_itself() {
            flags.set(NodeFlags::NO_FAILOVER);
        }
        let host = config.announce_host.clone().map_or_else(|| me.host.clone(), HostAddress::from);
        let is_same = me.flags == flags
            && me.host == host
            && (me.port, me.other_port, me.bus_port) == (ports.port, ports.other_port, ports.bus_port)
            && me.hostname == config.announce_hostname
            && me.human_name == config.announce_human_name
            && me.client == config.announce_client;
        me.flags = flags;
        me.host = host;
        (me.port, me.other_port, me.bus_port) = (ports.port, ports.other_port, ports.bus_port);
        me.hostname = config.announce_hostname.clone();
        me.human_name = config.announce_human_name.clone();
        me.client = config.announce_client.clone();
        self.pending_checks.state = true;
        self.views.is_dirty = true;
        if !is_same {
            self.changed();
            self.announce();
        }
    }
}
