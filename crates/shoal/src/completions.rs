//! `shoal completions SHELL`. The options come from the help texts, because the programs have different
//! parsers.

use std::collections::BTreeSet;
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

/// A program of the binary.
pub(crate) struct Program {
    name: &'static str,
    summary: &'static str,
    options: BTreeSet<String>,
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
    /// Reads the help of a program from another process of this binary.
    pub(crate) fn ask(name: &'static str, summary: &'static str) -> io::Result<Self> {
        let output = Command::new(std::env::current_exe()?).arg0("shoal").args([name, "--help"]).output()?;
        let options = options(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
        Ok(Self { name, summary, options })
    }

    fn words(&self) -> String {
        Vec::from_iter(self.options.iter().map(String::as_str)).join(" ")
    }
}

fn options(help: &str) -> BTreeSet<String> {
    let lines = help.lines().map(str::trim_start).filter(|line| line.starts_with('-'));
    // `-h, --help   this help`: the explanation begins after two spaces.
    let words = lines.flat_map(|line| line.split("  ").next().unwrap_or_default().split([' ', ',', '=']));
    let is_part = |part: char| part.is_ascii_alphanumeric() || "-_".contains(part);
    let is_option = |word: &&str| word.starts_with('-') && !word.ends_with('-') && word.chars().all(is_part);
    words.filter(is_option).map(str::to_owned).collect()
}

fn names(programs: &[Program]) -> String {
    Vec::from_iter(programs.iter().map(|program| program.name)).join(" ")
}

/// The cases that put the options of a program into the variable `choices`.
fn cases(programs: &[Program]) -> String {
    let mut text = String::new();
    for program in programs {
        let _ = writeln!(text, "\t{}) choices='{}' ;;", program.name, program.words());
    }
    text
}

fn bash(programs: &[Program]) -> String {
    let names = names(programs);
    let cases = cases(programs);
    format!(
        r#"_shoal() {{
	local choices='' word=${{COMP_WORDS[COMP_CWORD]}}
	case ${{COMP_WORDS[1]}} in
{cases}	esac
	[[ $word == -* ]] || choices=''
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
local choices
if (( CURRENT == 2 )); then
	compadd {names}
	return
fi
case $words[2] in
{cases}esac
compadd -- ${{=choices}}
_files
"
    )
}

fn fish(programs: &[Program]) -> String {
    let mut text = String::new();
    for Program { name, summary, options } in programs {
        let summary = summary.replace('\'', "\\'");
        let _ = writeln!(text, "complete -c shoal -f -n __fish_use_subcommand -a {name} -d '{summary}'");
        for option in options {
            let kind = match option.len() {
                _ if option.starts_with("--") => "-l",
                2 => "-s",
                _ => "-o",
            };
            let option = option.trim_start_matches('-');
            let _ =
                writeln!(text, "complete -c shoal -n '__fish_seen_subcommand_from {name}' {kind} {option}");
        }
    }
    text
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
