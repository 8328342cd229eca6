//! Times as users write and read them. The crate counts milliseconds since 1970.

use crate::Outcome;
use chrono::{DateTime, Local, NaiveDateTime, SecondsFormat, TimeZone as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Numbers from this one on are milliseconds. As seconds, they would be after the year 5000.
const FIRST_MS: u64 = 100_000_000_000;
const FORMS: &str = "write it as 2026-12-29T14:05:00Z, as \"2026-12-29 14:05:00\" in local time, as \"10m ago\", or as seconds \
    since 1970";

pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// The time in UTC, as [`parse`] reads it.
pub fn show(time_ms: u64) -> String {
    let time = i64::try_from(time_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(|| time_ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// # Errors
/// The text has none of the known forms, or names a local time that a change of the clocks has repeated or skipped.
pub fn parse(text: &str, now_ms: u64) -> Outcome<u64> {
    let text = text.trim();
    if let Some(duration) = text.strip_suffix("ago") {
        return Ok(now_ms.saturating_sub(parse_duration(duration)?.as_millis() as u64));
    }
    if let Some(number) = text.parse::<f64>().ok().filter(|number| (1e9..1e14).contains(number)) {
        return Ok(if number >= FIRST_MS as f64 { number } else { number * 1000.0 }.round() as u64);
    }
    let text = if text.contains(['T', ' ']) { text.replacen(' ', "T", 1) } else { format!("{text}T00:00") };
    let time_ms = match DateTime::parse_from_rfc3339(&text) {
        Ok(time) => time.timestamp_millis(),
        Err(_) => {
            let forms = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"];
            let local = forms.iter().find_map(|form| NaiveDateTime::parse_from_str(&text, form).ok());
            let time = Local.from_local_datetime(&local.ok_or(FORMS)?).single();
            time.ok_or("the clocks changed at this local time, so add its offset, such as +02:00")?
                .timestamp_millis()
        }
    };
    u64::try_from(time_ms).map_err(|_| FORMS.to_owned())
}

/// # Errors
/// The text is not a number with a unit.
pub fn parse_duration(text: &str) -> Outcome<Duration> {
    humantime::parse_duration(text.trim())
        .map_err(|_| "write a duration with its unit, such as 30m, 6h or 7d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_name_the_same_time() {
        let time_ms = 1_798_553_100_500;
        assert_eq!(show(time_ms), "2026-12-29T14:05:00.500Z");
        for text in [
            "2026-12-29T14:05:00.500Z",
            "2026-12-29 16:05:00.5+02:00",
            "1798553100.5",
            "1798553100500",
            "1m 30s ago",
        ] {
            assert_eq!(parse(text, time_ms + 90_000), Ok(time_ms), "{text}");
        }
        assert_eq!(parse("2026-12-29 14:05", 0), parse("2026-12-29T14:05:00", 0));
        assert_eq!(parse("2026-12-29", 0), parse("2026-12-29 00:00", 0));
        for text in ["", "14:05", "20261229", "yesterday", "5 ago", "1969-01-01T00:00:00Z", "NaN"] {
            assert!(parse(text, time_ms).is_err(), "{text}");
        }
    }
}
