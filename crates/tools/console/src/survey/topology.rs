//! The members of a cluster, of Sentinel groups or of a replicated server, in the view of one node.

use crate::text::{count, field_text};
use shoal_manager::entrance::PoolServer;
use shoal_manager::layout::listed;
use shoal_planner::facts::{Facts, Follower, Form};
use shoal_planner::{Node, Standing};
use shoal_protocol::cluster_nodes;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    #[default]
    Primary,
    Replica,
    Sentinel,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownServer {
    /// The node without an answer of its own. Outside a cluster, its id is its address.
    pub node: Node,
    pub role: Role,
}

#[derive(Clone, Debug)]
pub(crate) struct Topology {
    pub form: Form,
    pub members: Vec<KnownServer>,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Replica => "replica",
            Self::Sentinel => "sentinel",
        }
    }
}

impl KnownServer {
    /// Creates a member outside a cluster.
    pub fn at(address: &str, role: Role, primary: Option<&str>) -> Self {
        let follows = shoal_planner::Role::following(primary);
        Self {
            node: Node {
                id: address.to_owned(),
                address: address.to_owned(),
                role: follows,
                ..Node::default()
            },
            role,
        }
    }
}

impl Default for Topology {
    fn default() -> Self {
        Self { form: Form::Server, members: Vec::new() }
    }
}

impl Topology {
    /// Converts the reply to CLUSTER NODES from the node at `asked`.
    pub fn of_cluster(asked: &str, lines: &[cluster_nodes::Node], zones: &BTreeMap<String, String>) -> Self {
        let member = |line: &cluster_nodes::Node| {
            let mut node = listed(line, zones);
            // A node that has met no other does not know its address.
            if line.has_flag("myself") && line.host.is_empty() {
                asked.clone_into(&mut node.address);
            }
            KnownServer { node, role: if line.is_replica() { Role::Replica } else { Role::Primary } }
        };
        let members = lines.iter().filter(|line| !line.has_flag("handshake")).map(member).collect();
        Self { form: Form::Cluster, members }
    }

    /// The server at `asked` with its primary, or with its replicas.
    pub fn of_server(asked: &str, facts: &Facts) -> Self {
        let (primary, replicas) = match &facts.link {
            Some(link) => (link.primary.as_str(), vec![asked]),
            None => (asked, facts.followers.iter().map(|follower| follower.address.as_str()).collect()),
        };
        let mut topology =
            Self { form: Form::Server, members: vec![KnownServer::at(primary, Role::Primary, None)] };
        replicas
            .iter()
            .for_each(|replica| topology.add(KnownServer::at(replica, Role::Replica, Some(primary))));
        topology
    }

    /// The servers of a proxy's pool, with their replicas. `facts_of` has those that answer.
    pub fn of_pool<'a>(pool: &[PoolServer], facts_of: impl Fn(&str) -> Option<&'a Facts>) -> Self {
        let mut topology = Self::default();
        let answering = pool.iter().filter_map(|server| Some((&server.address, facts_of(&server.address)?)));
        for (address, facts) in answering.filter(|(_, facts)| facts.link.is_none()) {
            Self::of_server(address, facts).members.into_iter().for_each(|member| topology.add(member));
        }
        for PoolServer { address, is_replica, .. } in pool {
            let link = facts_of(address).and_then(|facts| facts.link.as_ref());
            let primary = link.map(|link| link.primary.as_str()).or(is_replica.then_some(""));
            topology.add(KnownServer::at(address, primary.map_or(Role::Primary, |_| Role::Replica), primary));
        }
        topology
    }

    /// Adds a group, from the replies to SENTINEL MASTERS, REPLICAS and SENTINELS.
    pub fn add_group(&mut self, group: &Value, replicas: &[Value], sentinels: &[Value]) {
        let member = |entry: &Value, role, primary| {
            let address = format!("{}:{}", field_text(entry, "ip"), field_text(entry, "port"));
            let flags = field_text(entry, "flags");
            let mut member = KnownServer::at(&address, role, primary);
            member.node.observed.standing = Standing::of(flags.contains("s_down"), flags.contains("o_down"));
            member.node.observed.is_connected = !flags.contains("disconnected");
            member
        };
        let mut primary = member(group, Role::Primary, None);
        primary.node.observed.group = Some((field_text(group, "name"), count(group.field("quorum"))));
        let id = primary.node.id.clone();
        self.add(primary);
        replicas.iter().for_each(|entry| self.add(member(entry, Role::Replica, Some(&id))));
        sentinels.iter().for_each(|entry| self.add(member(entry, Role::Sentinel, None)));
    }

    /// Adds the replicas of replicas. Only the replica that feeds them lists them.
    pub fn add_chained<'a>(
        &mut self,
        facts_of: impl Fn(&str) -> Option<&'a Facts>,
        is_alias: impl Fn(&str, &str) -> bool,
    ) {
        for next in 0..super::MEMBERS_MAX {
            let Some(KnownServer { node, role }) = self.members.get(next) else { return };
            let feeder = node.address.clone();
            let facts = facts_of(&feeder).filter(|facts| *role == Role::Replica && facts.link.is_some());
            for Follower { address, .. } in facts.into_iter().flat_map(|facts| &facts.followers) {
                if !self.members.iter().any(|known| is_alias(&known.node.address, address)) {
                    self.add(KnownServer::at(address, Role::Replica, Some(&feeder)));
                }
            }
        }
    }

    /// The primary at the top of a chain of replicas. `None` for a primary, and if the view lacks it.
    pub fn head_of(&self, member: &Node) -> Option<&KnownServer> {
        let above = |member: &Node| self.find(member.primary()?);
        let chain = std::iter::successors(above(member), |server| above(&server.node));
        // In a cluster, a replica of a replica exists only in an outdated view.
        let length = if self.form == Form::Cluster { 1 } else { self.members.len() };
        chain.take(length).find(|server| server.role == Role::Primary)
    }

    /// Adds a member unless it is known.
    pub fn add(&mut self, member: KnownServer) {
        if self.find(&member.node.id).is_none() {
            self.members.push(member);
        }
    }

    pub fn find(&self, id: &str) -> Option<&KnownServer> {
        self.members.iter().find(|member| member.node.id == id)
    }

    /// The address of a member, or else its id.
    pub fn address_of<'a>(&'a self, id: &'a str) -> &'a str {
        self.find(id).map_or(id, |member| &member.node.address)
    }
}
