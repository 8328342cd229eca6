//! Parsers and formatters for the numbers in redis.conf.

/// The error for a text that [`parse_memory`] refuses. It begins with the words of Redis.
pub(crate) const NOT_A_MEMORY_VALUE: &str =
    "argument must be a memory value (expected: a whole number with an optional unit, such as 1536mb or 2gb)";

/// Parses a decimal number as `strtoll` of C does, but requires that the whole text is a number.
/// Leading white space, a sign and leading zeros are allowed. Unlike in Redis, the empty text is an error.
pub(crate) fn parse_loose(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.trim_start().parse().ok()
}

/// Parses a number of bytes with an optional unit: `b`, `k` (1000), `kb` (1024), `m`, `mb`, `g`, `gb`. Case
/// does not matter. Unlike Redis, this function refuses a unit without digits, which Redis reads as zero, and
/// numbers that need more than 64 bits.
pub fn parse_memory(text: &[u8]) -> Option<u64> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (number, unit) = text.split_at_checked(digits)?;
    let factor: u64 = match unit.to_ascii_lowercase().as_slice() {
        b"" | b"b" => 1,
        b"k" => 1000,
        b"kb" => 1 << 10,
        b"m" => 1_000_000,
        b"mb" => 1 << 20,
        b"g" => 1_000_000_000,
        b"gb" => 1 << 30,
        _ => return None,
    };
    std::str::from_utf8(number).ok()?.parse::<u64>().ok()?.checked_mul(factor)
}

/// Formats a number of bytes as CONFIG REWRITE does. It uses the largest unit that gives a whole number.
pub fn format_memory(bytes: u64) -> String {
    for (unit, shift) in [("gb", 30), ("mb", 20), ("kb", 10)] {
        if bytes != 0 && bytes.trailing_zeros() >= shift {
            return format!("{}{unit}", bytes >> shift);
        }
    }
    bytes.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::number::parse_i64;

    #[test]
    fn parses_integers_strictly() {
        let cases: &[(&str, Option<i64>)] = &[
            ("0", Some(0)),
            ("-0", None),
            ("-7", Some(-7)),
            ("007", None),
            ("+7", None),
            ("", None),
            ("-", None),
            (" 7", None),
            ("7 ", None),
            ("9223372036854775807", Some(i64::MAX)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_i64(text.as_bytes()), *expected, "{text}");
        }
    }

    #[test]
    fn parses_memory_with_units() {
        let cases: &[(&str, Option<u64>)] = &[
            ("0", Some(0)),
            ("", None),
            ("kb", None),
            ("1b", Some(1)),
            ("1k", Some(1000)),
            ("1KB", Some(1024)),
            ("2m", Some(2_000_000)),
            ("2Mb", Some(2 << 20)),
            ("3g", Some(3_000_000_000)),
            ("3gB", Some(3 << 30)),
            ("-1", None),
            ("1.5g", None),
            ("1tb", None),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("18446744073709551615kb", None),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_memory(text.as_bytes()), *expected, "{text}");
        }
    }

    #[test]
    fn formats_memory_with_the_largest_unit() {
        let cases: &[(u64, &str)] = &[
            (0, "0"),
            (1, "1"),
            (1000, "1000"),
            (1024, "1kb"),
            (3 << 20, "3mb"),
            (5 << 30, "5gb"),
            (1025, "1025"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(format_memory(*bytes), *expected);
            assert_eq!(parse_memory(expected.as_bytes()), Some(*bytes));
        }
    }
}
