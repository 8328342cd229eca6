//! Writes keys with a time to live before each episode, and checks them after it. This is rule 19 of [`super`].
//!
//! Each slot with keys gets one *short* key, which expires at about the time of the faults, and one *lasting* key. A transaction
//! first gives the lasting key a short time too, and then extends it. So a node that expires keys while it replays a stream or a
//! file would lose that key. The checks of all copies at the end of a run find the short keys that a node has kept.

use super::cluster::Cluster;
use super::keys::Key;
use super::operator::{Layout, Operator};
use super::plan::pick;
use shoal_node::testing::{START_UNIX_US, show};
use shoal_protocol::value::Value;

/// Longer than the error of any wrong clock.
const LASTING_MS: u64 = 7 * 24 * 3600 * 1000;
/// The reply of PEXPIRETIME for a missing key.
const MISSING: i64 = -2;

#[derive(Default)]
pub(super) struct ExpiringKeys {
    /// The keys of the present episode.
    keys: Vec<ExpiringKey>,
    episodes: usize,
}

struct ExpiringKey {
    slot: u16,
    name: String,
    expires_unix_ms: u64,
    is_lasting: bool,
}

impl ExpiringKeys {
    /// The slots and the names of the keys that remain after their episode.
    pub fn lasting_keys(&self) -> impl Iterator<Item = (u16, String)> {
        self.keys.iter().filter(|key| key.is_lasting).map(|key| (key.slot, key.name.clone()))
    }

    /// Writes the keys in a settled cluster, and waits until all replicas have them.
    pub fn write(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
    ) -> Result<(), String> {
        if !cluster.settings.contents.has_expiry {
            return Ok(());
        }
        self.episodes += 1;
        self.keys.clear();
        operator.database = 0;
        for Key { slot, tag, .. } in Key::all(cluster.settings.shards).into_iter().step_by(2) {
            let rng = &mut cluster.network.rng;
            let range_ms = pick(rng, &[300, 1000, 5000]);
            let life_ms = 1 + rng.below(range_ms);
            let expires_unix_ms = unix_ms(cluster) + life_ms;
            let short = ExpiringKey {
                slot,
                name: format!("{{{tag}}}short{}", self.episodes),
                expires_unix_ms,
                is_lasting: false,
            };
            let lasting = ExpiringKey {
                slot,
                name: format!("{{{tag}}}lasting"),
                expires_unix_ms: expires_unix_ms + LASTING_MS,
                is_lasting: true,
            };
            let lines = format!(
                "MULTI\nSET {} 1 PXAT {expires_unix_ms}\nSET {} 1 PX {life_ms}\nPEXPIREAT {} {}\nEXEC",
                short.name, lasting.name, lasting.name, lasting.expires_unix_ms
            );
            let node = layout.owner(slot);
            operator.order_until_done(cluster, node, &lines)?;
            self.keys.extend([short, lasting]);
        }
        layout.shards.iter().try_for_each(|nodes| {
            operator.insist(cluster, |operator, cluster| operator.check_shard(cluster, nodes))
        })
    }

    /// Checks the keys in a settled cluster. Deletes the short keys that have not expired yet.
    pub fn check(
        &self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
    ) -> Result<(), String> {
        operator.database = 0;
        for key in &self.keys {
            let node = layout.owner(key.slot);
            let asked_unix_ms = unix_ms(cluster);
            let line = format!("PEXPIRETIME {}", key.name);
            let reply = operator.order_until_done(cluster, node, &line)?;
            let has_wrong_clocks = !cluster.network.clock_offsets_us.is_empty();
            let is_clock_wrong = !key.is_lasting && has_wrong_clocks;
            let may_be_missing = unix_ms(cluster) >= key.expires_unix_ms
                || is_clock_wrong
                || cluster.clients.history.may_lose_keys(key.slot);
            let may_exist = asked_unix_ms <= key.expires_unix_ms || is_clock_wrong;
            match reply {
                Value::Integer(MISSING) if may_be_missing => cluster.journal.count("expired keys", 1),
                Value::Integer(unix_ms) if may_exist && unix_ms.unsigned_abs() == key.expires_unix_ms => {}
                // MIGRATE sends the remaining time, so the time of the transfer is added to it, and so is the
                // difference between the two clocks.
                Value::Integer(unix_ms)
                    if cluster.journal.number("migrations by key") > 0
                        && (unix_ms > key.expires_unix_ms.cast_signed()
                            || has_wrong_clocks && unix_ms > 0) => {}
                _ => {
                    return Err(format!(
                        "{} must expire at {}, but n{node} says {} at {asked_unix_ms}",
                        key.name,
                        key.expires_unix_ms,
                        show(&reply)
                    ));
                }
            }
            if !key.is_lasting && (is_clock_wrong || reply != Value::Integer(MISSING)) {
                let line = format!("DEL {}", key.name);
                operator.order_until_done(cluster, node, &line)?;
            }
        }
        Ok(())
    }
}

/// The true time, as nodes with a correct clock see it.
fn unix_ms(cluster: &Cluster) -> u64 {
    (START_UNIX_US + cluster.network.now_us()) / 1000
}
