//! A web page can send a request to a local port. The lines of its body must not run.

use super::{Programs, connect};
use crate::support::{SOON, Server, wait_for};

const WARNING: &str = "Possible SECURITY ATTACK detected";

/// Sends `first`, a line of HTTP and a body, and waits for the end of the connection.
#[track_caller]
fn assert_closed(port: u16, first: &str) {
    for head in ["POST / HTTP/1.1\r\n", "PUT / HTTP/1.1\r\nhOsT: 127.0.0.1\r\n", "*1\r\n$4\r\npost\r\n"] {
        let mut client = connect(port);
        let body = "AUTH secret\r\nSET page 1\r\nEXEC\r\nSENTINEL REMOVE mymaster\r\nQUIT\r\n";
        client.send_raw(format!("{first}{head}\r\n{body}").as_bytes());
        let replies = Vec::from_iter(std::iter::from_fn(|| client.try_read()));
        assert!(replies.len() <= first.lines().count() + 1, "{port}, {head}: {replies:?}");
    }
}

#[test]
fn each_port_closes_the_connection() {
    let programs = Programs::start();
    for (_, port) in programs.ports() {
        assert_closed(port, "");
        assert_closed(port, "MULTI\r\n");
    }
    for server in [&programs.cluster.nodes[0], &programs.single, &programs.second] {
        assert_eq!(server.call(&["EXISTS", "page"]), "0");
    }
    assert!(programs.sentinel.call(&["ROLE"]).contains("mymaster"));
    programs.proxy.wait_for_log(WARNING, 1);
    programs.sentinel.wait_for_log(WARNING);
    programs.single.wait_for_log(WARNING);
}

#[test]
fn the_connection_also_ends_before_the_login_and_beside_a_busy_script() {
    let server = Server::shoal("user default on >secret ~* &* +@all\nbusy-reply-threshold 1");
    let log_in = || {
        let mut client = server.connect();
        assert_eq!(client.text(&["AUTH", "secret"]), "OK");
        client
    };
    assert_closed(server.port(), "");
    assert_eq!(log_in().text(&["EXISTS", "page"]), "0");
    let mut busy = log_in();
    busy.send(&["EVAL", "while true do end", "0"]);
    wait_for("a busy server", SOON, || log_in().text(&["GET", "page"]).starts_with("BUSY"));
    assert_closed(server.port(), "AUTH secret\r\n");
    assert_eq!(log_in().text(&["SCRIPT", "KILL"]), "OK");
}
