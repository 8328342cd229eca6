//! Asks the nodes of other machines, with the password and the certificates of the nodes of this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_manager::layout::silence_of;
use shoal_planner::facts::Facts;
use shoal_planner::{Silence, SilenceKind};
use shoal_protocol::ErrorCode;
use shoal_protocol::cluster_nodes::Node;

use crate::connection::{self, log_in};
use crate::directives::Directives;
use crate::layout::Reply;

/// The time limit for a connection and for a reply.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of nodes that are asked at a time.
const PARALLEL_MAX: usize = 128;

/// The outcomes by node ID.
#[derive(Default)]
pub(super) struct Others {
    pub replies: BTreeMap<String, Reply>,
    /// The reasons of the nodes that do not talk to this program. They count as not asked.
    pub refusals: BTreeMap<String, Silence>,
}

#[derive(Clone, Debug)]
enum NoAnswer {
    /// Clients and replicas would not reach the node either.
    Absent(Silence),
    /// The node may be well, but does not talk to this program. Protected mode is one cause.
    Refused(Silence),
}

pub(super) fn ask(lines: &[&Node], common: &Directives) -> Others {
    let prepared = connection::use_certificates(common)
        .map_err(|error| NoAnswer::Refused(Silence::new(SilenceKind::NotAsked, error.text)));
    let ask = |line: &Node| prepared.clone().and_then(|()| examine(line, common));
    let mut others = Others::default();
    for group in lines.chunks(PARALLEL_MAX) {
        std::thread::scope(|scope| {
            // Without a thread, a node is not asked.
            let spawn = |line| std::thread::Builder::new().spawn_scoped(scope, move || ask(line)).ok();
            let threads: Vec<_> = group.iter().filter_map(|line| Some((line, spawn(*line)?))).collect();
            for (line, thread) in threads {
                let id = line.id.clone();
                match thread.join() {
                    Ok(Ok(facts)) => drop(others.replies.insert(id, Ok(facts))),
                    Ok(Err(NoAnswer::Absent(cause))) => drop(others.replies.insert(id, Err(cause))),
                    Ok(Err(NoAnswer::Refused(cause))) => drop(others.refusals.insert(id, cause)),
                    Err(_) => {}
                }
            }
        });
    }
    others
}

impl From<ClientError> for NoAnswer {
    fn from(error: ClientError) -> Self {
        silence_of(&error).into()
    }
}

impl From<Silence> for NoAnswer {
    fn from(silence: Silence) -> Self {
        match silence.kind {
            SilenceKind::Timeout => Self::Absent(Silence::timeout(TIMEOUT.as_secs())),
            SilenceKind::ConnectionRefused
            | SilenceKind::NoRoute
            | SilenceKind::Reply(ErrorCode::Busy | ErrorCode::TooManyClients) => Self::Absent(silence),
            kind => {
                // The text of protected mode is very long.
                let sentence = silence.text.split(". ").next().unwrap_or_default();
                Self::Refused(Silence::new(kind, sentence.trim_end_matches('.')))
            }
        }
    }
}

fn examine(line: &Node, common: &Directives) -> Result<Facts, NoAnswer> {
    let address = Address::Tcp { host: line.host.clone(), port: line.port };
    let mut client = Client::connect(&address, Timeouts::all(TIMEOUT)).map_err(ClientError::from)?;
    log_in(&mut client, common)?;
    let (facts, _) = shoal_manager::examine(|words| client.text(words).map_err(|error| silence_of(&error)))?;
    match &facts.id {
        Some(id) if *id != line.id => Err(NoAnswer::Absent(Silence::other_id())),
        _ => Ok(facts),
    }
}
