//! The commands that a selector allows.

use crate::{RuleError, category_named, is_foreign};
use shoal_protocol::command::{COMMANDS, Command, CommandId, Flags};
use std::collections::{BTreeMap, BTreeSet};

/// Words of a set with one bit for each row of the command table.
const WORDS: usize = CommandId::COUNT.div_ceil(u64::BITS as usize);

/// The commands that a selector allows, and the rules that led to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandAccess {
    allowed: [u64; WORDS],
    /// The first arguments, in lower case, that a forbidden command may still have.
    /// The key is the row of the command.
    first_arguments: BTreeMap<usize, BTreeSet<Vec<u8>>>,
    /// Whether the last rule about all commands was `+@all`.
    begins_with_all: bool,
    /// The rules since `+@all` or `-@all`, oldest first. A rule replaces earlier ones for the same command.
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    allows: bool,
    /// A command, a command with its subcommand or first argument, or a category with its `@`. In lower case.
    name: Vec<u8>,
}

impl CommandAccess {
    /// Allows no command, or all of them.
    pub fn new(allows_all: bool) -> Self {
        Self {
            allowed: if allows_all { [u64::MAX; WORDS] } else { [0; WORDS] },
            first_arguments: BTreeMap::new(),
            begins_with_all: allows_all,
            rules: Vec::new(),
        }
    }

    /// Whether no rule has taken a command away.
    pub fn allows_all(&self) -> bool {
        self.begins_with_all && self.allowed == [u64::MAX; WORDS]
    }

    /// Whether a request with this command and first argument is allowed.
    #[inline]
    pub fn allows<'a>(&self, command: &Command, first_argument: impl FnOnce() -> Option<&'a [u8]>) -> bool {
        let row = command.id as usize;
        self.has(row)
            || command.flags.contains(Flags::NO_AUTH)
            || self
                .first_arguments
                .get(&row)
                .zip(first_argument())
                .is_some_and(|(allowed, argument)| allowed.contains(&argument.to_ascii_lowercase()))
    }

    /// Applies the rule `+name` or `-name`, or a category with its `@`.
    ///
    /// # Errors
    /// The rule is invalid. Nothing has changed.
    pub fn apply(&mut self, allows: bool, name: &[u8]) -> Result<(), RuleError> {
        if name.eq_ignore_ascii_case(b"@all") {
            *self = Self::new(allows);
        } else if is_foreign(name) {
            self.add_rule(allows, name);
        } else if name.starts_with(b"@") {
            let category = category_named(name).ok_or(RuleError::UnknownCommand)?;
            for command in COMMANDS.iter().filter(|command| command.categories.intersects(category)) {
                self.set(command, allows);
            }
            self.add_rule(allows, name);
        } else if let Some(command) = find_command(name) {
            self.set(command, allows);
            self.add_rule(allows, name);
        } else {
            self.allow_first_argument(allows, name)?;
            self.add_rule(allows, name);
        }
        Ok(())
    }

    /// Applies a rule such as `+select|0`, which allows a forbidden command with one first argument.
    fn allow_first_argument(&mut self, allows: bool, name: &[u8]) -> Result<(), RuleError> {
        if !allows {
            return Err(RuleError::UnknownCommand);
        }
        let divider = name.iter().rposition(|&byte| byte == b'|').ok_or(RuleError::UnknownCommand)?;
        let command = find_command(&name[..divider]).ok_or(RuleError::UnknownCommand)?;
        let argument = &name[divider + 1..];
        if command.parent.is_some() {
            return Err(RuleError::ArgumentOfSubcommand);
        }
        if argument.is_empty() || has_space(argument) {
            return Err(RuleError::Syntax);
        }
        if command.subcommand_count > 0 {
            return Err(RuleError::UnknownCommand);
        }
        self.first_arguments.entry(command.id as usize).or_default().insert(argument.to_ascii_lowercase());
        Ok(())
    }

    /// Allows or forbids a command with all its subcommands.
    fn set(&mut self, command: &Command, allows: bool) {
        let first = command.id as usize;
        self.first_arguments.remove(&first);
        for row in first..=first + usize::from(command.subcommand_count) {
            let word = row / 64;
            let bit = 1 << (row % 64);
            if allows {
                self.allowed[word] |= bit;
            } else {
                self.allowed[word] &= !bit;
            }
        }
    }

    #[inline]
    fn has(&self, row: usize) -> bool {
        self.allowed[row / 64] & 1 << (row % 64) != 0
    }

    fn add_rule(&mut self, allows: bool, name: &[u8]) {
        let name = name.to_ascii_lowercase();
        self.rules.retain(|rule| {
            let rest = rule.name.strip_prefix(name.as_slice());
            !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(b"|"))
        });
        self.rules.push(Rule { allows, name });
    }

    /// The rules that lead to the same commands. The first one is `+@all` or `-@all`.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let sign = |allows: bool| if allows { b"+" } else { b"-" };
        let mut rules = vec![[sign(self.begins_with_all), b"@all".as_slice()].concat()];
        rules.extend(self.rules.iter().map(|rule| [sign(rule.allows), rule.name.as_slice()].concat()));
        rules
    }
}

/// Finds `command` or `command|subcommand`, ignoring case.
/// A server also accepts rules about the commands of Sentinel.
pub(crate) fn find_command(name: &[u8]) -> Option<&'static Command> {
    let mut words = name.split(|&byte| byte == b'|');
    let command = Command::lookup(words.next()?)?;
    let found = match words.next() {
        Some(subcommand) => command.subcommand(subcommand)?,
        None => command,
    };
    words.next().is_none().then_some(found)
}

/// Whether a text has white space or a NUL byte. Such a text cannot be saved in a line of rules.
pub fn has_space(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, b' ' | b'\t'..=b'\r' | 0))
}
