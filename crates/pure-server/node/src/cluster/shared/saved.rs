//! Reads and writes the file of shared settings.

use crate::base::Below;
use shoal_cluster::sharing::{Kind, Table};
use shoal_config::{Config, SetContext};
use shoal_state_machine::Monotonic;

/// A file is written again when it has twice the size of its table, and this much more.
const SLACK_BYTES: usize = 16 * 1024;
const RETRY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct SettingsFile {
    /// The size of all entries in the file. `None` if its end may be cut off, so that nothing can be
    /// appended.
    entry_bytes: Option<usize>,
    retry_at: Option<Monotonic>,
}

impl SettingsFile {
    /// Saves the entries that were `added` to the table, or repeats a failed attempt.
    pub fn save(&mut self, below: &mut Below<'_>, table: &Table, added: &Table) -> Result<(), String> {
        if added.size_bytes() == 0 && self.retry_at.is_none_or(|at| at > below.now.monotonic) {
            return Ok(());
        }
        let name = below.config().shared_settings_file();
        let files = below.host.configuration();
        self.entry_bytes = self.entry_bytes.map(|bytes| bytes + added.size_bytes());
        if self.entry_bytes.is_some_and(|bytes| bytes <= 2 * table.size_bytes() + SLACK_BYTES)
            && files.append(&name, added.to_block().as_bytes()).is_ok()
        {
            return Ok(());
        }
        let result = files.write_private(&name, table.to_file().as_bytes());
        self.entry_bytes = result.is_ok().then(|| table.size_bytes());
        self.retry_at = result.is_err().then(|| below.now.monotonic.plus_ms(RETRY_MS));
        result.inspect_err(|reason| below.warn(&format!("The shared settings were not saved: {reason}")))
    }
}

/// Sets the shared directives of `config.file.shared_text`. They can decide which data the server loads, so
/// this precedes all other steps of the start. Returns warnings for the log.
///
/// # Errors
/// The reason why the server must not start.
pub fn apply_saved_directives(config: &mut Config) -> Result<Vec<String>, String> {
    let table = table(config)?;
    let mut warnings = Vec::new();
    let context = SetContext { is_loading: false, is_local_client: false };
    // The oldest go first, because a directive can need another one.
    for (name, value) in table.of_kind(Kind::Directive).into_iter().rev() {
        if let Some(value) = value
            && Config::directive(name).is_none_or(|row| row.can_be_shared())
            && let Err(error) = config.set(&[name, value], context)
        {
            warnings.push(format!("The shared directive {} is not in force: {error}", name.escape_ascii()));
        }
    }
    Ok(warnings)
}

pub(super) fn table(config: &Config) -> Result<Table, String> {
    let Some(text) = &config.file.shared_text else { return Ok(Table::default()) };
    Table::from_file(text).map_err(|reason| {
        format!(
            "The file {} cannot be used: {reason}. Copy it from another node, or delete it to get the settings from the cluster.",
            config.shared_settings_file()
        )
    })
}
