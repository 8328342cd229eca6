//! The scenes with a primary and its replicas. `shoal status` asks the replica, unless a scene says otherwise.

use super::{Scene, client_lines, fill_disk, free_disk, on_small_disk, restart_with, run};
use crate::support::server::program;
use crate::support::{Certificates, Kind, LATER, Server, Setup, wait_for};
use std::process::Command;

fn primary(lines: &str) -> Setup {
    Setup::shoal().conf("repl-diskless-sync-delay 0").conf(lines)
}

fn replica_of(port: u16, lines: &str) -> Setup {
    primary(&format!("replicaof 127.0.0.1 {port}\n{lines}"))
}

/// A replica with these lines, and a primary with those. The remedy is a command for the server with that index.
fn pair(replica_lines: &str, primary_lines: &str, index: usize, remedy: &'static str) -> Scene {
    let primary = primary(primary_lines).start();
    let replica = replica_of(primary.port(), replica_lines).start();
    Scene::new([replica, primary], move |scene| run(&scene.servers[index], remedy))
}

pub fn a_replica_without_password() -> Scene {
    let primary = primary("").password("right").start();
    let replica = replica_of(primary.port(), "").password("right").conf("masterauth \"\"").start();
    Scene::new([replica, primary], |scene| run(&scene.servers[0], "CONFIG SET masterauth right"))
        .with(&["-a", "right"])
}

pub fn a_replica_with_a_wrong_password() -> Scene {
    pair(
        "masteruser copier\nmasterauth wrong",
        "user copier on >right +@all",
        0,
        "CONFIG SET masterauth right",
    )
}

pub fn a_replica_with_a_needless_password() -> Scene {
    pair("masterauth needless", "", 0, "CONFIG SET masterauth ")
}

pub fn a_replica_without_permission() -> Scene {
    pair(
        "masteruser copier\nmasterauth right",
        "user copier on >right",
        1,
        "ACL SETUSER copier +psync +replconf +ping",
    )
}

pub fn a_renamed_psync() -> Scene {
    const LINES: &str = "rename-command PSYNC \"\"\nrename-command SYNC \"\"";
    let primary = primary(LINES).start();
    let replica = replica_of(primary.port(), "").start();
    Scene::new([replica, primary], |scene| restart_with(&mut scene.servers[1], LINES, ""))
}

pub fn a_replica_of_a_closed_port() -> Scene {
    let closed = Setup::shoal().prepare();
    Scene::new([replica_of(closed.port(), "").start(), primary("").start(), closed], |scene| {
        run(&scene.servers[0], &format!("REPLICAOF 127.0.0.1 {}", scene.servers[1].port()));
    })
}

pub fn a_replica_of_itself() -> Scene {
    let mut server = Server::shoal("# role");
    let line = format!("replicaof localhost {}", server.port());
    restart_with(&mut server, "# role", &line);
    Scene::new([server], |scene| run(&scene.servers[0], "REPLICAOF NO ONE"))
}

/// Both servers have the same certificates, except for these further lines.
fn encrypted_pair(own: &Certificates, replica_lines: &str, primary_lines: &str) -> [Server; 2] {
    let primary = primary("").tls(own).conf(primary_lines).start();
    [replica_of(primary.tls_port(), "tls-replication yes").tls(own).conf(replica_lines).start(), primary]
}

pub fn a_primary_with_an_unknown_certificate() -> Scene {
    let [own, other] = ["own", "other"].map(Certificates::new);
    let [_, certificate, key] = other.paths();
    let servers = encrypted_pair(&own, "", &format!("tls-cert-file {certificate}\ntls-key-file {key}"));
    let [_, certificate, key] = own.paths();
    let remedy = format!("CONFIG SET tls-cert-file {certificate} tls-key-file {key}");
    Scene::new(servers, move |scene| run(&scene.servers[1], &remedy))
        .with_tls(&own.options())
        .keeping(own)
        .keeping(other)
}

pub fn a_replica_with_an_unknown_certificate() -> Scene {
    let [own, other] = ["own", "other"].map(Certificates::new);
    let servers = encrypted_pair(&own, &client_lines(&other), "");
    let remedy = format!("CONFIG SET {}", client_lines(&own).replace('\n', " "));
    Scene::new(servers, move |scene| run(&scene.servers[0], &remedy))
        .with_tls(&own.options())
        .keeping(own)
        .keeping(other)
}

pub fn a_replica_without_tls() -> Scene {
    let own = Certificates::new("own");
    let servers = encrypted_pair(&own, "tls-replication no", "");
    Scene::new(servers, |scene| run(&scene.servers[0], "CONFIG SET tls-replication yes"))
        .with_tls(&own.options())
        .keeping(own)
}

pub fn a_replica_with_another_secret() -> Scene {
    let lines = |secret| format!("cluster-secret {secret}-secret-of-20-bytes\ncluster-secret-required yes");
    pair(&lines("wrong"), &lines("right"), 0, "CONFIG SET cluster-secret right-secret-of-20-bytes")
}

/// `shoal status` asks the primary.
pub fn a_replica_beyond_its_output_limit() -> Scene {
    let primary = primary("repl-backlog-size 16kb\nclient-output-buffer-limit replica 1mb 0 0").start();
    let replica = replica_of(primary.port(), "").start();
    replica.wait_for_info("replication", "master_link_status", "up");
    replica.signal("STOP");
    let value = "x".repeat(1 << 20);
    wait_for("the primary disconnects the replica", LATER, || {
        primary.call(&["SET", "key", &value]);
        primary.info("replication", "connected_slaves").as_deref() == Some("0")
    });
    Scene::new([primary, replica], |scene| {
        assert_eq!(
            scene.servers[0].call(&["CONFIG", "SET", "client-output-buffer-limit", "replica 256mb 0 0"]),
            "OK"
        );
        scene.servers[1].signal("CONT");
    })
}

/// `shoal status` asks the primary at the top.
pub fn a_stopped_replica_of_a_replica() -> Scene {
    let top = primary("").start();
    let middle = replica_of(top.port(), "").start();
    let last = replica_of(middle.port(), "").start();
    last.wait_for_info("replication", "master_link_status", "up");
    last.signal("STOP");
    Scene::new([top, middle, last], |scene| scene.servers[2].signal("CONT"))
}

pub fn a_replica_with_its_append_only_file_on_a_full_disk() -> Scene {
    let primary = primary("").start();
    let replica = on_small_disk(replica_of(primary.port(), "appendonly yes")).start();
    replica.wait_for_info("replication", "master_link_status", "up");
    replica.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
    fill_disk(&replica);
    wait_for("the replica stops", LATER, || {
        primary.call(&["SET", "key", &"x".repeat(100_000)]);
        replica.info("replication", "master_link_status").as_deref() == Some("down")
    });
    Scene::new([replica, primary], |scene| free_disk(&scene.servers[0]))
}

/// The primary returns with other keys, so the replica must save its own first.
pub fn a_replica_that_cannot_set_its_data_aside() -> Scene {
    let mut primary = primary("").start();
    run(&primary, "DEBUG POPULATE 1000 old");
    let replica =
        on_small_disk(replica_of(primary.port(), "save 3600 1000000\nreplica-protect-data no")).start();
    replica.wait_for_info("replication", "master_link_status", "up");
    fill_disk(&replica);
    primary.kill();
    primary.start();
    Scene::new([replica, primary], |scene| {
        let replica = &scene.servers[0];
        free_disk(replica);
        replica.wait_for_info("replication", "master_link_status", "up");
        // The loss is a finding of its own.
        let mut dismissal = Command::new(program(Kind::Shoal));
        assert!(
            dismissal.args(["recover", &replica.address(), "--dismiss"]).output().unwrap().status.success()
        );
    })
}
