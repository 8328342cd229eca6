//! Fills large keys and reads huge replies. Neither handles single elements, so the client needs little CPU.

use crate::loader::connect;
use crate::server::Server;
use shoal_client::Client;
use shoal_harness::Outcome;

/// The elements of one write. They differ in their last three digits.
const BATCH: u64 = 1000;
/// The place of the number of a batch. The number has as many digits.
const BATCH_MARK: &str = "#######";
/// A PING follows the requests, so this is the end of their replies.
const END: &[u8] = b"+PONG\r\n";
const READ_BYTES: usize = 256 << 10;

/// The content of a server.
pub struct Data {
    /// The first words of the commands that add elements.
    commands: &'static [&'static str],
    /// The words of an element. Its number replaces `#`.
    element: &'static str,
    elements_per_command: u64,
    /// The command that counts the elements.
    length: &'static [&'static str],
    /// The number of elements, as a multiple of the measured size.
    factor: u64,
    unit: &'static str,
}

pub const HASH: Data = Data {
    commands: &["HSET hash"],
    element: "field:# value:#",
    elements_per_command: BATCH,
    length: &["HLEN", "hash"],
    factor: 1,
    unit: "elements",
};
pub const SETS: Data =
    Data { commands: &["SADD set", "SADD other"], element: "member:#", length: &["SCARD", "other"], ..HASH };
pub const LIST: Data =
    Data { commands: &["RPUSH list"], element: "element:#", length: &["LLEN", "list"], ..HASH };
pub const SORTED_SET: Data =
    Data { commands: &["ZADD scores"], element: "# member:#", length: &["ZCARD", "scores"], ..HASH };
pub const STREAM: Data = Data {
    commands: &["XADD stream *"],
    element: "field value:#",
    elements_per_command: 1,
    length: &["XLEN", "stream"],
    ..HASH
};
pub const KEYS: Data = Data {
    commands: &["MSET"],
    element: "key:# value",
    length: &["DBSIZE"],
    factor: 2,
    unit: "keys",
    ..HASH
};

impl Data {
    pub fn describe(&self, size: u64) -> String {
        format!("{} M {}", (self.batches(size) * BATCH) as f64 / 1e6, self.unit)
    }

    /// Replaces the content of the servers. They work at the same time.
    pub fn fill(&self, servers: &[&Server], size: u64) -> Outcome<()> {
        let mut clients = servers.iter().map(|server| connect(server.port)).collect::<Result<Vec<_>, _>>()?;
        for client in &mut clients {
            client.run(&["FLUSHALL"])?;
        }
        let (template, mut buffer) = (self.template(), vec![0; READ_BYTES]);
        let pieces: Vec<&str> = template.split(BATCH_MARK).collect();
        for batch in 0..self.batches(size) {
            let requests = pieces.join(&format!("{batch:0width$}", width = BATCH_MARK.len()));
            for client in &mut clients {
                client.send_raw(requests.as_bytes()).map_err(|error| error.to_string())?;
            }
            for (server, client) in servers.iter().zip(&mut clients) {
                server.named(skip_replies(client, &mut buffer))?;
            }
        }
        for (server, client) in servers.iter().zip(&mut clients) {
            if client.run(self.length)?.as_integer() != Some((self.batches(size) * BATCH) as i64) {
                return server.named(Err(format!("{} has not added all elements", self.commands[0])));
            }
            super::wait_until_quiet(server);
        }
        Ok(())
    }

    fn batches(&self, size: u64) -> u64 {
        (size * self.factor).div_ceil(BATCH)
    }

    /// The requests of one batch.
    fn template(&self) -> String {
        let element = |number| self.element.replace('#', &format!("{BATCH_MARK}{number:03}"));
        let elements: Vec<String> = (0..BATCH).map(element).collect();
        let mut text = String::new();
        for command in self.commands {
            for elements in elements.chunks(self.elements_per_command as usize) {
                text += &encode(&format!("{command} {}", elements.join(" ")));
            }
        }
        text + &encode("PING")
    }
}

/// Runs a command, and discards its reply.
pub fn run_unparsed(client: &mut Client, command: &str) -> Outcome<()> {
    client.send_raw((encode(command) + &encode("PING")).as_bytes()).map_err(|error| error.to_string())?;
    skip_replies(client, &mut vec![0; READ_BYTES]).map_err(|error| format!("{command}: {error}"))
}

fn encode(command: &str) -> String {
    let words: Vec<String> =
        command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", words.len(), words.concat())
}

/// Reads up to [`END`]. Fails if the first reply is an error, or shows that the command had nothing to work on.
fn skip_replies(client: &mut Client, buffer: &mut [u8]) -> Outcome<()> {
    let mut last = Vec::new();
    while last != END {
        let count = client.receive_raw(buffer).map_err(|error| error.to_string())?;
        let bytes = &buffer[..count];
        if count == 0 {
            return Err("the server has closed the connection".to_owned());
        }
        if last.is_empty() && matches!(bytes, [b'-', ..] | [_, b'0' | b'-', ..]) {
            return Err(format!("unexpected reply {}", bytes[..count.min(200)].escape_ascii()));
        }
        last.extend_from_slice(&bytes[count.saturating_sub(END.len())..]);
        last.drain(..last.len().saturating_sub(END.len()));
    }
    Ok(())
}
