//! `shoal completions SHELL`. The options come from the help texts, because the programs have different
//! parsers.

use shoal_terminal::access::AccessOptions;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

pub(crate) const USAGE: &str = "Usage: shoal completions bash|zsh|fish

Prints the completions for a shell. Save them in its directory, and start a new shell:
  shoal completions bash > ~/.local/share/bash-completion/completions/shoal
  shoal completions zsh > \"${fpath[1]}/_shoal\"
  shoal completions fish > ~/.config/fish/completions/shoal.fish
";

type Options = BTreeSet<String>;

/// A program of the binary.
pub(crate) struct Program {
    name: &'static str,
    summary: &'static str,
    options: Options,
    subcommands: BTreeMap<String, Options>,
}

/// The function that writes the completions for a shell.
pub(crate) fn writer_for(shell: &str) -> Option<fn(&[Program]) -> String> {
    match shell {
        "bash" => Some(bash),
        "zsh" => Some(zsh),
        "fish" => Some(fish),
        _ => None,
    }
}

impl Program {
    /// Reads the help of a program and of its subcommands from other processes of this binary.
    pub(crate) fn ask(name: &'static str, summary: &'static str) -> io::Result<Self> {
        let help = help_of(&[name])?;
        let mut subcommands = BTreeMap::new();
        for subcommand in subcommands_in(&help) {
            subcommands.insert(subcommand.to_owned(), options(&help_of(&[name, subcommand])?));
        }
        Ok(Self { name, summary, options: options(&help), subcommands })
    }
}

fn help_of(words: &[&str]) -> io::Result<String> {
    let output = Command::new(std::env::current_exe()?).arg0("shoal").args(words).arg("--help").output()?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// The first words of the lines in the section `Commands:`.
fn subcommands_in(help: &str) -> Vec<&str> {
    let section =
        help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = section.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty() && name.chars().all(is_part) && *name != "help").collect()
}

/// The options of a help, with the forms for one side if it names them, as in `--source-NAME`.
fn options(help: &str) -> Options {
    let mut all = listed_options(help);
    for prefix in help.split_whitespace().filter_map(|word| word.strip_prefix("--")?.strip_suffix("-NAME")) {
        let common = listed_options(AccessOptions::HELP);
        all.extend(
            common.iter().filter_map(|option| Some(format!("--{prefix}-{}", option.strip_prefix("--")?))),
        );
    }
    all
}

fn listed_options(help: &str) -> Options {
    let lines = help.lines().map(str::trim_start);
    let lists = lines.filter(|line| line.starts_with('-')).map(|line| {
        // `-h, --help   this help`: the explanation begins after two spaces.
        // That of TLS lists further options.
        if line.starts_with("--tls ") { line } else { line.split("  ").next().unwrap_or_default() }
    });
    let is_option = |word: &&str| word.starts_with('-') && !word.ends_with('-') && word.chars().all(is_part);
    lists.flat_map(|list| list.split([' ', ',', '='])).filter(is_option).map(str::to_owned).collect()
}

fn is_part(part: char) -> bool {
    part.is_ascii_alphanumeric() || "-_".contains(part)
}

fn joined<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(words.into_iter().map(String::as_str)).join(" ")
}

fn names(programs: &[Program]) -> String {
    Vec::from_iter(programs.iter().map(|program| program.name)).join(" ")
}

/// The cases for the first two arguments, with a space between them. They put the options into the variable
/// `choices`, and the subcommands into `verbs`.
fn cases(programs: &[Program]) -> String {
    let mut text = String::new();
    for Program { name, options, subcommands, .. } in programs {
        for (subcommand, options) in subcommands {
            let _ = writeln!(
                text,
                "\t'{name} {subcommand}') choices='{}' verbs={subcommand} ;;",
                joined(options)
            );
        }
        let commands = joined(subcommands.keys());
        let _ = writeln!(text, "\t'{name} '*) choices='{}' verbs='{commands}' ;;", joined(options));
    }
    text
}

fn bash(programs: &[Program]) -> String {
    let names = names(programs);
    let cases = cases(programs);
    format!(
        r#"_shoal() {{
	local choices='' verbs='' word=${{COMP_WORDS[COMP_CWORD]}}
	case "${{COMP_WORDS[1]}} ${{COMP_WORDS[2]-}}" in
{cases}	esac
	[[ $word == -* ]] || choices=''
	[[ $COMP_CWORD == 2 && $word != -* ]] && choices=$verbs
	[[ $COMP_CWORD == 1 ]] && choices='{names}'
	COMPREPLY=($(compgen -W "$choices" -- "$word"))
}}
complete -o default -F _shoal shoal
"#
    )
}

fn zsh(programs: &[Program]) -> String {
    let names = names(programs);
    let cases = cases(programs);
    format!(
        "#compdef shoal
local choices verbs
if (( CURRENT == 2 )); then
	compadd {names}
	return
fi
case \"$words[2] $words[3]\" in
{cases}esac
(( CURRENT == 3 )) && compadd -- ${{=verbs}}
compadd -- ${{=choices}}
_files
"
    )
}

fn fish(programs: &[Program]) -> String {
    let mut text = String::new();
    for Program { name, summary, options, subcommands } in programs {
        let summary = summary.replace('\'', "\\'");
        let _ = writeln!(text, "complete -c shoal -f -n __fish_use_subcommand -a {name} -d '{summary}'");
        let mut condition = format!("__fish_seen_subcommand_from {name}");
        for (subcommand, options) in subcommands {
            add_fish_options(
                &mut text,
                &format!("{condition}; and __fish_seen_subcommand_from {subcommand}"),
                options,
            );
        }
        if !subcommands.is_empty() {
            let words = joined(subcommands.keys());
            condition = format!("{condition}; and not __fish_seen_subcommand_from {words}");
            let _ = writeln!(text, "complete -c shoal -n '{condition}' -a '{words}'");
        }
        add_fish_options(&mut text, &condition, options);
    }
    text
}

fn add_fish_options(text: &mut String, condition: &str, options: &Options) {
    for option in options {
        let kind = match option.len() {
            _ if option.starts_with("--") => "-l",
            2 => "-s",
            _ => "-o",
        };
        let _ =
            writeln!(text, "complete -c shoal -n '{condition}' {kind} {}", option.trim_start_matches('-'));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_found() {
        let help = "Usage: x [-v]\n  -h <hostname>      Host - of -x\n      --json  JSON\n  -c, --conf-file=S      : set\n -2  RESP2\n -- rest\n";
        assert_eq!(Vec::from_iter(options(help)), ["--conf-file", "--json", "-2", "-c", "-h"]);
    }
}
