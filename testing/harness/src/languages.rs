//! The languages of the client programs in the tests. Debian 12 has only older versions, so the user must
//! install them.

use crate::process;
use std::process::Command;

struct Language {
    name: &'static str,
    /// The command that prints its version.
    probe: [&'static str; 2],
    oldest: (u32, u32),
}

const LANGUAGES: [Language; 5] = [
    Language { name: "Python 3.15", probe: ["python3", "--version"], oldest: (3, 15) },
    Language { name: "Go 1.27", probe: ["go", "version"], oldest: (1, 27) },
    Language { name: "Node.js 26", probe: ["node", "--version"], oldest: (26, 0) },
    Language { name: "Java 25", probe: ["javac", "--version"], oldest: (25, 0) },
    Language { name: "Maven 3.10", probe: ["mvn", "--version"], oldest: (3, 10) },
];

/// The names of the languages that are not installed, or too old.
pub fn missing() -> Vec<&'static str> {
    let is_missing = |language: &&Language| {
        let [program, argument] = language.probe;
        let printed = process::output(Command::new(program).arg(argument));
        printed.ok().and_then(|text| version_in(&text)).is_none_or(|version| version < language.oldest)
    };
    LANGUAGES.iter().filter(is_missing).map(|language| language.name).collect()
}

/// The major and the minor number of the first version in a text.
fn version_in(text: &str) -> Option<(u32, u32)> {
    // Maven begins its line with an escape sequence that has a digit.
    let mut words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let dotted = words.clone().find(|word| word.contains('.'));
    let mut numbers = dotted.or_else(|| words.find(|word| !word.is_empty()))?.split('.');
    let major = numbers.next()?.parse().ok()?;
    Some((major, numbers.next().unwrap_or("0").parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::version_in;

    #[test]
    fn each_program_words_its_version_differently() {
        assert_eq!(version_in("Python 3.15.1"), Some((3, 15)));
        assert_eq!(version_in("go version go1.27.5 linux/amd64"), Some((1, 27)));
        assert_eq!(version_in("v26.15.1"), Some((26, 15)));
        assert_eq!(version_in("javac 25\n"), Some((25, 0)));
        assert_eq!(version_in("\x1b[1mApache Maven 3.10.3 (4234abdc)\x1b[m"), Some((3, 10)));
        assert_eq!(version_in("not found"), None);
    }
}
