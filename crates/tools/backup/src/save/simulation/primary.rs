//! A shard with one key. Its value is the true time of its write, so a restored value tells its own age.

use super::START_MS;
use shoal_formats::mark::StreamTimestamp;
use shoal_formats::rdb::{EntryNotes, RdbString, RdbValue, RdbWriter, VERSION};
use shoal_protocol::value::encode_request;
use shoal_replication::{Lineage, ReplicationId};
use shoal_source::probe::Status;
use shoal_state_machine::Rng;

/// The number of keys that the one key represents.
const KEYS: u64 = 1000;
const IDLE_MS: u64 = 500;
/// A survey names a primary this long before it accepts readers again.
const LOADING_MS: u64 = 2000;

pub(super) struct Primary {
    pub key: &'static str,
    slots: &'static str,
    pub clock_error_ms: i64,
    pub down_until_ms: u64,
    /// A new one ends all streams.
    pub replication_id: u64,
    pub stream: Vec<u8>,
    pub lineage: Lineage,
    /// The values, each from its true time on. `None` is a restart without the key.
    pub history: Vec<(u64, Option<u64>)>,
    marked_ms: u64,
    must_name_slots: bool,
}

impl Primary {
    pub fn new(key: &'static str, slots: &'static str) -> Self {
        let stream = Vec::new();
        let history = vec![(0, Some(START_MS))];
        Self {
            key,
            slots,
            clock_error_ms: 0,
            down_until_ms: 0,
            replication_id: 0,
            stream,
            lineage: Lineage::of_empty_server(),
            history,
            marked_ms: 0,
            must_name_slots: true,
        }
    }

    pub fn value(&self) -> Option<u64> {
        self.history.last().unwrap().1
    }

    pub fn keys(&self) -> u64 {
        self.value().map_or(0, |_| KEYS)
    }

    pub fn id(&self) -> String {
        format!("{:020x}{:020x}", xxhash_rust::xxh3::xxh3_64(self.key.as_bytes()), self.replication_id)
    }

    /// Whether a survey names it.
    pub fn is_listed(&self, now_ms: u64) -> bool {
        now_ms + LOADING_MS >= self.down_until_ms
    }

    pub fn clock_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add_signed(self.clock_error_ms)
    }

    /// Its reply to INFO.
    pub fn status(&self, now_ms: u64) -> Status {
        let info = format!(
            "role:master cluster_enabled:1 server_time_usec:{} master_replid:{} master_repl_offset:{} db0:keys={}",
            self.clock_ms(now_ms) * 1000,
            self.id(),
            self.stream.len(),
            self.keys()
        );
        Status::parse(info.replace(' ', "\r\n"), "")
    }

    /// A shard without its key gets no writes, so its last good state stays the only one.
    pub fn tick(&mut self, now_ms: u64, rng: &mut Rng) {
        let writes = rng.chance(1, 4) && self.value().is_some();
        if now_ms < self.down_until_ms || !writes && now_ms < self.marked_ms + IDLE_MS {
            return;
        }
        let slots = std::mem::take(&mut self.must_name_slots).then_some([self.slots, "", ""]);
        let mark = StreamTimestamp {
            time_ms: self.clock_ms(now_ms),
            confirmed: None,
            lease_s: 3600,
            is_first: false,
            slots,
        };
        encode_request(&["ECHO", &mark.to_string()], &mut self.stream);
        self.marked_ms = now_ms;
        if writes {
            encode_request(&["SET", self.key, &now_ms.to_string()], &mut self.stream);
            self.history.push((now_ms, Some(now_ms)));
        }
    }

    /// Returns the event.
    pub fn fail(&mut self, now_ms: u64, rng: &mut Rng) -> &'static str {
        if rng.chance(1, 2) {
            return "continues its stream";
        }
        self.lineage
            .end_stream(ReplicationId::parse(self.id().as_bytes()).unwrap(), self.stream.len() as u64);
        self.replication_id += 1;
        self.stream.clear();
        if rng.chance(2, 3) || self.value().is_none() {
            return "begins a new stream";
        }
        self.history.push((now_ms, None));
        self.lineage = Lineage::of_empty_server();
        "loses its keys"
    }

    pub fn snapshot(&mut self) -> Vec<u8> {
        let mut writer = RdbWriter::new(VERSION, false, true);
        let mut bytes = Vec::new();
        self.must_name_slots = true;
        writer.select_database(0);
        if let Some(value) = self.value() {
            writer.entry(
                self.key.as_bytes(),
                EntryNotes::default(),
                RdbValue::String(RdbString::Bytes(value.to_string().as_bytes())),
            );
        }
        writer.end();
        writer.drain(&mut |piece| {
            bytes.extend_from_slice(piece);
            true
        });
        bytes
    }
}
