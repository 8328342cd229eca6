//! Checks that comments, messages and documents use plain words. `xtask/english.toml` lists the words to avoid.

use super::{File, Finding};
use regex::{Regex, RegexSet};
use shoal_harness::{Outcome, workspace};
use toml::{Table, Value};

const PATH: &str = "xtask/english.toml";
/// Files with content from other sources are not checked.
const FOREIGN: &[&str] = &["testdata/", "fuzz/corpus/"];
/// The word that makes a listed phrase correct.
const LONGER: &str = " longer";

/// The words to avoid, and the texts of Redis that may contain them.
struct Rules {
    patterns: RegexSet,
    words: Vec<(Regex, String)>,
    redis_texts: Vec<String>,
}

/// Finds all words of the list in Rust files and documents.
pub fn check(files: &[File]) -> Outcome<Vec<Finding>> {
    let rules = Rules::parse(&workspace::text(PATH)?.unwrap_or_default())?;
    let is_checked = |path: &str| {
        (path.ends_with(".rs") || path.ends_with(".md")) && !FOREIGN.iter().any(|part| path.contains(part))
    };
    let mut findings = Vec::new();
    let mut is_used = vec![false; rules.redis_texts.len()];
    for file in files.iter().filter(|file| is_checked(&file.path)) {
        for (index, line) in file.text.lines().enumerate() {
            for text in rules.problems(line, &mut is_used) {
                findings.push(Finding::new(format!("{}:{}", file.path, index + 1), text));
            }
        }
    }
    let unused = rules.redis_texts.iter().zip(is_used).filter(|(_, is_used)| !is_used);
    findings.extend(unused.map(|(text, _)| Finding::new(PATH, format!("no longer needed: {text}"))));
    Ok(findings)
}

impl Rules {
    fn parse(text: &str) -> Outcome<Self> {
        let table: Table = text.parse().map_err(|error| format!("{PATH}: {error}"))?;
        let values = |name: &str| table.get(name).and_then(Value::as_array).cloned().unwrap_or_default();
        let mut words = Vec::new();
        for entry in values("word") {
            let field = |name: &str| entry.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
            // The fast engine knows only the word boundaries of ASCII.
            let pattern = Regex::new(&format!(r"(?-u:\b)(?:{})(?-u:\b)", field("find")));
            words.push((pattern.map_err(|error| format!("{PATH}: {error}"))?, field("write")));
        }
        let patterns = RegexSet::new(words.iter().map(|(pattern, _)| pattern.as_str()));
        let redis_texts = values("redis").iter().filter_map(Value::as_str).map(str::to_owned).collect();
        Ok(Self { patterns: patterns.map_err(|error| format!("{PATH}: {error}"))?, words, redis_texts })
    }

    /// Returns one text for each word in a line that should be replaced. Marks the texts of Redis that the line contains.
    fn problems(&self, line: &str, is_used: &mut [bool]) -> Vec<String> {
        if !self.patterns.is_match(line) {
            return Vec::new();
        }
        let mut rest = line.to_owned();
        for (text, is_used) in self.redis_texts.iter().zip(is_used) {
            if rest.contains(text) {
                *is_used = true;
                rest = rest.replace(text, "");
            }
        }
        let mut problems = Vec::new();
        for (pattern, replacement) in &self.words {
            for found in pattern.find_iter(&rest) {
                if !rest[found.end()..].starts_with(LONGER) {
                    problems.push(format!("\"{}\": write {replacement}", found.as_str()));
                }
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::Rules;

    #[test]
    fn finds_words_but_not_texts_of_redis() {
        let list = "word = [{ find = 'old|has no', write = 'new' }]\nredis = ['an old text']";
        let rules = Rules::parse(list).unwrap();
        let mut is_used = [false];
        let count = |line: &str, is_used: &mut [bool]| rules.problems(line, is_used).len();
        assert_eq!(count("older", &mut is_used), 0);
        assert_eq!(count("It has no longer two.", &mut is_used), 0);
        assert_eq!(rules.problems("This old word.", &mut is_used), ["\"old\": write new"]);
        assert_eq!(is_used, [false]);
        assert_eq!(count("Prints \"an old text\".", &mut is_used), 0);
        assert_eq!(count("Prints \"an old text\", an old one.", &mut is_used), 1);
        assert_eq!(is_used, [true]);
    }
}
