//! Damaged targets, and a real server of S3.

use super::{Target, call, files_in, stop, transfers};
use crate::support::conda::Package;
use crate::support::{Daemon, LATER, Port, Server, directory, wait_for};
use std::path::PathBuf;
use std::process::Command;

const RCLONE: Package = Package { name: "rclone", version: "1.73.3" };
const KEY: [&str; 2] = ["shoal-test", "a-secret-of-the-test"];

#[test]
fn a_damaged_part_is_named_before_anything_changes() {
    let (server, other, target) = (Server::shoal(""), Server::shoal(""), Target::directory());
    call(&server, "SET a 1");
    let follower = target.follow(&server.address());
    call(&server, "SET b 2");
    stop(follower);
    let restore = format!("restore TARGET {}", other.address());
    let newest_catalog = target.files("catalogs").pop();
    for path in target.files("snapshots").into_iter().chain(target.files("changes")).chain(newest_catalog) {
        let (bytes, name) = (std::fs::read(&path).unwrap(), path.display().to_string());
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        // Without its newest catalog, a target is whole.
        let is_catalog = name.contains("/catalogs/");
        for damaged in [Some(flipped), Some(bytes[..bytes.len() / 2].to_vec()), None]
            .into_iter()
            .take(if is_catalog { 2 } else { 3 })
        {
            damaged
                .map_or_else(|| std::fs::remove_file(&path), |bytes| std::fs::write(&path, bytes))
                .unwrap();
            target.refuse("backup verify TARGET", &name);
            target.refuse(&restore, &name);
            assert_eq!(call(&other, "DBSIZE"), "0");
        }
        std::fs::write(&path, bytes).unwrap();
    }
    target.run("backup verify TARGET");
    target.run(&restore);
    assert_eq!(call(&other, "MGET a b"), "1\n2");
    std::fs::remove_dir_all(target.path().join("catalogs")).unwrap();
    target.refuse(&format!("backup {} TARGET", server.address()), "no readable catalog");
}

#[test]
fn a_follower_fills_a_storage_location_again_that_was_emptied() {
    let (server, other, target) = (Server::shoal(""), Server::shoal(""), Target::directory());
    call(&server, "SET a 1");
    let follower = target.follow(&server.address());
    for folder in ["snapshots", "catalogs", "changes"] {
        // The follower can create a file meanwhile.
        std::fs::rename(target.path().join(folder), target.scratch.path().join(folder)).unwrap();
    }
    wait_for("the loss is noticed", LATER, || target.log().contains("has lost snapshots"));
    target.wait_for_present();
    stop(follower);
    target.run("backup verify TARGET");
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "GET a"), "1");
}

#[test]
fn another_valid_snapshot_counts_as_damage() {
    let (server, target) = (Server::shoal(""), Target::directory());
    for value in ["a", "b"] {
        call(&server, &format!("SET key {value}"));
        target.run(&format!("backup {} TARGET", server.address()));
    }
    let snapshots = target.files("snapshots");
    std::fs::copy(&snapshots[0], &snapshots[1]).unwrap();
    target.refuse("backup verify TARGET", snapshots[1].to_str().unwrap());
}

#[test]
fn a_destination_without_enough_memory_is_reported() {
    let (server, target) = (Server::shoal(""), Target::directory());
    call(&server, "DEBUG POPULATE 200 key 100000");
    target.run(&format!("backup {} TARGET", server.address()));
    let small = Server::shoal("maxmemory 19mb\nmaxmemory-policy allkeys-lru");
    let restore = format!("restore TARGET {}", small.address());
    target.refuse(&restore, "its maxmemory is 19.0 MiB");
    call(&small, "CONFIG SET maxmemory 24mb; DEBUG POPULATE 100 other 100000");
    target.refuse(&restore, "its maxmemory is 24.0 MiB");
    assert_eq!(call(&small, "DBSIZE"), "100");
}

/// `rclone serve s3` with one bucket.
struct S3 {
    root: PathBuf,
    port: Port,
    server: Option<Daemon>,
}

impl S3 {
    fn start() -> (Self, Target) {
        let (scratch, mut port) = (directory().unwrap(), Port::take());
        port.open_to_exclusive_use();
        let variables = vec![
            ("AWS_ACCESS_KEY_ID", KEY[0].to_owned()),
            ("AWS_SECRET_ACCESS_KEY", KEY[1].to_owned()),
            ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", port.number())),
        ];
        let mut s3 = Self { root: scratch.path().join("s3"), port, server: None };
        std::fs::create_dir_all(s3.root.join("bucket")).unwrap();
        s3.serve();
        (s3, Target { name: "s3://bucket/a/prefix".to_owned(), variables, scratch })
    }

    fn serve(&mut self) {
        let address = format!("127.0.0.1:{}", self.port.number());
        let mut command = Command::new(RCLONE.program().unwrap());
        command
            .args(["serve", "s3", "--config", "", "--addr", &address, "--auth-key", &KEY.join(",")])
            .arg(&self.root);
        let server =
            self.server.insert(Daemon::spawn(&mut command, &self.root.with_extension("log")).unwrap());
        server.wait_until("S3 answers", LATER, || std::net::TcpStream::connect(&address).is_ok()).unwrap();
    }

    fn batches(&self) -> usize {
        files_in(&self.root.join("bucket/a/prefix/changes")).len()
    }
}

#[test]
#[ignore = "needs rclone"]
fn transfers_are_restored_from_s3_after_an_outage() {
    let (mut s3, target) = S3::start();
    transfers::check(&target, &mut || {
        s3.server = None;
        wait_for("the follower reports the outage", LATER, || target.log().contains("Cannot write to s3://"));
        s3.serve();
    });
}

#[test]
#[ignore = "needs rclone"]
fn s3_takes_large_snapshots_and_more_objects_than_one_listing() {
    let ((s3, mut target), server, other) =
        (S3::start(), Server::shoal("rdbcompression no"), Server::shoal(""));
    let (address, backup) = (server.address(), format!("backup {} TARGET", server.address()));
    call(&server, "DEBUG POPULATE 20 key 1000000");
    let follower = target.follow(&format!("{address} --store-every 1ms"));
    for line in [&backup, &format!("{backup} --follow")] {
        target.refuse(line, "Another `shoal backup` writes");
    }
    let mut client = server.connect();
    wait_for("more than 1,000 objects", LATER * 4, || {
        client.text(&["INCR", "count"]) != "0" && s3.batches() > 1050
    });
    stop(follower);
    target.run("backup verify TARGET");
    let follower = target.follow(&address);
    wait_for("the batches are merged", LATER * 2, || s3.batches() < 100);
    stop(follower);
    target.run("backup verify TARGET");
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "DEBUG DIGEST"), call(&server, "DEBUG DIGEST"));
    target.run(&format!("{backup} --keep 0s"));
    assert!(s3.batches() < 50 && target.periods().len() == 1);

    target.variables[1].1 = "wrong".to_owned();
    for line in [
        backup.as_str(),
        &format!("{backup} --follow"),
        "backup list TARGET",
        &format!("restore TARGET {address}"),
    ] {
        target.refuse(line, "SignatureDoesNotMatch");
    }
}
