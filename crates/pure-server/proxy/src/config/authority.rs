//! The permissions of clients in the files of predixy. A password selects an entry.

use shoal_acl::PasswordHash;

/// The kind of a command. Later kinds include the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    Read,
    Write,
    Admin,
}

impl Access {
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "read" => Some(Self::Read),
            "write" => Some(Self::Write),
            "admin" => Some(Self::Admin),
            _ => None,
        }
    }
}

/// What the clients with one password can do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Empty for clients without a password.
    pub password: String,
    /// `None` allows nothing.
    pub mode: Option<Access>,
    /// The beginnings of keys that reads and other commands may use. Without any, all keys are allowed.
    pub read_prefixes: Vec<String>,
    pub write_prefixes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority(pub Vec<Entry>);

impl Authority {
    /// The index of the entry for new clients.
    pub fn default_entry(&self) -> Option<usize> {
        self.0.iter().position(|entry| entry.password.is_empty())
    }

    /// The index of the entry with this password. The duration is the same for right and wrong passwords.
    pub fn entry(&self, password: &[u8]) -> Option<usize> {
        let password = PasswordHash::of(password);
        self.0.iter().enumerate().fold(None, |found, (index, entry)| {
            let is_right = PasswordHash::of(entry.password.as_bytes()).matches(&password);
            found.or((is_right && !entry.password.is_empty()).then_some(index))
        })
    }
}

impl Entry {
    /// Whether a command of this kind is allowed.
    /// Commands without a key are refused if only some keys are allowed.
    pub fn permits(&self, access: Access, key: Option<&[u8]>) -> bool {
        let prefixes = if access == Access::Read { &self.read_prefixes } else { &self.write_prefixes };
        self.mode.is_some_and(|mode| mode >= access)
            && (prefixes.is_empty()
                || key.is_some_and(|key| prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes()))))
    }
}
