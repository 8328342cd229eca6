//! Finds the node that has a key, and follows the redirections of a cluster.

use super::may_hold;
use crate::nodes::Peer;
use crate::refusal::Refusal;
use crate::text::{Id, bytes_of, shown};
use serde::Deserialize;
use shoal_client::{Client, ClientError};
use shoal_manager::Access;
use shoal_protocol::address::host_of;
use shoal_protocol::value::Value;
use shoal_routing::{PAUSE_MS, Pace, Trail};
use std::io::ErrorKind;
use std::time::Duration;

/// The time limit for a reply. Large values and writes with `durability` take longer than the questions of
/// the survey.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const REPLY_BYTES_MAX: usize = 8 << 20;

/// The key that a request concerns.
#[derive(Deserialize)]
pub(crate) struct Target {
    pub id: Id,
    /// The address at which the page has seen the key.
    pub node: Option<String>,
    #[serde(default)]
    pub database: u64,
}

/// The servers with data, and how to log in.
#[derive(Clone, Copy)]
pub(crate) struct Servers<'a> {
    pub access: &'a Access,
    pub peers: &'a [Peer],
}

/// A connection to the node that should have a key.
pub(crate) struct Link<'a> {
    pub peer: &'a Peer,
    pub client: Client,
    /// The slot is moving to this node, so each command needs ASKING.
    is_asking: bool,
}

pub(crate) enum Failure {
    Node(ClientError),
    Console(Refusal),
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Node(error)
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        Self::Console(text.to_owned().into())
    }
}

impl<'a> Servers<'a> {
    /// Runs `work` at the primary that has a key.
    pub fn at_key<T>(
        self,
        target: &Target,
        work: impl FnMut(&mut Link<'_>) -> Result<T, Failure>,
    ) -> Result<T, Refusal> {
        self.at_node(self.holder(&target.id.0, target.node.as_deref())?, target.database, work)
    }

    /// Returns the primary that has a key. `node` decides between the groups of a Sentinel, which can have
    /// equal keys.
    pub fn holder(self, key: &[u8], node: Option<&str>) -> Result<&'a Peer, String> {
        let holders: Vec<&Peer> =
            self.peers.iter().filter(|peer| peer.is_primary && may_hold(peer, key)).collect();
        match (holders.iter().find(|peer| node == Some(peer.address.as_str())), &holders[..]) {
            (Some(peer), _) | (None, [peer]) => Ok(peer),
            (None, [peer, ..]) if !peer.slots.is_empty() => Ok(peer),
            (None, []) => Err("No primary serves this key.".to_owned()),
            (None, _) => Err("The Sentinels have several groups. Choose one of their primaries.".to_owned()),
        }
    }

    /// Runs `work` at a node, and again at the node that MOVED or ASK names.
    /// Only known nodes get the password.
    pub fn at_node<T>(
        self,
        mut peer: &'a Peer,
        database: u64,
        mut work: impl FnMut(&mut Link<'_>) -> Result<T, Failure>,
    ) -> Result<T, Refusal> {
        let mut is_asking = false;
        let mut trail = Trail::default();
        loop {
            let failed = |problem: String| Refusal::from(format!("{}: {problem}.", peer.address));
            let mut client = peer.open(self.access, database).map_err(failed)?;
            client.set_reply_bytes_max(REPLY_BYTES_MAX);
            client.set_reply_timeout(Some(REPLY_TIMEOUT)).map_err(|error| failed(error.to_string()))?;
            if self.is_forwarding_port() {
                // The user should read why a shard has failed. After a refusal, the port only closes.
                client.call(&["CLIENT", "CAPA", "errors"]).map_err(|error| failed(explain(&error)))?;
            }
            let error = match work(&mut Link { peer, client, is_asking }) {
                Ok(result) => return Ok(result),
                Err(Failure::Console(refusal)) => return Err(refusal),
                Err(Failure::Node(error)) => error,
            };
            let ClientError::Refused(text) = &error else { return Err(failed(explain(&error))) };
            let hop = trail.follow(text.as_bytes(), host_of(&peer.address));
            let hop = hop.ok_or_else(|| failed(explain(&error)))?;
            let address = format!("{}:{}", hop.to.host, hop.to.port);
            let next = self.peers.iter().find(|peer| peer.address == address);
            peer = next.ok_or_else(|| failed(explain(&error)))?;
            is_asking = hop.to.is_ask;
            match hop.pace {
                Pace::AtOnce => {}
                Pace::AfterPause => std::thread::sleep(Duration::from_millis(PAUSE_MS)),
                Pace::Circling => {
                    return Err("The nodes disagree about the owner of this key. Try again."
                        .to_owned()
                        .into());
                }
            }
        }
    }

    /// A forwarding port never redirects, so its callers name no nodes.
    fn is_forwarding_port(self) -> bool {
        self.peers.is_empty()
    }
}

impl Link<'_> {
    /// Sends a command. An error reply is a value like any other.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, ClientError> {
        self.announce()?;
        self.client.call(words)
    }

    /// Sends a command that must succeed.
    pub fn run(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, ClientError> {
        self.announce()?;
        self.client.run(words)
    }

    /// Sends commands that must succeed, in one round trip.
    pub fn run_all(&mut self, requests: &[Vec<Vec<u8>>]) -> Result<Vec<Value>, ClientError> {
        if self.is_asking {
            return requests.iter().map(|words| self.run(words)).collect();
        }
        requests.iter().for_each(|words| self.client.queue(words));
        let receive = |_| match self.client.receive()? {
            Value::Error(text) => Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned())),
            reply => Ok(reply),
        };
        requests.iter().map(receive).collect()
    }

    /// Returns the type of a key that must exist.
    pub fn kind(&mut self, key: &[u8]) -> Result<String, Failure> {
        let kind = shown(bytes_of(&self.run(&[b"TYPE", key])?));
        if kind == "none" { Err("The key does not exist.".into()) } else { Ok(kind) }
    }

    fn announce(&mut self) -> Result<(), ClientError> {
        if self.is_asking {
            self.client.run(&["ASKING"])?;
        }
        Ok(())
    }
}

/// Whether a reply has exceeded the limit of its connection.
pub(crate) fn is_too_long(error: &ClientError) -> bool {
    matches!(error, ClientError::Io(error) if error.kind() == ErrorKind::Other)
}

pub(crate) fn explain(error: &ClientError) -> String {
    match error.is_timeout() {
        true => format!("Timeout after {} s", REPLY_TIMEOUT.as_secs()),
        false => error.to_string().trim_end_matches('.').to_owned(),
    }
}
