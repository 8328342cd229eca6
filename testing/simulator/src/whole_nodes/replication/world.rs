//! Runs the simulation with its time, clients and faults. After the faults, all nodes must recover.

use super::NUMBERS;
use super::history::{Histories, Point};
use super::member::{Facts, Member};
use super::verdict::VERDICT_INTERVAL_MS;
use super::wire::{Change, Wire};
use crate::link::Partitions;
use crate::report::Report;
use shoal_exercise::Exercise;
use shoal_node::NodeLink;
use shoal_node::testing::refused;
use shoal_node::testing::{Fixture, START_UNIX_US};
use shoal_node::{Action, ClientService};
use shoal_server_core::Identity;
use shoal_state_machine::{Monotonic, Now, Rng};
use std::fmt::Write as _;

/// The length of a step in virtual time.
pub(crate) const STEP_MS: u64 = 50;
const FAULTS_MS: u64 = 60_000;
/// The time limit until all nodes have the same data after the faults.
const HEALING_MS: u64 = 240_000;
pub(crate) const FIRST_PORT: u16 = 7000;
/// The maximum time to establish a connection.
const CONNECTING_MAX_MS: u64 = 100;

/// The possible number of changes to the data of a primary since the last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Changes {
    One,
    Several,
}

/// A connection to a primary that a node has requested, and that is not established yet.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    replica: usize,
    port: u16,
    ticket: u64,
    /// Whether the connection is only for a snapshot.
    is_channel: bool,
    /// The time at which the connection is established or fails.
    due_ms: u64,
}

pub(crate) struct World {
    pub rng: Rng,
    pub exercise: Exercise,
    seed: u64,
    pub now_ms: u64,
    starts: u64,
    pub members: Vec<Member>,
    pub wires: Vec<Wire>,
    attempts: Vec<Attempt>,
    pub partitions: Partitions,
    histories: Histories,
    has_ended_faults: bool,
    /// All writes of a run fit into the allowance of a full synchronisation, so no output limit may end one.
    has_allowances: bool,
    pub report: Report,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let count = 3 + rng.index(3);
        let has_allowances = seed.is_multiple_of(2);
        let members = (0..count).map(|index| {
            let mut pick = |words: &[&str]| rng.choose(words).copied().unwrap_or_default().to_owned();
            let directives = vec![
                ("repl-diskless-sync", pick(&["yes", "yes", "no"])),
                ("repl-diskless-sync-delay", pick(&["0", "1"])),
                ("repl-diskless-load", pick(&["disabled", "on-empty-db", "swapdb"])),
                ("dual-channel-replication-enabled", pick(&["yes", "yes", "no"])),
                ("repl-backlog-size", pick(&["16kb", "64kb", "1mb"])),
                ("client-output-buffer-limit", pick(&["replica 0 0 0", "replica 40kb 20kb 2"])),
                ("repl-rdb-channel", if has_allowances { "yes" } else { "no" }.to_owned()),
                ("save", pick(&["3600 1 300 100 60 10000", "\"\""])),
                ("repl-timeout", pick(&["5", "12"])),
                ("repl-ping-replica-period", pick(&["1", "3"])),
            ];
            Member::new(FIRST_PORT + index as u16, directives)
        });
        let members = members.collect();
        Self { has_allowances, ..Self::of(seed, rng, members) }
    }

    /// Creates a world with these nodes. They are not started yet.
    pub fn of(seed: u64, rng: Rng, members: Vec<Member>) -> Self {
        Self {
            rng,
            exercise: Exercise::of_all(),
            seed,
            now_ms: 0,
            starts: 0,
            members,
            wires: Vec::new(),
            attempts: Vec::new(),
            partitions: Partitions::default(),
            histories: Histories::default(),
            has_ended_faults: false,
            has_allowances: false,
            report: Report::new(NUMBERS),
        }
    }

    pub fn run(&mut self) -> Result<(), String> {
        for index in 0..self.members.len() {
            self.start(index)?;
            if index > 0 {
                self.follow(index, 0)?;
            }
        }
        while self.now_ms < FAULTS_MS {
            for _ in 0..self.rng.index(4) {
                self.write()?;
            }
            if self.rng.chance(1, 25) {
                self.fault()?;
            }
            self.step()?;
            if self.now_ms.is_multiple_of(VERDICT_INTERVAL_MS) {
                self.check_verdicts()?;
            }
        }
        self.heal()?;
        self.check_verdicts()
    }

    pub fn record(&mut self, text: &str) {
        let _ = writeln!(self.report.log, "{:>7} {text}", self.now_ms);
    }

    pub fn now(&self) -> Now {
        let unix_us = START_UNIX_US + self.now_ms * 1000;
        Now::new(Monotonic::from_ms(1_000_000 + self.now_ms), unix_us)
    }

    pub fn start(&mut self, index: usize) -> Result<(), String> {
        self.starts += 1;
        // Connection attempts of an earlier life are dropped.
        self.attempts.retain(|attempt| attempt.replica != index);
        let (now, seed) = (self.now(), self.seed * 1000 + self.starts);
        self.members[index].start(now, seed);
        self.record(&format!("{index} starts"));
        self.observe(index, Changes::Several)
    }

    /// Runs a command of a client, and records the change. There is at most one change.
    pub fn command(&mut self, index: usize, line: &str) -> Result<String, String> {
        let Some(fixture) = &mut self.members[index].fixture else { return Ok(String::new()) };
        let answer = fixture.run(line);
        self.carry_out_actions();
        self.observe(index, Changes::One)?;
        Ok(answer)
    }

    /// Records the position of a primary, or compares a replica with its history.
    pub fn observe(&mut self, index: usize, changes: Changes) -> Result<(), String> {
        let Some(facts) = self.members[index].facts() else { return Ok(()) };
        self.members[index].is_primary = facts.is_primary;
        // Without a backlog, a primary records nothing, and its history ends when a replica connects. A replica without a link
        // may soon receive other data.
        let is_of_interest = if facts.is_primary { facts.has_backlog } else { facts.is_link_up };
        if !is_of_interest {
            return Ok(());
        }
        let place = (facts.id.clone(), facts.offset);
        // This check is expensive, so it is usually skipped while the offset stays the same. The random checks and the final
        // comparison find changes that do not move the offset.
        if self.members[index].seen.as_ref() == Some(&place) && !self.rng.chance(1, 30) {
            return Ok(());
        }
        let Some(digest) = self.members[index].digest() else { return Ok(()) };
        self.members[index].seen = Some(place);
        let Facts { is_primary, id, offset, before, .. } = facts;
        let point = Point { id, offset, digest };
        if is_primary {
            let is_single = changes == Changes::One;
            let outcome = self.histories.record(&point, before, is_single);
            return outcome.map_err(|reason| format!("{index}: {reason}"));
        }
        match self.histories.check(&point) {
            Ok(is_known) => {
                self.report.add(if is_known { "comparisons" } else { "unknown places" }, 1);
                Ok(())
            }
            // Each question lets the replica apply a piece of a buffered stream, so the digest may belong to a later offset.
            Err(_) if self.members[index].facts().is_some_and(|now| now.offset != offset) => {
                self.observe(index, changes)
            }
            Err(reason) => Err(format!("replica {index}: {reason}")),
        }
    }

    pub fn follow(&mut self, index: usize, primary: usize) -> Result<(), String> {
        let port = FIRST_PORT + primary as u16;
        let answer = self.command(index, &format!("REPLICAOF 127.0.0.1 {port}"))?;
        if answer.starts_with("+OK") {
            self.members[index].primary = Some(port);
        }
        self.record(&format!("{index} follows {primary}: {answer}"));
        Ok(())
    }

    /// The node that listens on a port.
    pub fn index_at(&self, port: u16) -> Option<usize> {
        self.members.iter().position(|member| member.port == port && member.fixture.is_some())
    }

    pub fn are_apart(&self, first: usize, second: usize) -> bool {
        self.partitions.is_blocked(first, second, self.now_ms)
    }

    /// Advances the time by one step. All nodes make some progress, and their data are compared.
    pub fn step(&mut self) -> Result<(), String> {
        self.now_ms += STEP_MS;
        for index in 0..self.members.len() {
            if self.members[index].fixture.is_none() {
                if self.members[index].returns_at_ms <= self.now_ms {
                    self.start(index)?;
                }
                continue;
            }
            if let Some(fixture) = &mut self.members[index].fixture {
                fixture.advance_ms(STEP_MS);
                for (_, line) in fixture.host.log.drain(..) {
                    let is_handover =
                        line.starts_with("Failover target") || line.contains("time out exceeded");
                    self.report.add("handovers", u64::from(is_handover));
                    self.report.add(
                        "output limit cuts",
                        u64::from(line.contains("overcoming of output buffer limits")),
                    );
                    let _ = writeln!(self.report.log, "{:>7} [{index}] {line}", self.now_ms);
                    if self.has_allowances && line.contains("has not finished its full synchronisation") {
                        return Err(format!("node {index} has dropped a replica within its allowance"));
                    }
                }
            }
            self.observe(index, Changes::Several)?;
            self.report.add("served", u64::from(self.members[index].has_served()));
            self.members[index].step(&mut self.rng);
        }
        self.carry_out_actions();
        self.carry(&mut |_, _| {});
        for index in 0..self.members.len() {
            self.observe(index, Changes::Several)?;
        }
        Ok(())
    }

    /// Moves some bytes on every connection.
    pub fn carry(&mut self, change: &mut Change<'_>) {
        let mut wires = std::mem::take(&mut self.wires);
        wires.retain_mut(|wire| {
            if self.are_apart(wire.replica, wire.primary) {
                return true;
            }
            let goes_on = wire.carry(&mut self.members, self.now_ms, change);
            if !goes_on {
                wire.end(&mut self.members);
            }
            goes_on
        });
        self.wires = wires;
        self.carry_out_actions();
    }

    pub fn carry_out_actions(&mut self) {
        let now_ms = self.now_ms;
        for attempt in self.attempts.extract_if(.., |attempt| attempt.due_ms <= now_ms).collect::<Vec<_>>() {
            self.connect(attempt);
        }
        for replica in 0..self.members.len() {
            for action in self.members[replica].take_actions() {
                let (ticket, port, is_channel) = match action {
                    Action::DisconnectPrimary => {
                        self.disconnect_primary(replica);
                        continue;
                    }
                    Action::ConnectPrimary { ticket, port, .. } => (ticket, port, false),
                    Action::ConnectSnapshotChannel { ticket, port, .. } => (ticket, port, true),
                    _ => continue,
                };
                let due_ms = now_ms + self.rng.below(CONNECTING_MAX_MS);
                self.attempts.push(Attempt { replica, port, ticket, is_channel, due_ms });
            }
        }
    }

    fn disconnect_primary(&mut self, index: usize) {
        let (ended, wires): (Vec<Wire>, Vec<Wire>) =
            std::mem::take(&mut self.wires).into_iter().partition(|wire| wire.replica == index);
        self.wires = wires;
        for attempt in self.attempts.extract_if(.., |attempt| attempt.replica == index).collect::<Vec<_>>() {
            // The connection may have been established in the same turn in which the node gave it up.
            if self.rng.chance(1, 2) {
                self.connect(attempt);
            }
        }
        for wire in ended {
            wire.end_at_primary(&mut self.members);
        }
    }

    fn connect(&mut self, attempt: Attempt) {
        let Attempt { replica, port, ticket, is_channel, .. } = attempt;
        let identity = |port: u16| Identity {
            address: format!("127.0.0.1:{port}"),
            is_local: true,
            ..Identity::default()
        };
        let primary = self.index_at(port).unwrap_or(replica);
        let is_reachable = primary != replica && !self.are_apart(replica, primary);
        let handle = if is_reachable {
            let fixture = self.members[primary].fixture.as_mut();
            fixture.and_then(|Fixture { node, host, .. }| {
                node.core_mut().connect(host.clock, identity(40_000 + replica as u16)).ok()
            })
        } else {
            None
        };
        let Some(Fixture { node, host, .. }) = &mut self.members[replica].fixture else { return };
        let Some(at_primary) = handle else {
            if is_channel {
                node.link_failed(host.clock, host, NodeLink::SnapshotChannel(ticket), &refused());
            } else {
                node.link_failed(host.clock, host, NodeLink::Primary(ticket), &refused());
            }
            return;
        };
        let at_replica = if is_channel {
            node.link_opened(host.clock, host, NodeLink::SnapshotChannel(ticket), identity(port))
        } else {
            node.link_opened(host.clock, host, NodeLink::Primary(ticket), identity(port))
        };
        let Some(at_replica) = at_replica else {
            self.report.add("given up attempts", 1);
            let life = self.members[primary].life;
            return self.members[primary].disconnected(at_primary, life);
        };
        self.report.add("dual syncs", u64::from(is_channel));
        let lives = (self.members[replica].life, self.members[primary].life);
        let mut wire = Wire::new((replica, primary), (at_replica, at_primary), lives, &mut self.rng);
        if self.has_ended_faults {
            wire.recover();
        }
        self.wires.push(wire);
        self.record(&format!("{replica} connects to {primary}, for a snapshot alone: {is_channel}"));
    }

    /// Ends all faults, and makes all nodes follow one primary. Waits until they have its data.
    fn heal(&mut self) -> Result<(), String> {
        self.record("faults end");
        self.has_ended_faults = true;
        self.partitions.heal();
        self.wires.iter_mut().for_each(Wire::recover);
        for index in 0..self.members.len() {
            if self.members[index].fixture.is_none() {
                self.start(index)?;
            }
        }
        let chosen = self.rng.index(self.members.len());
        let end_ms = self.now_ms + HEALING_MS;
        loop {
            if self.now_ms >= end_ms {
                return Err(format!(
                    "not all hold the data of {chosen} after the faults: {}",
                    self.describe()
                ));
            }
            if self.now_ms.is_multiple_of(1000) {
                self.assign(chosen)?;
            }
            self.step()?;
            if self.is_healed(chosen) {
                break;
            }
        }
        for member in &self.members {
            let Some(fixture) = &member.fixture else { continue };
            self.report.add("full syncs", fixture.node.stats().full_syncs);
            self.report.add("partial syncs", fixture.node.stats().partial_syncs);
            self.report.add("expired keys", fixture.node.stats().expired_keys);
        }
        let text = format!("healed: {}", self.describe());
        self.record(&text);
        Ok(())
    }

    /// Makes the chosen node a primary. Half of the other nodes follow it, and the others follow one of its replicas.
    fn assign(&mut self, chosen: usize) -> Result<(), String> {
        for index in 0..self.members.len() {
            self.command(index, "FAILOVER ABORT")?;
        }
        if self.members[chosen].facts().is_some_and(|facts| !facts.is_primary) {
            self.command(chosen, "REPLICAOF NO ONE")?;
        }
        let relay = (chosen + 1) % self.members.len();
        for index in (0..self.members.len()).filter(|index| *index != chosen) {
            let primary = if index % 2 == 0 || index == relay { chosen } else { relay };
            let port = FIRST_PORT + primary as u16;
            if self.members[index].facts().and_then(|facts| facts.primary_port) != Some(port) {
                self.follow(index, primary)?;
            }
        }
        Ok(())
    }

    fn is_healed(&mut self, chosen: usize) -> bool {
        let Some(goal) = self.members[chosen].facts().filter(|facts| facts.is_primary) else { return false };
        let has_arrived =
            |facts: &Facts| facts.is_link_up && (&facts.id, facts.offset) == (&goal.id, goal.offset);
        let mut members = self.members.iter_mut();
        if !members.all(|member| member.facts().is_some_and(|facts| has_arrived(&facts))) {
            return false;
        }
        let digest = self.members[chosen].digest();
        self.members.iter_mut().all(|member| member.digest() == digest)
    }

    fn describe(&mut self) -> String {
        let mut text = String::new();
        for (index, member) in self.members.iter_mut().enumerate() {
            let digest = member.digest().unwrap_or_default();
            if let Some(Facts { is_primary, is_link_up, id, offset, .. }) = member.facts() {
                let _ =
                    write!(text, "[{index} primary:{is_primary} up:{is_link_up} {id} {offset} {digest}] ");
            }
        }
        text
    }
}
