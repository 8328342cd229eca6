//! Reads the lines about the log.

use super::lines::Entry;
use super::values;
use crate::config::ConfigError;

/// The lines that set how many lines of a level are written: every Nth, or none with 0.
pub const SAMPLES: [&str; 6] = [
    "LogVerbSample",
    "LogDebugSample",
    "LogInfoSample",
    "LogNoticeSample",
    "LogWarnSample",
    "LogErrorSample",
];

const SECONDS_PER_MINUTE: u64 = 60;
const MINUTES_PER_DAY: u64 = 24 * 60;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `None` means the standard output.
    pub file: Option<String>,
    pub rotation: Rotation,
    pub may_miss_lines: bool,
    /// In the order of [`SAMPLES`].
    pub samples: [u32; SAMPLES.len()],
}

/// When a new log file begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rotation {
    pub seconds: Option<u64>,
    pub bytes: Option<u64>,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { file: None, rotation: Rotation::default(), may_miss_lines: true, samples: [0, 0, 0, 1, 1, 1] }
    }
}

impl LogConfig {
    /// Reads a line if it is about the log.
    pub fn read(&mut self, entry: &Entry) -> Result<bool, ConfigError> {
        match entry.key.to_ascii_lowercase().as_str() {
            "log" => self.file = Some(entry.value.clone()).filter(|file| !file.is_empty()),
            "logrotate" => self.rotation = rotation(entry)?,
            "allowmisslog" => self.may_miss_lines = values::boolean(entry)?,
            _ => {
                let Some(index) = SAMPLES.iter().position(|name| entry.is(name)) else { return Ok(false) };
                self.samples[index] = values::number(entry, 0..=u32::MAX)?;
            }
        }
        Ok(true)
    }
}

/// Reads a time, a size or both, as in `1d 2G`.
fn rotation(entry: &Entry) -> Result<Rotation, ConfigError> {
    let mut rotation = Rotation::default();
    for word in entry.text()?.split_whitespace() {
        let wrong = || entry.error(format!("has '{word}', which is not like 1d, 12h, 30m, 2G or 100M"));
        let (digits, unit) = word.split_at(word.len() - word.chars().next_back().map_or(0, char::len_utf8));
        let number = digits.parse::<u64>().ok().filter(|&number| number > 0).ok_or_else(wrong)?;
        let minutes = match unit {
            "d" => number.checked_mul(MINUTES_PER_DAY),
            "h" => number.checked_mul(60),
            "m" => Some(number),
            "G" | "M" => {
                rotation.bytes = Some(values::bytes(word).ok_or_else(wrong)?);
                continue;
            }
            _ => return Err(wrong()),
        };
        let minutes = minutes.filter(|&minutes| minutes <= MINUTES_PER_DAY).ok_or_else(wrong)?;
        rotation.seconds = Some(minutes * SECONDS_PER_MINUTE);
    }
    Ok(rotation)
}
