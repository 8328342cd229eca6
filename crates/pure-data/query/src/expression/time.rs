//! The functions on times, which are seconds since 1970 in UTC. An invalid time or pattern gives null.

use super::functions::{Call, Computed};
use crate::value::Value;
use chrono::format::{Fixed, Item, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, NaiveDate, Timelike, Utc, Weekday};

/// The text for one byte of a pattern.
const EXPANSION_MAX_BYTES: usize = 20;
/// The year of `strptime` for a pattern without one.
const DEFAULT_YEAR: i32 = 1900;
/// `%y` means a year from 1969 to 2068, as in POSIX.
const FIRST_SHORT_YEAR: i32 = 69;

pub fn of_seconds(seconds: f64) -> Option<DateTime<Utc>> {
    if !seconds.is_finite() {
        return None;
    }
    DateTime::from_timestamp(seconds.floor() as i64, 0)
}

pub fn start_of_day(time: DateTime<Utc>) -> i64 {
    time.timestamp() - i64::from(time.num_seconds_from_midnight())
}

pub fn format(call: &mut Call<'_>) -> Computed {
    let pattern = String::from_utf8_lossy(call.text_or(1, b"%FT%TZ")?);
    call.meter.reserve(pattern.len() * EXPANSION_MAX_BYTES)?;
    let Some(time) = call.value(0).to_number().and_then(of_seconds) else { return Ok(Value::Null) };
    let mut text = String::new();
    let is_written = time.format(&pattern).write_to(&mut text).is_ok() && !text.is_empty();
    Ok(if is_written { Value::Text(text.into_bytes()) } else { Value::Null })
}

pub fn parse(call: &mut Call<'_>) -> Computed {
    Ok(parse_seconds(call.text(0)?, call.text(1)?)
        .map_or(Value::Null, |seconds| Value::Number(seconds as f64)))
}

fn parse_seconds(text: &[u8], pattern: &[u8]) -> Option<i64> {
    let mut parsed = Parsed::new();
    // Like `strptime`, it reads `Z`, `+01` and `+01:00`, and both short and long names.
    let any_zone = StrftimeItems::new("%#z").next()?;
    let items = StrftimeItems::new(str::from_utf8(pattern).ok()?).map(|item| match item {
        Item::Fixed(Fixed::TimezoneOffset | Fixed::TimezoneOffsetColon) => any_zone.clone(),
        Item::Fixed(Fixed::ShortMonthName) => Item::Fixed(Fixed::LongMonthName),
        Item::Fixed(Fixed::ShortWeekdayName) => Item::Fixed(Fixed::LongWeekdayName),
        other => other,
    });
    parse_and_remainder(&mut parsed, str::from_utf8(text).ok()?, items).ok()?;
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds);
    }
    let date = date_of(parsed.clone())?;
    let hour = parsed.hour_div_12().unwrap_or(0) * 12 + parsed.hour_mod_12().unwrap_or(0);
    let minute = date.and_hms_opt(hour, parsed.minute().unwrap_or(0), 0)?.and_utc().timestamp();
    // A leap second has the number 60.
    Some(minute + i64::from(parsed.second().unwrap_or(0)) - i64::from(parsed.offset().unwrap_or(0)))
}

/// A date without its day is the first day of its year, month or week.
fn date_of(mut parsed: Parsed) -> Option<NaiveDate> {
    if let (None, Some(short)) = (parsed.year(), parsed.year_mod_100()) {
        let century = parsed.year_div_100().unwrap_or(if short < FIRST_SHORT_YEAR { 20 } else { 19 });
        parsed.set_year(i64::from(century) * 100 + i64::from(short)).ok()?;
    }
    let has_iso_year = parsed.isoyear().or(parsed.isoyear_mod_100()).is_some();
    if parsed.year().is_none() && !has_iso_year {
        parsed.set_year(DEFAULT_YEAR.into()).ok()?;
    }
    let has_week = parsed.isoweek().or(parsed.week_from_mon()).or(parsed.week_from_sun()).is_some();
    if parsed.day().is_some() && parsed.month().is_some() || !has_week && parsed.ordinal().is_none() {
        return NaiveDate::from_ymd_opt(
            parsed.year()?,
            parsed.month().unwrap_or(1),
            parsed.day().unwrap_or(1),
        );
    }
    if parsed.weekday().is_none() && parsed.ordinal().is_none() {
        parsed
            .set_weekday(if parsed.week_from_sun().is_some() { Weekday::Sun } else { Weekday::Mon })
            .ok()?;
    }
    parsed.to_naive_date().ok()
}
