//! The proxy with TLS to its clients and to its servers.

use crate::proxy::pool::{Program, Proxy};
use crate::support::certificates::ask;
use crate::support::{Certificates, Kind, Setup, cutter};
use std::fs;

for_each_kind! {
    all_connections_of_a_pool_use_tls,
}

/// A proxy over the server on this port. All its connections use TLS.
fn encrypted(own: &Certificates, server_port: u16) -> Proxy {
    let [ca, certificate, key] = own.paths();
    Proxy::start(Program::Shoal, 1, |ports| {
        format!(
            "[pools.alpha]\nlisten = \"127.0.0.1:{}\"\nservers = [\"127.0.0.1:{server_port}\"]\ntls = true\n\
             server_tls = true\ntls_ca_cert_file = \"{ca}\"\ntls_cert_file = \"{certificate}\"\n\
             tls_key_file = \"{key}\"\n",
            ports[0].number()
        )
    })
}

fn all_connections_of_a_pool_use_tls(kind: Kind) {
    let own = Certificates::new("old");
    let server = Setup::new(kind).tls(&own).start();
    let proxy = encrypted(&own, server.tls_port());
    let mut early = own.connect(proxy.port());
    assert_eq!(ask(&mut early, "SET key value"), "+OK\r\n");
    assert_eq!(server.call(&["GET", "key"]), "value");
    assert_eq!(proxy.connect().try_call(&["GET", "key"]), None, "without TLS");
    let new = Certificates::new("new");
    for (from, to) in new.paths().iter().zip(own.paths()) {
        fs::copy(from, to).unwrap();
    }
    proxy.read_again();
    proxy.wait_for_log("has loaded its certificates again", 1);
    assert_eq!(ask(&mut early, "GET key"), "$5\r\nvalue\r\n", "open connections stay");
    let mut late = new.connect(proxy.port());
    assert_eq!(ask(&mut late, "PING"), "+PONG\r\n");
    assert_eq!(late.peer_common_name().as_deref(), Some("new"));
}

#[test]
fn servers_get_no_plain_text() {
    let own = Certificates::new("test");
    let server = Setup::shoal().start();
    let proxy = encrypted(&own, server.port());
    let reply = ask(&mut own.connect(proxy.port()), "SET key value");
    assert!(reply.starts_with('-'), "{reply}");
    assert_eq!(server.call(&["EXISTS", "key"]), "0");
}

#[test]
fn bytes_can_arrive_in_any_pieces() {
    let own = Certificates::new("test");
    let server = Setup::shoal().tls(&own).start();
    let proxy = encrypted(&own, cutter::before(server.tls_port()));
    cutter::check_pipelines(&own, proxy.port(), |value| {
        (format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n{value}GET k\r\n"), format!("+OK\r\n{value}"))
    });
}
