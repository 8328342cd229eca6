//! Deleting expired keys in the background.

use super::Below;
use super::record::Cause;
use crate::clients::Own;
use shoal_config::Config;
use shoal_protocol::OwnedRequest;
use shoal_store::Change;
use shoal_store::context::EventClass;

/// Values with more allocations are always freed on another thread, even if their memory is needed
/// immediately.
const FREED_AT_ONCE_MAX: usize = 10_000;

/// The share of time that the search for expired keys may take, in percent.
/// Each further level of `active-expire-effort` adds [`PERCENT_PER_EFFORT`], as in Redis.
const PERCENT_MIN: u64 = 25;

const PERCENT_PER_EFFORT: u64 = 2;

/// The number of segments that one step checks. With this number, a step takes much less than a millisecond.
const SEGMENTS_PER_STEP: usize = 64;

/// The number of hashes and sets with expired elements that one step processes.
const COLLECTIONS_PER_STEP: usize = 16;
/// The number of elements that it deletes from each of them.
const ELEMENTS_PER_COLLECTION: usize = 64;

/// The number of streams with records of idempotent XADD that one step visits.
const STREAMS_PER_STEP: usize = 8;

/// The longest slice of expiry in one turn.
const EXPIRY_SLICE_US: u64 = 500;

/// The way in which the server deletes a key itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deletion {
    pub class: EventClass,
    pub event: &'static str,
    /// Replicas receive UNLINK instead of DEL.
    pub is_lazy: bool,
    /// Another thread may free the memory, a moment later.
    pub frees_elsewhere: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// `DEBUG SET-ACTIVE-EXPIRE 0`.
    is_off: bool,
    /// The remaining time for expiry until the next run of the regular timer.
    budget_us: u64,
}

impl Expiry {
    pub fn set_enabled(&mut self, is_enabled: bool) {
        self.is_off = !is_enabled;
    }

    pub fn has_work(&self) -> bool {
        self.budget_us > 0
    }

    /// Gives the search its share of the next period of the regular timer.
    pub fn begin_period(&mut self, config: &Config, period_us: u64) {
        let percent =
            PERCENT_MIN + PERCENT_PER_EFFORT * u64::from(config.active_expire_effort.saturating_sub(1));
        self.budget_us = period_us * percent / 100;
    }

    /// Deletes expired keys for a short time. The rest of the time for expiry is left to the next turns.
    pub fn run_slice(&mut self, below: &mut Below<'_>) {
        if self.budget_us == 0 {
            return;
        }
        let began = below.host.now();
        loop {
            below.now = below.host.now();
            let is_done = self.step(below);
            let spent_us = below.host.now().monotonic.0.saturating_sub(began.monotonic.0);
            let is_over = spent_us >= self.budget_us;
            if !is_done && !is_over && spent_us < EXPIRY_SLICE_US {
                continue;
            }
            below.stats.expire_cycle_us += spent_us;
            below.stats.expired_time_cap_reached += u64::from(is_over && !is_done);
            below.core.record_latency(began, "expire-cycle", spent_us);
            self.budget_us = if is_done { 0 } else { self.budget_us.saturating_sub(spent_us) };
            return;
        }
    }

    /// Runs one short step of the search for expired keys.
    /// Returns true if all work until the next tick is done.
    fn step(&self, below: &mut Below<'_>) -> bool {
        if self.is_off || below.pauses.holds_data() || below.dataset.is_loading() {
            return true;
        }
        let now_ms = below.now.unix_ms();
        let mut is_round_done = expire_stream_records(below);
        if below.is_replica() {
            expire_own_keys(below);
            return is_round_done;
        }
        if below.takes_copy() || below.compares_with_replicas() {
            return is_round_done;
        }
        for database in 0..below.dataset.keys().database_count() {
            is_round_done &= expire_fields(below, database);
            let due = below.dataset.find_expired(now_ms, database, SEGMENTS_PER_STEP);
            is_round_done &= due.is_round_done;
            due.keys.iter().for_each(|key| delete_expired(below, database, key));
        }
        is_round_done
    }
}

/// Deletes a key on behalf of the server, not of a client. `own` is the client whose command is about to run.
/// Call `begin_nested` first.
pub(super) fn delete_by_server(
    below: &mut Below<'_>,
    database: usize,
    key: &[u8],
    deletion: Deletion,
    own: Own<'_>,
) {
    // The primary does not know the own keys of a replica.
    let is_logged = !below.is_replica();
    below.base.change_nested(below.now, Cause::Server, own, |context| {
        let change = Change::new(deletion.class, deletion.event).counted_as(0);
        let Some(entry) = context.take_out(database, key, change) else { return };
        if deletion.frees_elsewhere || entry.free_effort() > FREED_AT_ONCE_MAX {
            context.discard(entry);
        }
        if is_logged && !context.effects.skip_propagation {
            let name = if deletion.is_lazy { b"UNLINK".as_slice() } else { b"DEL" };
            context.effects.propagate_deletion(database, OwnedRequest::new([name, key]));
        }
    });
}

fn delete_expired(below: &mut Below<'_>, database: usize, key: &[u8]) {
    below.stats.expired_keys += 1;
    below.stats.searched_keys += 1;
    let is_lazy = below.core.config.lazyfree_lazy_expire;
    let deletion = Deletion { class: EventClass::Expired, event: "expired", is_lazy, frees_elsewhere: true };
    let outer = below.begin_nested();
    delete_by_server(below, database, key, deletion, None);
    below.end_nested(outer);
}

/// Deletes expired fields of some hashes. Returns true if all expired fields are deleted.
fn expire_fields(below: &mut Below<'_>, database: usize) -> bool {
    let now = below.now;
    let due = below.dataset.find_due_collections(now.unix_ms(), database, COLLECTIONS_PER_STEP);
    let mut is_done = due.is_round_done;
    for key in &due.keys {
        let count = below.change(now, Cause::Server, None, |context| {
            context.database_index = database;
            context.expire_fields(key, ELEMENTS_PER_COLLECTION)
        });
        below.stats.searched_fields += count as u64;
        is_done &= count < ELEMENTS_PER_COLLECTION;
    }
    is_done
}

/// Removes old records of idempotent XADD from some streams. Returns true if all are removed.
fn expire_stream_records(below: &mut Below<'_>) -> bool {
    let now = below.now;
    let mut is_done = true;
    for database in 0..below.dataset.keys().database_count() {
        let due = below.dataset.find_due_streams(now.unix_ms(), database, STREAMS_PER_STEP);
        is_done &= due.is_round_done;
        for key in &due.keys {
            is_done &= below.change(now, Cause::Server, None, |context| {
                context.database_index = database;
                shoal_store::commands::expire_records(context, key)
            });
        }
    }
    is_done
}

/// Deletes some of the own keys of a writable replica that have expired.
fn expire_own_keys(below: &mut Below<'_>) {
    for database_key in below.dataset.own_keys().next_step() {
        match below.dataset.expiry_ms(database_key.0, &database_key.1) {
            Some(at) if at > below.now.unix_ms() => continue,
            Some(_) => delete_expired(below, database_key.0, &database_key.1),
            None => {}
        }
        below.dataset.own_keys().remove(&database_key);
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Fixture, Ground};

    fn expire(fixture: &mut Fixture) {
        let Fixture { node, host, .. } = fixture;
        while !node.expiry.step(&mut node.base.below(host.clock, host)) {}
        fixture.settle();
    }

    #[test]
    fn a_greater_effort_takes_more_time() {
        for (effort, budget_us) in [(1, 25), (10, 43)] {
            let mut expiry = super::Expiry::default();
            expiry
                .begin_period(&Ground::new(&format!("active-expire-effort {effort}")).base.core.config, 100);
            assert_eq!(expiry.budget_us, budget_us);
        }
    }

    #[test]
    fn nothing_expires_while_clients_are_paused() {
        for kind in ["WRITE", "ALL"] {
            let mut fixture = Fixture::new();
            let pausing = fixture.connect();
            fixture.run("SET read v PX 10");
            fixture.run("SET unread v PX 10");
            fixture.check_as(pausing, &format!("CLIENT PAUSE 1000 {kind}"), "+OK");
            fixture.advance_ms(20);
            if kind == "WRITE" {
                fixture.check_all(&[("GET read", "nil"), ("EXISTS read", ":0"), ("DBSIZE", ":2")]);
            }
            expire(&mut fixture);
            assert_eq!(fixture.node.keyspace().len(), 2, "{kind}");
            fixture.advance_ms(2000);
            fixture.check("DBSIZE", ":0");
        }
    }

    #[test]
    fn fields_of_hashes_expire_by_themselves() {
        let mut fixture = Fixture::new();
        fixture.run("CONFIG SET notify-keyspace-events KEA");
        let fields: Vec<String> = (0..300).map(|number| format!("f{number} v")).collect();
        let names: Vec<&str> = fields.iter().map(|field| field.trim_end_matches(" v")).collect();
        fixture.run(&format!("HSET many {} stays v", fields.join(" ")));
        fixture.run(&format!("HPEXPIRE many 10 FIELDS 300 {}", names.join(" ")));
        fixture.run("HSET one a 1");
        fixture.run("HPEXPIRE one 10 FIELDS 1 a");
        fixture.run("HSET later a 1 b 2");
        fixture.run("HPEXPIRE later 10 FIELDS 1 a");
        fixture.run("HPEXPIRE later 20 FIELDS 1 a");
        let listener = fixture.connect();
        let watcher = fixture.connect();
        fixture.run_as(listener, "PSUBSCRIBE __keyevent@0__:*");
        fixture.run_as(watcher, "WATCH one");
        fixture.advance_ms(15);
        expire(&mut fixture);
        fixture.check_all(&[
            ("HLEN many", ":1"),
            ("EXISTS one", ":0"),
            ("HLEN later", ":2"),
            ("DBSIZE", ":2"),
        ]);
        assert!(fixture.text("INFO stats").contains("expired_subkeys:301\r\n"));
        fixture.run_as(watcher, "MULTI");
        fixture.check_as(watcher, "EXEC", "nil");
        let events = fixture.received(listener).join(" ");
        for (event, key) in [("hexpired", "many"), ("hexpired", "one"), ("del", "one")] {
            assert!(
                events.contains(&format!("\"__keyevent@0__:{event}\", \"{key}\"")),
                "{event} {key}: {events}"
            );
        }
        fixture.advance_ms(10);
        expire(&mut fixture);
        assert!(fixture.text("INFO stats").contains("expired_subkeys:302\r\n"));
        fixture.check("HLEN later", ":1");
    }

    #[test]
    fn no_key_expires_while_a_restarted_primary_compares_its_data() {
        use shoal_cluster::view::{NodeKey, RestartStage, SlotOwners};
        use shoal_cluster::{ClusterView, MachineMessage};
        let mut fixture = Fixture::with_configuration(&[("cluster-enabled", "yes")]);
        let show = |fixture: &mut Fixture, restart| {
            let mut owners = SlotOwners::none();
            owners.set(shoal_protocol::slot::key_slot(b"short"), Some(NodeKey(0)));
            let view = ClusterView { restart, ..crate::testing::cluster_view(1, owners) }.into();
            let message = MachineMessage::View { view, view_actions: Vec::new() };
            fixture.node.cluster_message(fixture.host.clock, &mut fixture.host, message);
        };
        show(&mut fixture, RestartStage::Settled);
        fixture.check_all(&[("SET short v PX 10", "+OK")]);
        for (restart, keys) in [(RestartStage::Comparing, 1), (RestartStage::Settled, 0)] {
            show(&mut fixture, restart);
            (0..5).for_each(|_| fixture.advance_ms(100));
            assert_eq!(fixture.node.keyspace().len(), keys, "{restart:?}");
        }
    }

    #[test]
    fn replicas_leave_expired_fields_to_the_primary() {
        let mut fixture = Fixture::new();
        fixture.run("HSET h a 1 b 2");
        fixture.run("HPEXPIRE h 10 FIELDS 1 a");
        fixture.check("REPLICAOF 127.0.0.1 1", "+OK");
        fixture.advance_ms(20);
        expire(&mut fixture);
        fixture.check_all(&[("HGET h a", "nil"), ("HLEN h", ":1")]);
        assert!(fixture.text("INFO stats").contains("expired_subkeys:0\r\n"));
        fixture.check("REPLICAOF NO ONE", "+OK");
        expire(&mut fixture);
        assert!(fixture.text("INFO stats").contains("expired_subkeys:1\r\n"));
    }

    #[test]
    fn records_of_idempotent_messages_expire_on_primaries_and_replicas() {
        for role in ["REPLICAOF NO ONE", "REPLICAOF 127.0.0.1 1"] {
            let mut fixture = Fixture::new();
            for line in [
                "CONFIG SET stream-idmp-duration 5",
                "XADD s IDMP p m * a 1",
                "COPY s copy",
                "RENAME s renamed",
                role,
            ] {
                fixture.run(line);
            }
            for (wait_ms, producers) in [(4900, 1), (2200, 0)] {
                fixture.advance_ms(wait_ms);
                expire(&mut fixture);
                for key in ["copy", "renamed"] {
                    let info = fixture.run(&format!("XINFO STREAM {key}"));
                    assert!(info.contains(&format!("\"pids-tracked\", :{producers}")), "{role}: {info}");
                }
            }
        }
    }

    #[test]
    fn replicas_hide_expired_keys() {
        let mut fixture = Fixture::new();
        fixture.run("SET k v PX 10");
        fixture.run("SET other v");
        fixture.check("REPLICAOF 127.0.0.1 1", "+OK");
        fixture.advance_ms(20);
        expire(&mut fixture);
        fixture.check_all(&[
            ("GET k", "nil"),
            ("STRLEN k", ":0"),
            ("EXISTS k other", ":1"),
            ("TTL k", ":-2"),
            ("TYPE k", "+none"),
            ("KEYS *", "[\"other\"]"),
            ("SCAN 0", "[\"0\", [\"other\"]]"),
            ("RANDOMKEY", "\"other\""),
            ("DUMP k", "nil"),
            ("DBSIZE", ":2"),
            ("REPLICAOF NO ONE", "+OK"),
            ("GET k", "nil"),
            ("DBSIZE", ":1"),
        ]);
    }
}
