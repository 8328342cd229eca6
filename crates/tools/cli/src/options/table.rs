//! The table of options, with one row for each.

use super::{
    Flags, Leaving, Mode, Options, OutputFormat, ProtocolChoice, StandardInput, seconds, set_json,
    set_leaving, set_quoted_pattern, set_rdb, set_show_pushes, set_tag,
};
use crate::connection::Setting;
use shoal_terminal::exit::Outcome;
use shoal_terminal::tls::TlsOptions;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

/// The effect of an option.
#[derive(Clone, Copy)]
pub(crate) enum Action {
    /// The option has no value.
    Flag(fn(&mut Options)),
    /// The option has no value, and chooses a mode.
    Choose(Mode),
    /// The next argument is the value.
    Text(fn(&mut Options, &[u8])),
    /// The next argument is a name or a keyword for the manager.
    Name(fn(&mut Flags, String)),
    Connection(Setting),
    /// The next argument is a value that can be wrong.
    Value(fn(&mut Options, &[u8]) -> Outcome),
    /// The next argument is a whole number.
    Integer(fn(&mut Options, i64)),
    /// The next argument is a number, perhaps with a fraction.
    Number(fn(&mut Options, f64)),
    /// The option of `redis-cli` is refused, for this reason.
    Refused(&'static str),
    Help,
    Version,
    /// The option `--cluster`. A command follows with its arguments, up to the next option.
    ClusterCommand,
    /// All following arguments of the form `node=weight` are values.
    Weights,
}

/// An option of the client.
pub(crate) struct Row {
    /// The option as `--help` shows it, with its value in angle brackets.
    pub usage: &'static str,
    /// The explanation in `--help`, with one or more lines. `None` hides the option.
    pub explanation: Option<&'static str>,
    pub action: Action,
}

impl Row {
    /// The option itself.
    pub(crate) fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or(self.usage)
    }

    pub(crate) fn find(argument: &[u8]) -> Option<&'static Self> {
        ROWS.iter().find(|row| row.name().as_bytes() == argument)
    }
}

/// The text of `--help` before the options.
pub(crate) const HELP_HEAD: &str = "Usage: redis-cli [OPTIONS] [cmd [arg [arg ...]]]\n";

/// The text of `--help` after the options.
pub(crate) const HELP_TAIL: &str = "
`--cluster help` lists the commands of the cluster manager.

Examples:
  redis-cli -x set motd < /etc/motd
  redis-cli -D \"\" --raw dump key > key.dump && redis-cli -X @dump restore copy 0 @dump replace < key.dump
  redis-cli -r 60 -i 1 info memory | grep used_memory_human
  redis-cli --quoted-input set '\"\\x00 binary\"' value
  redis-cli --eval script.lua key1 key2 , arg1 arg2     (the comma ends the keys)
  redis-cli --scan --pattern 'user:*'

Without a command the prompt opens; \"help\" explains it.

";

/// The longest list of `--hotkeys-count`.
const HOT_KEYS_MAX: i64 = 100_000;

const NO_DEBUGGER: Action =
    Action::Refused("Shoal has no script debugger. --eval alone runs the script, and keeps its changes.");

const fn row(usage: &'static str, explanation: &'static str, action: Action) -> Row {
    Row { usage, explanation: Some(explanation), action }
}

const fn hidden(usage: &'static str, action: Action) -> Row {
    Row { usage, explanation: None, action }
}

fn time_limit(milliseconds: i64) -> Duration {
    Duration::from_millis(milliseconds.max(1).unsigned_abs())
}

pub(crate) fn path(value: &[u8]) -> PathBuf {
    PathBuf::from(std::ffi::OsString::from_vec(value.to_vec()))
}

use Action::{Choose, Connection, Flag, Integer, Name, Number, Text, Value};

/// All options, in the order of `--help`.
pub(crate) const ROWS: &[Row] = &[
    row("-h <hostname>", "Host of the server (default: 127.0.0.1).", Connection(Setting::Host)),
    row("-p <port>", "Port of the server (default: 6379).", Connection(Setting::Port)),
    row("-s <socket>", "Unix socket of the server, instead of host and port.", Connection(Setting::Socket)),
    row(
        "-t <timeout>",
        "Seconds for connecting, e.g. 0.5 (default: no limit).",
        Number(|options, number| {
            options.connect_timeout = Some(seconds(number)).filter(|limit| !limit.is_zero());
        }),
    ),
    row(
        "-4",
        "Prefer IPv4 addresses of a host name (default).",
        Flag(|options| options.server.preferences.ipv6 = false),
    ),
    row(
        "-6",
        "Prefer IPv6 addresses of a host name.",
        Flag(|options| options.server.preferences.ipv6 = true),
    ),
    row("--mptcp", "Use Multipath TCP.", Flag(|options| options.server.preferences.multipath = true)),
    row(
        "--sentinel <host:port,...>",
        "Ask these Sentinels for the primary, and follow a failover.",
        Connection(Setting::Sentinels),
    ),
    row(
        "--master-name <name>",
        "Name of the group for --sentinel (default: mymaster).",
        Connection(Setting::GroupName),
    ),
    row(
        "-a <password>",
        "Password. The environment variable REDISCLI_AUTH keeps it\nout of the process list; -a wins over it.",
        Connection(Setting::Password),
    ),
    row("--user <username>", "User for AUTH; needs -a.", Connection(Setting::User)),
    row("--pass <password>", "The same as -a.", Connection(Setting::Password)),
    row(
        "--askpass",
        "Ask for the password and show none of it.\nWins over -a and REDISCLI_AUTH.",
        Flag(|options| options.ask_password = true),
    ),
    row("-u <uri>", "redis://[[user:]password@][host[:port]][/database]", Connection(Setting::Uri)),
    row(
        "-r <repeat>",
        "Run the command this many times; below 0: for ever.",
        Integer(|options, number| options.repeat = number),
    ),
    row(
        "-i <interval>",
        "Seconds to wait between runs of -r, e.g. 0.1; also per cycle\nof --scan and --stat, and per 100 cycles of --bigkeys,\n--memkeys, --keystats and --hotkeys.",
        Number(|options, number| options.interval = seconds(number)),
    ),
    row("-n <db>", "Number of the database.", Connection(Setting::Database)),
    row("-2", "Speak RESP2.", Flag(|options| options.resp2 = true)),
    row("-3", "Speak RESP3.", Flag(|options| options.protocol = ProtocolChoice::Resp3)),
    row(
        "-x",
        "Take the last argument from standard input.",
        Flag(|options| options.standard_input = StandardInput::LastArgument),
    ),
    row("-X <tag>", "Take the argument <tag> from standard input.", Text(set_tag)),
    row(
        "-d <delimiter>",
        "Between the elements of a raw reply (default: \\n).",
        Text(|options, value| options.delimiters.element = value.to_vec()),
    ),
    row(
        "-D <delimiter>",
        "After each raw reply (default: \\n).",
        Text(|options, value| options.delimiters.reply = value.to_vec()),
    ),
    row(
        "-c",
        "Cluster mode: follow -MOVED and -ASK. --pipe, --scan, --bigkeys,\n--memkeys, --keystats, --hotkeys and --rdb use all primaries.",
        Flag(|options| options.cluster_mode = true),
    ),
    row("-e", "End with code 1 when a command fails.", Flag(|options| options.error_code = true)),
    row("--tls", TlsOptions::HELP, Flag(|options| options.server.tls.is_on = true)),
    row(
        "--raw",
        "Replies as they are (default unless on a terminal).",
        Flag(|options| options.format = OutputFormat::Raw),
    ),
    row(
        "--no-raw",
        "Replies for people, even if not on a terminal.",
        Flag(|options| options.format = OutputFormat::Tty),
    ),
    row("--quoted-input", "Arguments are quoted strings.", Flag(|options| options.quoted_input = true)),
    row("--csv", "Replies as comma-separated values.", Flag(|options| options.format = OutputFormat::Csv)),
    row(
        "--json",
        "Replies as JSON; prefers RESP3, with -2 not.",
        Flag(|options| set_json(options, OutputFormat::Json)),
    ),
    row(
        "--quoted-json",
        "The same in ASCII: other bytes become escapes.",
        Flag(|options| set_json(options, OutputFormat::QuotedJson)),
    ),
    row("--show-pushes <yn>", "Print RESP3 pushes (default: yes on a terminal).", Text(set_show_pushes)),
    row("--stat", "Figures of the server, line after line.", Choose(Mode::Statistics)),
    row(
        "--latency",
        "Measure the time of PING. On a terminal for ever; with --raw,\n--csv, --json or into a pipe for a second (or -i), one result.",
        Choose(Mode::Latency),
    ),
    row(
        "--latency-history",
        "The same, a result every 15 seconds (or -i).",
        Flag(|options| {
            options.modes.push(Mode::Latency);
            options.latency_history = true;
        }),
    ),
    row(
        "--latency-dist",
        "The same as a spectrum of 256 colors, every second (or -i);\n--mono draws it in shades of grey.",
        Choose(Mode::LatencyDistribution),
    ),
    hidden("--mono", Flag(|options| options.monochrome = true)),
    row(
        "--lru-test <keys>",
        "Play a cache: 20 % of the keys get 80 % of the requests.",
        Integer(|options, number| {
            options.modes.push(Mode::LruTest);
            options.lru_keys = number;
        }),
    ),
    row("--replica", "Play a replica: print the commands of the primary.", Choose(Mode::Replica)),
    hidden("--slave", Choose(Mode::Replica)),
    row(
        "--rdb <filename>",
        "Fetch an RDB file; \"-\" is standard output.",
        Value(|options, value| set_rdb(options, value, false)),
    ),
    row(
        "--functions-rdb <filename>",
        "The same with the functions only.",
        Value(|options, value| set_rdb(options, value, true)),
    ),
    row("--pipe", "Send raw protocol from standard input to the server.", Choose(Mode::Pipe)),
    row(
        "--pipe-timeout <n>",
        "With --pipe: give up after this many seconds without a reply\n(default: 30; 0: never).",
        Integer(|options, number| options.pipe_timeout_s = number),
    ),
    row("--bigkeys", "Look for keys with many elements.", Choose(Mode::BigKeys)),
    row("--memkeys", "Look for keys that take much memory.", Choose(Mode::MemoryKeys)),
    row(
        "--memkeys-samples <n>",
        "The same, with this number of sampled elements per key.",
        Integer(|options, number| {
            options.modes.push(Mode::MemoryKeys);
            options.memory_samples = number;
        }),
    ),
    row("--keystats", "Show the distribution of memory and lengths of keys.", Choose(Mode::KeyStatistics)),
    row(
        "--keystats-samples <n>",
        "The same, with this number of sampled elements per key.",
        Integer(|options, number| {
            options.modes.push(Mode::KeyStatistics);
            options.memory_samples = number;
        }),
    ),
    row(
        "--top <n>",
        "With --keystats: list this number of keys (default: 10).",
        Integer(|options, number| options.top_keys = number.clamp(0, HOT_KEYS_MAX) as usize),
    ),
    row("--hotkeys", "Look for keys in frequent use (needs maxmemory-policy *lfu).", Choose(Mode::HotKeys)),
    row(
        "--hotkeys-count <n>",
        "The same, and list this number of keys (default: 16).",
        Integer(|options, number| {
            options.hot_keys = number.clamp(1, HOT_KEYS_MAX) as usize;
            options.modes.push(Mode::HotKeys);
        }),
    ),
    row("--scan", "List the keys by SCAN.", Choose(Mode::Scan)),
    row(
        "--pattern <pat>",
        "Only keys like this, for --scan, --bigkeys, --hotkeys.",
        Text(|options, value| options.pattern = Some(value.to_vec())),
    ),
    row("--quoted-pattern <pat>", "The same as a quoted string.", Value(set_quoted_pattern)),
    row(
        "--count <count>",
        "COUNT of each SCAN of these modes (default: 10).",
        Integer(|options, number| options.scan_count = Some(number)),
    ),
    row(
        "--cursor <n>",
        "Continue a scan at this cursor.",
        Text(|options, value| options.scan_cursor = value.to_vec()),
    ),
    row(
        "--intrinsic-latency <sec>",
        "Measure for this many seconds how long the system\nkeeps a process waiting; needs no server.",
        Integer(|options, number| {
            options.modes.push(Mode::IntrinsicLatency);
            options.intrinsic_latency_s = number;
        }),
    ),
    row(
        "--eval <file>",
        "Run the Lua script in this file by EVAL.",
        Text(|options, value| options.eval = Some(path(value))),
    ),
    row(
        "--cluster <command> [args...] [opts...]",
        "\nThe cluster manager, see --cluster help.",
        Action::ClusterCommand,
    ),
    hidden("--cluster-replicas <n>", Integer(|options, number| options.cluster.goal.replicas = Some(number))),
    hidden("--cluster-shards <n>", Integer(|options, number| options.cluster.goal.shards = Some(number))),
    hidden("--cluster-pause", Flag(|options| options.cluster.goal.is_paused = Some(true))),
    hidden("--cluster-resume", Flag(|options| options.cluster.goal.is_paused = Some(false))),
    hidden("--cluster-leave <nodes>", Name(|cluster, list| set_leaving(cluster, Leaving::Only, &list))),
    hidden("--cluster-keep <nodes>", Name(|cluster, list| set_leaving(cluster, Leaving::AllBut, &list))),
    hidden("--cluster-wait", Flag(|options| options.cluster.wait = true)),
    hidden("--ldb", NO_DEBUGGER),
    hidden("--ldb-sync-mode", NO_DEBUGGER),
    hidden("--cluster-yes", Flag(|options| options.cluster.yes = true)),
    hidden("--cluster-only-masters", Flag(|options| options.cluster.only_primaries = true)),
    hidden("--cluster-only-primaries", Flag(|options| options.cluster.only_primaries = true)),
    hidden("--cluster-only-replicas", Flag(|options| options.cluster.only_replicas = true)),
    hidden("--cluster-search-multiple-owners", Flag(|options| options.cluster.search_multiple_owners = true)),
    hidden("--cluster-master-id <id>", Name(|cluster, id| cluster.primary_id = Some(id))),
    hidden("--cluster-primaries-id <id>", Name(|cluster, id| cluster.primary_id = Some(id))),
    hidden(
        "--cluster-from <nodes>",
        Name(|cluster, nodes| {
            cluster.from = Some(cluster.from.take().map_or_else(String::new, |all| all + ",") + &nodes);
        }),
    ),
    hidden("--cluster-to <node>", Name(|cluster, id| cluster.to = Some(id))),
    hidden(
        "--cluster-from-user <user>",
        Text(|options, value| options.cluster.from_login.user = Some(value.to_vec())),
    ),
    hidden(
        "--cluster-from-pass <password>",
        Text(|options, value| options.cluster.from_login.password = Some(value.to_vec())),
    ),
    hidden("--cluster-from-askpass", Flag(|options| options.cluster.from_ask_password = true)),
    hidden("--cluster-weight <node=weight>", Action::Weights),
    hidden("--cluster-slots <n>", Integer(|options, number| options.cluster.slots = number)),
    hidden("--cluster-timeout <ms>", Integer(|options, number| options.cluster.limits.migrate_ms = number)),
    hidden(
        "--cluster-connect-timeout <ms>",
        Integer(|options, number| options.cluster.limits.connect = time_limit(number)),
    ),
    hidden(
        "--cluster-reply-timeout <ms>",
        Integer(|options, number| options.cluster.limits.reply = time_limit(number)),
    ),
    hidden(
        "--cluster-wait-timeout <ms>",
        Integer(|options, number| options.cluster.limits.wait = time_limit(number)),
    ),
    hidden(
        "--cluster-fix-owner <most-keys|highest-epoch|node id>",
        Name(|cluster, rule| cluster.fix_owner = Some(rule)),
    ),
    hidden(
        "--cluster-pipeline <n>",
        Integer(|options, number| options.cluster.keys.batch_keys = number.max(1)),
    ),
    hidden(
        "--cluster-threshold <percent>",
        Number(|options, number| options.cluster.threshold = Some(number as f32)),
    ),
    hidden("--cluster-no-failover", Flag(|options| options.cluster.no_failover = true)),
    hidden("--cluster-simulate", Flag(|options| options.cluster.simulate = true)),
    hidden("--cluster-if-needed", Flag(|options| options.cluster.if_needed = true)),
    hidden("--cluster-by <slots|keys|bytes|load>", Name(|cluster, cost| cluster.by = Some(cost))),
    hidden(
        "--cluster-save-dir <directory>",
        Text(|options, value| options.cluster.keys.save_directory = path(value)),
    ),
    hidden("--cluster-delete", Flag(|options| options.cluster.delete = true)),
    hidden("--cluster-replace", Flag(|options| options.cluster.keys.replaces = true)),
    hidden("--cluster-copy", Flag(|options| options.cluster.copy = true)),
    hidden("--cluster-replica", Flag(|options| options.cluster.as_replica = true)),
    hidden("--cluster-slave", Flag(|options| options.cluster.as_replica = true)),
    hidden("--cluster-use-empty-primaries", Flag(|options| options.cluster.use_empty_primaries = true)),
    hidden(
        "--cluster-fix-with-unreachable-primaries",
        Flag(|options| options.cluster.fix_with_unreachable_primaries = true),
    ),
    hidden("--cluster-use-empty-masters", Flag(|options| options.cluster.use_empty_primaries = true)),
    hidden(
        "--cluster-fix-with-unreachable-masters",
        Flag(|options| options.cluster.fix_with_unreachable_primaries = true),
    ),
    row("--verbose", "Say more.", Flag(|options| options.verbose = true)),
    row(
        "--no-auth-warning",
        "No warning about a password on the command line.",
        Flag(|options| options.no_auth_warning = true),
    ),
    row("--help", "This text.", Action::Help),
    row("--version", "The version.", Action::Version),
    hidden("-v", Action::Version),
];
