//! The command line of the client.
//!
//! [`table::ROWS`] has one row per option. Parsing and `--help` both use it.

pub(crate) mod table;

use crate::console::{self, err, out};
use crate::exit::{Exit, Step, fail};
use crate::format::{Delimiters, OutputFormat};
use crate::repeated::Given;
use crate::sentinel::{Group, Login};
use crate::text::{lossy, option_integer, option_number, read_standard_input};
use crate::tls::TlsOptions;
use crate::{uri, version};
use shoal_client::{Address, Preferences, Timeouts};
use shoal_protocol::quoting::split_arguments;
use std::path::PathBuf;
use std::time::Duration;
use table::{Action, Row};

/// The column in which the explanations of `--help` begin.
const HELP_COLUMN: usize = 21;
/// The server's port if none is given.
const PORT_DEFAULT: i64 = 6379;
/// Seconds without a reply after which `--pipe` gives up.
const PIPE_TIMEOUT_S_DEFAULT: i64 = 30;
/// The options that say what to work on. They can have only one value.
const SINGLE: [&str; 10] = [
    "-X",
    "--eval",
    "--rdb",
    "--functions-rdb",
    "--cluster-to",
    "--cluster-slots",
    "--cluster-replicas",
    "--cluster-master-id",
    "--cluster-fix-owner",
    "--cluster-by",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProtocolChoice {
    /// The default protocol of the server, which is RESP2.
    Default,
    /// The option `-3`. The client uses RESP3 or reports an error.
    Resp3,
    /// RESP3 if the server supports it. JSON output prefers it.
    PreferResp3,
}

/// The modes that replace the normal execution of commands. Of several, `redis-cli` runs the first in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Latency,
    LatencyDistribution,
    Replica,
    Rdb,
    Pipe,
    BigKeys,
    MemoryKeys,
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
            Self::HotKeys => "--hotkeys",
            Self::Statistics => "--stat",
            Self::Scan => "--scan",
            Self::LruTest => "--lru-test",
            Self::IntrinsicLatency => "--intrinsic-latency",
        }
    }
}

/// The argument that is read from standard input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StandardInput {
    /// No argument.
    Unused,
    LastArgument,
    /// The argument that is equal to this tag, with `-X`.
    Tag(Vec<u8>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ManagerStyle {
    /// The style of `redis-cli --cluster`.
    #[default]
    Cli,
    /// The style of `redis-trib.rb`.
    Trib,
}

#[derive(Clone, Debug)]
pub(crate) struct ClusterOptions {
    /// The command of the manager. `None` if the manager is not used.
    pub command: Option<Vec<u8>>,
    pub style: ManagerStyle,
    pub arguments: Vec<Vec<u8>>,
    pub replicas: i64,
    /// Answer every question with yes.
    pub yes: bool,
    pub only_primaries: bool,
    pub only_replicas: bool,
    pub search_multiple_owners: bool,
    /// Repair slots although primaries are out of reach.
    pub fix_with_unreachable_primaries: bool,
    /// For `reshard`, the ids of the source nodes, or `all`. For `import`, the address of the source server.
    pub from: Option<String>,
    pub from_user: Option<Vec<u8>>,
    pub from_password: Option<Vec<u8>>,
    pub from_ask_password: bool,
    /// For `reshard`, the id of the target node.
    pub to: Option<String>,
    pub slots: i64,
    /// For `rebalance`, the weights as `node=weight`.
    pub weights: Vec<String>,
    /// For `rebalance`, the accepted difference from the share of a node, in percent.
    pub threshold: f32,
    pub use_empty_primaries: bool,
    pub simulate: bool,
    /// Milliseconds for one MIGRATE.
    pub timeout_ms: i64,
    /// Milliseconds for a connection to a node.
    pub connect_timeout_ms: i64,
    /// Milliseconds for a node's answer to a command.
    pub reply_timeout_ms: i64,
    /// The time limit in milliseconds for nodes to join, to learn about each other and to agree.
    pub wait_timeout_ms: i64,
    /// For `fix`, the rule that chooses the owner of a slot with an ambiguous owner.
    pub fix_owner: Option<String>,
    /// Keys per MIGRATE.
    pub pipeline: i64,
    /// For `drain`, whether the node leaves the cluster.
    pub delete: bool,
    /// For `create`, `add-node`, `del-node` and `restore`, whether existing results are accepted instead of being an error.
    pub if_needed: bool,
    /// For `rebalance`, the cost that is balanced. One of `slots`, `keys`, `bytes` and `load`.
    pub by: Option<String>,
    /// The directory in which keys are saved before they are replaced.
    pub save_directory: Option<std::path::PathBuf>,
    /// Whether existing keys are replaced.
    pub replace: bool,
    /// For `import`, whether the keys also stay at the source.
    pub copy: bool,
    /// For `add-node`, whether the node becomes a replica.
    pub as_replica: bool,
    /// For `add-node`, the id of the new replica's primary.
    pub primary_id: Option<String>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            command: None,
            style: ManagerStyle::default(),
            arguments: Vec::new(),
            replicas: 0,
            yes: false,
            only_primaries: false,
            only_replicas: false,
            search_multiple_owners: false,
            fix_with_unreachable_primaries: false,
            from: None,
            from_user: None,
            from_password: None,
            from_ask_password: false,
            to: None,
            slots: 0,
            weights: Vec::new(),
            threshold: 2.0,
            use_empty_primaries: false,
            simulate: false,
            if_needed: false,
            by: None,
            save_directory: None,
            delete: false,
            timeout_ms: 60_000,
            connect_timeout_ms: 5_000,
            reply_timeout_ms: 30_000,
            wait_timeout_ms: 120_000,
            fix_owner: None,
            pipeline: 10,
            replace: false,
            copy: false,
            as_replica: false,
            primary_id: None,
        }
    }
}

/// All settings from the command line and the environment.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub host: String,
    pub port: i64,
    pub socket: Option<PathBuf>,
    /// The group whose primary is used instead of `host` and `port`.
    pub group: Group,
    pub user: Option<Vec<u8>>,
    pub password: Option<Vec<u8>>,
    pub ask_password: bool,
    pub no_auth_warning: bool,
    pub database: i64,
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
    pub tls: TlsOptions,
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
    pub preferences: Preferences,
    /// The argument `SAMPLES` of MEMORY USAGE. With 0 the server decides.
    pub memory_samples: i64,
    pub rdb_file: Option<PathBuf>,
    pub functions_only: bool,
    pub pipe_timeout_s: i64,
    pub lru_keys: i64,
    pub intrinsic_latency_s: i64,
    pub eval: Option<PathBuf>,
    pub cluster: ClusterOptions,
}

impl Options {
    fn new() -> Self {
        let terminal = console::is_output_terminal();
        Self {
            host: "127.0.0.1".to_owned(),
            port: PORT_DEFAULT,
            socket: None,
            group: Group::default(),
            user: None,
            password: None,
            ask_password: false,
            no_auth_warning: false,
            database: 0,
            repeat: 1,
            interval: Duration::ZERO,
            protocol: ProtocolChoice::Default,
            resp2: false,
            standard_input: StandardInput::Unused,
            quoted_input: false,
            format: if terminal { OutputFormat::Tty } else { OutputFormat::Raw },
            delimiters: Delimiters::default(),
            show_pushes: terminal,
            error_code: false,
            hot_keys: 16,
            cluster_mode: false,
            verbose: false,
            tls: TlsOptions::default(),
            modes: Vec::new(),
            latency_history: false,
            monochrome: false,
            pattern: None,
            scan_count: None,
            scan_cursor: Vec::new(),
            connect_timeout: None,
            preferences: Preferences::default(),
            memory_samples: 0,
            rdb_file: None,
            functions_only: false,
            pipe_timeout_s: PIPE_TIMEOUT_S_DEFAULT,
            lru_keys: 0,
            intrinsic_latency_s: 0,
            eval: None,
            cluster: ClusterOptions::default(),
        }
    }

    pub(crate) fn mode(&self) -> Option<Mode> {
        self.modes.iter().min().copied()
    }

    pub(crate) fn address(&self) -> Address {
        match &self.socket {
            Some(path) => Address::Unix(path.clone()),
            None => Address::Tcp { host: self.host.clone(), port: self.port },
        }
    }

    pub(crate) fn login(&self) -> Login<'_> {
        Login { user: self.user.as_deref(), password: self.password.as_deref() }
    }

    fn apply_uri(&mut self, text: &[u8]) -> Step {
        let server = match uri::parse(text) {
            Ok(server) => server,
            Err(error) => fail!("{error}"),
        };
        self.tls.is_on |= server.tls;
        self.user = server.user.or(self.user.take());
        self.password = server.password.or(self.password.take());
        self.port = server.port.unwrap_or(self.port);
        self.database = server.database.unwrap_or(self.database);
        if let Some(host) = server.host {
            self.host = host;
        }
        Ok(())
    }

    fn check(&self) -> Step {
        let others = usize::from(self.eval.is_some()) + usize::from(self.cluster.command.is_some());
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
        if self.socket.is_some() && self.cluster_mode {
            fail!("Options -c and -s are mutually exclusive.");
        }
        if self.group.is_used() && (self.socket.is_some() || self.cluster_mode) {
            fail!("Option --sentinel cannot be used with -c or -s.");
        }
        if self.resp2 && self.protocol == ProtocolChoice::Resp3 {
            fail!("Options -2 and -3 are mutually exclusive.");
        }
        if !self.no_auth_warning && self.password.is_some() {
            err!(
                "Warning: Using a password with '-a' or '-u' option on the command line interface may not be safe."
            );
        }
        self.tls.apply()
    }

    /// The time limits of a connection of the user.
    pub(crate) fn timeouts(&self) -> Timeouts {
        Timeouts { connect: self.connect_timeout, reply: None }
    }

    /// An empty name or password means that there is none. URLs often have the form `redis://:password@host`.
    fn drop_empty_logins(&mut self) {
        let cluster = &mut self.cluster;
        for text in [&mut self.user, &mut self.password, &mut cluster.from_user, &mut cluster.from_password] {
            text.take_if(|text| text.is_empty());
        }
    }

    fn apply_environment(&mut self) {
        use std::os::unix::ffi::OsStringExt;
        let variable = |name: &str| {
            let values =
                ["REDISCLI", "VALKEYCLI"].map(|program| std::env::var_os(format!("{program}_{name}")));
            values.into_iter().flatten().find(|value| !value.is_empty())
        };
        if self.password.is_none() {
            self.password = variable("AUTH").map(OsStringExt::into_vec);
        }
        self.drop_empty_logins();
        self.cluster.yes |= variable("CLUSTER_YES").is_some_and(|value| value == "1");
    }
}

/// Reads the command line, without the program's name. Returns the options and the command that follows them.
///
/// # Errors
/// Help or the version was asked for and printed (code 0), or the command line is wrong (code 1).
pub(crate) fn parse(arguments: &[Vec<u8>]) -> Step<(Options, Vec<Vec<u8>>)> {
    let mut options = Options::new();
    let mut index = 0;
    let mut given = Given::default();
    while let Some(argument) = arguments.get(index) {
        if let Some(count) = options.tls.take(&arguments[index..], &mut given) {
            index += count;
            continue;
        }
        let rest = &arguments[index + 1..];
        let Some(row) = Row::find(argument) else {
            if argument.starts_with(b"-") {
                return Err(unrecognized(argument));
            }
            if options.cluster.command.is_none() {
                break;
            }
            // The manager's arguments, and further addresses, may also follow its options.
            let count = arguments[index..].iter().take_while(|word| !word.starts_with(b"-")).count();
            if options.cluster.arguments.is_empty() || argument.contains(&b':') {
                options.cluster.arguments.extend_from_slice(&arguments[index..index + count]);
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
    shoal_client::prefer(options.preferences);
    let command = arguments[index.min(arguments.len())..].to_vec();
    if let (Some(_), Some(word)) = (options.mode(), command.first()) {
        err!("WARNING: '{}' and all words after it have no effect in this mode.", lossy(word));
    }
    Ok((options, command))
}

/// Refuses a second value for an option that says what to work on. Warns of a second value for other options.
fn check_repetition<'a>(row: &Row, rest: &'a [Vec<u8>], given: &mut Given<'a>) -> Step {
    let has_value = matches!(row.action, Action::Value(_) | Action::Integer(_) | Action::Number(_));
    let name = match row.name() {
        "--pass" => "-a",
        "--quoted-pattern" => "--pattern",
        "--cluster-primaries-id" => "--cluster-master-id",
        name => name,
    };
    if matches!(name, "-x" | "-X") && given.changes(b"-x", name.as_bytes()) {
        fail!("Options -x and -X are mutually exclusive.");
    }
    match (name, rest.first().filter(|_| has_value)) {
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
fn apply(row: &Row, rest: &[Vec<u8>], options: &mut Options) -> Step<usize> {
    let value = || rest.first().ok_or_else(|| unrecognized(row.name().as_bytes()));
    match row.action {
        Action::Flag(apply) => {
            apply(options);
            Ok(0)
        }
        // `-h` without a host prints the help.
        Action::Value(_) if rest.is_empty() && row.name() == "-h" => Err(show_help(options)),
        Action::Value(apply) => apply(options, value()?).map(|()| 1),
        Action::Integer(apply) => {
            apply(options, option_integer(row.name(), value()?)?);
            Ok(1)
        }
        Action::Number(apply) => {
            apply(options, option_number(row.name(), value()?)?);
            Ok(1)
        }
        Action::Refused(reason) => fail!("{reason}"),
        Action::Help => Err(show_help(options)),
        Action::Version => {
            out!("redis-cli {}\n", version());
            Err(Exit(0))
        }
        Action::ClusterCommand => {
            let Some(command) = rest.first() else { fail!("{}", help_text()) };
            if options.cluster.command.is_some() {
                fail!("{}", help_text());
            }
            let count = rest[1..].iter().take_while(|word| !word.starts_with(b"-")).count();
            options.cluster.command = Some(command.clone());
            options.cluster.arguments = rest[1..1 + count].to_vec();
            Ok(1 + count)
        }
        Action::Weights => {
            let weights = rest.iter().take_while(|word| !word.starts_with(b"--") && word.contains(&b'='));
            let before = options.cluster.weights.len();
            options.cluster.weights.extend(weights.map(|word| lossy(word).into_owned()));
            Ok(options.cluster.weights.len() - before)
        }
    }
}

fn unrecognized(argument: &[u8]) -> Exit {
    err!("Unrecognized option or bad number of args for: '{}'", lossy(argument));
    Exit(1)
}

fn show_help(options: &Options) -> Exit {
    match &options.cluster.command {
        Some(command) => out!("{}", crate::cluster::help_text(command, &options.cluster.arguments)),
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
pub(crate) fn insert_standard_input(source: &StandardInput, words: &mut Vec<Vec<u8>>) -> Step {
    match source {
        StandardInput::Unused => Ok(()),
        StandardInput::LastArgument => {
            words.push(read_standard_input()?);
            Ok(())
        }
        StandardInput::Tag(tag) => {
            let Some(place) = words.iter_mut().find(|word| *word == tag) else {
                fail!("Using -X option but stdin tag not match.");
            };
            *place = read_standard_input()?;
            Ok(())
        }
    }
}

/// Reads one argument that is quoted as in the interactive prompt.
pub(crate) fn unquote(text: &[u8]) -> Option<Vec<u8>> {
    match <[Vec<u8>; 1]>::try_from(split_arguments(text).ok()?) {
        Ok([word]) => Some(word),
        Err(_) => None,
    }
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

fn set_quoted_pattern(options: &mut Options, value: &[u8]) -> Step {
    let Some(pattern) = unquote(value) else {
        fail!("Invalid quoted string specified for --quoted-pattern.");
    };
    options.pattern = Some(pattern);
    Ok(())
}

fn set_rdb(options: &mut Options, value: &[u8], functions_only: bool) -> Step {
    if options.rdb_file.is_some() && options.functions_only != functions_only {
        fail!("Option --functions-rdb and --rdb are mutually exclusive.");
    }
    options.modes.push(Mode::Rdb);
    options.rdb_file = Some(table::path(value));
    options.functions_only = functions_only;
    Ok(())
}

fn set_tag(options: &mut Options, value: &[u8]) -> Step {
    options.standard_input = StandardInput::Tag(value.to_vec());
    Ok(())
}

fn set_last_argument(options: &mut Options) {
    options.standard_input = StandardInput::LastArgument;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> (Options, Vec<Vec<u8>>) {
        let words: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        parse(&words).unwrap()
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
        assert_eq!((options.host.as_str(), options.port, options.database), ("::1", 7000, 3));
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
            assert_eq!(options.cluster.command.as_deref(), Some(b"create".as_slice()));
            assert_eq!(options.cluster.arguments, [b"a:1".to_vec(), b"b:2".to_vec()], "{line}");
            assert_eq!((options.cluster.replicas, options.cluster.yes), (1, true));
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
            "-n cache",
            "-i soon",
            "-u redis://h/cache",
            "--ldb",
        ] {
            let words: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
            assert_eq!(parse(&words).unwrap_err(), Exit(1), "{line}");
        }
    }

    #[test]
    fn a_later_address_replaces_an_earlier_one() {
        let (options, _) = parsed("-p 1 -p 7000@17000 -u valkey://h/2 --memkeys --memkeys-samples 3");
        assert_eq!((options.host.as_str(), options.port, options.database), ("h", 7000, 2));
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
