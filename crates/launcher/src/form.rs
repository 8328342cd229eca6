//! Forms a cluster from new nodes, with the same commands that an operator would use.

use std::time::{Duration, Instant};

use super::Failure;
use super::plan::Plan;
use super::ports::meet_words;
use super::progress::{Interrupt, Progress};
use super::repair::{POLL_INTERVAL, wait};
use shoal_client::{Client, ClientError};
use shoal_protocol::info::info_field;

/// The timeout until all nodes know each other.
const MEET_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between introductions. On a busy machine, a handshake can expire.
const MEET_INTERVAL: Duration = Duration::from_secs(8);

/// Assigns slots to the primaries, connects all nodes, and attaches the replicas.
pub(super) fn form(plan: &Plan, progress: &mut Progress, interrupt: &mut Interrupt) -> Result<(), Failure> {
    let phase = "Forming the cluster";
    progress.show(phase, "slots");
    for (port, first, last) in plan.primary_slots() {
        call(port, &["CLUSTER", "ADDSLOTSRANGE", &first.to_string(), &last.to_string()], interrupt)?;
    }
    // With different epochs from the start, the nodes have no epoch conflicts to resolve.
    for (index, port) in plan.ports().enumerate() {
        call(port, &["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()], interrupt)?;
    }
    meet(plan, interrupt)?;
    let start = Instant::now();
    let mut met_at = start;
    let mut strangers: Vec<u16> = plan.ports().collect();
    while !strangers.is_empty() {
        let mut left = Vec::new();
        for port in strangers {
            if !knows_everybody(port, plan)? {
                left.push(port);
            }
        }
        strangers = left;
        let met = usize::from(plan.nodes) - strangers.len();
        progress.show(phase, &format!("{met} of {} nodes know all others", plan.nodes));
        if start.elapsed() > MEET_TIMEOUT {
            return Err(format!(
                "the nodes did not get to know each other within {} s: 127.0.0.1 must let through the ports {} to {}. \
                 Then run `shoal up --fresh`.",
                MEET_TIMEOUT.as_secs(),
                plan.port + super::plan::BUS_PORT_OFFSET,
                plan.port + super::plan::BUS_PORT_OFFSET + plan.nodes - 1,
            ));
        }
        if met_at.elapsed() > MEET_INTERVAL && !strangers.is_empty() {
            meet(plan, interrupt)?;
            met_at = Instant::now();
        }
        interrupt.pause(POLL_INTERVAL)?;
    }
    for (replica, primary) in plan.replica_pairs() {
        progress.show(phase, &format!("{replica} replicates {primary}"));
        let id = connect(primary)?.text(&["CLUSTER", "MYID"]).map_err(|error| refused(primary, &error))?;
        call(replica, &["CLUSTER", "REPLICATE", &id], interrupt)?;
    }
    Ok(())
}

/// Introduces all nodes to the first one.
fn meet(plan: &Plan, interrupt: &mut Interrupt) -> Result<(), Failure> {
    for port in plan.ports().skip(1) {
        call(plan.port, &meet_words(port).each_ref().map(String::as_str), interrupt)?;
    }
    Ok(())
}

/// Whether a node knows all nodes and has finished all handshakes.
fn knows_everybody(port: u16, plan: &Plan) -> Result<bool, Failure> {
    let mut client = connect(port)?;
    let info = client.text(&["CLUSTER", "INFO"]).map_err(|error| refused(port, &error))?;
    let known = info_field(&info, "cluster_known_nodes").and_then(|count| count.parse().ok());
    if known != Some(plan.nodes) {
        return Ok(false);
    }
    let nodes = client.text(&["CLUSTER", "NODES"]).map_err(|error| refused(port, &error))?;
    Ok(!nodes.contains("handshake"))
}

fn connect(port: u16) -> Result<Client, Failure> {
    super::connect(port).map_err(|error| refused(port, &error))
}

/// Sends a command that changes the cluster. A node can refuse it while its bus starts, or while it does not know another
/// node yet. So the function retries for a limited time.
fn call(port: u16, arguments: &[&str], interrupt: &mut Interrupt) -> Result<(), Failure> {
    let mut client = connect(port)?;
    let mut answer = Ok(());
    wait(interrupt, || {
        answer = client.run(arguments).map(drop);
        !matches!(&answer, Err(ClientError::Refused(text))
            if text.starts_with("CLUSTERDOWN") || text.starts_with("ERR Unknown node"))
    })?;
    answer.map_err(|error| format!("node 127.0.0.1:{port} refuses `{}`: {error}", arguments.join(" ")))
}

fn refused(port: u16, error: &ClientError) -> Failure {
    format!("node 127.0.0.1:{port} does not answer: {error}")
}
