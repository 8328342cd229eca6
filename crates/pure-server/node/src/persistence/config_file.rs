//! Writes the configuration in force to its file.

use crate::base::Below;
use shoal_server_core::ClientCore;

pub(crate) struct ConfigFile {
    /// The users at the start or after the last CONFIG REWRITE, as lines.
    saved_users: Vec<Vec<u8>>,
}

impl ConfigFile {
    pub(super) fn new(core: &ClientCore) -> Self {
        Self { saved_users: core.users.lines().collect() }
    }

    /// Writes the active configuration to its file.
    /// With `all`, the file also contains the directives that have their default values.
    /// The directives in `shared` keep their lines, because the values of the cluster would otherwise outlive
    /// `CLUSTER CONFIG UNSET`.
    ///
    /// # Errors
    /// A description of the failure. The file is unchanged.
    pub fn rewrite(&mut self, below: &mut Below<'_>, all: bool, shared: &[&[u8]]) -> Result<(), String> {
        let path = below.base.config().file.path.as_deref().ok_or("no file is open")?;
        let users = below.base.core().user_lines()?;
        // Without a change, the `user` lines stay where they are.
        let has_same_users = below.base.config().file.has_includes
            && below.base.core().users.lines().eq(self.saved_users.iter().cloned());
        let users = if has_same_users { None } else { Some(users) };
        let old = below.host.configuration().read(path)?;
        let is_missing = old.is_none();
        let old = old.unwrap_or_default();
        let mut written = below.base.config().with_values_on_disk(shared);
        let text = if all {
            written.rewrite_all(&old, users.as_deref())
        } else {
            written.rewrite(&old, users.as_deref())
        };
        // The mode of a file without a secret says nothing about who may read one.
        if is_missing || has_secret(&text) && !has_secret(&old) {
            below.host.configuration().write_private(path, &text)?;
        } else {
            below.host.configuration().write(path, &text)?;
        }
        written.rewritten();
        below.core_mut().config.file.on_disk = written.file.on_disk;
        self.saved_users = below.base.core().users.lines().collect();
        Ok(())
    }
}

fn has_secret(text: &[u8]) -> bool {
    text.split(|&byte| byte == b'\n')
        .any(|line| line.starts_with(b"cluster-secret ") && !line.ends_with(b" \"\""))
}
