//! Tests a redirection loop. The client must stop and report it.

use crate::support::{our_client, run};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of redirections that the client follows. Equal to `REDIRECTIONS_MAX` of the router.
const FOLLOWED: usize = 16;
/// Bytes that a request of these tests may have.
const REQUEST_BYTES: usize = 4096;

/// Nodes that redirect commands to the next node in a circle. A function of a command's number says whether
/// they execute it instead.
struct Circle {
    ports: Vec<u16>,
    asked: Arc<AtomicUsize>,
}

impl Circle {
    fn start(word: &'static str, count: usize, executes: fn(usize) -> bool) -> Self {
        let listeners: Vec<TcpListener> =
            (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let ports: Vec<u16> =
            listeners.iter().map(|listener| listener.local_addr().unwrap().port()).collect();
        let asked = Arc::new(AtomicUsize::new(0));
        for (index, listener) in listeners.into_iter().enumerate() {
            let next = ports[(index + 1) % count];
            let asked = Arc::clone(&asked);
            std::thread::spawn(move || {
                for stream in listener.incoming() {
                    answer(
                        &mut stream.unwrap(),
                        &asked,
                        &format!("-{word} 1 127.0.0.1:{next}\r\n"),
                        executes,
                    );
                }
            });
        }
        Self { ports, asked }
    }
}

/// A request arrives in one piece, because the client waits for every reply.
fn answer(stream: &mut TcpStream, asked: &AtomicUsize, redirection: &str, executes: fn(usize) -> bool) {
    let mut request = [0; REQUEST_BYTES];
    while let Ok(count @ 1..) = stream.read(&mut request) {
        let is_asking = request[..count].windows(6).any(|word| word.eq_ignore_ascii_case(b"ASKING"));
        let reply = if is_asking || executes(asked.fetch_add(1, Ordering::Relaxed)) {
            "+OK\r\n"
        } else {
            redirection
        };
        if stream.write_all(reply.as_bytes()).is_err() {
            return;
        }
    }
}

#[test]
#[ignore = "needs Redis"]
fn redirection_loops_end() {
    for (word, count) in [("MOVED", 2), ("MOVED", 1), ("ASK", 2), ("ASK", 1), ("MOVED", 5)] {
        let circle = Circle::start(word, count, |_| false);
        let port = circle.ports[0].to_string();
        let output = run(our_client(), &["-c", "-p", &port, "GET", "key"], b"", &[]);
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{word} among {count}: {errors}");
        assert!(errors.contains("Error: redirected 16 times, now to 127.0.0.1:"), "{errors}");
        assert_eq!(circle.asked.load(Ordering::Relaxed), FOLLOWED, "{word} among {count}");
    }
}

#[test]
#[ignore = "needs Redis"]
fn redirections_are_followed_until_nodes_agree() {
    for word in ["MOVED", "ASK"] {
        let circle = Circle::start(word, 2, |number| number >= FOLLOWED - 1);
        let port = circle.ports[0].to_string();
        let output = run(our_client(), &["-c", "-p", &port, "SET", "key", "value"], b"", &[]);
        assert_eq!((output.status.code(), output.stdout), (Some(0), b"OK\n".to_vec()), "{word}");
    }
}

#[test]
#[ignore = "needs Redis"]
fn a_redirected_subscription_is_sent_again() {
    let circle = Circle::start("MOVED", 2, |_| false);
    let port = circle.ports[0].to_string();
    let output = run(our_client(), &["-c", "-p", &port, "SSUBSCRIBE", "channel"], b"", &[]);
    assert_eq!((output.status.code(), circle.asked.load(Ordering::Relaxed)), (Some(1), FOLLOWED));
}

#[test]
#[ignore = "needs Redis"]
fn each_repetition_may_be_redirected() {
    let circle = Circle::start("MOVED", 2, |number| number % 2 == 1);
    let port = circle.ports[0].to_string();
    let output = run(our_client(), &["-c", "-r", "20", "-p", &port, "SET", "key", "value"], b"", &[]);
    assert_eq!((output.status.code(), output.stdout), (Some(0), b"OK\n".repeat(20)));
}
