//! The command line of the client.
//!
//! [`table::ROWS`] has one row per option. Parsing and `--help` both use it.

pub(crate) mod table;

use crate::cluster::flags::Flags;
use crate::connection::{ConnectionOptions, Setting};
use crate::encoding::{is_parsed_text, plain_text};
use crate::format::{Delimiters, OutputFormat};
use crate::text::{lossy, option_integer, option_number, read_standard_input};
use crate::version;
use shoal_client::Timeouts;
use shoal_manager::goal::Leaving;
use shoal_protocol::quoting::split_arguments;
use shoal_terminal::access;
use shoal_terminal::exit::{Exit, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use shoal_terminal::repeated::Given;
use std::path::PathBuf;
use std::time::Duration;
use table::{Action, Row};

/// The column in which the explanations of `--help` begin.
const HELP_COLUMN: usize = 21;
/// Seconds without a reply after which `--pipe` gives up.
const PIPE_TIMEOUT_S_DEFAULT: i64 = 30;
/// The options that say what to work on. They can have only one value.
const SINGLE: [&str; 13] = [
    "-X",
    "--eval",
    "--rdb",
    "--functions-rdb",
    "--cluster-to",
    "--cluster-slots",
    "--cluster-replicas",
    "--cluster-shards",
    "--cluster-leave",
    "--cluster-keep",
    "--cluster-master-id",
    "--cluster-fix-owner",
    "--cluster-by",
];
/// The pairs of options that contradict each other, each with a name that no option has.
const EXCLUSIVE: [(&str, &str, &str); 3] = [
    ("input", "-x", "-X"),
    ("pause", "--cluster-pause", "--cluster-resume"),
    ("leaving", "--cluster-leave", "--cluster-keep"),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProtocolChoice {
    /// The default protocol of the server, which is RESP2.
    #[default]
    Default,
    /// The option `-3`. The client uses RESP3 or reports an error.
    Resp3,
    /// RESP3 if the server supports it. JSON output prefers it.
    PreferResp3,
}

/// The modes that replace the normal execution of commands.
/// Of several, `redis-cli` runs the first in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Latency,
    LatencyDistribution,
    Replica,
    Rdb,
    Pipe,
    BigKeys,
    MemoryKeys,
    KeyStatistics,
    HotKeys,
    Statistics,
    Scan,
    LruTest,
    IntrinsicLatency,
}

impl Mode {
    fn option(self) -> &'static str {
        match self {
            Self::Latency => "--latency",
            Self::LatencyDistribution => "--latency-dist",
            Self::Replica => "--replica",
            Self::Rdb => "--rdb",
            Self::Pipe => "--pipe",
            Self::BigKeys => "--bigkeys",
            Self::MemoryKeys => "--memkeys",
            Self::KeyStatistics => "--keystats",
            Self::HotKeys => "--hotkeys",
            Self::Statistics => "--stat",
            Self::Scan => "--scan",
            Self::LruTest => "--lru-test",
            Self::IntrinsicLatency => "--intrinsic-latency",
        }
    }
}

/// The argument that is read from standard input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum StandardInput {
    /// No argument.
    #[default]
    Unused,
    LastArgument,
    /// The argument that is equal to this tag, with `-X`.
    Tag(Vec<u8>),
}

/// All settings from the command line and the environment.
#[derive(Clone, Default)]
pub(crate) struct Options {
    pub server: ConnectionOptions,
    pub ask_password: bool,
    pub no_auth_warning: bool,
    /// The number of times a command runs. Negative values mean no limit.
    pub repeat: i64,
    pub interval: Duration,
    pub protocol: ProtocolChoice,
    pub resp2: bool,
    pub standard_input: StandardInput,
    pub quoted_input: bool,
    pub format: OutputFormat,
    pub delimiters: Delimiters,
    pub show_pushes: bool,
    /// The option `-e`. An error reply ends the program with exit code 1.
    pub error_code: bool,
    pub cluster_mode: bool,
    /// How many keys `--hotkeys` lists.
    pub hot_keys: usize,
    pub verbose: bool,
    modes: Vec<Mode>,
    pub latency_history: bool,
    pub monochrome: bool,
    pub pattern: Option<Vec<u8>>,
    /// COUNT of SCAN.
    pub scan_count: Option<i64>,
    /// The cursor at which a scan begins. Empty for a whole scan.
    pub scan_cursor: Vec<u8>,
    /// The time limit for connecting.
    pub connect_timeout: Option<Duration>,
    /// The argument `SAMPLES` of MEMORY USAGE. With 0 the server decides.
    pub memory_samples: i64,
    /// The number of keys that `--keystats` lists.
    pub top_keys: usize,
    pub rdb_file: Option<PathBuf>,
    pub functions_only: bool,
    pub pipe_timeout_s: i64,
    pub lru_keys: i64,
    pub intrinsic_latency_s: i64,
    pub eval: Option<PathBuf>,
    /// The command of the manager. `None` if the manager is not used.
    pub cluster_command: Option<Vec<u8>>,
    pub cluster_arguments: Vec<Vec<u8>>,
    pub cluster: Flags,
}

impl Options {
    fn new() -> Self {
        let terminal = output::is_output_terminal();
        Self {
            repeat: 1,
            format: if terminal { OutputFormat::Tty } else { OutputFormat::Raw },
            show_pushes: terminal,
            hot_keys: 16,
            top_keys: 10,
            pipe_timeout_s: PIPE_TIMEOUT_S_DEFAULT,
            ..Self::default()
        }
    }

    pub(crate) fn mode(&self) -> Option<Mode> {
        self.modes.iter().min().copied()
    }

    fn check(&self) -> Outcome {
        let others = usize::from(self.eval.is_some()) + usize::from(self.cluster_command.is_some());
        if self.modes.chunk_by(PartialEq::eq).count() + others > 1 {
            // A script must not take a write that was left out for done.
            if others > 0
                || self.modes.iter().any(|mode| matches!(mode, Mode::Pipe | Mode::Rdb | Mode::LruTest))
            {
                fail!(
                    "The modes --pipe, --rdb, --lru-test, --eval and --cluster cannot be combined with other modes."
                );
            }
            err!("WARNING: Several modes are given. Only {} counts.", self.mode().map_or("", Mode::option));
        }
        if self.server.socket.is_some() && self.cluster_mode {
            fail!("Options -c and -s are mutually exclusive.");
        }
        if self.server.group.is_used() && (self.server.socket.is_some() || self.cluster_mode) {
            fail!("Option --sentinel cannot be used with -c or -s.");
        }
        if self.resp2 && self.protocol == ProtocolChoice::Resp3 {
            fail!("Options -2 and -3 are mutually exclusive.");
        }
        Ok(())
    }

    /// The interval of `-i`, or else this one.
    pub(crate) fn interval_or(&self, default: Duration) -> Duration {
        if self.interval.is_zero() { default } else { self.interval }
    }

    /// The time limits of a connection of the user.
    pub(crate) fn timeouts(&self) -> Timeouts {
        Timeouts { connect: self.connect_timeout, reply: None }
    }

    fn apply_environment(&mut self) {
        access::complete(&mut self.server.login, self.no_auth_warning);
        access::drop_empty(&mut self.cluster.from_login);
        self.cluster.yes |= access::variable("CLUSTER_YES").is_some_and(|value| value == "1");
    }
}

/// Reads the command line, without the program's name. Returns the options and the command that follows them.
///
/// # Errors
/// Help or the version was asked for and printed (code 0), or the command line is wrong (code 1).
pub(crate) fn parse(arguments: &[Vec<u8>]) -> Outcome<(Options, Vec<Vec<u8>>)> {
    let mut options = Options::new();
    let mut index = 0;
    let mut given = Given::default();
    while let Some(argument) = arguments.get(index) {
        if let Some(count) = options.server.tls.take(&arguments[index..], &mut given) {
            index += count;
            continue;
        }
        let rest = &arguments[index + 1..];
        let Some(row) = Row::find(argument) else {
            if argument.starts_with(b"-") {
                return Err(unrecognized(argument));
            }
            if options.cluster_command.is_none() {
                break;
            }
            // The manager's arguments, and further addresses, may also follow its options.
            let count = arguments[index..].iter().take_while(|word| !word.starts_with(b"-")).count();
            if options.cluster_arguments.is_empty() || argument.contains(&b':') {
                options.cluster_arguments.extend_from_slice(&arguments[index..index + count]);
            } else {
                err!("WARNING: '{}' belongs to no option, and has no effect.", lossy(argument));
            }
            index += count;
            continue;
        };
        check_repetition(row, rest, &mut given)?;
        index += 1 + apply(row, rest, &mut options)?;
    }
    options.check()?;
    options.apply_environment();
    options.server.apply()?;
    let command = arguments[index.min(arguments.len())..].to_vec();
    if let (Some(_), Some(word)) = (options.mode(), command.first()) {
        err!("WARNING: '{}' and all words after it have no effect in this mode.", lossy(word));
    }
    Ok((options, command))
}

/// Refuses a second value for an option that says what to work on. Warns of a second value for other options.
fn check_repetition<'a>(row: &Row, rest: &'a [Vec<u8>], given: &mut Given<'a>) -> Outcome {
    let has_value = matches!(
        row.action,
        Action::Text(_)
            | Action::Name(_)
            | Action::Connection(_)
            | Action::Value(_)
            | Action::Integer(_)
            | Action::Number(_)
    );
    let name = match row.name() {
        "--pass" => "-a",
        "--quoted-pattern" => "--pattern",
        "--cluster-primaries-id" => "--cluster-master-id",
        name => name,
    };
    for (pair_name, one, other) in EXCLUSIVE {
        if (name == one || name == other) && given.changes(pair_name.as_bytes(), name.as_bytes()) {
            fail!("Options {one} and {other} are mutually exclusive.");
        }
    }
    let value = if has_value { rest.first() } else { None };
    match (name, value) {
        ("--raw" | "--no-raw" | "--csv" | "--json" | "--quoted-json", _) => {
            given.replace(b"The output format", name.as_bytes());
        }
        // The sources add up.
        ("--cluster-from", _) | (_, None) => {}
        (_, Some(value)) if !SINGLE.contains(&name) => given.replace(name.as_bytes(), value),
        (_, Some(value)) if given.changes(name.as_bytes(), value) => {
            fail!("Option {name} cannot be given more than once.");
        }
        _ => {}
    }
    Ok(())
}

/// Carries one option out. Returns how many of the following arguments it took.
fn apply(row: &Row, rest: &[Vec<u8>], options: &mut Options) -> Outcome<usize> {
    let value = || rest.first().ok_or_else(|| unrecognized(row.name().as_bytes()));
    match row.action {
        Action::Flag(apply) => {
            apply(options);
            return Ok(0);
        }
        Action::Choose(mode) => {
            options.modes.push(mode);
            return Ok(0);
        }
        // `-h` without a host prints the help.
        Action::Connection(Setting::Host) if rest.is_empty() => return Err(show_help(options)),
        Action::Connection(setting) => options.server.set(setting, row.name(), value()?)?,
        Action::Text(apply) => apply(options, value()?),
        Action::Name(apply) => apply(&mut options.cluster, lossy(value()?).into_owned()),
        Action::Value(apply) => apply(options, value()?)?,
        Action::Integer(apply) => apply(options, option_integer(row.name(), value()?)?),
        Action::Number(apply) => apply(options, option_number(row.name(), value()?)?),
        Action::Refused(reason) => fail!("{reason}"),
        Action::Help => return Err(show_help(options)),
        Action::Version => {
            out!("redis-cli {}\n", version());
            return Err(Exit(0));
        }
        Action::ClusterCommand => {
            let command = match rest.first() {
                Some(command) if options.cluster_command.is_none() => command,
                _ => fail!("{}", help_text()),
            };
            let count = rest[1..].iter().take_while(|word| !word.starts_with(b"-")).count();
            options.cluster_command = Some(command.clone());
            options.cluster_arguments = rest[1..1 + count].to_vec();
            return Ok(1 + count);
        }
        Action::Weights => {
            let weights = rest.iter().take_while(|word| !word.starts_with(b"--") && word.contains(&b'='));
            let before = options.cluster.weights.len();
            options.cluster.weights.extend(weights.map(|word| lossy(word).into_owned()));
            return Ok(options.cluster.weights.len() - before);
        }
    }
    Ok(1)
}

fn unrecognized(argument: &[u8]) -> Exit {
    err!("Unrecognized option or bad number of args for: '{}'", lossy(argument));
    Exit(1)
}

fn show_help(options: &Options) -> Exit {
    match &options.cluster_command {
        Some(command) => out!("{}", crate::cluster::commands::help_text(command, &options.cluster_arguments)),
        None => out!("{}", help_text()),
    }
    Exit(0)
}

/// The text of `--help`, made from the table.
fn help_text() -> String {
    let mut text = format!("redis-cli {}\n\n{}", version(), table::HELP_HEAD);
    for row in table::ROWS {
        let Some(explanation) = row.explanation else { continue };
        let mut line = format!("  {}", row.usage);
        for part in explanation.split('\n') {
            if line.len() >= HELP_COLUMN {
                text.push_str(&format!("{line} {part}\n"));
            } else {
                text.push_str(&format!("{line:HELP_COLUMN$}{part}\n"));
            }
            line.clear();
        }
    }
    text.push_str(table::HELP_TAIL);
    text
}

/// Inserts standard input into the words of a command, at the position that `-x` or `-X` selects.
pub(crate) fn insert_standard_input(source: &StandardInput, words: &mut Vec<Vec<u8>>) -> Outcome {
    let index = match source {
        StandardInput::Unused => return Ok(()),
        StandardInput::LastArgument => {
            words.push(Vec::new());
            words.len() - 1
        }
        StandardInput::Tag(tag) => {
            let Some(index) = words.iter().position(|word| word == tag) else {
                fail!("Using -X option but stdin tag not match.");
            };
            index
        }
    };
    let input = read_standard_input()?;
    words[index] = if is_parsed_text(words, index) { plain_text(input) } else { input };
    Ok(())
}

/// Reads one argument that is quoted as in the interactive prompt.
pub(crate) fn unquote(text: &[u8]) -> Option<Vec<u8>> {
    let [word] = split_arguments(text).ok()?.try_into().ok()?;
    Some(word)
}

/// A time given in seconds, perhaps with a fraction.
pub(crate) fn seconds(number: f64) -> Duration {
    Duration::try_from_secs_f64(number).unwrap_or_default()
}

/// Parses `yes` and `no`. Only the first letter matters.
fn set_show_pushes(options: &mut Options, value: &[u8]) {
    match value.first().map(u8::to_ascii_lowercase) {
        Some(b'y') => options.show_pushes = true,
        Some(b'n') => options.show_pushes = false,
        _ => err!("Unknown --show-pushes value '{}' (valid: '[y]es', '[n]o')", lossy(value)),
    }
}

fn set_json(options: &mut Options, format: OutputFormat) {
    if options.protocol == ProtocolChoice::Default {
        options.protocol = ProtocolChoice::PreferResp3;
    }
    options.format = format;
}

fn set_quoted_pattern(options: &mut Options, value: &[u8]) -> Outcome {
    let Some(pattern) = unquote(value) else {
        fail!("Invalid quoted string specified for --quoted-pattern.");
    };
    options.pattern = Some(pattern);
    Ok(())
}

fn set_rdb(options: &mut Options, value: &[u8], functions_only: bool) -> Outcome {
    if options.rdb_file.is_some() && options.functions_only != functions_only {
        fail!("Option --functions-rdb and --rdb are mutually exclusive.");
    }
    options.modes.push(Mode::Rdb);
    options.rdb_file = Some(table::path(value));
    options.functions_only = functions_only;
    Ok(())
}

/// Chooses the leaving nodes by a list with commas.
fn set_leaving(cluster: &mut Flags, choice: fn(Vec<String>) -> Leaving, list: &str) {
    let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
    cluster.goal.leaving = Some(choice(names.map(str::to_owned).collect()));
}

fn set_tag(options: &mut Options, value: &[u8]) {
    options.standard_input = StandardInput::Tag(value.to_vec());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> (Options, Vec<Vec<u8>>) {
        parse(&crate::text::words(line)).unwrap()
    }

    #[test]
    fn every_option_is_listed_once() {
        for (index, row) in table::ROWS.iter().enumerate() {
            assert!(row.name().starts_with('-'), "{}", row.name());
            assert!(table::ROWS[..index].iter().all(|other| other.name() != row.name()), "{}", row.name());
        }
    }

    #[test]
    fn options_end_where_the_command_begins() {
        let (options, command) = parsed("-h ::1 -p 7000 -n 3 --no-raw -r 5 -i 0.5 get -x");
        assert_eq!(
            (options.server.host.as_str(), options.server.port, options.server.database),
            ("::1", 7000, 3)
        );
        assert_eq!((options.format, options.repeat), (OutputFormat::Tty, 5));
        assert_eq!(options.interval, Duration::from_millis(500));
        assert_eq!(command, [b"get".to_vec(), b"-x".to_vec()]);
    }

    #[test]
    fn manager_arguments_may_precede_or_follow_options() {
        for line in [
            "--cluster create a:1 b:2 --cluster-replicas 1 --cluster-yes",
            "--cluster create a:1 --cluster-replicas 1 b:2 --cluster-yes yes",
            "--cluster create --cluster-replicas 1 a:1 b:2 --cluster-yes",
        ] {
            let (options, command) = parsed(line);
            assert_eq!(options.cluster_command.as_deref(), Some(b"create".as_slice()));
            assert_eq!(options.cluster_arguments, [b"a:1".to_vec(), b"b:2".to_vec()], "{line}");
            assert_eq!((options.cluster.goal.replicas, options.cluster.yes), (Some(1), true));
            assert!(command.is_empty());
        }
    }

    #[test]
    fn contradictions_and_unknown_options_are_refused() {
        for line in [
            "-2 -3",
            "-c -s /s",
            "--nosuch",
            "-p",
            "-x -X t",
            "-u http://h",
            "--rdb a --functions-rdb b",
            "-X t -x",
            "--scan --pipe",
            "--scan --eval a",
            "--cluster-to a --cluster-to b",
            "--cluster-pause --cluster-resume",
            "--cluster-keep a --cluster-leave b",
            "--cluster-keep a --cluster-keep b",
            "-n cache",
            "-i soon",
            "-u redis://h/cache",
            "--ldb",
        ] {
            assert_eq!(parse(&crate::text::words(line)).err(), Some(Exit(1)), "{line}");
        }
    }

    #[test]
    fn a_later_address_replaces_an_earlier_one() {
        let (options, _) = parsed("-p 1 -p 7000@17000 -u valkey://h/2 --memkeys --memkeys-samples 3");
        assert_eq!(
            (options.server.host.as_str(), options.server.port, options.server.database),
            ("h", 7000, 2)
        );
        assert_eq!(options.mode(), Some(Mode::MemoryKeys));
    }

    #[test]
    fn reading_modes_and_patterns_combine_as_in_redis() {
        assert_eq!(parsed("--scan --memkeys --bigkeys").0.mode(), Some(Mode::BigKeys));
        assert_eq!(parsed("--scan --pattern a --quoted-pattern b").0.pattern, Some(b"b".to_vec()));
    }

    #[test]
    fn help_lines_up() {
        let help = help_text();
        assert!(help.contains("\n  -p <port>          "));
        assert!(help.lines().all(|line| line.len() <= 110));
    }
}
