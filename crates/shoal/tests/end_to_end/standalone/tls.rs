//! Connections with TLS to one server.

use crate::support::certificates::ask;
use crate::support::{Certificates, Setup};
use std::process::Stdio;

for_each_client! {
    clients_need_a_certificate,
}

fn clients_need_a_certificate(program: &[&str]) {
    let own = Certificates::new("alice");
    let server = Setup::shoal().tls(&own).start();
    let port = server.tls_port().to_string();
    let client = |options: &[String], words: &[&str]| {
        let mut command = std::process::Command::new("timeout");
        command.arg("20").args(program);
        command.args(["-p", &port]).args(options).args(words).stdin(Stdio::null());
        let output = command.output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned()
    };
    assert_eq!(client(&own.options(), &["SET", "key", "hidden"]), "OK");
    assert_eq!(client(&own.options(), &["GET", "key"]), "hidden");
    let without_certificate = &own.options()[..3];
    let foreign = Certificates::new("eve").options();
    for options in [&[][..], without_certificate, &foreign] {
        assert!(!client(options, &["GET", "key"]).contains("hidden"), "{options:?}");
    }
    let large = "x".repeat(3_000_000);
    let mut connection = server.connect();
    assert_eq!(connection.text(&["SET", "large", &large]), "OK");
    assert_eq!(client(&own.options(), &["GET", "large"]), large);
}

#[test]
fn new_certificates_do_not_end_connections() {
    let (old, new) = (Certificates::new("old"), Certificates::new("new"));
    let server = Setup::shoal().tls(&old).start();
    let mut early = old.connect(server.tls_port());
    assert_eq!(ask(&mut early, "PING"), "+PONG\r\n");
    let lines = new.lines();
    let words = lines.split_whitespace();
    let words: Vec<&str> = ["CONFIG", "SET"].into_iter().chain(words).collect();
    assert_eq!(server.call(&words), "OK");
    assert_eq!(ask(&mut early, "PING"), "+PONG\r\n");
    let mut late = new.connect(server.tls_port());
    assert_eq!(ask(&mut late, "PING"), "+PONG\r\n");
    assert_eq!(late.peer_common_name().as_deref(), Some("new"));
    let refused = server.call(&["CONFIG", "SET", "tls-key-file", "/none"]);
    assert!(refused.ends_with("Unable to update TLS configuration. Check server logs."), "{refused}");
    assert_eq!(ask(&mut new.connect(server.tls_port()), "PING"), "+PONG\r\n");
    let info = server.info("tls", "tls_server_cert_expires_in_seconds").unwrap();
    assert!(info.parse::<u64>().unwrap() > 8 * 365 * 24 * 3600, "{info}");
}

#[test]
fn a_certificate_can_name_its_user() {
    let own = Certificates::new("alice");
    let server = Setup::shoal().tls(&own).conf("tls-auth-clients-user CN\nuser alice on +@all ~*").start();
    assert_eq!(ask(&mut own.connect(server.tls_port()), "ACL WHOAMI"), "$5\r\nalice\r\n");
    assert_eq!(server.call(&["ACL", "SETUSER", "alice", "off"]), "OK");
    assert_eq!(ask(&mut own.connect(server.tls_port()), "ACL WHOAMI"), "$7\r\ndefault\r\n");
    assert_eq!(server.info("stats", "acl_access_denied_tls_cert").as_deref(), Some("1"));
}
