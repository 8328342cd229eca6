//! The source of a migration. See the module's comment in `slot_migration`.

use super::{ACK_INTERVAL_MS, ASK_INTERVAL_MS, EPOCHS_GRANTED, LinkMessage, Outcome, PAUSE_MAX_MS};
use shoal_state_machine::Monotonic;

/// How far an export has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportState {
    /// The connection is being made.
    Connecting,
    /// AUTH was sent.
    Authenticating,
    Establishing,
    /// The target is ready, but another child process of this node is still running.
    WaitingToSnapshot,
    /// A child writes the keys.
    Snapshotting,
    /// Changes are sent as they come.
    Streaming,
    /// The target has asked for the pause, but too many bytes still wait to be sent.
    WaitingToPause,
    /// Writes to the slots are paused.
    Paused {
        /// The end of the pause.
        until: Monotonic,
    },
    /// The target may take the slots. This node serves none of them until it knows the result.
    Granted {
        /// The target claims them with an epoch up to this one.
        epoch_max: u64,
        /// The link is lost. At this time the source asks the target for the result of the job.
        ask_at: Option<Monotonic>,
    },
    Ended(Outcome),
}

/// The owner of the slots, as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotsOf {
    /// This node owns all of them.
    Mine,
    /// The target owns all of them.
    Target,
    /// This node owns some of them. The target may have taken all, and may have given the others to a third
    /// node already.
    Partly,
    /// This node owns none of them, and the target does not own all of them.
    Others,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExportInput {
    /// The connection is open.
    Connected {
        /// Whether the target needs a password.
        sends_auth: bool,
    },
    /// The connection could not be opened.
    Unreachable(String),
    /// The reply to AUTH, to ESTABLISH or to STATUS.
    Reply(Result<String, String>),
    Message(LinkMessage),
    LinkLost,
    /// The child process that writes the keys has started.
    SnapshotBegan,
    /// The child process has written all keys and passed them to the connection.
    SnapshotSent,
    /// The child process has failed.
    SnapshotFailed(String),
    /// This number of bytes waits to be sent.
    Waiting(usize),
    /// A new view of the cluster has arrived.
    View {
        slots_of: SlotsOf,
        /// The greatest epoch that this node knows.
        epoch: u64,
        /// Whether the target has failed or is not a primary any more, and no replica is about to replace it.
        is_target_gone: bool,
        is_primary: bool,
    },
    /// The state machine of this node does not claim the slots any more.
    GrantMade {
        /// The config epoch of this node, which is the greatest with which it has claimed the slots.
        /// Its last claim may still be on the way to other nodes.
        config_epoch: u64,
    },
    NotGranted(String),
    Cancel,
    /// The export cannot continue, because all keys were deleted or too many bytes wait to be sent.
    Abort(&'static str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExportOutput {
    Connect,
    SendAuth,
    SendEstablish,
    /// Send STATUS, which asks for the result of the job.
    SendStatus,
    /// Send a message, after all changes so far.
    Send(LinkMessage),
    /// Start the child process that writes the keys, as soon as no other child process is running.
    BeginSnapshot,
    /// End the child process.
    CancelSnapshot,
    PauseWrites,
    /// Pause all commands on the slots, and stop claiming the slots in the cluster.
    /// The answer is [`ExportInput::GrantMade`] or [`ExportInput::NotGranted`].
    PauseAll,
    /// Serve the slots again.
    Release,
    /// Claim the slots again with an epoch above `epoch_max`, before the node serves them again.
    Revoke {
        /// The greatest epoch with which the target may have claimed the slots.
        epoch_max: u64,
    },
    Close,
    /// The export has ended. The text gives the operator the reason.
    Ended(Outcome, String),
}

/// The begin and the end of the pause of writes.
#[derive(Clone, Copy, Debug)]
pub struct PauseLimits {
    /// The maximum number of unsent bytes at the start of the pause.
    pub unsent_bytes: u64,
    /// The maximum time that writes wait for the target to ask for the slots.
    /// After it the job fails, and the writes continue.
    pub timeout_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Export {
    state: ExportState,
    /// The time of the last data from the target.
    heard_at: Monotonic,
    next_ack_at: Monotonic,
    timeout_ms: u64,
    pause: PauseLimits,
    epoch: u64,
    is_target_gone: bool,
}

impl Export {
    /// Creates an export that begins to connect. It fails if the target is silent for `timeout_ms`.
    pub fn new(now: Monotonic, timeout_ms: u64, pause: PauseLimits, outputs: &mut Vec<ExportOutput>) -> Self {
        outputs.push(ExportOutput::Connect);
        Self {
            state: ExportState::Connecting,
            heard_at: now,
            next_ack_at: now,
            timeout_ms,
            pause,
            epoch: 0,
            is_target_gone: false,
        }
    }

    pub fn state(&self) -> ExportState {
        self.state
    }

    /// The word that Valkey shows.
    pub fn state_word(&self) -> &'static str {
        match self.state {
            ExportState::Connecting => "connecting",
            ExportState::Authenticating => "reading-auth-response",
            ExportState::Establishing => "reading-establish-response",
            ExportState::WaitingToSnapshot => "waiting-to-snapshot",
            ExportState::Snapshotting => "snapshotting",
            ExportState::Streaming => "replicating",
            ExportState::WaitingToPause => "waiting-to-pause",
            ExportState::Paused { .. } => "failover-paused",
            ExportState::Granted { .. } => "failover-granted",
            ExportState::Ended(outcome) => outcome.word(),
        }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, ExportState::Ended(_))
    }

    /// Whether the node must send changes of the slots, now or after the snapshot.
    pub fn takes_changes(&self) -> bool {
        matches!(
            self.state,
            ExportState::Snapshotting
                | ExportState::Streaming
                | ExportState::WaitingToPause
                | ExportState::Paused { .. }
        )
    }

    pub fn handle(&mut self, now: Monotonic, input: ExportInput, outputs: &mut Vec<ExportOutput>) {
        use ExportState::{Authenticating, Connecting, Ended, Granted, Snapshotting, Streaming};
        if self.has_ended() {
            return;
        }
        match input {
            ExportInput::Connected { sends_auth } => self.connected(now, sends_auth, outputs),
            ExportInput::Unreachable(reason) => match self.state {
                Granted { .. } => self.ask_later(now),
                _ => self.fail(format!("Unable to connect to target node: {reason}"), outputs),
            },
            ExportInput::Reply(reply) => {
                self.heard_at = now;
                self.replied(now, reply, outputs);
            }
            ExportInput::Message(message) => {
                self.heard_at = now;
                self.told(now, message, outputs);
            }
            ExportInput::LinkLost => match self.state {
                Granted { .. } => self.ask_later(now),
                Ended(_) => {}
                Connecting | Authenticating => self.fail("Connection lost to target.".to_owned(), outputs),
                _ => self.fail(LINK_LOST.to_owned(), outputs),
            },
            ExportInput::SnapshotBegan if self.state == ExportState::WaitingToSnapshot => {
                self.state = Snapshotting;
            }
            ExportInput::SnapshotSent if self.state == Snapshotting => {
                self.state = Streaming;
                outputs.push(ExportOutput::Send(LinkMessage::SnapshotEof));
            }
            ExportInput::SnapshotBegan | ExportInput::SnapshotSent => {}
            ExportInput::SnapshotFailed(reason) => {
                if matches!(self.state, ExportState::WaitingToSnapshot | Snapshotting) {
                    self.fail(format!("Failed to perform snapshot: {reason}"), outputs);
                }
            }
            ExportInput::Waiting(bytes) => self.pause_if_due(now, bytes, outputs),
            ExportInput::View { slots_of, epoch, is_target_gone, is_primary } => {
                self.epoch = epoch;
                self.is_target_gone = is_target_gone;
                self.viewed(slots_of, is_primary, outputs);
            }
            ExportInput::GrantMade { config_epoch } => self.grant(config_epoch, outputs),
            ExportInput::NotGranted(reason) => self.fail(reason, outputs),
            ExportInput::Cancel | ExportInput::Abort(_) if matches!(self.state, Granted { .. }) => {}
            ExportInput::Cancel => self.end(Outcome::Cancelled, String::new(), outputs),
            ExportInput::Abort(reason) => self.fail(reason.to_owned(), outputs),
        }
    }

    /// Does the work that is due.
    pub fn tick(&mut self, now: Monotonic, outputs: &mut Vec<ExportOutput>) {
        match self.state {
            ExportState::Ended(_) => return,
            ExportState::Granted { epoch_max, ask_at } => {
                if ask_at.is_some_and(|at| at <= now) {
                    self.state = ExportState::Granted { epoch_max, ask_at: None };
                    outputs.push(ExportOutput::Connect);
                }
                return;
            }
            ExportState::Paused { until } if until <= now => {
                return self.fail("Timed out before streaming completed".to_owned(), outputs);
            }
            _ => {}
        }
        // While the child process writes, only its bytes use the connection.
        // The target is silent until it has received all of them.
        let is_heard_anyway = matches!(self.state, ExportState::Snapshotting);
        if is_heard_anyway {
            self.heard_at = now;
        } else if now.ms_since(self.heard_at) > self.timeout_ms {
            return self.fail("Timed out after too long with no interaction".to_owned(), outputs);
        }
        if self.state == ExportState::WaitingToSnapshot {
            outputs.push(ExportOutput::BeginSnapshot);
        }
        let may_send = matches!(
            self.state,
            ExportState::WaitingToSnapshot | ExportState::Streaming | ExportState::WaitingToPause
        );
        if may_send && now >= self.next_ack_at {
            self.next_ack_at = now.plus_ms(ACK_INTERVAL_MS);
            outputs.push(ExportOutput::Send(LinkMessage::Ack));
        }
    }

    /// Returns the time at which [`Export::tick`] is needed, in addition to the regular ticks.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        match self.state {
            ExportState::Granted { ask_at, .. } => ask_at,
            ExportState::Paused { until } => Some(until),
            _ => None,
        }
    }

    fn connected(&mut self, now: Monotonic, sends_auth: bool, outputs: &mut Vec<ExportOutput>) {
        self.heard_at = now;
        match self.state {
            ExportState::Granted { .. } => {
                if sends_auth {
                    outputs.push(ExportOutput::SendAuth);
                }
                outputs.push(ExportOutput::SendStatus);
            }
            _ if sends_auth => {
                self.state = ExportState::Authenticating;
                outputs.push(ExportOutput::SendAuth);
            }
            _ => self.establish(outputs),
        }
    }

    fn establish(&mut self, outputs: &mut Vec<ExportOutput>) {
        self.state = ExportState::Establishing;
        outputs.push(ExportOutput::SendEstablish);
    }

    fn replied(&mut self, now: Monotonic, reply: Result<String, String>, outputs: &mut Vec<ExportOutput>) {
        match (self.state, reply) {
            (ExportState::Authenticating, Ok(_)) => self.establish(outputs),
            (ExportState::Authenticating, Err(text)) => {
                self.fail(format!("Failed to AUTH to target node: {text}"), outputs);
            }
            (ExportState::Establishing, Ok(_)) => {
                self.state = ExportState::WaitingToSnapshot;
                self.next_ack_at = now.plus_ms(ACK_INTERVAL_MS);
                outputs.push(ExportOutput::Send(LinkMessage::Ack));
                outputs.push(ExportOutput::BeginSnapshot);
            }
            (ExportState::Establishing, Err(text)) => {
                self.fail(format!("Received error during handshake to target: {text}"), outputs);
            }
            // The target cannot take the slots any more.
            (ExportState::Granted { .. }, Ok(word)) if word == "failed" || word == "unknown" => {
                self.fail(LINK_LOST.to_owned(), outputs);
            }
            // This is the reply to AUTH.
            (ExportState::Granted { .. }, Ok(word)) if word == "OK" => {}
            // After "success" the cluster bus will inform this node.
            // A target that is loading or needs a password answers later.
            (ExportState::Granted { .. }, _) => {
                outputs.push(ExportOutput::Close);
                self.ask_later(now);
            }
            _ => self.fail("Received a reply that was not asked for".to_owned(), outputs),
        }
    }

    fn told(&mut self, now: Monotonic, message: LinkMessage, outputs: &mut Vec<ExportOutput>) {
        match (self.state, message) {
            (_, LinkMessage::Ack) => {}
            (_, LinkMessage::GaveUp) => {
                self.fail(TARGET_GAVE_UP.to_owned(), outputs);
            }
            (ExportState::Streaming, LinkMessage::RequestPause) => self.state = ExportState::WaitingToPause,
            // The grant would have to be taken back at once.
            (ExportState::Paused { .. }, LinkMessage::RequestFailover) if self.is_target_gone => {
                self.fail("The receiving node has failed".to_owned(), outputs);
            }
            (ExportState::Paused { until }, LinkMessage::RequestFailover) if until > now => {
                let epoch_max = self.epoch.saturating_add(EPOCHS_GRANTED);
                self.state = ExportState::Granted { epoch_max, ask_at: None };
                // The target may change the data from now on, so this node must not serve reads either.
                outputs.push(ExportOutput::PauseAll);
            }
            (ExportState::Granted { .. }, _) => {}
            _ => self.fail(UNEXPECTED.to_owned(), outputs),
        }
    }

    /// Sends the grant to the target. A claim of this node may still be on its way, and must not win against
    /// the claim of the target. So the grant contains the greatest epoch that such a claim can have.
    fn grant(&mut self, config_epoch: u64, outputs: &mut Vec<ExportOutput>) {
        if let ExportState::Granted { epoch_max, .. } = &mut self.state {
            *epoch_max = (*epoch_max).max(config_epoch.saturating_add(EPOCHS_GRANTED));
            let epoch_max = *epoch_max;
            let above = config_epoch;
            outputs.push(ExportOutput::Send(LinkMessage::FailoverGranted { epoch_max, above }));
        }
    }

    fn pause_if_due(&mut self, now: Monotonic, waiting_bytes: usize, outputs: &mut Vec<ExportOutput>) {
        if self.state == ExportState::WaitingToPause && waiting_bytes as u64 <= self.pause.unsent_bytes {
            self.state = ExportState::Paused { until: now.plus_ms(self.pause.timeout_ms.min(PAUSE_MAX_MS)) };
            outputs.push(ExportOutput::PauseWrites);
            outputs.push(ExportOutput::Send(LinkMessage::Paused));
        }
    }

    fn viewed(&mut self, slots_of: SlotsOf, is_primary: bool, outputs: &mut Vec<ExportOutput>) {
        let granted = match self.state {
            ExportState::Granted { epoch_max, .. } => Some(epoch_max),
            _ => None,
        };
        match slots_of {
            SlotsOf::Target if granted.is_some() => {
                self.end(Outcome::Success, String::new(), outputs);
            }
            _ if !is_primary => self.fail("This node is not a primary any more".to_owned(), outputs),
            // If a part of the slots belongs to other nodes, the rest may belong to the target.
            // So the grant continues.
            SlotsOf::Partly if granted.is_none() => {
                self.fail("Slots are no longer owned by myself".to_owned(), outputs);
            }
            SlotsOf::Mine | SlotsOf::Partly => {
                if let Some(epoch_max) = granted
                    && self.is_target_gone
                {
                    outputs.push(ExportOutput::Revoke { epoch_max });
                    self.fail(
                        "The receiving node failed when it was about to take the slots".to_owned(),
                        outputs,
                    );
                }
            }
            SlotsOf::Target | SlotsOf::Others => {
                self.fail("Slots are no longer owned by myself".to_owned(), outputs);
            }
        }
    }

    fn ask_later(&mut self, now: Monotonic) {
        if let ExportState::Granted { ask_at, .. } = &mut self.state {
            *ask_at = Some(now.plus_ms(ASK_INTERVAL_MS));
        }
    }

    fn fail(&mut self, reason: String, outputs: &mut Vec<ExportOutput>) {
        self.end(Outcome::Failed, reason, outputs);
    }

    fn end(&mut self, outcome: Outcome, reason: String, outputs: &mut Vec<ExportOutput>) {
        let before = std::mem::replace(&mut self.state, ExportState::Ended(outcome));
        if matches!(before, ExportState::WaitingToSnapshot | ExportState::Snapshotting) {
            outputs.push(ExportOutput::CancelSnapshot);
        }
        if matches!(before, ExportState::Paused { .. } | ExportState::Granted { .. }) {
            outputs.push(ExportOutput::Release);
        }
        outputs.push(ExportOutput::Close);
        outputs.push(ExportOutput::Ended(outcome, reason));
    }
}

const LINK_LOST: &str =
    "Connection lost to target. Check CLUSTER GETSLOTMIGRATIONS on the target node for more information.";
const TARGET_GAVE_UP: &str =
    "The receiving node has given up. CLUSTER GETSLOTMIGRATIONS on that node shows the reason.";
const UNEXPECTED: &str = "Unexpected state machine transition";
