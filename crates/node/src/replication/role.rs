//! Changes of the replication role and of the primary.
//!
//! A change of role is one of the events that change the replication IDs:
//!
//! | event | ID | second ID |
//! |---|---|---|
//! | first replica of a primary | new | none |
//! | full synchronisation | the primary's | none |
//! | partial synchronisation under another ID | the primary's | the old one, up to this offset |
//! | promotion | new | the old one, up to this offset |
//! | demotion, no writes or replicas since the promotion | the second one | none |
//! | a replica loads its data | from the file | none |
//! | a primary loads its data | new | from the file, up to its offset |
//! | no replicas for `repl-backlog-ttl` seconds | new | none |

use super::replica::{Link, Upstream};
use crate::host::{Host, LogLevel};
use crate::node::Node;
use shoal_cluster::{NodeId, NodeStatus, PrimaryLink};
use shoal_formats::ReplicationPlace;
use shoal_replication::ReplicationId;
use shoal_state_machine::Now;

/// The origin of a role change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// A user command. The configuration changes too.
    User,
    /// The cluster state machine.
    Cluster,
}

impl Node {
    /// Follows a primary, as the cluster state machine has ordered. Does nothing if this node follows it already.
    pub fn follow(&mut self, now: Now, host: &mut dyn Host, primary: NodeId, primary_host: &str, port: u16) {
        let is_same_node = self.is_replica() && self.replication.guard.node() == Some(primary);
        self.replication.guard.expect_node(primary);
        if !is_same_node {
            self.set_primary(now, host, primary_host, port, Reason::Cluster);
        } else if !self.follows(primary_host, port) {
            // The primary has a new address. The data of this replica are as recent as before.
            self.drop_link(now, host);
            if let Some(upstream) = &mut self.replication.upstream {
                (upstream.host, upstream.port) = (primary_host.to_owned(), port);
            }
            self.reconnect(now, host);
        }
    }

    /// Handles REPLICAOF with the present primary. Returns whether this ends a refusal or a pause.
    pub(crate) fn confirm_primary(&mut self, now: Now, host: &mut dyn Host) -> bool {
        let Some(upstream) = &mut self.replication.upstream else { return false };
        let was_paused = upstream.pause.take_if(|pause| now.monotonic < pause.until).is_some();
        if !was_paused && self.replication.guard.objection().is_none() {
            return false;
        }
        self.drop_link(now, host);
        self.replication.guard.consent(false);
        self.reconnect(now, host);
        true
    }

    /// Becomes a primary, as the cluster state machine has ordered. Does nothing if this node is a primary already.
    pub fn become_primary(&mut self, now: Now, host: &mut dyn Host) {
        self.unset_primary(now, host, Reason::Cluster);
    }

    /// The replication status for the cluster state machine.
    pub fn replication_status(&self, now: Now) -> NodeStatus {
        let since = |point| now.monotonic.ms_since(point);
        let primary_link = match &self.replication.upstream {
            Some(upstream) if matches!(upstream.link, Link::Up(_)) => {
                PrimaryLink::Up { last_interaction_ms: since(upstream.last_io) }
            }
            Some(upstream) => PrimaryLink::Down {
                since_ms: since(upstream.down_since.unwrap_or(self.core.started_at.monotonic)),
            },
            None => PrimaryLink::Down { since_ms: since(self.core.started_at.monotonic) },
        };
        // During a full synchronisation, the node has no usable dataset. With offset 0, it receives no clients and cannot win
        // an election.
        let upstream = self.replication.upstream.as_ref();
        let is_filling = upstream.is_some_and(Upstream::is_synchronising);
        let replication_offset = if is_filling { 0 } else { self.replication_offset() };
        let has_been_in_step = upstream
            .is_some_and(|upstream| matches!(upstream.link, Link::Up(_)) || upstream.down_since.is_some());
        let is_without_data = self.is_loading || !self.replication.has_backlog && self.keyspace.is_empty();
        NodeStatus {
            replication_offset,
            primary_link,
            has_been_in_step,
            is_without_data,
            has_keys_of_shard: self.has_keys_of_shard(),
        }
    }

    pub(crate) fn follows(&self, primary_host: &str, port: u16) -> bool {
        let upstream = self.replication.upstream.as_ref();
        upstream
            .is_some_and(|upstream| upstream.host.eq_ignore_ascii_case(primary_host) && upstream.port == port)
    }

    /// Follows a primary, or switches to another one. If this node was a primary, its data may be an earlier state of the new
    /// primary's data. Then a partial synchronisation is possible.
    pub(crate) fn set_primary(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        primary_host: &str,
        port: u16,
        reason: Reason,
    ) {
        let was_primary = !self.is_replica();
        self.drop_link(now, host);
        self.end_all_blocking(now, host);
        let mut upstream = Upstream::new(primary_host, port, now.monotonic);
        upstream.down_since = None;
        self.replication.upstream = Some(upstream);
        if was_primary {
            host.log(
                LogLevel::Notice,
                "Before turning into a replica, using my own master parameters to synthesize a cached master: I may be \
                 able to synchronize with the new master with just a partial transfer.",
            );
            self.replication.can_resume = true;
            // If the new primary continues from here, its stream begins with SELECT. If it uses the previous replication ID, it
            // is in the middle of a stream, and the database stays selected.
            if !self.return_to_second_id() {
                self.replication.resume_database = 0;
            }
        }
        if reason == Reason::User {
            self.replication.guard.consent(was_primary);
            self.core.config.replica_of.0 = Some((primary_host.to_owned(), port));
        }
        host.log(LogLevel::Notice, &format!("Connecting to MASTER {primary_host}:{port}"));
        self.connect_to_primary(now, host);
    }

    /// Becomes a primary with a new replication ID. The old ID becomes the second ID, so that other replicas of the old primary
    /// can continue from here. Returns whether anything changed.
    pub(crate) fn unset_primary(&mut self, now: Now, host: &mut dyn Host, reason: Reason) -> bool {
        if !self.is_replica() {
            return false;
        }
        self.own_keys.clear();
        self.drop_link(now, host);
        self.replication.upstream = None;
        self.replication.can_resume = false;
        let id = ReplicationId::random(&mut self.rng).descending_from(self.replication.id);
        self.replication.rename_history(id);
        if let Some((old, end)) = self.replication.second_id {
            let text = format!(
                "Setting secondary replication ID to {old}, valid up to offset: {end}. New replication ID is {id}"
            );
            host.log(LogLevel::Warning, &text);
        }
        self.disconnect_replicas(now.monotonic);
        self.open_transaction.selected_database = None;
        if reason == Reason::User {
            self.core.config.replica_of.0 = None;
        }
        true
    }

    /// Returns to the previous replication ID if nothing was written since the change. More nodes know the previous ID. Returns
    /// true if the ID was changed back. The selected database is then the same as before the change.
    fn return_to_second_id(&mut self) -> bool {
        let replication = &mut self.replication;
        // Without a backlog, writes do not change the end of the stream.
        if let Some((old, end)) = replication.second_id
            && replication.has_backlog
            && end == replication.stream.end()
            && replication.replicas.count() == 0
        {
            replication.id = old;
            replication.second_id = None;
            return true;
        }
        false
    }

    /// The current position in the replication stream, for files. `None` if writes are not recorded in the stream.
    pub(crate) fn replication_place(&self) -> Option<ReplicationPlace> {
        self.replication.has_backlog.then(|| ReplicationPlace {
            id: self.replication.id.to_bytes(),
            offset: self.replication_offset(),
            database: self.stream_database() as u64,
        })
    }

    /// Restores the replication ID and the offset from a snapshot that was loaded at start-up. A replica continues from there.
    /// The replicas of a primary can continue if they have exactly this offset.
    pub(crate) fn restore_replication(&mut self, now: Now, place: ReplicationPlace) {
        let Some(id) = ReplicationId::parse(&place.id) else { return };
        // Without its selected database, the stream cannot be continued.
        let database = usize::try_from(place.database).unwrap_or(usize::MAX);
        if database >= self.keyspace.database_count() {
            return;
        }
        let is_replica = self.is_replica();
        let replication = &mut self.replication;
        replication.stream.restart(place.offset.saturating_add(1));
        replication.has_backlog = true;
        replication.no_replicas_since = now.monotonic;
        replication.second_id = None;
        replication.resume_database = database;
        if is_replica {
            replication.id = id;
            replication.can_resume = true;
        } else {
            replication.id = replication.id.descending_from(id);
            replication.second_id = Some((id, replication.stream.end()));
        }
    }
}
