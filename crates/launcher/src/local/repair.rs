//! Brings a cluster together again after changes by hand, such as CLUSTER FORGET, CLUSTER RESET or a deleted directory.
//!
//! ```text
//!   what each node says ──► replicas take over from lost nodes ──► lost nodes are forgotten ──► strangers meet
//!                                                         new empty nodes become replicas ◄──┘
//! ```
//! Nothing here needs a guess about data. What is left then is for the user, and the launcher names it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use shoal_client::ClientError;
use shoal_cluster::config::BUS_PORT_OFFSET;
use shoal_planner::Durability;
use shoal_protocol::cluster_nodes::{Node, parse_node, parse_nodes, range_texts};
use shoal_protocol::info::info_field;
use shoal_protocol::slot::SLOT_COUNT;

use super::plan::Plan;
use super::steps::{self, LocalNode};
use crate::connection::{connect, is_locked};
use crate::error::Failure;
use crate::progress::{Interrupt, Progress};
use crate::survey;

/// The time limit for each step of a repair.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a running node says about itself and the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct View {
    pub port: u16,
    pub id: String,
    pub nodes: Vec<Node>,
}

impl View {
    fn read(port: u16, text: &str) -> Option<Self> {
        let mut nodes = parse_nodes(text)?;
        nodes.retain(|node| !node.has_flag("handshake"));
        Some(Self { port, id: nodes.iter().find(|node| node.has_flag("myself"))?.id.clone(), nodes })
    }

    fn knows(&self, id: &str) -> bool {
        self.nodes.iter().any(|node| node.id == id)
    }

    pub(super) fn own(&self) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == self.id)
    }

    pub(super) fn has_slots(&self) -> bool {
        self.own().is_some_and(|own| !own.slots.is_empty())
    }

    /// Whether the node is a primary without slots.
    fn is_bare(&self) -> bool {
        self.own().is_some_and(|own| own.has_flag("master") && own.slots.is_empty())
    }
}

/// Repairs what it can. Returns a sentence about each change.
pub(super) fn repair(
    plan: &Plan,
    progress: &mut Progress,
    interrupt: &mut Interrupt,
) -> Result<Vec<String>, Failure> {
    let mut done = Vec::new();
    // During a change of size, empty nodes are new, and the change gives them their roles.
    let is_changing = plan.wanted_nodes.is_some();
    // The new nodes would otherwise form a cluster of their own.
    if is_changing && plan.ports().map(connect).any(is_locked) {
        return Err("the nodes need a password. Give it in REDISCLI_AUTH".into());
    }
    announce_bus_ports(&views(plan));
    // This comes before strangers meet. A new node on the port of a lost one refuses its replicas only as long as it is a stranger.
    replace_lost(plan, &mut done, interrupt)?;
    let views = views(plan);
    let strangers = strangers(&views);
    if !strangers.is_empty() {
        progress.show("Bringing the nodes together", &format!("{} are apart", strangers.len()));
        let Some(hub) = hub(&views) else { return Ok(done) };
        for view in &strangers {
            if !(is_changing && view.is_bare()) {
                done.push(format!("127.0.0.1:{} had left the cluster, and belongs to it again.", view.port));
            }
            let _ = call(hub.port, &meet_words(view.port).each_ref().map(String::as_str));
        }
        wait(interrupt, || self::strangers(&self::views(plan)).is_empty())?;
    }
    let bare: Vec<u16> = strangers.iter().filter(|view| view.is_bare()).map(|view| view.port).collect();
    if plan.replicas > 0 && !is_changing {
        for port in bare {
            done.extend(make_replica(plan, port, interrupt)?);
        }
    }
    Ok(done)
}

/// Two nodes that both have new bus ports cannot find each other.
fn announce_bus_ports(views: &[View]) {
    for (port, own) in views.iter().filter_map(|view| Some((view.port, view.own()?))) {
        let is_outdated = |known: &Node| known.id == own.id && known.bus_port != own.bus_port;
        for view in views.iter().filter(|view| view.nodes.iter().any(is_outdated)) {
            let _ = call(view.port, &meet_words(port).each_ref().map(String::as_str));
        }
    }
}

/// The views of the nodes that answer.
pub(super) fn views(plan: &Plan) -> Vec<View> {
    plan.ports().filter_map(view_of).collect()
}

pub(super) fn view_of(port: u16) -> Option<View> {
    View::read(port, &survey::nodes_when_loaded(&mut connect(port).ok()?).ok()?)
}

pub(super) fn members(views: &[View]) -> Vec<LocalNode> {
    let member = |view: &View| {
        let primary_id = view.own().and_then(|own| own.primary_id.as_ref());
        let primary = views.iter().find(|other| Some(&other.id) == primary_id).map(|primary| primary.port);
        LocalNode { port: view.port, primary, has_slots: view.has_slots() }
    };
    views.iter().map(member).collect()
}

/// The node that knows the most others. If several do, one with slots.
fn hub(views: &[View]) -> Option<&View> {
    let rank = |view: &&View| {
        let known = views.iter().filter(|other| view.knows(&other.id) && other.knows(&view.id)).count();
        (known, !view.is_bare())
    };
    views.iter().rev().max_by_key(rank)
}

/// The nodes that some node of the cluster does not know. A node with the slots of others is left out, because one of them would
/// lose its keys.
fn strangers(views: &[View]) -> Vec<View> {
    let Some(hub) = hub(views) else { return Vec::new() };
    let is_of_cluster = |view: &&View| hub.knows(&view.id) && view.knows(&hub.id);
    let cluster: Vec<&View> = views.iter().filter(is_of_cluster).collect();
    let owners: BTreeSet<&str> =
        hub.nodes.iter().filter(|node| !node.slots.is_empty()).map(|node| node.id.as_str()).collect();
    let is_foreign = |view: &View| {
        let own_nodes = view.nodes.iter().filter(|node| !node.slots.is_empty());
        own_nodes.clone().count() > 0 && !own_nodes.clone().any(|node| owners.contains(node.id.as_str()))
    };
    let is_apart = |view: &&View| {
        cluster.iter().any(|other| !other.knows(&view.id) || !view.knows(&other.id)) && !is_foreign(view)
    };
    views.iter().filter(is_apart).cloned().collect()
}

/// Replaces nodes that cannot come back, because another node has their port now. Their replicas take over, and all nodes forget
/// them.
fn replace_lost(plan: &Plan, done: &mut Vec<String>, interrupt: &mut Interrupt) -> Result<(), Failure> {
    let all = views(plan);
    let Some(hub) = hub(&all) else { return Ok(()) };
    let running: BTreeSet<&str> = all.iter().map(|view| view.id.as_str()).collect();
    let is_taken = |port: u16| all.iter().any(|view| view.port == port);
    // The others drop the address of a lost node when a new one answers there.
    let is_lost = |node: &&Node| {
        !running.contains(node.id.as_str())
            && if node.port == 0 {
                plan.ports().all(is_taken)
            } else {
                u16::try_from(node.port).is_ok_and(is_taken)
            }
    };
    for lost in hub.nodes.iter().filter(is_lost) {
        if !lost.slots.is_empty() {
            let Some(sentence) = take_over(&all, lost, interrupt)? else { continue };
            done.push(sentence);
        }
        let has_forgotten = || {
            let views = views(plan);
            let knowing: Vec<&View> = views.iter().filter(|view| view.knows(&lost.id)).collect();
            for view in &knowing {
                let _ = call(view.port, &["CLUSTER", "FORGET", &lost.id]);
            }
            knowing.is_empty()
        };
        wait(interrupt, has_forgotten)?;
    }
    Ok(())
}

/// Gives the slots of a lost node to its replica with the newest data. Returns a sentence about it, or `None` after a failure.
fn take_over(all: &[View], lost: &Node, interrupt: &mut Interrupt) -> Result<Option<String>, Failure> {
    let follows = |view: &&View| view.own().is_some_and(|own| own.primary_id.as_ref() == Some(&lost.id));
    let info = |port| connect(port).and_then(|mut client| client.text(&["INFO", "replication"]));
    let heirs: Vec<(u16, String)> =
        all.iter().filter(follows).map(|view| (view.port, info(view.port).unwrap_or_default())).collect();
    let Some((port, info)) = newest(&heirs) else { return Ok(None) };
    let owner = || {
        heirs.iter().map(|(port, _)| *port).find(|port| view_of(*port).as_ref().is_some_and(View::has_slots))
    };
    let mut fail_over = |mode| {
        let _ = call(*port, &["CLUSTER", "FAILOVER", mode]);
        wait(interrupt, || owner().is_some())
    };
    // Only an election keeps the promise of a durable shard. But the lost node may have a vote that the election needs.
    let is_durable = Durability::read(info).is_some();
    let is_elected = is_durable && fail_over("FORCE")?;
    if !is_elected {
        fail_over("TAKEOVER")?;
    }
    let risk = if is_durable && !is_elected {
        " No election succeeded, so confirmed writes may be lost."
    } else {
        ""
    };
    let slots = range_texts(&lost.slots).join(" ");
    Ok(owner().map(|port| format!("127.0.0.1:{port} has taken over the slots {slots} of a lost node.{risk}")))
}

/// The first of the replicas with the highest offset. Each replica is a port and the text of INFO.
fn newest(replicas: &[(u16, String)]) -> Option<&(u16, String)> {
    let offset = |info| info_field(info, "slave_repl_offset").and_then(|text| text.parse::<i64>().ok());
    replicas.iter().rev().max_by_key(|(_, info)| offset(info))
}

/// Names the slots that no running node serves. `None` if there are none.
pub(super) fn missing_slots(plan: &Plan) -> Option<String> {
    let all = views(plan);
    let hub = hub(&all)?;
    let is_running =
        |node: &Node| u16::try_from(node.port).ok().and_then(view_of).is_some_and(|view| view.id == node.id);
    let owned: usize = hub.nodes.iter().map(|node| node.slots.len()).sum();
    let mut parts: Vec<String> = hub
        .nodes
        .iter()
        .filter(|node| !node.slots.is_empty() && !is_running(node))
        .map(|node| {
            let owner = match node.port {
                0 => "a deleted node".to_owned(),
                port if plan.ports().any(|own| i64::from(own) == port) => {
                    format!("127.0.0.1:{port}, which does not run")
                }
                port => {
                    format!("127.0.0.1:{port}, which does not run and is not in this directory; start it")
                }
            };
            format!("the slots {} belong to {owner}", range_texts(&node.slots).join(" "))
        })
        .collect();
    if owned < SLOT_COUNT.into() {
        parts.push(format!("{} slots have no owner", usize::from(SLOT_COUNT) - owned));
    }
    (!parts.is_empty()).then(|| {
        format!(
            "{}. `shoal cli --cluster fix 127.0.0.1:{}` gives such slots to other nodes, without their keys",
            parts.join("; "),
            hub.port
        )
    })
}

/// Makes an empty node a replica. Returns a sentence about it.
fn make_replica(plan: &Plan, port: u16, interrupt: &mut Interrupt) -> Result<Option<String>, Failure> {
    let views = views(plan);
    let primary = steps::primary_for(port, &members(&views));
    let Some(primary) = views.iter().find(|view| Some(view.port) == primary) else { return Ok(None) };
    let mut answer = Ok(());
    wait(interrupt, || {
        answer = call(port, &["CLUSTER", "REPLICATE", &primary.id]);
        answer.is_ok()
    })?;
    Ok(Some(match answer {
        Ok(()) => format!("127.0.0.1:{port} was empty, and is a replica of 127.0.0.1:{} now.", primary.port),
        Err(error) => format!("127.0.0.1:{port} has no slots, and cannot become a replica: {error}"),
    }))
}

fn call(port: u16, words: &[&str]) -> Result<(), ClientError> {
    connect(port)?.run(words).map(drop)
}

/// Repeats a check until it succeeds. Returns whether it did in time.
pub(super) fn wait(interrupt: &mut Interrupt, is_done: impl FnMut() -> bool) -> Result<bool, Failure> {
    wait_at_most(STEP_TIMEOUT, interrupt, is_done)
}

/// Works like [`wait`], with another time limit.
pub(super) fn wait_at_most(
    limit: Duration,
    interrupt: &mut Interrupt,
    mut is_done: impl FnMut() -> bool,
) -> Result<bool, Failure> {
    let start = Instant::now();
    while !is_done() {
        if start.elapsed() > limit {
            return Ok(false);
        }
        interrupt.pause(POLL_INTERVAL)?;
    }
    Ok(true)
}

/// The command with which a node meets the running node on this port.
fn meet_words(port: u16) -> [String; 5] {
    let nodes = connect(port).and_then(|mut client| client.text(&["CLUSTER", "NODES"])).unwrap_or_default();
    let own = nodes.lines().filter_map(parse_node).find(|node| node.has_flag("myself"));
    let bus_port = own.map_or(port.saturating_add(BUS_PORT_OFFSET).into(), |own| own.bus_port);
    ["CLUSTER", "MEET", "127.0.0.1", &port.to_string(), &bus_port.to_string()].map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A view in which each node has an id, a port, a role and slots: `a1 master 0-9`.
    fn view(port: u16, own: &str, nodes: &[&str]) -> View {
        let line = |node: &&str| {
            let (id, rest) = node.split_once(' ').unwrap();
            let flags = if id == own { "myself," } else { "" };
            let (role, slots) = rest.split_once(' ').unwrap_or((rest, ""));
            let (role, primary) = role.split_once('=').unwrap_or((role, "-"));
            format!("{id} 127.0.0.1:{}@1 {flags}{role} {primary} 0 0 1 connected {slots}", &id[1..])
        };
        let text: Vec<String> = nodes.iter().map(line).collect();
        View::read(port, &text.join("\n").replace("connected \n", "connected\n")).unwrap()
    }

    #[test]
    fn the_newest_replica_takes_over() {
        let replicas = [(1, 9), (2, 10), (3, 10)]
            .map(|(port, offset)| (port, format!("slave_repl_offset:{offset}\r\n")));
        assert_eq!(newest(&replicas).unwrap().0, 2);
    }

    #[test]
    fn strangers_are_found() {
        let all = ["a1 master 0-9", "b2 master 10-16383", "c3 slave=a1"];
        let whole = [view(1, "a1", &all), view(2, "b2", &all), view(3, "c3", &all)];
        assert!(strangers(&whole).is_empty());
        let ports = |views: &[View]| strangers(views).iter().map(|view| view.port).collect::<Vec<_>>();
        // The others have forgotten node 3, which still knows them.
        let forgotten = [view(1, "a1", &all[..2]), view(2, "b2", &all[..2]), whole[2].clone()];
        assert_eq!(ports(&forgotten), [3]);
        // Node 3 was reset, and has another id.
        let reset = [whole[0].clone(), whole[1].clone(), view(3, "d3", &["d3 master"])];
        assert_eq!(ports(&reset), [3]);
        assert!(reset[2].is_bare());
        // Node 3 has slots of its own cluster.
        let foreign = [whole[0].clone(), whole[1].clone(), view(3, "d3", &["d3 master 0-16383"])];
        assert!(ports(&foreign).is_empty());
    }
}
