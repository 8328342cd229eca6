//! Selectors: sets of commands, keys and channels that a request may use together.

use crate::commands::has_space;
use crate::{CommandAccess, Databases, RuleError};
use shoal_protocol::command::{Command, CommandId, KeyFlags};
use shoal_protocol::glob::{self, Case};
use shoal_protocol::keys::KeyPosition;
use shoal_protocol::{Request, quoting};

/// A kind of access to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyAccess {
    pub reads: bool,
    pub writes: bool,
}

impl KeyAccess {
    pub const READ: Self = Self { reads: true, writes: false };

    /// The access that a command needs. Commands that see only the type or the length of a value need none.
    fn needed(flags: KeyFlags) -> Self {
        Self {
            reads: flags.intersects(KeyFlags::ACCESS),
            writes: flags.intersects(KeyFlags(KeyFlags::INSERT.0 | KeyFlags::DELETE.0 | KeyFlags::UPDATE.0)),
        }
    }

    fn includes(self, needed: Self) -> bool {
        (self.reads || !needed.reads) && (self.writes || !needed.writes)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyPattern {
    access: KeyAccess,
    pattern: Vec<u8>,
    /// The pattern consists of plain bytes and a final star, as most do.
    is_prefix: bool,
}

impl KeyPattern {
    fn new(access: KeyAccess, pattern: &[u8]) -> Self {
        let is_prefix = matches!(pattern, [prefix @ .., b'*']
            if !prefix.is_empty() && !glob::is_pattern(prefix) && !prefix.contains(&b'\\'));
        Self { access, pattern: pattern.to_vec(), is_prefix }
    }

    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        match self.pattern.as_slice() {
            [prefix @ .., _] if self.is_prefix => prefix.first() == key.first() && key.starts_with(prefix),
            pattern => glob::matches(pattern, key, Case::Sensitive),
        }
    }

    /// The rule for this pattern. `~*` would mean all keys, and no pattern could follow it.
    fn rule(&self) -> Vec<u8> {
        let prefix: &[u8] = match self.access {
            KeyAccess { reads: true, writes: true } if self.pattern == b"*" => b"%RW~",
            KeyAccess { reads: true, writes: false } => b"%R~",
            KeyAccess { reads: false, .. } => b"%W~",
            KeyAccess { .. } => b"~",
        };
        [prefix, &self.pattern].concat()
    }
}

/// The reason why a request is refused. The last one is the most specific: the request got further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DenialReason {
    Database,
    Command,
    Key,
    Channel,
}

/// A refused request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Denial {
    pub reason: DenialReason,
    /// The position of the database, key or channel in the request, or 0.
    pub position: usize,
}

/// A set of commands, keys and channels that a request may use together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    pub commands: CommandAccess,
    has_all_keys: bool,
    keys: Vec<KeyPattern>,
    has_all_channels: bool,
    channels: Vec<Vec<u8>>,
    /// `None` allows all databases.
    pub databases: Option<Databases>,
}

impl Selector {
    /// A selector without commands and keys.
    pub fn new(has_all_channels: bool) -> Self {
        let commands = CommandAccess::new(false);
        Self {
            commands,
            has_all_keys: false,
            keys: Vec::new(),
            has_all_channels,
            channels: Vec::new(),
            databases: None,
        }
    }

    /// Reads a selector from a text in parentheses.
    pub(crate) fn parse(text: &[u8], has_all_channels: bool) -> Result<Self, RuleError> {
        let mut selector = Self::new(has_all_channels);
        for rule in quoting::split_arguments(text).map_err(|_| RuleError::Syntax)? {
            selector.apply(&rule)?;
        }
        Ok(selector)
    }

    /// Whether every request is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.has_all_keys && self.has_all_channels && self.commands.allows_all() && self.databases.is_none()
    }

    /// Applies one rule.
    ///
    /// # Errors
    /// The rule is invalid. Nothing has changed.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.set_all_keys(true),
            b"resetkeys" => self.set_all_keys(false),
            b"allchannels" | b"&*" => self.set_all_channels(true),
            b"resetchannels" => self.set_all_channels(false),
            b"allcommands" => self.commands = CommandAccess::new(true),
            b"nocommands" => self.commands = CommandAccess::new(false),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(Databases::default()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(Databases::parse(list)?),
            _ => match rule {
                [b'~', pattern @ ..] => self.add_keys(KeyAccess { reads: true, writes: true }, pattern)?,
                [b'%', ..] if self.has_all_keys => return Err(RuleError::HasAllKeys),
                [b'%', rest @ ..] => {
                    let (access, pattern) = read_access(rest).ok_or(RuleError::Syntax)?;
                    self.add_keys(access, pattern)?;
                }
                [b'&', pattern @ ..] => self.add_channels(pattern)?,
                [b'+', name @ ..] => self.commands.apply(true, name)?,
                [b'-', name @ ..] => self.commands.apply(false, name)?,
                _ => return Err(RuleError::Syntax),
            },
        }
        Ok(())
    }

    fn set_all_keys(&mut self, has_all: bool) {
        self.has_all_keys = has_all;
        self.keys.clear();
    }

    fn set_all_channels(&mut self, has_all: bool) {
        self.has_all_channels = has_all;
        self.channels.clear();
    }

    fn add_keys(&mut self, access: KeyAccess, pattern: &[u8]) -> Result<(), RuleError> {
        if self.has_all_keys {
            return Err(RuleError::HasAllKeys);
        }
        if has_space(pattern) {
            return Err(RuleError::Syntax);
        }
        match self.keys.iter_mut().find(|known| known.pattern == pattern) {
            Some(known) => {
                known.access.reads |= access.reads;
                known.access.writes |= access.writes;
            }
            None => self.keys.push(KeyPattern::new(access, pattern)),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.has_all_channels {
            return Err(RuleError::HasAllChannels);
        }
        if has_space(pattern) {
            return Err(RuleError::Syntax);
        }
        if !self.channels.iter().any(|known| known == pattern) {
            self.channels.push(pattern.to_vec());
        }
        Ok(())
    }

    /// Checks the databases, the command, its keys and its channels, in this order.
    ///
    /// # Errors
    /// The first of them that is not allowed.
    #[inline]
    pub fn check(
        &self,
        command: &Command,
        request: &Request<'_>,
        keys: &[KeyPosition],
        database: usize,
    ) -> Result<(), Denial> {
        if let Some(allowed) = &self.databases
            && let Some(position) = allowed.find_forbidden(command, request, database)
        {
            return Err(Denial { reason: DenialReason::Database, position });
        }
        if !self.commands.allows(command, || (request.len() > 1).then(|| request.argument(1))) {
            return Err(Denial { reason: DenialReason::Command, position: 0 });
        }
        let forbidden = keys
            .iter()
            .find(|key| !self.allows_key(request.argument(key.index), KeyAccess::needed(key.flags)));
        if let Some(key) = forbidden {
            return Err(Denial { reason: DenialReason::Key, position: key.index });
        }
        let Some((positions, is_pattern)) = channels_of(command.id, request) else { return Ok(()) };
        match positions.into_iter().find(|&at| !self.allows_channel(request.argument(at), is_pattern)) {
            Some(position) => Err(Denial { reason: DenialReason::Channel, position }),
            None => Ok(()),
        }
    }

    #[inline]
    pub(crate) fn allows_key(&self, key: &[u8], needed: KeyAccess) -> bool {
        self.has_all_keys || self.keys.iter().any(|known| known.matches(key) && known.access.includes(needed))
    }

    /// Whether the access to every key is allowed.
    /// SORT with BY or GET needs this, because its keys come from the data.
    pub fn allows_every_key(&self, needed: KeyAccess) -> bool {
        self.has_all_keys
            || self.keys.iter().any(|known| known.access.includes(needed) && known.pattern == b"*")
    }

    /// Whether one pattern allows all keys with a prefix.
    pub(crate) fn allows_prefix(&self, prefix: &[u8], needed: KeyAccess) -> bool {
        // A longer key matches too if the final star is neither escaped nor a part of an open class.
        let is_open =
            |pattern: &[u8]| pattern.ends_with(b"*") && !pattern.iter().any(|byte| b"[\\".contains(byte));
        self.has_all_keys
            || self.keys.iter().any(|known| {
                known.access.includes(needed)
                    && is_open(&known.pattern)
                    && (known.pattern == b"*" || known.matches(prefix))
            })
    }

    /// Whether a channel is allowed. The pattern of a subscriber is allowed only if a rule has exactly the
    /// same pattern.
    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.has_all_channels
            || self.channels.iter().any(|known| {
                if is_pattern { known == channel } else { glob::matches(known, channel, Case::Sensitive) }
            })
    }

    pub(crate) fn has_channels(&self) -> bool {
        self.has_all_channels || !self.channels.is_empty()
    }

    /// The rules for the keys.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        if self.has_all_keys {
            return vec![b"~*".to_vec()];
        }
        self.keys.iter().map(KeyPattern::rule).collect()
    }

    /// The rules for the channels.
    pub fn channel_rules(&self) -> Vec<Vec<u8>> {
        if self.has_all_channels {
            return vec![b"&*".to_vec()];
        }
        self.channels.iter().map(|pattern| [b"&", pattern.as_slice()].concat()).collect()
    }

    /// All rules that lead to this selector, whatever `acl-pubsub-default` says.
    pub(crate) fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules = self.key_rules();
        if !self.has_all_channels {
            rules.push(b"resetchannels".to_vec());
        }
        rules.extend(self.channel_rules());
        // Redis would refuse `alldbs`.
        rules.extend(self.databases.iter().map(|allowed| allowed.rule().unwrap_or(b"resetdbs".to_vec())));
        rules.extend(self.commands.rules());
        rules
    }
}

/// Reads `R~pattern`, `W~pattern` or `RW~pattern`.
fn read_access(rule: &[u8]) -> Option<(KeyAccess, &[u8])> {
    let divider = rule.iter().position(|&byte| byte == b'~')?;
    let access = match rule[..divider].to_ascii_lowercase().as_slice() {
        b"r" => KeyAccess::READ,
        b"w" => KeyAccess { reads: false, writes: true },
        b"rw" | b"wr" => KeyAccess { reads: true, writes: true },
        _ => return None,
    };
    Some((access, &rule[divider + 1..]))
}

/// The positions of the channels that a command publishes or subscribes to, and whether they are patterns.
#[inline]
fn channels_of(command: CommandId, request: &Request<'_>) -> Option<(std::ops::Range<usize>, bool)> {
    match command {
        CommandId::Publish | CommandId::Spublish => Some((1..request.len().min(2), false)),
        CommandId::Subscribe | CommandId::Ssubscribe => Some((1..request.len(), false)),
        CommandId::Psubscribe => Some((1..request.len(), true)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_match_as_other_patterns_do() {
        for pattern in ["a*", "ab*", "*", "**", "a**", "a?*", "a\\*", "a\\b*", "[a]*", "a", ""] {
            for key in ["", "a", "ab", "abc", "b", "a*", "a\\b", "[a]", "a?"] {
                let expected = glob::matches(pattern.as_bytes(), key.as_bytes(), Case::Sensitive);
                let found = KeyPattern::new(KeyAccess::READ, pattern.as_bytes()).matches(key.as_bytes());
                assert_eq!(found, expected, "{pattern} and {key}");
            }
        }
    }
}
