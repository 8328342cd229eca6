//! The target side of a slot migration, also on replicas of the target.
//!
//! The target runs the commands as a replica does: keys do not expire, and an error ends the migration. SCAN, KEYS, RANDOMKEY,
//! DBSIZE, INFO, eviction and expiry skip the keys, also on replicas. When the target waits for its replicas, it ignores those
//! that are disconnected or loading.

use super::{JobFacts, Node, Own, range_words, request};
use crate::host::{Host, LogLevel};
use crate::replication::link::error_in;
use shoal_cluster::command::NOT_SAVED;
use shoal_cluster::slot_migration::{
    EPOCH_IS_OLD, Import, ImportInput, ImportOutput, ImportState, JobName, LinkMessage, Outcome,
};
use shoal_cluster::view::ViewRole;
use shoal_cluster::{ClusterCommand, NodeId, NodeMessage, SlotRanges};
use shoal_protocol::{CommandId, Request};
use shoal_server_core::RequestStatus;
use shoal_server_core::{ClientKind, Close, Handle, Session};
use shoal_state_machine::{Monotonic, Now};
use shoal_store::snapshot::Loaded;

/// The error code if the cluster bus does not answer. Then it is unknown whether the slots are claimed.
const NO_ANSWER: &str = "CLUSTERDOWN";

/// A running import, on this node or on its primary.
#[derive(Debug)]
pub(crate) struct ImportJob {
    pub facts: JobFacts,
    machine: Import,
    handle: Option<Handle>,
    /// The replication offset that all replicas must acknowledge before the import continues.
    wanted_offset: Option<u64>,
    /// The ticket of the last request for an epoch.
    epoch_ticket: u64,
}

impl ImportJob {
    pub(super) fn next_deadline(&self) -> Option<Monotonic> {
        self.machine.waits_for_replicas_until()
    }
}

/// The epochs with which granted slots may be claimed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochBounds {
    pub epoch_max: u64,
    /// All allowed epochs are greater than this one.
    pub above: u64,
}

/// The name of a message in CLUSTER SYNCSLOTS.
pub(super) fn word_of(message: LinkMessage) -> &'static str {
    match message {
        LinkMessage::Ack => "ACK",
        LinkMessage::SnapshotEof => "SNAPSHOT-EOF",
        LinkMessage::RequestPause => "REQUEST-PAUSE",
        LinkMessage::Paused => "PAUSED",
        LinkMessage::RequestFailover => "REQUEST-FAILOVER",
        LinkMessage::FailoverGranted { .. } => "FAILOVER-GRANTED",
        LinkMessage::GaveUp => "GAVE-UP",
    }
}

/// Finds a message by its name. A grant without epochs, as Valkey sends it, allows all epochs.
pub(super) fn message_of(word: &[u8], bounds: Option<EpochBounds>) -> Option<LinkMessage> {
    let EpochBounds { epoch_max, above } = bounds.unwrap_or(EpochBounds { epoch_max: u64::MAX, above: 0 });
    let messages = [
        LinkMessage::Ack,
        LinkMessage::SnapshotEof,
        LinkMessage::RequestPause,
        LinkMessage::Paused,
        LinkMessage::RequestFailover,
        LinkMessage::FailoverGranted { epoch_max, above },
        LinkMessage::GaveUp,
    ];
    messages.into_iter().find(|message| word.eq_ignore_ascii_case(word_of(*message).as_bytes()))
}

impl Node {
    /// Begins an import that its source has announced on this connection. The caller has checked the arguments.
    pub(crate) fn begin_import(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        own: (Handle, &mut Session),
        (name, source): (JobName, NodeId),
        slots: SlotRanges,
    ) {
        let (handle, session) = own;
        // Existing keys in these slots are left over from earlier.
        self.drop_at_once(now, host, &slots);
        session.kind = ClientKind::Import;
        session.no_evict = true;
        let mut facts = JobFacts::new(now, name, slots, true);
        facts.source = Some(source);
        facts.target = self.my_id();
        let timeout_ms = u64::from(self.core.config.repl_timeout_seconds) * 1000;
        let machine = Import::new(now.monotonic, timeout_ms);
        facts.state = machine.state_word();
        facts.progress.began = Some(now.monotonic);
        host.log(LogLevel::Notice, &format!("New slot import job created: {}.", facts.describe()));
        self.propagate_import_begin(&facts);
        self.migrations.imports.push(ImportJob {
            facts,
            machine,
            handle: Some(handle),
            wanted_offset: None,
            epoch_ticket: 0,
        });
        self.hide_slots();
    }

    /// Records an import that runs on this node's primary, or that a file describes.
    pub(crate) fn follow_import(&mut self, now: Now, host: &mut dyn Host, name: JobName, slots: SlotRanges) {
        if self.import_mut(name).is_some() || !self.migrations.has_room(1) {
            return;
        }
        let timeout_ms = u64::from(self.core.config.repl_timeout_seconds) * 1000;
        let machine = Import::elsewhere(now.monotonic, timeout_ms);
        let mut facts = JobFacts::new(now, name, slots, true);
        facts.state = machine.state_word();
        host.log(LogLevel::Notice, &format!("New slot import job created: {}.", facts.describe()));
        // This command is for the local append-only file. The stream already has it from the primary.
        self.propagate_import_begin(&facts);
        self.migrations.imports.push(ImportJob {
            facts,
            machine,
            handle: None,
            wanted_offset: None,
            epoch_ticket: 0,
        });
        self.hide_slots();
    }

    /// Records the imports that a snapshot describes. If `joins` is false, they replace the recorded imports of the old
    /// dataset.
    pub(crate) fn follow_imports_of(&mut self, host: &mut dyn Host, loaded: &Loaded, joins: bool) {
        let now = host.now();
        if !joins {
            let is_here = |job: &ImportJob| job.machine.state() != ImportState::OccurringOnPrimary;
            self.migrations.imports.retain(is_here);
        }
        for (name, ranges) in loaded.imports() {
            let slots = ranges.into_iter().flat_map(|(first, last)| first..=last);
            if let Some(name) = JobName::parse(name.as_bytes()) {
                self.follow_import(now, host, name, slots.collect());
            }
        }
        self.hide_slots();
    }

    fn propagate_import_begin(&mut self, facts: &JobFacts) {
        let (name, ranges) = (facts.name.to_string(), range_words(&facts.slots));
        let mut words = vec!["CLUSTER", "SYNCSLOTS", "ESTABLISH", "NAME", &name, "SLOTSRANGE"];
        words.extend(ranges.iter().map(String::as_str));
        self.propagate_own(0, words);
    }

    fn import_mut(&mut self, name: JobName) -> Option<&mut ImportJob> {
        self.migrations.imports.iter_mut().find(|job| job.facts.name == name)
    }

    fn import_names(&self) -> Vec<JobName> {
        self.migrations.imports.iter().map(|job| job.facts.name).collect()
    }

    fn import_with(&self, handle: Handle) -> Option<JobName> {
        let job = self.migrations.imports.iter().find(|job| job.handle == Some(handle))?;
        Some(job.facts.name)
    }

    /// The status of an import, as its source receives it.
    pub(crate) fn import_status(&self, name: JobName) -> &'static str {
        if let Some(job) = self.migrations.imports.iter().find(|job| job.facts.name == name) {
            return job.machine.status_word();
        }
        let past = self.migrations.past.iter().find(|facts| facts.is_import && facts.name == name);
        match past {
            Some(facts) if facts.state == Outcome::Success.word() => "success",
            Some(_) => "failed",
            None => "unknown",
        }
    }

    /// Handles the end of an import on the primary.
    pub(crate) fn import_finished(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        name: JobName,
        is_success: bool,
        message: String,
    ) {
        self.import_input(now, host, name, ImportInput::Finished { is_success, message }, &mut None);
    }

    /// Runs a request of a source.
    pub(crate) fn process_import(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        session: &mut Session,
        request: Request<'_>,
    ) -> RequestStatus {
        let mark = session.output.mark();
        let size_bytes: usize = request.iter().map(<[u8]>::len).sum();
        let is_library =
            self.core.names.find(&request).is_ok_and(|command| command.id == CommandId::FunctionLoad);
        if is_library && self.has_own_library(host, request.argument(request.len() - 1)) {
            return RequestStatus::Done;
        }
        let status = self.process(now, host, handle, session, request);
        if status == RequestStatus::Deferred {
            return status;
        }
        let Some(name) = self.import_with(handle) else { return status };
        let error = error_in(session.output.written_after(mark));
        if session.last_command.is_none_or(|command| command.id != CommandId::ClusterSyncslots)
            || error.is_some()
        {
            session.output.truncate(mark);
        }
        if let Some(job) = self.import_mut(name) {
            job.facts.progress.bytes += size_bytes as u64;
        }
        if let Some(error) = error.as_ref().filter(|_| is_library) {
            host.log(
                LogLevel::Warning,
                &format!("A library of slot migration {name} cannot be loaded: {error}"),
            );
        } else if let Some(error) = error {
            let text = format!("A command of slot migration {name} has failed: {error}");
            host.log(LogLevel::Warning, &text);
            let reason = if error.starts_with("OOM") { OUT_OF_MEMORY } else { FAILED_COMMAND };
            let mut own = Some((handle, session));
            self.import_input(now, host, name, ImportInput::Abort(reason.to_owned()), &mut own);
        }
        status
    }

    /// Whether this node has a library of this name. It stays, because the keys of other slots rely on it.
    fn has_own_library(&self, host: &mut dyn Host, code: &[u8]) -> bool {
        let Err(error) = self.scripts.libraries.check_is_new(code) else { return false };
        if self.scripts.libraries.iter().all(|(_, library)| library.code != code) {
            let reason = String::from_utf8_lossy(error.reason());
            host.log(
                LogLevel::Warning,
                &format!(
                    "{reason} with other code than the source of a slot migration has. It stays as it is."
                ),
            );
        }
        true
    }

    /// Records how many keys the source on this connection is going to send.
    pub(crate) fn expect_import_keys(&mut self, handle: Handle, keys_total: u64) {
        if let Some(job) = self.import_with(handle).and_then(|name| self.import_mut(name)) {
            job.facts.progress.keys_total = keys_total;
        }
    }

    /// Updates the number of keys that have arrived.
    pub(crate) fn count_imported_keys(&mut self) {
        let database = self.keyspace.database(0);
        for job in self.migrations.imports.iter_mut().filter(|job| !job.facts.progress.is_complete) {
            job.facts.progress.keys = job.facts.slots.iter().map(|slot| database.slot_len(slot) as u64).sum();
        }
    }

    /// Handles a message of a source. Returns false if this connection has no import.
    pub(crate) fn import_message(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        own: (Handle, &mut Session),
        word: &[u8],
        bounds: Option<EpochBounds>,
    ) -> bool {
        let (handle, session) = own;
        let Some(name) = self.import_with(handle) else { return false };
        let message = message_of(word, bounds);
        self.count_imported_keys();
        if let Some(job) = self.import_mut(name) {
            job.facts.acknowledged_s = now.unix_s();
            if message == Some(LinkMessage::SnapshotEof) {
                job.facts.progress.complete();
            }
        }
        let input = match message {
            Some(message) => ImportInput::Message(message),
            None => ImportInput::Abort("Unknown SYNCSLOTS subcommand used".to_owned()),
        };
        self.import_input(now, host, name, input, &mut Some((handle, session)));
        true
    }

    /// Handles the end of a link from a source, whichever side has closed it.
    pub(crate) fn import_link_lost(&mut self, now: Now, host: &mut dyn Host, handle: Handle) {
        let Some(name) = self.import_with(handle) else { return };
        if let Some(job) = self.import_mut(name) {
            job.handle = None;
        }
        self.import_input(now, host, name, ImportInput::LinkLost, &mut None);
    }

    pub(super) fn abort_imports(&mut self, now: Now, host: &mut dyn Host, reason: &str) {
        for name in self.import_names() {
            self.import_input(now, host, name, ImportInput::Abort(reason.to_owned()), &mut None);
        }
    }

    fn import_input(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        name: JobName,
        input: ImportInput,
        own: &mut Own<'_>,
    ) {
        let Some(job) = self.import_mut(name) else { return };
        let mut outputs = Vec::new();
        job.machine.handle(now.monotonic, input, &mut outputs);
        self.carry_out_import(now, host, name, outputs, own);
    }

    fn carry_out_import(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        name: JobName,
        outputs: Vec<ImportOutput>,
        own: &mut Own<'_>,
    ) {
        if let Some(job) = self.import_mut(name) {
            let state = job.machine.state_word();
            Self::record_state(&mut job.facts, now, host, state);
        }
        for output in outputs {
            match output {
                ImportOutput::Send(message) => {
                    let mut bytes = Vec::new();
                    request(&["CLUSTER", "SYNCSLOTS", word_of(message)], &mut bytes);
                    if let Some(handle) = self.import_mut(name).and_then(|job| job.handle) {
                        self.write_to(handle, own, &bytes);
                    }
                }
                ImportOutput::WaitForReplicas => self.wait_for_replicas(name),
                ImportOutput::AgreeOnEpoch { above } => {
                    self.migrations.next_ticket += 1;
                    let ticket = self.migrations.next_ticket;
                    if let Some(job) = self.import_mut(name)
                        && let Some(source) = job.facts.source
                    {
                        job.epoch_ticket = ticket;
                        let slots = job.facts.slots.clone();
                        host.cluster_bus().notify(NodeMessage::AgreeOnEpoch { ticket, above, source, slots });
                    }
                }
                ImportOutput::Claim { epoch, epoch_max } => {
                    self.claim_slots(now, host, name, (epoch, epoch_max), own);
                }
                ImportOutput::CleanUp => {
                    if let Some(slots) = self.import_mut(name).map(|job| job.facts.slots.clone()) {
                        self.migrations.drops.add(&slots);
                    }
                }
                ImportOutput::CleanUpOthers => {
                    let view = self.cluster.as_ref().and_then(|side| side.view.clone());
                    if let (Some(view), Some(job)) = (view, self.import_mut(name)) {
                        let others = job.facts.slots.iter().filter(|&slot| !view.owns(slot)).collect();
                        self.migrations.drops.add(&others);
                    }
                }
                ImportOutput::Close => self.close_import_link(name, own),
                ImportOutput::Ended(outcome, message) => self.end_import(host, name, outcome, message),
            }
        }
    }

    fn close_import_link(&mut self, name: JobName, own: &mut Own<'_>) {
        let Some(handle) = self.import_mut(name).and_then(|job| job.handle.take()) else { return };
        match own {
            // The last messages must still be sent.
            Some((own_handle, session)) if *own_handle == handle => session.close = Close::AfterReply,
            _ => self.core.close(handle, Close::AfterReply),
        }
    }

    fn end_import(&mut self, host: &mut dyn Host, name: JobName, outcome: Outcome, message: String) {
        let jobs = &mut self.migrations.imports;
        let Some(index) = jobs.iter().position(|job| job.facts.name == name) else { return };
        let facts = jobs.remove(index).facts;
        let text = name.to_string();
        let mut words = vec!["CLUSTER", "SYNCSLOTS", "FINISH", "STATE", outcome.word(), "NAME", &text];
        if !message.is_empty() {
            words.extend(["MESSAGE", &message]);
        }
        self.propagate_own(0, words);
        self.hide_slots();
        self.record_end(host, facts, outcome, message);
    }

    /// Asks the replicas for their offsets. After a failover to one of them, the data that it lacks would be lost. A replica of
    /// the source may have had this data, and clients may have a confirmation for it.
    fn wait_for_replicas(&mut self, name: JobName) {
        let offset = self.replication_offset();
        self.ask_replicas();
        if let Some(job) = self.import_mut(name) {
            job.wanted_offset = Some(offset);
        }
        self.migrations.is_urgent = true;
    }

    fn claim_slots(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        name: JobName,
        (epoch, epoch_max): (u64, u64),
        own: &mut Own<'_>,
    ) {
        let Some(job) = self.import_mut(name) else { return };
        let Some(from) = job.facts.source else { return };
        let command = ClusterCommand::TakeSlots { slots: job.facts.slots.clone(), from, epoch, epoch_max };
        let input = match self.run_cluster_command(now, host, command) {
            Ok(_) => ImportInput::Claimed(Ok(())),
            // The cluster state machine may still claim the slots. Then the next view shows it.
            Err(reason) if reason.starts_with(NO_ANSWER) || reason.starts_with(NOT_SAVED) => return,
            Err(reason) if reason.starts_with(EPOCH_IS_OLD) => ImportInput::EpochIsOld { epoch_max },
            Err(reason) => ImportInput::Claimed(Err(reason.into_owned())),
        };
        self.import_input(now, host, name, input, own);
    }

    /// Handles a requested epoch, after a majority of the primaries knows it.
    pub(crate) fn epoch_agreed(&mut self, now: Now, host: &mut dyn Host, ticket: u64, epoch: u64) {
        let job = self.migrations.imports.iter().find(|job| job.epoch_ticket == ticket);
        if let Some(name) = job.map(|job| job.facts.name) {
            self.import_input(now, host, name, ImportInput::EpochAgreed(epoch), &mut None);
        }
    }

    pub(super) fn tick_imports(&mut self, now: Now, host: &mut dyn Host) {
        for name in self.import_names() {
            let heard_at = self
                .import_mut(name)
                .and_then(|job| job.handle)
                .and_then(|handle| self.core.clients.session(handle));
            let heard_at = heard_at.map(|session| session.last_input_at);
            let Some(job) = self.import_mut(name) else { continue };
            if let Some(at) = heard_at {
                job.machine.heard(at);
            }
            // The replicas count before their time limit, because this node may have been late itself.
            if let Some(offset) = job.wanted_offset {
                let replicas = &self.replication.replicas;
                if replicas.acknowledged(offset) >= replicas.online().len() {
                    self.import_input(now, host, name, ImportInput::ReplicasInStep, &mut None);
                }
            }
            let Some(job) = self.import_mut(name) else { continue };
            let mut outputs = Vec::new();
            job.machine.tick(now.monotonic, &mut outputs);
            self.carry_out_import(now, host, name, outputs, &mut None);
        }
    }

    /// Handles an acknowledgement of a replica. An import may have waited for it.
    #[inline]
    pub(crate) fn record_acknowledged(&mut self) {
        let waits = |job: &ImportJob| job.machine.waits_for_replicas_until().is_some();
        self.migrations.is_urgent |= self.migrations.imports.iter().any(waits);
    }

    /// Continues imports that have waited for the deletion of keys.
    pub(super) fn record_dropped(&mut self, now: Now, host: &mut dyn Host) {
        for name in self.import_names() {
            let Some(job) = self.import_mut(name) else { continue };
            let slots = job.facts.slots.clone();
            if !self.migrations.drops.contains_any(&slots) {
                self.import_input(now, host, name, ImportInput::CleanedUp, &mut None);
            }
        }
        self.hide_slots();
    }

    /// Handles imports that were running when the loaded data was saved. A primary deletes their keys immediately. A replica
    /// waits for its primary.
    pub(crate) fn imports_after_loading(&mut self, now: Now, host: &mut dyn Host) {
        self.imports_see_view(now, host);
        let left: SlotRanges = self.migrations.drops.slots().collect();
        if !left.is_empty() && !self.is_replica() {
            self.drop_at_once(now, host, &left);
        }
    }

    pub(super) fn imports_see_view(&mut self, now: Now, host: &mut dyn Host) {
        let Some(view) = self.cluster.as_ref().and_then(|side| side.view.clone()) else { return };
        if self.is_loading {
            return;
        }
        let is_primary = view.role == ViewRole::Primary && !self.is_replica();
        for name in self.import_names() {
            let Some(job) = self.import_mut(name) else { continue };
            let source =
                job.facts.source.and_then(|id| view.node_by_name(id.as_bytes())).map(|node| node.key);
            let owns_slots = job.facts.slots.iter().all(|slot| view.owns(slot));
            let sources = job.facts.slots.iter().all(|slot| view.owners.get(slot) == source);
            let input = match job.machine.state() {
                ImportState::OccurringOnPrimary if is_primary => {
                    // The primary had claimed all of these slots, but may have given some of them away since.
                    let owns_slots = job.facts.slots.iter().any(|slot| view.owns(slot));
                    ImportInput::Promoted { owns_slots }
                }
                ImportState::OccurringOnPrimary | ImportState::Ended(_) => continue,
                _ if !is_primary => ImportInput::Demoted,
                // The answer to the claim follows, or the claim was given up.
                ImportState::FailoverGranted if owns_slots => ImportInput::Claimed(Ok(())),
                _ if sources => continue,
                _ if owns_slots => {
                    ImportInput::Abort("Slots were unexpectedly assigned to myself during import".to_owned())
                }
                _ => ImportInput::Abort("Slots are no longer owned by source node".to_owned()),
            };
            self.import_input(now, host, name, input, &mut None);
        }
    }
}

const OUT_OF_MEMORY: &str = "Ran out of memory (OOM) during slot import";
const FAILED_COMMAND: &str =
    "Failed to process command during slot migration. Check logs for more information";
