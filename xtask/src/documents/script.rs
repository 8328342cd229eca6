//! The form of the files in `tests/documents`:
//!
//! ```text
//! addresses 10.0.0.1 10.0.0.2        the addresses of the machine
//! # Title
//! - make install                     not run, because it only installs other software
//! $ redis-cli -p 7000                a command for the shell; `> ` continues it
//! 127.0.0.1:7000> «get k»            what is typed after this prompt of a running program
//! "v…"                               a line that must be printed; `…` means any text
//! ! nil                              a text that must not be printed
//! exit 1                             the exit code, if it is not 0
//! ~ redis-cli cluster info           a command that is repeated until the answer is as expected
//! $ id=$(redis-cli cluster myid)     from now on, $id means the value everywhere
//! ```

use regex::Regex;
use shoal_harness::{Outcome, workspace};

pub struct Script {
    pub name: String,
    pub addresses: String,
    pub parts: Vec<Part>,
}

#[derive(Clone)]
pub enum Part {
    Title(String),
    LeftOut(String),
    Step(Step),
}

impl Part {
    pub fn step(&self) -> Option<&Step> {
        if let Self::Step(step) = self { Some(step) } else { None }
    }
}

/// One thing that is typed, and what must follow.
#[derive(Clone)]
pub struct Step {
    /// Its file and line.
    pub place: String,
    /// The prompt of a program. `None` for the shell.
    pub prompt: Option<String>,
    pub typed: String,
    pub repeats: bool,
    code: u8,
    /// Lines that must be printed. `…` means any text.
    pub expected: Vec<String>,
    /// A text that must be printed. It can be a part of an expected line.
    pub awaited: Option<String>,
    /// Texts that must not be printed.
    pub forbidden: Vec<String>,
}

/// Names and values, the longest names first.
pub type Variables = Vec<(String, String)>;

pub fn replaced(text: &str, variables: &Variables) -> String {
    variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value))
}

impl Script {
    /// Reads the scripts of a directory in the order of their names. `directory` ends with a slash.
    pub fn all_in(directory: &str) -> Outcome<Vec<Self>> {
        let mut scripts = Vec::new();
        for path in workspace::files()? {
            let name = path.strip_prefix(directory).and_then(|name| name.strip_suffix(".steps"));
            if let Some(name) = name.filter(|name| !name.contains('/')) {
                let text = workspace::text(&path)?.ok_or_else(|| format!("{path} is not text"))?;
                scripts.push(Self::read(name, &path, &text).map_err(|error| format!("{path}: {error}"))?);
            }
        }
        Ok(scripts)
    }

    pub fn read(name: &str, path: &str, text: &str) -> Outcome<Self> {
        let mut script = Self { name: name.to_owned(), addresses: String::new(), parts: Vec::new() };
        for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let line_number = index + 1;
            let step = |prompt: Option<&str>, typed: &str, repeats| {
                let prompt = prompt.map(|prompt| prompt.trim_end().to_owned());
                Part::Step(Step { prompt, repeats, ..Step::new(format!("{path}:{line_number}"), typed) })
            };
            if let Some(addresses) = line.strip_prefix("addresses ") {
                addresses.clone_into(&mut script.addresses);
            } else if let Some(title) = line.strip_prefix("# ") {
                script.parts.push(Part::Title(title.to_owned()));
            } else if let Some(what) = line.strip_prefix("- ") {
                script.parts.push(Part::LeftOut(what.to_owned()));
            } else if let Some(typed) = line.strip_prefix("$ ") {
                script.parts.push(step(None, typed, false));
            } else if let Some(typed) = line.strip_prefix("~ ") {
                script.parts.push(step(None, typed, true));
            } else if let Some((prompt, typed)) = line.strip_suffix('»').and_then(|line| line.split_once('«'))
            {
                script.parts.push(step(Some(prompt), typed, false));
            } else {
                let Some(Part::Step(last)) = script.parts.last_mut() else {
                    return Err(format!("line {line_number} follows no command"));
                };
                last.add(line)?;
            }
        }
        Ok(script)
    }
}

impl Step {
    /// Creates a command for the shell that must succeed.
    pub fn new(place: String, typed: &str) -> Self {
        let (typed, expected, forbidden) = (typed.to_owned(), Vec::new(), Vec::new());
        Self { place, prompt: None, typed, repeats: false, code: 0, expected, awaited: None, forbidden }
    }

    /// Adds a line that belongs to the step.
    fn add(&mut self, line: &str) -> Outcome<()> {
        if let Some(more) = line.strip_prefix("> ").or_else(|| (line == ">").then_some("")) {
            self.typed.push('\n');
            self.typed.push_str(more);
        } else if let Some(code) = line.strip_prefix("exit ") {
            self.code = code.parse().map_err(|_| format!("{code:?} is not an exit code"))?;
        } else if let Some(text) = line.strip_prefix("! ") {
            self.forbidden.push(text.to_owned());
        } else {
            self.expected.push(line.trim().to_owned());
        }
        Ok(())
    }

    /// The step as a reader of the document knows it.
    pub fn shown(&self) -> String {
        format!("{} {}", self.prompt.as_deref().unwrap_or("$"), self.typed.replace('\n', "\n    "))
    }

    /// Compares what was printed with what the document promises. The order is free, because nodes are listed in any order.
    pub fn check(&self, output: &str, code: u8, variables: &Variables) -> Outcome<()> {
        let mut lines: Vec<&str> = output.lines().map(str::trim).collect();
        for expected in &self.expected {
            let parts: Vec<String> = replaced(expected, variables).split('…').map(regex::escape).collect();
            let pattern =
                Regex::new(&format!("^{}$", parts.join(".*"))).map_err(|error| error.to_string())?;
            let Some(place) = lines.iter().position(|line| pattern.is_match(line)) else {
                return Err(format!("{expected:?} is missing in:"));
            };
            lines.remove(place);
        }
        if let Some(text) = self.awaited.as_ref().filter(|text| !output.contains(&replaced(text, variables)))
        {
            return Err(format!("{text:?} is missing in:"));
        }
        if let Some(text) = self.forbidden.iter().find(|text| output.contains(&replaced(text, variables))) {
            return Err(format!("{text:?} is in:"));
        }
        if code == self.code { Ok(()) } else { Err(format!("the exit code is {code} after:")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_compared_with_patterns() {
        let text =
            "# Title\n- not run\n$ cat <<E\n> a\n> E\n1) …\n$id x\n! error\nexit 3\n1.1:1> «get k»\n\"v\"\n";
        let script = Script::read("name", "path", text).unwrap();
        let steps: Vec<&Step> = script.parts.iter().filter_map(Part::step).collect();
        let [shell, program] = steps.as_slice() else { panic!("{} steps", steps.len()) };
        assert_eq!(shell.typed, "cat <<E\na\nE");
        assert_eq!((program.prompt.as_deref(), program.typed.as_str()), (Some("1.1:1>"), "get k"));
        let variables = vec![("id".to_owned(), "7f".to_owned())];
        let check = |output: &str, code| shell.check(output, code, &variables);
        check("7f x\n 1) many words\n", 3).unwrap();
        for (output, code) in
            [("7f x\n1) a\n", 0), ("1) a\n", 3), ("7f x\n1) a\nan error\n", 3), ("7f xx\n1) a\n", 3)]
        {
            check(output, code).unwrap_err();
        }
        assert!(Script::read("name", "path", "a line without a command").is_err());
    }
}
