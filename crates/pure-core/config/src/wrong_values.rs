//! Gives every directive values that most directives must refuse.

use crate::directives::DIRECTIVES;
use crate::kind::Flags;
use crate::testing::NoFiles;
use crate::{Config, Mode, ProtectedAction, SetContext};
use shoal_protocol::quoting::split_arguments;

/// The arguments of a line, as in a file.
const VALUES: &[&str] = &[
    "",
    "\"\"",
    "text",
    "-1",
    "-99999999999999999999",
    "99999999999999999999",
    "99999999999999999999gb",
    "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17",
    "1 2",
    "\"1 2\"",
    "normal 1 1",
    "kb",
    "%",
    "5x",
    "5 # remark",
    "yes no",
    "\"5\\x00\"",
    "\"5\\n6\"",
    "\"\\n\"",
    "\"yes\\x00\"",
    "\"\\xff\"",
];

/// The ways in which an error text describes the expected value.
const FORMS: &[&str] = &[
    "(expected: ",
    "argument must ",
    "argument(s) must ",
    "elements must be between",
    "parameters should sit between",
    "couldn't be parsed into an integer",
    "couldn't be parsed as an octal number",
    "must be less or equal to 100",
    "can't be ",
    "Hostnames may only contain",
    "Invalid IPv4 address",
    "Invalid IPv6 address",
    "Use 'Ag$lshzxeKEtmdn",
    "can't be used simultaneously",
];

fn names_the_form(text: &str) -> bool {
    FORMS.iter().any(|form| text.contains(form))
}

/// An accepted value is the same after a rewrite and a restart.
fn check_rewrite(config: &Config, line: &str) {
    let text = config.rewrite(b"", None);
    let mut again = Config::default();
    let loaded = again.load(&text, Mode::Server, &mut NoFiles);
    assert_eq!(loaded.map_err(|error| error.to_string()), Ok(()), "{line}");
    assert_eq!(again.matching(&["*"]), config.matching(&["*"]), "{line}");
}

#[test]
#[ignore = "long"]
fn wrong_lines_are_refused_with_the_expected_form() {
    let mut refused = 0;
    for row in DIRECTIVES {
        for value in VALUES {
            let line = format!("{} {value}", row.name);
            for (file, options, number) in [(line.as_str(), "", 1), ("port 1\n", line.as_str(), 2)] {
                let mut config = Config::default();
                let loaded =
                    config.load_with_options(file.as_bytes(), options.as_bytes(), Mode::Server, &mut NoFiles);
                let Err(error) = loaded else {
                    check_rewrite(&config, &line);
                    continue;
                };
                refused += 1;
                assert!(names_the_form(&error.message), "{line}: {error}");
                assert_eq!(error.line, Some((number, line.trim_ascii().into())), "{line}");
            }
        }
    }
    assert!(refused > DIRECTIVES.len() * VALUES.len(), "{refused}");
}

#[test]
fn directives_that_would_be_dangerous_to_ignore_take_no_value() {
    for name in ["preload-file", "tls-expected-peer-name"] {
        let loads = |value| {
            Config::default().load(format!("{name} {value}").as_bytes(), Mode::Server, &mut NoFiles).is_ok()
        };
        assert_eq!([loads("\"\""), loads("rdb:a")], [true, false], "{name}");
    }
}

#[test]
fn a_refused_change_names_the_form_and_changes_nothing() {
    let context = SetContext { is_loading: false, is_local_client: true };
    let start = Config { enable_protected_configs: ProtectedAction::Yes, ..Config::default() };
    for row in DIRECTIVES.iter().filter(|row| !row.flags.contains(Flags::IMMUTABLE)) {
        for value in VALUES {
            let arguments = split_arguments(value.as_bytes()).unwrap();
            let value = arguments.join(&b' ');
            let mut config = start.clone();
            let shown = format!("{} {:?}", row.name, String::from_utf8_lossy(&value));
            match config.set(&[b"hz".as_slice(), b"99", row.name.as_bytes(), &value], context) {
                Ok(_) => check_rewrite(&config, &shown),
                Err(_) if row.name == "hz" => {}
                Err(error) => {
                    let text = error.to_string();
                    assert!(text.contains(&format!("'{}'", row.name)), "{shown}: {text}");
                    assert!(names_the_form(&text) || text.contains("not supported"), "{shown}: {text}");
                    assert_eq!(config, start, "{shown}");
                }
            }
        }
    }
}
