//! The cluster manager. Its commands check a cluster, make a plan and execute it.
//!
//! A command loads the cluster (`client`) and checks it (`check`). Then it makes a plan without changing anything (`plan`),
//! shows the plan, asks for confirmation and executes it. All commands have this order and differ only in the plan.

mod atomic_moves;
mod backup;
mod call;
pub(crate) mod change;
mod check;
mod client;
pub(crate) mod control;
mod costs;
mod create;
mod databases;
mod drain;
mod equipment;
mod failover;
mod fingerprint;
mod fix;
mod fix_ambiguous;
pub(crate) mod goal;
pub(crate) mod health;
mod hints;
mod import;
mod info;
mod joining;
mod layout;
mod links;
mod log;
mod membership;
mod moving;
mod names;
pub(crate) mod node;
mod plan;
mod progress;
mod rebalance;
mod report;
mod reshard;
mod restore;
mod restore_functions;
mod saved_keys;
mod secret;
mod serving;
mod timeouts;
pub(crate) mod trib;
mod value_types;

use crate::console::{self, err, out};
use crate::exit::{Step, fail};
use crate::options::{ManagerStyle, Options, insert_standard_input};
use crate::text::{leading_integer, lossy};
use client::Cluster;
use health::Health;
use info::KeyCounts;

/// How many arguments a command takes.
#[derive(Clone, Copy)]
enum Arity {
    Exactly(usize),
    AtLeast(usize),
}

/// A command of the manager.
struct Row {
    name: &'static str,
    summary: &'static str,
    arity: Arity,
    arguments: &'static str,
    /// The options of this command, without the prefix `--cluster-`.
    options: &'static [&'static str],
    body: Body,
}

/// The function of a command. It returns the exit code.
type Body = fn(&[Vec<u8>], &Options) -> Step<i32>;

const ANY_NODE: &str = "<host:port> or <host> <port> - separated by either colon or space";

/// All commands, in the order of the help text.
const COMMANDS: &[Row] = &[
    Row {
        name: "create",
        summary: "Forms a cluster from empty nodes.",
        arity: Arity::AtLeast(2),
        arguments: "host1:port1 ... hostN:portN",
        options: &["replicas <arg>"],
        body: create::run,
    },
    Row {
        name: "check",
        summary: "Checks that all nodes agree and that every slot has one owner. Changes nothing.",
        arity: Arity::AtLeast(1),
        arguments: ANY_NODE,
        options: &["search-multiple-owners"],
        body: run_check,
    },
    Row {
        name: "info",
        summary: "Shows the keys, slots and replicas of each master.",
        arity: Arity::AtLeast(1),
        arguments: ANY_NODE,
        options: &[],
        body: run_info,
    },
    Row {
        name: "fix",
        summary: "Closes open slots, and gives slots without an owner to a master.",
        arity: Arity::AtLeast(1),
        arguments: ANY_NODE,
        options: &[
            "search-multiple-owners",
            "fix-with-unreachable-masters",
            "fix-owner most-keys|highest-epoch|<node id>",
        ],
        body: fix::run,
    },
    Row {
        name: "reshard",
        summary: "Moves a number of slots to one master. Asks for what the options do not say.",
        arity: Arity::AtLeast(1),
        arguments: ANY_NODE,
        options: &[
            "from <arg>",
            "to <arg>",
            "slots <arg>",
            "yes",
            "timeout <arg>",
            "pipeline <arg>",
            "replace",
        ],
        body: reshard::run,
    },
    Row {
        name: "rebalance",
        summary: "Gives each master its share of the slots, and spreads crowded masters. New masters need --cluster-use-empty-masters.",
        arity: Arity::AtLeast(1),
        arguments: ANY_NODE,
        options: &[
            "weight <node1=w1...nodeN=wN>",
            "use-empty-masters",
            "timeout <arg>",
            "simulate",
            "pipeline <arg>",
            "threshold <arg>",
            "replace",
            "by slots|keys|bytes|load",
            "no-failover",
        ],
        body: rebalance::run,
    },
    Row {
        name: "add-node",
        summary: "Adds an empty node as a master without slots, or with --cluster-slave as a replica.",
        arity: Arity::Exactly(2),
        arguments: "new_host:new_port existing_host:existing_port",
        options: &["slave", "master-id <arg>"],
        body: membership::add_node,
    },
    Row {
        name: "del-node",
        summary: "Removes a node that has no slots. `drain` moves them away.",
        arity: Arity::Exactly(2),
        arguments: "host:port node_id",
        options: &[],
        body: membership::del_node,
    },
    Row {
        name: "replicate",
        summary: "Makes a node without slots the replica of a master.",
        arity: Arity::Exactly(3),
        arguments: "host:port node_id master_id",
        options: &[],
        body: membership::replicate,
    },
    Row {
        name: "drain",
        summary: "Moves all slots of a master to the other masters. --cluster-delete then removes the node.",
        arity: Arity::Exactly(2),
        arguments: "host:port node_id",
        options: &["delete", "simulate", "yes", "timeout <arg>", "pipeline <arg>"],
        body: drain::run,
    },
    Row {
        name: "plan",
        summary: "Shows the steps of a command with their costs and risks. Changes nothing.",
        arity: Arity::AtLeast(2),
        arguments: "create|reshard|rebalance|drain|add-node|del-node|replicate|fix|restore|import and its arguments",
        options: &[],
        body: plan::run,
    },
    Row {
        name: "goal",
        summary: "Shows or changes the goal of a cluster whose nodes have cluster-join.",
        arity: Arity::Exactly(1),
        arguments: "host:port",
        options: &[
            "shards <arg>",
            "replicas <arg>",
            "leave <node1,...,nodeN>",
            "keep <node1,...,nodeN>",
            "pause",
            "resume",
            "wait",
        ],
        body: run_goal,
    },
    Row {
        name: "call",
        summary: "Runs a command on all nodes.",
        arity: Arity::AtLeast(2),
        arguments: "host:port command arg arg .. arg",
        options: &["only-masters", "only-replicas"],
        body: run_call,
    },
    Row {
        name: "set-timeout",
        summary: "Sets cluster-node-timeout on all nodes.",
        arity: Arity::Exactly(2),
        arguments: "host:port milliseconds",
        options: &[],
        body: membership::set_timeout,
    },
    Row {
        name: "import",
        summary: "Moves the keys of a single server into the cluster. With --cluster-copy, the server keeps them.",
        arity: Arity::Exactly(1),
        arguments: "host:port",
        options: &["from <arg>", "from-user <arg>", "from-pass <arg>", "from-askpass", "copy", "replace"],
        body: import::run,
    },
    Row {
        name: "backup",
        summary: "Writes a snapshot of each master into a directory.",
        arity: Arity::Exactly(2),
        arguments: "host:port backup_directory",
        options: &[],
        body: backup::run,
    },
    Row {
        name: "restore",
        summary: "Loads a backup. --cluster-replace overwrites existing keys, and --cluster-if-needed keeps them.",
        arity: Arity::Exactly(2),
        arguments: "host:port backup_directory",
        options: &["replace"],
        body: restore::run,
    },
    Row {
        name: "help",
        summary: "Lists all commands, or explains the named one.",
        arity: Arity::AtLeast(0),
        arguments: "[command]",
        options: &[],
        body: run_help,
    },
];

/// The column in which the help shows arguments.
const HELP_COLUMN: usize = 17;

/// Carries out the command of the options. Returns the exit code.
pub(crate) fn run(options: &Options) -> Step<i32> {
    let name = options.cluster.command.clone().unwrap_or_default();
    let mut arguments = options.cluster.arguments.clone();
    insert_standard_input(&options.standard_input, &mut arguments)?;
    let Some(row) = COMMANDS.iter().find(|row| row.name.as_bytes() == name) else {
        fail!("Unknown --cluster subcommand");
    };
    let fits = match row.arity {
        Arity::Exactly(count) => arguments.len() == count,
        Arity::AtLeast(count) => arguments.len() >= count,
    };
    if !fits {
        fail!("[ERR] Wrong number of arguments for specified --cluster sub command");
    }
    let body = || (row.body)(&arguments, options);
    let result = if wants_json(options) { report::as_json(row.name, body) } else { body() };
    console::flush();
    result
}

/// Asks for confirmation. `--cluster-yes` skips the question.
fn confirm(question: &str, options: &Options) -> bool {
    options.cluster.yes || confirm_in_any_case(question, options)
}

/// Asks for confirmation, even with `--cluster-yes`. With JSON output no question is asked, and `--cluster-yes` is the
/// answer.
fn confirm_in_any_case(question: &str, options: &Options) -> bool {
    if wants_json(options) {
        if !options.cluster.yes {
            err!("{question} --json asks no questions: say --cluster-yes, too.");
        }
        return options.cluster.yes;
    }
    out!("{question} (type 'yes' to accept): ");
    console::flush();
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).is_ok() && answer.trim().eq_ignore_ascii_case("yes")
}

/// Loads the cluster of the node named by `host:port`, or by host and port in two words.
fn load(arguments: &[Vec<u8>], options: &Options) -> Step<Cluster> {
    let address = match arguments {
        [address] => node::parse_address(&lossy(address)).map(|(host, port, _)| (host, port)),
        [host, port, ..] => Some((lossy(host).into_owned(), leading_integer(port))),
        [] => None,
    };
    match address {
        Some((host, port)) if !host.is_empty() && port != 0 => Cluster::load(&host, port, options),
        _ => fail!(
            "[ERR] Invalid arguments: you need to pass either a valid address (ie. 120.0.0.1:7000) or space \
             separated IP and port (ie. 120.0.0.1 7000)"
        ),
    }
}

fn wants_json(options: &Options) -> bool {
    options.format.is_json()
}

fn run_check(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let mut cluster = load(arguments, options)?;
    let keys = KeyCounts::collect(&mut cluster)?;
    let multiple_owners = options.cluster.search_multiple_owners;
    let findings = if wants_json(options) {
        check::check_quietly(&mut cluster, multiple_owners)?
    } else {
        if options.cluster.style == ManagerStyle::Cli {
            keys.print(&cluster);
        }
        check::check(&mut cluster, multiple_owners)?
    };
    let health = Health::new(&findings.layout, &cluster.unreachable);
    let is_well = findings.is_clean() && !health.has_error();
    if wants_json(options) {
        let mut report = findings.to_json(&cluster.nodes());
        report["keys"] = keys.to_json(&cluster)["keys"].clone();
        report["ok"] = is_well.into();
        health.add_json(&mut report);
        out!("{report}\n");
    } else {
        health.print();
    }
    Ok(i32::from(!is_well))
}

fn run_info(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let mut cluster = load(arguments, options)?;
    let keys = KeyCounts::collect(&mut cluster)?;
    if wants_json(options) {
        out!("{}\n", keys.to_json(&cluster));
    } else {
        keys.print(&cluster);
    }
    Ok(0)
}

fn run_call(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let mut cluster = load(&arguments[..1], options)?;
    call::run(&mut cluster, &arguments[1..], options)
}

fn run_goal(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let change = goal::GoalChange { replicas: options.cluster.replicas, ..options.cluster.goal.clone() };
    goal::run(&lossy(&arguments[0]), &change, options)
}

fn run_help(arguments: &[Vec<u8>], _options: &Options) -> Step<i32> {
    out!("{}", help_text(b"help", arguments));
    Ok(0)
}

/// Returns the help of one command. `help` and `plan` mean the command in their first argument. For `help` alone and for an
/// unknown command, the text lists all commands.
pub(crate) fn help_text(command: &[u8], arguments: &[Vec<u8>]) -> String {
    let find = |name: &[u8]| COMMANDS.iter().find(|row| row.name.as_bytes() == name && row.name != "help");
    let inner = arguments.first().filter(|_| matches!(command, b"help" | b"plan"));
    let rows: Vec<&Row> = find(command).into_iter().chain(inner.and_then(|name| find(name))).collect();
    let list = |row: &Row| {
        let options = row.options.iter().map(|option| format!("{:HELP_COLUMN$}--cluster-{option}\n", ""));
        format!(
            "{:HELP_COLUMN$}{}\n{}",
            format!("  {}", row.name),
            row.arguments,
            options.collect::<String>()
        )
    };
    let mut text: String = if rows.is_empty() {
        let all: String = COMMANDS.iter().map(list).collect();
        format!("Cluster Manager Commands:\n{all}\n")
    } else {
        rows.into_iter()
            .map(|row| format!("--cluster {}: {}\n\n{}\n", row.name, row.summary, list(row)))
            .collect()
    };
    text.push_str(
        "The host and port of any working node name the cluster.\n\
         In the place of a node id, give the id, at least 6 characters of it, or host:port.\n\
         Every command prints one JSON object with --json, and asks nothing then.\n\
         --cluster-if-needed: create, add-node and del-node continue after an interruption, and succeed if nothing is left to do.\n\
         --cluster-connect-timeout <ms>: for a connection to a node (default 5000).\n\
         --cluster-reply-timeout <ms>: for a node's answer to a command (default 30000).\n\
         --cluster-wait-timeout <ms>: for what nodes do among themselves, as joining (default 120000).\n\
         --cluster-save-dir <directory>: where keys are saved before they are replaced (default: here).\n\
         \nCluster Manager Options:\n  --cluster-yes  Answer every question with yes\n\n",
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_every_command() {
        let help = help_text(b"help", &[]);
        for row in COMMANDS {
            assert!(help.contains(&format!("\n  {} ", row.name)) || row.name == "help", "{}", row.name);
        }
        assert!(help.contains(
            "\n  create         host1:port1 ... hostN:portN\n                 --cluster-replicas <arg>\n"
        ));
    }

    #[test]
    fn each_command_has_its_own_help() {
        for row in COMMANDS.iter().filter(|row| row.name != "help") {
            let help = help_text(row.name.as_bytes(), &[b"127.0.0.1:1".to_vec()]);
            assert!(help.starts_with(&format!("--cluster {}: {}\n", row.name, row.summary)), "{help}");
            assert_eq!(COMMANDS.iter().filter(|other| help.contains(other.summary)).count(), 1, "{help}");
            assert_eq!(help_text(b"help", &[row.name.into()]), help);
        }
        assert!(help_text(b"plan", &[b"drain".to_vec()]).contains("--cluster-delete\n"));
        assert_eq!(help_text(b"nosuch", &[]), help_text(b"help", &[]));
    }
}
