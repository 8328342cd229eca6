//! Causes the faults of a plan. No Sentinel can bring back data without a copy, so faults spare the last
//! file that has the data of the group.

use crate::addresses::address;
use crate::whole_nodes::plan::Fault;
use crate::whole_nodes::servers::Servers;
use crate::whole_nodes::servers::copies::OWN;
use crate::world::PORT;

pub(super) fn cause(servers: &mut Servers, fault: Fault, nodes: &[usize], for_us: u64) {
    let node = nodes[0];
    match fault {
        Fault::Kill if servers.cluster.settings.sentinels().contains(&node) => {
            servers.cluster.journal.count("sentinel crashes", servers.cluster.is_up(node).into());
            servers.cause(fault, nodes, for_us);
        }
        Fault::Kill => {
            for &node in nodes {
                if may_stop(servers, node) {
                    stop(servers, fault, &[node], for_us);
                    if servers.rng().chance(1, 4) {
                        restore_first_role(servers, node);
                    }
                }
            }
        }
        Fault::LoseDisk if is_member(servers, node) && has_other_copy(servers, node) => {
            stop(servers, Fault::Kill, nodes, for_us);
            // A server that is down already loses its files too.
            servers.cluster.files_of(node).lose_disk();
            servers.cluster.journal.count("lost files", 1);
        }
        Fault::LoseDisk => {}
        Fault::ExchangeAddresses => {
            if nodes.iter().all(|&node| is_member(servers, node) && servers.save(node)) {
                stop(servers, fault, nodes, for_us);
                servers.cluster.journal.count("moves", 1);
            }
        }
        Fault::UnrelatedServer => {
            let unrelated = servers.cluster.settings.unrelated_server();
            if !is_member(servers, unrelated) && may_stop(servers, node) {
                stop(servers, fault, nodes, for_us);
                servers.cluster.journal.count("moves", 1);
            }
        }
        _ => servers.cause(fault, nodes, for_us),
    }
}

/// Whether the files at this address are those of a server of the group.
pub(super) fn is_member(servers: &mut Servers, node: usize) -> bool {
    !servers.cluster.files_of(node).is_unrelated
}

/// Gives a server its first role for its next start, as the command line of a container does.
pub(super) fn restore_first_role(servers: &mut Servers, node: usize) {
    let mut text = servers.cluster.settings.configuration();
    if node > 0 {
        text.push_str(&format!("replicaof {} {PORT}\n", address(0)));
    }
    servers.cluster.configure(node, text);
    servers.cluster.record(|| format!("n{node} will start in its first role"));
}

fn stop(servers: &mut Servers, fault: Fault, nodes: &[usize], for_us: u64) {
    let running = nodes.iter().filter(|&&node| servers.cluster.is_up(node)).count();
    servers.cluster.journal.count("node crashes", running as u64);
    servers.cause(fault, nodes, for_us);
}

/// Whether the data survive the end of a server. It saves in half of the cases, and whenever it must.
fn may_stop(servers: &mut Servers, node: usize) -> bool {
    if !is_member(servers, node) {
        return false;
    }
    let has_other_copy = has_other_copy(servers, node);
    let saves = !has_other_copy || servers.rng().chance(1, 2);
    saves && servers.save(node) || has_other_copy
}

fn has_other_copy(servers: &mut Servers, node: usize) -> bool {
    let mut others = (0..=servers.cluster.settings.unrelated_server()).filter(|&other| other != node);
    others.any(|other| {
        let file = &servers.cluster.files_of(other).host.snapshot_file;
        file.windows(OWN.len()).any(|bytes| bytes == OWN.as_bytes())
    })
}
