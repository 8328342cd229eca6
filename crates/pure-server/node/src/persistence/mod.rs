//! The files of a node: the snapshot with its save points, the append-only file, and the configuration file.

mod aof;
mod config_file;
mod loading;
mod refusal;
mod saves;
mod set_aside;

pub(crate) use aof::{Aof, AofLoad, RewriteAnswer};
pub(crate) use loading::{LoadProgress, Restored, StartupLoad, load_again};
pub use refusal::FileRefusal;

use crate::base::{Base, Below};
use config_file::ConfigFile;
use saves::Saves;
pub(crate) use set_aside::AtLimit;
use set_aside::{SavedFile, SetAside};
use shoal_config::Config;
use shoal_protocol::{ErrorReply, SlotRanges, errors};
use shoal_replication::Lineage;
use shoal_server_core::info::Lines;
use shoal_state_machine::Now;
use shoal_store::snapshot::Loaded;

pub(crate) struct Persistence {
    pub saves: Saves,
    pub aof: Aof,
    pub config_file: ConfigFile,
    /// The files that are being loaded at the start.
    pub startup_load: Option<StartupLoad>,
    set_aside: SetAside,
}

impl Persistence {
    pub fn new(base: &Base, now: Now) -> Self {
        Self {
            saves: Saves::new(now),
            aof: Aof::default(),
            config_file: ConfigFile::new(base.core()),
            startup_load: None,
            set_aside: SetAside::default(),
        }
    }

    /// Whether a write needs no step beyond those of the fast path.
    pub fn is_idle(&self, config: &Config) -> bool {
        self.check_disk(config).is_ok()
    }

    /// Returns an error if the last snapshot or the last write to the append-only file failed, and writes are
    /// refused.
    pub fn check_disk(&self, config: &Config) -> Result<(), ErrorReply> {
        if self.saves.has_failed() && config.stop_writes_on_bgsave_error && !config.save.0.is_empty() {
            return Err(errors::BACKGROUND_SAVE_FAILED);
        }
        match self.aof.write_error() {
            Some(error) => Err(ErrorReply::from(format!("MISCONF Errors writing to the AOF file: {error}"))),
            None => Ok(()),
        }
    }

    /// Saves the data in a file that no later snapshot replaces, and returns its name.
    /// The whole server waits. If the newest such file has this `tag`, it has these data already.
    ///
    /// # Errors
    /// A description of the failure.
    pub fn set_aside(
        &mut self,
        below: &mut Below<'_>,
        tag: Option<u64>,
        reason: &str,
    ) -> Result<String, String> {
        if let Some(name) = tag.and_then(|tag| self.set_aside.find(below, tag)) {
            return Ok(name);
        }
        self.save_now(below)?;
        let name = below.config().dbfilename.clone();
        let saved = SavedFile { name, keys: below.keys().len(), tag: tag.unwrap_or(0) };
        self.set_aside.keep(below, &saved, reason)
    }

    /// Like [`Persistence::set_aside`], but saves only the keys of these slots, and leaves the snapshot file
    /// as it is.
    ///
    /// # Errors
    /// A description of the failure.
    pub fn set_slots_aside(
        &mut self,
        below: &mut Below<'_>,
        slots: &SlotRanges,
        reason: &str,
        at_limit: AtLimit,
    ) -> Result<String, String> {
        if at_limit == AtLimit::Wait {
            self.set_aside.check_room(below)?;
        }
        let mut context = below.snapshot_context();
        context.options.only_slots = Some(slots.as_slice().to_vec());
        // These fields describe the whole dataset, which the file does not have.
        context.options.replication = None;
        context.options.copy_record = None;
        context.options.imports.clear();
        context.options.spans.clear();
        let name = format!("{}.before-sync.new", below.config().dbfilename);
        below.host.snapshots().save_as(&name, below.base.keys(), &context)?;
        let keys = slots.iter().map(|slot| below.keys().slot_len(slot)).sum();
        self.set_aside.keep(below, &SavedFile { name, keys, tag: 0 }, reason)
    }

    /// Writes a snapshot to the file. The whole server waits.
    ///
    /// # Errors
    /// A description of the failure. The log already contains it.
    pub fn save_now(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        self.saves.save_now(below, &self.aof)
    }

    /// Empties the snapshot file after FLUSHALL, if there are save points.
    /// Otherwise the deleted data would return after a crash.
    pub fn save_emptiness(&mut self, below: &mut Below<'_>) {
        if below.snapshots().is_saving() {
            below.cancel_snapshot();
        }
        if !below.config().save.0.is_empty() && !below.is_loading() {
            // The failure is in the log. The next save point tries again.
            let _ = self.save_now(below);
        }
    }

    pub fn begin_load(&mut self, base: &mut Base, load: StartupLoad) {
        base.dataset_mut().set_loading(true);
        self.startup_load = Some(load);
    }

    /// Ends a load that has failed, and keeps its files. The dataset is empty afterwards.
    ///
    /// # Errors
    /// The snapshot cannot be renamed, so the next one would replace it.
    pub fn give_up_load(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        if below.config().appendonly {
            self.aof.give_up();
        } else {
            let name = below.config().dbfilename.clone();
            let kept = damaged_name(&name, below.now);
            below.host.configuration().rename(&name, &kept)?;
            below.warn(&format!("The file {name} is kept as {kept}. Delete it when the shard is well."));
        }
        self.startup_load = None;
        let empty = below.keys().empty_like();
        drop(below.dataset_mut().replace_keys(empty));
        below.keep_beside_keys(&Loaded::default(), false);
        below.stream_mut().lineage = Lineage::of_empty_server();
        below.dataset_mut().count_saved(u64::MAX);
        below.dataset_mut().set_loading(false);
        Ok(())
    }

    /// Writes the fields of INFO about the snapshot and the append-only file.
    pub fn info(&mut self, below: &mut Below<'_>, lines: &mut Lines) {
        self.saves.info(below, lines);
        self.aof.info(below, lines);
        self.set_aside.info(below, lines);
    }
}

fn damaged_name(name: &str, now: Now) -> String {
    format!("damaged-{}-{name}", now.unix_s())
}

fn status(is_good: bool) -> &'static str {
    if is_good { "ok" } else { "err" }
}

/// A duration for INFO, which shows a missing one as -1.
fn seconds(value: Option<u64>) -> i64 {
    value.map_or(-1, u64::cast_signed)
}
