//! The command line of `redis-server`: `[redis.conf] [--name value …] [-]`.
//!
//! The options become lines of configuration text. The loader reads them after the file and the standard
//! input. The rules are those of Redis 7. An option takes all arguments up to the next one that begins with
//! `--`. The first argument always belongs to the option, so a value may begin with `--`. `--name value` may
//! be a single argument. `--save` and `--sentinel` need no value.

use shoal_protocol::quoting::{quote, split_arguments};

use crate::load::Mode;

/// The action that the command line requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Invocation {
    /// `-v`, `--version`.
    Version,
    /// `-h`, `--help`.
    Help,
    /// `--check-system`.
    CheckSystem,
    /// `--test-memory`, with the number of megabytes if it was given.
    TestMemory(Option<Vec<u8>>),
    /// Run the server or Sentinel.
    Run(RunOptions),
}

/// The parameters of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunOptions {
    /// The path of the configuration file, as in the arguments.
    pub config_path: Option<Vec<u8>>,
    /// Whether the standard input contains configuration lines too.
    pub reads_stdin: bool,
    /// The options as configuration lines.
    pub options: Vec<u8>,
    /// The mode of the process.
    pub mode: Mode,
    /// Whether there was any argument. Without arguments the log says that the server uses the default
    /// configuration.
    pub has_arguments: bool,
}

impl RunOptions {
    /// The lines of the standard input and of the options, which follow the configuration file. See
    /// [`Config::load_with_options`](crate::Config::load_with_options).
    pub fn lines(&self, stdin: &[u8]) -> Vec<u8> {
        [stdin, b"\n", &self.options].concat()
    }
}

impl Invocation {
    /// Parses a command line, which consists of the program name and its arguments.
    pub fn parse(program: &[u8], arguments: &[Vec<u8>]) -> Self {
        let name = program.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let is_sentinel = name.windows(14).any(|part| part == b"redis-sentinel")
            || arguments.iter().any(|argument| argument == b"--sentinel");
        let mode = if is_sentinel { Mode::Sentinel } else { Mode::Server };
        let first = arguments.first();
        match first.map_or(&[][..], Vec::as_slice) {
            b"-v" | b"--version" => return Self::Version,
            b"-h" | b"--help" => return Self::Help,
            b"--check-system" => return Self::CheckSystem,
            b"--test-memory" => return Self::TestMemory(arguments.get(1).cloned()),
            _ => {}
        }
        let config_path = first.filter(|first| !first.starts_with(b"-")).cloned();
        let rest = arguments.get(usize::from(config_path.is_some())..).unwrap_or_default();
        let (options, reads_stdin) = options_of(rest, config_path.is_none());
        Self::Run(RunOptions { config_path, reads_stdin, options, mode, has_arguments: first.is_some() })
    }
}

/// Converts options into configuration lines. Also returns whether `-` is the first argument (if that is
/// allowed) or the last one.
fn options_of(arguments: &[Vec<u8>], may_begin_with_dash: bool) -> (Vec<u8>, bool) {
    let mut lines = Vec::new();
    let mut reads_stdin = false;
    // Whether the previous option has a value. If so, `--` begins the next option.
    let mut is_complete = true;
    for (index, argument) in arguments.iter().enumerate() {
        let next = arguments.get(index + 1);
        if argument == b"-" && ((index == 0 && may_begin_with_dash) || next.is_none()) {
            reads_stdin = true;
            continue;
        }
        let option = if is_complete { argument.strip_prefix(b"--") } else { None };
        let Some(option) = option else {
            lines.extend_from_slice(quote(argument).as_bytes());
            lines.push(b' ');
            is_complete = true;
            continue;
        };
        if !lines.is_empty() {
            lines.push(b'\n');
        }
        lines.extend_from_slice(option);
        lines.push(b' ');
        is_complete = split_arguments(argument).map_or(true, |parts| parts.len() != 1);
        let stands_alone = next.is_none_or(|next| next.starts_with(b"--"));
        if !is_complete && stands_alone {
            if argument.eq_ignore_ascii_case(b"--save") {
                lines.extend_from_slice(b"\"\"");
                is_complete = true;
            } else if argument.eq_ignore_ascii_case(b"--sentinel") {
                is_complete = true;
            }
        }
    }
    (lines, reads_stdin)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Invocation {
        let mut arguments = split_arguments(line.as_bytes()).unwrap();
        let program = arguments.remove(0);
        Invocation::parse(&program, &arguments)
    }

    #[test]
    fn options_become_lines() {
        let cases: &[(&str, Option<&str>, bool, &str)] = &[
            ("redis-server", None, false, ""),
            ("redis-server a.conf", Some("a.conf"), false, ""),
            ("redis-server -", None, true, ""),
            ("redis-server a.conf -", Some("a.conf"), true, ""),
            ("redis-server a.conf - --port 1", Some("a.conf"), false, "\"-\" \nport \"1\" "),
            ("redis-server - --port 1", None, true, "port \"1\" "),
            ("redis-server --port 1 -", None, true, "port \"1\" "),
            (
                "redis-server --port 1 --replicaof 10.0.0.1 2",
                None,
                false,
                "port \"1\" \nreplicaof \"10.0.0.1\" \"2\" ",
            ),
            ("redis-server '--port 1' --timeout 2", None, false, "port 1 \ntimeout \"2\" "),
            (
                "redis-server --requirepass --secret --port 1",
                None,
                false,
                "requirepass \"--secret\" \nport \"1\" ",
            ),
            ("redis-server --save --port 1", None, false, "save \"\"\nport \"1\" "),
            ("redis-server --port 1 --save", None, false, "port \"1\" \nsave \"\""),
            ("redis-server --save ''", None, false, "save \"\" "),
            ("redis-server --save 1 2 --save 3 4", None, false, "save \"1\" \"2\" \nsave \"3\" \"4\" "),
            ("redis-server --sentinel --port 1", None, false, "sentinel \nport \"1\" "),
            ("redis-server a.conf --sentinel", Some("a.conf"), false, "sentinel "),
            ("redis-server --list-max-listpack-size -1", None, false, "list-max-listpack-size \"-1\" "),
        ];
        for (line, config_path, reads_stdin, options) in cases {
            let Invocation::Run(run) = parse(line) else { panic!("{line}") };
            assert_eq!(run.config_path, config_path.map(|path| path.as_bytes().to_vec()), "{line}");
            assert_eq!(run.reads_stdin, *reads_stdin, "{line}");
            assert_eq!(String::from_utf8(run.options).unwrap(), *options, "{line}");
            let is_sentinel = line.contains("sentinel");
            assert_eq!(run.mode, if is_sentinel { Mode::Sentinel } else { Mode::Server }, "{line}");
        }
    }

    #[test]
    fn questions_are_answered() {
        assert_eq!(parse("redis-server -v"), Invocation::Version);
        assert_eq!(parse("redis-server --help"), Invocation::Help);
        assert_eq!(parse("redis-server --check-system"), Invocation::CheckSystem);
        assert_eq!(parse("redis-server --test-memory 5"), Invocation::TestMemory(Some(b"5".to_vec())));
        let Invocation::Run(run) = parse("/usr/bin/redis-sentinel s.conf") else { panic!() };
        assert_eq!(run.mode, Mode::Sentinel);
    }

    #[test]
    fn options_follow_the_standard_input() {
        let Invocation::Run(run) = parse("redis-server a.conf --port 3 -") else { panic!() };
        assert_eq!(run.lines(b"port 2\n"), b"port 2\n\nport \"3\" ");
    }
}
