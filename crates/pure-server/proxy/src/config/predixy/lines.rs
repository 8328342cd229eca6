//! The structure of predixy's files: lines with a key and a value, sections, and included files.

use crate::config::ConfigError;
use std::path::Path;
use std::rc::Rc;

/// The maximum depth of sections, as in predixy.
const DEPTH_MAX: usize = 10;
/// The maximum number of files that a configuration includes.
const FILES_MAX: usize = 1000;

/// Returns the text of a file.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> Result<String, String>;

/// The place of a line, for errors.
#[derive(Clone, Debug)]
pub struct FilePosition {
    /// `None` means the main file.
    file: Option<Rc<str>>,
    line: usize,
}

impl FilePosition {
    pub fn error(&self, reason: impl AsRef<str>) -> ConfigError {
        let reason = reason.as_ref();
        match &self.file {
            Some(file) => ConfigError::whole(format!("file '{file}', line {}: {reason}", self.line)),
            None => ConfigError::at(self.line, reason),
        }
    }
}

#[derive(Debug)]
pub struct Entry {
    pub place: FilePosition,
    pub key: String,
    /// Empty if the line has only a key.
    pub value: String,
    /// The lines between `{` and `}`.
    pub section: Option<Vec<Entry>>,
}

impl Entry {
    /// A line that does not come from a file.
    pub fn new(key: &str, value: &str) -> Self {
        let place = FilePosition { file: Some(Rc::from("command line")), line: 1 };
        Self { place, key: key.to_owned(), value: value.to_owned(), section: None }
    }

    pub fn is(&self, key: &str) -> bool {
        self.key.eq_ignore_ascii_case(key)
    }

    pub fn error(&self, reason: impl AsRef<str>) -> ConfigError {
        self.place.error(format!("'{}' {}", self.key, reason.as_ref()))
    }

    /// The lines of a section, which must not be empty.
    ///
    /// # Errors
    /// The line is not a section, or the section has no lines.
    pub fn lines(&self) -> Result<&[Self], ConfigError> {
        let lines = self.section.as_deref().filter(|lines| !lines.is_empty());
        lines.ok_or_else(|| self.error("needs lines between { and }"))
    }

    /// The value of a line that is not a section.
    ///
    /// # Errors
    /// The line is a section, or has no value.
    pub fn text(&self) -> Result<&str, ConfigError> {
        if self.section.is_some() {
            return Err(self.error("cannot have lines between { and }"));
        }
        if self.value.is_empty() { Err(self.error("has no value")) } else { Ok(&self.value) }
    }
}

struct Reader<'a> {
    read_file: ReadFile<'a>,
    /// The files that include each other now.
    open: Vec<Rc<str>>,
    count: usize,
}

/// Reads the text of the main file, and the files that it includes.
pub fn read(file: &Path, text: &str, read_file: ReadFile<'_>) -> Result<Vec<Entry>, ConfigError> {
    let name = file.to_string_lossy();
    Reader { read_file, open: vec![Rc::from(name.as_ref())], count: 0 }.lines(file, text)
}

impl Reader<'_> {
    fn lines(&mut self, file: &Path, text: &str) -> Result<Vec<Entry>, ConfigError> {
        let name = if self.open.len() > 1 { self.open.last().cloned() } else { None };
        // The entries of the file, and of the sections that are open.
        let mut levels = vec![Vec::new()];
        // A line that seems to begin a section, but does not.
        let mut suspect: Option<FilePosition> = None;
        for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let place = FilePosition { file: name.clone(), line: index + 1 };
            let (key, value, begins_section) = match split(line).map_err(|reason| place.error(reason))? {
                Parts::Nothing => continue,
                Parts::End => {
                    let closed = levels.pop();
                    let section = levels.last_mut().and_then(|level: &mut Vec<Entry>| level.last_mut());
                    let Some(section) = section else {
                        return Err(match suspect {
                            Some(place) => place.error("a blank is missing before '{'"),
                            None => place.error("no section is open that '}' could end"),
                        });
                    };
                    section.section = closed;
                    continue;
                }
                Parts::Entry { key, value, begins_section } => (key, value, begins_section),
            };
            if !begins_section && (key.ends_with('{') || value.ends_with('{')) {
                suspect = Some(place.clone());
            }
            let Some(level) = levels.last_mut() else { continue };
            if key.eq_ignore_ascii_case("include") && !begins_section {
                level.extend(self.include(file, &value, &place)?);
                continue;
            }
            level.push(Entry { place: place.clone(), key, value, section: None });
            if begins_section {
                if levels.len() > DEPTH_MAX {
                    return Err(place.error(format!("sections can be {DEPTH_MAX} deep")));
                }
                levels.push(Vec::new());
            }
        }
        if levels.len() > 1 {
            let begin = levels.get(levels.len() - 2).and_then(|level| level.last());
            return Err(begin.map_or_else(
                || ConfigError::whole("a section has no end"),
                |begin| begin.error("begins a section without an end. A line with } is missing."),
            ));
        }
        Ok(levels.pop().unwrap_or_default())
    }

    fn include(&mut self, from: &Path, value: &str, place: &FilePosition) -> Result<Vec<Entry>, ConfigError> {
        let path = from.parent().unwrap_or(Path::new("")).join(value);
        let name: Rc<str> = Rc::from(path.to_string_lossy().as_ref());
        self.count += 1;
        if self.open.contains(&name) || self.count > FILES_MAX {
            return Err(place.error(format!("file '{name}' includes itself")));
        }
        let text = (self.read_file)(&path).map_err(|reason| place.error(reason))?;
        self.open.push(name);
        let lines = self.lines(&path, &text);
        self.open.pop();
        lines
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Parts {
    Nothing,
    End,
    Entry { key: String, value: String, begins_section: bool },
}

/// Splits a line. Blanks, comments and line ends of other systems may be anywhere outside of quotes.
fn split(line: &str) -> Result<Parts, &'static str> {
    let line = line.trim();
    let end = line.find(|letter: char| letter.is_whitespace() || letter == '#').unwrap_or(line.len());
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start();
    if key.is_empty() {
        return Ok(Parts::Nothing);
    }
    let (value, rest) = match rest.strip_prefix('"') {
        Some(quoted) => unquote(quoted),
        None => {
            let rest = rest.split('#').next().unwrap_or_default().trim_end();
            match rest
                .strip_suffix('{')
                .filter(|value| value.is_empty() || value.ends_with(char::is_whitespace))
            {
                Some(value) => (value.trim_end().to_owned(), "{"),
                None => (rest.to_owned(), ""),
            }
        }
    };
    let rest = rest.split('#').next().unwrap_or_default().trim();
    match (key, rest) {
        ("}", "") if value.is_empty() => Ok(Parts::End),
        ("}", _) => Err("nothing can follow '}'"),
        ("{", _) => Err("'{' must be at the end of the line before"),
        (key, "" | "{") => Ok(Parts::Entry { key: key.to_owned(), value, begins_section: rest == "{" }),
        _ => Err("text follows the closing quote"),
    }
}

/// The text up to the closing quote, and the rest of the line.
/// Without a closing quote, all of it is the value.
fn unquote(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '"' => return (value, &text[at + 1..]),
            '\\' if text[at + 1..].starts_with(['"', '\\']) => {
                value.extend(letters.next().map(|(_, escaped)| escaped));
            }
            other => value.push(other),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_as_users_write_them() {
        let entry = |key: &str, value: &str, begins_section| {
            Ok(Parts::Entry { key: key.to_owned(), value: value.to_owned(), begins_section })
        };
        for (line, expected) in [
            ("", Ok(Parts::Nothing)),
            ("  # a comment", Ok(Parts::Nothing)),
            ("\t} # end\r", Ok(Parts::End)),
            ("Name my proxy name# comment", entry("Name", "my proxy name", false)),
            ("Name \"a # \\\"b\\\" \\\\ \\n\" # c", entry("Name", "a # \"b\" \\ \\n", false)),
            ("Name \"open", entry("Name", "open", false)),
            ("HashTag {}", entry("HashTag", "{}", false)),
            ("Group ooxx { \r", entry("Group", "ooxx", true)),
            ("Auth \"#x\" { # c", entry("Auth", "#x", true)),
            ("Sentinels {# c", entry("Sentinels", "", true)),
            ("+ 127.0.0.1:1", entry("+", "127.0.0.1:1", false)),
            ("Name \"a\" b", Err("text follows the closing quote")),
            ("{", Err("'{' must be at the end of the line before")),
            ("} x", Err("nothing can follow '}'")),
        ] {
            assert_eq!(split(line), expected, "{line}");
        }
    }
}
