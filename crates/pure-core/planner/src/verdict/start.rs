//! Tells a start or a restart from an outage.
//!
//! A finding is calm only with evidence: the nodes are founding their cluster, or a node that the finding
//! depends on is in one of the [phases](Phase) of a start. One fault that no start explains, such as a lost
//! node, ends the calm for all findings, because that fault may be their cause.

use super::Remark;
use super::reported::{link_trouble, may_overflow};
use super::words::named;
use crate::facts::{Facts, Form, Pause};
use crate::findings::sentinels::subject;
use crate::findings::{Finding, Level, Problem, Weakness, unfolded};
use crate::layout::{Layout, Node};
use crate::node_fault::NodeFault;
use crate::silence::SilenceKind;
use shoal_protocol::ErrorCode;
use shoal_protocol::trouble::Trouble;

/// A new process has this time to find its links and votes. It equals the default of `cluster-node-timeout`.
const SETTLING_S: u64 = 15;
/// When a whole cluster starts again, its first nodes wait calmly for the others for this time.
const REUNION_S: u64 = 60;
/// The same for empty nodes that found a cluster. Their machines are often set up by hand, one after another.
const FOUNDING_S: u64 = 600;

/// The evidence that a node starts or restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Stopping,
    /// `shoal up` starts the node, which does not answer yet.
    Launching,
    /// All running nodes have just started, and none of them has heard from this node yet.
    Awaited,
    Loading,
    Settling,
}

/// The starts and restarts in a layout.
pub struct Start<'a> {
    layout: &'a Layout,
    starting: Vec<(&'a Node, Phase)>,
    is_founding: bool,
    /// Whether there is a fault that no start explains.
    has_outage: bool,
}

impl Phase {
    const ALL: [Self; 5] = [Self::Stopping, Self::Launching, Self::Awaited, Self::Loading, Self::Settling];

    fn of(layout: &Layout, node: &Node) -> Option<Self> {
        match node.facts() {
            Some(facts) if facts.pause == Some(Pause::Shutdown) => Some(Self::Stopping),
            // A replica also loads the snapshot of its primary, perhaps again and again.
            Some(facts) if facts.is_loading && !is_copying(facts) => Some(Self::Loading),
            Some(facts) => has_run_for_less(facts, SETTLING_S).then_some(Self::Settling),
            None if node
                .silence()
                .is_some_and(|cause| cause.kind == SilenceKind::Reply(ErrorCode::Loading)) =>
            {
                Some(Self::Loading)
            }
            None if node.observed.is_being_started => Some(Self::Launching),
            None => is_awaited(layout, node).then_some(Self::Awaited),
        }
    }

    fn sentence(self, nodes: &[&Node]) -> String {
        let names = named(nodes);
        match (self, nodes.len()) {
            (Self::Stopping, 1) => format!("{names} is handing over before it stops."),
            (Self::Stopping, _) => format!("{names} are handing over before they stop."),
            (Self::Launching, _) => format!("`shoal up` is starting {names}."),
            (Self::Awaited, _) => format!("The running nodes wait for the start of {names}."),
            (Self::Loading, 1) => format!("{names} is loading its data."),
            (Self::Loading, _) => format!("{names} are loading their data."),
            (Self::Settling, 1) => format!("{names} has just started."),
            (Self::Settling, _) => format!("{names} have just started."),
        }
    }
}

impl<'a> Start<'a> {
    pub fn of(layout: &'a Layout, findings: &[Finding<'_>]) -> Self {
        let nodes = layout.nodes.iter().chain(&layout.sentinels);
        let starting = nodes.filter_map(|node| Some((node, Phase::of(layout, node)?))).collect();
        let mut start = Self { layout, starting, is_founding: is_founding(layout), has_outage: false };
        start.has_outage = unfolded(findings).any(|finding| start.is_outage(&finding.problem));
        start
    }

    /// Whether a start is the likely cause of a finding, so that the operator should not act on it.
    pub fn explains(&self, finding: &Finding<'_>) -> bool {
        !self.has_outage && finding.level > Level::Note && self.follows(&finding.problem)
    }

    /// The calm words for the findings that the start explains.
    pub fn remark(&self, findings: &[Finding<'_>]) -> Option<Remark> {
        let explained = Vec::from_iter(findings.iter().filter(|finding| self.explains(finding)));
        let worst = explained.iter().map(|finding| finding.level).max()?;
        let goal = explained.iter().find_map(|finding| match finding.problem {
            Problem::GoalAhead(goal) => Some(goal),
            _ => None,
        });
        if self.is_founding
            && let Some(goal) = goal
        {
            return Some(Remark::of_start(&format!("The nodes are founding the cluster: {}", goal.detail)));
        }
        let mut sentences = Vec::new();
        for phase in Phase::ALL {
            let nodes = self.starting.iter().filter(|(_, own)| *own == phase).map(|(node, _)| *node);
            let nodes = Vec::from_iter(nodes);
            if !nodes.is_empty() {
                sentences.push(phase.sentence(&nodes));
            }
        }
        let is_loading = |finding: &&Finding<'_>| matches!(finding.problem, Problem::Loading(node) if self.layout.serves(node));
        let effect = if worst == Level::Critical || explained.iter().any(is_loading) {
            "Some requests wait or fail until the nodes are ready."
        } else {
            "Not all nodes have their links and roles yet."
        };
        sentences.push(effect.to_owned());
        Some(Remark::of_start(&sentences.join(" ")))
    }

    fn is_outage(&self, problem: &Problem<'_>) -> bool {
        match problem {
            Problem::Absent(_) | Problem::NoBusLink(..) | Problem::Unowned(_) => !self.follows(problem),
            Problem::Unlinked(_, link) => link.protects_data,
            Problem::Certificate(_, left_s) => *left_s <= 0,
            Problem::Identity(..)
            | Problem::OtherSecret(..)
            | Problem::OtherCluster(..)
            | Problem::Fault(_, NodeFault::Disk { .. }) => true,
            _ => false,
        }
    }

    fn follows(&self, problem: &Problem<'_>) -> bool {
        let has_any = !self.starting.is_empty();
        match problem {
            Problem::LostDomain(_, effects) => effects.iter().all(|effect| self.follows(&effect.problem)),
            Problem::Absent(node) | Problem::Loading(node) => self.has(node),
            Problem::NoBusLink(one, other) => self.has(one) || self.has(other),
            Problem::Copying(replica, link) | Problem::Unlinked(replica, link) => {
                let trouble = link_trouble(self.layout, replica, link);
                !trouble.is_some_and(Trouble::is_lasting) && self.explains_link(replica)
            }
            Problem::Unfed(replica) => self.explains_link(replica),
            Problem::Obstacle(obstacle, sentinels) => {
                !obstacle.trouble.is_lasting()
                    && (sentinels.iter().all(|sentinel| self.has(sentinel))
                        || subject(self.layout, obstacle).is_some_and(|node| self.has(node)))
            }
            Problem::OtherRole(_) | Problem::Paused(_, Pause::Failover | Pause::Shutdown) => has_any,
            Problem::Fault(primary, NodeFault::TooFewReplicas) => {
                let replicas = self.layout.replicas(primary).count() as u64;
                let has_enough = primary.facts().is_some_and(|facts| facts.replicas_for_writes <= replicas);
                replicas > 0 && has_enough && self.has_member(primary)
            }
            Problem::Promise(primary, weakness) => {
                self.passes(weakness) && (self.has_member(primary) || has_any && self.changes_roles())
            }
            Problem::NoReplica(primaries) => {
                has_any && self.changes_roles()
                    || primaries
                        .iter()
                        .all(|primary| self.layout.replicas(primary).any(|node| self.has(node)))
            }
            Problem::Down(nodes) => {
                nodes.iter().all(|node| self.has(node)) || self.layout.owners().any(|owner| self.has(owner))
            }
            Problem::Unowned(_) => self.is_founding || self.has_outdated_views(),
            Problem::GoalAhead(goal)
                if self.layout.knows_slots() && self.layout.owners().next().is_none() =>
            {
                self.is_founding && goal.state != "paused"
            }
            Problem::GoalAhead(goal) => has_any && goal.state != "paused",
            Problem::OpenSlots(_) => has_any && self.changes_roles(),
            Problem::WeakDomain(..) => has_any && self.changes_roles() || self.has_outdated_views(),
            Problem::OtherSettings(nodes) => nodes.iter().all(|node| self.has(node)),
            Problem::NoQuorum { .. } => self.layout.sentinels.iter().any(|sentinel| self.has(sentinel)),
            _ => false,
        }
    }

    fn explains_link(&self, replica: &Node) -> bool {
        let primary = replica.primary().and_then(|id| self.layout.node(id));
        !may_overflow(self.layout, replica)
            && (self.has(replica) || primary.is_some_and(|primary| self.has(primary)))
            || !self.starting.is_empty() && self.changes_roles()
    }

    /// Whether a weakness ends by itself when the members have their links.
    fn passes(&self, weakness: &Weakness<'_>) -> bool {
        match weakness {
            Weakness::Reported { report, has_replicas } => match &*report.state {
                "alone" | "not_on_disk" => *has_replicas || self.changes_roles(),
                state => ["ok", "electing", "no_majority"].contains(&state),
            },
            Weakness::Uncounted(replica, _) => replica.durability().is_some(),
            Weakness::Lagging { .. } | Weakness::FewCaughtUp { .. } => true,
            Weakness::AsyncPrimary(_) | Weakness::OtherLevel(_) => false,
        }
    }

    /// Whether the nodes take steps towards their goal, or the news of a new role is on its way.
    fn changes_roles(&self) -> bool {
        self.layout.nodes.iter().any(|node| {
            node.facts().is_some_and(|facts| {
                let is_busy = facts.goal.as_ref().is_some_and(|goal| goal.state == "working");
                is_busy || facts.awaits_role || facts.link.is_some() != node.primary().is_some()
            })
        })
    }

    /// Whether a node is awaited, or a starting node is listed as the replica of another starting replica.
    /// Machines that stop one after another hand their slots over, and each saves only the handovers that it
    /// has seen. These slots have no known owner until the last machine is back.
    fn has_outdated_views(&self) -> bool {
        self.starting.iter().any(|(node, phase)| {
            let primary = node.primary().and_then(|id| self.layout.node(id));
            *phase == Phase::Awaited
                || primary.is_some_and(|primary| primary.primary().is_some() && self.has(primary))
        })
    }

    fn has(&self, node: &Node) -> bool {
        self.starting.iter().any(|(other, _)| other.id == node.id)
    }

    fn has_member(&self, primary: &Node) -> bool {
        self.layout.shard(primary).any(|member| self.has(member))
    }
}

fn is_copying(facts: &Facts) -> bool {
    facts.link.as_ref().is_some_and(|link| link.is_copying)
}

/// A server that hides its section `server` has no uptime.
fn has_run_for_less(facts: &Facts, limit_s: u64) -> bool {
    !facts.run_id.is_empty() && facts.uptime_s < limit_s
}

fn is_awaited(layout: &Layout, node: &Node) -> bool {
    let mut running = layout.nodes.iter().filter_map(Node::facts).peekable();
    !node.shows_life()
        && node.silence().is_none_or(|cause| cause.kind != SilenceKind::NotRunning)
        && !node.address.ends_with(":0")
        && running.peek().is_some()
        && running.all(|facts| {
            has_run_for_less(facts, REUNION_S)
                && facts.view.seen().is_some_and(|view| view.unheard.contains(&node.id))
        })
}

/// Whether all nodes are new and empty, want the same cluster, and get no calls that they must refuse.
fn is_founding(layout: &Layout) -> bool {
    let Some(goal) = layout.goal() else { return false };
    let is_founder = |facts: &Facts| {
        facts.goal.as_ref().is_some_and(|own| (own.shards, own.replicas) == (goal.shards, goal.replicas))
            && has_run_for_less(facts, FOUNDING_S)
            && facts.keys() == 0
            && facts.secret_mismatch.is_none()
            && facts.foreign_caller.is_none()
    };
    layout.form == Form::Cluster
        && layout.knows_slots()
        && layout.owners().next().is_none()
        && layout.nodes.iter().filter_map(Node::facts).all(is_founder)
}
