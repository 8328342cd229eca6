//! The command line of `shoal copy`.

use crate::arguments::{flag, option, parse};
use crate::sides::{Logins, Side, choice, choice_arguments, with_login_hint};
use clap::{ArgMatches, Command, value_parser};
use shoal_copy::Topology;
use shoal_copy::live::{self, CopyOptions, SwitchOptions};
use shoal_manager::operator::{Manner, Operator};
use shoal_source::Outcome;
use shoal_terminal::frontend::attend;
use shoal_terminal::output::outlive_output;
use std::ffi::OsString;
use std::path::PathBuf;

const SOURCE_HELP: &str =
    "Any node, Sentinel or server, as host:port, local port or URL; or the file of a proxy";
const DESTINATION_HELP: &str =
    "Any node, Sentinel or server of the destination, as host:port, local port or URL";

/// Runs `shoal copy`. Returns the exit code.
pub fn copy_main(arguments: Vec<OsString>) -> i32 {
    let (logins, others) = Logins::split(arguments);
    let run = || {
        let all = parse(command(), others)?;
        let (name, matches) = all.subcommand().unwrap_or(("", &all));
        let source = name.is_empty().then(|| logins.topology(command, matches, Side::Source)).transpose()?;
        let destination = logins.topology(command, matches, Side::Destination)?;
        outlive_output();
        attend(Manner::default(), |operator| {
            Ok(carry_out(name, matches, source, destination, operator).map_err(with_login_hint)?)
        })
        .map_err(|exit| exit.0)
    };
    run().err().unwrap_or(0)
}

fn command() -> Command {
    let directory = |name| option(name, "DIR").value_parser(value_parser!(PathBuf));
    let order = |name, about| {
        Command::new(name)
            .about(about)
            .args(Side::Destination.arguments(DESTINATION_HELP))
            .after_help(Logins::help())
    };
    let switch =
        order("switch", "Lets the running copy close its source, and open its destination with all writes")
            .arg(flag("reverse").help("Copies the later writes back, so that a second switch can return"))
            .arg(
                flag("writers-stopped")
                    .conflicts_with("reverse")
                    .help("Leaves the source open, because you have stopped its writers"),
            )
            .arg(
                flag("force")
                    .help("Also switches if only some keys are copied, or despite a loss that it has named"),
            );
    let open = order("open", "Opens a standby whose source is lost")
        .arg(flag("force").help("Also opens an incomplete copy, or one whose source still works"));
    Command::new("shoal copy")
        .about("Copies a server, group, cluster or pool into Shoal, also under writes")
        .args(Side::Source.arguments(SOURCE_HELP))
        .args(Side::Destination.arguments(DESTINATION_HELP))
        .arg(flag("follow").help("Keeps copying the changes, until a switch or an opening"))
        .args(choice_arguments("Copies"))
        .arg(flag("scan").help("Reads with SCAN and keyspace events, instead of PSYNC"))
        .arg(
            directory("save-to")
                .help("Saves the data of a former source there, before it becomes the destination"),
        )
        .arg(
            flag("continue-after-loss")
                .help("Sets the destination's data aside if the source has lost them, instead of ending"),
        )
        .arg(directory("spool").help("The directory for snapshots, and for changes that wait"))
        .arg(flag("dry-run").help("Shows the plan, and changes nothing"))
        .subcommands([switch, open, order("reset", "Lets the next copy replace the data of a destination")])
        .args_conflicts_with_subcommands(true)
        .subcommand_negates_reqs(true)
        .disable_help_subcommand(true)
        .after_help(Logins::help())
}

fn carry_out(
    name: &str,
    matches: &ArgMatches,
    source: Option<Topology>,
    destination: Topology,
    operator: &Operator,
) -> Outcome {
    match (source, name) {
        (Some(source), _) => {
            let options = CopyOptions {
                choice: choice(matches),
                follows: matches.get_flag("follow"),
                scans: matches.get_flag("scan"),
                continues_after_loss: matches.get_flag("continue-after-loss"),
                is_dry_run: matches.get_flag("dry-run"),
                spool: matches.get_one("spool").cloned(),
                save_to: matches.get_one("save-to").cloned(),
            };
            live::run([source, destination], &options, operator)
        }
        (None, "switch") => {
            let options = SwitchOptions {
                reverses: matches.get_flag("reverse"),
                has_stopped_writers: matches.get_flag("writers-stopped"),
                is_forced: matches.get_flag("force"),
            };
            live::switch(destination, options, operator)
        }
        (None, "open") => live::open(destination, matches.get_flag("force"), operator),
        (None, _) => live::reset(destination, operator),
    }
}
