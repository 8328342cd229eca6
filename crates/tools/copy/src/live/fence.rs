//! Pauses the writes of a source, and closes it for them.
//! Shoal gets a record, and Redis a `min-replicas-to-write` that it cannot meet.

use super::destination::{self, CLOSED_MIN_REPLICAS, Claim, MIN_REPLICAS, run, status_of};
use super::position::MinReplicas;
use crate::choice::STATE_KEY;
use crate::links::{Link, version_in};
use crate::side::{Shard, Side};
use crate::topology::Topology;
use shoal_client::Address;
use shoal_copy_control::cutover::Closure;
use shoal_copy_control::{has_let_script_write, lets_scripts_write};
use shoal_formats::destination::{CopyRecord, CopyState};
use shoal_protocol::SlotRanges;
use shoal_protocol::info::{info_field, property};
use shoal_protocol::slot::key_slot;
use shoal_source::probe::replicas_in;
use shoal_source::{ErrorKind, Outcome};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time after which a pause ends by itself.
const PAUSE_MS: &str = "10000";
/// The time for each connection and reply. Clients can wait meanwhile.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The maximum number of replicas that are changed.
const REPLICAS_MAX: usize = 10_000;
/// Redis ignores `min-replicas-to-write` while this directive is 0.
const MAX_LAG: &str = "min-slaves-max-lag";
const TRIAL_SCRIPT: &str = "return redis.pcall('DEL', KEYS[1])";
/// The number of names among which each slot has one, almost certainly.
const TRIAL_NAMES_MAX: u32 = 1 << 20;

/// The connections to all servers of a source that must be closed.
pub(super) struct Fence {
    side: Side,
    /// The primaries that run Shoal.
    own: Vec<Shard>,
    /// The other primaries, and the replicas that can take their place.
    others: Vec<Shard>,
    replicas: Vec<Shard>,
    token: u64,
    /// The newest record of a primary.
    record: CopyRecord,
    /// The replicas that could not be changed.
    missed: BTreeSet<String>,
    min_replicas: MinReplicas,
}

/// The warning about a primary that a cutover cannot close for scripts. `info` has the section `Server`.
pub(super) fn script_warning(address: &Address, info: &str) -> Option<String> {
    (info_field(info, "shoal_version").is_none() && lets_scripts_write(version_in(info))).then(|| {
        format!(
            "The cutover may be unable to close {address} for scripts, because Redis before 6.0.17, and from 6.2.0 to \
             6.2.6, lets them ignore min-replicas-to-write. Their later writes would be lost without an error. Stop \
             the clients that use EVAL before the cutover, or upgrade Redis."
        )
    })
}

impl Fence {
    pub fn survey(topology: &Topology) -> Outcome<Self> {
        let mut side = Side::of_primaries(topology.clone()).with_limit(ANSWER_LIMIT);
        side.survey()?;
        let mut own = Vec::new();
        let mut others = Vec::new();
        let mut replicas = Vec::new();
        let mut record = CopyRecord::default();
        for shard in side.serving() {
            if let Some(status) = side.at(&shard, status_of)? {
                record = std::cmp::max_by_key(record, status.record, |record| record.sequence);
                own.push(shard);
            } else {
                let info = side.at(&shard, |link| Ok(link.client.text(&["INFO", "replication"])?))?;
                replicas.extend(replicas_in(&info).into_iter().map(|address| shard.beside(address)));
                others.push(shard);
            }
        }
        let is_missing = |reserve: &&Shard| {
            others.iter().any(|other| other.part == reserve.part) && !replicas.contains(reserve)
        };
        replicas.extend(Vec::from_iter(side.reserves().iter().filter(is_missing).cloned()));
        Ok(Self {
            side,
            own,
            others,
            replicas,
            token: destination::new_token(),
            record,
            missed: BTreeSet::new(),
            min_replicas: MinReplicas::default(),
        })
    }

    /// Reads the `min-replicas-to-write` of the primaries. Returns whether the source is closed already.
    ///
    /// # Errors
    /// The source cannot be closed.
    pub fn read_primaries(&mut self) -> Outcome<bool> {
        for shard in &self.others {
            let value = self.side.at(shard, effective_min_replicas).map_err(|error| {
                error.reworded(|text| {
                    format!("Cannot close {text}\nStop the writers yourself, and add --writers-stopped.")
                })
            })?;
            self.min_replicas.0.insert(shard.address.to_string(), value);
        }
        Ok(self.record.is_closed() || self.min_replicas.0.values().any(|value| *value == CLOSED_MIN_REPLICAS))
    }

    /// The same for the replicas. Leaves out those that do not answer, so that they cannot lengthen the
    /// pause.
    pub fn read_replicas(&mut self) {
        let mut found = BTreeMap::new();
        self.configure_replicas(|link, address| {
            let value = Some(effective_min_replicas(link)?).filter(|value| *value != CLOSED_MIN_REPLICAS);
            found.extend(value.map(|value| (address.to_string(), value)));
            Ok(())
        });
        self.min_replicas.0.append(&mut found);
    }

    /// The values that were read, for [`Fence::reopen`].
    pub fn min_replicas(&self) -> &MinReplicas {
        &self.min_replicas
    }

    /// The [`script_warning`] of the first primary that has one.
    pub fn script_warning(&mut self) -> Outcome<Option<String>> {
        for shard in &self.others {
            let info = self.side.at(shard, |link| Ok(link.client.text(&["INFO", "server"])?))?;
            if let Some(text) = script_warning(&shard.address, &info) {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }

    pub fn uses_directive(&self) -> bool {
        !self.others.is_empty()
    }

    /// Begins or extends the pause. Returns false if a server cannot pause only its writes, as before Redis
    /// 6.2.
    pub fn pause(&mut self) -> Outcome<bool> {
        let mut is_paused = true;
        for shard in self.own.iter().chain(&self.others) {
            let reply = self
                .side
                .at(shard, |link| Ok(link.client.call(&["CLIENT", "PAUSE", PAUSE_MS, "WRITE"])?))?;
            is_paused &= reply.as_error().is_none();
        }
        Ok(is_paused)
    }

    pub fn unpause(&mut self) {
        for shard in self.own.iter().chain(&self.others) {
            // The pause also ends by itself.
            _ = self.side.at(shard, |link| Ok(link.client.call(&["CLIENT", "UNPAUSE"])?));
        }
    }

    /// The error of clients names `peer`, where the server can do that.
    pub fn close(&mut self, peer: &str) -> Outcome {
        self.set_record(CopyRecord {
            state: CopyState::Retired,
            peer: peer.to_owned(),
            ..CopyRecord::default()
        })?;
        self.configure(|link, _| {
            if number(link, MAX_LAG)? == 0 {
                run(link, &["CONFIG", "SET", MAX_LAG, "10"])?;
            }
            run(link, &["CONFIG", "SET", MIN_REPLICAS, &CLOSED_MIN_REPLICAS.to_string()]).map(drop)
        })
    }

    /// Checks that the closed servers are still the primaries. Then it lets each closed Redis delete a key
    /// that does not exist, directly and in a script. The pause must have ended.
    pub fn test_closure(&mut self) -> Outcome<Closure> {
        let before = (self.side.serving(), self.side.processes()?);
        self.side.survey()?;
        for shard in self.side.serving() {
            self.side.at(&shard, |link| run(link, &["INFO", "server"]))?;
        }
        if before != (self.side.serving(), self.side.processes()?) {
            return Ok(Closure::OtherPrimaries);
        }
        let mut closure = Closure::Complete;
        for shard in &self.others {
            let mut names =
                (0..TRIAL_NAMES_MAX).map(|number| format!("shoal-copy:trial:{}:{number}", self.token));
            let is_own =
                |name: &String| shard.slots.iter().all(|slots| slots.contains(key_slot(name.as_bytes())));
            let Some(key) = names.find(is_own) else { continue };
            match self.side.at(shard, |link| try_writes(link, &key, shard.address.to_string()))? {
                Closure::Complete => {}
                open @ Closure::Open { .. } => return Ok(open),
                other => closure = other,
            }
        }
        Ok(closure)
    }

    pub fn reopen(&mut self, min_replicas: &MinReplicas) -> Outcome {
        self.set_record(CopyRecord::default())?;
        self.configure(|link, address| match number(link, MIN_REPLICAS)? {
            CLOSED_MIN_REPLICAS => {
                run(link, &["CONFIG", "SET", MIN_REPLICAS, &min_replicas.of(address).to_string()]).map(drop)
            }
            _ => Ok(()),
        })
    }

    /// Reopens the source after a cutover that has not ended. That can have begun to reverse the copy.
    pub fn undo(&mut self, min_replicas: &MinReplicas) -> Outcome {
        let reopened = self.reopen(min_replicas);
        self.unpause();
        reopened?;
        for shard in self.others.iter().filter(|shard| shard.slots.is_none()) {
            self.side.at(shard, |link| Ok(link.client.call(&["DEL", STATE_KEY])?))?;
        }
        Ok(())
    }

    /// Ends the waits of clients of Redis, because their data will arrive at the other side.
    /// Returns warnings.
    pub fn unblock(&mut self) -> Vec<String> {
        let failures = self.others.iter().filter_map(|shard| self.side.at(shard, unblock).err());
        failures.map(|error| format!("Blocked clients may keep waiting at {error}")).collect()
    }

    /// Makes the directive last beyond a restart. Returns warnings, in which `risk` names a failure.
    pub fn save(&mut self, risk: &str) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.missed.iter().map(|address| {
            format!("Warning: the replica {address} cannot be reached, and keeps its min-replicas-to-write. Do not let it become a primary.")
        }));
        for shard in self.others.iter().chain(&self.replicas) {
            if let Err(error) = self.side.at(shard, |link| run(link, &["CONFIG", "REWRITE"])) {
                warnings.push(format!("Warning: {risk}: {error}"));
            }
        }
        for shard in &self.own {
            let info = self.side.at(shard, |link| Ok(link.client.text(&["INFO", "persistence"])?));
            if info.is_ok_and(|info| info_field(&info, "disk_free_bytes").is_none()) {
                warnings.push(format!(
                    "Warning: {} saves no data, so it takes writes again after a restart.",
                    shard.address
                ));
            }
        }
        warnings
    }

    fn set_record(&mut self, record: CopyRecord) -> Outcome {
        self.record = CopyRecord { sequence: self.record.sequence.saturating_add(1), ..record };
        for shard in &self.own {
            let slots = shard.slots.clone().unwrap_or_else(SlotRanges::all);
            let text = CopyRecord { slots, ..self.record.clone() }.to_string();
            self.side.at(shard, |link| {
                destination::claim(link, self.token, Claim::TakeOver)?;
                run(link, &["DESTINATION", "SET", &text])
            })?;
        }
        Ok(())
    }

    fn configure(&mut self, change: impl Fn(&mut Link, &Address) -> Outcome) -> Outcome {
        self.others.iter().try_for_each(|shard| self.side.at(shard, |link| change(link, &shard.address)))?;
        self.configure_replicas(change);
        Ok(())
    }

    /// Also finds the replicas of replicas.
    fn configure_replicas(&mut self, mut change: impl FnMut(&mut Link, &Address) -> Outcome) {
        let mut waiting = std::mem::take(&mut self.replicas);
        let mut seen = BTreeSet::new();
        while seen.len() < REPLICAS_MAX
            && let Some(shard) = waiting.pop()
        {
            let address = &shard.address;
            if !seen.insert(address.to_string()) || self.missed.contains(&address.to_string()) {
                continue;
            }
            let work = |link: &mut Link| {
                change(link, address)?;
                Ok(replicas_in(&link.client.text(&["INFO", "replication"])?))
            };
            match self.side.at(&shard, work) {
                Ok(further) => {
                    waiting.extend(further.into_iter().map(|address| shard.beside(address)));
                    self.replicas.push(shard);
                }
                Err(_) => _ = self.missed.insert(address.to_string()),
            }
        }
    }
}

fn effective_min_replicas(link: &mut Link) -> Outcome<u64> {
    if number(link, MAX_LAG)? == 0 { Ok(0) } else { number(link, MIN_REPLICAS) }
}

fn try_writes(link: &mut Link, key: &str, address: String) -> Outcome<Closure> {
    let client = &mut link.client;
    client.queue(&["DEL", key]);
    client.queue(&["EVAL", TRIAL_SCRIPT, "1", key]);
    client.queue(&["INFO", "server"]);
    let [plain, script, info] = [client.receive()?, client.receive()?, client.receive()?];
    Ok(if !plain.is_error() {
        Closure::Open { address }
    } else if has_let_script_write(version_in(&info.as_text().unwrap_or_default()), script.error_code()) {
        Closure::OpenForScripts { address }
    } else {
        Closure::Complete
    })
}

fn unblock(link: &mut Link) -> Outcome {
    let list = run(link, &["CLIENT", "LIST", "TYPE", "normal"])?;
    let list = list.as_text().unwrap_or_default();
    let is_blocked = |line: &&str| property(line, ' ', "flags").is_some_and(|flags| flags.contains('b'));
    let mut ids = list.lines().filter(is_blocked).filter_map(|line| property(line, ' ', "id"));
    ids.try_for_each(|id| run(link, &["CLIENT", "UNBLOCK", id, "ERROR"]).map(drop))
}

fn number(link: &mut Link, directive: &str) -> Outcome<u64> {
    let reply = run(link, &["CONFIG", "GET", directive])?;
    let number = reply.field(directive).and_then(|value| value.as_text()?.parse().ok());
    number.ok_or_else(|| ErrorKind::Refused.error(format!("it does not show {directive}.")))
}
