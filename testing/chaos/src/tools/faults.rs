//! Kills or freezes a primary, any node, or all nodes of a machine.

use crate::Outcome;
use crate::site::{self, Node};
use shoal_harness::process;
use shoal_state_machine::Rng;
use std::time::Duration;

/// The shortest freeze causes no failover, and the longest one does.
const FREEZES_MS: [u64; 3] = [500, 3000, 8000];

/// Returns when the nodes run again, with a description of the fault.
pub(super) fn cause(rng: &mut Rng) -> Outcome<String> {
    let victims = choose(rng)?;
    let names = Vec::from_iter(victims.iter().map(Node::to_string)).join(", ");
    if rng.chance(1, 2) {
        site::kill(&victims)?;
        return Ok(format!("killed {names}"));
    }
    let freeze_ms = FREEZES_MS[rng.index(FREEZES_MS.len())];
    let processes = victims.iter().map(Node::process_id).collect::<Outcome<Vec<_>>>()?;
    processes.iter().try_for_each(|id| process::signal(*id, "STOP"))?;
    std::thread::sleep(Duration::from_millis(freeze_ms));
    processes.iter().try_for_each(|id| process::signal(*id, "CONT"))?;
    Ok(format!("froze {names} for {freeze_ms} ms"))
}

fn choose(rng: &mut Rng) -> Outcome<Vec<Node>> {
    let mut nodes = site::nodes();
    let any = nodes[rng.index(nodes.len())].clone();
    match rng.index(4) {
        0 => nodes = vec![any],
        1 => nodes.retain(|node| node.host == any.host),
        _ => nodes = vec![site::any_primary(rng)?],
    }
    Ok(nodes)
}
