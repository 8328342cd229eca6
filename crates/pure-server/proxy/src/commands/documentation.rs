//! The table of commands in `docs/proxy-commands.md`.

use super::full::{route_of_survey, route_to_only_server};
use super::{Route, predixy, twemproxy};
use shoal_protocol::CommandId as Id;
use shoal_protocol::command::{COMMANDS, Command};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/proxy-commands.md");
const BEGIN: &str = "<!-- begin of the table -->\n";
const END: &str = "<!-- end of the table -->\n";

/// What a pool does with a command, as text.
fn shown(route: Option<Route>) -> &'static str {
    match route {
        None => "–",
        Some(Route::Here) => "the proxy",
        Some(Route::Any) => "any server",
        Some(Route::Key(_) | Route::Keys) => "the server of the key",
        Some(Route::Split(_)) => "the servers of the keys",
        Some(Route::All(_)) => "all servers",
        Some(Route::Scan) => "one server after the other",
        Some(Route::Own) => "own connection",
        Some(Route::Waiting) => "the server of the key, own connection",
        Some(Route::Subscription | Route::Channels) => "the server of the channels",
        Some(Route::Tracking) => "own connections",
        Some(Route::Tunnel) => "own connection",
    }
}

/// The rows of the table. Commands with the same behaviour share one.
fn table() -> String {
    let old = [predixy::rules(&[]), twemproxy::rules()];
    let mut rows: Vec<([&str; 4], Vec<String>)> = Vec::new();
    let is_shown = |command: &&Command| command.subcommand_count == 0 || command.id == Id::Command;
    for command in COMMANDS.iter().filter(is_shown) {
        // The old programs look only at the first word, but accept few second ones.
        let first = command.parent.unwrap_or(command.id);
        let is_old = match command.parent {
            Some(Id::Command) => false,
            Some(Id::Script) => command.id == Id::ScriptLoad,
            Some(Id::Config) => matches!(command.id, Id::ConfigGet | Id::ConfigSet | Id::ConfigResetstat),
            _ => true,
        };
        let of_old = old.each_ref().map(|rules| {
            let rule = if is_old { rules.rules[first as usize].as_ref() } else { None };
            shown(rule.map(|rule| rule.route))
        });
        let usual = Route::of(command).or(route_of_survey(command));
        let cells = [shown(usual), shown(route_to_only_server(command).or(usual)), of_old[0], of_old[1]];
        let name = command.name.replace('|', " ").to_uppercase();
        match rows.iter_mut().find(|(other, _)| *other == cells) {
            Some((_, names)) => names.push(name),
            None => rows.push((cells, vec![name])),
        }
    }
    let mut text = String::from(
        "| commands | `proxy.toml` | with one server | `predixy.conf` | `nutcracker.yml` |\n|---|---|---|---|---|\n",
    );
    rows.sort_by_key(|(cells, names)| (cells[0] == "–", std::cmp::Reverse(names.len())));
    for (cells, mut names) in rows {
        names.sort_unstable();
        text.push_str(&format!("| `{}` | {} |\n", names.join("`, `"), cells.join(" | ")));
    }
    text
}

#[test]
fn the_page_has_the_table() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (_, after) = rest.split_once(END).unwrap();
    let expected = format!("{before}{BEGIN}{}{END}{after}", table());
    if std::env::var_os("SHOAL_UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, expected).unwrap();
    } else {
        assert!(
            page == expected,
            "docs/proxy-commands.md is not what the rules say: run with SHOAL_UPDATE_DOCS=1"
        );
    }
}
