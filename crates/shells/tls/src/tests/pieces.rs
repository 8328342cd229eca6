//! Connections whose bytes are cut and joined at random, with a reader that relies on events.

use super::*;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

/// One direction of a connection.
#[derive(Default)]
struct Wire {
    travelling: VecDeque<u8>,
    arrived: VecDeque<u8>,
    is_broken: bool,
}

const WIRE_BYTES: usize = 100_000;

struct Socket {
    input: Rc<RefCell<Wire>>,
    output: Rc<RefCell<Wire>>,
}

impl Socket {
    /// Returns whether the reader gets an event.
    fn deliver(&self, count: usize) -> bool {
        let Wire { travelling, arrived, .. } = &mut *self.input.borrow_mut();
        let count = count.min(travelling.len());
        arrived.extend(&travelling.make_contiguous()[..count]);
        travelling.drain(..count);
        count > 0
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let arrived = &mut self.input.borrow_mut().arrived;
        if arrived.make_contiguous().is_empty() {
            Err(ErrorKind::WouldBlock.into())
        } else {
            arrived.read(buffer)
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let mut wire = self.output.borrow_mut();
        match bytes.len().min(WIRE_BYTES - wire.travelling.len()) {
            _ if wire.is_broken => Err(ErrorKind::BrokenPipe.into()),
            0 => Err(ErrorKind::WouldBlock.into()),
            count => wire.travelling.write(&bytes[..count]),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A server and a client. Only the client has certainly finished its handshake.
fn begin(tls: &Tls) -> [TlsStream<Socket>; 2] {
    let input = Rc::default();
    let output = Rc::default();
    let mut server = tls.accept(Socket { input: Rc::clone(&output), output: Rc::clone(&input) }).unwrap();
    let mut client = tls.connect(Socket { input, output }, "localhost").unwrap();
    while !client.handshake().unwrap() {
        server.socket().deliver(usize::MAX);
        server.handshake().unwrap();
        client.socket().deliver(usize::MAX);
    }
    [server, client]
}

struct Side {
    stream: TlsStream<Socket>,
    sent: usize,
    received: Vec<u8>,
    may_read: bool,
    has_seen_end: bool,
}

impl Side {
    fn step(&mut self, bytes: &[u8], random: &mut fastrand::Rng) {
        let largest = [40, 5000, 70_000, 200_000][random.usize(..4)];
        let size = random.usize(1..largest);
        let result = match random.u8(..3) {
            0 => return self.may_read |= self.stream.socket().deliver(size),
            1 => self
                .stream
                .write(&bytes[self.sent..bytes.len().min(self.sent + size)])
                .map(|count| self.sent += count),
            _ if std::mem::take(&mut self.may_read) => {
                let mut buffer = vec![0; size];
                self.stream.read(&mut buffer).map(|count| {
                    self.received.extend_from_slice(&buffer[..count]);
                    self.has_seen_end = count == 0;
                    self.may_read = count == size || self.stream.may_have_more();
                })
            }
            _ => Ok(()),
        };
        if let Err(error) = result {
            assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}");
        }
    }
}

#[test]
#[ignore = "long"]
fn all_bytes_and_the_end_arrive_in_any_pieces() {
    let (_directory, settings) = made();
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let protocols = if random.bool() { "TLSv1.2" } else { "TLSv1.3" }.to_owned();
        let tls = Tls::load(&Settings { protocols, ..settings.clone() }).unwrap();
        let mut bytes = vec![0; random.usize(1..300_000)];
        random.fill(&mut bytes);
        let [mut server, mut client] = begin(&tls).map(|stream| Side {
            stream,
            sent: 0,
            received: Vec::new(),
            may_read: false,
            has_seen_end: false,
        });
        let has_arrived = (0..5000).any(|_| {
            server.step(&bytes, &mut random);
            if client.sent < bytes.len() || client.received.len() < bytes.len() {
                client.step(&bytes, &mut random);
            } else {
                client.stream.end();
                let _ = client.stream.flush();
            }
            server.has_seen_end
        });
        assert!(has_arrived && server.received == bytes && client.received == bytes, "seed {seed}");
    }
}

#[test]
fn a_request_between_handshake_and_end_arrives() {
    let (_directory, settings) = made();
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        let tls = Tls::load(&Settings { protocols: protocols.to_owned(), ..settings.clone() }).unwrap();
        for end in ["announced", "reset", "damaged"] {
            let [mut server, mut client] = begin(&tls);
            client.write_all(b"last").unwrap();
            if end == "damaged" {
                client.socket_mut().write_all(b"no record").unwrap();
            }
            drop(client);
            server.socket().output.borrow_mut().is_broken = end == "reset";
            server.socket().deliver(usize::MAX);
            assert!(server.handshake().unwrap(), "{protocols} {end}");
            assert_eq!(server.read(&mut [0; 10]).unwrap(), 4);
            assert_eq!(server.write(b"reply").is_ok(), end == "announced");
            assert!(server.may_have_more());
            assert_eq!(server.read(&mut [0; 10]).ok(), (end != "damaged").then_some(0));
        }
    }
}

#[test]
fn writing_works_between_the_records_of_a_ticket() {
    let (_directory, settings) = made();
    let mut tls = Tls::load(&settings).unwrap();
    Arc::make_mut(tls.server.as_mut().unwrap()).max_fragment_size = Some(64);
    let [mut server, mut client] = begin(&tls);
    server.socket().deliver(usize::MAX);
    server.write_all(b"x").unwrap();
    while client.read(&mut [0]).is_err() {
        assert!(client.socket().deliver(30));
        client.write_all(b"y").unwrap();
    }
}

#[test]
fn a_ticket_does_not_outlive_its_ca() {
    let (_directory, settings) = made();
    let mut tls = Tls::load(&settings).unwrap();
    Arc::make_mut(&mut tls.client).resumption = rustls::client::Resumption::default();
    for is_trusted in [true, true, false] {
        if !is_trusted {
            tls.cas = Arc::new(cas::CertificateAuthorities::new(Vec::new()));
        }
        let [mut server, mut client] = begin(&tls);
        client.write_all(b"x").unwrap();
        server.socket().deliver(usize::MAX);
        assert_eq!(server.handshake().is_ok(), is_trusted);
        assert_eq!(server.read(&mut [0]).is_ok(), is_trusted);
        client.socket().deliver(usize::MAX);
        assert!(client.read(&mut [0]).is_err(), "only a ticket arrives");
    }
}
