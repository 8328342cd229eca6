//! Checks that each directive is used, or is in the list of directives without effect.

use super::{File, Finding};
use regex::Regex;
use shoal_harness::Outcome;
use std::collections::BTreeSet;

const TABLE: &str = "crates/pure-core/config/src/directives.rs";
const CONSEQUENCES: &str = "crates/pure-core/config/src/reconfigure.rs";
const WITHOUT_EFFECT: &str = "crates/pure-core/config/src/without_effect.rs";
/// The beginning of the tests in a file.
const TESTS: &str = "#[cfg(test)]\nmod tests {";

/// Finds directives that nothing reads, and wrong entries in the list of those without effect.
pub fn check(files: &[File]) -> Outcome<Vec<Finding>> {
    let text = |path: &str| files.iter().find(|file| file.path == path).map_or("", |file| file.text.as_str());
    let listed = names_in(text(WITHOUT_EFFECT))?;
    let read = fields_read(files)?;
    let mut findings = Vec::new();
    for (field, name) in rows(text(TABLE))? {
        let has_effect = read.contains(field);
        if !has_effect && !listed.contains(name) {
            let text = format!("nothing reads `{field}` of {name}: use it, or add it to {WITHOUT_EFFECT}");
            findings.push(Finding::new(TABLE, text));
        }
        if has_effect && listed.contains(name) {
            findings.push(Finding::new(WITHOUT_EFFECT, format!("{name} has an effect: remove it here")));
        }
    }
    // The trait has an empty default for each method, so the compiler does not miss one.
    let parts: Vec<_> =
        files.iter().filter_map(|file| file.text.split_once("\nimpl Reconfigure for ")).collect();
    let names = text(CONSEQUENCES).rsplit("consequences! {").next().unwrap_or_default().lines();
    for name in names.filter_map(|line| line.trim().strip_suffix(',')).filter(|name| !name.contains(' ')) {
        if !parts.iter().any(|(_, methods)| methods.contains(&format!(" fn {name}(&mut self, "))) {
            findings.push(Finding::new(CONSEQUENCES, format!("no part implements `{name}`")));
        }
    }
    Ok(findings)
}

/// The field and the name of each directive.
fn rows(table: &str) -> Outcome<Vec<(&str, &str)>> {
    let row = Regex::new(r#"(?m)^    (\w+): [^;]*?, "([a-z0-9_-]+)"(?: / "[a-z0-9_-]+")?, "#);
    let found = row.map_err(|error| error.to_string())?;
    let rows = found.captures_iter(table).map(|row| row.extract::<2>().1);
    Ok(rows.map(|[field, name]| (field, name)).collect())
}

fn names_in(list: &str) -> Outcome<BTreeSet<&str>> {
    let entry = Regex::new(r#"(?m)^    \("([a-z0-9_-]+)","#).map_err(|error| error.to_string())?;
    Ok(entry.captures_iter(list).map(|entry| entry.extract::<1>().1[0]).collect())
}

/// The fields of a configuration that the crates read outside of tests.
fn fields_read(files: &[File]) -> Outcome<BTreeSet<&str>> {
    let access = Regex::new(r"\bconfig(?:\(\))?\s*\.\s*(\w+)").map_err(|error| error.to_string())?;
    let own_access = Regex::new(r"\b(?:config|self)\.(\w+)").map_err(|error| error.to_string())?;
    let is_source = |path: &str| {
        let is_test = path.ends_with("tests.rs") || path.contains("/tests/") || path.contains("/testing");
        path.starts_with("crates/") && path.ends_with(".rs") && path != TABLE && !is_test
    };
    let mut fields = BTreeSet::new();
    for file in files.iter().filter(|file| is_source(&file.path)) {
        let code = file.text.split(TESTS).next().unwrap_or_default();
        let access = if file.path.starts_with("crates/pure-core/config/") { &own_access } else { &access };
        fields.extend(access.captures_iter(code).map(|access| access.extract::<1>().1[0]));
    }
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use super::{File, TABLE, WITHOUT_EFFECT, check};

    #[test]
    fn each_directive_is_read_or_listed() {
        let row = |field: &str| {
            format!(
                "    /// A text.\n    {field}: u8 = 1, \"{field}-x\" / \"old-{field}\", integer(0, 9), [];\n"
            )
        };
        let table = ["used", "unused", "tested", "listed", "wrong"].map(row).concat();
        let code =
            "fn f() { g(self.config\n.used, config().wrong) }\n#[cfg(test)]\nmod tests {\n config.tested }";
        let files = [
            (TABLE, table.as_str()),
            (WITHOUT_EFFECT, "    (\"listed-x\", \"A reason.\"),\n    (\"wrong-x\", REASON),\n"),
            ("crates/pure-server/node/src/a.rs", code),
        ];
        let files = files.map(|(path, text)| File { path: path.to_owned(), text: text.to_owned() });
        let texts: Vec<String> = check(&files).unwrap().into_iter().map(|finding| finding.text).collect();
        let expected = ["nothing reads `unused`", "nothing reads `tested`", "wrong-x has an effect"];
        assert_eq!(texts.len(), expected.len(), "{texts:?}");
        assert!(texts.iter().zip(expected).all(|(text, start)| text.starts_with(start)), "{texts:?}");
    }
}
