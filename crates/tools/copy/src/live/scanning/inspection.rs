//! Asks the primaries of a scanned source what they have done.

use super::events::sends_events;
use crate::links::Link;
use crate::live::source_state::SourceState;
use crate::side::Side;
use shoal_copy_control::Counters;
use shoal_manager::definitions::is_change;
use shoal_protocol::info::{info_fields, property};
use shoal_source::{Error, Outcome};

/// The commands that change libraries or search definitions, besides those of [`is_change`].
const DEFINITION_CHANGES: [&str; 6] = [
    "function|load",
    "function|delete",
    "function|flush",
    "function|restore",
    "ft._shard|merge",
    "ft._shard|change",
];

/// The answers of the primaries in one inspection.
#[derive(Default)]
pub(super) struct Answers {
    pub source_state: SourceState,
    /// In the order of the serving primaries.
    pub counters: Vec<Counters>,
    /// A primary shows that some of its events are off.
    pub lacks_events: bool,
    /// The number of changes of libraries and search definitions so far.
    pub definition_changes: u64,
}

impl Answers {
    /// After a failure, all questions must be asked again. Otherwise `source_state` could describe a process
    /// that has ended.
    pub fn of(source: &mut Side) -> Outcome<Self> {
        source.survey()?;
        let mut answers = Self { source_state: SourceState::at(source)?, ..Self::default() };
        for shard in source.serving() {
            source.at(&shard, |link| answers.add(link))?;
        }
        Ok(answers)
    }

    fn add(&mut self, link: &mut Link) -> Outcome {
        let sends_events = sends_events(link)?;
        link.client.queue(&["INFO", "persistence"]);
        link.client.queue(&["INFO", "commandstats"]);
        link.client.queue(&["INFO"]);
        let [before, calls, after] = [section(link)?, section(link)?, section(link)?];
        let mut counters = Counters::parse(&before, &calls, &after);
        counters.is_configured = sends_events == Some(true);
        self.counters.push(counters);
        self.lacks_events |= sends_events == Some(false);
        for (field, list) in info_fields(&calls) {
            let name = field.strip_prefix("cmdstat_").unwrap_or_default().to_lowercase();
            if is_change(name.as_bytes()) || DEFINITION_CHANGES.contains(&name.as_str()) {
                let count = property(list, ',', "calls").and_then(|text| text.parse().ok());
                self.definition_changes = self.definition_changes.wrapping_add(count.unwrap_or(0));
            }
        }
        Ok(())
    }
}

/// Receives a reply to INFO. A section that the server refuses is empty.
fn section(link: &mut Link) -> Outcome<String> {
    let reply = link.client.receive()?;
    let text = reply.as_text().unwrap_or_default();
    match reply.error_code() {
        None => Ok(text.into_owned()),
        Some(code) if code.is_temporary() => Err(Error::of_reply(&text)),
        Some(_) => Ok(String::new()),
    }
}
