//! Client libraries in five languages log in as a user, over TLS and with a certificate.

use crate::support::clients::{JAVA, go_program, java_program, node_program, python_packages, source};
use crate::support::driver::{run, text};
use crate::support::{Certificates, Server, Setup};
use redis::{Client, ClientTlsConfig, Commands, TlsCertificates};
use std::path::Path;

const USER: &str = "user app on >secret ~* +@all";

fn start() -> (Certificates, Server) {
    let own = Certificates::new("test");
    let server = Setup::shoal().tls(&own).conf(USER).start();
    (own, server)
}

/// Runs a program, which writes the name of its language and asks for its user.
fn check(program: &[&str], language: &str) {
    let (own, server) = start();
    let (port, files) = (server.tls_port().to_string(), own.paths());
    let mut line = program.to_vec();
    line.push(&port);
    line.extend(files.iter().map(String::as_str));
    let output = text(&run(Path::new("."), &line, ""));
    // The Java library writes a log too.
    assert!(output.lines().any(|line| line == format!("{language} app")), "{output}");
}

#[test]
#[ignore = "needs client libraries"]
fn python_client_with_tls() {
    let directory = source("interop/applications/python");
    let packages = python_packages("redis-py", &directory.join("requirements.txt"));
    let path = format!("PYTHONPATH={}", packages.display());
    let program = directory.join("encrypted.py");
    check(&["env", &path, "PYTHONDONTWRITEBYTECODE=1", "python3", program.to_str().unwrap()], "python");
}

#[test]
#[ignore = "needs client libraries"]
fn javascript_client_with_tls() {
    let program = node_program("interop/applications/node", "encrypted.js");
    check(&["node", program.to_str().unwrap()], "javascript");
}

#[test]
#[ignore = "needs client libraries"]
fn go_client_with_tls() {
    check(&[go_program("interop/encrypted/go").to_str().unwrap()], "go");
}

#[test]
#[ignore = "needs client libraries"]
fn java_client_with_tls() {
    let classes = java_program("clients/java", "service");
    check(&[&JAVA, &["-cp", &classes, "service.Encrypted"][..]].concat(), "java");
}

#[test]
#[ignore = "needs client libraries"]
fn rust_client_with_tls() {
    let (own, server) = start();
    let [ca, certificate, key] = own.paths().map(|path| std::fs::read(path).unwrap());
    let client = Client::build_with_tls(
        format!("rediss://app:secret@localhost:{}", server.tls_port()),
        TlsCertificates {
            client_tls: Some(ClientTlsConfig { client_cert: certificate, client_key: key }),
            root_cert: Some(ca),
        },
    );
    let mut connection = client.unwrap().get_connection().unwrap();
    let () = connection.set("language", "rust").unwrap();
    let found: String = connection.get("language").unwrap();
    let user: String = redis::cmd("ACL").arg("WHOAMI").query(&mut connection).unwrap();
    assert_eq!((found.as_str(), user.as_str()), ("rust", "app"));
}
