//! Receives a snapshot on a blocking connection. The machines of `shoal-replication` read all bytes.
//!
//! ```text
//!   Receiver::psync ─▶ answer ─▶ snapshot ─▶ Snapshot::next_piece …   backups with their streams
//!   Snapshot::sync ────────────────────────▶ Snapshot::next_piece …   `--rdb`, `--replica` and
//!                                                                     `--cluster backup`
//! ```
//! The caller logs in and sends REPLCONF before. The stream that follows the snapshot stays in the
//! connection.

use crate::error::{OrFail, Outcome, fail};
use crate::operator::Operator;
use shoal_client::{Client, ClientError};
use shoal_replication::{Handshake, Output, ReplicationId, Resume, Transfer};
use std::fs::File;
use std::io::Write;
use std::path::Path;

pub use shoal_replication::Framing;

/// A request to a primary, until its snapshot or its stream begins.
pub struct Receiver<'a> {
    connection: &'a mut Client,
    handshake: Handshake,
    /// The handshake has at most two lines that are not empty, so this list stays short.
    outputs: Vec<Output>,
}

/// The reply to PSYNC.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    /// The stream continues. The value is its new ID, if the primary has sent one.
    Continued(Option<ReplicationId>),
    /// A snapshot follows. The stream with this ID continues after this offset.
    Snapshot(ReplicationId, u64),
    /// The line of the primary, with the minus of an error.
    Refused(String),
}

/// A snapshot that is arriving.
pub struct Snapshot<'a> {
    connection: &'a mut Client,
    framing: Framing,
    /// `None` after the last byte.
    transfer: Option<Transfer>,
    /// The bytes of one read.
    piece: Vec<u8>,
    received_bytes: u64,
}

impl<'a> Receiver<'a> {
    /// Asks for the stream from `resume` on, or else for a snapshot and the stream after it.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn psync(connection: &'a mut Client, resume: Option<Resume>) -> Result<Self, ClientError> {
        Self::start(connection, |outputs| Handshake::with_psync(resume, outputs))
    }

    /// Waits for the reply to PSYNC.
    ///
    /// # Errors
    /// The connection has failed.
    pub fn answer(&mut self) -> Outcome<Answer> {
        loop {
            match (self.handshake.origin(), self.handshake.refusal(), self.outputs.last()) {
                (Some((id, offset)), ..) => return Ok(Answer::Snapshot(id, offset)),
                (_, Some(line), _) => return Ok(Answer::Refused(line.to_owned())),
                (.., Some(Output::Continue(id))) => return Ok(Answer::Continued(*id)),
                _ => self.read()?,
            }
        }
    }

    /// Waits until the primary has prepared its snapshot.
    ///
    /// # Errors
    /// The connection has failed, or the primary sends no snapshot.
    pub fn snapshot(mut self) -> Outcome<Snapshot<'a>> {
        let framing = loop {
            match (self.handshake.refusal(), self.outputs.last()) {
                (Some(line), _) => fail!(Node: "SYNC with master failed: {line}"),
                (_, Some(Output::Snapshot { framing, .. })) => break *framing,
                _ => self.read()?,
            }
        };
        let transfer = (framing != Framing::Length(0)).then(|| Transfer::new(framing));
        Ok(Snapshot { connection: self.connection, framing, transfer, piece: Vec::new(), received_bytes: 0 })
    }

    fn start(
        connection: &'a mut Client,
        begin: impl FnOnce(&mut Vec<Output>) -> Handshake,
    ) -> Result<Self, ClientError> {
        let mut outputs = Vec::new();
        let handshake = begin(&mut outputs);
        for output in outputs.drain(..) {
            if let Output::Send(request) = output {
                connection.send_raw(&request)?;
            }
        }
        Ok(Self { connection, handshake, outputs })
    }

    fn read(&mut self) -> Outcome {
        let Self { connection, handshake, outputs } = self;
        if !handshake.awaits_data()
            || connection.receive_part(|bytes| handshake.receive(bytes, outputs)).is_err()
        {
            fail!(Node: "Error reading bulk length while SYNCing");
        }
        Ok(())
    }
}

impl<'a> Snapshot<'a> {
    /// Asks for a snapshot with SYNC instead of the queued requests, and waits until it begins.
    ///
    /// # Errors
    /// The connection has failed, or the primary sends no snapshot.
    pub fn sync(connection: &'a mut Client) -> Outcome<Self> {
        connection.forget_queued();
        Receiver::start(connection, Handshake::with_sync)
            .or_else(|_| fail!(Node: "Error writing to master"))?
            .snapshot()
    }

    /// The length of the snapshot, or the mark that ends it.
    pub fn framing(&self) -> Framing {
        self.framing
    }

    /// The size of all pieces so far.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    /// Returns the next bytes of the file, possibly none. Returns `None` after its end.
    ///
    /// # Errors
    /// The connection has failed.
    pub fn next_piece(&mut self) -> Outcome<Option<&[u8]>> {
        let Some(transfer) = &mut self.transfer else { return Ok(None) };
        self.piece.clear();
        let mut is_complete = false;
        let read = self.connection.receive_part(|bytes| {
            let received = transfer.receive(bytes, &mut |part| self.piece.extend_from_slice(part));
            is_complete = received.is_complete;
            received.consumed
        });
        read.or_else(|_| fail!(Node: "Error reading RDB payload while SYNCing"))?;
        self.transfer.take_if(|_| is_complete);
        self.received_bytes += self.piece.len() as u64;
        Ok(Some(&self.piece))
    }
}

/// Fetches a snapshot from a server and writes it to a file. The path `-` means no file. The connection
/// cannot be used afterwards. `watch` receives each piece, and the total length if the server reports one.
pub fn fetch(
    connection: &mut Client,
    path: &Path,
    operator: &Operator,
    mut watch: impl FnMut(&[u8], Option<u64>),
) -> Outcome {
    let mut snapshot = Snapshot::sync(connection)?;
    let name = path.display();
    let length = if let Framing::Length(length) = snapshot.framing() { Some(length) } else { None };
    let amount = length
        .map_or("bytes of bulk transfer until EOF marker".to_owned(), |length| format!("{length} bytes"));
    operator.warn(&format!("SYNC sent to master, writing {amount} to '{name}'"));
    let file = (path != Path::new("-")).then(|| File::create(path));
    let mut file = file.transpose().or_fail(format_args!("Error opening '{name}'"))?;
    while let Some(piece) = snapshot.next_piece()? {
        watch(piece, length);
        file.as_mut().map_or(Ok(()), |file| file.write_all(piece)).or_fail("Error writing data to file")?;
    }
    match length {
        Some(_) => operator.warn("Transfer finished with success."),
        None => operator
            .warn(&format!("Transfer finished with success after {} bytes", snapshot.received_bytes())),
    }
    file.map_or(Ok(()), |file| file.sync_all()).or_fail(format_args!("Fail to fsync '{name}'"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_client::Timeouts;
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::time::Duration;

    const ID: &str = "0123456789012345678901234567890123456789";
    const STREAM: &str = "*1\r\n$4\r\nPING\r\n";

    /// A connection whose primary has sent these bytes, and sends no others.
    fn connection(sent: &str) -> (Client, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().into();
        let client = Client::connect(&address, Timeouts::all(Duration::from_secs(60))).unwrap();
        let mut primary = listener.accept().unwrap().0;
        primary.write_all(sent.as_bytes()).unwrap();
        primary.shutdown(Shutdown::Write).unwrap();
        (client, primary)
    }

    fn whole(mut snapshot: Snapshot<'_>) -> Outcome<String> {
        let mut bytes = Vec::new();
        while let Some(piece) = snapshot.next_piece()? {
            bytes.extend_from_slice(piece);
        }
        assert_eq!(snapshot.received_bytes(), bytes.len() as u64);
        Ok(String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn the_stream_after_a_snapshot_stays_in_the_connection() {
        let marked = format!("$EOF:{ID}\r\nREDIS{ID}");
        for (sent, expected) in [("$5\r\nREDIS", "REDIS"), (&marked, "REDIS"), ("$0\r\n", "")] {
            let (mut client, _primary) = connection(&format!("\n\n{sent}{STREAM}"));
            assert_eq!(Snapshot::sync(&mut client).and_then(whole).unwrap(), expected);
            assert_eq!(client.receive().unwrap().as_elements().unwrap()[0].as_text().unwrap(), "PING");
        }
    }

    #[test]
    fn a_missing_or_short_snapshot_is_an_error() {
        for (sent, expected) in [
            ("-NOPERM no\r\n", "SYNC with master failed: -NOPERM no"),
            ("$EOF:short\r\n", "SYNC with master failed: $EOF:short"),
            ("\n$5", "Error reading bulk length while SYNCing"),
            (&"$".repeat(5000), "Error reading bulk length while SYNCing"),
            ("$6\r\nREDIS", "Error reading RDB payload while SYNCing"),
            (&format!("$EOF:{ID}\r\nREDIS"), "Error reading RDB payload while SYNCing"),
        ] {
            let (mut client, _primary) = connection(sent);
            assert_eq!(Snapshot::sync(&mut client).and_then(whole).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn psync_has_three_answers() {
        let id = ReplicationId::parse(ID.as_bytes()).unwrap();
        for (sent, expected, snapshot) in [
            (format!("+FULLRESYNC {ID} 7\r\n$5\r\nREDIS"), Answer::Snapshot(id, 7), Some("REDIS")),
            (format!("+CONTINUE {ID}\r\n{STREAM}"), Answer::Continued(Some(id)), None),
            ("-LOADING now\r\n".to_owned(), Answer::Refused("-LOADING now".to_owned()), None),
        ] {
            let (mut client, _primary) = connection(&sent);
            let mut receiver = Receiver::psync(&mut client, Some(Resume { id, next_offset: 8 })).unwrap();
            assert_eq!(receiver.answer().unwrap(), expected);
            assert_eq!(receiver.snapshot().and_then(whole).ok().as_deref(), snapshot);
        }
    }
}
