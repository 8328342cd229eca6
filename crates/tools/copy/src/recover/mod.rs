//! `shoal recover`: goes through the unresolved losses of a side, the newest first, and brings back their
//! keys.
//! `shoal-loss` decides about each key.
//!
//! The newest loss comes first because two losses can have the same key. The older one then finds that key
//! changed, and leaves it.

mod servers;

pub use shoal_loss::{Conflicts, Fate, Tally};

use crate::side::{Shard, Side};
use crate::topology::Topology;
use servers::ListedAt;
use shoal_backup::recover::BackupLosses;
use shoal_backup::{Target, TargetOptions};
use shoal_loss::{Options, Progress, Recovery, recover_from_node};
use shoal_manager::Operator;
use shoal_protocol::loss::{LastCopy, Loss, LossId};
use shoal_source::{ErrorKind, Outcome, fail, time};
use shoal_store::{Hasher, StoreOptions};
use std::cmp::Reverse;
use std::hash::{BuildHasher as _, RandomState};

pub struct RecoverOptions {
    /// The servers whose lists are read. They also get the keys, unless `into` names others.
    pub servers: Topology,
    pub into: Option<Topology>,
    /// The losses of this storage location are recovered instead of those on the lists.
    pub backup: Option<String>,
    pub target_options: TargetOptions,
    /// If there are any, only these losses are handled.
    pub ids: Vec<LossId>,
    pub patterns: Vec<String>,
    pub conflicts: Conflicts,
    pub is_dry_run: bool,
    /// Gives the losses up instead of recovering them.
    pub dismisses: bool,
}

/// The progress of a recovery, for the user.
pub enum Report<'a> {
    /// The node that lists the loss is `None` if only a backup knows it.
    Begins {
        loss: &'a Loss,
        node: Option<String>,
    },
    Key {
        fate: Fate,
        database: u64,
        key: &'a [u8],
    },
    Recovered(Tally),
    Dismissed,
    /// The loss stays on the list.
    Failed(String),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// The number of servers whose lists were read.
    pub servers: usize,
    pub losses: usize,
    /// The losses that have failed, or that keep conflicts.
    pub unresolved: usize,
}

struct Run<'a> {
    options: &'a RecoverOptions,
    operator: &'a Operator,
    report: &'a mut dyn FnMut(Report<'_>),
    /// The side with the lists, and the one that gets the keys.
    lists: Side,
    primaries: Side,
}

/// # Errors
/// The servers or the backup cannot be reached. The failure of a single loss is a [`Report::Failed`].
pub fn run(
    options: &RecoverOptions,
    operator: &Operator,
    report: &mut dyn FnMut(Report<'_>),
) -> Outcome<Summary> {
    let mut lists = Side::of_primaries(options.servers.clone());
    // The losses of the other shards can still be read and dismissed while a primary is down.
    if let Err(error) = lists.survey()
        && lists.shards().is_empty()
    {
        return Err(error);
    }
    let found = servers::read_lists(&mut lists);
    for failure in &found.failures {
        operator.warn(&format!("The losses of a server are unknown. {failure}"));
    }
    let mut losses = Vec::from_iter(found.losses.into_iter().map(|(node, loss)| (Some(node), loss)));
    if let Some(location) = &options.backup {
        losses = of_backup(options, location, &losses)?;
    }
    losses.retain(|(_, loss)| options.ids.is_empty() || options.ids.contains(&loss.id));
    if let Some(id) = options.ids.iter().find(|id| losses.iter().all(|(_, loss)| loss.id != **id)) {
        fail!(Refused: "No unresolved loss has the ID {id}. `shoal recover --dry-run` lists the losses.");
    }
    losses.sort_by_key(|(_, loss)| Reverse(loss.since_unix_s));
    let primaries = Side::of_primaries(options.into.as_ref().unwrap_or(&options.servers).clone());
    let mut run = Run { options, operator, report, lists, primaries };
    let mut summary = Summary { servers: found.servers, losses: losses.len(), unresolved: 0 };
    for (node, loss) in &losses {
        (run.report)(Report::Begins { loss, node: node.as_ref().map(|node| node.address.to_string()) });
        let is_resolved = run.handle(node.as_ref(), loss).unwrap_or_else(|error| {
            (run.report)(Report::Failed(error.to_string()));
            false
        });
        summary.unresolved += usize::from(!is_resolved);
    }
    Ok(summary)
}

/// The unresolved losses of a backup, the newest first, each with the node that lists it too.
fn of_backup(
    options: &RecoverOptions,
    location: &str,
    listed: &[(Option<Shard>, Loss)],
) -> Outcome<Vec<(Option<Shard>, Loss)>> {
    let target = Target::open(location, &options.target_options)?;
    let backup = BackupLosses::open(&target)?;
    let mut losses = Vec::new();
    for loss in backup.list().into_iter().rev() {
        let node = listed.iter().find(|(_, other)| other.id == loss.id).and_then(|(node, _)| node.clone());
        if node.is_some() || backup.progress(loss.id)? != Progress::Resolved {
            losses.push((node, loss));
        }
    }
    Ok(losses)
}

impl Run<'_> {
    /// Returns whether the loss is resolved, or would be without `--dry-run`.
    fn handle(&mut self, node: Option<&Shard>, loss: &Loss) -> Outcome<bool> {
        let target = match &loss.last_copy {
            LastCopy::Backup(location) => Some(Target::open(location, &self.options.target_options)),
            _ => None,
        };
        let backup =
            target.as_ref().map(|target| target.as_ref().map_err(Clone::clone).and_then(BackupLosses::open));
        if self.options.dismisses {
            // An entry on a list can be dismissed even if its backup no longer exists.
            let backup = if node.is_some() { backup.and_then(Result::ok) } else { backup.transpose()? };
            self.record(node, backup.as_ref(), loss.id, None)?;
            (self.report)(Report::Dismissed);
            return Ok(true);
        }
        let advice =
            |text: &str| format!("{text}\nIf the backup has another location here, name it with --backup.");
        let backup = backup.transpose().map_err(|error| error.reworded(advice))?;
        let tally = self.recover(node, backup.as_ref(), loss)?;
        (self.report)(Report::Recovered(tally));
        if tally.left_out == 0 {
            self.record(node, backup.as_ref(), loss.id, Some(tally))?;
        }
        Ok(tally.is_complete())
    }

    fn recover(
        &mut self,
        node: Option<&Shard>,
        backup: Option<&BackupLosses<'_>>,
        loss: &Loss,
    ) -> Outcome<Tally> {
        match loss.last_copy {
            LastCopy::Memory => {
                fail!(Refused: "The server must save these keys first. It does so a few seconds after it has room for their file.")
            }
            LastCopy::None => {
                fail!(Refused: "Nothing can be brought back. --dismiss takes the loss off the list.")
            }
            LastCopy::File(_) | LastCopy::Backup(_) => {}
        }
        self.primaries.persist(Side::survey)?;
        let may_evict = backup.is_some() && servers::may_evict(&mut self.primaries)?;
        let mut listed = node.map(|node| ListedAt { side: &mut self.lists, node, id: loss.id });
        let at_node = listed.as_mut().map(ListedAt::progress).transpose()?;
        let in_backup = backup.map(|backup| backup.progress(loss.id)).transpose()?;
        let is_repeated =
            [at_node, in_backup].into_iter().flatten().any(|progress| progress != Progress::Open);
        let options = self.options.for_keys(is_repeated);
        let mut listener = |fate, database, key: &[u8]| (self.report)(Report::Key { fate, database, key });
        let recovery = Recovery::new(&mut self.primaries, &options, &mut listener);
        match (backup, listed) {
            (Some(backup), _) => backup.recover(self.operator, loss.id, may_evict, recovery),
            (None, Some(mut keeper)) => {
                recover_from_node(&mut keeper, recovery).map_err(|text| ErrorKind::Server.error(text))
            }
            (None, None) => fail!(Missing: "No server and no backup has this loss."),
        }
    }

    /// Tells the node and the backup the result. `tally` is `None` for a dismissal.
    fn record(
        &mut self,
        node: Option<&Shard>,
        backup: Option<&BackupLosses<'_>>,
        id: LossId,
        tally: Option<Tally>,
    ) -> Outcome {
        if self.options.is_dry_run {
            return Ok(());
        }
        let conflicts = tally.map_or(0, |tally| tally.conflicts + tally.missing);
        let progress = if conflicts > 0 { Progress::Conflicts } else { Progress::Resolved };
        if let Some(Err(error)) = backup.map(|backup| backup.record_progress(id, progress)) {
            self.operator
                .warn(&format!("The backup cannot record the result, so it still shows this loss. {error}"));
        }
        let Some(node) = node else { return Ok(()) };
        let mut listed = ListedAt { side: &mut self.lists, node, id };
        match tally {
            None => listed.call("DISMISS", &[])?,
            Some(_) => listed.call("RECOVERED", &[&conflicts.to_string()])?,
        };
        Ok(())
    }
}

impl RecoverOptions {
    fn for_keys(&self, is_repeated: bool) -> Options {
        let random = |number: u8| RandomState::new().hash_one(number);
        Options {
            is_dry_run: self.is_dry_run,
            is_repeated,
            conflicts: self.conflicts,
            patterns: self.patterns.clone(),
            store: StoreOptions { max_string_bytes: u32::MAX as usize, ..shoal_commands::store_options() },
            hasher: Hasher::new(random(0), random(1)),
            now_ms: time::now_ms(),
        }
    }
}
