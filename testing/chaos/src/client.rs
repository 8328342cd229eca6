//! A client of the cluster. Each request ends as carried out, refused or unknown.

use crate::network::address;
use shoal_client::{Client as Connection, ClientError, Timeouts};
use shoal_protocol::redirection::Redirection;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

/// The port on which the nodes listen.
pub const PORT: u16 = 7000;
pub const FORWARDING_PORT: u16 = PORT + 1000;
const TIMEOUTS: Timeouts =
    Timeouts { connect: Some(Duration::from_millis(300)), reply: Some(Duration::from_millis(1000)) };
const REDIRECTIONS_MAX: usize = 5;
/// The port of the proxy, and its time limit for a request.
pub const PROXY_PORT: u16 = 7100;
pub const PROXY_LIMIT: Duration = Duration::from_secs(3);

/// The result of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The request was carried out.
    Reply(Value),
    /// The request was refused. The data did not change.
    Refused(String),
    /// The connection ended or timed out. The request may have taken effect, or may do so later.
    Unknown,
}

/// Connects to a node. Returns `None` if the node does not answer in time.
fn connect(target: SocketAddr, timeouts: Timeouts) -> Option<Connection> {
    Connection::connect(&target.into(), timeouts).ok()
}

/// Opens a connection to the ordinary port of a node. Its replies may take longer than `durability-timeout`.
pub fn open(node: usize) -> Option<Connection> {
    open_port(SocketAddr::new(address(node).into(), PORT))
}

/// Does the same for any port.
pub fn open_port(target: SocketAddr) -> Option<Connection> {
    connect(target, Timeouts { reply: Some(Duration::from_secs(7)), ..TIMEOUTS })
}

/// Sends one command to a node on a new connection. Returns `None` if the node does not answer.
pub fn ask(node: usize, words: &[&str]) -> Option<String> {
    match connect(SocketAddr::new(address(node).into(), PORT), TIMEOUTS)?.text(words) {
        Ok(text) | Err(ClientError::Refused(text)) => Some(text),
        Err(_) => None,
    }
}

/// The nodes that a client can reach. All clients have one address, so each applies its side of a partition itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    All,
    Only(usize),
    AllBut(usize),
}

impl Reach {
    fn includes(self, target: SocketAddr) -> bool {
        match self {
            Self::All => true,
            Self::Only(node) => target.ip() == address(node),
            Self::AllBut(node) => target.ip() != address(node),
        }
    }
}

/// A client that follows redirections.
#[derive(Debug)]
pub struct Client {
    pub reach: Reach,
    timeouts: Timeouts,
    nodes: usize,
    port: u16,
    database: usize,
    rng: Rng,
    connections: BTreeMap<SocketAddr, Connection>,
    owners: BTreeMap<u16, SocketAddr>,
}

/// What a client shows about a write that is on all replicas.
pub struct Written<'a> {
    pub key: &'a str,
    /// A command that returns the written value, and this value.
    pub read: &'a [&'a str],
    pub value: &'a str,
}

impl Client {
    pub fn new(nodes: usize, rng: Rng) -> Self {
        let (connections, owners) = (BTreeMap::new(), BTreeMap::new());
        Self {
            reach: Reach::All,
            timeouts: TIMEOUTS,
            nodes,
            port: PORT,
            database: 0,
            rng,
            connections,
            owners,
        }
    }

    pub fn in_database(self, database: usize) -> Self {
        Self { database, ..self }
    }

    pub fn forwarded(self) -> Self {
        Self { port: FORWARDING_PORT, ..self }
    }

    /// Sets the time after which the outcome of a request is unknown.
    pub fn with_reply_timeout(self, limit: Duration) -> Self {
        Self { timeouts: Timeouts { reply: Some(limit), ..TIMEOUTS }, ..self }
    }

    /// Whether a write of another connection is on this number of replicas. The node that has the value now must also confirm a
    /// later write.
    pub fn confirm(&mut self, written: &Written<'_>, replicas: usize, timeout: Duration) -> bool {
        let (Answer::Reply(found), Some(first)) = self.call(written.key, written.read) else { return false };
        let mark = format!("{{{}}}mark", written.key);
        let (Answer::Reply(_), Some(second)) = self.call(&mark, &["SET", &mark, "1"]) else { return false };
        found.as_text().as_deref() == Some(written.value)
            && first == second
            && self.wait(second, replicas, timeout) >= replicas
    }

    /// Sends a command on `key`. The second value is the address of the connection, for [`Client::wait`].
    pub fn call(&mut self, key: &str, words: &[&str]) -> (Answer, Option<SocketAddr>) {
        let slot = key_slot(key.as_bytes());
        let node = if let Reach::Only(node) = self.reach { node } else { self.rng.index(self.nodes) };
        let anyone = SocketAddr::new(address(node).into(), self.port);
        let mut target = self.owners.get(&slot).copied().unwrap_or(anyone);
        let mut is_asking = false;
        for _ in 0..REDIRECTIONS_MAX {
            let Some(connection) = self.connection(target) else {
                self.owners.remove(&slot);
                return (Answer::Refused("connection refused".to_owned()), None);
            };
            if is_asking && connection.call(&["ASKING"]).is_err() {
                self.connections.remove(&target);
                return (Answer::Refused("the connection has ended".to_owned()), None);
            }
            let Ok(reply) = connection.call(words) else {
                self.connections.remove(&target);
                self.owners.remove(&slot);
                return (Answer::Unknown, None);
            };
            let Value::Error(error) = &reply else { return (Answer::Reply(reply), Some(target)) };
            let error = String::from_utf8_lossy(error).into_owned();
            let Some(next) = redirection(&error) else {
                self.owners.remove(&slot);
                // A forwarding node names the node at which it has lost a request.
                let is_lost = error.contains(&format!(":{PORT}"));
                return (if is_lost { Answer::Unknown } else { Answer::Refused(error) }, None);
            };
            is_asking = error.starts_with("ASK ");
            if !is_asking {
                self.owners.insert(slot, next);
            }
            target = next;
        }
        (Answer::Refused("too many redirections".to_owned()), None)
    }

    /// Returns the number of replicas that confirmed the writes of this connection, or 0 if the node gives no count.
    pub fn wait(&mut self, target: SocketAddr, replicas: usize, timeout: Duration) -> usize {
        let words = ["WAIT", &replicas.to_string(), &timeout.as_millis().to_string()];
        let reply = self.connections.get_mut(&target).and_then(|connection| connection.call(&words).ok());
        match reply {
            Some(Value::Integer(count)) => usize::try_from(count).unwrap_or(0),
            Some(_) => 0,
            None => {
                self.connections.remove(&target);
                0
            }
        }
    }

    fn connection(&mut self, target: SocketAddr) -> Option<&mut Connection> {
        if !self.reach.includes(target) {
            return None;
        }
        if let std::collections::btree_map::Entry::Vacant(entry) = self.connections.entry(target) {
            let mut connection = connect(target, self.timeouts)?;
            if self.database > 0 {
                connection.text(&["SELECT", &self.database.to_string()]).ok()?;
            }
            entry.insert(connection);
        }
        self.connections.get_mut(&target)
    }
}

/// A client of the proxy, which knows nothing of the cluster.
#[derive(Debug, Default)]
pub struct ProxyClient {
    connection: Option<Connection>,
    /// The longest time until a reply.
    pub longest: Duration,
}

impl ProxyClient {
    pub fn call(&mut self, words: &[&str]) -> Answer {
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, PROXY_PORT));
        let timeouts = Timeouts { reply: Some(2 * PROXY_LIMIT), ..TIMEOUTS };
        let Some(mut connection) =
            self.connection.take().or_else(|| Connection::connect(&target.into(), timeouts).ok())
        else {
            return Answer::Refused("no connection to the proxy".to_owned());
        };
        let began = Instant::now();
        let reply = connection.call(words);
        self.longest = self.longest.max(began.elapsed());
        let Ok(reply) = reply else { return Answer::Unknown };
        self.connection = Some(connection);
        let Value::Error(error) = &reply else { return Answer::Reply(reply) };
        let error = String::from_utf8_lossy(error).into_owned();
        // The server may have carried out the request before it was lost.
        let is_unknown = ["before its reply", "in time"].iter().any(|end| error.ends_with(end));
        if is_unknown { Answer::Unknown } else { Answer::Refused(error) }
    }
}

/// Returns the address in a redirection error such as `MOVED 1234 10.77.0.1:7000`.
pub(crate) fn redirection(error: &str) -> Option<SocketAddr> {
    let Redirection { host, port, .. } = Redirection::parse(error.as_bytes())?;
    Some(SocketAddr::new(host.parse().ok()?, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirections_name_an_address() {
        let target = Some("10.77.0.3:7000".parse().unwrap());
        assert_eq!(redirection("MOVED 12 10.77.0.3:7000"), target);
        assert_eq!(redirection("ASK 12 10.77.0.3:7000"), target);
        for other in ["MOVED 12", "MOVED 12 :0", "CLUSTERDOWN Hash slot not served", "ERR no"] {
            assert_eq!(redirection(other), None, "{other}");
        }
    }
}
