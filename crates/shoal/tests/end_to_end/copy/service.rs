//! A relay that makes a server look like a managed service. It cannot pass a replication stream.

use crate::support::Server;
use shoal_protocol::value::{Decoder, Value, encode_request};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};

#[derive(Clone, Copy)]
pub struct Service {
    /// The commands that get `refusal`, besides REPLCONF and PSYNC.
    pub refused: &'static [&'static str],
    /// An empty text closes the connection.
    pub refusal: &'static str,
    /// INFO lacks the lines with these beginnings.
    pub hidden: &'static [&'static str],
}

impl Service {
    pub const PLAIN: Self = Self { refused: &[], refusal: "ERR Command disallowed", hidden: &[] };

    /// Returns its address. Its threads end with the tests.
    pub fn before(self, server: &Server) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let target = server.address();
        std::thread::spawn(move || {
            for mut near in listener.incoming().flatten() {
                let Ok(mut far) = TcpStream::connect(&target) else { continue };
                std::thread::spawn(move || {
                    self.serve(&mut near, &mut far);
                    _ = far.shutdown(Shutdown::Both);
                });
            }
        });
        address
    }

    fn serve(self, near: &mut TcpStream, far: &mut TcpStream) -> Option<()> {
        near.set_nodelay(true).ok()?;
        let [mut requests, mut replies] = [Decoder::new(), Decoder::new()];
        loop {
            let request = receive(near, &mut requests)?.0;
            let words = Vec::from_iter(request.as_elements()?.iter().filter_map(Value::as_bytes));
            let name = String::from_utf8_lossy(words[0]);
            if ["REPLCONF", "PSYNC"].iter().chain(self.refused).any(|refused| *refused == name) {
                (!self.refusal.is_empty()).then_some(())?;
                near.write_all(format!("-{}\r\n", self.refusal).as_bytes()).ok()?;
                continue;
            }
            let mut encoded = Vec::new();
            encode_request(&words, &mut encoded);
            far.write_all(&encoded).ok()?;
            if name == "PSUBSCRIBE" {
                let mut events = far.try_clone().ok()?;
                let mut client = near.try_clone().ok()?;
                std::thread::spawn(move || std::io::copy(&mut events, &mut client));
                return std::io::copy(near, far).ok().map(drop);
            }
            let (reply, mut bytes) = receive(far, &mut replies)?;
            if name == "INFO" && !reply.is_error() {
                let info = reply.as_text()?;
                let is_shown = |line: &&str| !self.hidden.iter().any(|start| line.starts_with(start));
                let text = String::from_iter(info.split_inclusive('\n').filter(is_shown));
                bytes = format!("${}\r\n{text}\r\n", text.len()).into_bytes();
            }
            near.write_all(&bytes).ok()?;
        }
    }
}

/// Returns the next value, and the bytes that were read for it.
fn receive(stream: &mut TcpStream, decoder: &mut Decoder) -> Option<(Value, Vec<u8>)> {
    let mut bytes = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        if let Some(value) = decoder.next_value().ok()? {
            return Some((value, bytes));
        }
        let count = stream.read(&mut buffer).ok().filter(|count| *count > 0)?;
        decoder.feed(&buffer[..count]);
        bytes.extend(&buffer[..count]);
    }
}
