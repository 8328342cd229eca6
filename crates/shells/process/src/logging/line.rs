//! The text of one line in the log.
//!
//! | `log-format` | line |
//! |---|---|
//! | `legacy` | `pid:role time level message`, as in Redis |
//! | `logfmt` | `pid=… role=… timestamp="…" level=… message="…"`, as in Valkey |
//! | `json` | an object with the same five fields |

use super::Role;
use shoal_config::{LogFormat, LogLevel, LogTimestampFormat};
use std::time::Duration;

/// The maximum length of a message. Longer ones are cut off.
const MESSAGE_MAX_BYTES: usize = 1 << 20;

pub(super) struct LogLine<'a> {
    pub process: u32,
    pub role: Role,
    /// The time since 1970.
    pub time: Duration,
    pub level: LogLevel,
    pub message: &'a str,
}

impl LogLine<'_> {
    /// The line with its end.
    pub fn text(&self, format: LogFormat, time_format: LogTimestampFormat) -> String {
        let process = self.process;
        let time = time_text(self.time, time_format);
        let message = &self.message[..self.message.floor_char_boundary(MESSAGE_MAX_BYTES)];
        let (letter, role) = match self.role {
            Role::Child => ('C', "RDB/AOF"),
            Role::Replica => ('S', "replica"),
            Role::Primary => ('M', "primary"),
            Role::Sentinel => ('X', "sentinel"),
        };
        let (sign, level) = match self.level {
            LogLevel::Debug => ('.', "debug"),
            LogLevel::Verbose => ('-', "info"),
            LogLevel::Notice => ('*', "notice"),
            LogLevel::Warning | LogLevel::Nothing => ('#', "warning"),
        };
        match format {
            LogFormat::Legacy => format!("{process}:{letter} {time} {sign} {message}\n"),
            LogFormat::Logfmt => {
                let message = message.replace('"', "'").replace(['\n', '\r'], " ");
                format!(
                    "pid={process} role={role} timestamp=\"{time}\" level={level} message=\"{message}\"\n"
                )
            }
            LogFormat::Json => {
                let message = serde_json::Value::from(message);
                format!(
                    r#"{{"pid":{process},"role":"{role}","timestamp":"{time}","level":"{level}","message":{message}}}"#
                ) + "\n"
            }
        }
    }
}

fn time_text(time: Duration, format: LogTimestampFormat) -> String {
    let local = shoal_system::local_time(time.as_secs());
    let clock =
        format!("{:02}:{:02}:{:02}.{:03}", local.hour, local.minute, local.second, time.subsec_millis());
    match format {
        LogTimestampFormat::Legacy => {
            let month = shoal_system::MONTHS.get(local.month).unwrap_or(&"???");
            format!("{:02} {month} {} {clock}", local.day, local.year)
        }
        LogTimestampFormat::Iso8601 => {
            let sign = if local.offset_minutes < 0 { '-' } else { '+' };
            let minutes = local.offset_minutes.abs();
            let date = format!("{}-{:02}-{:02}", local.year, local.month + 1, local.day);
            format!("{date}T{clock}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
        }
        LogTimestampFormat::Milliseconds => time.as_millis().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: LogLine<'_> = LogLine {
        process: 7,
        role: Role::Primary,
        time: Duration::from_millis(1_576_754_306_225),
        level: LogLevel::Warning,
        message: "a \"b\"\nc",
    };

    #[test]
    fn lines_have_the_forms_of_redis_and_valkey() {
        let text = |format| LINE.text(format, LogTimestampFormat::Milliseconds);
        assert_eq!(text(LogFormat::Legacy), "7:M 1576754306225 # a \"b\"\nc\n");
        let pairs = r#"pid=7 role=primary timestamp="1576754306225" level=warning message="a 'b' c""#;
        assert_eq!(text(LogFormat::Logfmt), format!("{pairs}\n"));
        let object = r#"{"pid":7,"role":"primary","timestamp":"1576754306225","level":"warning","message":"a \"b\"\nc"}"#;
        assert_eq!(text(LogFormat::Json), format!("{object}\n"));
    }

    #[test]
    fn times_have_their_shapes_in_every_time_zone() {
        let shape =
            |format| time_text(LINE.time, format).replace(|letter: char| letter.is_ascii_digit(), "9");
        assert_eq!(shape(LogTimestampFormat::Legacy), "99 Dec 9999 99:99:99.999");
        assert_eq!(shape(LogTimestampFormat::Iso8601).replace('+', "-"), "9999-99-99T99:99:99.999-99:99");
        assert!(time_text(LINE.time, LogTimestampFormat::Iso8601).starts_with("2019-12-"));
    }
}
