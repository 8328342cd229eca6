//! The scenes with one server.

use super::{
    Scene, fail_to_save, fill_disk, free_disk, on_small_disk, restart_with, run, save, take_all_places,
};
use crate::support::{Certificates, Server, Setup};

pub fn a_closed_port() -> Scene {
    Scene::new([Setup::shoal().prepare()], |scene| scene.servers[0].start())
}

pub fn a_stopped_process() -> Scene {
    let server = Server::shoal("");
    server.signal("STOP");
    Scene::new([server], |scene| scene.servers[0].signal("CONT"))
}

pub fn a_missing_password() -> Scene {
    Scene::new([Setup::shoal().password("right").start()], |scene| scene.set_options(&["-a", "right"]))
}

pub fn a_wrong_password() -> Scene {
    a_missing_password().with(&["-a", "wrong"])
}

pub fn a_user_without_info() -> Scene {
    let server = Server::shoal("user watcher on >right +@all -info");
    Scene::new([server], |scene| run(&scene.servers[0], "ACL SETUSER watcher +info"))
        .with(&["--user", "watcher", "-a", "right"])
}

pub fn a_renamed_info() -> Scene {
    const LINE: &str = "rename-command INFO FACTS";
    Scene::new([Server::shoal(LINE)], |scene| restart_with(&mut scene.servers[0], LINE, ""))
}

/// A server with TLS. The remedy gives `shoal status` the right port and certificates.
fn with_certificates(own: Certificates) -> Scene {
    let server = Setup::shoal().tls(&own).start();
    let arguments = [vec![super::tls_address(&server)], own.options()].concat();
    Scene::new([server], move |scene| scene.arguments = arguments).keeping(own)
}

pub fn a_port_with_tls() -> Scene {
    with_certificates(Certificates::new("own")).with_tls(&[])
}

pub fn a_port_without_tls() -> Scene {
    Scene::new([Server::shoal("")], |scene| scene.set_options(&[])).with(&["--tls", "--insecure"])
}

pub fn an_unknown_ca() -> Scene {
    let other = Certificates::new("other");
    with_certificates(Certificates::new("own")).with_tls(&other.options()).keeping(other)
}

pub fn a_refused_client_certificate() -> Scene {
    let [own, other] = ["own", "other"].map(Certificates::new);
    let mut options = other.options();
    options[2].clone_from(&own.paths()[0]);
    with_certificates(own).with_tls(&options).keeping(other)
}

pub fn all_places_taken() -> Scene {
    let server = Server::shoal("maxclients-admin-reserve 0");
    let mut last = take_all_places(&server);
    Scene::new([server], move |_| assert_eq!(last.text(&["CONFIG", "SET", "maxclients", "100"]), "OK"))
}

pub fn all_memory_used() -> Scene {
    let server = Server::shoal("");
    run(&server, "SETRANGE key 4000000 x");
    run(&server, "CONFIG SET maxmemory 2mb");
    Scene::new([server], |scene| run(&scene.servers[0], "CONFIG SET maxmemory 200mb"))
}

pub fn too_few_replicas() -> Scene {
    let server = Server::shoal("min-replicas-to-write 1");
    Scene::new([server], |scene| run(&scene.servers[0], "CONFIG SET min-replicas-to-write 0"))
}

pub fn a_pause() -> Scene {
    let server = Server::shoal("");
    run(&server, "CLIENT PAUSE 600000 WRITE");
    Scene::new([server], |scene| run(&scene.servers[0], "CLIENT UNPAUSE"))
}

pub fn an_endless_script() -> Scene {
    let server = Server::shoal("busy-reply-threshold 10");
    let mut caller = server.connect();
    caller.send(&["EVAL", "while true do end", "0"]);
    Scene::new([server], move |scene| {
        run(&scene.servers[0], "SCRIPT KILL");
        assert!(caller.read().is_error());
    })
}

pub fn a_directory_as_snapshot() -> Scene {
    let server = Server::shoal("");
    std::fs::create_dir(server.path("dump.rdb")).unwrap();
    fail_to_save(&server);
    Scene::new([server], |scene| {
        std::fs::remove_dir(scene.servers[0].path("dump.rdb")).unwrap();
        save(&scene.servers[0]);
    })
}

pub fn a_snapshot_on_a_full_disk() -> Scene {
    let server = on_small_disk(Setup::shoal().conf("save 3600 1")).start();
    fill_disk(&server);
    fail_to_save(&server);
    Scene::new([server], |scene| {
        free_disk(&scene.servers[0]);
        save(&scene.servers[0]);
    })
}

pub fn an_append_only_file_on_a_full_disk() -> Scene {
    let server = on_small_disk(Setup::shoal().conf("appendonly yes")).start();
    fill_disk(&server);
    server.connect().send(&["SET", "key", &"x".repeat(100_000)]);
    server.wait_for_info("persistence", "aof_last_write_status", "err");
    Scene::new([server], |scene| free_disk(&scene.servers[0]))
}
