//! The history of the documents and of the queries.

use super::documents::{Document, DocumentKey};
use super::queries::{Query, States};
use shoal_protocol::value::Value;
use std::ops::RangeInclusive;

/// The first and the last microsecond.
pub(super) type Period = RangeInclusive<u64>;

#[derive(Default)]
pub(super) struct Model {
    pub keys: Vec<DocumentKey>,
    /// The versions of each key.
    pub versions: Vec<Vec<Version>>,
    pub answers: Vec<Answer>,
}

/// A state that a client has written, or that a scan has found.
pub(super) struct Version {
    pub state: Option<Document>,
    /// A write with an unknown outcome never ends.
    pub period: Period,
}

pub(super) struct Answer {
    pub query: Query,
    pub node: usize,
    pub period: Period,
    pub reply: Value,
}

impl Model {
    pub fn states_for(&self, answer: &Answer) -> States<'_> {
        let own = self.keys.iter().zip(&self.versions).filter(|(key, _)| key.source == answer.query.source);
        own.map(|(key, versions)| (key.name.as_str(), states_during(versions, &answer.period))).collect()
    }
}

pub(super) fn overlap(one: &Period, other: &Period) -> bool {
    one.start() <= other.end() && other.start() <= one.end()
}

/// A version is outdated if another one lies completely between it and the period.
fn states_during(versions: &[Version], period: &Period) -> Vec<Option<Document>> {
    let earlier = versions.iter().filter(|version| version.period.end() < period.start());
    let window = earlier.map(|version| *version.period.start()).max().unwrap_or(0)..=*period.end();
    versions.iter().filter(|version| overlap(&version.period, &window)).map(|version| version.state).collect()
}
