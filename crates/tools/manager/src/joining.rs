//! Joins nodes to a cluster with CLUSTER MEET, and waits until all nodes know each other.

use crate::check;
use crate::client::LinkedNode;
use crate::context::Context;
use crate::error::{Outcome, fail};
use crate::node::{Node, signature};
use crate::operator::{ManagerStyle, Operator, log, out};
use crate::timeouts::{Deadline, SLOW_GOSSIP};
use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::time::{Duration, Instant};

/// Time between two dots.
const DOT_INTERVAL: Duration = Duration::from_secs(1);
/// The time in seconds after which nodes that may be unreachable are printed, and the interval until this
/// repeats.
const JOIN_COMPLAINT_S: u64 = 20;
/// The additional time for each node, in seconds.
const JOIN_COMPLAINT_PER_NODE_S: f64 = 0.15;
/// A node hears from each other one within half of `cluster-node-timeout`, which is 15 seconds by default.
const ROLES_WAIT: Duration = Duration::from_secs(10);
/// The difference between the bus port and the client port, unless a node reports another bus port.
const BUS_PORT_OFFSET: i64 = 10_000;
/// The advice for nodes that do not join.
const ADVICE: &str = "Let every node reach the bus port (port + 10000, or cluster-port) of every other one, and give the command \
                      again with --cluster-if-needed: the manager continues where it stopped. CLUSTER RESET on each node undoes the changes.";

/// CLUSTER MEET with the address of this node.
pub(crate) fn meet_words(node: &Node) -> Outcome<Vec<String>> {
    let Node { host, port, bus_port, .. } = node;
    // CLUSTER MEET needs an IP address, not a host name.
    let Some(address) = (host.as_str(), 0).to_socket_addrs().ok().and_then(|mut addresses| addresses.next())
    else {
        fail!("Invalid IP address or hostname specified: {host}");
    };
    let mut words = vec!["CLUSTER".to_owned(), "MEET".to_owned(), address.ip().to_string(), port.to_string()];
    // Old servers do not accept the bus port as an argument. So it is sent only if it is unusual.
    if *bus_port != 0 && *bus_port != port + BUS_PORT_OFFSET {
        words.push(bus_port.to_string());
    }
    Ok(words)
}

/// Waits until every node knows all other nodes, and all agree on the owners of the slots.
///
/// # Errors
/// The time limit has passed. The error names the missing nodes.
pub(crate) fn wait_for_join(members: &mut [LinkedNode], context: &Context) -> Outcome {
    wait(members, context, &Deadline::of_wait(context))
}

/// Like [`wait_for_join`], but prints only errors and the notices about a long wait.
pub(crate) fn wait_quietly(members: &mut [LinkedNode], context: &Context) -> Outcome {
    wait(members, &context.silent(), &Deadline::of_wait(context))
}

/// Waits until every node lists this many replicas. Until then, it shows the others as primaries without
/// slots. The cluster already works, so the end of the time is not an error.
pub(crate) fn wait_for_roles(members: &mut [LinkedNode], replicas: usize, context: &Context) -> Outcome {
    let deadline = Deadline::of_answer(ROLES_WAIT.min(context.access.limits.wait), &context.operator);
    let subject = "all nodes to learn which of them are replicas.";
    deadline.wait(subject, || Ok(know_replicas(&check::views(members), replicas))).map(drop)
}

/// A node that does not answer is left to the check that follows.
fn know_replicas(views: &[Option<Vec<Node>>], replicas: usize) -> bool {
    let listed = |view: &Vec<Node>| view.iter().filter(|node| node.primary_id.is_some()).count();
    views.iter().flatten().all(|view| listed(view) >= replicas)
}

fn wait(members: &mut [LinkedNode], context: &Context, deadline: &Deadline) -> Outcome {
    let addresses: Vec<_> = members.iter().map(|member| member.node.address()).collect();
    let is_trib = context.operator.manner.style == ManagerStyle::Trib;
    out!(context.operator, "Waiting for the cluster to join{}", if is_trib { "" } else { "\n" });
    let limit_s = JOIN_COMPLAINT_S + (members.len() as f64 * JOIN_COMPLAINT_PER_NODE_S) as u64;
    let limit = Duration::from_secs(limit_s);
    let mut last_dot = Instant::now();
    let mut last_complaint = Instant::now();
    loop {
        let views = check::views(members);
        if have_joined(&views) {
            break;
        }
        if last_dot.elapsed() >= DOT_INTERVAL {
            out!(context.operator, ".");
            last_dot = Instant::now();
        }
        let is_over = !deadline.allows_another_check(|| {
            format!("the nodes to join: {}. {SLOW_GOSSIP}", laggards(&addresses, &views))
        });
        if is_over || last_complaint.elapsed() > limit {
            complain_of_links(&context.operator, &addresses, &views);
            last_complaint = Instant::now();
            if is_over {
                out!(context.operator, "\n");
                let missing = format!("the nodes have not joined: {}.", laggards(&addresses, &views));
                return Err(deadline.complain(&missing, ADVICE));
            }
        }
    }
    out!(context.operator, "\n");
    Ok(())
}

/// Describes the nodes that do not know all other nodes, or that see other slot owners than the first node.
fn laggards(addresses: &[String], views: &[Option<Vec<Node>>]) -> String {
    let first = views.iter().flatten().next().and_then(|view| signature(view));
    let state = |view: &Option<Vec<Node>>| {
        let Some(nodes) = view else { return Some("does not answer".to_owned()) };
        let known = nodes.iter().filter(|node| !node.has_flag("handshake")).count();
        if known < views.len() || known < nodes.len() {
            return Some(format!("knows {known} of {} nodes", nodes.len().max(views.len())));
        }
        (signature(nodes) != first).then(|| "does not know all slots yet".to_owned())
    };
    let lines = addresses.iter().zip(views);
    let lines = lines.filter_map(|(address, view)| Some(format!("node {address} {}", state(view)?)));
    lines.collect::<Vec<_>>().join("; ")
}

fn have_joined(views: &[Option<Vec<Node>>]) -> bool {
    let complete = |view: &Option<Vec<Node>>| {
        view.as_ref().is_some_and(|nodes| {
            nodes.len() >= views.len() && !nodes.iter().any(|node| node.has_flag("handshake"))
        })
    };
    views.iter().all(complete) && check::agree(views)
}

/// Prints the nodes that other nodes cannot reach.
fn complain_of_links(operator: &Operator, addresses: &[String], views: &[Option<Vec<Node>>]) {
    let mut unreachable: BTreeMap<(String, i64, i64), Vec<&str>> = BTreeMap::new();
    for (address, view) in addresses.iter().zip(views) {
        for node in view.iter().flatten().filter(|node| !node.has_flag("myself")) {
            if node.has_flag("disconnected") || node.has_flag("handshake") {
                let key = (node.host.clone(), node.port, node.bus_port);
                unreachable.entry(key).or_default().push(address);
            }
        }
    }
    if unreachable.is_empty() {
        return;
    }
    out!(operator, "\n");
    log!(operator, Error, "Warning: {} node(s) may be unreachable\n", unreachable.len());
    for ((host, port, bus_port), from) in unreachable {
        let what = if bus_port != 0 {
            format!("The port {bus_port} of node {host}")
        } else {
            format!("Node {host}:{port}")
        };
        log!(operator, Error, " - {what} may be unreachable from:\n");
        from.iter().for_each(|address| log!(operator, Error, "   {address}\n"));
        log!(
            operator,
            Error,
            "Every node must be able to reach the bus port of every other node;\nit is not the port of the clients.\n"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::parse_nodes;

    #[test]
    fn a_replica_is_known_when_all_nodes_list_it() {
        let [primary, replica] = ['a', 'b'].map(|id| id.to_string().repeat(40));
        let view = |role: &str| {
            let lines = format!(
                "{primary} h:1@2 master - 0 0 1 connected 0-16383\n{replica} h:3@4 {role} 0 0 1 connected\n"
            );
            Some(parse_nodes(&lines).unwrap())
        };
        let informed = view(&format!("slave {primary}"));
        assert!(know_replicas(&[informed.clone(), None], 1));
        assert!(!know_replicas(&[informed, view("master -")], 1));
    }

    #[test]
    fn nodes_have_joined_when_all_know_each_other() {
        let line = |id: char, flags: &str, slots: &str| {
            format!("{} h:1@2 {flags} - 0 0 1 connected{slots}\n", id.to_string().repeat(40))
        };
        let whole = parse_nodes(&(line('a', "master", " 0-9") + &line('b', "master", " 10-16383"))).unwrap();
        let handshake = parse_nodes(&(line('a', "master", " 0-9") + &line('b', "handshake", ""))).unwrap();
        assert!(have_joined(&[Some(whole.clone()), Some(whole.clone())]));
        assert!(!have_joined(&[Some(whole.clone()), Some(handshake)]));
        assert!(!have_joined(&[Some(whole.clone()), Some(whole[..1].to_vec())]));
        assert!(!have_joined(&[Some(whole.clone()), None]));
        let addresses: Vec<String> = ["a:1", "b:2", "c:3"].map(str::to_owned).to_vec();
        let half = parse_nodes(&(line('a', "master", " 0-9") + &line('b', "master", ""))).unwrap();
        assert_eq!(
            laggards(&addresses[..2], &[Some(whole.clone()), Some(half)]),
            "node b:2 does not know all slots yet"
        );
        let handshake = parse_nodes(&(line('a', "master", " 0-9") + &line('b', "handshake", ""))).unwrap();
        assert_eq!(
            laggards(&addresses, &[Some(handshake), None, Some(whole)]),
            "node a:1 knows 1 of 3 nodes; node b:2 does not answer; node c:3 knows 2 of 3 nodes"
        );
    }
}
