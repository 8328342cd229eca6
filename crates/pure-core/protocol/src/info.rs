//! Reads the replies of INFO and CLUSTER INFO, which have one `name:value` per line.

use crate::number::leading_integer;

/// The name of the connections of `shoal status` and of the console. They do not count as applications.
pub const CONSOLE_NAME: &str = "shoal-console";

/// The name and the value of each line. Headlines and malformed lines are left out.
pub fn info_fields(info: &str) -> impl Iterator<Item = (&str, &str)> {
    info.lines().filter_map(|line| line.trim_end().split_once(':'))
}

pub fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    let bytes = info.as_bytes();
    let is_field = |&start: &usize| {
        let begins_line = start == 0 || bytes[start - 1] == b'\n';
        begins_line && bytes.get(start + name.len()) == Some(&b':')
    };
    let start = memchr::memmem::find_iter(bytes, name).find(is_field)?;
    let line = info[start + name.len() + 1..].lines().next();
    Some(line.unwrap_or_default().trim_end())
}

/// An integer field. 0 if the field is missing.
pub fn info_number(info: &str, name: &str) -> i64 {
    info_field(info, name).map_or(0, |text| leading_integer(text.as_bytes()))
}

/// An integer field that counts something. 0 if the field is missing or negative.
pub fn info_count(info: &str, name: &str) -> u64 {
    u64::try_from(info_number(info, name)).unwrap_or(0)
}

/// The number and the value of each field such as `slave0`, whose name is `prefix` and a number.
pub fn numbered_fields<'a>(info: &'a str, prefix: &str) -> impl Iterator<Item = (u64, &'a str)> {
    info_fields(info).filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?.parse().ok()?, value)))
}

/// Finds a value in a list such as `a=1,b=2`.
pub fn property<'a>(list: &'a str, separator: char, name: &str) -> Option<&'a str> {
    list.split(separator).find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// The number of each database that has keys, and the number of its keys.
pub fn database_sizes(info: &str) -> impl Iterator<Item = (u64, i64)> {
    numbered_fields(info, "db")
        .filter_map(|(number, list)| Some((number, leading_integer(property(list, ',', "keys")?.as_bytes()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    const INFO: &str = "# Replication\r\nrole:master\r\nslave_priority:-1\r\nslave0:ip=::1,port=7\r\n\r\n\
                        # Keyspace\r\ndb0:keys=7,expires=0\r\ndb12:keys=1\r\ndbx:keys=2\r\n";

    #[test]
    fn fields_are_found_by_their_whole_names() {
        assert_eq!(info_field(INFO, "role"), Some("master"));
        assert_eq!(info_field(INFO, "slave"), None);
        assert_eq!(info_field(INFO, "priority"), None);
        assert_eq!(info_field("a:b:1\nb:", "b"), Some(""));
        assert_eq!(info_number(INFO, "slave_priority"), -1);
        assert_eq!(info_count(INFO, "slave_priority"), 0);
        assert_eq!(info_fields(INFO).count(), 6);
    }

    #[test]
    fn numbered_fields_hold_lists() {
        assert_eq!(Vec::from_iter(numbered_fields(INFO, "slave")), [(0, "ip=::1,port=7")]);
        assert_eq!(property("ipx=1,ip=::1", ',', "ip"), Some("::1"));
        assert_eq!(Vec::from_iter(database_sizes(INFO)), [(0, 7), (12, 1)]);
    }
}
