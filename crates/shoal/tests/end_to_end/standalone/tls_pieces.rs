//! Each kind of connection with TLS, while its bytes are cut and joined at random.

use crate::support::certificates::ask;
use crate::support::{Certificates, Kind, LATER, SHOAL, Setup, cutter, driver, sentinels, wait_for};
use shoal_state_machine::Rng;
use std::io::{BufRead, BufReader, Write};

const THREE_THREADS: &str = "io-threads 3\nio-threads-beyond-cores yes";

fn ping(value: &str) -> (String, String) {
    (format!("*2\r\n$4\r\nPING\r\n{value}"), value.to_owned())
}

fn values() -> impl Iterator<Item = String> {
    let mut rng = Rng::new(1);
    (0..30).map(move |_| "x".repeat(cutter::size(&mut rng)))
}

#[test]
fn clients_get_all_replies() {
    let own = Certificates::new("test");
    for lines in ["io-threads 1", THREE_THREADS, "tls-protocols TLSv1.2"] {
        let server = Setup::shoal().tls(&own).conf(lines).start();
        cutter::check_pipelines(&own, server.tls_port(), ping);
    }
}

#[test]
fn a_subscriber_takes_its_input_from_the_io_thread() {
    let own = Certificates::new("test");
    let server = Setup::shoal().tls(&own).conf(THREE_THREADS).start();
    let mut stream = own.connect(server.tls_port());
    for _ in 0..10 {
        assert_eq!(ask(&mut stream, "PING"), "+PONG\r\n");
    }
    stream
        .write_all(format!("SUBSCRIBE a\r\nPING {}\r\nPING last\r\n", "x".repeat(20_000)).as_bytes())
        .unwrap();
    assert!(BufReader::new(stream).lines().any(|line| line.unwrap() == "last"));
}

#[test]
fn the_blocking_client_gets_all_replies() {
    let own = Certificates::new("test");
    let server = Setup::shoal().tls(&own).start();
    let (port, options, value) =
        (cutter::before(server.tls_port()).to_string(), own.options(), "x".repeat(150_000));
    let mut line = vec![SHOAL, "cli", "-p", &port, "-r", "20", "-x"];
    line.extend(options.iter().map(String::as_str).chain(["ECHO"]));
    assert!(
        driver::run(server.directory(), &line, &value).stdout == format!("{value}\n").repeat(20).as_bytes()
    );
}

#[test]
fn a_replica_gets_each_write() {
    let own = Certificates::new("test");
    // A later PING would make the replica read again.
    let lines = "tls-replication yes\nrepl-diskless-sync-delay 0\nrepl-ping-replica-period 1000";
    let [primary, replica] = [(); 2].map(|()| Setup::shoal().tls(&own).conf(lines).start());
    replica.call(&["REPLICAOF", "127.0.0.1", &cutter::before(primary.tls_port()).to_string()]);
    for value in values() {
        primary.call(&["SET", "key", &value]);
        wait_for("the value on the replica", LATER, || replica.call(&["GET", "key"]) == value);
    }
    assert_eq!(primary.info("stats", "sync_partial_ok").as_deref(), Some("0"));
}

#[test]
fn the_bus_carries_each_message() {
    let own = Certificates::new("test");
    let setup = Setup::shoal().tls(&own).conf("tls-cluster yes\ncluster-port {bus-port}");
    let [sender, receiver] = [(); 2].map(|()| setup.clone().conf("cluster-enabled yes").start());
    let port = cutter::before(receiver.bus_port()).to_string();
    receiver.call(&["CONFIG", "SET", "cluster-announce-bus-port", &port]);
    sender.call(&["CLUSTER", "MEET", "127.0.0.1", &receiver.tls_port().to_string(), &port]);
    // The sender opens its link again when it learns the second port. Messages are not kept meanwhile.
    let address = format!(":{}@{port}", receiver.port());
    wait_for("both ports", LATER, || sender.call(&["CLUSTER", "NODES"]).contains(&address));
    wait_for("an open link", LATER, || {
        sender.call(&["PUBLISH", "b", ""]);
        receiver.call(&["CLUSTER", "INFO"]).contains("publish_received")
    });
    wait_for("a known sender", LATER, || receiver.call(&["CLUSTER", "NODES"]).matches("master").count() == 2);
    let mut subscriber = receiver.connect();
    subscriber.call(&["SUBSCRIBE", "a"]);
    for value in values().chain(["x".repeat(3 << 20)]) {
        sender.call(&["PUBLISH", "a", &value]);
        assert!(subscriber.read().as_elements().unwrap()[2].as_bytes() == Some(value.as_bytes()));
    }
}

#[test]
fn a_sentinel_reads_its_clients_and_servers() {
    let own = Certificates::new("test");
    let server = Setup::shoal().tls(&own).conf(&format!("availability-zone {}", "x".repeat(100_000))).start();
    let lines =
        format!("tls-replication yes\nsentinel monitor a 127.0.0.1 {} 1", cutter::before(server.tls_port()));
    let sentinel = Setup::sentinel(Kind::Shoal, &lines).tls(&own).start();
    cutter::check_pipelines(&own, sentinel.tls_port(), ping);
    wait_for("the long reply to INFO", LATER, || {
        sentinels::field_of(&sentinel, "a", "runid") == server.info("server", "run_id")
    });
}
