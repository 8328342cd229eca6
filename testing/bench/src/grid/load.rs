//! The clients of the grid. Each of them sends its next operations when it has the replies to the last ones.

use super::cells::{Cell, VALUE_BYTES};
use super::setup::Group;
use shoal_harness::{LATER, Outcome};
use shoal_state_machine::Rng;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const CLIENTS: usize = 50;
const READ_BYTES: usize = 128 * 1024;

trait Socket: Read + Write {}

impl<S: Read + Write> Socket for S {}

pub struct Load {
    clients: Vec<BufReader<Box<dyn Socket>>>,
    /// Random letters, as many as the largest value has.
    value: Vec<u8>,
    requests: Vec<u8>,
    random: Rng,
}

impl Load {
    pub fn connect(group: &Group) -> Outcome<Self> {
        let clients = (0..CLIENTS).map(|_| Ok(BufReader::with_capacity(READ_BYTES, open(group)?)));
        let clients = clients.collect::<io::Result<_>>().map_err(|error| error.to_string())?;
        let mut random = Rng::new(1);
        let length = VALUE_BYTES.into_iter().max().unwrap_or(0);
        let value = (0..length).map(|_| b'a' + (random.next_u64() % 26) as u8).collect();
        Ok(Self { clients, value, requests: Vec::new(), random })
    }

    /// Writes each value of the dataset once.
    pub fn fill(&mut self, write: &Cell) -> Outcome<()> {
        for first in (0..write.values()).step_by(CLIENTS) {
            let count = CLIENTS.min(write.values() - first);
            (0..count).try_for_each(|client| self.send(client, write, [first + client]))?;
            (0..count).try_for_each(|client| self.receive(client, write, 1))?;
        }
        Ok(())
    }

    /// Runs operations on random values, for at least this time. Returns their number.
    pub fn run(&mut self, cell: &Cell, duration: Duration) -> Outcome<usize> {
        let began = Instant::now();
        let mut laps = 0;
        while laps == 0 || began.elapsed() < duration {
            for client in 0..CLIENTS {
                if laps > 0 {
                    self.receive(client, cell, cell.pipeline)?;
                }
                let draw = |_| self.random.next_u64() as usize % cell.values();
                let numbers = Vec::from_iter((0..cell.pipeline).map(draw));
                self.send(client, cell, numbers)?;
            }
            laps += 1;
        }
        (0..CLIENTS).try_for_each(|client| self.receive(client, cell, cell.pipeline))?;
        Ok(laps * CLIENTS * cell.pipeline)
    }

    fn send(&mut self, client: usize, cell: &Cell, numbers: impl IntoIterator<Item = usize>) -> Outcome<()> {
        self.requests.clear();
        numbers.into_iter().for_each(|number| cell.encode(number, &self.value, &mut self.requests));
        self.clients[client].get_mut().write_all(&self.requests).map_err(|error| error.to_string())
    }

    fn receive(&mut self, client: usize, cell: &Cell, operations: usize) -> Outcome<()> {
        for _ in 0..operations * cell.requests() {
            let bytes = skip_reply(&mut self.clients[client]).map_err(|error| error.to_string())?;
            if !cell.is_write && bytes < cell.value_bytes {
                return Err(format!("{}: a reply lacks the value", cell.name()));
            }
        }
        Ok(())
    }
}

fn open(group: &Group) -> io::Result<Box<dyn Socket>> {
    if let Some(tls) = &group.tls {
        let mut stream = tls.certificates.connect(tls.port.number());
        stream.socket().set_nodelay(true)?;
        stream.handshake()?;
        return Ok(Box::new(stream));
    }
    let stream = TcpStream::connect(("127.0.0.1", group.primary.port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(LATER))?;
    Ok(Box::new(stream))
}

/// Reads one reply of RESP2, and returns the length of all its strings. It copies none of them, so that the
/// server stays busy.
fn skip_reply(input: &mut impl BufRead) -> io::Result<usize> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    let count = line.get(1..).and_then(|digits| digits.trim_end().parse::<usize>().ok());
    match (line.bytes().next(), count) {
        (Some(b'+' | b':'), _) => Ok(0),
        (Some(b'*'), Some(count)) => (0..count).map(|_| skip_reply(input)).sum(),
        (Some(b'$'), Some(length)) => skip_bytes(input, length + 2).map(|()| length),
        _ => Err(io::Error::other(format!("unexpected reply {line:?}"))),
    }
}

fn skip_bytes(input: &mut impl BufRead, mut left: usize) -> io::Result<()> {
    while left > 0 {
        let count = input.fill_buf()?.len().min(left);
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        input.consume(count);
        left -= count;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::skip_reply;

    #[test]
    fn replies_are_skipped_and_errors_are_not() {
        let mut input = &b"+OK\r\n*2\r\n$3\r\na\nc\r\n*1\r\n$2\r\nde\r\n$-1\r\n-ERR no\r\n$5\r\nab"[..];
        let lengths = [(); 5].map(|()| skip_reply(&mut input).ok());
        assert_eq!(lengths, [Some(0), Some(5), None, None, None]);
    }
}
