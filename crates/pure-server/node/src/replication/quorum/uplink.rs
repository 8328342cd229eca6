//! The connection on which a replica reports to its primary, beside that of the stream.

use crate::base::Below;
use crate::host::Action;
use shoal_change_log::encoded;
use shoal_coordinator::login;
use shoal_protocol::ErrorCode;
use shoal_replication::quorum::{MESSAGE_MAX_BYTES, Notice, Report};
use shoal_server_core::{ClientKind, Close, Handle, Identity};
use shoal_state_machine::Monotonic;

/// The beginning of a line that only raises the confirmed offset of the last notice.
pub(super) const CONFIRMED: &str = "+confirmed ";
const RETRY_MS: u64 = 100;
/// A connection without a notice for this time is replaced.
const SILENT_MS: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Closed,
    Connecting {
        ticket: u64,
    },
    Open(Handle),
    /// The server does not know the protocol. The connection stays open to show that it is still the same
    /// one.
    Idle(Handle),
}

#[derive(Debug)]
pub(super) struct Uplink {
    state: State,
    /// The time of the next attempt, or the time limit of the present state.
    due_at: Monotonic,
    /// The beginning of the next line.
    input: Vec<u8>,
    /// The last notice on this connection, and the time of its arrival.
    heard: Option<(Notice, Monotonic)>,
    is_report_due: bool,
    /// The last error of the server. It is logged once.
    refusal: String,
}

impl Uplink {
    pub fn new() -> Self {
        let input = Vec::new();
        let refusal = String::new();
        Self { state: State::Closed, due_at: Monotonic(0), input, heard: None, is_report_due: false, refusal }
    }

    pub fn heard(&self) -> Option<(&Notice, Monotonic)> {
        self.heard.as_ref().map(|(notice, at)| (notice, *at))
    }

    pub fn due_at(&self) -> Option<Monotonic> {
        (!matches!(self.state, State::Idle(_))).then_some(self.due_at)
    }

    /// Whether the connection is new, or a notice has arrived since the last report.
    pub fn is_report_due(&self) -> bool {
        self.is_report_due
    }

    /// Opens a connection if there is none, or if the server is silent.
    pub fn keep_open(&mut self, below: &mut Below<'_>, host: &str, port: u16) {
        if self.due_at().is_some_and(|at| at <= below.now.monotonic) {
            self.close(below);
            if host.is_empty() {
                return;
            }
            let ticket = below.new_ticket();
            self.state = State::Connecting { ticket };
            self.due_at = below.now.monotonic.plus_ms(SILENT_MS);
            below.ask(Action::ConnectMember { ticket, host: host.to_owned(), port });
        }
    }

    pub fn close(&mut self, below: &mut Below<'_>) {
        if let State::Open(handle) | State::Idle(handle) = self.state {
            below.core_mut().close(handle, Close::Now);
        }
        self.state = State::Closed;
        self.due_at = below.now.monotonic.plus_ms(RETRY_MS);
        self.input = Vec::new();
        self.heard = None;
        self.is_report_due = false;
    }

    /// Returns `None` if this attempt was given up.
    pub fn opened(&mut self, below: &mut Below<'_>, ticket: u64, identity: Identity) -> Option<Handle> {
        (self.state == State::Connecting { ticket }).then_some(())?;
        let mut session = below.base.core_mut().new_session(below.now, identity);
        session.kind = ClientKind::Server;
        session.no_evict = true;
        let handle = below.core_mut().clients.insert(session);
        if let Some(bytes) = login(below.config()).map(|words| encoded(&words)) {
            below.write_to(handle, &mut None, &bytes);
        }
        self.state = State::Open(handle);
        self.is_report_due = true;
        Some(handle)
    }

    pub fn failed(&mut self, below: &mut Below<'_>, ticket: u64) {
        if self.state == (State::Connecting { ticket }) {
            self.close(below);
        }
    }

    pub fn ended(&mut self, below: &mut Below<'_>, handle: Handle) {
        if [State::Open(handle), State::Idle(handle)].contains(&self.state) {
            self.close(below);
        }
    }

    pub fn receive(&mut self, below: &mut Below<'_>, handle: Handle, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|&byte| byte == b'\n') {
            if self.state != State::Open(handle) {
                return;
            }
            self.input.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.input.len() > MESSAGE_MAX_BYTES {
                let line = std::mem::take(&mut self.input);
                self.read_line(below, handle, String::from_utf8_lossy(&line).trim_end());
            }
        }
    }

    pub fn send_report(&mut self, below: &mut Below<'_>, report: &Report) {
        self.is_report_due = false;
        self.send(below, "member", &report.to_string());
    }

    pub fn send_ack(&self, below: &mut Below<'_>, offset: u64) {
        self.send(below, "member-ack", itoa::Buffer::new().format(offset));
    }

    fn send(&self, below: &mut Below<'_>, option: &str, value: &str) {
        if let State::Open(handle) = self.state {
            below.write_to(handle, &mut None, &encoded(&["REPLCONF", option, value]));
        }
    }

    fn read_line(&mut self, below: &mut Below<'_>, handle: Handle, line: &str) {
        let now = below.now.monotonic;
        if let Some(notice) = line.strip_prefix('+').and_then(Notice::parse) {
            self.heard = Some((notice, now));
            self.is_report_due = true;
            self.due_at = now.plus_ms(SILENT_MS);
        } else if let Some(offset) = line.strip_prefix(CONFIRMED).and_then(|text| text.parse().ok()) {
            if let Some((Notice::Leading(lead), _)) = &mut self.heard {
                lead.confirmed = Some(offset);
            }
        } else if ErrorCode::of_reply(line.as_bytes()) == Some(ErrorCode::UnknownReplconfOption) {
            self.heard = Some((Notice::Async, now));
            self.state = State::Idle(handle);
        } else if ErrorCode::of_reply(line.as_bytes()) == Some(ErrorCode::TryAgain) {
            self.close(below);
        } else if line != "+OK" {
            let refusal: String = line.escape_debug().take(200).collect();
            if refusal != self.refusal {
                let is_login = ErrorCode::of_reply(line.as_bytes()).is_some_and(ErrorCode::is_about_access);
                let advice = if is_login { " Check masterauth and masteruser." } else { "" };
                below.warn(&format!("The primary refuses this replica as a member: {refusal}.{advice}"));
                self.refusal = refusal;
            }
            self.close(below);
            self.due_at = now.plus_ms(SILENT_MS / 2);
        }
    }
}
