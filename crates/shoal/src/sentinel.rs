//! The command line of `shoal sentinel`.

use crate::server::startup::{load, server_main};
use shoal_sentinel_shell::check;
use std::ffi::OsString;
use std::io::Write as _;

const HELP: &str = "\
Usage: shoal sentinel FILE [--DIRECTIVE VALUE ...]
       shoal sentinel --check FILE

Watches primaries, and promotes a replica when one fails. FILE is a sentinel.conf of Redis or Valkey.
The Sentinel saves its state there, so it must be writable. The shortest file has one line:

       sentinel monitor NAME IP PORT QUORUM

Options:
  --check            explain what would prevent a failover, change nothing, and exit with 1 on a problem
  --DIRECTIVE VALUE  override a directive of the file, for example --port 26380
  -v, --version      print the version
  -h, --help         print this help

`shoal up --sentinel` starts a whole group on this machine.
";

/// Runs a Sentinel, or checks its configuration file with `--check`. Returns the exit code.
pub fn sentinel_main(program: &str, mut arguments: Vec<OsString>) -> i32 {
    match arguments.first().and_then(|argument| argument.to_str()) {
        Some("-h" | "--help") => {
            let _ = std::io::stdout().write_all(HELP.as_bytes());
            return 0;
        }
        Some("-v" | "--version") => return server_main(program, arguments),
        _ => {}
    }
    // The name of the program also selects the mode. `shoal sentinel` needs the option.
    arguments.push("--sentinel".into());
    if let Some(index) = arguments.iter().position(|argument| argument == "--check") {
        arguments.remove(index);
        return load(program, arguments).map_or_else(|code| code, |config| check::run(&config));
    }
    server_main(program, arguments)
}
