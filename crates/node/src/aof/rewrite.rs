//! Rewrites the append-only file. A forked child writes the dataset as a new base, while new commands go to a new file.
//!
//! BGREWRITEAOF, growth, `CONFIG SET appendonly yes` and a failed sync start a rewrite:
//!
//! 1. The node adds a new file of commands to the manifest. Without a valid base, it uses the temporary file.
//! 2. The child writes and syncs the dataset.
//! 3. The node renames the child's file. The manifest then lists only the new base and commands.
//! 4. The node deletes the old files.
//!
//! After a failure, the old base and all files of commands stay valid. From the third failure in a row on, automatic rewrites
//! wait 1, 2, 4 … 60 minutes.

use super::{AofState, Rewrite};
use crate::host::{Host, LogLevel, SnapshotReport, SnapshotStart, SnapshotTarget};
use crate::node::Node;
use shoal_formats::aof::BaseForm;
use shoal_state_machine::Now;

/// The number of consecutive failures after which the next attempt is delayed.
const FAILURES_BEFORE_DELAY: u32 = 3;
const DELAY_MAX_MINUTES: u64 = 60;

/// The result of BGREWRITEAOF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RewriteAnswer {
    Started,
    Scheduled,
    InProgress,
    Failed,
}

impl Node {
    /// Starts or schedules a rewrite for BGREWRITEAOF.
    pub(crate) fn ask_for_rewrite(&mut self, now: Now, host: &mut dyn Host) -> RewriteAnswer {
        if self.aof.rewrite.is_some() {
            return RewriteAnswer::InProgress;
        }
        if self.snapshot.is_some() || self.open_transaction.is_open {
            self.aof.is_scheduled = true;
            self.aof.failures = 0;
            self.aof.retry_at = None;
            return RewriteAnswer::Scheduled;
        }
        match self.begin_rewrite(now, host) {
            Ok(()) => RewriteAnswer::Started,
            Err(_) => RewriteAnswer::Failed,
        }
    }

    /// Opens a new file for commands, and starts a child that writes the current dataset as a base.
    ///
    /// # Errors
    /// Returns the reason, which is already logged. Effects still go to the file that is open.
    pub(super) fn begin_rewrite(&mut self, now: Now, host: &mut dyn Host) -> Result<(), String> {
        self.aof.is_scheduled = false;
        let begun = self.open_next_file(host).and_then(|()| {
            self.aof.rewrites += 1;
            self.begin_snapshot(now, host, SnapshotTarget::AofBase, self.options.rdb_version)
        });
        begun.inspect_err(|reason| {
            host.log(LogLevel::Warning, &format!("Can't rewrite append only file in background: {reason}"));
            self.record_rewrite_failed(now);
        })
    }

    fn record_rewrite_failed(&mut self, now: Now) {
        let aof = &mut self.aof;
        aof.last_rewrite_failed = true;
        aof.failures = aof.failures.saturating_add(1);
        let doublings = aof.failures.checked_sub(FAILURES_BEFORE_DELAY);
        aof.is_limit_logged = false;
        aof.retry_at = doublings.map(|doublings| {
            let minutes = 1_u64.checked_shl(doublings).unwrap_or(u64::MAX).min(DELAY_MAX_MINUTES);
            now.monotonic.plus_ms(minutes * 60_000)
        });
    }

    /// Whether repeated failures delay the next automatic rewrite. Each delay is logged once.
    fn is_rewrite_limited(&mut self, now: Now, host: &mut dyn Host) -> bool {
        let Some(at) = self.aof.retry_at.filter(|at| now.monotonic < *at) else { return false };
        if !std::mem::replace(&mut self.aof.is_limit_logged, true) {
            let minutes = at.ms_since(now.monotonic).div_ceil(60_000);
            let text = format!(
                "Background AOF rewrite has repeatedly failed and triggered the limit, will retry in {minutes} minutes"
            );
            host.log(LogLevel::Warning, &text);
        }
        true
    }

    /// Opens the file that receives the commands after the fork.
    fn open_next_file(&mut self, host: &mut dyn Host) -> Result<(), String> {
        self.flush_aof(host);
        match self.aof.state {
            AofState::Off => return Ok(()),
            AofState::Starting => {
                // The file may contain commands of an earlier attempt. Their effects are already in the dataset, so the file
                // starts empty.
                host.aof_files().open(&self.temporary_name(), true)?;
            }
            AofState::On => {
                let mut manifest = self.aof.manifest.clone();
                let name = manifest.add_increment(&self.core.config.appendfilename);
                host.aof_files().open(&name, true)?;
                host.log(LogLevel::Notice, &format!("Creating AOF incr file {name} on background rewrite"));
                if let Err(reason) = self.save_manifest(host, manifest) {
                    // The manifest does not name the new file, so commands in it would be lost. The old file is opened again.
                    let old = self.aof.manifest.increments.last().map(|file| file.name.clone());
                    if let Some(old) = old {
                        host.aof_files().open(&old, false)?;
                    }
                    host.aof_files().remove(&name);
                    return Err(reason);
                }
            }
        }
        self.aof.is_open = true;
        self.aof.selected_database = None;
        self.aof.place = None;
        self.aof.has_old_place = false;
        self.aof.noted_s = 0;
        self.aof.increment_size = 0;
        Ok(())
    }

    /// Records that the child has started.
    pub(crate) fn record_rewrite_began(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        start: SnapshotStart,
        form: BaseForm,
    ) {
        let process_id = start.process_id;
        self.aof.rewrite = Some(Rewrite { since: now.monotonic, process_id, form, is_cancelled: false });
        let text = format!("Background append only file rewriting started by pid {process_id}");
        host.log(LogLevel::Notice, &text);
    }

    /// Cancels a rewrite that is no longer needed.
    pub(crate) fn cancel_rewrite(&mut self, host: &mut dyn Host) {
        if let Some(rewrite) = &mut self.aof.rewrite {
            rewrite.is_cancelled = true;
            let text = format!("Killing running AOF rewrite child: {}", rewrite.process_id);
            host.log(LogLevel::Notice, &text);
            host.snapshots().cancel();
        }
    }

    /// Handles the end of the child.
    pub(crate) fn record_rewrite_ended(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        result: &Result<SnapshotReport, String>,
    ) {
        let Some(rewrite) = self.aof.rewrite.take() else { return };
        self.aof.last_duration_s = Some(now.monotonic.ms_since(rewrite.since) / 1000);
        let outcome = match result {
            Ok(_) if rewrite.is_cancelled => {
                Err("Background AOF rewrite ended after it was killed".to_owned())
            }
            Ok(report) => {
                host.log(LogLevel::Notice, "Background AOF rewrite terminated with success");
                self.aof.last_copied_bytes = report.copied_bytes;
                self.take_new_base(host, rewrite)
            }
            Err(reason) => Err(format!("Background AOF rewrite terminated with error: {reason}")),
        };
        match outcome {
            Ok(()) => {
                self.aof.last_rewrite_failed = false;
                self.aof.failures = 0;
                self.aof.retry_at = None;
                host.log(LogLevel::Notice, "Background AOF rewrite finished successfully");
            }
            Err(reason) => {
                host.log(LogLevel::Warning, &reason);
                host.aof_files().discard_base(rewrite.process_id);
                if !rewrite.is_cancelled {
                    self.record_rewrite_failed(now);
                }
            }
        }
        if self.aof.state == AofState::Starting {
            // WAITAOF counts the buffered bytes.
            self.flush_aof(host);
            // Without a base, the recorded commands are useless. The base of the next attempt includes their effects.
            if std::mem::take(&mut self.aof.is_open) {
                host.aof_files().close();
                self.remove_temporary(host);
            }
            self.aof.buffer.clear();
            self.aof.is_scheduled = true;
        }
    }

    /// Installs the file of the child as the new base.
    fn take_new_base(&mut self, host: &mut dyn Host, rewrite: Rewrite) -> Result<(), String> {
        let prefix = self.core.config.appendfilename.clone();
        let mut manifest = self.aof.manifest.clone();
        let name = manifest.next_base_name(&prefix, rewrite.form);
        let base_size = host.aof_files().adopt_base(rewrite.process_id, &name)?;
        if self.aof.state == AofState::Starting {
            let temporary = self.temporary_name();
            manifest.increments.iter().for_each(|file| manifest.history.push(file.clone()));
            manifest.increments.clear();
            let increment = manifest.add_increment(&prefix);
            if let Err(reason) = host.aof_files().rename(&temporary, &increment) {
                host.aof_files().remove(&name);
                return Err(reason);
            }
        }
        manifest.replace_base(&prefix, rewrite.form, usize::from(self.aof.state != AofState::Off));
        if let Err(reason) = self.save_manifest(host, manifest) {
            host.aof_files().remove(&name);
            return Err(reason);
        }
        self.aof.current_size = base_size + self.aof.increment_size;
        self.aof.base_size = self.aof.current_size;
        if self.aof.state == AofState::Starting {
            self.aof.state = AofState::On;
            if self.aof.write_error.take().is_some() {
                host.log(LogLevel::Warning, "AOF write error looks solved, Redis can write again.");
            }
        }
        self.delete_history(host);
        Ok(())
    }

    /// Starts a rewrite if one is scheduled, or if the file has grown enough.
    pub(crate) fn rewrite_if_due(&mut self, now: Now, host: &mut dyn Host) {
        if self.snapshot.is_some() || self.is_loading || self.open_transaction.is_open {
            return;
        }
        let (size, base) = (self.aof.current_size, self.aof.base_size.max(1));
        let percentage = u64::from(self.core.config.auto_aof_rewrite_percentage);
        let growth = (u128::from(size) * 100 / u128::from(base)).saturating_sub(100);
        let has_grown = self.aof.state == AofState::On
            && percentage > 0
            && size > self.core.config.auto_aof_rewrite_min_size_bytes
            && growth >= u128::from(percentage);
        if !has_grown && !self.aof.is_scheduled || self.is_rewrite_limited(now, host) {
            return;
        }
        if has_grown {
            let text = format!("Starting automatic rewriting of AOF on {growth}% growth");
            host.log(LogLevel::Notice, &text);
        }
        if self.begin_rewrite(now, host).is_err() {
            // The error is already logged. Without a base the rewrite is retried.
            self.aof.is_scheduled |= self.aof.state == AofState::Starting;
        }
    }
}
