//! The log, the numbers and the first failure of a run.

use super::heap::Account;
use crate::circumstances::{Circumstance, Meetings};
use crate::report::Report;
use std::fmt::Write as _;

const NUMBERS: &[&str] = &[
    "virtual ms",
    "reads",
    "confirmed writes",
    // WAIT has confirmed them for all replicas.
    "replicated writes",
    "lost writes",
    // Clients of forwarding ports have got these confirmations and errors.
    "forwarded writes",
    "forwarding errors",
    "applied bank requests",
    "refused bank requests",
    "unanswered bank requests",
    "judged banks",
    "judged ordered requests",
    "judged abandoned requests",
    "judged messages",
    "woken workers",
    "delivered jobs",
    "errors of workers",
    "jobs lost with an error",
    "audits of aggregates",
    "expired keys",
    "written documents",
    "judged searches",
    "failed searches",
    "searches in atomic migrations",
    "searches in migrations by key",
    "searches in transactions",
    "ambushes",
    "longest lock after a failover in ms",
    "MOVED",
    "ASK",
    "NOREPLICAS",
    "READONLY",
    "MASTERDOWN",
    "episodes",
    "episodes with takeovers",
    "promotions",
    "deputies",
    "restarts",
    "full syncs",
    // Full synchronisations on two connections.
    "dual syncs",
    "partial syncs",
    // A fault has interrupted them.
    "broken syncs",
    // Connections that were established after the node had given up the attempt.
    "given up attempts",
    // Replicas that were disconnected because they were slow, and those of them that were still
    // synchronising.
    "output limit cuts",
    "cuts during syncs",
    "killed snapshots",
    "promotions by REPLICAOF",
    // Failovers with FAILOVER.
    "handovers",
    // Sentinels have won and lost these.
    "elections",
    "lost elections",
    "tilts",
    "atomic migrations",
    "failed migrations",
    "migrations by key",
    "returned slots",
    // A replaced target had just claimed them.
    "handed slots",
    "inherited slots",
    "changes of users",
    "damaged directories",
    "ends at damaged tiers",
    "full disks",
    "wrong clocks",
    "longest outage in ms",
    "joined nodes",
    "removed nodes",
    crate::verdicts::GOOD,
    crate::verdicts::BAD,
];

const NUMBERS_OF_HEALING: &[&str] = &[
    "foundings",
    "steps",
    "changes of the goal",
    "destroyed nodes",
    "lost zones",
    "copied nodes",
    "odd members",
];

const NUMBERS_OF_HISTORIES: &[&str] = &[
    "refills",
    "killed copies",
    "crashed imports",
    "quick restarts",
    "stale primaries",
    "lost deletions",
    "twice missed IDs",
    "returning shards",
    "sources like Redis",
    "awaited elections",
    "writes that nodes set aside",
    "recoveries from files",
    "recoveries from backups",
    "recovered keys",
    "conflicts",
    "slots that leave without their keys",
    "copies that stop",
    "copies that set data aside",
    "finished switches",
    "following backups",
    "single backups",
    "killed backups",
    "ended readers of backups",
    "restored writes",
    "refused restores",
    "removed timelines",
    "backups that set data aside",
];

const NUMBERS_OF_SERVERS: &[&str] = &[
    // Blocking commands that have waited, and then received a value.
    "served",
    // Positions at which the data of a replica were compared with those of its primary.
    "comparisons",
    // Positions of replicas without known data, because several changes happened at once.
    "unknown positions",
    "node crashes",
    "sentinel crashes",
    "lost files",
    // Exchanged addresses, and visits of the unrelated server.
    "moves",
];

/// Parts of log lines of a node, and the numbers that count them.
const COUNTED_LINES: [(&str, &str); 16] = [
    ("All nodes have pledged", "foundings"),
    ("Ordering a step", "steps"),
    ("This node has been replaced", "handed slots"),
    ("Taking the slots that the replaced", "inherited slots"),
    ("Failover election won", "promotions"),
    ("The members have elected this deputy", "deputies"),
    ("+promoted-slave", "promotions"),
    ("Full resync from master", "full syncs"),
    ("Successful partial resynchronization", "partial syncs"),
    ("overcoming of output buffer limits", "output limit cuts"),
    ("has not finished its full synchronisation", "cuts during syncs"),
    ("MASTER MODE enabled (user request", "promotions by REPLICAOF"),
    (", failing over.", "handovers"),
    ("+elected-leader", "elections"),
    ("-failover-abort-not-elected", "lost elections"),
    ("+tilt", "tilts"),
];

pub(super) struct Journal {
    report: Report,
    meetings: Meetings,
    keeps_log: bool,
    failure: Option<String>,
}

impl Journal {
    pub fn new(keeps_log: bool) -> Self {
        Self { report: Report::new(NUMBERS), meetings: Meetings::default(), keeps_log, failure: None }
    }

    pub fn of_healing(keeps_log: bool) -> Self {
        Self { report: Report::new(&[NUMBERS, NUMBERS_OF_HEALING].concat()), ..Self::new(keeps_log) }
    }

    pub fn of_histories(keeps_log: bool) -> Self {
        Self {
            report: Report::new(&[NUMBERS, NUMBERS_OF_HEALING, NUMBERS_OF_HISTORIES].concat()),
            ..Self::new(keeps_log)
        }
    }

    pub fn of_servers(keeps_log: bool) -> Self {
        Self { report: Report::new(&[NUMBERS, NUMBERS_OF_SERVERS].concat()), ..Self::new(keeps_log) }
    }

    pub fn number(&self, name: &str) -> u64 {
        self.report[name]
    }

    pub fn record(&mut self, now_us: u64, text: impl FnOnce() -> String) {
        if self.keeps_log {
            let _charging = Account::OUTSIDE.charge();
            let _ = writeln!(self.report.log, "{:>10.6} {}", now_us as f64 / 1e6, text());
        }
    }

    /// Records a line of the log of a node.
    pub fn record_line(&mut self, now_us: u64, node: usize, text: &str) {
        if let Some((_, name)) = COUNTED_LINES.iter().find(|(part, _)| text.contains(part)) {
            self.count(name, 1);
        }
        self.record(now_us, || format!("n{node} # {text}"));
    }

    pub fn count(&mut self, name: &str, amount: u64) {
        self.report.add(name, amount);
    }

    /// Records a feature that the whole run has.
    pub fn record_feature(&mut self, feature: Circumstance) {
        self.meetings.add_feature(feature, &mut self.report.pairs);
    }

    /// Records a fault or an operation of the present episode.
    pub fn record_event(&mut self, event: Circumstance) {
        self.meetings.add_event(event, &mut self.report.pairs);
    }

    pub fn begin_episode(&mut self) {
        self.meetings.end_events();
    }

    /// Records a failure in a place that cannot return it. Only the first one is kept.
    pub fn fail(&mut self, text: String) {
        self.failure.get_or_insert(text);
    }

    pub fn check(&self) -> Result<(), String> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    pub fn take_report(&mut self) -> Report {
        std::mem::take(&mut self.report)
    }
}
