//! `shoal backup` and `shoal restore`.

mod destinations;
mod faults_of_sources_and_targets;
mod histories;
mod losses;
mod modules;
mod recoveries;
mod sources;
mod targets;
mod transfers;

use crate::support::data::{change_collections, describe_collections, fill_collections};
use crate::support::lines::call;
use crate::support::{Daemon, LATER, Port, SHOAL, Server, directory, process, wait_for};
use serde_json::Value as Json;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

/// A target, with the variables that it needs.
struct Target {
    name: String,
    variables: Vec<(&'static str, String)>,
    scratch: TempDir,
}

impl Target {
    fn directory() -> Self {
        let scratch = directory().unwrap();
        Self { name: scratch.path().join("backup").display().to_string(), variables: Vec::new(), scratch }
    }

    fn path(&self) -> &Path {
        Path::new(&self.name)
    }

    /// The word `TARGET` in the line means the target.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(SHOAL);
        command.args(line.split(' ').map(|word| if word == "TARGET" { &self.name } else { word }));
        command.envs(self.variables.iter().cloned());
        command
    }

    /// Returns the output, as an error if the exit code is not 0.
    fn try_run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().unwrap();
        let text = crate::support::driver::text(&output);
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.try_run(line).unwrap_or_else(|text| panic!("{line}: {text}\n{}", self.log()))
    }

    #[track_caller]
    fn refuse(&self, line: &str, reason: &str) {
        let text = self.try_run(line).expect_err(line);
        assert!(text.contains(reason), "{line}: {text}");
    }

    /// Starts a follower, and waits until the target can restore the present.
    fn follow(&self, arguments: &str) -> Daemon {
        let command = &mut self.command(&format!("backup {arguments} TARGET --follow"));
        let follower = Daemon::spawn(command, &self.scratch.path().join("log")).unwrap();
        self.wait_for_present();
        follower
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.scratch.path().join("log")).unwrap_or_default()
    }

    fn list(&self) -> Json {
        serde_json::from_str(&self.try_run("backup list TARGET --json").unwrap_or_default())
            .unwrap_or_default()
    }

    fn periods(&self) -> Vec<(u64, u64)> {
        let ends = |period: &Json| (period["from_ms"].as_u64().unwrap(), period["to_ms"].as_u64().unwrap());
        self.list()["periods"].as_array().into_iter().flatten().map(ends).collect()
    }

    /// Returns a time that has all earlier writes, and no later ones.
    fn wait_for_present(&self) -> u64 {
        let time_ms = now_ms();
        let is_stored =
            || self.periods().last().map(|period| period.1).filter(|newest_ms| *newest_ms > time_ms);
        shoal_client::wait_for("the backup has the present", LATER, is_stored)
            .unwrap_or_else(|_| panic!("{}", self.log()))
    }

    fn files(&self, folder: &str) -> Vec<PathBuf> {
        files_in(&self.path().join(folder))
    }
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = folder.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| !path.ends_with(".partial"));
    paths.sort();
    paths
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

#[track_caller]
fn stop(mut follower: Daemon) {
    process::signal(follower.id(), "TERM").unwrap();
    assert!(follower.wait_for_end().unwrap().success(), "{}", follower.log_end());
}

const LIBRARY: &str =
    "FUNCTION LOAD REPLACE #!lua~name=lib\nredis.register_function('f',function()~return~7~end)";

#[test]
fn a_server_is_restored_to_the_moment_before_a_mistake() {
    let (server, target) = (Server::shoal(""), Target::directory());
    let address = server.address();
    fill_collections(&mut server.connect());
    call(
        &server,
        "MSET user:1 a user:2 b other c; SELECT 3; MSET swapped 1 moved 2; SELECT 4; SET flushed 1; SELECT 9; SET far 1",
    );
    let follower = target.follow(&address);
    change_collections(&mut server.connect());
    call(
        &server,
        &format!(
            "{LIBRARY}; APPEND user:1 z; SET brief 1 EX 1000; SWAPDB 3 5; SELECT 5; MOVE moved 6; SELECT 4; FLUSHDB"
        ),
    );
    let (collections, digest) = (describe_collections(&mut server.connect()), call(&server, "DEBUG DIGEST"));
    target.wait_for_present();
    call(&server, "FLUSHALL; SET user:2 new; FUNCTION FLUSH");
    stop(follower);

    let flushes = &target.list()["flushes"];
    assert_eq!([&flushes[0]["command"], &flushes[1]["command"]], ["FLUSHDB", "FLUSHALL"]);
    let restore = format!("restore TARGET {address} --at {}", flushes[1]["at"].as_str().unwrap());
    target.refuse(&restore, "Existing keys are in the way: 1.");
    target.refuse(&restore, "This time is after a FLUSHDB.");
    assert!(target.run(&format!("{restore} --replace --dry-run")).contains("1 of them exist"));
    assert_eq!(call(&server, "DBSIZE"), "1");
    target.run(&format!("{restore} --match user:* --keep-existing"));
    assert_eq!(
        [call(&server, "MGET user:1 user:2 other"), call(&server, "FUNCTION LIST")],
        ["az\nnew\n", ""]
    );
    target.run(&format!("{restore} --replace"));
    assert_eq!(describe_collections(&mut server.connect()), collections);
    assert_eq!([call(&server, "DEBUG DIGEST"), call(&server, "FCALL f 0")], [digest, "7".to_owned()]);

    let other = Server::shoal("");
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!([call(&other, "KEYS *"), call(&other, "FUNCTION LIST")], ["user:2", ""]);
    target.refuse(&format!("restore TARGET {address} --at 2020-01-01T00:00:00Z"), "Nearest to it: ");
}

#[test]
fn the_last_write_before_a_shutdown_is_restored() {
    let (mut server, other, target) = (Server::shoal("save \"\""), Server::shoal(""), Target::directory());
    let follower = target.follow(&server.address());
    server.connect().send_raw(b"SET last 1\r\nSHUTDOWN NOSAVE\r\n");
    server.wait_for_end();
    stop(follower);
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "GET last"), "1");
}

#[test]
fn a_snapshot_is_an_ordinary_file() {
    let (server, target) = (Server::shoal(""), Target::directory());
    call(&server, "SET a 1");
    target.run(&format!("backup {} TARGET", server.address()));
    let mut other = crate::support::Setup::shoal().prepare();
    std::fs::copy(&target.files("snapshots")[0], other.path("dump.rdb")).unwrap();
    other.start();
    assert_eq!(call(&other, "GET a; DEL a"), "1");
    target.run(&format!("restore {} {}", target.files("snapshots")[0].display(), other.address()));
    assert_eq!(call(&other, "GET a"), "1");
}

#[test]
fn a_backup_is_not_a_replica_and_has_metrics() {
    let (server, target, port) =
        (Server::shoal("min-replicas-max-lag 100"), Target::directory(), Port::take());
    let _follower = target.follow(&format!("{} --metrics-port {}", server.address(), port.number()));
    assert_eq!(call(&server, "SET a 1; WAIT 1 700"), "0");
    let field = |name| server.info("replication", name).unwrap();
    assert_eq!([field("connected_slaves"), field("connected_backups")], ["0", "1"]);
    assert!(call(&server, "CONFIG SET min-replicas-to-write 1; SET a 2").starts_with("NOREPLICAS"));
    assert!(call(&server, "FAILOVER").contains("requires connected replicas"));
    target.refuse(&format!("backup {} TARGET", server.address()), "Another `shoal backup` writes");
    wait_for("the metric has the stored time", LATER, || {
        let (mut socket, mut page) =
            (std::net::TcpStream::connect(("127.0.0.1", port.number())).unwrap(), String::new());
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        socket.read_to_string(&mut page).unwrap();
        let gauge =
            |name: &str| page.lines().find_map(|line| line.strip_prefix(name)?.parse::<f64>().ok()).unwrap();
        gauge("shoal_backup_newest_timestamp_seconds ") > 0.0 && gauge("shoal_backup_age_seconds ") < 10.0
    });
}

#[test]
fn a_lost_stream_leaves_a_gap_and_old_times_are_removed() {
    let (server, target) =
        (Server::shoal("backup-backlog-size 0\nrepl-backlog-size 16kb"), Target::directory());
    let address = server.address();
    call(&server, "SET a 1");
    drop(target.follow(&address));
    let first_ms = target.periods()[0].0;
    (0..30).for_each(|_| drop(call(&server, &format!("SET a {}", "x".repeat(10_000)))));
    let lost_ms = now_ms();
    wait_for("the gap is not a short one", LATER, || now_ms() > lost_ms + 1200);
    stop(target.follow(&address));
    assert_eq!(target.list()["gaps"].as_array().unwrap().len(), 1);
    target
        .refuse(&format!("restore TARGET {address} --at {}", target.periods()[0].1 + 1000), "cannot restore");
    target.run(&format!("restore TARGET {address} --at {first_ms} --replace"));
    assert_eq!(call(&server, "GET a"), "1");

    let (old_snapshot, old_batch) = (target.files("snapshots").remove(1), target.files("changes").remove(0));
    let follower = target.follow(&format!("{address} --snapshot-every 1s --keep 1s"));
    wait_for("the old parts are removed", LATER, || !old_snapshot.exists() && !old_batch.exists());
    stop(follower);
    assert!(matches!(target.periods()[..], [(from_ms, _)] if from_ms > lost_ms));
    target.run("backup verify TARGET");
}
