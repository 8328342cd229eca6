//! Gives the disk tier its turns, checks its directives, and logs the changes of its state.

use super::{Base, Below, Housekeeping};
use shoal_config::Config;
use shoal_store::tier::{self, State, Tier};

#[derive(Debug, Default)]
pub(crate) struct DiskTier {
    has_work: bool,
    /// The state that the log has last named, unless it is a healthy one.
    trouble: Option<State>,
}

impl DiskTier {
    #[inline]
    pub fn has_work(&self, base: &Base) -> bool {
        self.has_work || base.keys().tier().is_some_and(Tier::has_queued_reads)
    }

    /// Only a tier that [is draining](Tier::is_draining) needs `housekeeping`.
    pub fn run_slice(&mut self, below: &mut Below<'_>, housekeeping: Option<&Housekeeping>) {
        let has_readers = below.end_cold_reads();
        let limit_bytes = below.keys().tier().map_or(0, |tier| tier.settings().limit_bytes);
        let free_bytes = housekeeping.map_or(0, |own| limit_bytes.saturating_sub(own.apparent_bytes(below)));
        self.has_work = !below.is_script_running()
            && below.base.dataset.with_tier(|tier, data| tier.work(data, has_readers, free_bytes))
                == Some(true);
    }

    pub fn begin_period(&mut self, below: &mut Below<'_>, period_us: u64) {
        below.base.dataset.with_tier(|tier, _| tier.pass_time(period_us));
        let Some(balance) = below.keys().tier_balance() else { return };
        // A full cache is full again and again, so only INFO shows that state.
        let trouble = Some(balance.state).filter(|state| matches!(state, State::Stalled | State::Failing));
        if std::mem::replace(&mut self.trouble, trouble) == trouble {
            return;
        }
        match (trouble, below.keys().tier().and_then(Tier::error)) {
            (None, _) => below.notice("The disk of the disk tier works again."),
            (Some(State::Failing), Some(error)) => {
                let text = format!(
                    "The disk tier cannot write: {error}. No value is lost, but maxmemory-policy applies until it can."
                );
                below.warn(&text);
            }
            (Some(_), _) => below.warn(
                "The disk of the disk tier has not answered for several seconds. Writers and the readers of cold \
                 values wait. Check that disk.",
            ),
        }
    }
}

/// Checks that the disk tier can follow these directives. `used_bytes` is the memory that counts for the
/// limit.
///
/// # Errors
/// The reason, with what the operator can do.
pub(crate) fn check_disk_tier(base: &Base, config: &Config, used_bytes: u64) -> Result<(), String> {
    let Some(settings) = base.dataset.tier_settings(config) else {
        return if config.disk_tier_size_bytes == 0 {
            Ok(())
        } else {
            Err("this server has no disk".to_owned())
        };
    };
    let balance = base.keys().tier_balance().filter(|balance| balance.values > 0);
    if !settings.is_on() {
        let needed_bytes =
            balance.map_or(0, |own| (used_bytes + own.plain_bytes).saturating_sub(own.open_bytes));
        if needed_bytes > settings.limit_bytes {
            return Err(format!(
                "the data would need {needed_bytes} bytes of memory without the disk tier. Raise maxmemory or delete \
                 keys first"
            ));
        }
        return Ok(());
    }
    if settings.directory.is_empty() {
        return Err("disk-tier-size needs disk-tier-dir. Set disk-tier-size to 0 to turn the disk tier off"
            .to_owned());
    }
    if settings.size_bytes < tier::SIZE_MIN_BYTES {
        return Err("disk-tier-size must be 0 or at least 1mb".to_owned());
    }
    let old_bytes = base.keys().tier().map_or(0, |tier| tier.settings().size_bytes);
    if let Some(balance) = balance
        && settings.size_bytes < old_bytes
        && balance.record_bytes > tier::capacity_bytes(settings.size_bytes)
    {
        return Err(format!(
            "the cold values take {} bytes, and can fill only four fifths of disk-tier-size. Delete keys first",
            balance.record_bytes
        ));
    }
    let is_moving = base.keys().tier().is_some_and(|tier| tier.settings().directory != settings.directory);
    if is_moving
        && let Some(balance) = balance
        && let Some(free_bytes) = settings.disk.free_bytes(&settings.directory)
        && balance.record_bytes > tier::capacity_bytes(free_bytes)
    {
        return Err(format!(
            "the cold values take {} bytes, and the disk of that directory has too little room for them",
            balance.record_bytes
        ));
    }
    let file = settings.disk.create(&settings.directory);
    file.map(drop).map_err(|error| format!("disk-tier-dir cannot be used: {error}"))
}
