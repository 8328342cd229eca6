//! The CLUSTER commands that change state.

mod slots;

use super::effects::{Action, Check, Effect, Save};
use super::slots::set_as_primary;
use super::{ClusterMachine, epochs, gossip, key_moves};
use crate::command::{NodeName, unknown_node};
use crate::config::BUS_PORT_OFFSET;
use crate::messages::Body;
use crate::tables::{Node, SlotTable};
use crate::view::NodeKey;
use crate::{
    ClusterCommand, CommandReply, CommandResult, Contact, FailoverKind, HostAddress, LogLevel, NodeFlags,
    NodeId, ResetKind, ViewAction,
};
use shoal_protocol::slot::SLOT_COUNT;
use std::net::IpAddr;

type Outcome<T = ()> = Result<T, crate::CommandError>;

impl ClusterMachine {
    /// Runs a command. A refusal is answered at once.
    /// Any other reply follows after the save, and after the views that the command caused.
    pub(super) fn on_command(&mut self, ticket: u64, command: ClusterCommand) {
        let save = match command {
            ClusterCommand::Refresh
            | ClusterCommand::GrantSlots { .. }
            | ClusterCommand::CloseLinks { .. } => Save::NotNeeded,
            ClusterCommand::SaveConfig => Save::Requested,
            _ => Save::Awaited,
        };
        match self.run_command(command) {
            Err(text) => self.carry_out_one(Effect::Reply(ticket, Err(text))),
            Ok(reply) => {
                self.state.request(Check::View);
                self.state.when_safe(Action::Reply { ticket, reply, save });
            }
        }
    }

    fn run_command(&mut self, command: ClusterCommand) -> CommandResult {
        match command {
            ClusterCommand::Meet { host, port, bus_port, reached_at } => {
                self.links.set_reached_at(reached_at);
                self.meet(&host, port, bus_port)?;
            }
            ClusterCommand::AddSlots { slots } => {
                self.add_slots(&slots)?;
                // The founder of a cluster takes all slots, and the other nodes wait for this news.
                if slots.len() == usize::from(SLOT_COUNT) {
                    self.state.when_safe(Action::BroadcastPong);
                }
            }
            ClusterCommand::DeleteSlots { slots } => self.delete_slots(&slots)?,
            ClusterCommand::FlushSlots { database_is_empty } => {
                refuse_if(!database_is_empty, "ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")?;
                self.state.change_slots(SlotTable::flush);
                self.state.health_changed();
            }
            ClusterCommand::SetSlot { slot, action, keys_in_slot } => {
                self.set_slot(slot, action, keys_in_slot)?;
            }
            ClusterCommand::Replicate { node, database_is_empty } => {
                self.replicate(&node, database_is_empty)?;
            }
            ClusterCommand::ResumeMoves { moves } => key_moves::resume(&mut self.state, &moves),
            ClusterCommand::LeaveShard => {
                // The other nodes know a replica with the epoch of its primary.
                if self.state.me().is_replica() {
                    epochs::bump_config_epoch(&mut self.state);
                    self.state.change_slots(|slots, nodes| slots.leave_shard(nodes));
                }
                self.leave_shard();
                self.state.health_changed();
                self.state.when_safe(Action::BroadcastPong);
            }
            ClusterCommand::Forget { node } => self.forget(&node)?,
            ClusterCommand::Reset { kind, database_is_empty } => self.reset(kind, database_is_empty)?,
            ClusterCommand::Failover { kind } => self.failover(kind)?,
            ClusterCommand::HandOver => {
                let ping = self.hand_over.ask_best(&mut self.state);
                if ping.is_none() && !self.hand_over.await_replaced(&self.state, self.election.replaced()) {
                    return Err("ERR No replica can take over".into());
                }
                self.carry_out(ping);
            }
            ClusterCommand::SetConfigEpoch { epoch } => self.set_config_epoch(epoch)?,
            ClusterCommand::TakeSlots { slots, from, epoch, epoch_max } => {
                self.take_slots(&slots, from, epoch, epoch_max)?;
            }
            ClusterCommand::GrantSlots { slots } => {
                self.grant_slots(&slots)?;
                return Ok(CommandReply::Text(self.state.me().config_epoch.to_string()));
            }
            ClusterCommand::BumpEpoch => {
                let word = if epochs::bump_config_epoch(&mut self.state) { "BUMPED" } else { "STILL" };
                return Ok(CommandReply::Text(format!("{word} {}", self.state.me().config_epoch)));
            }
            ClusterCommand::OutrankLostMembers => epochs::outrank_lost_members(&mut self.state),
            ClusterCommand::CloseLinks { node, to, from } => self.close_links(&node, to, from)?,
            ClusterCommand::SaveConfig => self.state.changed(),
            ClusterCommand::Refresh => {}
        }
        Ok(CommandReply::Ok)
    }

    fn lookup(&self, name: &NodeName) -> Option<NodeKey> {
        self.state.nodes().find(&NodeId::parse(name)?)
    }

    fn close_links(&mut self, name: &NodeName, to: bool, from: bool) -> Outcome {
        let node =
            self.lookup(name).and_then(|key| self.state.node(key)).ok_or_else(|| unknown_node(name))?;
        let outgoing = if to { node.link } else { None };
        let accepted = if from { node.accepted_link } else { None };
        let links = [outgoing, accepted];
        self.carry_out(links.into_iter().flatten().map(Effect::Close));
        Ok(())
    }

    fn meet(&mut self, host: &str, port: i64, bus_port: Option<i64>) -> Outcome {
        let invalid = || format!("ERR Invalid node address specified: {host}:{port}");
        let address: IpAddr = host.parse().map_err(|_| invalid())?;
        let bus_port = bus_port.unwrap_or(port.saturating_add(i64::from(BUS_PORT_OFFSET)));
        let check = |port: i64| u16::try_from(port).ok().filter(|&port| port > 0).ok_or_else(invalid);
        self.begin_meeting(Contact { ip: address, port: check(port)?, bus_port: check(bus_port)? }, false);
        Ok(())
    }

    /// With `is_sought`, `cluster-join` has named the address, not an operator.
    pub(super) fn begin_meeting(&mut self, contact: Contact, is_sought: bool) {
        let host = HostAddress::from(contact.ip.to_string());
        let ports = (contact.port, 0, contact.bus_port);
        let added = gossip::begin_handshake(&mut self.state, &mut self.rng, host, ports, NodeFlags::MEET);
        if let Some(node) = added.and_then(|key| self.state.node_mut(key)) {
            node.is_sought = is_sought;
        }
        if let Some(key) = added
            && !self.state.is_silent()
        {
            self.links.connect(&mut self.state, key);
        }
    }

    fn replicate(&mut self, name: &NodeName, database_is_empty: bool) -> Outcome {
        let node = self.lookup(name).ok_or_else(|| unknown_node(name))?;
        refuse_if(node == self.state.myself(), "ERR Can't replicate myself")?;
        refuse_if(
            self.state.node(node).is_some_and(Node::is_replica),
            "ERR I can only replicate a master, not a replica.",
        )?;
        refuse_if(
            self.state.me().is_primary() && (self.state.me().has_slots() || !database_is_empty),
            "ERR To set a master the node must be empty and without assigned slots.",
        )?;
        self.follow(node);
        Ok(())
    }

    fn forget(&mut self, name: &NodeName) -> Outcome {
        let Some(node) = self.lookup(name) else {
            // Another node may have asked this node to forget it already.
            // Scripts of the operator must not fail because of that.
            let is_forgotten =
                NodeId::parse(name).is_some_and(|id| self.gossip.is_forgotten(&self.state, &id));
            return if is_forgotten { Ok(()) } else { Err(unknown_node(name)) };
        };
        refuse_if(node == self.state.myself(), "ERR I tried hard but I can't forget myself...")?;
        refuse_if(self.state.my_primary() == Some(node), "ERR Can't forget my master!")?;
        if let Some(id) = self.state.node(node).map(|node| node.id) {
            self.gossip.forget(&self.state, id);
        }
        self.remove_node(node);
        // The other nodes must forget the node, too.
        self.state.when_safe(Action::BroadcastPong);
        Ok(())
    }

    /// Makes a replica the empty primary of a new shard. A primary stays as it is.
    fn leave_shard(&mut self) {
        if self.state.me().is_replica() {
            let myself = self.state.myself();
            set_as_primary(&mut self.state, myself);
            self.election.record_promotion(None);
            self.state.add_view_actions([ViewAction::DropAllKeys]);
            let shard_id = NodeId::random(&mut self.rng);
            self.state.me_mut().shard_id = shard_id;
        }
    }

    fn reset(&mut self, kind: ResetKind, database_is_empty: bool) -> Outcome {
        refuse_if(
            !self.state.me().is_replica() && !database_is_empty,
            "ERR CLUSTER RESET can't be called with master nodes containing keys",
        )?;
        self.leave_shard();
        self.hand_over.end_pause(&mut self.state);
        self.state.change_slots(SlotTable::reset);
        self.identity.reset(&mut self.state);
        for key in self.state.nodes().keys() {
            self.remove_node(key);
        }
        self.state.me_mut().flags.clear(NodeFlags::MIGRATE_TO);
        self.state.me_mut().is_provisional = false;
        if kind == ResetKind::Hard {
            self.state.reset_epochs();
            self.state.log(LogLevel::Warning, "configEpoch set to 0 via CLUSTER RESET HARD");
            let myself = self.state.myself();
            let id = NodeId::random(&mut self.rng);
            self.state.nodes_mut().rename(myself, id);
            self.state.log(LogLevel::Notice, format!("Node hard reset, now I'm {id}"));
        }
        self.state.health_changed();
        Ok(())
    }

    fn failover(&mut self, kind: FailoverKind) -> Outcome {
        refuse_if(self.state.me().is_primary(), "ERR You should send CLUSTER FAILOVER to a replica")?;
        let primary = self.state.my_primary().ok_or("ERR I'm a replica but my master is unknown to me")?;
        let is_failed = self.state.node(primary).is_none_or(Node::is_failed);
        match kind {
            FailoverKind::Coordinated => {
                refuse_if(
                    is_failed || self.state.open_link(primary).is_none(),
                    "ERR Master is down or failed, please use CLUSTER FAILOVER FORCE",
                )?;
                self.election.begin_manual(&mut self.state, false);
                self.state.log(LogLevel::Warning, "Manual failover user request accepted.");
                self.carry_out_one(Effect::Send(primary, Body::ManualFailoverStart));
            }
            FailoverKind::Force => {
                self.election.begin_manual(&mut self.state, true);
                self.state.log(LogLevel::Warning, "Forced failover user request accepted.");
            }
            FailoverKind::Takeover => {
                self.state.log(LogLevel::Warning, "Taking over the master (user request).");
                if self.state.config().is_durable {
                    epochs::outrank_lost_members(&mut self.state);
                }
                epochs::bump_config_epoch(&mut self.state);
                self.replace_primary();
            }
        }
        Ok(())
    }

    fn set_config_epoch(&mut self, epoch: i64) -> Outcome {
        let new_epoch =
            u64::try_from(epoch).map_err(|_| format!("ERR Invalid config epoch specified: {epoch}"))?;
        refuse_if(
            self.state.nodes().len() > 1,
            "ERR The user can assign a config epoch only when the node does not know any other node.",
        )?;
        refuse_if(self.state.me().config_epoch != 0, "ERR Node config epoch is already non-zero")?;
        self.state.me_mut().config_epoch = new_epoch;
        self.state.log(LogLevel::Warning, format!("configEpoch set to {epoch} via CLUSTER SET-CONFIG-EPOCH"));
        self.state.raise_epoch(new_epoch);
        self.state.health_changed();
        Ok(())
    }
}

fn refuse_if(is_refused: bool, text: &'static str) -> Outcome {
    if is_refused { Err(text.into()) } else { Ok(()) }
}
