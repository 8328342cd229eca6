//! Two nodes. The first node moves slots to the second one.
//! The tests carry the bytes between them step by step.

use crate::ClientService as _;
use crate::NodeLink;
use crate::host::{Action, SnapshotReport, SnapshotTarget};
use crate::testing::{Fixture, cluster_view};
use shoal_cluster::view::{NodeKey, SlotOwners};
use shoal_cluster::{ClusterView, CommandReply, MachineMessage, NodeMessage, ViewAction};
use shoal_protocol::request::{Limits, RequestReader};
use shoal_protocol::slot::key_slot;
use shoal_server_core::{Handle, Identity};
use std::sync::Arc;

pub const SOURCE: NodeKey = NodeKey(0);
pub const TARGET: NodeKey = NodeKey(1);
pub const SLOT: u16 = 15_495;
pub const TARGET_NAME: &str = "1111111111111111111111111111111111111111";

pub fn view(myself: NodeKey, owner: NodeKey) -> ClusterView {
    let mut owners = SlotOwners::none();
    owners.set(SLOT, Some(owner));
    owners.set(key_slot(b"b"), Some(SOURCE));
    owners.set(key_slot(b"c"), Some(TARGET));
    let mut view = cluster_view(2, owners);
    view.myself = myself;
    view
}

pub fn show(fixture: &mut Fixture, mut view: ClusterView, view_actions: Vec<ViewAction>) {
    view.published_at = fixture.host.clock.monotonic;
    let message = MachineMessage::View { view: Arc::new(view), view_actions };
    fixture.node.cluster_message(fixture.host.clock, &mut fixture.host, message);
    fixture.settle();
}

pub struct Pair {
    pub source: Fixture,
    pub target: Fixture,
    /// The handles of the link, at the source and at the target.
    pub ends: Option<(Handle, Handle)>,
    reader: RequestReader,
}

impl Pair {
    pub fn new() -> Self {
        Self::with_databases("1")
    }

    pub fn with_databases(count: &str) -> Self {
        assert_eq!(key_slot(b"a"), SLOT);
        let node = |myself| {
            let directives = [
                ("cluster-enabled", "yes"),
                ("cluster-node-timeout", "3600000"),
                ("cluster-databases", count),
            ];
            let mut fixture = Fixture::with_configuration(&directives);
            show(&mut fixture, view(myself, SOURCE), Vec::new());
            fixture.host.cluster_result = Ok(CommandReply::Text("0".to_owned()));
            fixture
        };
        Self { source: node(SOURCE), target: node(TARGET), ends: None, reader: RequestReader::new() }
    }

    pub fn begin(&mut self) {
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {TARGET_NAME}");
        self.source.check(&line, "+OK");
        self.connect();
    }

    pub fn connect(&mut self) {
        let Some(Action::ConnectTarget { ticket, host, port }) = self.source.actions.pop() else {
            panic!("the source does not connect")
        };
        assert_eq!((host.as_str(), port), ("127.0.0.1", 7001));
        let Fixture { node, host, .. } = &mut self.source;
        let mine = node.link_opened(host.clock, host, NodeLink::Target(ticket), Identity::default()).unwrap();
        let theirs = self.target.connect();
        self.ends = Some((mine, theirs));
        self.reader = RequestReader::new();
    }

    /// Carries the waiting bytes of the source to the target. Returns false if there were none.
    pub fn forth(&mut self) -> bool {
        let Some((mine, theirs)) = self.ends else { return false };
        let Some(output) = self.source.node.base.core_mut().output_mut(mine) else { return false };
        let bytes = output.to_vec();
        output.consume(bytes.len());
        self.reader.feed(&bytes);
        let limits = Limits { max_bulk_bytes: 1 << 20, max_buffer_bytes: 1 << 20, authenticated: true };
        while let Some(request) = self.reader.next(&limits).unwrap() {
            let words: Vec<Vec<u8>> = request.iter().map(<[u8]>::to_vec).collect();
            self.target.send_as(theirs, &words);
        }
        // The target notices that it need not wait for replicas, because there are none.
        self.target.advance_ms(1);
        self.agree();
        !bytes.is_empty()
    }

    /// Carries the waiting bytes of the target to the source. Returns false if there were none.
    pub fn back(&mut self) -> bool {
        let Some((mine, theirs)) = self.ends else { return false };
        let Some(output) = self.target.node.base.core_mut().output_mut(theirs) else { return false };
        let bytes = output.to_vec();
        output.consume(bytes.len());
        let Fixture { node, host, .. } = &mut self.source;
        node.link_input(host.clock, host, NodeLink::Target(0), mine, &bytes);
        self.source.settle();
        !bytes.is_empty()
    }

    /// The source notices that the target has closed the link.
    pub fn notice_end(&mut self) {
        if let Some((mine, theirs)) = self.ends
            && !self.target.is_connected(theirs)
        {
            self.source.disconnect(mine);
            self.source.settle();
            self.ends = None;
        }
    }

    /// Confirms the epochs that the target has asked its cluster state machine for.
    pub fn agree(&mut self) {
        let Fixture { node, host, .. } = &mut self.target;
        for message in std::mem::take(&mut host.cluster_messages) {
            if let NodeMessage::AgreeOnEpoch { ticket, .. } = message {
                node.cluster_message(host.clock, host, MachineMessage::EpochAgreed { ticket, epoch: 3 });
            }
        }
        self.target.settle();
    }

    /// Carries bytes and advances the time until no bytes are left.
    pub fn run(&mut self) {
        for _ in 0..20 {
            let forth = self.forth();
            let back = self.back();
            self.source.advance_ms(1);
            self.target.advance_ms(1);
            if !forth && !back {
                return;
            }
        }
    }

    /// Begins a migration, and continues until writes wait at the source.
    pub fn go_to_the_pause(&mut self) {
        self.begin();
        self.run();
        self.snapshot();
        self.forth();
        self.source.advance_ms(1);
        self.back();
        self.source.advance_ms(1);
    }

    /// Passes the output of the child to the source, and ends the child.
    pub fn snapshot(&mut self) {
        assert_eq!(self.source.host.snapshots.last(), Some(&SnapshotTarget::Slots));
        let image = self.source.host.images.pop().unwrap();
        let Fixture { node, host, .. } = &mut self.source;
        assert!(node.wants_snapshot_bytes());
        node.snapshot_chunk(host.clock, host, &image);
        self.source.end_snapshot(Ok(SnapshotReport::default()));
    }

    /// Prepares the view in which the target owns the slots.
    pub fn expect_claim(&mut self) {
        let view = Arc::new(view(TARGET, TARGET));
        self.target.host.cluster_answers.push_back(MachineMessage::View { view, view_actions: Vec::new() });
    }

    pub fn lose_link(&mut self) {
        let (mine, theirs) = self.ends.take().unwrap();
        self.source.disconnect(mine);
        self.source.settle();
        self.target.disconnect(theirs);
        self.target.settle();
    }

    pub fn drop_keys(fixture: &mut Fixture) {
        fixture.finish_set_aside();
        while fixture.node.cluster.migrations.imports.has_keys_to_drop() {
            fixture.settle();
        }
        fixture.settle();
    }

    /// Claims the slots again for the source, as its cluster state machine does.
    pub fn machine_reclaims(&mut self) {
        let Fixture { node, host, .. } = &mut self.source;
        for message in std::mem::take(&mut host.cluster_messages) {
            if let NodeMessage::Reclaim { slots, .. } = message {
                node.cluster_message(host.clock, host, MachineMessage::Reclaimed { slots });
            }
        }
        self.source.settle();
    }

    /// Runs a migration up to the grant. The next [`Pair::forth`] claims the slots.
    pub fn up_to_slot_grant(&mut self) {
        self.begin();
        self.run();
        self.snapshot();
        for _ in 0..10 {
            self.forth();
            self.source.advance_ms(1);
            self.target.advance_ms(1);
            self.back();
            if state(&mut self.source) == "failover-granted" {
                return;
            }
        }
        panic!("no grant: {}", state(&mut self.source));
    }
}

/// The state of the newest migration.
pub fn state(fixture: &mut Fixture) -> String {
    let text = fixture.run("CLUSTER GETSLOTMIGRATIONS");
    let rest = text.split("\"state\", \"").nth(1).unwrap_or_default();
    rest.split('"').next().unwrap_or_default().to_owned()
}
