//! The second check of a history, by Porcupine. The Go program is in the directory `porcupine` of this crate.

use crate::Outcome;
use shoal_harness::{process, workspace};
use shoal_linearizability::{Action, Operation};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const PROGRAM: &str = "porcupine";
/// The time limit for the build, and for the check of all keys.
const LIMIT: Duration = Duration::from_secs(900);

/// Builds the checker in the directory of a run. The first build downloads a module, which is impossible in the hub.
///
/// # Errors
/// Go is missing, or the build fails.
pub fn build(directory: &Path) -> Outcome<()> {
    let mut go = Command::new("go");
    go.args(["build", "-buildvcs=false", "-mod=readonly", "-o"]).arg(directory.join(PROGRAM)).arg(".");
    let finished = process::caught(go.current_dir(workspace::root().join("testing/chaos/porcupine")), LIMIT)?;
    if finished.success { Ok(()) } else { Err(format!("cannot build the checker:\n{}", finished.output)) }
}

/// Checks the operations on each key with the program that [`build`] has made. Returns its summary.
///
/// # Errors
/// A history is not linearizable, or the checker has no result within its time limit.
pub fn check(directory: &Path, registers: &[(String, Vec<Operation>)]) -> Outcome<String> {
    let lines =
        registers.iter().flat_map(|(key, history)| history.iter().map(|operation| line(key, operation)));
    let file = directory.join("history.txt");
    std::fs::write(&file, lines.collect::<String>())
        .map_err(|error| format!("{}: {error}", file.display()))?;
    let finished = process::caught(Command::new(directory.join(PROGRAM)).arg(file), LIMIT)?;
    let text = finished.output.trim().to_owned();
    if finished.success { Ok(text) } else { Err(text) }
}

fn line(key: &str, operation: &Operation) -> String {
    let (verb, value) = match operation.action {
        Action::Write(value) => ("write", value),
        Action::Read(value) => ("read", value.unwrap_or(0)),
    };
    format!("{key} {verb} {value} {} {}\n", operation.begin, operation.end.map_or(-1, i128::from))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Action::{Read, Write};

    #[test]
    #[ignore = "needs Go"]
    fn porcupine_accepts_only_linearizable_histories() {
        let directory = tempfile::tempdir().unwrap();
        build(directory.path()).unwrap();
        let verdict = |history: &[(u64, Option<u64>, Action)]| {
            let history = history.iter().map(|&(begin, end, action)| Operation { begin, end, action });
            let (Ok(text) | Err(text)) = check(directory.path(), &[("key".to_owned(), history.collect())]);
            text.split(',').next().unwrap().to_owned()
        };
        let (confirmed, unknown) = ((0, Some(1), Write(1)), (0, None, Write(1)));
        let (missing, found) = ((4, Some(5), Read(None)), |at| (at, Some(at + 1), Read(Some(1))));
        assert_eq!(verdict(&[confirmed, found(2)]), "linearizable");
        assert_eq!(verdict(&[unknown, missing]), "linearizable");
        assert_eq!(verdict(&[unknown, missing, found(6)]), "linearizable");
        assert_eq!(verdict(&[confirmed, missing]), "not linearizable");
        assert_eq!(verdict(&[unknown, found(2), missing]), "not linearizable");
        assert_eq!(verdict(&[found(2)]), "not linearizable");
        assert_eq!(verdict(&[]), "the history is empty");
    }
}
