//! Builds a [`Layout`] from the replies of nodes at one instant.
//! With [`crate::Verdict::of`], simulations get the verdict of `shoal status` without sockets.

use crate::facts::{Facts, Form};
use crate::layout::{Layout, Node, Observation, Role};
use crate::probed::Probed;
use crate::silence::{Silence, SilenceKind};
use shoal_protocol::cluster_nodes::{Node as ListedNode, parse_nodes};

/// The replies of one node.
#[derive(Clone, Debug, Default)]
pub struct Replies {
    pub info: String,
    pub cluster_info: Probed<String>,
    pub cluster_nodes: Probed<String>,
}

/// Returns the replies of the node at a `host:port`, or the reason why there are none.
pub type Ask<'a> = &'a mut dyn FnMut(&str) -> Result<Replies, Silence>;

impl Replies {
    /// The replies of a node that has answered each question. Those of CLUSTER are empty outside a cluster.
    pub fn of(info: String, cluster_info: String, cluster_nodes: String) -> Self {
        let seen = |text: String| if text.is_empty() { Probed::NotAsked } else { Probed::Seen(text) };
        Self { info, cluster_info: seen(cluster_info), cluster_nodes: seen(cluster_nodes) }
    }

    /// The facts of the node, and the members that it has listed.
    pub fn read(&self) -> (Facts, Vec<ListedNode>) {
        let mut facts = Facts::of_replies(&self.info, &self.cluster_info);
        let unreadable = || Silence::new(SilenceKind::Other, "The reply has an unknown format");
        match self.cluster_nodes.and_then(|text| parse_nodes(text).ok_or_else(unreadable).into()) {
            Probed::Seen(lines) => {
                facts.add_view(&lines);
                return (facts, lines);
            }
            Probed::Failed(error) => facts.view = Probed::Failed(error),
            Probed::NotAsked => {}
        }
        (facts, Vec::new())
    }
}

/// The cluster as the best informed of the nodes at these addresses lists it.
/// `None` if none of them lists a member.
pub fn cluster(addresses: &[String], ask: Ask<'_>) -> Option<Layout> {
    let answers =
        Vec::from_iter(addresses.iter().map(|address| (address, ask(address).map(|replies| replies.read()))));
    let views = answers.iter().filter_map(|(address, answer)| Some((address, answer.as_ref().ok()?)));
    let (lead, (_, lines)) =
        views.filter(|(_, (_, lines))| !lines.is_empty()).max_by_key(|(_, (facts, _))| facts.rank)?;
    let member = |line: &ListedNode| {
        // A node that has met no other does not know its address.
        let address = if line.has_flag("myself") { (*lead).clone() } else { line.address() };
        let answer = match answers.iter().find(|(asked, _)| **asked == address) {
            Some((_, answer)) => answer.as_ref().map(|(facts, _)| facts.clone()).map_err(Clone::clone),
            None => ask(&address).map(|replies| replies.read().0),
        };
        let answer = answer.and_then(|facts| match &facts.id {
            Some(id) if *id != line.id => Err(Silence::other_id()),
            _ => Ok(facts),
        });
        Node { address, ..Node::of_line(line, Some(answer)) }
    };
    let nodes = lines.iter().filter(|line| !line.has_flag("handshake")).map(member).collect();
    Some(Layout { nodes, ..Layout::default() })
}

/// A primary, with the replicas that it lists and these further ones, such as those that a Sentinel lists.
pub fn group(form: Form, primary: &str, replicas: &[String], ask: Ask<'_>) -> Layout {
    let mut observe = |address: &str| {
        Node::observe(address, address, Observation::of(ask(address).map(|replies| replies.read().0)))
    };
    let mut nodes = vec![observe(primary)];
    let followers = nodes[0].facts().map(|facts| facts.followers.clone()).unwrap_or_default();
    for address in replicas.iter().chain(followers.iter().map(|follower| &follower.address)) {
        if nodes.iter().all(|node| node.address != *address) {
            nodes.push(Node { role: Role::following(Some(primary)), ..observe(address) });
        }
    }
    Layout { nodes, form, sentinels: Vec::new() }
}
