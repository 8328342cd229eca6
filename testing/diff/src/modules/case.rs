//! The results of one command on both servers.

use super::values::{Words, leaves};
use crate::compare::is_named;
use crate::shown::{shown_value, shown_words};
use shoal_protocol::value::Value;

/// The results on one server.
pub struct Effect {
    pub reply: Value,
    /// The replies to [`Case::requests`] after the command.
    pub values: Vec<Value>,
    pub events: Vec<Value>,
}

pub struct Case<'a> {
    pub words: &'a [Vec<u8>],
    /// The words as one text.
    pub line: String,
    /// The requests that show the values of the command's keys.
    pub requests: Vec<Words>,
    /// The replies of Redis to them before the command.
    pub before: Vec<Value>,
    pub ours: Effect,
    pub theirs: Effect,
}

impl Case<'_> {
    pub fn is(&self, names: &[&str]) -> bool {
        names.iter().any(|name| is_named(self.words, name))
    }

    /// Whether the command has one of these texts.
    pub fn has(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.line.contains(text))
    }

    pub fn has_same_reply(&self) -> bool {
        self.ours.reply == self.theirs.reply
    }

    pub fn has_same_values(&self) -> bool {
        self.ours.values == self.theirs.values
    }

    /// The reply of Redis to a request about a key, before the command.
    pub fn earlier(&self, name: &str, key: &[u8]) -> Option<&Value> {
        Some(&self.before[self.position(name, key)?])
    }

    pub fn position(&self, name: &str, key: &[u8]) -> Option<usize> {
        self.requests.iter().position(|request| is_named(request, name) && request[1] == key)
    }

    /// The requests whose replies differ, with ours and theirs.
    pub fn different_values(&self) -> impl Iterator<Item = (&Words, &Value, &Value)> {
        let all = self.requests.iter().zip(self.ours.values.iter().zip(&self.theirs.values));
        all.filter(|(_, (ours, theirs))| ours != theirs)
            .map(|(request, (ours, theirs))| (request, ours, theirs))
    }

    pub fn describe(&self) -> String {
        let both = |title: &str, ours: &Value, theirs: &Value| {
            format!("{title}\n  shoal: {}\n  redis: {}\n", shown_value(ours), shown_value(theirs))
        };
        let mut text = both(&shown_words(self.words), &self.ours.reply, &self.theirs.reply);
        for (request, ours, theirs) in self.different_values() {
            text += &both(&format!("then {}", shown_words(request)), ours, theirs);
        }
        if self.ours.events != self.theirs.events {
            let [ours, theirs] = [&self.ours, &self.theirs].map(|effect| Value::Array(effect.events.clone()));
            text += &both("events", &ours, &theirs);
        }
        text
    }
}

impl Effect {
    pub fn error(&self) -> Option<&str> {
        if let Value::Error(text) = &self.reply { str::from_utf8(text).ok() } else { None }
    }

    /// Whether the reply has an error with one of these texts, even as an element.
    pub fn fails_with(&self, texts: &[&str]) -> bool {
        let mut errors = leaves(&self.reply).into_iter().filter_map(Value::as_error);
        errors.any(|error| texts.iter().any(|text| error.contains(text)))
    }
}
