//! The connections of the console to the nodes.

use serde_json::{Value as Json, json};
use shoal_client::{Client, ClientError, Timeouts};
use shoal_manager::Access;
use shoal_manager::entrance::address_of;
use shoal_manager::layout::silence_of;
use shoal_planner::Silence;
use shoal_protocol::ErrorCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The time limit for a connection and for a reply. After it, a node counts as hanging.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);
/// The name of the console's connections in CLIENT LIST.
pub(crate) const CLIENT_NAME: &str = shoal_protocol::info::CONSOLE_NAME;
const REPLY_BYTES_MAX: usize = 64 << 20;
/// The maximum number of nodes that one request of the page asks at a time.
const PARALLEL_MAX: usize = 128;

/// A node that a request of the page concerns.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peer {
    pub address: String,
    pub is_primary: bool,
    /// The slots of a cluster primary, as first and last.
    pub slots: Vec<(u16, u16)>,
    /// Whether this is a proxy that divides the keys among independent servers.
    pub is_sharding_proxy: bool,
    /// Why the node does not answer. Such a node is not asked, so that it delays nothing.
    pub problem: Option<String>,
}

impl Peer {
    /// Opens a connection that reads keys of this database without changing their idle times.
    pub fn open(&self, access: &Access, database: u64) -> Result<Client, String> {
        self.problem.clone().map_or(Ok(()), Err)?;
        let open = || {
            let mut client = connect(access, &self.address)?;
            // Redis 7.0 and older refuse this.
            client.call(&["CLIENT", "NO-TOUCH", "ON"])?;
            if database != 0 {
                client.run(&["SELECT", &database.to_string()])?;
            }
            Ok(client)
        };
        open().map_err(cause)
    }
}

/// The results of [`ask_all`].
pub(crate) struct Answers<T> {
    /// The address and the result of each node that answered.
    pub found: Vec<(String, T)>,
    /// An object with `address` and `problem` for each other node.
    pub missing: Vec<Json>,
}

pub(crate) fn connect(access: &Access, address: &str) -> Result<Client, ClientError> {
    let mut client = access.connect(&address_of(address), Timeouts::all(TIMEOUT))?;
    client.set_reply_bytes_max(REPLY_BYTES_MAX);
    // A user without the permission to set a name can still use the console.
    match client.run(&["CLIENT", "SETNAME", CLIENT_NAME]) {
        // The server closes the connection after these errors, so no later reply would name the cause.
        Err(error)
            if error
                .code()
                .is_none_or(|code| matches!(code, ErrorCode::TooManyClients | ErrorCode::Denied)) =>
        {
            Err(error)
        }
        _ => Ok(client),
    }
}

/// Explains a failed request.
pub(crate) fn cause(error: ClientError) -> String {
    silence(error).text
}

/// Describes a failed request for the planner.
pub(crate) fn silence(error: ClientError) -> Silence {
    if error.is_timeout() {
        return Silence::timeout(TIMEOUT.as_secs());
    }
    let Silence { kind, text } = silence_of(&error);
    Silence::new(kind, text.trim_end_matches('.'))
}

/// Asks nodes side by side.
pub(crate) fn ask_all<T: Send>(
    peers: &[Peer],
    ask: impl Fn(&Peer) -> Result<T, String> + Sync,
) -> Answers<T> {
    let next = AtomicUsize::new(0);
    let work = || -> Vec<_> {
        let waiting = std::iter::from_fn(|| peers.get(next.fetch_add(1, Ordering::Relaxed)));
        waiting.map(|peer| (&peer.address, peer.problem.clone().map_or_else(|| ask(peer), Err))).collect()
    };
    let mut results = std::thread::scope(|scope| {
        // If the system refuses threads, the others do their work.
        let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, work).ok();
        let threads: Vec<_> = (1..peers.len().min(PARALLEL_MAX)).filter_map(spawn).collect();
        let mut results = work();
        results.extend(threads.into_iter().flat_map(|thread| thread.join().unwrap_or_default()));
        results
    });
    results.sort_by_key(|(address, _)| *address);
    let mut answers = Answers { found: Vec::new(), missing: Vec::new() };
    for (address, result) in results {
        match result {
            Ok(value) => answers.found.push((address.clone(), value)),
            Err(problem) => answers.missing.push(missing(address, &problem)),
        }
    }
    answers
}

/// Describes a node whose part of a result is missing.
pub(crate) fn missing(address: &str, problem: &str) -> Json {
    json!({"address": address, "problem": problem})
}
