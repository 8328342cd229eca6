//! The command line of predixy: a file, and lines that replace those of the file.

use super::options::{Invocation, Options};
use shoal_proxy::config::Override;
use shoal_proxy::server::PREDIXY_VERSION;
use std::ffi::OsString;
use std::path::PathBuf;

const KEYS: [&str; 4] = ["Name", "Bind", "WorkerThreads", "LocalDC"];

fn usage(program: &str) -> String {
    format!(
        "Usage: {program} <conf-file> [options]
  options:
    -h,--help               show this help text and exit
    -v,--version            show version info and exit
    --Name=name             the name that INFO shows
    --Bind=addr             listen on this address, such as 127.0.0.1:7617 or /tmp/predixy
    --WorkerThreads=num     the number of threads
    --LocalDC=dc            the data center of this proxy
"
    )
}

/// Reads the command line. The error is the text for the user.
pub fn parse(program: &str, arguments: Vec<OsString>) -> Result<Invocation, String> {
    let mut words = arguments.into_iter().map(|word| word.to_string_lossy().into_owned());
    let file = match words.next().as_deref() {
        None => return Err(usage(program)),
        Some("-h" | "--help") => return Ok(Invocation::Answer(usage(program))),
        Some("-v" | "--version") => {
            let version = env!("CARGO_PKG_VERSION");
            return Ok(Invocation::Answer(format!(
                "predixy {program}-{PREDIXY_VERSION} (Shoal {version})\n"
            )));
        }
        Some(file) => PathBuf::from(file),
    };
    let mut overrides = Vec::new();
    for word in words {
        let option = word.strip_prefix("--").and_then(|option| option.split_once('='));
        let known = option.filter(|(key, _)| KEYS.iter().any(|known| known.eq_ignore_ascii_case(key)));
        let (key, value) =
            known.ok_or_else(|| format!("{program}: invalid argument \"{word}\"\n\n{}", usage(program)))?;
        overrides.push(Override { key: key.to_owned(), value: value.to_owned() });
    }
    Ok(Invocation::Run(Options { config: Some(file), overrides, statistics: None, ..Options::default() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Invocation, String> {
        parse("predixy", line.split_whitespace().map(OsString::from).collect())
    }

    #[test]
    fn options_of_predixy() {
        let Ok(Invocation::Run(options)) = read("a.conf --name=one --WorkerThreads=2") else { panic!() };
        let line = |key: &str, value: &str| Override { key: key.to_owned(), value: value.to_owned() };
        assert_eq!(options.config, Some("a.conf".into()));
        assert_eq!(options.overrides, [line("name", "one"), line("WorkerThreads", "2")]);
        assert!(read("a.conf --Foo=1").unwrap_err().contains("invalid argument \"--Foo=1\""));
        assert!(read("").unwrap_err().starts_with("Usage: predixy <conf-file>"));
        let Ok(Invocation::Answer(version)) = read("-v") else { panic!() };
        assert!(version.starts_with("predixy predixy-1.0.5"));
    }
}
