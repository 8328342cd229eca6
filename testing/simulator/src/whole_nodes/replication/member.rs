//! A complete node with a simulated shell. Snapshots are written piece by piece, and files are sent. After a crash, the node
//! has its last complete snapshot.

use shoal_node::ClientService as _;
use shoal_node::testing::Fixture;
use shoal_node::{Action, Handle, SnapshotReport, SnapshotTarget};
use shoal_state_machine::{Now, Rng};
use std::collections::BTreeMap;

/// The number of bytes of a snapshot file that a replica receives at once.
const FILE_PIECE_BYTES: usize = 2000;

/// A snapshot that is being written.
struct Writing {
    target: SnapshotTarget,
    image: Vec<u8>,
    sent: usize,
    /// The number of bytes in one step.
    pace: usize,
}

pub(crate) struct Member {
    pub port: u16,
    /// The node, or `None` while it is down.
    pub fixture: Option<Fixture>,
    /// The number of starts. Connections of an earlier life are closed.
    pub life: u64,
    /// The client that reads the state of the node. It is separate, because the first client may be blocked.
    observer: Handle,
    /// The client that sends blocking commands.
    waiter: Handle,
    is_waiting: bool,
    /// The time at which the node starts again.
    pub returns_at_ms: u64,
    /// The snapshot file, which a restart loads.
    file: Vec<u8>,
    /// The port in `replicaof` for the next start.
    pub primary: Option<u16>,
    directives: Vec<(&'static str, String)>,
    /// Whether the node was a primary at the last check.
    pub is_primary: bool,
    /// The history and the offset at the last check of the data.
    pub seen: Option<(String, u64)>,
    writing: Option<Writing>,
    sending: Vec<(Handle, Vec<u8>, usize)>,
}

impl Member {
    pub fn new(port: u16, directives: Vec<(&'static str, String)>) -> Self {
        Self {
            port,
            fixture: None,
            life: 0,
            observer: Handle(0),
            waiter: Handle(0),
            is_waiting: false,
            returns_at_ms: 0,
            file: Vec::new(),
            primary: None,
            directives,
            is_primary: false,
            seen: None,
            writing: None,
            sending: Vec::new(),
        }
    }

    /// Starts the node with the file on its disk.
    pub fn start(&mut self, now: Now, seed: u64) {
        let port = self.port.to_string();
        let primary = self.primary.map(|port| format!("127.0.0.1 {port}"));
        let mut words = vec![("port", port.as_str())];
        words.extend(self.directives.iter().map(|(name, value)| (*name, value.as_str())));
        words.extend(primary.iter().map(|primary| ("replicaof", primary.as_str())));
        let mut fixture = Fixture::with_configuration_and_seed(&words, seed);
        fixture.host.clock = now;
        fixture.host.slice_bytes = 500 << (seed % 8);
        if !self.file.is_empty() {
            let Fixture { node, host, .. } = &mut fixture;
            node.begin_startup_load(now, self.file.len() as u64);
            let is_whole =
                node.feed_startup_load(&self.file).is_ok() && node.finish_startup_load(now, host).is_ok();
            assert!(is_whole, "the file of {} cannot be loaded", self.port);
        }
        self.observer = fixture.connect();
        self.waiter = fixture.connect();
        self.is_waiting = false;
        self.life += 1;
        self.fixture = Some(fixture);
        self.seen = None;
    }

    /// Crashes the node. All data that are not on the disk are lost.
    pub fn crash(&mut self, returns_at_ms: u64) {
        self.fixture = None;
        self.writing = None;
        self.sending.clear();
        self.returns_at_ms = returns_at_ms;
    }

    /// Deletes the file, as if the disk was lost.
    pub fn lose_file(&mut self) {
        self.file.clear();
    }

    /// Whether the file contains a short text.
    pub fn has_in_file(&self, text: &str) -> bool {
        self.file.windows(text.len()).any(|bytes| bytes == text.as_bytes())
    }

    /// Writes the file. Returns false if the node is down, or busy with another snapshot.
    pub fn save(&mut self) -> bool {
        let is_saved = self.ask("SAVE").starts_with("+OK");
        if let Some(fixture) = self.fixture.as_mut().filter(|_| is_saved) {
            self.file = std::mem::take(&mut fixture.host.snapshot_file);
        }
        is_saved
    }

    /// Saves the data and stops the node.
    pub fn shut_down(&mut self, returns_at_ms: u64) {
        self.save();
        self.crash(returns_at_ms);
    }

    /// Returns the actions about connections, which the caller must carry out. Other actions are handled here.
    pub fn take_actions(&mut self) -> Vec<Action> {
        let Some(fixture) = &mut self.fixture else { return Vec::new() };
        fixture.settle();
        let mut kept = Vec::new();
        for action in fixture.actions.drain(..) {
            match action {
                Action::SendSnapshotFile(to) => self.sending.push((to, self.file.clone(), 0)),
                other => kept.push(other),
            }
        }
        kept
    }

    /// Handles the end of a connection. Connections of an earlier life are ignored.
    pub fn disconnected(&mut self, handle: Handle, life: u64) {
        if life != self.life {
            return;
        }
        self.sending.retain(|(to, ..)| *to != handle);
        if let Some(Fixture { node, host, .. }) = &mut self.fixture {
            node.disconnected(host.clock, host, handle);
        }
    }

    /// Runs one step of the simulated shell.
    pub fn step(&mut self, rng: &mut Rng) {
        let Some(Fixture { host, .. }) = &mut self.fixture else { return };
        // A snapshot that was received through a file is also on the disk.
        if !host.received_snapshot.complete.is_empty() && host.received_snapshot.complete != self.file {
            self.file.clone_from(&host.received_snapshot.complete);
        }
        self.write_snapshot(rng);
        self.send_files();
    }

    fn write_snapshot(&mut self, rng: &mut Rng) {
        let Some(Fixture { node, host, .. }) = &mut self.fixture else { return };
        if host.walk.is_none()
            && let (Some(image), Some(target)) = (host.images.pop(), host.snapshots.pop())
        {
            let pace = rng.choose(&[100, 1000, 100_000]).copied().unwrap_or(1000);
            self.writing = Some(Writing { target, image, sent: 0, pace });
        }
        let is_failing = self.writing.is_some() && rng.chance(1, 500);
        if std::mem::take(&mut host.cancelled_snapshots) > 0 || is_failing {
            self.writing = None;
            node.snapshot_ended(host.clock, host, Err("terminated by signal 10".to_owned()));
        }
        let Some(writing) = &mut self.writing else { return };
        let end = (writing.sent + writing.pace).min(writing.image.len());
        if writing.target == SnapshotTarget::Stream {
            if !node.wants_snapshot_bytes() {
                return;
            }
            if writing.sent < end {
                node.snapshot_chunk(host.clock, host, &writing.image[writing.sent..end]);
            }
        }
        writing.sent = end;
        if end < writing.image.len() {
            return;
        }
        let size_bytes = writing.image.len() as u64;
        if writing.target == SnapshotTarget::File {
            self.file = std::mem::take(&mut writing.image);
        } else {
            host.store_image(writing.target, std::mem::take(&mut writing.image));
        }
        self.writing = None;
        node.snapshot_ended(host.clock, host, Ok(SnapshotReport { size_bytes, ..SnapshotReport::default() }));
    }

    fn send_files(&mut self) {
        let Some(Fixture { node, host, .. }) = &mut self.fixture else { return };
        self.sending.retain_mut(|(to, file, sent)| {
            if node.output_waiting_bytes(*to).is_none() {
                return false;
            }
            let end = (*sent + FILE_PIECE_BYTES).min(file.len());
            node.file_chunk(*to, &file[*sent..end]);
            *sent = end;
            if end == file.len() {
                node.file_sent(host.clock, host, *to, Ok(()));
            }
            end < file.len()
        });
    }

    /// Returns the replication state of the node.
    pub fn facts(&mut self) -> Option<Facts> {
        // The text is in quotes, and its line ends are escaped.
        Facts::read(&self.ask("INFO replication"))
    }

    pub fn digest(&mut self) -> Option<String> {
        self.fixture.is_some().then(|| self.ask("DEBUG DIGEST"))
    }

    /// Sends a command as the observer, and returns the reply.
    pub fn ask(&mut self, line: &str) -> String {
        let Some(fixture) = &mut self.fixture else { return String::new() };
        // A Sentinel disconnects all clients.
        if !fixture.is_connected(self.observer) {
            self.observer = fixture.connect();
        }
        fixture.run_as(self.observer, line)
    }

    /// Sends a write on a new connection, and closes that. Returns whether the write was confirmed at once.
    pub fn try_write(&mut self, words: &[&str]) -> bool {
        let Some(fixture) = &mut self.fixture else { return false };
        let client = fixture.connect();
        fixture.send_as(client, words);
        let is_confirmed = fixture.received(client).first().is_some_and(|reply| !reply.starts_with('-'));
        fixture.disconnect(client);
        is_confirmed
    }

    /// Sends a blocking command, unless the client is still waiting.
    pub fn wait_in(&mut self, words: &[&str]) {
        let Some(fixture) = &mut self.fixture else { return };
        // A primary that becomes a replica disconnects blocked clients.
        if !fixture.is_connected(self.waiter) {
            self.waiter = fixture.connect();
            self.is_waiting = false;
        }
        if !self.is_waiting {
            fixture.send_as(self.waiter, words);
            self.is_waiting = fixture.received(self.waiter).is_empty();
        }
    }

    /// Whether the waiting client has received a value since the last call.
    pub fn has_served(&mut self) -> bool {
        let waiter = self.waiter;
        let Some(fixture) = &mut self.fixture else { return false };
        if !self.is_waiting || !fixture.is_connected(waiter) {
            return false;
        }
        let received = fixture.received(waiter);
        if received.is_empty() {
            return false;
        }
        self.is_waiting = false;
        received.iter().any(|answer| answer.starts_with(['[', '"']))
    }
}

/// The fields of INFO replication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    pub is_primary: bool,
    pub id: String,
    pub offset: u64,
    /// The previous history, and the first offset that does not belong to it.
    pub before: Option<(String, u64)>,
    pub has_backlog: bool,
    /// Whether the link to the primary is up; true for a primary.
    pub is_link_up: bool,
    pub is_synchronising: bool,
    pub primary_port: Option<u16>,
}

impl Facts {
    pub fn read(text: &str) -> Option<Self> {
        let fields: BTreeMap<&str, &str> =
            text.split("\\r\\n").filter_map(|line| line.split_once(':')).collect();
        let field = |name: &str| fields.get(name).copied();
        let before = match (field("master_replid2")?, field("second_repl_offset")?.parse()) {
            (id, Ok(offset)) if !id.starts_with("0000000000") => Some((id.to_owned(), offset)),
            _ => None,
        };
        Some(Self {
            is_primary: field("role")? == "master",
            id: field("master_replid")?.to_owned(),
            offset: field("master_repl_offset")?.parse().ok()?,
            before,
            has_backlog: field("repl_backlog_active")? == "1",
            is_link_up: field("master_link_status").is_none_or(|status| status == "up"),
            is_synchronising: field("master_sync_in_progress") == Some("1"),
            primary_port: field("master_port").and_then(|port| port.parse().ok()),
        })
    }
}
