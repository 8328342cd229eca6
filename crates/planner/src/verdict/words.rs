//! Puts findings into words.

use crate::facts::CopyReport;
use crate::facts::{Facts, Form};
use crate::findings::COPY_LAG_MAX_MS;
use crate::findings::{Problem, Weakness, other_cluster};
use crate::layout::{Layout, Node, fault_of};
use crate::node_fault::NodeFault;
use crate::plans::step::shown_bytes;

const FREE_SPACE: &str = "Free disk space, or enlarge the disk.";

/// The text and the advice.
pub(super) fn of_problem(layout: &Layout, problem: &Problem<'_>) -> Option<(String, String)> {
    let (text, advice) = match problem {
        Problem::Absent(node) => return Some(absence(layout, node)),
        Problem::Replaced(node) => {
            (format!("The node {} is absent, and no shard needs it", node.id), "The cluster will forget it.")
        }
        Problem::LostDomain(domain, _) => (
            domain.loss(),
            "Start it again, or check the network. If it is lost permanently, replace its nodes.",
        ),
        Problem::WeakDomain(domain, harm) => (domain.risk(*harm), harm.advice()),
        Problem::Closed(report) => closed(report),
        Problem::Untagged(prefix) => (
            format!(
                "Many scripts or transactions write to keys with the prefix `{prefix}` on several shards"
            ),
            "They cost far less if the prefix has a {tag}. The application then uses new keys, so empty its queues first.",
        ),
        Problem::Promise(primary, weakness) => promise(&primary.address, weakness)?,
        Problem::NoQuorum { group, needed, running } => (
            format!("A failover of {group} needs {needed} Sentinels, and the console reaches {running}"),
            "Start the missing Sentinels.",
        ),
        Problem::Copying(replica, _) | Problem::Unlinked(replica, _) if may_overflow(layout, replica) => (
            of_node(problem)?.0,
            "Its primary has disconnected a client whose output grew too large. If the copy begins again and again, raise \
             client-output-buffer-limit replica there. The logs of both have the reason.",
        ),
        _ => of_node(problem).or_else(|| difference(problem)).or_else(|| of_cluster(layout, problem))?,
    };
    Some((format!("{}.", text.trim_end_matches('.')), advice.to_owned()))
}

/// Says what a node does, followed by its error.
pub(super) fn failure(node: &str, cause: &str) -> String {
    let end = if cause.ends_with(['.', '?']) { "" } else { "." };
    format!("{node} {}. {cause}{end}", fault_of(cause))
}

/// The advice for the cause of a failed request.
pub(super) fn remedy(cause: &str) -> &'static str {
    const NETWORK: &str = "Check whether its machine runs, and the network and firewalls on the way.";
    const START: &str = "Start the server. If it has crashed, its log names the reason.";
    const REMEDIES: [(&str, &str); 12] = [
        ("max number of clients", "Close idle clients, or raise maxclients and the limit of open files."),
        ("forwarding port", "Give the ordinary port of a node. Only that one shows the cluster."),
        ("No route to host", NETWORK),
        ("is unreachable", NETWORK),
        ("NOAUTH", "Give the password with -a or in REDISCLI_AUTH; with ACLs also --user."),
        ("WRONGPASS", "Check the user and the password."),
        (
            "AUTH",
            "The user default takes no password there. Name your user with --user, or leave the password out.",
        ),
        ("NOPERM", "Give the user the right to run this command."),
        (
            "BUSY",
            "Wait for the script, or end it with SCRIPT KILL. If it has written, SHUTDOWN NOSAVE ends the node.",
        ),
        (
            "Timeout",
            "Check whether its process is stopped or runs a slow command, and whether the network is up.",
        ),
        ("refused", START),
        ("not running", START),
    ];
    let found = REMEDIES.iter().find(|(sign, _)| cause.contains(sign));
    found.map_or("Check its address, its log, and whether it needs --tls.", |(_, advice)| advice)
}

fn absence(layout: &Layout, node: &Node) -> (String, String) {
    let Node { id, address, .. } = node;
    let role = match node.primary() {
        Some(_) => "replica",
        None if layout.node(id).is_some() => "primary",
        None => "sentinel",
    };
    let (text, advice) = match node.silence() {
        // A cluster drops the address of a node when one with another id answers there.
        _ if address.ends_with(":0") => (
            format!("The {role} {id} has lost its address to a new node."),
            "Remove it with `shoal cli --cluster del-node`, and add the new node with `add-node`.",
        ),
        Some(cause) if node.refuses_login() => {
            return (failure(&format!("The {role} {address}"), cause), remedy(cause).to_owned());
        }
        Some(cause) => (format!("The {role} {address} does not answer. {cause}."), remedy(cause)),
        None => (
            format!("Other nodes cannot reach the {role} {address}."),
            "If it has just returned, wait. Otherwise check the network between the nodes, and their cluster-secret.",
        ),
    };
    let serves = layout.serves(node);
    let heir = layout.heir(&node.id).map(|replica| &replica.address);
    let outlook = match (heir, layout.form) {
        _ if !serves && layout.goal().is_some() => {
            return (
                text,
                "Start it again, or start an empty node. The cluster then repairs itself.".to_owned(),
            );
        }
        (_, Form::Cluster) if !serves => " If it is lost permanently, remove it from the cluster.".to_owned(),
        _ if !serves => String::new(),
        (Some(_), Form::Cluster) if layout.nodes.iter().any(|node| other_cluster(node).is_some()) => {
            " Before any takeover, clear up the calls from another cluster.".to_owned()
        }
        (None, _) => " No replica can take over, so its keys are unavailable.".to_owned(),
        (Some(heir), Form::Server) => format!(" REPLICAOF NO ONE at {heir} makes that replica a primary."),
        (Some(heir), Form::Cluster) if lacks_majority(layout) => format!(
            " No majority of the primaries answers. If it is lost and no replica takes over by itself, send CLUSTER \
             FAILOVER TAKEOVER to {heir}. That loses the writes that this replica lacks."
        ),
        (Some(heir), _) => format!(" If no replica takes over by itself, fail over to {heir}."),
    };
    (text, format!("{advice}{outlook}"))
}

fn may_overflow(layout: &Layout, replica: &Node) -> bool {
    let primary = replica.primary().and_then(|id| layout.node(id)).and_then(Node::facts);
    let link = replica.facts().and_then(|facts| facts.link.as_ref());
    primary.is_some_and(|primary| primary.has_dropped_output) && link.is_some_and(|link| !link.protects_data)
}

fn lacks_majority(layout: &Layout) -> bool {
    let is_running = |owner: &&Node| !owner.is_lost() || owner.refuses_login();
    layout.owners().filter(is_running).count() * 2 <= layout.owners().count()
}

fn of_node(problem: &Problem<'_>) -> Option<(String, &'static str)> {
    Some(match problem {
        Problem::Copying(Node { address, .. }, link) => (
            format!("{address} is copying the data of {}", link.primary),
            "Wait. It cannot take over until then.",
        ),
        Problem::Loading(Node { address, .. }) => {
            (format!("{address} is loading its data"), "Wait. It refuses requests until then.")
        }
        Problem::Unlinked(Node { address, .. }, link) if link.protects_data => (
            format!("The replica {address} keeps data that its primary {} has lost", link.primary),
            "If it does not take over by itself, promote it. In a cluster, send it CLUSTER FAILOVER.",
        ),
        Problem::Unlinked(Node { address, .. }, link) if link.primary.starts_with(':') => (
            format!("The replica {address} does not know the address of its primary"),
            "It learns the address when the primary runs and has joined.",
        ),
        Problem::Unlinked(Node { address, .. }, link) => (
            format!("The replica {address} has no link to its primary {}", link.primary),
            "If the primary runs, check masterauth and the log of the replica.",
        ),
        Problem::Behind(Node { address, .. }, bytes) => (
            format!("The replica {address} is {} behind its primary", shown_bytes(*bytes)),
            "Check its load and the network. A failover now can lose these writes.",
        ),
        Problem::Fault(node, fault @ NodeFault::Disk { .. })
            if node.facts().is_some_and(Facts::has_full_disk) =>
        {
            (format!("{} {fault}, because its disk is full", node.address), FREE_SPACE)
        }
        Problem::KeptFile(Node { address, .. }, name) => (
            format!("{address} had data that its primary may lack, and has saved them as {name}"),
            "If keys are missing, `shoal restore` takes that file. Delete it otherwise.",
        ),
        Problem::DiskFull(Node { address, .. }) => (format!("The disk of {address} is full"), FREE_SPACE),
        Problem::DiskNear(Node { address, .. }, bytes) => (
            format!(
                "The disk of {address} has {} free, so its next snapshot may not fit",
                shown_bytes(*bytes)
            ),
            FREE_SPACE,
        ),
        Problem::Identity(Node { address, .. }, sentence) => {
            (format!("{address} reports: {sentence}"), "Check which cluster its directory belongs to.")
        }
        Problem::Unfit(Node { address, .. }, sentence) => (
            format!("{address} should not be a primary. {sentence}"),
            "Remove the cause, or replace the node.",
        ),
        Problem::OtherCluster(Node { address, .. }, caller) => (
            format!("{address} gets calls from {caller}, which belongs to another cluster"),
            "Compare their cluster-name and their directories before any takeover. Empty a directory that is left from \
             another cluster.",
        ),
        Problem::OtherSecret(Node { address, .. }, machine) => (
            format!("{address} has another cluster-secret than the nodes at {machine}"),
            "Start all nodes with the present secret of the cluster.",
        ),
        Problem::Certificate(Node { address, .. }, left_s) => (
            match left_s {
                ..=0 => format!("The certificate of {address} has expired, so new connections fail"),
                _ => format!("The certificate of {address} expires in {} hours", left_s / 3600),
            },
            "Replace its file. The node loads the new one by itself.",
        ),
        Problem::Fault(Node { address, .. }, fault) => (format!("{address} {fault}"), fault.advice()),
        _ => return of_limit(problem),
    })
}

fn of_limit(problem: &Problem<'_>) -> Option<(String, &'static str)> {
    Some(match problem {
        Problem::MemoryNear(Node { address, .. }, share) => (
            format!("{address} uses {share} % of maxmemory, and refuses writes at the limit"),
            NodeFault::Full.advice(),
        ),
        Problem::PausedIndex(Node { address, .. }) => (
            format!("A search index does not fit into the memory of {address}, so its queries fail"),
            "Raise maxmemory, delete keys, or drop the index.",
        ),
        Problem::ClientsNear(Node { address, .. }, share) => {
            (format!("{address} has {share} % of maxclients"), "Close idle clients, or increase maxclients.")
        }
        _ => return None,
    })
}

fn difference(problem: &Problem<'_>) -> Option<(String, &'static str)> {
    let differ = |name: &str, values: Vec<(&str, &Vec<&Node>)>| {
        let lists: Vec<_> =
            values.iter().map(|(value, nodes)| format!("{value} at {}", named(nodes))).collect();
        let text = format!("The nodes differ in {name}: {}", lists.join("; "));
        (
            text,
            "Unless this is intended, give all nodes the same value. A failover can change it for clients.",
        )
    };
    Some(match problem {
        Problem::MixedLevels(levels) => {
            differ("durability", levels.iter().map(|(level, nodes)| (*level, nodes)).collect())
        }
        Problem::OtherOption(name, values) => {
            differ(name, values.iter().map(|(value, nodes)| (value.as_str(), nodes)).collect())
        }
        Problem::OtherClock { node, usual, lead_ms } => {
            let gap = match lead_ms.unsigned_abs() / 1000 {
                seconds @ ..120 => format!("{seconds} s"),
                seconds => format!("{} min", (seconds + 30) / 60),
            };
            let side = if *lead_ms > 0 { "ahead of" } else { "behind" };
            (
                format!("The clock of {} is {gap} {side} that of {}", node.address, usual.address),
                "Set the clocks of all machines, for example with NTP. Keys expire by the clock of their primary.",
            )
        }
        _ => return None,
    })
}

fn promise(primary: &str, weakness: &Weakness<'_>) -> Option<(String, &'static str)> {
    Some(match weakness {
        Weakness::Reported { report, .. } => (
            format!("At {primary}, {}", report.verdict()),
            "Start the missing members of the shard, or add a replica with the same durability.",
        ),
        Weakness::AsyncPrimary(Node { address, .. }) => (
            format!("{address} is durable, but its primary {primary} can lose confirmed writes"),
            "Set the same durability on all nodes.",
        ),
        Weakness::Uncounted(Node { address, .. }, cause) => (
            format!("The replica {address} does not count for {primary}, because {cause}"),
            "Give it the durability of its primary, and check its log.",
        ),
        Weakness::FewCaughtUp { .. } | Weakness::OtherLevel(_) | Weakness::Lagging { .. } => return None,
    })
}

fn of_cluster(layout: &Layout, problem: &Problem<'_>) -> Option<(String, &'static str)> {
    Some(match problem {
        Problem::Unowned(count) => (
            format!("{count} slots have no owner"),
            match layout.goal() {
                Some(_) => "The state of the goal says what the nodes wait for.",
                None => {
                    "`shoal cli --cluster create` forms a new cluster, and `--cluster fix` repairs an existing one."
                }
            },
        ),
        Problem::GoalAhead(goal) => (
            format!("The cluster is {}: {}", goal.state, goal.detail),
            match &*goal.state {
                "paused" => "CLUSTER GOAL RESUME continues its steps.",
                _ => "The nodes continue by themselves when nothing is in their way.",
            },
        ),
        Problem::NoBusLink(node, other) => (
            format!("{} cannot reach {} on the bus", node.address, other.address),
            "Both nodes run. If this lasts, check the network and the firewalls between them.",
        ),
        Problem::Down(nodes) => (
            format!("The cluster is down for the clients of {}", named(nodes)),
            "Each slot needs a running primary. Without durability, most primaries must also reach each other.",
        ),
        Problem::OpenSlots(nodes) => (
            format!("Slots are being moved at {}", named(nodes)),
            "If no move is running, `shoal cli --cluster fix` closes them.",
        ),
        Problem::OtherSettings(nodes) => (
            format!("The shared users, functions or directives differ at {}", named(nodes)),
            "If this lasts, give all nodes the same cluster-secret.",
        ),
        Problem::NoReplica(nodes) => (
            format!("No replica can take over from {}", named(nodes)),
            "Start or add a replica, so that the keys survive a failure.",
        ),
        Problem::Empty(nodes) => {
            (format!("No slots belong to {}", named(nodes)), "A rebalance gives each primary its share.")
        }
        _ => return None,
    })
}

fn named(nodes: &[&Node]) -> String {
    match nodes {
        [one, _, _, ..] => format!("{} and {} other nodes", one.address, nodes.len() - 1),
        _ => nodes.iter().map(|node| &*node.address).collect::<Vec<_>>().join(" and "),
    }
}

fn closed(report: &CopyReport) -> (String, &'static str) {
    match report {
        CopyReport::Copying(source) => (
            format!("The copy of {source} is not complete yet, and clients cannot write"),
            "The output of `shoal copy` shows its progress.",
        ),
        CopyReport::Following(source, lag_ms) => (
            format!("This is a copy of {source}, with a lag of {}.{} s", lag_ms / 1000, lag_ms % 1000 / 100),
            if *lag_ms > COPY_LAG_MAX_MS {
                "Check that `shoal copy --follow` runs, and read its output. If the source is lost, run `shoal copy open`."
            } else {
                "Clients can only read, until `shoal copy switch` or `shoal copy open`."
            },
        ),
        CopyReport::Retired(destination) => (
            format!("The data have moved to {destination}, and clients cannot write"),
            "Stop these servers when no client uses them.",
        ),
    }
}
