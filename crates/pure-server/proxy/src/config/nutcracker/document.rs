//! The structure of the file: pools with entries and one list of servers.

use super::wrong;
use crate::config::ConfigError;
use saphyr_parser::{Event, Parser};
use std::iter::Peekable;

/// A word with its line.
#[derive(Debug)]
pub struct Text {
    pub text: String,
    pub line: usize,
}

#[derive(Debug)]
pub struct Entry {
    pub key: Text,
    pub value: Text,
}

#[derive(Debug)]
pub struct Pool {
    pub name: Text,
    pub entries: Vec<Entry>,
    pub servers: Vec<Text>,
}

/// The events of the parser, without their end positions.
struct Events<I: Iterator>(Peekable<I>);

/// Reads the pools in their order.
pub fn read(text: &str) -> Result<Vec<Pool>, ConfigError> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let parser = Parser::new_from_str(text).map(|item| match item {
        Ok((event, span)) => Ok((event, span.start.line())),
        Err(error) => Err(ConfigError::at(error.marker().line(), error.info())),
    });
    let mut events = Events(parser.peekable());
    events.skip(|event| matches!(event, Event::StreamStart | Event::DocumentStart(_)));
    let empty = || ConfigError::whole("the file has no pools");
    let pools = match events.next()? {
        (Event::MappingStart(..), _) => events.pools()?,
        (Event::StreamEnd, _) => return Err(empty()),
        (_, line) => return Err(ConfigError::at(line, "a pool begins with its name and a colon")),
    };
    events.skip(|event| matches!(event, Event::DocumentEnd));
    match events.next()? {
        (Event::StreamEnd, _) if pools.is_empty() => Err(empty()),
        (Event::StreamEnd, _) => Ok(pools),
        (_, line) => Err(ConfigError::at(line, "the file must have only one document")),
    }
}

impl<'a, I: Iterator<Item = Result<(Event<'a>, usize), ConfigError>>> Events<I> {
    fn next(&mut self) -> Result<(Event<'a>, usize), ConfigError> {
        self.0.next().unwrap_or(Ok((Event::StreamEnd, 0)))
    }

    /// Skips all events for which `is_skipped` is true.
    fn skip(&mut self, is_skipped: impl Fn(&Event<'_>) -> bool) {
        while self.0.next_if(|item| item.as_ref().is_ok_and(|(event, _)| is_skipped(event))).is_some() {}
    }

    fn pools(&mut self) -> Result<Vec<Pool>, ConfigError> {
        let mut pools = Vec::new();
        while let Some(name) = self.key()? {
            let (Event::MappingStart(..), _) = self.next()? else {
                let reason = format!("pool '{}' has no lines below its name", name.text);
                return Err(ConfigError::at(name.line, reason));
            };
            pools.push(self.pool(name)?);
        }
        Ok(pools)
    }

    fn pool(&mut self, name: Text) -> Result<Pool, ConfigError> {
        let mut entries = Vec::new();
        let mut servers = None;
        while let Some(key) = self.key()? {
            match self.next()? {
                (Event::Scalar(..), _) if key.text == "servers" => {
                    return Err(wrong(&key, "must have a list"));
                }
                (Event::Scalar(value, ..), _) if value.is_empty() => return Err(wrong(&key, "has no value")),
                (Event::Scalar(value, ..), line) => {
                    entries.push(Entry { key, value: Text { text: value.into_owned(), line } });
                }
                (Event::SequenceStart(..), _) if key.text == "servers" => match servers {
                    None => servers = Some(self.list(&key)?),
                    Some(_) => return Err(wrong(&key, "is a duplicate")),
                },
                _ => {
                    let reason = "must have one value. Values that begin with one of {[&*! need quotes.";
                    return Err(wrong(&key, reason));
                }
            }
        }
        let missing =
            || ConfigError::at(name.line, format!("pool '{}': directive \"servers\" is missing", name.text));
        let servers = servers.filter(|servers: &Vec<Text>| !servers.is_empty()).ok_or_else(missing)?;
        Ok(Pool { name, entries, servers })
    }

    /// The next key of a mapping, or `None` at its end.
    fn key(&mut self) -> Result<Option<Text>, ConfigError> {
        match self.next()? {
            (Event::MappingEnd, _) => Ok(None),
            (Event::Scalar(text, ..), line) => Ok(Some(Text { text: text.into_owned(), line })),
            (_, line) => Err(ConfigError::at(line, "expected a name and a colon")),
        }
    }

    fn list(&mut self, key: &Text) -> Result<Vec<Text>, ConfigError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(items),
                (Event::Scalar(text, ..), line) => items.push(Text { text: text.into_owned(), line }),
                (_, line) => {
                    let reason = format!("each item of \"{}\" must be one text", key.text);
                    return Err(ConfigError::at(line, reason));
                }
            }
        }
    }
}
