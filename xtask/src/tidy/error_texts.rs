//! Shipped code decides by the kind of an error, and only one module compares the texts of errors.
//!
//! The check reads single lines, so it does not find a comparison with a text in a named constant.

use super::{File, Finding};
use regex::Regex;
use shoal_protocol::ErrorCode;
use std::sync::LazyLock;

/// The module that turns the text of an error into an [`ErrorCode`].
const PARSER: &str = "crates/pure-core/protocol/src/error_code/";

/// A text that is an operand of a comparison or of a search.
static COMPARED: LazyLock<Regex> = LazyLock::new(|| {
    let operation = r"(?:\.(?:starts_with|ends_with|contains|strip_prefix|split_once|find)\(|[=!]= )";
    Regex::new(&format!(r#"{operation}&?b?"([^"]*)""#)).expect("the pattern is valid")
});

/// A single word in a list or in a pattern.
static LISTED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#""(-?[A-Z]+ ?)"(?:, b?"| \| | =>|,$)"#).expect("the pattern is valid"));

/// Finds comparisons with the text of an error. Tests may have them.
pub fn check(files: &[File]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_checked(&file.path)) {
        let product = file.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for (index, line) in product.lines().enumerate() {
            if compares_error_text(line) {
                let text = "compares the text of an error: decide by its shoal_protocol::ErrorCode";
                findings.push(Finding::new(format!("{}:{}", file.path, index + 1), text));
            }
        }
    }
    findings
}

fn is_checked(path: &str) -> bool {
    let is_source = path.starts_with("crates/") && path.ends_with(".rs");
    let is_test = path.split('/').any(|name| name.contains("tests") || name.starts_with("testing"));
    is_source && !is_test && !path.starts_with(PARSER)
}

fn compares_error_text(line: &str) -> bool {
    // This only removes the general code from a message, and does not decide anything.
    if line.trim_start().starts_with("//") || line.contains(r#"strip_prefix(b"ERR ")"#) {
        return false;
    }
    // These codes are also words of requests.
    let is_ambiguous = |word: &str| ["ASK", "READONLY", "OOM"].contains(&word);
    COMPARED.captures_iter(line).any(|found| is_error_text(&found[1]))
        || LISTED.captures_iter(line).any(|found| is_error_text(&found[1]) && !is_ambiguous(&found[1]))
}

/// Whether a text begins with the code of an error, or is a known message without its code.
fn is_error_text(text: &str) -> bool {
    let has_code = ErrorCode::of(text.trim_start_matches('-')) != ErrorCode::Other;
    has_code || text.contains(' ') && ErrorCode::of(format!("ERR {text}")) != ErrorCode::General
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, text: &str) -> usize {
        check(&[File { path: path.to_owned(), text: text.to_owned() }]).len()
    }

    #[test]
    fn comparisons_are_found_outside_the_parser_and_the_tests() {
        for line in [
            r#"if reply.starts_with(b"-LOADING ") {"#,
            r#"if code == "READONLY" {"#,
            r#"text.contains("unknown command")"#,
            r#"const PASSING: [&str; 2] = ["TRYAGAIN", "BUSY"];"#,
            r#""NOAUTH" => log_in(),"#,
        ] {
            assert_eq!(count("crates/tools/cli/src/session.rs", line), 1, "{line}");
            assert_eq!(count("crates/pure-core/protocol/src/error_code/texts.rs", line), 0, "{line}");
            assert_eq!(count("crates/tools/cli/src/session/tests.rs", line), 0, "{line}");
        }
    }

    #[test]
    fn other_uses_of_texts_are_allowed() {
        for line in [
            r#"ErrorReply::new("LOADING Redis is loading the dataset in memory")"#,
            r#"client.run(&["READONLY", "x"])"#,
            r#"if name == "AUTH" || info.contains("cluster_state:ok") {"#,
            r#"// reply.starts_with("BUSY")"#,
        ] {
            assert_eq!(count("crates/tools/cli/src/session.rs", line), 0, "{line}");
        }
    }
}
