//! Comments behind a directive. Passwords, their hashes and new names of commands can begin with `#` too.

use shoal_protocol::quoting::split_arguments;

/// Splits a line into the directive with its arguments, and the comment with the spaces before it.
pub(crate) fn split_comment(line: &[u8]) -> (&[u8], &[u8]) {
    let begins_comment = |&at: &usize| {
        // The text before a `#` in quotes has unbalanced quotes.
        let words = split_arguments(&line[..at]).unwrap_or_default();
        let is_alone = line.get(at + 1).is_some_and(u8::is_ascii_whitespace);
        match words.first().map(|name| name.to_ascii_lowercase()).as_deref() {
            Some(b"user") => is_alone && words.len() > 1,
            Some(b"sentinel") => is_alone && words.len() > 2,
            Some(b"rename-command") => words.len() > 2,
            _ => words.len() > 1,
        }
    };
    let mut signs = (1..line.len()).filter(|&at| line[at] == b'#' && line[at - 1].is_ascii_whitespace());
    line.split_at(signs.find(begins_comment).map_or(line.len(), |at| line[..at].trim_ascii_end().len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Mode, testing::NoFiles};

    #[test]
    fn arguments_are_not_comments() {
        for (directive, comment) in [
            ("save 900 1", " # it's \"rare"),
            ("port 1", "\t#2"),
            ("requirepass #a", " # b"),
            ("requirepass \"a # b\"", " #"),
            ("requirepass a#b", ""),
            ("requirepass # forgotten", ""),
            ("rename-command get #a", " #b"),
            ("user a on #12 -get", " # b"),
            ("sentinel auth-pass a #b", " # c"),
            ("sentinel auth-pass a #", ""),
        ] {
            let line = format!("{directive}{comment}");
            assert_eq!(split_comment(line.as_bytes()), (directive.as_bytes(), comment.as_bytes()), "{line}");
        }
    }

    #[test]
    fn a_rewrite_keeps_comments() {
        let mut config = Config::default();
        let old = b"# caf\xe9\rtimeout 1  # l'\xe9t\xe9\r";
        config.load(old, Mode::Server, &mut NoFiles).unwrap();
        config.timeout_seconds += 1;
        assert!(config.rewrite(old, None).starts_with(b"# caf\xe9\ntimeout 2  # l'\xe9t\xe9\n"));
    }
}
