//! The history file. It has one line per input line, like the file of `redis-cli`.

use rustyline::history::{History, MemHistory, SearchDirection};
use shoal_protocol::Command;
use shoal_protocol::secrets::secret_words;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

/// The file in which the history outlives the program.
pub(crate) struct HistoryFile {
    path: PathBuf,
}

impl HistoryFile {
    /// The file named by `REDISCLI_HISTFILE`, or `~/.rediscli_history`.
    /// `None` if the variable is `/dev/null`.
    pub(crate) fn find() -> Option<Self> {
        dot_file("REDISCLI_HISTFILE", ".rediscli_history").map(|path| Self { path })
    }

    pub(crate) fn load(&self, history: &mut MemHistory) {
        let Ok(text) = std::fs::read(&self.path) else { return };
        for line in String::from_utf8_lossy(&text).lines() {
            let _ = history.add(line);
        }
    }

    /// Writes the file, readable only by its owner. Ignores errors.
    pub(crate) fn save(&self, history: &MemHistory) {
        let mut text = String::new();
        for index in 0..history.len() {
            if let Ok(Some(found)) = history.get(index, SearchDirection::Forward) {
                text.push_str(&found.entry);
                text.push('\n');
            }
        }
        let file =
            std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&self.path);
        if let Ok(mut file) = file {
            let _ = file.write_all(text.as_bytes());
        }
    }
}

/// The path in an environment variable, or a file in the home directory.
/// `None` if the variable is `/dev/null`.
pub(crate) fn dot_file(variable: &str, name: &str) -> Option<PathBuf> {
    match std::env::var_os(variable).filter(|path| !path.is_empty()) {
        Some(path) if path == "/dev/null" => None,
        Some(path) => Some(PathBuf::from(path)),
        None => std::env::var_os("HOME")
            .filter(|home| !home.is_empty())
            .map(|home| PathBuf::from(home).join(name)),
    }
}

/// Whether a command holds a password, so that it must not be remembered.
pub(crate) fn is_sensitive(words: &[Vec<u8>]) -> bool {
    Command::of_words(words)
        .is_some_and(|command| !secret_words(command, words.iter().map(Vec::as_slice)).is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_remembered() {
        let sensitive = |line: &str| is_sensitive(&crate::text::words(line));
        for line in ["AUTH secret", "acl setuser joe >secret", "sentinel set a auth-pass secret"] {
            assert!(sensitive(line), "{line}");
        }
        for line in ["get auth", "acl list", "hello 3", "nosuch auth secret", ""] {
            assert!(!sensitive(line), "{line}");
        }
    }
}
