//! Elections. A replica asks for votes when its primary has failed.
//!
//! Not every replica starts an election at once:
//!
//! - A replica whose link was down before the crash of its primary waits for node-timeout.
//! - A replica without data, or with those of another node (`neverInStep`), starts none unless
//!   `cluster-replica-validity-factor` is 0, as in Redis.
//! - A replica with `replica-priority 0` has the flag `nofailover` and starts none. CLUSTER FAILOVER still promotes it.
//!
//! The replica logs the reason at once. Redis waits for node-timeout and five seconds.

use super::announce::Action;
use super::{ClusterMachine, Timer};
use crate::interface::{LogLevel, PrimaryLink};
use crate::messages::Header;
use crate::tables::Node;
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet};

/// The minimum delay before a replica asks for votes. In this time all nodes learn about the failure.
const ELECTION_DELAY_MS: u64 = 500;
/// The maximum of an additional random delay. It keeps replicas from asking at the same time.
const ELECTION_JITTER_MS: u64 = 500;
/// The additional delay for each replica of the same primary that comes first.
const ELECTION_RANK_DELAY_MS: u64 = 1000;
/// The delay of the first replica if all replicas run Shoal, because they agree on the order. In this time the voters learn
/// about the failure, and the other replicas report how much data they have.
const FIRST_ELECTION_DELAY_MS: u64 = 100;
/// The additional delay per failed primary, in the order of the primaries' names. An epoch has only one winner, so replicas
/// that ask in the same epoch delay each other. In this time a node can save an epoch and announce it.
const SHARD_DELAY_MS: u64 = 20;
/// The time to win an election. After it, the replica asks again in a new epoch, with a random delay of up to
/// `QUICK_RETRY_JITTER_MS`. After `QUICK_RETRIES` retries, the next attempt has the same delay as in Redis.
const QUICK_ELECTION_MS: u64 = 300;
const QUICK_RETRY_JITTER_MS: u64 = 400;
const QUICK_RETRIES: u32 = 5;
/// The time until a replica asks the voters again that have not answered. It doubles each time. A voter may have missed the
/// request, or refused it because it did not know about the replica or about the failure yet.
const ASK_AGAIN_MS: u64 = 100;
/// The minimum timeout of an election. Otherwise the timeout is two node-timeouts.
const MIN_ELECTION_TIMEOUT_MS: u64 = 2000;
/// A replica has the last writes of a crashed primary if its link broke at most this long before the failure was agreed.
const CURRENT_WITHIN_MS: u64 = 1500;
/// The interval at which the log repeats the reason for a missing failover.
const RELOG_AFTER_MS: u64 = 300_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// No election is planned or running.
    Idle,
    /// The start of the election is planned.
    Scheduled {
        /// The planned start.
        at: Monotonic,
        /// The number of replicas that come first.
        rank: u64,
        /// All replicas agree that this one comes first, so it skips most of the delay.
        is_first: bool,
        /// The number of failed primaries that came before the primary of this node.
        shards_before: u64,
    },
    /// The epoch of the election is being saved.
    Saving {
        /// The planned start of the election.
        at: Monotonic,
        epoch: u64,
    },
    /// The replica has asked for votes.
    Voting {
        /// The planned start of the election.
        at: Monotonic,
        /// The time when the replica asked for votes.
        asked_at: Monotonic,
        epoch: u64,
        votes: BTreeSet<NodeKey>,
        /// The time when the replica asks the other voters again.
        ask_again_at: Monotonic,
    },
}

/// The reasons why a replica does not replace its failed primary, and the time of the last log line about each.
pub(super) type CannotFailover = BTreeMap<&'static str, Monotonic>;

impl Election {
    fn begins(&self) -> Option<Monotonic> {
        match self {
            Self::Idle => None,
            Self::Scheduled { at, .. } | Self::Saving { at, .. } | Self::Voting { at, .. } => Some(*at),
        }
    }
}

impl ClusterMachine {
    /// Does the next step of an election, if there is a reason for one.
    pub(super) fn run_election(&mut self) {
        let is_manual = self.may_start_manual_failover();
        if !self.has_reason_for_election(is_manual) {
            self.election = Election::Idle;
            self.quick_retries = 0;
            self.timers.clear(Timer::Election);
            self.cannot_failover.clear();
            return;
        }
        if !is_manual && let Err(reason) = self.check_fitness() {
            self.log_cannot_failover(reason);
            return;
        }
        let now = self.monotonic();
        let timeout_ms = (self.config.node_timeout_ms * 2).max(MIN_ELECTION_TIMEOUT_MS);
        let age_ms = self.election.begins().map(|at| now.ms_since(at));
        if age_ms.is_none_or(|age_ms| age_ms > timeout_ms * 2) {
            self.quick_retries = 0;
            self.schedule_election(is_manual);
            if !is_manual {
                return;
            }
        }
        let is_expired = self.election.begins().is_some_and(|at| now.ms_since(at) > timeout_ms);
        match &self.election {
            Election::Idle => {}
            _ if is_expired => self.log_slow_failover("Failover attempt expired."),
            Election::Scheduled { .. } => self.wait_or_start(is_manual),
            Election::Saving { .. } => {}
            &Election::Voting { asked_at, epoch, ref votes, ask_again_at, .. } => {
                if votes.len() >= self.table.quorum() {
                    self.win_election(epoch);
                } else if !is_manual
                    && now.ms_since(asked_at) > QUICK_ELECTION_MS
                    && self.quick_retries < QUICK_RETRIES
                    && self.is_among_shoal()
                {
                    self.retry_election();
                } else {
                    if now >= ask_again_at {
                        self.ask_missing_voters();
                    }
                    self.log_slow_failover("Waiting for votes, but majority still not reached.");
                }
            }
        }
    }

    fn has_reason_for_election(&self, is_manual: bool) -> bool {
        if self.me().is_primary() || self.is_silent() {
            return false;
        }
        let Some(primary) = self.my_primary().and_then(|key| self.table.get(key)) else { return false };
        !primary.slots().is_empty() && (is_manual || primary.is_failed())
    }

    /// Checks whether this replica may start an election by itself. The error is the reason for the log.
    fn check_fitness(&self) -> Result<(), &'static str> {
        let config = &self.config;
        if !config.stands_by_itself() {
            return Err("'cluster-replica-no-failover' is set, or 'replica-priority' is 0.");
        }
        if self.should_wait_for_primary() {
            return Err(
                "This replica lacks recent data, so the master gets 'cluster-node-timeout' to return.",
            );
        }
        if config.replica_validity_factor == 0 {
            return Ok(());
        }
        // This replica has no data, or those of another primary. Redis refuses an election in this case, too.
        if self.never_synced || self.status.is_without_data {
            return Err("This replica has not finished its first synchronization with the master.");
        }
        let reported_ms = match self.status.primary_link {
            PrimaryLink::Up { last_interaction_ms } => last_interaction_ms,
            PrimaryLink::Down { since_ms } => since_ms,
        };
        let age_ms = reported_ms.saturating_add(self.monotonic().ms_since(self.status_at));
        // Every replica loses contact for the time that it takes to detect the failure. This time does not count.
        let age_ms = if age_ms > config.node_timeout_ms { age_ms - config.node_timeout_ms } else { age_ms };
        let allowed_ms = config.replication_ping_period_s * 1000
            + config.node_timeout_ms.saturating_mul(config.replica_validity_factor);
        if age_ms > allowed_ms {
            return Err("Disconnected from master for longer than allowed. Please check the \
                 'cluster-replica-validity-factor' configuration option.");
        }
        Ok(())
    }

    /// Whether the primary may only be restarting, and has more data than this replica.
    fn should_wait_for_primary(&self) -> bool {
        let Some(primary) = self.my_primary().and_then(|key| self.table.get(key)) else { return false };
        let failed_ms = self.monotonic().ms_since(primary.failed_at);
        let was_linked = match self.status.primary_link {
            PrimaryLink::Up { .. } => true,
            PrimaryLink::Down { since_ms } => since_ms <= failed_ms + CURRENT_WITHIN_MS,
        };
        let is_current = was_linked && self.status.has_been_in_step && !self.status.is_without_data;
        primary.has_failed_early && !is_current && failed_ms < self.config.node_timeout_ms
    }

    fn schedule_election(&mut self, is_manual: bool) {
        let now = self.monotonic();
        let is_first = !is_manual && self.is_first_in_line();
        let shards_before = self.failed_shards_before();
        let (rank, delay_ms) = if is_manual {
            (0, 0)
        } else if is_first {
            (0, FIRST_ELECTION_DELAY_MS + shards_before * SHARD_DELAY_MS)
        } else {
            let rank = self.rank();
            let jitter_ms = self.rng.below(ELECTION_JITTER_MS);
            (rank, ELECTION_DELAY_MS + jitter_ms + rank * ELECTION_RANK_DELAY_MS)
        };
        let at = now.plus_ms(delay_ms);
        self.election = Election::Scheduled { at, rank, is_first, shards_before };
        self.timers.set(Timer::Election, at);
        let offset = self.status.replication_offset;
        let text =
            format!("Start of election delayed for {delay_ms} milliseconds (rank #{rank}, offset {offset}).");
        self.log(LogLevel::Warning, text);
        // The other replicas learn the offset of this one, and use it for their rank.
        self.broadcast_pong(true);
    }

    /// Plans another attempt soon. Votes of this epoch went to replicas of other primaries that failed at the same time.
    fn retry_election(&mut self) {
        self.quick_retries += 1;
        let (rank, shards_before) = (self.rank(), u64::MAX);
        // Start after all replicas that still wait for their first attempt. An attempt between two of them would take the epoch
        // of one. Replicas that try again keep their order.
        let turns = self.failed_shards(|_| true) + self.failed_shards_before();
        let jitter_ms = if self.is_first_in_line() { 0 } else { self.rng.below(QUICK_RETRY_JITTER_MS) };
        let delay_ms = turns * SHARD_DELAY_MS + jitter_ms + rank * ELECTION_RANK_DELAY_MS;
        let at = self.monotonic().plus_ms(delay_ms);
        self.election = Election::Scheduled { at, rank, is_first: false, shards_before };
        self.timers.set(Timer::Election, at);
        self.log(LogLevel::Verbose, "No majority has voted for me; asking again.".to_owned());
    }

    /// Waits for the planned start, or starts the election. New information can delay the start.
    fn wait_or_start(&mut self, is_manual: bool) {
        let Election::Scheduled { mut at, mut rank, mut is_first, mut shards_before } = self.election else {
            return;
        };
        let now = self.monotonic();
        if !is_manual {
            if is_first && !self.is_first_in_line() {
                // Another replica has reported at least as much data. This one now waits for the delay that it has skipped.
                is_first = false;
                let jitter_ms = self.rng.below(ELECTION_JITTER_MS);
                at = at.plus_ms(ELECTION_DELAY_MS - FIRST_ELECTION_DELAY_MS + jitter_ms);
            }
            let before_now = self.failed_shards_before();
            if is_first && before_now > shards_before {
                at = at.plus_ms((before_now - shards_before) * SHARD_DELAY_MS);
                shards_before = before_now;
            }
            let new_rank = self.rank();
            if new_rank > rank {
                let added_ms = (new_rank - rank) * ELECTION_RANK_DELAY_MS;
                at = at.plus_ms(added_ms);
                rank = new_rank;
                let text =
                    format!("Replica rank updated to #{new_rank}, added {added_ms} milliseconds of delay.");
                self.log(LogLevel::Warning, text);
            }
            self.election = Election::Scheduled { at, rank, is_first, shards_before };
        }
        if now < at {
            self.timers.set(Timer::Election, at);
            self.log_slow_failover("Waiting the delay before I can start a new failover.");
            return;
        }
        self.current_epoch += 1;
        let epoch = self.current_epoch;
        self.election = Election::Saving { at, epoch };
        self.log(LogLevel::Warning, format!("Starting a failover election for epoch {epoch}."));
        self.changed();
        self.when_safe(Action::RequestVotes { epoch });
    }

    /// Asks for votes when the epoch is saved, unless the election is over already.
    pub(super) fn request_votes(&mut self, epoch: u64) {
        let Election::Saving { at, epoch: current } = self.election else { return };
        if current != epoch {
            return;
        }
        let asked_at = self.monotonic();
        let ask_again_at = asked_at.plus_ms(ASK_AGAIN_MS);
        self.election = Election::Voting { at, asked_at, epoch, votes: BTreeSet::new(), ask_again_at };
        self.timers.set(Timer::Election, ask_again_at);
        let force_ack = self.is_manual_failover_of_replica();
        self.broadcast_vote_request(epoch, force_ack);
    }

    /// Asks the voters again that have not voted for this node. The epoch stays the same, so each of them still has one vote.
    fn ask_missing_voters(&mut self) {
        let now = self.monotonic();
        let Election::Voting { asked_at, epoch, votes, ask_again_at, .. } = &mut self.election else {
            return;
        };
        *ask_again_at = now.plus_ms(now.ms_since(*asked_at).max(ASK_AGAIN_MS));
        let (at, epoch) = (*ask_again_at, *epoch);
        let voters = self.table.voters().map(|(key, _)| key);
        let missing: Vec<NodeKey> = voters.filter(|key| !votes.contains(key)).collect();
        self.timers.set(Timer::Election, at);
        for &voter in &missing {
            // The voter may not know yet that this node is a replica. A request does not contain its role.
            self.send_ping(voter);
        }
        let force_ack = self.is_manual_failover_of_replica();
        self.send_vote_request(epoch, force_ack, &missing);
    }

    /// Counts a vote. Each voter counts once, even if the message arrives several times.
    pub(super) fn on_vote(&mut self, voter: NodeKey, header: &Header) {
        self.record_claim_vote(voter, header.current_epoch);
        let may_vote = self.table.get(voter).is_some_and(Node::votes);
        if let Election::Voting { epoch, votes, .. } = &mut self.election
            && may_vote
            && header.current_epoch >= *epoch
        {
            votes.insert(voter);
            self.pending_checks.election = true;
        }
    }

    fn win_election(&mut self, epoch: u64) {
        self.log(LogLevel::Warning, "Failover election won: I'm the new master.".to_owned());
        if self.me().config_epoch < epoch {
            self.me_mut().config_epoch = epoch;
            let text = format!("configEpoch set to {epoch} after successful failover");
            self.log(LogLevel::Warning, text);
        }
        self.record_election_won();
        self.replace_primary();
    }

    /// Replaces the primary of this node. The caller has obtained the votes and set the config epoch. Other nodes learn about
    /// it once it is saved and the executor serves the slots.
    pub(super) fn replace_primary(&mut self) {
        let Some(old) = self.my_primary() else { return };
        self.set_as_primary(self.myself);
        self.slots.inherit(&mut self.table, old);
        self.election = Election::Idle;
        self.timers.clear(Timer::Election);
        self.restart_check.record_promotion();
        self.update_state();
        self.changed();
        self.announce();
        self.reset_manual_failover();
    }

    /// Logs why this replica does not replace its primary. Repeats the same reason only after `RELOG_AFTER_MS`.
    fn log_cannot_failover(&mut self, reason: &'static str) {
        let now = self.monotonic();
        if self.cannot_failover.get(reason).is_some_and(|&at| now.ms_since(at) < RELOG_AFTER_MS) {
            return;
        }
        self.cannot_failover.insert(reason, now);
        self.log(LogLevel::Warning, format!("Currently unable to failover: {reason}"));
    }

    /// Logs what an election waits for, if that takes unusually long.
    fn log_slow_failover(&mut self, reason: &'static str) {
        let usual_ms = self.config.node_timeout_ms + 5000;
        let failed_at = self.my_primary().and_then(|key| self.table.get(key)).map(|node| node.failed_at);
        if failed_at.is_none_or(|at| self.monotonic().ms_since(at) >= usual_ms) {
            self.log_cannot_failover(reason);
        }
    }
}
