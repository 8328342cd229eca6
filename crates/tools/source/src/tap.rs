//! A connection that reads a primary as a replica would, but never confirms anything. Only `reader` drives
//! it.

use crate::digests::{self, SlotDigests};
use crate::{Error, ErrorKind, Outcome, fail};
use shoal_client::{Client, ClientError};
use shoal_formats::destination::{AUX as COPY_AUX, CopyRecord, CopyState};
use shoal_formats::rdb::{LINEAGE_AUX, RdbChecksum, RdbEntry, RdbError, RdbEvent, RdbOpen, RdbReader};
use shoal_manager::snapshot::{Answer, Receiver};
use shoal_replication::{Handshake, Lineage, ReplicationId, Resume};
use std::fs::File;
use std::io::Write as _;
use std::time::{Duration, Instant};

/// The silence after which a connection ends. It is the default of `repl-timeout`.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);
/// The longest wait for the next bytes of a stream.
pub const POLL_TIME: Duration = Duration::from_millis(50);
const ACKNOWLEDGE_TIME: Duration = Duration::from_millis(500);
const BROKEN_SNAPSHOT: &str = "the connection has ended during the snapshot. The server's log has the reason. On a slow line, \
    the writes meanwhile can exceed `client-output-buffer-limit replica`";
const DAMAGED_SNAPSHOT: &str = "the snapshot does not match its own checksum, so it is not used. It was changed on its way, or \
    on the server's disk";

pub struct Greeting<'a> {
    /// The name in CLIENT LIST.
    pub name: &'a str,
    /// The time for which the primary writes marks after the end of the connection.
    pub lease_s: u64,
    /// The primary writes the snapshot to its disk at once, instead of waiting for further replicas.
    /// This suits an empty one.
    pub is_urgent: bool,
}

/// The place after which a stream continues.
#[derive(Clone, Debug)]
pub struct ResumePoint {
    pub replication_id: String,
    /// The offset of the last known byte.
    pub offset: u64,
}

pub(crate) struct Tap {
    client: Client,
    is_marked: bool,
    lineage: Lineage,
    /// The times of the last bytes and of the last acknowledgement, once the stream has begun.
    times: Option<(Instant, Instant)>,
}

/// The reply to PSYNC.
pub enum Beginning<'a> {
    /// The value is the new ID of the stream, if the primary has sent one.
    Continued(Option<String>),
    /// The stream begins after the offset `origin`.
    Snapshot { replication_id: String, origin: u64, download: Download<'a> },
}

/// A snapshot that the primary has promised.
pub struct Download<'a> {
    receiver: Box<Receiver<'a>>,
    /// The lineage that the primary has shown in INFO.
    shown: Lineage,
}

/// A snapshot that has arrived with the right checksum.
#[derive(Clone, Debug)]
pub struct Received {
    pub bytes: u64,
    /// `None` unless the whole snapshot was parsed.
    pub contents: Option<Contents>,
}

/// The facts that only a whole, valid snapshot gives.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The version of the RDB format.
    pub version: u16,
    pub keys: u64,
    pub digests: SlotDigests,
    /// The digests that the file itself has. Only the snapshots of a backup have them.
    pub stored_digests: Option<SlotDigests>,
    /// The first key of a module that Shoal lacks.
    pub foreign_key: Option<Vec<u8>>,
    /// It lacks the stream of the snapshot itself.
    pub lineage: Lineage,
    /// The server is the destination of a copy that is still filling it.
    pub is_partial: bool,
}

/// Parses a snapshot while it arrives.
pub struct SnapshotParser {
    /// `None` after the end, and after an error.
    reader: Option<RdbReader>,
    contents: Contents,
    /// The database of the next key.
    database: u64,
    /// `None` before the end of the file.
    result: Option<Result<(), RdbError>>,
}

impl Tap {
    /// # Errors
    /// The connection has failed, or the server does not know REPLCONF.
    pub fn greet(mut client: Client, Greeting { name, lease_s, is_urgent }: Greeting<'_>) -> Outcome<Self> {
        client.call(&["CLIENT", "SETNAME", name])?;
        // Redis forgets its previous ID when the first reader arrives, and its snapshots have no lineage.
        let lineage = Lineage::of_info(&client.text(&["INFO", "replication"])?);
        let words = Handshake::capabilities();
        let chosen = words[1..].as_chunks().0.iter().filter(|[_, name]| !is_urgent || name != b"eof");
        client.run(&Vec::from_iter(words[..1].iter().chain(chosen.flatten())))?;
        // Older servers refuse what they do not know.
        client.call(&Handshake::VERSION)?;
        let is_marked = client.call(&["REPLCONF", "backup", &lease_s.to_string()])?.as_error().is_none();
        Ok(Self { client, is_marked, lineage, times: None })
    }

    /// Whether the server puts marks into its stream.
    pub fn is_marked(&self) -> bool {
        self.is_marked
    }

    /// Sends PSYNC. Without a resume point, it asks for a snapshot.
    ///
    /// # Errors
    /// The connection has failed, or the server refuses PSYNC.
    pub fn synchronise(&mut self, resume_point: Option<&ResumePoint>) -> Outcome<Beginning<'_>> {
        self.client.set_reply_timeout(Some(SILENCE_LIMIT)).map_err(ClientError::from)?;
        let resume = resume_point.and_then(|point| {
            let id = ReplicationId::parse(point.replication_id.as_bytes())?;
            Some(Resume { id, next_offset: point.offset.saturating_add(1) })
        });
        let mut receiver = Receiver::psync(&mut self.client, resume)?;
        match receiver.answer()? {
            Answer::Continued(id) => Ok(Beginning::Continued(id.map(|id| id.to_string()))),
            Answer::Snapshot(id, origin) => Ok(Beginning::Snapshot {
                replication_id: id.to_string(),
                origin,
                download: Download { receiver: Box::new(receiver), shown: self.lineage.clone() },
            }),
            Answer::Refused(reply) => {
                Err(Error::of_reply(reply.trim_start_matches('-'))
                    .reworded(|text| format!("it replies {text}")))
            }
        }
    }

    /// Returns the number of new bytes of the stream. It is 0 if none arrive within [`POLL_TIME`].
    ///
    /// # Errors
    /// The connection has ended, or is silent for too long.
    pub fn receive(&mut self, buffer: &mut [u8]) -> Outcome<usize> {
        let now = Instant::now();
        let is_first = self.times.is_none();
        let (heard_at, acknowledged_at) = self.times.get_or_insert((now, now));
        if is_first {
            self.client.set_reply_timeout(Some(POLL_TIME)).map_err(ClientError::from)?;
        }
        if is_first || acknowledged_at.elapsed() >= ACKNOWLEDGE_TIME {
            // The offset 0 keeps the connection, and counts for no WAIT of Redis.
            self.client.send(&["REPLCONF", "ACK", "0"])?;
            *acknowledged_at = now;
        }
        match self.client.receive_raw(buffer).map_err(ClientError::from) {
            Ok(0) => Err(ClientError::Closed.into()),
            Ok(count) => {
                *heard_at = Instant::now();
                Ok(count)
            }
            Err(error) if error.is_timeout() && heard_at.elapsed() < SILENCE_LIMIT => Ok(0),
            Err(error) if error.is_timeout() => {
                fail!(Server: "it has sent nothing for {} seconds", SILENCE_LIMIT.as_secs())
            }
            Err(ClientError::Io(error)) if error.kind() == std::io::ErrorKind::Interrupted => Ok(0),
            Err(error) => Err(error.into()),
        }
    }
}

impl Download<'_> {
    /// Writes the snapshot. `see` gets each piece first.
    /// Only a snapshot that `is_parsed` can justify a deletion.
    ///
    /// # Errors
    /// The connection, the file or `see` has failed.
    /// Or the snapshot is damaged, so that it must replace no older data.
    pub fn save(
        self,
        file: &mut File,
        is_parsed: bool,
        mut see: impl FnMut(&[u8]) -> Outcome,
    ) -> Outcome<Received> {
        let mut snapshot = self.receiver.snapshot()?;
        let mut checksum = RdbChecksum::default();
        let mut parser = is_parsed.then(|| SnapshotParser::new(self.shown));
        while let Some(piece) = snapshot.next_piece().map_err(|_| ErrorKind::Server.error(BROKEN_SNAPSHOT))? {
            see(piece)?;
            checksum.feed(piece);
            parser.iter_mut().for_each(|parser| parser.feed(piece));
            file.write_all(piece).map_err(Error::of_spool)?;
        }
        if !checksum.is_intact() {
            return Err(ErrorKind::Server.error(DAMAGED_SNAPSHOT));
        }
        Ok(Received { bytes: snapshot.received_bytes(), contents: parser.and_then(SnapshotParser::finish) })
    }
}

impl SnapshotParser {
    /// `lineage` counts unless the snapshot has its own.
    pub fn new(lineage: Lineage) -> Self {
        let reader = Some(RdbReader::new(true).with_foreign_modules());
        Self { reader, contents: Contents { lineage, ..Contents::default() }, database: 0, result: None }
    }

    pub fn feed(&mut self, bytes: &[u8]) {
        let Some(reader) = &mut self.reader else { return };
        reader.feed(bytes);
        while self.result.is_none() {
            match reader.next() {
                Ok(None) => return,
                Ok(Some(RdbEvent::End { .. })) => self.result = Some(Ok(())),
                Ok(Some(RdbEvent::SelectDatabase(index))) => self.database = index,
                Ok(Some(event)) => self.contents.see(self.database, &event),
                Err(error) => self.result = Some(Err(error)),
            }
        }
        self.reader = None;
    }

    /// The reason why the bytes so far cannot be parsed.
    pub fn error(&self) -> Option<&RdbError> {
        self.result.as_ref()?.as_ref().err()
    }

    /// Returns `None` if the bytes were not a whole snapshot that this release can read.
    pub fn finish(self) -> Option<Contents> {
        matches!(self.result, Some(Ok(()))).then_some(self.contents)
    }
}

impl Contents {
    fn see(&mut self, database: u64, event: &RdbEvent<'_>) {
        if let RdbEvent::Open(open) = event
            && open.is_foreign()
        {
            self.foreign_key.get_or_insert_with(|| open.key.to_vec());
        }
        match *event {
            RdbEvent::Begin { version } => self.version = version,
            RdbEvent::Entry(RdbEntry { key, notes, .. }) | RdbEvent::Open(RdbOpen { key, notes, .. }) => {
                self.keys += 1;
                self.digests.add(database, key, notes.expiry_ms);
            }
            RdbEvent::Aux { name, value } if name == LINEAGE_AUX.as_bytes() => {
                self.lineage = Lineage::parse(value).unwrap_or_default();
            }
            RdbEvent::Aux { name, value } if name == COPY_AUX.as_bytes() => {
                let record = CopyRecord::parse(value);
                self.is_partial = record.is_some_and(|record| record.state == CopyState::Copying);
            }
            RdbEvent::Aux { name, value } if name == digests::AUX.as_bytes() => {
                self.stored_digests = SlotDigests::decode(value);
            }
            _ => {}
        }
    }
}
