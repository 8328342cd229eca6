//! Mistakes around a running backup. The simulation of `shoal-backup` has those of clocks and stores.

use super::{Target, call, stop};
use crate::support::{Kind, LATER, Server, Setup, wait_for};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

#[test]
fn the_last_state_before_an_empty_restart_stays_and_is_offered() {
    let (mut server, target) = (Server::shoal("save \"\""), Target::directory());
    let follower = target.follow(&format!("{} --keep 0s", server.address()));
    call(&server, "DEBUG POPULATE 20; SET a 1");
    let counted_ms = super::now_ms() + 1500;
    wait_for("the backup has counted the keys", LATER, || target.wait_for_present() > counted_ms);
    server.kill();
    _ = std::fs::remove_file(server.path("dump.rdb"));
    server.start();
    wait_for("the loss is reported", LATER, || target.log().contains("went from 21 to 0 keys"));
    stop(follower);
    let (loss, restore) = (&target.list()["flushes"][0], format!("restore TARGET {}", server.address()));
    assert_eq!(loss["command"], "LOSS");
    target.refuse(&restore, &format!("use --at {}.", loss["at"].as_str().unwrap()));
    target.run(&format!("{restore} --at {}", loss["at_ms"]));
    assert_eq!(call(&server, "GET a"), "1");
}

#[test]
fn lost_changes_are_read_again() {
    let (server, other, target) = (Server::shoal(""), Server::shoal(""), Target::directory());
    let follower = target.follow(&server.address());
    wait_for("there are several batches", LATER, || {
        call(&server, "INCR a") != "0" && target.files("changes").len() > 3
    });
    stop(follower);
    std::fs::remove_file(&target.files("changes")[2]).unwrap();
    target.refuse("backup list TARGET", "changes/000000000002 is missing");
    stop(target.follow(&server.address()));
    assert_eq!((target.periods().len(), target.files("snapshots").len()), (1, 1));
    target.run("backup verify TARGET");
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "GET a"), call(&server, "GET a"));
}

#[test]
fn the_snapshot_before_a_lost_one_takes_its_place() {
    let (server, other, target) = (Server::shoal(""), Server::shoal(""), Target::directory());
    let follower = target.follow(&format!("{} --snapshot-every 1s", server.address()));
    wait_for("the snapshot was replaced three times", LATER, || {
        call(&server, "INCR a") != "0" && target.files("snapshots").len() > 3
    });
    target.wait_for_present();
    stop(follower);
    let snapshots = target.files("snapshots");
    for (index, snapshot) in snapshots.iter().enumerate().skip(1).rev() {
        if index % 2 == 1 { std::fs::write(snapshot, "damaged") } else { std::fs::remove_file(snapshot) }
            .unwrap();
        target.run(&format!("restore TARGET {} --replace", other.address()));
        assert_eq!(call(&other, "GETDEL a"), call(&server, "GET a"));
    }
    target.refuse("backup verify TARGET", "is missing");
}

#[test]
fn a_renamed_command_is_reported_at_once_and_can_be_replayed() {
    let (server, target) = (Server::shoal("rename-command DEL del-7f3a"), Target::directory());
    let follower = target.follow(&server.address());
    call(&server, "MSET a 1 b 2; del-7f3a a");
    target.wait_for_present();
    stop(follower);
    let (other, advice) = (Server::shoal(""), "--rename-command OLD DEL-7F3A");
    assert!(target.log().contains(advice) && target.run("backup list TARGET").contains(advice));
    target.refuse("backup verify TARGET", advice);
    target.refuse(&format!("restore TARGET {}", other.address()), "--rename-command");
    target.run(&format!("restore TARGET {} --rename-command DEL del-7f3a", other.address()));
    assert_eq!(call(&other, "KEYS *"), "b");
}

#[test]
fn a_paused_and_a_busy_server_are_saved() {
    let (server, other, target) = (Server::shoal(""), Server::shoal(""), Target::directory());
    call(&server, "SET a 1; CLIENT PAUSE 600000 WRITE");
    let mut sleeper = server.connect();
    sleeper.send(&["DEBUG", "SLEEP", "3"]);
    target.run(&format!("backup {} TARGET", server.address()));
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "GET a"), "1");
}

#[test]
fn the_data_before_a_wrong_replicaof_stay() {
    let (server, unrelated, target) =
        (Server::shoal(""), Server::shoal("repl-diskless-sync-delay 0"), Target::directory());
    call(&server, "SET own 1");
    call(&unrelated, "MSET foreign 1 more 2");
    let backup = format!("backup {} TARGET --keep 0s", server.address());
    target.run(&backup);
    call(&server, &format!("REPLICAOF 127.0.0.1 {}", unrelated.port()));
    assert!(target.run(&backup).contains("has backups of other servers"));
    target.run(&backup);
    let other = Server::shoal("");
    target.run(&format!("restore TARGET {} --at {}", other.address(), target.periods()[0].0));
    assert_eq!(call(&other, "KEYS *"), "own");
}

#[test]
fn the_named_replica_stays_the_same_source_when_it_replaces_its_dead_primary() {
    let (mut primary, target) = (Server::shoal("repl-diskless-sync-delay 0"), Target::directory());
    let replica = Server::shoal(&format!("replicaof 127.0.0.1 {}", primary.port()));
    call(&primary, "SET a 1");
    wait_for("the replica has the key", LATER, || call(&replica, "EXISTS a") == "1");
    let follower = target.follow(&replica.address());
    target.wait_for_present();
    primary.kill();
    let surveys = || replica.info("stats", "total_connections_received").unwrap().parse::<u64>().unwrap();
    let (mut own, first) = (0, surveys());
    wait_for("the backup has asked the replica", LATER, || {
        own += 1;
        surveys() > first + own + 2
    });
    call(&replica, "REPLICAOF NO ONE; SET a 2");
    target.wait_for_present();
    stop(follower);
    assert!(
        !target.log().contains("other servers") && !target.log().contains("another cluster"),
        "{}",
        target.log()
    );
}

#[test]
fn a_restore_names_a_long_pause_and_too_few_databases() {
    let (server, small, target) = (Server::shoal(""), Server::shoal("databases 1"), Target::directory());
    call(&server, "SELECT 3; SET a 1");
    target.run(&format!("backup {} TARGET", server.address()));
    target.refuse(&format!("restore TARGET {}", small.address()), "Raise its databases.");
    call(&server, "FLUSHALL; CLIENT PAUSE 3600000 WRITE");
    target.refuse(&format!("restore TARGET {}", server.address()), "Send CLIENT UNPAUSE.");
    call(&server, "CLIENT UNPAUSE");
}

#[test]
fn a_deletion_and_a_pattern_without_keys_are_named() {
    let (server, target) = (Server::shoal(""), Target::directory());
    call(&server, "SET user:1 a");
    let backup = format!("backup {} TARGET --keep 0s", server.address());
    target.run(&backup);
    assert!(target.run(&backup).contains("Deleted the times before"));
    let text =
        target.run(&format!("restore TARGET {} --replace --match user:* --match usr:*", server.address()));
    assert!(text.contains("matches the pattern usr:*") && !text.contains("pattern user:*"), "{text}");
}

#[test]
fn a_backup_needs_no_reader_of_its_output() {
    let (server, target) = (Server::shoal(""), Target::directory());
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert!(
        target
            .command(&format!("backup {} TARGET", server.address()))
            .stdout(writer)
            .status()
            .unwrap()
            .success()
    );
    target.run("backup verify TARGET");
}

#[test]
fn a_follower_ends_when_its_directory_gets_another_history() {
    let (server, real, target) = (Server::shoal(""), Target::directory(), Target::directory());
    for _ in 0..3 {
        real.run(&format!("backup {} TARGET", server.address()));
    }
    let (empty, link) = (target.scratch.path().join("empty"), target.scratch.path().join("link"));
    std::fs::create_dir(&empty).unwrap();
    std::os::unix::fs::symlink(&empty, target.path()).unwrap();
    let mut follower = target.follow(&format!("{} --keep 4s", server.address()));
    let before = (real.files("catalogs"), real.files("snapshots"));
    std::os::unix::fs::symlink(real.path(), &link).unwrap();
    std::fs::rename(&link, target.path()).unwrap();
    wait_for("the follower gives up", LATER, || target.log().contains("Another `shoal backup`"));
    assert_eq!(follower.wait_for_end().unwrap().code(), Some(1));
    assert_eq!((real.files("catalogs"), real.files("snapshots")), before);
}

#[test]
fn a_follower_ends_at_a_refused_password_only_on_request() {
    let (server, target) = (Server::shoal("user saver on >old +@all"), Target::directory());
    let login = format!("{} --user saver -a old", server.address());
    let patient_target = Target::directory();
    let patient = patient_target.follow(&login);
    let mut follower = target.follow(&format!("{login} --exit-on-refusal"));
    call(&server, "ACL SETUSER saver resetpass >new");
    wait_for("the follower gives up", LATER * 2, || target.log().contains("The backup ends"));
    assert_eq!(follower.wait_for_end().unwrap().code(), Some(1));

    assert!(patient_target.log().contains("WRONGPASS"), "{}", patient_target.log());
    call(&server, "ACL SETUSER saver resetpass >old");
    patient_target.wait_for_present();
    stop(patient);
}

#[test]
fn a_replica_without_its_primary_is_named() {
    let mut primary = Server::shoal("");
    let replica = Server::shoal(&format!("replicaof 127.0.0.1 {}", primary.port()));
    primary.kill();
    replica.wait_for_info("replication", "master_link_status", "down");
    Target::directory().refuse(&format!("backup {} TARGET", replica.address()), "run BGSAVE there");
}

#[test]
fn a_backup_of_the_first_format_is_continued() {
    let (server, target) = (Server::shoal(""), Target::directory());
    let stored = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/format-13/backup");
    assert!(
        std::process::Command::new("cp").arg("-r").arg(stored).arg(target.path()).status().unwrap().success()
    );
    let (before, address) = (target.list()["flushes"][0]["at_ms"].clone(), server.address());
    call(&server, "SET new 1");
    target.run(&format!("backup {address} TARGET"));
    target.run("backup verify TARGET");
    call(&server, "FLUSHALL");
    target.run(&format!("restore TARGET {address}"));
    target.run(&format!("restore TARGET {address} --at {before} --occurrence 1"));
    assert_eq!(call(&server, "MGET new a"), "1\n10");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn redis_does_not_wait_for_a_backup_and_its_vector_sets_are_restored() {
    let (mut server, target) =
        (Setup::new(Kind::Redis8).conf("shutdown-timeout 3600").start(), Target::directory());
    call(&server, "VADD vectors VALUES 2 1 2 a");
    let follower = target.follow(&server.address());
    server.connect().send_raw(b"SET last 1\r\nSHUTDOWN NOSAVE\r\n");
    server.wait_for_end();
    stop(follower);
    target.run("backup verify TARGET");
    let other = Server::shoal("");
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "VSIM vectors VALUES 2 1 1"), "a");
    assert_eq!(call(&other, "GET last"), "1");
}

#[test]
fn the_commands_of_an_append_only_file_are_not_dropped_silently() {
    let server = Server::shoal("appendonly yes\nappendfsync always");
    let target = Target::directory();
    call(&server, "SET a 1");
    let files = super::files_in(&server.path("appendonlydir"));
    let [base, commands] = [0, 1].map(|index| std::fs::read(&files[index]).unwrap());
    let restore = format!("restore TARGET {}", server.address());
    std::fs::write(target.path(), &base).unwrap();
    assert!(target.run(&restore).contains("lacks the writes since the last rewrite"));
    std::fs::write(target.path(), [base, commands].concat()).unwrap();
    target.refuse(&restore, "with commands after its snapshot");
}

#[test]
#[ignore = "needs root"]
fn a_storage_location_keeps_its_owner_after_a_backup_as_root() {
    use std::os::unix::fs::{MetadataExt as _, chown};
    const OWNER: u32 = 65_534;
    let server = Server::shoal("");
    let target = Target::directory();
    std::fs::create_dir_all(target.path().join("catalogs")).unwrap();
    chown(target.path().join("catalogs"), Some(OWNER), None).unwrap();
    target.run(&format!("backup {} TARGET", server.address()));
    for folder in ["catalogs", "changes", "snapshots"] {
        for path in target.files(folder).into_iter().chain([target.path().join(folder)]) {
            assert_eq!(path.metadata().unwrap().uid(), OWNER, "{path:?}");
        }
    }
}

#[test]
fn a_backup_that_stores_rarely_has_its_first_time_at_once() {
    let server = Server::shoal("");
    let target = Target::directory();
    let _follower = target.follow(&format!("{} --store-every 1h", server.address()));
    wait_for("the backup follows", LATER, || target.log().contains("Following all shards"));
}

#[test]
fn a_damaged_snapshot_is_neither_continued_nor_the_reason_to_delete_a_whole_one() {
    let server = Server::shoal("");
    let target = Target::directory();
    call(&server, "SET a 1");
    let backup = format!("backup {} TARGET", server.address());
    target.run(&backup);
    let newest = target.files("snapshots").remove(0);
    let newest_ms = target.periods().last().unwrap().1;
    let bytes = std::fs::read(&newest).unwrap();
    std::fs::write(&newest, vec![0; bytes.len()]).unwrap();
    let follower = target.follow(&server.address());
    wait_for("a new snapshot is stored", LATER, || target.log().contains("Stored a snapshot"));
    target.wait_for_present();
    stop(follower);
    target.run("backup verify TARGET");
    std::fs::write(&newest, bytes).unwrap();
    target.run(&format!("restore TARGET {} --replace --at {newest_ms}", server.address()));

    let whole = target.files("snapshots").pop().unwrap();
    target.run(&backup);
    std::fs::write(target.files("snapshots").pop().unwrap(), "").unwrap();
    call(&server, "ACL SETUSER default -psync");
    target.refuse(&format!("{backup} --keep 0s"), "is damaged");
    assert!(whole.exists());
}

#[test]
fn keep_leaves_the_backups_of_another_server() {
    let [production, staging] = [(); 2].map(|()| Server::shoal(""));
    let target = Target::directory();
    call(&production, "SET a production");
    call(&staging, "SET a staging");
    for server in [&production, &staging, &staging] {
        target.run(&format!("backup {} TARGET --keep 0s", server.address()));
    }
    assert_eq!(target.files("snapshots").len(), 2);
    let restore = format!("restore TARGET {} --replace", staging.address());
    assert!(target.run(&restore).contains(&format!("which was at {}", production.address())));
    target.run(&format!("{restore} --at {}", target.periods()[0].0));
    assert_eq!(call(&staging, "GET a"), "production");
}

#[test]
fn a_server_that_has_started_from_an_old_snapshot_is_another_source() {
    let (production, mut staging, target) =
        (Server::shoal(""), Server::shoal("save \"\""), Target::directory());
    call(&production, "SET a 1");
    let follower = target.follow(&production.address());
    call(&production, "SET a production");
    let time_ms = target.wait_for_present();
    stop(follower);
    staging.kill();
    std::fs::copy(&target.files("snapshots")[0], staging.path("dump.rdb")).unwrap();
    staging.start();
    let backup = format!("backup {} TARGET --keep 0s", staging.address());
    assert!(target.run(&backup).contains("has backups of other servers"));
    target.run(&backup);
    target.run(&format!("restore TARGET {} --replace --at {time_ms}", staging.address()));
    assert_eq!(call(&staging, "GET a"), "production");
}

/// Returns an address that leads to a server with about 500 KB per second, until the tests end.
fn slow_line_to(server: &Server) -> String {
    let (listener, port) = (TcpListener::bind("127.0.0.1:0").unwrap(), server.port());
    let address = listener.local_addr().unwrap().to_string();
    let pump = |mut from: TcpStream, mut to: TcpStream| {
        let mut buffer = [0; 10_000];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && to.write_all(&buffer[..count]).is_ok()
        {
            std::thread::sleep(Duration::from_micros(2 * count as u64));
        }
        _ = to.shutdown(Shutdown::Both);
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(("127.0.0.1", port)) else { return };
            let ends = [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)];
            ends.into_iter().for_each(|(from, to)| drop(std::thread::spawn(move || pump(from, to))));
        }
    });
    address
}

#[test]
fn a_follower_that_is_behind_reads_the_writes_up_to_its_signal() {
    let (server, target) = (Server::shoal(""), Target::directory());
    let follower = target.follow(&slow_line_to(&server));
    call(&server, &format!("SET large {}; SET last 1", "x".repeat(2_500_000)));
    stop(follower);
    call(&server, "FLUSHALL");
    target.run(&format!("restore TARGET {}", server.address()));
    assert_eq!(call(&server, "GET last"), "1");
}

#[test]
fn a_backup_that_has_lost_its_catalogs_is_not_skipped_silently() {
    let server = Server::shoal("");
    let target = Target::directory();
    target.run(&format!("backup {} TARGET", server.address()));
    let last = target.files("catalogs").pop().unwrap();
    let bytes = std::fs::read(&last).unwrap();
    target.run(&format!("backup {} TARGET", server.address()));
    target.files("catalogs").iter().for_each(|path| std::fs::remove_file(path).unwrap());
    std::fs::write(last, bytes).unwrap();
    target.refuse("backup verify TARGET", "is missing");
    target.refuse(&format!("restore TARGET {}", server.address()), "is the newest time before that part");
}
