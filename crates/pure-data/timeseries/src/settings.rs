//! The settings of one series.

use crate::codec::Encoding;
use crate::{Sample, errors};
use shoal_protocol::ErrorReply;
use shoal_protocol::module_defaults::SeriesDefaults;

pub(crate) const CHUNK_MIN_BYTES: u32 = 48;
pub(crate) const CHUNK_MAX_BYTES: u32 = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// 0 keeps all samples.
    pub retention_ms: i64,
    pub chunk_bytes: u32,
    pub is_compressed: bool,
    /// `None` follows the directive. Only series from Redis have that.
    pub policy: Option<Policy>,
    pub ignored_time_ms: i64,
    pub ignored_difference: f64,
}

impl Settings {
    pub fn new(defaults: &SeriesDefaults) -> Self {
        Self {
            retention_ms: defaults.retention_ms.try_into().unwrap_or(i64::MAX),
            chunk_bytes: defaults.chunk_bytes,
            is_compressed: defaults.is_compressed,
            policy: Some(Policy::of_directive(defaults)),
            ignored_time_ms: defaults.ignored_time_ms.try_into().unwrap_or(i64::MAX),
            ignored_difference: defaults.ignored_difference,
        }
    }

    /// The encoding in memory.
    pub fn encoding(&self) -> Encoding {
        if self.is_compressed { Encoding::Steps } else { Encoding::Plain }
    }

    pub fn encoding_name(&self) -> &'static str {
        if self.is_compressed { "compressed" } else { "uncompressed" }
    }

    /// Whether IGNORE can drop other samples than a repetition of the last one.
    pub fn has_ignore(&self) -> bool {
        self.ignored_time_ms > 0 || self.ignored_difference > 0.0
    }

    /// Whether a new sample is within the limits of IGNORE.
    #[inline]
    pub fn is_close(&self, last: Sample, new: Sample) -> bool {
        (0..=self.ignored_time_ms).contains(&(new.time_ms - last.time_ms))
            && (new.value - last.value).abs() <= self.ignored_difference
    }
}

/// The treatment of a second sample with the same time. The numbers are those of snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    Block = 1,
    Last,
    First,
    Min,
    Max,
    Sum,
}

impl Policy {
    pub const ALL: [Self; 6] = [Self::Block, Self::Last, Self::First, Self::Min, Self::Max, Self::Sum];

    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name().as_bytes().eq_ignore_ascii_case(name))
    }

    pub fn of_directive(defaults: &SeriesDefaults) -> Self {
        Self::named(defaults.duplicate_policy.as_bytes()).unwrap_or(Self::Block)
    }

    pub fn name(self) -> &'static str {
        ["block", "last", "first", "min", "max", "sum"][self as usize - 1]
    }

    /// The value that stays.
    pub fn resolve(self, old: f64, new: f64) -> Result<f64, ErrorReply> {
        match self {
            Self::Block => Err(errors::DUPLICATE),
            Self::Last => Ok(new),
            Self::First => Ok(old),
            _ if old.is_nan() != new.is_nan() => Err(errors::DUPLICATE),
            Self::Min => Ok(if new < old { new } else { old }),
            Self::Max => Ok(if new > old { new } else { old }),
            Self::Sum => Ok(old + new),
        }
    }

    /// The policy that keeps the number, if this one is LAST or FIRST and one of the values is `nan`.
    pub fn preferring_number(self, old: f64, new: f64) -> Option<Self> {
        let keeps_number = if old.is_nan() { Self::Last } else { Self::First };
        (matches!(self, Self::Last | Self::First) && old.is_nan() != new.is_nan()).then_some(keeps_number)
    }
}
