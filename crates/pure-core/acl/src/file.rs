//! ACL files: one line `user <name> <rules>` for each user.

use crate::users::{DEFAULT_NAME, join_selectors};
use crate::{RuleError, SetUserError, User, UserId, Users, file_text, is_name};
use std::collections::BTreeMap;

const TRIMMED: &[u8] = b" \t\r\n";

impl Users {
    /// The lines of an ACL file, in the order of the names.
    pub fn lines(&self) -> impl Iterator<Item = Vec<u8>> {
        self.iter().map(|(name, user)| [b"user ", name, b" ", user.describe().as_slice()].concat())
    }

    /// Returns this ACL file with the current user `default`, if the file would replace `requirepass`.
    pub fn with_default_password(&self, content: &[u8]) -> Option<Vec<u8>> {
        let is_default =
            |line: &[u8]| trim(line).split(|&byte| byte == b' ').take(2).eq([b"user", DEFAULT_NAME]);
        let current = self.lines().find(|line| is_default(line))?;
        let lines: Vec<&[u8]> =
            file_text::lines(content).map(|line| if is_default(line) { &current } else { line }).collect();
        self.loses_default_password(content).then(|| [trim(&lines.join(&b'\n')), b"\n"].concat())
    }

    /// Whether `requirepass` is the password of `default` now, and this ACL file would change that.
    fn loses_default_password(&self, content: &[u8]) -> bool {
        let wanted = self.implicit_default.passwords();
        let has_it =
            |users: &Self| users.user(UserId::DEFAULT).is_some_and(|user| user.passwords() == wanted);
        let mut loaded = Self::new(self.new_have_all_channels);
        loaded.implicit_default = self.implicit_default.clone();
        !wanted.is_empty() && has_it(self) && loaded.load("", content).is_ok() && !has_it(&loaded)
    }

    /// Replaces all users by those of an ACL file. Returns the users that no longer exist.
    /// The caller must disconnect their clients before another user is created.
    ///
    /// # Errors
    /// The errors of all lines, in one line. No user has changed.
    pub fn load(&mut self, file_name: &str, content: &[u8]) -> Result<Vec<UserId>, Vec<u8>> {
        let mut reader = FileReader {
            file_name,
            new_have_all_channels: self.new_have_all_channels,
            users: BTreeMap::new(),
            errors: Vec::new(),
        };
        if file_text::is_utf16(content) {
            return Err(format!("{file_name} is UTF-16: save it as UTF-8").into_bytes());
        }
        for (index, line) in file_text::lines(content).enumerate() {
            reader.read_line(index + 1, line);
        }
        let FileReader { mut users, mut errors, .. } = reader;
        if !errors.is_empty() {
            errors.extend_from_slice(
                b"WARNING: ACL errors detected, no change to the previously active ACL rules was performed",
            );
            return Err(errors);
        }
        users.entry(DEFAULT_NAME.to_vec()).or_insert_with(|| self.implicit_default.clone());
        let old_names: Vec<Vec<u8>> = self.iter().map(|(name, _)| name.to_vec()).collect();
        let removed = old_names.iter().filter(|name| !users.contains_key(*name));
        let removed: Vec<UserId> = removed.filter_map(|name| self.remove(name)).collect();
        for (name, user) in users {
            self.put(&name, user);
        }
        Ok(removed)
    }
}

/// The users and errors in the lines so far.
struct FileReader<'a> {
    file_name: &'a str,
    new_have_all_channels: bool,
    users: BTreeMap<Vec<u8>, User>,
    /// The texts are those of Redis.
    errors: Vec<u8>,
}

impl FileReader<'_> {
    fn error(&mut self, parts: &[&[u8]]) {
        self.errors.extend(parts.concat());
    }

    fn read_line(&mut self, number: usize, line: &[u8]) {
        let line = trim(line);
        if line.is_empty() || line.starts_with(b"#") {
            return;
        }
        let place = format!("{}:{number}", self.file_name);
        let place = place.as_bytes();
        let words: Vec<&[u8]> = line.split(|&byte| byte == b' ').collect();
        let [b"user", name, rules @ ..] = words.as_slice() else {
            return self.error(&[place, b" should start with user keyword followed by the username. "]);
        };
        if !is_name(name) {
            return self.error(&[b"'", place, b": username '", name, b"' contains invalid characters. "]);
        }
        if self.users.contains_key(*name) {
            let number = number.to_string();
            return self.error(&[
                b"WARNING: Duplicate user '",
                name,
                b"' found on line ",
                number.as_bytes(),
                b". ",
            ]);
        }
        // A `#` with digits is the hash of a password. Alone, it begins a comment.
        let rules = rules.split(|word| trim(word) == b"#").next().unwrap_or_default();
        let user = self.read_rules(place, rules);
        self.users.insert(name.to_vec(), user);
    }

    fn read_rules(&mut self, place: &[u8], rules: &[&[u8]]) -> User {
        let mut user = User::new(self.new_have_all_channels);
        let rules = match join_selectors(rules) {
            Ok(rules) => rules,
            Err(SetUserError::OpenSelector { .. } | SetUserError::Rule { .. }) => {
                self.error(&[place, b": Unmatched parenthesis in selector definition. "]);
                return user;
            }
        };
        let mut has_other_error = false;
        let mut number = 0;
        for rule in rules.iter().map(|rule| trim(rule)) {
            number += usize::from(!rule.is_empty());
            match user.apply(rule, self.new_have_all_channels) {
                Ok(()) => {}
                Err(error @ RuleError::UnknownCommand) => {
                    let error = error.to_string();
                    self.error(&[
                        place,
                        b": Error in applying operation '",
                        rule,
                        b"': ",
                        error.as_bytes(),
                        b". ",
                    ]);
                }
                // Further errors can be consequences of this one.
                // The rule is not shown, because it can have a password.
                Err(error) if !has_other_error => {
                    has_other_error = true;
                    self.error(&[place, b": ", error.to_string().as_bytes(), b". "]);
                    if error == RuleError::Syntax {
                        self.error(&[format!("See rule {number} after the user's name. ").as_bytes()]);
                    }
                }
                Err(_) => {}
            }
        }
        user
    }
}

fn trim(text: &[u8]) -> &[u8] {
    let is_kept = |byte: &u8| !TRIMMED.contains(byte);
    let first = text.iter().position(is_kept).unwrap_or(text.len());
    let end = text.iter().rposition(is_kept).map_or(first, |last| last + 1);
    &text[first..end]
}
