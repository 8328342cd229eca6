//! Checks that the shipped crates have plain statements: one binding per `let`, `if` for a condition, and
//! comments that are not wider than the code. Rustfmt does not wrap comments.

use super::{File, Finding};
use regex::Regex;
use shoal_harness::Outcome;

/// The maximum width of a line with a comment, in characters. It equals `max_width` in `rustfmt.toml`.
const COMMENT_COLUMNS: usize = 110;

/// The parts of a Rust file that are not code: comments, raw strings, strings and characters.
const NOT_CODE: &[&str] = &[
    r"//[^\n]*",
    r"/\*(?s:.*?)\*/",
    r#"(?-u:\b)[bc]?r"[^"]*""#,
    r##"r#"(?s:.*?)"#"##,
    r###"r##"(?s:.*?)"##"###,
    r#""(?:\\(?s:.)|[^"\\])*""#,
    r"'(?:\\.[^']*|[^'\\])'",
];

const PACKED_BINDING: &str = "several bindings in one statement: write one `let` for each";
const FILTER_AS_CONDITION: &str = "the filter ignores its item: write the condition with `if`";

/// Finds packed bindings, filters that ignore their item, and wide comments.
pub fn check(files: &[File]) -> Outcome<Vec<Finding>> {
    let not_code = Regex::new(&NOT_CODE.join("|")).map_err(|error| error.to_string())?;
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_shipped(&file.path)) {
        let mut problems = wide_comments(&file.text, &not_code);
        let code = only_code(&file.text, &not_code);
        problems.extend(packed_bindings(&code));
        problems.extend(filters_as_conditions(&code));
        problems.sort_by_key(|problem| problem.offset);
        for problem in problems {
            let line = 1 + file.text[..problem.offset].matches('\n').count();
            findings.push(Finding::new(format!("{}:{line}", file.path), problem.text));
        }
    }
    Ok(findings)
}

/// A finding whose line is not known yet.
struct Problem {
    /// The position in the file, in bytes.
    offset: usize,
    text: String,
}

fn is_shipped(path: &str) -> bool {
    path.starts_with("crates/") && path.contains("/src/") && path.ends_with(".rs")
}

fn wide_comments(text: &str, not_code: &Regex) -> Vec<Problem> {
    let mut problems = Vec::new();
    for comment in not_code.find_iter(text).filter(|part| part.as_str().starts_with("//")) {
        let line_start = text[..comment.start()].rfind('\n').map_or(0, |newline| newline + 1);
        let columns = text[line_start..comment.end()].chars().count();
        if columns > COMMENT_COLUMNS {
            let text = format!("{columns} columns, more than {COMMENT_COLUMNS}: wrap the comment");
            problems.push(Problem { offset: comment.start(), text });
        }
    }
    problems
}

/// Replaces comments and literals with spaces. All other bytes keep their positions.
fn only_code(text: &str, not_code: &Regex) -> String {
    not_code.replace_all(text, |part: &regex::Captures<'_>| " ".repeat(part[0].len())).into_owned()
}

fn packed_bindings(code: &str) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (offset, _) in code.match_indices("let (") {
        // `if let` and `while let` can test several values at once. They do not begin a statement.
        let begins_statement = code[..offset].trim_end().ends_with([';', '{', '}', ']']);
        if begins_statement && is_packed(&code[offset + "let".len()..]) {
            problems.push(Problem { offset, text: PACKED_BINDING.to_owned() });
        }
    }
    problems
}

/// Whether the code after a `let` has a tuple on both sides of its `=`.
fn is_packed(code: &str) -> bool {
    let Some(mut rest) = after_parentheses(code) else { return false };
    if let Some(after_type) = rest.strip_prefix(':').and_then(after_parentheses) {
        rest = after_type;
    }
    let after_value = rest.strip_prefix('=').and_then(after_parentheses);
    after_value.is_some_and(|rest| rest.starts_with(';') || rest.starts_with("else"))
}

/// Skips a pair of parentheses and the white space around it. Returns `None` if the code begins otherwise.
fn after_parentheses(code: &str) -> Option<&str> {
    let inside = code.trim_start().strip_prefix('(')?;
    let mut depth = 0;
    for (offset, byte) in inside.bytes().enumerate() {
        match byte {
            b'(' => depth += 1,
            b')' if depth == 0 => return Some(inside[offset + 1..].trim_start()),
            b')' => depth -= 1,
            _ => {}
        }
    }
    None
}

fn filters_as_conditions(code: &str) -> Vec<Problem> {
    let found = code.match_indices(".filter(|_|").chain(code.match_indices(".filter(move |_|"));
    found.map(|(offset, _)| Problem { offset, text: FILTER_AS_CONDITION.to_owned() }).collect()
}

#[cfg(test)]
mod tests {
    use super::{File, check};

    /// The places of the findings in a file.
    fn places(path: &str, text: &str) -> Vec<String> {
        let file = File { path: path.to_owned(), text: text.to_owned() };
        check(&[file]).unwrap().into_iter().map(|finding| finding.place).collect()
    }

    fn is_rejected(body: &str) -> bool {
        !places("crates/store/src/a.rs", &format!("fn f<'a>(x: &'a u8) {{\n{body}\n}}\n")).is_empty()
    }

    #[test]
    fn rejects_packed_bindings() {
        assert!(is_rejected("let (a, b) = (x, y);"));
        assert!(is_rejected("let (mut a, (b, c)) =\n    (f(x), (y, z));"));
        assert!(is_rejected("let (a, b): (u8, Vec<(u8, u8)>) = (x, y);"));
        assert!(is_rejected("let (Some(a), Some(b)) = (x, y) else { return };"));
        assert!(is_rejected(r#"let (a, b) = (')', "(\"");"#));
    }

    #[test]
    fn accepts_the_parts_of_one_value() {
        assert!(!is_rejected("let (a, b) = x.split_at(1);"));
        assert!(!is_rejected("let (a, b) = (x + y).overflowing_add(1);"));
        assert!(!is_rejected("let (a, b) = if x { (1, 2) } else { (2, 1) };"));
        assert!(!is_rejected("if let (Some(a), Some(b)) = (x, y) {}"));
        assert!(!is_rejected("let pair = (x, y);"));
    }

    #[test]
    fn rejects_filters_that_ignore_their_item() {
        assert!(is_rejected("x.filter(|_| y);"));
        assert!(is_rejected("x.filter(move |_| y);"));
        assert!(!is_rejected("x.filter(|(_, y)| *y);"));
    }

    #[test]
    fn ignores_code_in_comments_and_strings() {
        assert!(!is_rejected("// f(); let (a, b) = (x, y);"));
        assert!(!is_rejected(r#"f('"', "; let (a, b) = (x, y);");"#));
        assert!(!is_rejected(r##"f(r#"" x.filter(|_| y)"#);"##));
        assert!(is_rejected(r#"f(r"\"); x.filter(|_| y); f("");"#));
    }

    #[test]
    fn counts_the_characters_of_a_line_with_a_comment() {
        assert!(!is_rejected(&format!("    /// {}", "─".repeat(102))));
        assert!(is_rejected(&format!("    /// {}", "─".repeat(103))));
        assert!(is_rejected(&format!("f(); // {}", "a".repeat(103))));
        assert!(!is_rejected(&format!("f(\"redis://{}\");", "a".repeat(110))));
    }

    #[test]
    fn names_the_line_in_shipped_files_only() {
        let text = "// ─\nfn f() {\n    let (a, b) = (x, y);\n}\n";
        assert_eq!(places("crates/store/src/a.rs", text), ["crates/store/src/a.rs:3"]);
        assert!(places("crates/shoal/tests/a.rs", text).is_empty());
        assert!(places("testing/bench/src/a.rs", text).is_empty());
    }
}
