//! The `user` lines of the configuration file, as CONFIG REWRITE and Sentinel write them.

use crate::client_core::ClientCore;
use shoal_acl::{DEFAULT_NAME, Users};
use shoal_protocol::quoting::{quote, split_arguments};

impl ClientCore {
    /// The arguments of the `user` lines for the configuration file. Users of included files are left out.
    ///
    /// # Errors
    /// The next start would give other users, because a user of an included file has changed.
    pub fn user_lines(&self) -> Result<Vec<String>, String> {
        let mut included = Users::new(self.users.new_have_all_channels);
        let mut included_names = Vec::new();
        for line in self.config.file.users.iter().filter(|line| line.is_included) {
            let Some(name) = line.arguments.first() else { continue };
            let saved = included.set_from_line(&line.arguments).ok().and_then(|id| included.user(id));
            let current = self.users.find(name).and_then(|id| self.users.user(id));
            if saved != current {
                let name = String::from_utf8_lossy(name);
                return Err(format!(
                    "The user \"{name}\" has changed, but an included file defines it. Change that file first"
                ));
            }
            included_names.push(name.as_slice());
        }
        // A needless line for `default` would replace a `requirepass` that the operator adds later.
        let is_written = |name: &[u8]| {
            !included_names.contains(&name) && (name != DEFAULT_NAME || !self.users.is_default_implicit())
        };
        let lines = self.users.iter().filter(|(name, _)| is_written(name));
        Ok(lines.map(|(name, user)| as_arguments(&[name, b" ", &user.describe()].concat())).collect())
    }
}

/// Quotes the words that a configuration file would otherwise read differently.
fn as_arguments(line: &[u8]) -> String {
    let words = line.split(|&byte| byte == b' ').map(|word| {
        let is_plain = word.is_ascii() && split_arguments(word).is_ok_and(|read| read == [word]);
        if is_plain { String::from_utf8_lossy(word).into_owned() } else { quote(word) }
    });
    words.collect::<Vec<String>>().join(" ")
}
