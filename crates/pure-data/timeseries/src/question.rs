//! The things that a series needs to know about the other end of a rule, which can be on another node.

use crate::Sample;
use crate::series::Series;
use shoal_protocol::partners::Question;

/// The numbers of the topics without a time.
const OPEN_BUCKET: i64 = -1;
const LINK: i64 = -2;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Topic {
    /// The aggregate that a source has for LATEST.
    OpenBucket,
    /// Only whether a destination names the asking key.
    Link,
    /// The sample of a destination at this time.
    Aggregate(i64),
}

/// The answer of a series that names the asking key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer(pub Option<Sample>);

impl Topic {
    /// The text has the number of the topic, and the asking key.
    pub fn question(self, key: &[u8], partner: &[u8]) -> Question {
        let number = match self {
            Self::OpenBucket => OPEN_BUCKET,
            Self::Link => LINK,
            Self::Aggregate(time_ms) => time_ms,
        };
        Question { partner: partner.into(), text: [&number.to_le_bytes(), key].concat() }
    }

    /// Also returns the asking key.
    pub fn decode(text: &[u8]) -> Option<(Self, &[u8])> {
        let (number, key) = text.split_first_chunk()?;
        let topic = match i64::from_le_bytes(*number) {
            OPEN_BUCKET => Self::OpenBucket,
            LINK => Self::Link,
            time_ms => Self::Aggregate(time_ms),
        };
        Some((topic, key))
    }

    pub fn answer(self, key: &[u8], partner: &Series) -> Option<Answer> {
        let sample = match self {
            Self::OpenBucket => partner.rule_for(key)?.latest(),
            _ if partner.source.as_deref() != Some(key) => return None,
            Self::Link => None,
            Self::Aggregate(time_ms) => {
                partner.samples.value_at(time_ms).map(|value| Sample { time_ms, value })
            }
        };
        Some(Answer(sample))
    }
}

impl Answer {
    /// A negative time marks an answer without a sample.
    pub fn encode(self) -> Vec<u8> {
        let Sample { time_ms, value } = self.0.unwrap_or(Sample { time_ms: -1, value: 0.0 });
        [time_ms.to_le_bytes(), value.to_le_bytes()].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let &[time, value] = bytes.as_chunks().0 else { return None };
        let sample = Sample { time_ms: i64::from_le_bytes(time), value: f64::from_le_bytes(value) };
        Some(Self((sample.time_ms >= 0).then_some(sample)))
    }
}
