//! A relay that cuts and joins the bytes of connections at random.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use crate::Certificates;
use shoal_state_machine::Rng;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

/// Returns a port that leads to `target` until the tests end.
pub fn before(target: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    eprintln!("the cutter before port {target} has the seed {port}");
    let mut rng = Rng::new(port.into());
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(("127.0.0.1", target)) else { continue };
            for (from, to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                let rng = rng.fork();
                std::thread::spawn(move || pass(from, to, rng));
            }
        }
    });
    port
}

fn pass(mut from: TcpStream, mut to: TcpStream, mut rng: Rng) -> std::io::Result<()> {
    to.set_nodelay(true)?;
    from.set_read_timeout(Some(Duration::from_millis(1)))?;
    loop {
        let mut piece = Vec::new();
        let result = (&mut from).take(size(&mut rng) as u64).read_to_end(&mut piece);
        to.write_all(&piece)?;
        if result.map_or_else(|error| error.kind() != ErrorKind::WouldBlock, |count| count == 0) {
            return to.shutdown(Shutdown::Write);
        }
    }
}

/// Returns a size around those of headers, records or buffers.
pub fn size(rng: &mut Rng) -> usize {
    let largest = [20, 20_000, 70_000, 200_000][rng.below(4) as usize];
    1 + rng.below(largest) as usize
}

/// Sends pipelines of random sizes over TLS and a cutter. `exchange` returns a request with this value, and its reply.
pub fn check_pipelines(own: &Certificates, target: u16, exchange: impl Fn(&str) -> (String, String)) {
    let port = before(target);
    let mut rng = Rng::new(port.into());
    for _ in 0..5 {
        let mut stream = own.connect(port);
        for _ in 0..12 {
            let value = "x".repeat(if rng.below(2) == 0 { 1000 } else { size(&mut rng) });
            let (request, reply) = exchange(&format!("${}\r\n{value}\r\n", value.len()));
            let count = (size(&mut rng) / value.len()).clamp(1, 200);
            stream.write_all(request.repeat(count).as_bytes()).unwrap();
            let mut received = vec![0; reply.len() * count];
            stream.read_exact(&mut received).unwrap();
            assert!(received == reply.repeat(count).as_bytes());
        }
    }
}
