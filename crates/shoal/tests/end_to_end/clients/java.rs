//! Java clients on clusters with a password: Jedis 2.9, and Spring Boot with Lettuce.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::support::clients::{JAVA, java_program};
use crate::support::driver::{Driver, run, text};
use crate::support::{Cluster, LATER, Port, Server, wait_for};

scenarios! {
    /// A program with JedisCluster of Jedis 2.9.
    #[ignore = "needs client libraries"]
    client_jedis_2_9,
    /// A Spring Boot service with Lettuce.
    #[ignore = "needs client libraries"]
    client_spring_boot,
}

const PASSWORD: &str = "tyrival";
/// On a busy machine, Spring Boot needs more than a minute to start.
const START_LIMIT: Duration = Duration::from_secs(300);

fn client_jedis_2_9(driver: &Driver) {
    let classes = java_program("clients/java", "jedis");
    let cluster = created(driver);
    let ports: Vec<String> = cluster.nodes.iter().map(|node| node.port().to_string()).collect();
    let mut line = JAVA.to_vec();
    line.extend(["-cp", &classes, "JedisProgram", PASSWORD]);
    line.extend(ports.iter().map(String::as_str));
    let output = run(Path::new("."), &line, "");
    assert_eq!(text(&output), "OK\nworks\n");
    assert!(output.status.success());
}

fn client_spring_boot(driver: &Driver) {
    let classes = java_program("clients/java", "service");
    let cluster = created(driver);
    let mut service = Service::start(&classes, &cluster);
    wait_for("the service answers", START_LIMIT, || {
        assert!(service.process.try_wait().unwrap().is_none(), "the service ended:\n{}", service.log());
        service.request("GET /").is_some()
    });
    for key in ["tyrival", "tom"] {
        let reply = service.request(&format!("POST /values?key={key}&value=666")).unwrap();
        assert!(reply.starts_with("HTTP/1.1 200 "), "{reply}\n{}", service.log());
        assert!(reply.ends_with("\r\n\r\n666"), "{reply}");
    }
    // The first node has one of the keys. It redirects clients to the second node for the other key.
    assert_eq!(cluster.nodes[0].cli(&["keys", "*"]), "tyrival");
    let second = cluster.nodes[1].address();
    assert_eq!(cluster.nodes[0].call(&["GET", "tom"]), format!("MOVED 8919 {second}"));
    assert_eq!(cluster.nodes[1].call(&["GET", "tom"]), "666");
}

/// A running service. Dropping the value ends the process.
struct Service {
    process: Child,
    port: Port,
    directory: TempDir,
}

impl Service {
    fn start(classes: &str, cluster: &Cluster) -> Self {
        let (port, directory) = (Port::take(), TempDir::with_prefix("shoal-test-").unwrap());
        let nodes: Vec<String> = cluster.nodes.iter().map(Server::address).collect();
        let log = File::create(directory.path().join("log")).unwrap();
        let process = Command::new(JAVA[0])
            .args(&JAVA[1..])
            .arg(format!("-Djava.io.tmpdir={}", directory.path().display()))
            .args(["-cp", classes, "service.Application"])
            .arg(format!("--server.port={}", port.number()))
            .arg(format!("--password={PASSWORD}"))
            .arg(format!("--nodes={}", nodes.join(",")))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Self { process, port, directory }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    /// Sends an HTTP request and returns the reply. Returns `None` while the service does not accept connections.
    fn request(&self, method_and_path: &str) -> Option<String> {
        let mut connection = TcpStream::connect(("127.0.0.1", self.port.number())).ok()?;
        connection.set_read_timeout(Some(LATER)).unwrap();
        let request = format!("{method_and_path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        connection.write_all(request.as_bytes()).ok()?;
        let mut reply = String::new();
        connection.read_to_string(&mut reply).ok()?;
        Some(reply)
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A cluster of six nodes with a password, created by the manager.
fn created(driver: &Driver) -> Cluster {
    let setup = || driver.setup().password(PASSWORD).conf("protected-mode no\nappendonly yes");
    let cluster = Cluster::start((0..6).map(|_| setup()).collect());
    let addresses: Vec<String> = cluster.nodes.iter().map(Server::address).collect();
    let mut line = vec!["-a", PASSWORD, "--cluster", "create", "--cluster-replicas", "1", "--cluster-yes"];
    line.extend(addresses.iter().map(String::as_str));
    driver.good(&line);
    cluster.wait_until_settled();
    cluster
}
