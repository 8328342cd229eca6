//! A thread that reads one primary as a replica would. It writes the snapshot to a local file, so the target cannot slow it.

use super::dating::{Beginning, Dating};
use crate::catalog::{LineId, Point};
use crate::target::spool_error;
use crate::{Outcome, Target, time};
use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_manager::{Access, snapshot};
use shoal_protocol::info::{info_count, info_field, info_number};
use shoal_replication::ARRAYS_CAPABILITY;
use shoal_spanning::Slots;
use std::fs::File;
use std::io::Write as _;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::Xxh3;

/// The time for a connection, and for each reply of the handshake.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The silence after which a connection ends. It is the default of `repl-timeout`.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);
/// The time between two looks at the clock, and between two messages to the recorder.
const LOOK_TIME: Duration = Duration::from_millis(50);
const ACKNOWLEDGE_TIME: Duration = Duration::from_millis(500);
/// The size from which bytes go to the recorder at once.
const PIECE_BYTES: usize = 256 * 1024;
/// The newest Valkey whose snapshots a restore reads.
const VALKEY_VERSION: &str = "9.1.2";

pub(super) type ReaderId = u64;

pub(super) enum Report {
    /// The replication IDs of the primary. The answer is the stream to continue.
    Greeted {
        ids: Vec<String>,
        clock_lead_ms: i64,
        is_marked: bool,
        answer: SyncSender<Option<Continuation>>,
    },
    Continued {
        line: LineId,
        replication_id: String,
    },
    /// A snapshot follows.
    Began {
        replication_id: String,
        origin: u64,
    },
    Snapshot {
        file: File,
        bytes: u64,
        checksum: u64,
    },
    Stream {
        start: u64,
        bytes: Vec<u8>,
        points: Vec<Point>,
        has_changes: bool,
    },
    /// With `is_final`, another attempt would fail too.
    Ended {
        reason: String,
        is_final: bool,
    },
}

pub(super) struct Continuation {
    pub line: LineId,
    pub replication_id: String,
    pub offset: u64,
}

/// The slots that the cluster names for a primary. Its reader ends when the recorder drops them.
pub(super) type Leash = Mutex<Option<Slots>>;

pub(super) struct Reader {
    pub id: ReaderId,
    pub address: Address,
    pub access: Arc<Access>,
    pub target: Arc<Target>,
    /// The time for which the primary writes marks after the end of this reader.
    pub lease_s: u64,
    pub leash: Weak<Leash>,
    pub reports: SyncSender<(ReaderId, Report)>,
}

impl Reader {
    pub fn run(self) {
        let Err(reason) = self.read();
        let is_final =
            ["NOPERM", "NOAUTH", "WRONGPASS", "ERR unknown", "ERR unsupported", "Cannot use a temporary"];
        let is_final = is_final.iter().any(|start| reason.contains(start));
        // The recorder may have ended.
        _ = self.report(Report::Ended { reason, is_final });
    }

    fn read(&self) -> Outcome<std::convert::Infallible> {
        let client = &mut self.connect()?;
        let info = client.text(&["INFO"])?;
        if info_field(&info, "role").is_none_or(|role| role.trim() != "master") {
            return Err("it is not a primary".to_owned());
        }
        let is_marked = self.greet(client)?;
        let ids = ["master_replid", "master_replid2"].iter().filter_map(|name| info_field(&info, name));
        let (answer, answered) = mpsc::sync_channel(1);
        let ids = ids.map(|id| id.trim().to_owned()).collect();
        self.report(Report::Greeted {
            ids,
            clock_lead_ms: if is_marked { clock_lead_ms(client)? } else { 0 },
            is_marked,
            answer,
        })?;
        let (offset, is_continued) =
            self.synchronise(client, answered.recv().map_err(|error| error.to_string())?)?;
        let present = || {
            Outcome::Ok(info_count(&self.connect()?.text(&["INFO", "replication"])?, "master_repl_offset"))
        };
        let late_until = if is_marked { None } else { Some(present()?) };
        let is_cluster = info_number(&info, "cluster_enabled") == 1;
        self.follow(client, Dating::new(Beginning { offset, is_continued, is_cluster, late_until }))
    }

    fn connect(&self) -> Outcome<Client> {
        Ok(self.access.connect(&self.address, Timeouts::all(ANSWER_LIMIT))?)
    }

    /// Returns whether the server writes marks. Older servers refuse what they do not know.
    fn greet(&self, client: &mut Client) -> Outcome<bool> {
        client.call(&["CLIENT", "SETNAME", "shoal-backup"])?;
        client.run(&[
            b"REPLCONF",
            b"capa".as_slice(),
            b"eof",
            b"capa",
            b"psync2",
            b"capa",
            ARRAYS_CAPABILITY,
        ])?;
        client.call(&["REPLCONF", "version", VALKEY_VERSION])?;
        Ok(client.call(&["REPLCONF", "backup", &self.lease_s.to_string()])?.as_error().is_none())
    }

    /// Returns the offset before the stream, and whether it continues a line.
    fn synchronise(&self, client: &mut Client, wish: Option<Continuation>) -> Outcome<(u64, bool)> {
        client.set_reply_timeout(Some(SILENCE_LIMIT)).map_err(ClientError::from)?;
        match &wish {
            Some(wish) => {
                client.send(&["PSYNC", &wish.replication_id, &wish.offset.saturating_add(1).to_string()])?;
            }
            None => client.send(&["PSYNC", "?", "-1"])?,
        }
        let reply = String::from_utf8_lossy(&snapshot::read_line(client)?).into_owned();
        match (reply.split(' ').collect::<Vec<_>>().as_slice(), wish) {
            (["+CONTINUE", id @ ..], Some(Continuation { line, replication_id, offset })) => {
                let replication_id = id.first().map_or(replication_id, |id| (*id).to_owned());
                self.report(Report::Continued { line, replication_id })?;
                Ok((offset, true))
            }
            (["+FULLRESYNC", id, offset], _) => {
                let origin = offset.parse().map_err(|_| format!("it replies {reply}"))?;
                self.report(Report::Began { replication_id: (*id).to_owned(), origin })?;
                self.take_snapshot(client)?;
                Ok((origin, false))
            }
            _ => Err(format!("it replies {}", reply.trim_start_matches('-'))),
        }
    }

    fn take_snapshot(&self, client: &mut Client) -> Outcome {
        let (mut file, mut checksum) = (self.target.spool_file()?, Xxh3::new());
        let payload = snapshot::announcement(client)?;
        let bytes = snapshot::transfer(client, payload, |piece| {
            self.slots()?;
            checksum.update(piece);
            Ok(file.write_all(piece).map_err(|error| spool_error(&error))?)
        })?;
        self.report(Report::Snapshot { file, bytes, checksum: checksum.digest() })
    }

    fn follow(&self, client: &mut Client, mut dating: Dating) -> Outcome<std::convert::Infallible> {
        client.set_reply_timeout(Some(LOOK_TIME)).map_err(ClientError::from)?;
        let (mut buffer, mut bytes) = (vec![0; PIECE_BYTES], Vec::new());
        let (mut heard_at, mut reported_at, mut acknowledged_at) =
            (Instant::now(), Instant::now(), None::<Instant>);
        loop {
            if acknowledged_at.is_none_or(|at| at.elapsed() >= ACKNOWLEDGE_TIME) {
                // The offset 0 keeps the connection, and counts for no WAIT of Redis.
                client.send(&["REPLCONF", "ACK", "0"])?;
                acknowledged_at = Some(Instant::now());
            }
            let received = client.receive_raw(&mut buffer).map_err(ClientError::from);
            let slots = self.slots()?;
            match received {
                Ok(0) => return Err(ClientError::Closed.into()),
                Ok(count) => {
                    heard_at = Instant::now();
                    dating.see_arrival(time::now_ms(), slots.as_ref());
                    dating.feed(&buffer[..count])?;
                    bytes.extend_from_slice(&buffer[..count]);
                }
                Err(error) if error.is_timeout() && heard_at.elapsed() < SILENCE_LIMIT => {}
                Err(ClientError::Io(error)) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
            dating.see_clock(time::now_ms(), slots.as_ref());
            let points = dating.take_points();
            if !points.is_empty()
                || bytes.len() >= PIECE_BYTES
                || !bytes.is_empty() && reported_at.elapsed() >= LOOK_TIME
            {
                let start = dating.offset() - bytes.len() as u64;
                self.report(Report::Stream {
                    start,
                    bytes: std::mem::take(&mut bytes),
                    points,
                    has_changes: dating.take_activity(),
                })?;
                reported_at = Instant::now();
            }
        }
    }

    /// Fails when the reader must end.
    fn slots(&self) -> Outcome<Option<Slots>> {
        let leash = self.leash.upgrade().ok_or("the reader is not needed")?;
        Ok(leash.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    fn report(&self, report: Report) -> Outcome {
        self.reports.send((self.id, report)).map_err(|error| error.to_string())
    }
}

/// The time by which the server's clock is ahead. The reply with the shortest round trip counts.
fn clock_lead_ms(client: &mut Client) -> Outcome<i64> {
    let mut measure = || -> Outcome<(u64, i64)> {
        let before_ms = time::now_ms();
        let reply = client.run(&["TIME"])?;
        let trip_ms = time::now_ms().saturating_sub(before_ms);
        let number =
            |index: usize| reply.as_elements()?.get(index)?.as_text()?.parse::<u32>().ok().map(i64::from);
        let (seconds, microseconds) = number(0).zip(number(1)).ok_or(ClientError::UnexpectedReply)?;
        Ok((trip_ms, seconds * 1000 + microseconds / 1000 - (before_ms + trip_ms / 2).cast_signed()))
    };
    Ok(measure()?.min(measure()?).min(measure()?).1)
}
