//! Judges whether the Sentinels of a group could fail over.

use super::{Finding, Level, Problem, may_run};
use crate::facts::{Form, SentinelObstacle};
use crate::layout::{Layout, Node, Standing};
use shoal_protocol::address::split_address;

/// One finding for each obstacle, with the Sentinels that report it. A command that several servers refuse is
/// named once.
pub(super) fn obstacles(layout: &Layout) -> Vec<Finding<'_>> {
    let mut gathered: Vec<(&SentinelObstacle, Vec<&Node>)> = Vec::new();
    for sentinel in &layout.sentinels {
        let reported = sentinel.facts().into_iter().flat_map(|facts| &facts.sentinel_obstacles);
        for obstacle in reported.filter(|obstacle| adds_to_own_view(layout, obstacle)) {
            match gathered.iter_mut().find(|(known, _)| *known == obstacle) {
                Some((_, sentinels)) => sentinels.push(sentinel),
                None => gathered.push((obstacle, vec![sentinel])),
            }
        }
    }
    let finding = |(obstacle, sentinels)| {
        let is_down = |node: &Node| layout.serves(node) && node.observed.standing != Standing::Trusted;
        let level = Level::critical_if(subject(layout, obstacle).is_some_and(is_down));
        Problem::Obstacle(obstacle, sentinels).at(level)
    };
    gathered.into_iter().map(finding).collect()
}

/// The member that an obstacle concerns.
pub(crate) fn subject<'a>(layout: &'a Layout, obstacle: &SentinelObstacle) -> Option<&'a Node> {
    // Only some programs put an IPv6 address into brackets.
    let parts = |address| split_address(address).map(|(host, port)| (host.trim_matches(['[', ']']), port));
    layout.nodes.iter().chain(&layout.sentinels).find(|node| parts(&node.address) == parts(&obstacle.address))
}

/// Whether a Sentinel has said why it cannot watch this member.
pub(super) fn is_explained(layout: &Layout, node: &Node) -> bool {
    let mut reported =
        layout.sentinels.iter().filter_map(Node::facts).flat_map(|facts| &facts.sentinel_obstacles);
    reported.any(|obstacle| {
        !obstacle.is_of_failover() && subject(layout, obstacle).is_some_and(|subject| subject.id == node.id)
    })
}

/// The findings about the group of a primary.
pub(super) fn of_group<'a>(layout: &'a Layout, primary: &'a Node) -> Option<Finding<'a>> {
    let (group, quorum) = primary.observed.group.as_ref()?;
    let known = layout.sentinels.len() as u64;
    let running = layout.sentinels.iter().filter(|sentinel| may_run(sentinel)).count() as u64;
    let needed = (known / 2 + 1).max(*quorum);
    (running < needed).then(|| Problem::NoQuorum { group, needed, running, known }.at(Level::Warning))
}

/// Names a primary whose replicas all run, but are told never to take over.
pub(super) fn without_candidate<'a>(layout: &'a Layout, primary: &'a Node) -> Option<Finding<'a>> {
    let stays = |replica: &Node| {
        replica.facts().and_then(|facts| facts.link.as_ref()).is_some_and(|link| !link.may_take_over)
    };
    let mut replicas = layout.replicas(primary).peekable();
    let has_none = layout.form == Form::Sentinel && layout.serves(primary) && replicas.peek().is_some();
    (has_none && replicas.all(stays)).then(|| Problem::NoCandidate(primary).at(Level::Warning))
}

/// A member that does not answer the observer either has its own finding.
fn adds_to_own_view(layout: &Layout, obstacle: &SentinelObstacle) -> bool {
    obstacle.is_of_failover()
        || obstacle.trouble.is_lasting()
        || !subject(layout, obstacle).is_some_and(Node::is_unreachable)
}
