//! The client, the benchmark and the command line of the cluster manager.
//!
//! | module | concern |
//! |---|---|
//! | `options` | the command line: one table, from which parsing and `--help` derive |
//! | `session` | connect, AUTH, SELECT, HELLO, redirections, printing |
//! | `encoding` | input with a byte order mark, or in UTF-16 |
//! | `format` | replies as text |
//! | `repl` | the prompt: history, completion, hints, help |
//! | `sentinel` | the primary of a group, from its Sentinels |
//! | `modes` | what the client does instead of running commands, one file per mode |
//! | `cluster` | the command line of `shoal-manager` |
//! | `benchmark` | the load generator |
//!
//! The options and the output are those of `redis-cli` and `redis-benchmark` 7.0, which scripts parse.

mod benchmark;
mod cluster;
mod connection;
mod encoding;
mod format;
mod modes;
mod options;
mod repl;
mod sentinel;
mod session;
mod text;

use crate::options::Options;
use crate::session::{Complaints, Session};
use shoal_terminal::exit::{Exit, OrFail, Outcome};
use shoal_terminal::output::{self, out};
use std::ffi::OsString;

/// The version of `redis-cli` whose options and output this client follows.
const REDIS_CLI_VERSION: &str = "7.2.4";

/// Runs the client, as `redis-cli` and `shoal cli`. `args` are the arguments after the program's name.
/// Returns the exit code. The first interrupt signal may end the process directly, as in `redis-cli`.
pub fn cli_main(args: Vec<OsString>) -> i32 {
    match run(&text::argument_bytes(args)) {
        Ok(code) | Err(Exit(code)) => code,
    }
}

/// Runs the cluster manager of Redis 3 and 4, as `redis-trib.rb` and `shoal trib`.
/// `args` are the arguments after the program's name. Returns the exit code.
pub fn trib_main(args: Vec<OsString>) -> i32 {
    match cluster::trib::run(&text::argument_bytes(args)) {
        Ok(code) | Err(Exit(code)) => {
            output::flush();
            code
        }
    }
}

/// Runs the load generator, as `redis-benchmark` and `shoal benchmark`.
/// `args` are the arguments after the program's name. Returns the exit code.
pub fn benchmark_main(args: Vec<OsString>) -> i32 {
    match benchmark::run(&text::argument_bytes(args)) {
        Ok(()) => 0,
        Err(Exit(code)) => code,
    }
}

fn version() -> String {
    format!("{REDIS_CLI_VERSION} (shoal {})", env!("CARGO_PKG_VERSION"))
}

fn run(arguments: &[Vec<u8>]) -> Outcome<i32> {
    let (mut options, command) = options::parse(arguments)?;
    if options.ask_password {
        shoal_terminal::access::ask(&mut options.server.login)?;
    }
    if options.cluster_command.is_some() {
        return cluster::run(&options);
    }
    if let Some(mode) = options.mode() {
        return modes::run(mode, options).map(|()| 0);
    }
    if options.eval.is_some() {
        return evaluate(options, command);
    }
    if command.is_empty() {
        return repl::run(Session::new(options));
    }
    run_command(options, command)
}

fn run_command(options: Options, mut words: Vec<Vec<u8>>) -> Outcome<i32> {
    if options.quoted_input {
        let unquoted: Option<Vec<_>> = words.iter().map(|word| options::unquote(word)).collect();
        let Some(unquoted) = unquoted else {
            out!("Invalid quoted string\n");
            return Ok(1);
        };
        words = unquoted;
    }
    options::insert_standard_input(&options.standard_input, &mut words)?;
    let repeat = options.repeat;
    let mut session = Session::new(options);
    // Ignore a failure here. It is printed when the command is sent, and commands such as `help` need no
    // server.
    let _ = session.connect(Complaints::Keep);
    Ok(i32::from(session.issue(&words, repeat)?.is_err()))
}

/// Runs the script file of `--eval`. A comma separates its keys from its other arguments.
fn evaluate(options: Options, mut arguments: Vec<Vec<u8>>) -> Outcome<i32> {
    let Some(path) = options.eval.clone() else { return Ok(1) };
    let repeat = options.repeat;
    let mut session = Session::new(options);
    if session.connect(Complaints::Print).is_err() {
        return Ok(1);
    }
    let script = std::fs::read(&path).or_fail(format_args!("Can't open file '{}'", path.display()))?;
    let comma = arguments.iter().position(|argument| argument == b",");
    let keys = comma.unwrap_or(arguments.len());
    if let Some(comma) = comma {
        arguments.remove(comma);
    }
    let mut words =
        [vec![b"EVAL".to_vec(), encoding::plain_text(script), keys.to_string().into_bytes()], arguments]
            .concat();
    options::insert_standard_input(&session.options.standard_input, &mut words)?;
    Ok(i32::from(session.issue(&words, repeat)?.is_err()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_and_version_need_no_server() {
        assert_eq!(cli_main(vec!["--version".into()]), 0);
        assert_eq!(cli_main(vec!["--help".into()]), 0);
        assert_eq!(cli_main(vec!["--nosuch".into()]), 1);
    }
}
