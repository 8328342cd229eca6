//! Requests as sockets deliver them: large pipelines, partial requests, and pauses.

use crate::support::{Connection, Server, Setup};
use shoal_protocol::value::{Value, encode_request};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

/// The number of requests in the pipeline.
const FLOOD: usize = 60_000;

/// A client writes far more data than the buffers can hold before it reads a reply. The server answers every request.
#[test]
fn all_pipelined_requests_are_answered() {
    let server = Server::shoal("save ''");
    let mut connection = Connection::open(server.host(), server.port()).expect("the server listens");
    let mut requests = Vec::new();
    for number in 0..FLOOD {
        let (key, value) = (format!("key:{number}"), "v".repeat(64));
        encode_request(&["SET", &key, &value], &mut requests);
    }
    connection.reply_timeout(crate::support::SOON);
    let mut reader = connection.clone_stream();
    let replies = std::thread::spawn(move || {
        let mut replies = Vec::new();
        let mut chunk = vec![0; 4096];
        while replies.len() < FLOOD * 5 {
            match reader.read(&mut chunk) {
                Ok(0) | Err(_) => break,
                Ok(count) => replies.extend_from_slice(&chunk[..count]),
            }
        }
        replies
    });
    connection.send_raw(&requests);
    let replies = replies.join().expect("the reader ends");
    assert_eq!(replies.len(), FLOOD * 5);
    assert!(replies.chunks(5).all(|reply| reply == b"+OK\r\n"));
}

/// A client sends more requests than the event loop runs for one connection per iteration, and then only waits. The server
/// answers all of them.
#[test]
fn requests_beyond_the_limit_of_one_iteration_are_answered() {
    let server = Server::shoal("save ''");
    let mut connection = Connection::open(server.host(), server.port()).expect("the server listens");
    for round in 0..5 {
        connection.send_raw("PING\r\n".repeat(30_000).as_bytes());
        let replies = connection.read_raw(7 * 30_000);
        assert_eq!(replies.len(), 7 * 30_000, "round {round}");
    }
}

/// Sends requests of several clients while the server is stopped, so that it finds all of them at once.
fn send_at_once(server: &Server, requests: &mut [(&mut Connection, &[&str])]) {
    server.signal("STOP");
    for (connection, words) in requests {
        connection.send(words);
    }
    server.signal("CONT");
}

/// The server reads the requests of many connections before it runs the first one. If this request closes another
/// connection, the request of that connection must not run.
#[test]
fn a_request_of_a_closed_connection_does_not_run() {
    let server = Server::shoal("save ''");
    let (mut killer, mut victim) = (server.connect(), server.connect());
    let id = victim.text(&["CLIENT", "ID"]);
    let (kill, write) = (["CLIENT", "KILL", "ID", &id], ["SET", "key", "value"]);
    send_at_once(&server, &mut [(&mut killer, &kill), (&mut victim, &write)]);
    assert_eq!(killer.read(), Value::Integer(1));
    assert_eq!(victim.try_read(), None);
    assert_eq!(killer.text(&["EXISTS", "key"]), "0");
}

#[test]
fn a_request_that_has_been_read_waits_until_writes_are_allowed() {
    let server = Server::shoal("save ''");
    let (mut pauser, mut writer) = (server.connect(), server.connect());
    let (pause, write) = (["CLIENT", "PAUSE", "60000", "WRITE"], ["SET", "key", "value"]);
    send_at_once(&server, &mut [(&mut pauser, &pause), (&mut writer, &write)]);
    assert_eq!(pauser.read().as_text().as_deref(), Some("OK"));
    assert_eq!(pauser.text(&["EXISTS", "key"]), "0");
    assert_eq!(pauser.text(&["CLIENT", "UNPAUSE"]), "OK");
    assert_eq!(writer.read().as_text().as_deref(), Some("OK"));
}

/// A client that has disconnected makes room for one that connects at the same moment.
#[test]
fn a_client_that_leaves_makes_room_for_the_next() {
    let server = Server::shoal("save ''\nmaxclients 1\nmaxclients-admin-reserve 0");
    for _ in 0..20 {
        let mut client = server.connect();
        assert_eq!(client.text(&["PING"]), "PONG");
        server.signal("STOP");
        drop(client);
        let mut next = server.connect();
        server.signal("CONT");
        assert_eq!(next.text(&["PING"]), "PONG");
    }
}

/// The larger argument does not fit into the buffers of the system, so the connection ends while the client still writes.
#[test]
fn an_argument_above_the_input_limit_gets_an_error() {
    let server = Setup::shoal().conf("client-query-buffer-limit 1mb").start();
    for size_bytes in [1_500_000, 30_000_000] {
        let address = shoal_client::Address::local(server.port());
        let mut client =
            shoal_client::Client::connect(&address, shoal_client::Timeouts::all(crate::support::LATER))
                .unwrap();
        let reply = client.call(&["SET", "large", &"x".repeat(size_bytes)]).unwrap();
        assert!(reply.as_error().is_some_and(|text| text.contains("client-query-buffer-limit")), "{reply:?}");
        assert!(client.call(&["PING"]).is_err());
    }
    assert_eq!(server.info("stats", "client_query_buffer_limit_disconnections").as_deref(), Some("2"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn sketches_fit_into_a_limited_address_space() {
    for option in ["-v", "-d"] {
        let script = format!("ulimit {option} 1000000 && exec \"$@\"");
        let server = Setup::shoal().conf("save ''").through(&["sh", "-c", &script, "sh"]).start();
        for request in
            ["BF.RESERVE a 0.0001 1000000000", "CF.RESERVE a 1000000000", "CMS.INITBYDIM a 100000000 5"]
        {
            let reply = server.call(&request.split(' ').collect::<Vec<_>>());
            assert!(reply.starts_with("OOM "), "{option}, {request}: {reply}");
        }
        // Each of these filters has 240 MB.
        let fits = |key: &&str| server.call(&["BF.RESERVE", key, "0.0001", "100000000"]) == "OK";
        assert!((1..=2).contains(&["a", "b", "c", "d", "e"].into_iter().filter(fits).count()), "{option}");
        assert_eq!(server.call(&["BF.ADD", "a", "item"]), "1");
    }
}

/// Refused clients keep their connections open. The server still has a descriptor for the next one.
#[test]
fn refused_clients_do_not_use_up_the_descriptors() {
    let server =
        Setup::shoal().conf("save ''").through(&["sh", "-c", "ulimit -n 100 && exec \"$@\"", "sh"]).start();
    let mut clients = Vec::new();
    let refused = (0..130).filter(|_| {
        let mut client = server.connect();
        let reply = client.text(&["PING"]);
        clients.push(client);
        reply == "ERR max number of clients reached"
    });
    assert!(refused.count() > 30);
    assert!(!server.log().contains("Accepting client connection"), "{}", server.log());
}

/// The links of a node are not clients, so `maxclients` alone would leave it no descriptor.
#[test]
fn a_node_with_many_links_and_clients_can_still_save() {
    let limited = ["sh", "-c", "ulimit -n 300 && exec \"$@\"", "sh"];
    let server = Setup::shoal().conf("cluster-enabled yes").through(&limited).start();
    let mut operator = server.connect();
    let links =
        Vec::from_iter((0..40).map(|_| TcpStream::connect((server.host(), server.bus_port())).unwrap()));
    let mut clients = Vec::new();
    let is_refused = (0..300).any(|_| {
        let mut client = server.connect();
        let reply = client.text(&["DBSIZE"]);
        clients.push(client);
        reply == "ERR max number of clients reached"
    });
    assert!(is_refused && clients.len() > 200, "{} clients beside {} links", clients.len(), links.len());
    assert_eq!([operator.text(&["CLUSTER", "SAVECONFIG"]), operator.text(&["SAVE"])], ["OK", "OK"]);
}

/// A client sends more than the server runs in one turn, and then ends its side. The server still answers everything.
#[test]
fn requests_before_the_end_of_the_input_are_answered() {
    const COUNT: usize = 100_000;
    let server = Server::shoal("save ''");
    let mut stream = TcpStream::connect((server.host(), server.port())).unwrap();
    let mut reader = stream.try_clone().unwrap();
    let replies = std::thread::spawn(move || {
        let mut replies = Vec::new();
        reader.read_to_end(&mut replies).map(|_| replies)
    });
    stream.write_all("INCR counter\r\n".repeat(COUNT).as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let replies = replies.join().unwrap().unwrap();
    assert!(replies.ends_with(format!(":{COUNT}\r\n").as_bytes()), "{} bytes", replies.len());
}
