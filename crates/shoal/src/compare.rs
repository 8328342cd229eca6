//! The command line of `shoal compare`.

use crate::arguments::{check_address, database_in, flag, option, parse, refuse, tcp_address};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use serde_json::json;
use shoal_backup::servers::Servers;
use shoal_backup::{Outcome, count_text, time};
use shoal_copy::Topology;
use shoal_copy::compare::{self, CompareOptions, Difference, Finding, Summary};
use shoal_manager::operator::{Manner, Operator};
use shoal_protocol::quoting::quote;
use shoal_terminal::access::AccessOptions;
use shoal_terminal::frontend::attend;
use shoal_terminal::output::outlive_output;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

/// The exit codes, as those of `diff`.
const DIFFERENT: i32 = 1;
const TROUBLE: i32 = 2;

/// The name of each side in its argument, and in its options.
const SIDES: [(&str, &str); 2] = [("SOURCE", "source"), ("DESTINATION", "destination")];

const SIDE_HELP: &str = "Any node, Sentinel or server, as host:port or as a URL; or the file of a proxy";
const AFTER_HELP: &str = "These options are for both sides. --source-NAME and --destination-NAME give one of them to one side, such as
--source-user or --destination-tls. SHOAL_SOURCE_AUTH and SHOAL_DESTINATION_AUTH can hold the passwords.

Exit codes: 0 without differences, 1 with differences, 2 after an error.";

/// Runs `shoal compare`. Returns the exit code.
pub fn compare_main(arguments: Vec<OsString>) -> i32 {
    let (common, own, others) = AccessOptions::split_by_sides(arguments, SIDES.map(|(_, side)| side));
    let run = || {
        let matches = parse(command(), others)?;
        let [source, destination] = [0, 1].map(|side| topology(&matches, SIDES[side], (&common, &own[side])));
        let sides = [source?, destination?];
        outlive_output();
        attend(Manner::default(), |operator| Ok(compare_and_print(&matches, sides, operator)?))
            .map_err(|_| TROUBLE)
    };
    run().map_or_else(|code| code, |summary| if summary.different == 0 { 0 } else { DIFFERENT })
}

fn command() -> Command {
    let duration = |name| option(name, "TIME").value_parser(time::parse_duration);
    Command::new("shoal compare")
        .about("Compares the keys and functions of two servers, groups, clusters or pools, also under writes")
        .args(SIDES.map(|(name, _)| Arg::new(name).required(true).value_parser(check_side).help(SIDE_HELP)))
        .arg(
            option("match", "PATTERN")
                .action(ArgAction::Append)
                .help("Compares only the keys that match; can be repeated"),
        )
        .arg(
            option("database", "N")
                .value_parser(value_parser!(u64))
                .action(ArgAction::Append)
                .help("Compares only this database; can be repeated"),
        )
        .arg(
            duration("wait")
                .default_value("3s")
                .help("The time in which one side may catch up with the other"),
        )
        .arg(
            duration("expiry-tolerance")
                .default_value("0s")
                .help("Expiry times that are at most this far apart count as equal"),
        )
        .arg(
            option("limit", "N")
                .value_parser(value_parser!(usize))
                .default_value("100")
                .help("Names at most this many keys; 0 names all"),
        )
        .arg(flag("json").help("Answers in JSON"))
        .args(
            ["source-group", "destination-group"]
                .map(|name| option(name, "NAME").help("The group, if a Sentinel watches several")),
        )
        .args(
            ["source-pool", "destination-pool"]
                .map(|name| option(name, "NAME").help("The pool, if a file has several")),
        )
        .after_help(format!("{}\n\n{AFTER_HELP}", AccessOptions::HELP))
}

fn check_side(text: &str) -> Result<String, &'static str> {
    if Path::new(text).is_file() {
        return Ok(text.to_owned());
    }
    if database_in(text)?.is_some_and(|database| database > 0) {
        return Err("choose databases with --database, and not in the URL");
    }
    check_address(text).map_err(|_| "it is neither a file nor an address such as 127.0.0.1:6379")
}

/// An error is the exit code, and its message is already printed.
fn topology(
    matches: &ArgMatches,
    (argument, side): (&str, &str),
    (common, own): (&AccessOptions, &AccessOptions),
) -> Result<Topology, i32> {
    let text = matches.get_one::<String>(argument).map_or("", String::as_str);
    let [group, pool] = ["group", "pool"].map(|name| matches.get_one::<String>(&format!("{side}-{name}")));
    let (is_file, address) = (Path::new(text).is_file(), tcp_address(text));
    match (is_file, group, pool) {
        (true, Some(_), _) => {
            return Err(refuse(command(), &format!("{text} is a file, so it has no --{side}-group")));
        }
        (false, _, Some(_)) => {
            return Err(refuse(command(), &format!("--{side}-pool needs the file of a proxy")));
        }
        _ => {}
    }
    let url = (!is_file && address.is_none()).then_some(text);
    let (access, of_url) =
        own.for_side(common, url, &format!("SHOAL_{argument}_AUTH")).map_err(|_| TROUBLE)?;
    if is_file {
        let read = |_: &Operator| Ok(Topology::of_pool(Path::new(text), pool.map(String::as_str), &access)?);
        return attend(Manner::default(), read).map_err(|_| TROUBLE);
    }
    Ok(Topology::of_servers(Servers {
        address: address.unwrap_or(of_url),
        group: group.cloned(),
        access: Arc::new(access),
    }))
}

fn compare_and_print(matches: &ArgMatches, sides: [Topology; 2], operator: &Operator) -> Outcome<Summary> {
    let duration = |name| matches.get_one(name).copied().unwrap_or_default();
    let options = CompareOptions {
        patterns: matches.get_many("match").into_iter().flatten().cloned().collect(),
        databases: matches.get_many("database").into_iter().flatten().copied().collect(),
        wait: duration("wait"),
        expiry_tolerance: duration("expiry-tolerance"),
    };
    let limit = matches.get_one("limit").copied().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let (is_json, mut listed, mut counts) = (matches.get_flag("json"), Vec::new(), [0; 2]);
    let summary = compare::run(sides, &options, operator, &mut |finding| {
        // Keys that kept changing must not hide those that differ.
        let count = &mut counts[usize::from(finding.difference.is_some())];
        *count += 1;
        match (*count <= limit, is_json) {
            (true, true) => listed.push(finding_as_json(&finding)),
            (true, false) => operator.print(&finding_as_line(&finding)),
            (false, _) => {}
        }
    })?;
    let Summary { keys, libraries, different, unsettled } = summary;
    if is_json {
        let all = json!({"keys": keys, "libraries": libraries, "different": different, "unsettled": unsettled, "findings": listed});
        operator.print(&format!("{all:#}"));
        return Ok(summary);
    }
    if counts.iter().any(|count| *count > limit) {
        operator.print("… and more. --limit 0 names all.");
    }
    let compared = format!("Compared {} of the source", count_text(keys, "key"));
    let compared = if libraries > 0 { format!("{compared}, and the functions") } else { compared };
    let verdict =
        if different == 0 { "no difference".to_owned() } else { count_text(different, "difference") };
    operator.print(&format!("{compared}: {verdict}."));
    if unsettled > 0 {
        let keys = count_text(unsettled, "key");
        operator.print(&format!("{keys} kept changing on both sides, and could not be compared."));
    }
    Ok(summary)
}

/// The word for programs, and the words for people.
fn words_of(difference: Option<Difference>) -> (&'static str, &'static str) {
    match difference {
        Some(Difference::OnlyInSource) => ("only-in-source", "is only in the source"),
        Some(Difference::OnlyInDestination) => ("only-in-destination", "is only in the destination"),
        Some(Difference::Type) => ("type", "has another type"),
        Some(Difference::Value) => ("value", "has another value"),
        Some(Difference::Expiry) => ("expiry", "has another expiry time"),
        Some(Difference::ExpiryOfFields) => ("expiry-of-fields", "has fields with other expiry times"),
        Some(Difference::Groups) => ("groups", "has other groups, or another last ID"),
        Some(Difference::Code) => ("code", "is not the same on all primaries"),
        None => ("unsettled", "kept changing"),
    }
}

fn finding_as_line(Finding { database, name, difference }: &Finding) -> String {
    let (name, words) = (quote(name), words_of(*difference).1);
    match database {
        None => format!("The library {name} {words}."),
        Some(0) => format!("The key {name} {words}."),
        Some(database) => format!("The key {name} of database {database} {words}."),
    }
}

/// A name that is not UTF-8 also has its bytes, because its text is not exact.
fn finding_as_json(Finding { database, name, difference }: &Finding) -> serde_json::Value {
    let mut object = json!({"difference": words_of(*difference).0});
    object[if database.is_some() { "key" } else { "library" }] = String::from_utf8_lossy(name).into();
    database.iter().for_each(|database| object["database"] = (*database).into());
    if str::from_utf8(name).is_err() {
        object["hex"] = name.iter().map(|byte| format!("{byte:02x}")).collect::<String>().into();
    }
    object
}
