//! The file with the state of this node as a member.

use crate::host::Host;
use shoal_config::{Config, LogLevel};
use shoal_replication::quorum::Saved;

#[derive(Debug)]
pub(super) struct MembersFile {
    /// Servers can share a directory, so the name has a part that differs between them.
    name: String,
    /// The reason why the last write has failed.
    error: Option<String>,
}

impl MembersFile {
    pub fn new(config: &Config) -> Self {
        let name = match config.cluster_enabled {
            true => format!("{}.members", config.cluster_config_file),
            false => format!("members-{}.conf", config.link_port()),
        };
        Self { name, error: None }
    }

    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Returns `None` without a file.
    pub fn read(&self, host: &mut dyn Host) -> Result<Option<Saved>, String> {
        let refusal = |reason: &str| {
            format!(
                "The file {} cannot be used: {reason}. Restore it, or delete it to let this node join its shard as a new member.",
                self.name
            )
        };
        let bytes = host.configuration().read(&self.name).map_err(|reason| refusal(&reason))?;
        bytes.map(|bytes| Saved::parse(&bytes).map_err(refusal)).transpose()
    }

    /// Replaces the file and syncs it. Returns false after a failure, which is logged once.
    pub fn write(&mut self, host: &mut dyn Host, saved: &Saved) -> bool {
        let error = host.configuration().write(&self.name, saved.to_string().as_bytes()).err();
        if let Some(reason) = error.as_ref().filter(|_| self.error.is_none()) {
            host.log(
                LogLevel::Warning,
                &format!("This node cannot act as a member until it can save its state: {reason}"),
            );
        }
        self.error = error;
        self.error.is_none()
    }
}
