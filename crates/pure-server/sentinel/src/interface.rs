//! The inputs and outputs of the state machine.

use crate::event::Event;
use crate::settings::State;
use shoal_protocol::ErrorReply;
use shoal_protocol::value::Value;
use std::fmt;
use std::sync::Arc;

/// The place of a server or of a Sentinel. The host is an IP address or a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(formatter, "[{}]:{}", self.host, self.port)
        } else {
            write!(formatter, "{}:{}", self.host, self.port)
        }
    }
}

/// A connection that the machine has asked for. Each attempt has its own number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

#[derive(Clone, Debug)]
pub enum Input {
    /// A connection that [`Output::Connect`] requested is open. Both addresses are IP addresses.
    Opened {
        connection: ConnectionId,
        peer_ip: String,
        local_ip: String,
    },
    /// A connection that [`Output::Connect`] requested could not be opened.
    Unreachable {
        connection: ConnectionId,
        failure: shoal_server_core::LinkFailure,
    },
    /// The peer closed a connection, or it broke. [`Output::Close`] does not cause this input.
    Closed {
        connection: ConnectionId,
    },
    /// A reply or a message arrived.
    Received {
        connection: ConnectionId,
        value: Value,
    },
    /// A client has published a message in the channel of the Sentinels.
    Hello {
        text: Vec<u8>,
    },
    /// The answer to [`Output::Resolve`].
    Resolved {
        host: String,
        ip: Option<String>,
    },
    ScriptStarted {
        script: u64,
        process_id: u32,
    },
    /// A script has ended, or could not be started.
    ScriptEnded {
        script: u64,
        end: ScriptEnd,
    },
    /// The state with this version is on the disk.
    Saved {
        version: u64,
    },
    /// The state with this version could not be written.
    SaveFailed {
        version: u64,
        reason: String,
    },
    /// The file has become read-only. A save finds out what that means.
    FileLocked,
    /// A client's request that changes state, or a question of another Sentinel.
    Request {
        ticket: u64,
        request: Request,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Open a connection. The host is an IP address.
    Connect {
        connection: ConnectionId,
        address: Address,
    },
    Close {
        connection: ConnectionId,
    },
    /// Send requests, each with its words.
    Send {
        connection: ConnectionId,
        requests: Vec<Vec<String>>,
    },
    /// Replace the state on the disk, and answer [`Input::Saved`] or [`Input::SaveFailed`].
    /// There is at most one request at a time.
    Save {
        version: u64,
        state: Arc<State>,
    },
    Answer {
        ticket: u64,
        answer: Result<Answer, ErrorReply>,
    },
    /// Write an event into the log, and send it to the subscribers.
    Event(Event),
    Log {
        level: Level,
        text: String,
    },
    /// Write into the log when the next failover can start.
    FailoverDelayed {
        until_unix_us: u64,
    },
    /// Find the IP address of a host.
    Resolve {
        host: String,
    },
    RunScript {
        script: u64,
        words: Vec<String>,
    },
    KillScript {
        script: u64,
    },
    /// End the process, as `SENTINEL SIMULATE-FAILURE` has asked for.
    Crash,
}

/// The levels of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Debug,
    Verbose,
    Notice,
    Warning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptEnd {
    Exited(i32),
    /// The number of the signal.
    Killed(i32),
    NotStarted,
}

/// A request of a client or of another Sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// `SENTINEL IS-MASTER-DOWN-BY-ADDR`. With a candidate, it also asks for a vote.
    IsMasterDown {
        address: Address,
        epoch: u64,
        candidate: Option<String>,
    },
    Failover {
        group: String,
    },
    /// The pattern selects groups as KEYS selects keys.
    Reset {
        pattern: Vec<u8>,
    },
    Monitor {
        group: String,
        address: Address,
        quorum: u32,
    },
    Remove {
        group: String,
    },
    /// Replaces the settings of a group. `events` describes the changes, one text for each option.
    Configure {
        group: String,
        settings: Box<crate::settings::GroupSettings>,
        events: Vec<String>,
    },
    /// Replaces the settings of this Sentinel.
    ConfigureAll {
        settings: Box<crate::settings::Settings>,
    },
    /// Saves the state.
    Flush,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Ok,
    Count(usize),
    /// The answer to a question of another Sentinel.
    Vote {
        is_down: bool,
        leader: Option<String>,
        epoch: u64,
    },
}
