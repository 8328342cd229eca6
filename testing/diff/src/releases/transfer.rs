//! Checks that the data of one release arrive in the other one.
//!
//! The replica is compared after each write, so a report names the command that has caused a difference.

use super::findings::Findings;
use super::groups::Group;
use super::state::{self, Difference, is_write, name_of};
use super::{PRESENT, Side};
use crate::exchange::{SOURCE_OPTIONS, follow, pass_on_all};
use crate::generate::Operation;
use crate::modules::values::receive;
use crate::pair::members;
use crate::peer::{Answer, CONTROL, LIMIT, Peer};
use crate::shown::shown_words;
use crate::shrink::shrink_with;
use shoal_client::wait_for;
use shoal_harness::Outcome;
use shoal_protocol::value::Value;

/// The number of commands between two comparisons of the files.
const FILES_EVERY: usize = 1000;
/// The time after which a wait for the replica looks at its link.
const WAIT_MS: u64 = 200;

pub struct Transfer<'a> {
    group: &'static Group,
    source_side: Side<'a>,
    receiver_side: Side<'a>,
    source: Peer,
    replica: Peer,
    /// The counters of the source that grow when its replica connects again.
    synchronisations: Vec<String>,
    /// The number of rewrites of the append-only file.
    rewrites: usize,
}

impl<'a> Transfer<'a> {
    pub fn start(group: &'static Group, source_side: Side<'a>, receiver_side: Side<'a>) -> Outcome<Self> {
        let mut source = state::start(source_side, SOURCE_OPTIONS)?;
        let mut replica = state::start(receiver_side, "")?;
        follow(&mut replica, &source)?;
        let synchronisations = synchronisations(&mut source);
        Ok(Self { group, source_side, receiver_side, source, replica, synchronisations, rewrites: 0 })
    }

    /// Returns the number of writes.
    pub fn run_all(mut self, operations: &[Operation], findings: &mut Findings) -> Outcome<usize> {
        let mut writes = 0;
        for (index, operation) in operations.iter().enumerate() {
            writes += usize::from(is_write(&operation.words));
            if let Some(text) = self.run(operation)? {
                let name = name_of(&operation.words);
                let title = self.title("replication stream", &name);
                if !findings.has(&title) {
                    self.compare_files(&name, findings)?;
                }
                if !findings.keeps_going() {
                    let shortest = shrink_with(&operations[..=index], |operations| self.replay(operations))?;
                    findings.add(title, shortest.unwrap_or(text));
                    break;
                }
                findings.add(title, text);
                self.reset()?;
                self.rewrite()?;
            } else if (index + 1) % FILES_EVERY == 0 || index + 1 == operations.len() {
                self.compare_files("other commands", findings)?;
                self.rewrite()?;
            }
        }
        Ok(writes)
    }

    fn title(&self, carrier: &str, cause: &str) -> String {
        format!("{cause} in the {carrier}, from {} to {}", self.source_side.name, self.receiver_side.name)
    }

    fn reset(&mut self) -> Outcome<()> {
        self.source.expect_ok("FLUSHALL")?;
        if self.replica.info("master_link_status").is_none_or(|status| status != "up") {
            // A replica that has refused a command waits long before it connects again.
            self.replica = state::start(self.receiver_side, "")?;
            follow(&mut self.replica, &self.source)?;
        }
        pass_on_all(&mut self.source, std::slice::from_mut(&mut self.replica))?;
        self.synchronisations = synchronisations(&mut self.source);
        Ok(())
    }

    fn replay(&mut self, operations: &[Operation]) -> Outcome<Option<(usize, String)>> {
        self.reset()?;
        for (index, operation) in operations.iter().enumerate() {
            if let Some(text) = self.run(operation)? {
                return Ok(Some((index + 1, text)));
            }
        }
        Ok(None)
    }

    /// Runs a write on the source. Returns the description of a difference in the replica.
    fn run(&mut self, Operation { client, words: command }: &Operation) -> Outcome<Option<String>> {
        if !is_write(command) {
            return Ok(None);
        }
        self.source.send(*client, command);
        receive(&mut self.source, *client)?;
        let has_replica = self.wait_for_replica(*client)?;
        let difference = if has_replica && synchronisations(&mut self.source) == self.synchronisations {
            describe(self.group, self.source_side, [&mut self.source, &mut self.replica], false)?
        } else {
            let log = self.replica.log();
            let reason = log.lines().rfind(|line| line.to_uppercase().contains(&name_of(command)));
            Some(format!("the replica has dropped its link: {}", reason.unwrap_or(&log)))
        };
        Ok(difference.map(|text| format!("{}\nthen {text}", shown_words(command))))
    }

    /// Returns true when the replica has the writes of a client, and false when it has no link.
    fn wait_for_replica(&mut self, client: usize) -> Outcome<bool> {
        let wait = || match self.source.run(client, &format!("WAIT 1 {WAIT_MS}")) {
            Answer::Value(Value::Integer(1)) => Some(true),
            _ => self.source.info("connected_slaves").filter(|count| count == "0").map(|_| false),
        };
        wait_for("the replica has the write", LIMIT, wait)
            .map_err(|error| format!("{error}\n{}", self.replica.log()))
    }

    fn compare_files(&mut self, cause: &str, findings: &mut Findings) -> Outcome<()> {
        pass_on_all(&mut self.source, &mut [])?;
        self.source.wait_for_snapshots()?;
        self.source.expect_ok("SAVE")?;
        for (carrier, appendonly) in [("append-only file", "yes"), ("snapshot", "no")] {
            let command = [self.receiver_side.program, "server", "--appendonly", appendonly];
            let mut loaded = match Peer::start_on_copy(self.receiver_side.name, &command, &self.source) {
                Ok(loaded) => loaded,
                Err(text) => {
                    findings.add(self.title(carrier, cause), text);
                    continue;
                }
            };
            self.compare_with(&mut loaded, self.title(carrier, cause), findings)?;
            if appendonly == "no" {
                self.restore_all(&mut loaded);
                self.compare_with(&mut loaded, self.title("payloads of DUMP", cause), findings)?;
            }
        }
        Ok(())
    }

    fn compare_with(&mut self, receiver: &mut Peer, title: String, findings: &mut Findings) -> Outcome<()> {
        if let Some(text) = describe(self.group, self.source_side, [&mut self.source, receiver], true)? {
            findings.add(title, text);
        }
        Ok(())
    }

    /// Replaces all keys of a server through RESTORE. A key whose payload it refuses is then missing.
    fn restore_all(&mut self, receiver: &mut Peer) {
        for key in members(&self.source.run(CONTROL, "KEYS *")) {
            receiver.call(CONTROL, &[b"DEL".into(), key.clone()]);
            if let Answer::Value(Value::Bulk(payload)) =
                self.source.call(CONTROL, &[b"DUMP".into(), key.clone()])
            {
                receiver.call(CONTROL, &[b"RESTORE".into(), key, b"0".into(), payload]);
            }
        }
    }

    /// The rewrites take turns in what the append-only file begins with.
    fn rewrite(&mut self) -> Outcome<()> {
        self.rewrites += 1;
        let has_snapshot = if self.rewrites.is_multiple_of(2) { "yes" } else { "no" };
        self.source.expect_ok(&format!("CONFIG SET aof-use-rdb-preamble {has_snapshot}"))?;
        self.source.run(CONTROL, "BGREWRITEAOF");
        self.source.wait_for_snapshots()
    }
}

/// The first difference between a source and a receiver.
fn describe(
    group: &Group,
    source: Side<'_>,
    mut peers: [&mut Peer; 2],
    is_thorough: bool,
) -> Outcome<Option<String>> {
    if source.name != PRESENT {
        peers.reverse();
    }
    Ok(state::differences(group, peers, is_thorough)?.first().map(Difference::describe))
}

fn synchronisations(source: &mut Peer) -> Vec<String> {
    let text = members(&source.run(CONTROL, "INFO stats")).concat();
    String::from_utf8_lossy(&text)
        .lines()
        .filter(|line| line.starts_with("sync_"))
        .map(str::to_owned)
        .collect()
}
