//! Checks that files contain no leftovers and no paths of one machine, and that every module begins with a comment.

use super::{File, Finding};
use regex::Regex;
use shoal_harness::Outcome;

/// Marks of unfinished work, and beginnings of paths that exist on one machine only. The brackets keep this file from
/// matching.
const LEFTOVERS: &str =
    r"(?-u:\b(?:FIX[M]E|XX[X]|TO[D]O)\b)|/hom[e]/|/User[s]/|/roo[t]/\.|/wor[k]/|/tm[p]/wt";
/// Files with content from other sources, such as original configuration files and tables. They are not checked.
const FOREIGN: &[&str] = &["testdata/", "commands.json", "Cargo.lock", "fuzz/corpus/"];

/// Finds all problems with words.
pub fn check(files: &[File]) -> Outcome<Vec<Finding>> {
    let leftovers = Regex::new(LEFTOVERS).map_err(|error| error.to_string())?;
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| !FOREIGN.iter().any(|part| file.path.contains(part))) {
        for (index, line) in file.text.lines().enumerate() {
            if let Some(found) = leftovers.find(line) {
                let text = format!("{}: finish it, or make the path relative", found.as_str());
                findings.push(Finding::new(format!("{}:{}", file.path, index + 1), text));
            }
        }
        if file.path.ends_with(".rs") && !file.text.trim_start().starts_with("//!") {
            findings.push(Finding::new(&file.path, "a module begins with its `//!` comment"));
        }
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::{File, check};

    #[test]
    fn what_is_found() {
        let cases = [
            ("//! A module.\nfn f() {}\n", 0),
            ("fn f() {}\n", 1),
            (concat!("//! A module.\n// FIX", "ME: later\n"), 1),
            (concat!("//! A module.\nconst P: &str = \"/ho", "me/someone\";\n"), 1),
        ];
        for (text, count) in cases {
            let file = File { path: "a.rs".to_owned(), text: text.to_owned() };
            assert_eq!(check(&[file]).unwrap().len(), count, "{text}");
        }
    }
}
