//! The two connections with which a backup reads one primary. They carry the real bytes of PSYNC, and the
//! shipped handshake, transfer and parser read these.

use super::election::Poll;
use crate::whole_nodes::caller::Caller;
use crate::whole_nodes::histories::disguise;
use crate::whole_nodes::network::{Actor, Network, Packet, Socket};
use shoal_backup::save::rehearsal::{Rehearsal, TimedStatus};
use shoal_formats::rdb::RdbChecksum;
use shoal_protocol::value::{Decoder, Value, encode_request};
use shoal_replication::{Handshake, Lineage, Output, ReplicationId, Resume, Transfer};
use shoal_source::election::Election;
use shoal_source::probe::Status;
use shoal_source::tap::SnapshotParser;
use shoal_source::{ErrorKind, Outcome, fail};

/// The time between two acknowledgements, and between two probes.
const INTERVAL_US: u64 = 500_000;
/// The silence after which a connection ends.
const SILENCE_LIMIT_US: u64 = 5_000_000;
/// The number of requests before PSYNC.
const GREETINGS: usize = 5;

pub(super) struct Reader {
    id: u64,
    node: usize,
    socket: Socket,
    stage: Stage,
    opened_us: u64,
    heard_us: u64,
    /// One bit of the snapshot changes on its way.
    is_damaged: bool,
    /// `None` unless the primary must look like Redis.
    disguise: Option<disguise::Stream>,
    /// The replication IDs in the greeting.
    shown: Lineage,
    poll: Poll,
    prober: Caller,
    /// The time of the probe whose reply is open.
    probed_us: Option<u64>,
    probe_due_us: u64,
}

enum Stage {
    Greeting(Decoder, Vec<Value>),
    /// The primary has sent this status, and its replicas are asked.
    Election(Box<TimedStatus>),
    Handshake(Box<Handshake>),
    Snapshot(Transfer, Vec<u8>),
    Stream,
}

impl Reader {
    /// Without a lease, the reader asks for no marks, and the primary looks like Redis.
    pub fn open(
        network: &mut Network,
        id: u64,
        node: usize,
        lease_s: Option<u64>,
        election: Election,
        is_damaged: bool,
    ) -> Self {
        let socket = network.connect(Actor::Tool, Actor::Executor(node));
        let mut bytes = Vec::new();
        encode_request(&["INFO"], &mut bytes);
        encode_request(&["CLUSTER", "NODES"], &mut bytes);
        encode_request(&Handshake::capabilities(), &mut bytes);
        encode_request(&Handshake::VERSION, &mut bytes);
        match lease_s {
            Some(lease_s) => encode_request(&["REPLCONF", "backup", &lease_s.to_string()], &mut bytes),
            None => encode_request(&["PING"], &mut bytes),
        }
        network.send(socket, bytes);
        Self {
            id,
            node,
            socket,
            stage: Stage::Greeting(Decoder::new(), Vec::new()),
            opened_us: network.now_us(),
            heard_us: network.now_us(),
            is_damaged,
            disguise: lease_s.is_none().then(disguise::Stream::new),
            shown: Lineage::default(),
            poll: Poll::new(election),
            prober: Caller::new(Actor::Tool),
            probed_us: None,
            probe_due_us: 0,
        }
    }

    /// Passes all that has arrived to the backup. After an error, the reader must end.
    pub fn run(&mut self, network: &mut Network, backup: &mut Rehearsal) -> Outcome {
        while let Some(packet) = network.receive(self.socket) {
            self.heard_us = network.now_us();
            match packet {
                Packet::Opened => {}
                Packet::Bytes(bytes) => {
                    let mut rest = &bytes[..];
                    while !rest.is_empty() {
                        rest = &rest[self.take(network, backup, rest)?..];
                    }
                }
                Packet::Closed { .. } => fail!(Server: "the connection has ended"),
            }
        }
        if network.now_us() > self.heard_us + SILENCE_LIMIT_US {
            fail!(Server: "it is silent");
        }
        self.await_election(network, backup)?;
        if matches!(self.stage, Stage::Stream) {
            backup.take_stream(self.id, &[], network.now_us() / 1000)?;
            self.probe(network, backup)?;
        }
        Ok(())
    }

    pub fn close(mut self, network: &mut Network) {
        network.close(self.socket);
        self.prober.close_all(network);
        self.poll.close(network);
    }

    /// Returns the number of bytes that belong to the present stage.
    fn take(&mut self, network: &mut Network, backup: &mut Rehearsal, bytes: &[u8]) -> Outcome<usize> {
        match &mut self.stage {
            Stage::Greeting(decoder, replies) => {
                decoder.feed(bytes);
                while let Some(reply) =
                    decoder.next_value().map_err(|_| ErrorKind::Server.error("invalid reply"))?
                {
                    replies.push(reply);
                }
                if replies.len() == GREETINGS {
                    let replies = std::mem::take(replies);
                    self.end_greeting(network, &replies)?;
                }
                Ok(bytes.len())
            }
            Stage::Election(_) => fail!(Server: "it sends a reply without a request"),
            Stage::Handshake(handshake) => {
                let had_origin = handshake.origin().is_some();
                let mut outputs = Vec::new();
                let consumed = handshake.receive(bytes, &mut outputs);
                if !had_origin && let Some((id, origin)) = handshake.origin() {
                    backup.begin_snapshot(self.id, id.to_string(), origin)?;
                }
                self.see_outputs(backup, outputs)?;
                Ok(consumed)
            }
            Stage::Snapshot(transfer, file) => {
                let received = transfer.receive(bytes, &mut |piece| file.extend_from_slice(piece));
                if received.is_complete {
                    let file = std::mem::take(file);
                    self.end_snapshot(network, backup, file)?;
                }
                Ok(received.consumed)
            }
            Stage::Stream => {
                let mut bytes = bytes.to_vec();
                if let Some(disguise) = &mut self.disguise {
                    disguise.change(&mut bytes);
                }
                backup.take_stream(self.id, &bytes, network.now_us() / 1000)?;
                Ok(bytes.len())
            }
        }
    }

    fn end_greeting(&mut self, network: &mut Network, replies: &[Value]) -> Outcome {
        if replies[GREETINGS - 1].is_error() {
            fail!(Server: "it refuses to write marks");
        }
        let nodes = replies[1].as_text().unwrap_or_default();
        let status = self.timed_status(&replies[0], &nodes, self.opened_us, network.now_us());
        self.shown = Lineage::of_info(&status.status.info);
        self.stage = Stage::Election(Box::new(status));
        Ok(())
    }

    fn await_election(&mut self, network: &mut Network, backup: &mut Rehearsal) -> Outcome {
        let Stage::Election(greeted) = &self.stage else { return Ok(()) };
        let is_disguised = self.disguise.is_some();
        if !self.poll.run(network, &greeted.status, |info| status(info, "", is_disguised))? {
            return Ok(());
        }
        let status = TimedStatus { status: greeted.status.clone(), ..**greeted };
        self.synchronise(network, backup, status)
    }

    /// Sends PSYNC.
    fn synchronise(&mut self, network: &mut Network, backup: &mut Rehearsal, status: TimedStatus) -> Outcome {
        let resume = backup.greet(self.id, status, self.disguise.is_none())?.and_then(|point| {
            Some(Resume {
                id: ReplicationId::parse(point.replication_id.as_bytes())?,
                next_offset: point.offset + 1,
            })
        });
        let mut outputs = Vec::new();
        self.stage = Stage::Handshake(Box::new(Handshake::with_psync(resume, &mut outputs)));
        for output in outputs {
            if let Output::Send(bytes) = output {
                network.send(self.socket, bytes);
            }
        }
        Ok(())
    }

    fn see_outputs(&mut self, backup: &mut Rehearsal, outputs: Vec<Output>) -> Outcome {
        for output in outputs {
            match output {
                Output::Continue(id) => {
                    backup.continue_stream(self.id, id.map(|id| id.to_string()))?;
                    self.stage = Stage::Stream;
                }
                Output::Snapshot { framing, .. } => {
                    self.stage = Stage::Snapshot(Transfer::new(framing), Vec::new());
                }
                Output::Failed(_) => fail!(Server: "it refuses PSYNC"),
                _ => {}
            }
        }
        Ok(())
    }

    fn end_snapshot(&mut self, network: &mut Network, backup: &mut Rehearsal, mut file: Vec<u8>) -> Outcome {
        if self.is_damaged {
            let index = network.rng.index(file.len());
            file[index] ^= 1;
        }
        let mut checksum = RdbChecksum::default();
        checksum.feed(&file);
        if !checksum.is_intact() {
            fail!(Server: "the snapshot does not match its own checksum");
        }
        if self.disguise.is_some() {
            disguise::snapshot(&mut file);
        }
        let mut parser = SnapshotParser::new(self.shown.clone());
        parser.feed(&file);
        self.stage = Stage::Stream;
        backup.end_snapshot(self.id, file, parser.finish())
    }

    fn probe(&mut self, network: &mut Network, backup: &mut Rehearsal) -> Outcome {
        let now_us = network.now_us();
        if let Some(asked_us) = self.probed_us
            && let Some(reply) = self.prober.receive(network, self.node).transpose()
        {
            self.probed_us = None;
            if let Ok(reply) = reply {
                backup.see_probe(self.id, self.timed_status(&reply, "", asked_us, now_us))?;
            }
        }
        if now_us < self.probe_due_us {
            return Ok(());
        }
        self.probe_due_us = now_us + INTERVAL_US;
        let mut acknowledgement = Vec::new();
        encode_request(&["REPLCONF", "ACK", "0"], &mut acknowledgement);
        network.send(self.socket, acknowledgement);
        if self.probed_us.is_none() {
            self.prober.open(network, self.node);
            self.prober.send(network, self.node, "INFO server persistence replication keyspace");
            self.probed_us = Some(now_us);
        }
        Ok(())
    }

    fn timed_status(&self, info: &Value, nodes: &str, asked_us: u64, answered_us: u64) -> TimedStatus {
        let status = status(info, nodes, self.disguise.is_some());
        TimedStatus { status, asked_ms: asked_us / 1000, answered_ms: answered_us / 1000 }
    }
}

fn status(info: &Value, nodes: &str, is_disguised: bool) -> Status {
    let info = info.as_text().unwrap_or_default();
    Status::parse(if is_disguised { disguise::info(&info) } else { info.into_owned() }, nodes)
}
