//! Search definitions in backups, copies and comparisons.

use crate::support::driver::text;
use crate::support::lines::{Forwarded, call};
use crate::support::{Daemon, LATER, SHOAL, Server, directory};
use serde_json::Value as Json;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

const SOURCE_LINES: &str = "repl-diskless-sync-delay 0";
const BOOKS: &str = "FT.CREATE books SKIPINITIALSCAN SCHEMA title TEXT; FT.ALIASADD shelf books; \
                     FT.SYNUPDATE books 1 sea ocean; FT.DICTADD names nemo; HSET book title sea";
const QUERY: &str = "FT.SEARCH shelf ocean NOCONTENT";

#[test]
fn a_restore_brings_back_a_dropped_index_and_respects_another() {
    let (source, nodes, scratch) =
        (Server::shoal(SOURCE_LINES), Forwarded::start(3, 0, ""), directory().unwrap());
    let target = scratch.path().join("backup").display().to_string();
    let restore = |options: &str| run(&format!("restore {target} {}{options}", nodes.address()));
    let compare = || run(&format!("compare {} {}", source.address(), nodes.address()));
    call(&source, BOOKS);
    run(&format!("backup {} {target}", source.address())).unwrap();
    nodes.call("FT.CREATE books SCHEMA year NUMERIC");
    assert!(restore("").unwrap_err().contains("another search index books"));
    restore(" --keep-existing").unwrap();
    assert!(compare().unwrap_err().contains("has another definition"));
    restore(" --replace").unwrap();
    compare().unwrap();
    assert!(nodes.call("FT.DROPINDEX books DD").contains("SKIPINITIALSCAN"));
    nodes.call("FT.DROPINDEX books");
    restore(" --keep-existing").unwrap();
    assert_eq!(nodes.call(QUERY), "1\nbook");
}

#[test]
fn a_replay_follows_flushes_and_swaps() {
    let (source, other, scratch) = (Server::shoal(SOURCE_LINES), Server::shoal(""), directory().unwrap());
    let target = scratch.path().join("backup").display().to_string();
    call(&source, "FT.CREATE old SCHEMA year NUMERIC");
    let line = format!("backup {} {target} --follow", source.address());
    let _follower = Daemon::spawn(&mut command(&line), &scratch.path().join("log")).unwrap();
    wait_for_present(&target);
    call(&source, &format!("FLUSHDB; {BOOKS}; SWAPDB 0 2"));
    wait_for_present(&target);
    run(&format!("restore {target} {}", other.address())).unwrap();
    assert_eq!(call(&other, "SELECT 2; FT._LIST"), "books");
    assert_eq!(call(&other, &format!("SELECT 2; {QUERY}")), "1\nbook");
}

#[test]
fn a_copy_follows_the_definitions() {
    for option in ["", " --scan"] {
        let (source, nodes, scratch) =
            (Server::shoal(SOURCE_LINES), Forwarded::start(2, 0, ""), directory().unwrap());
        let all_have = |word: &str| {
            nodes.cluster.nodes.iter().all(|node| call(node, "FT._SHARD RECORDS").contains(word))
        };
        call(&source, "FT.CREATE old SCHEMA year NUMERIC");
        let _copy = follow(&format!("{} {}{option}", source.address(), nodes.address()), scratch.path());
        assert!(all_have("year"));
        call(&source, &format!("FLUSHALL; {BOOKS}; FT.ALTER books SCHEMA ADD genre TAG"));
        wait("the new field arrives", || all_have("genre"));
        run(&format!("copy switch {}", nodes.address())).unwrap();
        assert_eq!(
            ["FT._LIST", "FT.DICTDUMP names", QUERY].map(|line| nodes.call(line)),
            ["books", "nemo", "1\nbook"]
        );
    }
}

/// Starts `shoal copy --follow`, and waits until it has all keys.
pub(super) fn follow(arguments: &str, scratch: &Path) -> Daemon {
    let (line, log) =
        (format!("copy {arguments} --follow --spool {}", scratch.display()), scratch.join("log"));
    let copy = Daemon::spawn(&mut command(&line), &log).unwrap();
    wait("the copy is whole", || std::fs::read_to_string(&log).unwrap().contains("has all keys"));
    copy
}

fn command(line: &str) -> Command {
    let mut command = Command::new(SHOAL);
    command.args(line.split(' '));
    command
}

/// Returns the output, as an error if the exit code is not 0.
pub(super) fn run(line: &str) -> Result<String, String> {
    let output = command(line).output().unwrap();
    if output.status.success() { Ok(text(&output)) } else { Err(text(&output)) }
}

#[track_caller]
fn wait(what: &str, is_true: impl FnMut() -> bool) {
    assert!(shoal_client::wait_for(what, LATER, is_true).is_ok(), "{what}");
}

fn wait_for_present(target: &str) {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    wait("the backup has the present", || {
        let listed = run(&format!("backup list {target} --json")).unwrap_or_default();
        let list: Json = serde_json::from_str(&listed).unwrap_or_default();
        list["periods"].as_array().into_iter().flatten().any(|period| period["to_ms"].as_u64() > Some(now_ms))
    });
}
