//! Asks nodes about themselves.

use std::collections::BTreeMap;

use shoal_client::{Client, ClientError};
use shoal_manager::layout::silence_of;
use shoal_planner::facts::{Facts, Form, zones_in};
use shoal_planner::replies::Replies;
use shoal_planner::{Probed, Silence, SilenceKind};
use shoal_protocol::ErrorCode;
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::info::{info_field, property};

use crate::connection::{USER_VARIABLE, connect_own, ends_connection};
use crate::directory::DataDirectory;
use crate::options::Mode;

#[derive(Debug, Clone)]
pub(crate) struct NodeReport {
    pub port: u16,
    /// The host of a node that the user has added.
    pub added_host: Option<String>,
    /// The process id, if the node is running.
    pub process: Option<i32>,
    /// The answer of the node, or the reason why there is none.
    pub answer: Result<Answer, Silence>,
}

/// The answer of a node about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Answer {
    pub port: u16,
    /// Empty if a node of `--join` does not name it yet.
    pub id: String,
    pub facts: Facts,
    /// The members of its cluster that the node knows.
    pub view: Vec<Node>,
    /// The zones of those nodes by ID, if this node of a local cluster has a zone.
    pub zones: BTreeMap<String, String>,
    /// What a Sentinel knows.
    pub watched: Option<Watched>,
}

/// What a Sentinel says about the group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Watched {
    /// The address of the primary.
    pub primary: String,
    pub is_up: bool,
    pub replicas: usize,
    /// The number of Sentinels, this one included.
    pub sentinels: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    Replica,
    Sentinel,
}

impl NodeReport {
    /// Asks a node of this directory.
    pub(crate) fn of(directory: &DataDirectory, port: u16, form: Form) -> Self {
        let process = directory.process(port);
        let answer = connect_own(directory, port).and_then(|mut client| match directory.mode() {
            Mode::Local => ask(client, port, form).map_err(|error| silence_of(&error)),
            Mode::Join => examine(&mut client, port).map_err(describe_refusal),
        });
        Self { port, added_host: None, process, answer }
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.added_host.as_deref().unwrap_or("127.0.0.1"), self.port)
    }

    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.answer.as_ref().is_ok_and(|answer| answer.role() == role)
    }
}

impl Answer {
    /// The answer of a cluster node.
    pub(crate) fn of_member(port: u16, facts: Facts, mut view: Vec<Node>) -> Self {
        view.retain(|node| !node.has_flag("handshake"));
        Self { port, id: facts.id.clone().unwrap_or_default(), facts, view, ..Self::default() }
    }

    /// The answer of a server outside a cluster. `None` if INFO lacks its id.
    pub(crate) fn of_server(port: u16, info: &str) -> Option<Self> {
        let id = info_field(info, "run_id")?.into();
        Some(Self { port, id, facts: Facts::read(info, ""), ..Self::default() })
    }

    /// The answer of a Sentinel. `None` if it watches no group.
    pub(crate) fn of_sentinel(port: u16, id: String, info: &str) -> Option<Self> {
        // master0:name=mymaster,status=ok,address=127.0.0.1:30001,slaves=2,sentinels=3
        let line = info_field(info, "master0")?;
        let field = |name| property(line, ',', name);
        let watched = Watched {
            primary: field("address")?.into(),
            is_up: field("status")? == "ok",
            replicas: field("slaves")?.parse().ok()?,
            sentinels: field("sentinels")?.parse().ok()?,
        };
        let Facts { software, commit, faults, disk_error, sentinel_obstacles, .. } = Facts::read(info, "");
        let facts = Facts { software, commit, faults, disk_error, sentinel_obstacles, ..Facts::default() };
        Some(Self { port, id, watched: Some(watched), facts, ..Self::default() })
    }

    /// The line of a cluster node about itself.
    pub(crate) fn myself(&self) -> Option<&Node> {
        self.known(&self.id)
    }

    pub(crate) fn known(&self, id: &str) -> Option<&Node> {
        self.view.iter().find(|node| node.id == id)
    }

    pub(crate) fn role(&self) -> Role {
        match self.myself().map_or(self.facts.link.is_none(), |own| own.has_flag("master")) {
            _ if self.watched.is_some() => Role::Sentinel,
            true => Role::Primary,
            false => Role::Replica,
        }
    }

    pub(crate) fn slots(&self) -> &[u16] {
        self.myself().map_or(&[], |own| &own.slots)
    }

    /// The id of the primary of a replica in a cluster.
    pub(crate) fn primary_id(&self) -> Option<&str> {
        self.myself()?.primary_id.as_deref()
    }

    /// The address of the node's primary. In a cluster, it is the one that the primary announces.
    pub(crate) fn replica_of(&self) -> Option<String> {
        match self.myself() {
            Some(_) => self.known(self.primary_id()?).map(Node::address),
            None => self.facts.link.as_ref().map(|link| link.primary.clone()),
        }
    }

    /// `ok` or `fail`, as a cluster node says, or else `unknown`.
    pub(crate) fn cluster_state(&self) -> &'static str {
        match self.facts.cluster_state {
            Probed::Failed(_) => "unknown",
            _ if self.facts.says_cluster_is_down() => "fail",
            _ => "ok",
        }
    }

    /// Whether the link to the primary is up. True for a primary.
    pub(crate) fn is_link_up(&self) -> bool {
        self.role() != Role::Replica || self.facts.link.as_ref().is_some_and(|link| link.is_up)
    }
}

/// The answers of the nodes that have given one.
pub(crate) fn answers(reports: &[NodeReport]) -> impl Iterator<Item = &Answer> + Clone {
    reports.iter().flat_map(|report| &report.answer)
}

/// Asks a node of a local cluster or group. A cluster node must have loaded its data.
pub(crate) fn ask(mut client: Client, port: u16, form: Form) -> Result<Answer, ClientError> {
    let answer = match form {
        Form::Server => Answer::of_server(port, &client.text(&["INFO"])?),
        Form::Sentinel => {
            Answer::of_sentinel(port, client.text(&["SENTINEL", "MYID"])?, &client.text(&["INFO"])?)
        }
        Form::Cluster => {
            match client.run(&["PING"]) {
                Err(error)
                    if error
                        .code()
                        .is_some_and(|code| code != ErrorCode::Loading && !ends_connection(code)) => {}
                other => drop(other?),
            }
            // The plans for a local cluster need all facts of each node, so any error counts for the node.
            let asked_ms = shoal_manager::now_ms();
            let info = client.text(&["INFO"])?;
            let answered_ms = shoal_manager::now_ms();
            let cluster_info = client.text(&["CLUSTER", "INFO"])?;
            let (mut facts, view) =
                Replies::of(info, cluster_info, client.text(&["CLUSTER", "NODES"])?).read();
            facts.note_times(asked_ms, answered_ms);
            let mut answer = Answer::of_member(port, facts, view);
            if !answer.facts.zone.is_empty() {
                answer.zones = zones_in(&client.call(&["CLUSTER", "SHARDS"])?);
            }
            Some(answer).filter(|answer| answer.facts.known_nodes() > Some(0) && answer.myself().is_some())
        }
    };
    answer.ok_or(ClientError::UnexpectedReply)
}

fn examine(client: &mut Client, port: u16) -> Result<Answer, Silence> {
    let (facts, view) =
        shoal_manager::examine(|words| client.text(words).map_err(|error| silence_of(&error)))?;
    Ok(Answer::of_member(port, facts, view))
}

fn describe_refusal(cause: Silence) -> Silence {
    let refusal = format!("{} ({cause})", cause.fault());
    let text = if cause.kind == SilenceKind::Reply(ErrorCode::NoPerm) {
        format!(
            "{refusal}. Give the user this right, or set {USER_VARIABLE} and REDISCLI_AUTH for another user"
        )
    } else if cause.is_login_error() {
        format!("{refusal}. Set REDISCLI_AUTH, and {USER_VARIABLE} for another user than default")
    } else {
        refusal
    };
    Silence { text, ..cause }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The answer of a node with these replies.
    pub(crate) fn read(nodes: &str, cluster: &str, info: &str) -> Option<Answer> {
        let mut replies = [info, cluster, nodes].into_iter();
        let (facts, view) =
            shoal_manager::examine(|_| replies.next().map(str::to_owned).ok_or_else(Silence::not_running))
                .ok()?;
        Some(Answer::of_member(0, facts, view)).filter(|answer| answer.myself().is_some())
    }

    const NODES: &str = "\
aa 127.0.0.1:30001@40001 master - 0 1 1 connected 0-5460
bb 127.0.0.1:30004@40004,host myself,slave aa 0 1 4 connected
cc 127.0.0.1:30002@40002 master - 0 1 2 connected 5461-16383 [5461->-aa]
";
    const CLUSTER: &str = "cluster_state:ok\r\ncluster_known_nodes:3\r\n";

    #[test]
    fn answers_are_read() {
        let answer = read(NODES, CLUSTER, "role:slave\r\nmaster_link_status:up\r\n").unwrap();
        assert_eq!((answer.id.as_str(), answer.role(), answer.is_link_up()), ("bb", Role::Replica, true));
        assert_eq!(answer.replica_of().as_deref(), Some("127.0.0.1:30001"));
        assert_eq!((answer.cluster_state(), answer.facts.known_nodes()), ("ok", Some(3)));
        let primary = NODES.replace("myself,", "").replace("30002@40002 master", "30002@40002 myself,master");
        let answer = read(&primary, CLUSTER, "role:master\r\n").unwrap();
        assert_eq!(answer.slots(), Vec::from_iter(5461..=16383));
        assert!(answer.role() == Role::Primary && answer.is_link_up());
        let info = "role:master\r\nslave0:ip=127.0.0.1,port=30004,state=online,offset=14,lag=0\r\n\
                    slave1:ip=127.0.0.1,port=30005,state=wait_bgsave,offset=0,lag=0\r\n";
        let followers = read(&primary, CLUSTER, info).unwrap().facts.followers;
        assert_eq!(Vec::from_iter(followers.iter().map(|follower| follower.is_online)), [true, false]);
        assert_eq!(read("", CLUSTER, ""), None);
    }

    #[test]
    fn the_advice_fits_the_refusal() {
        let text = |error: &str| describe_refusal(Silence::of_reply(error)).text;
        assert!(text("NOPERM User a has no permissions").contains("Give the user this right"));
        assert!(text("NOAUTH Authentication required.").contains("Set REDISCLI_AUTH"));
        assert!(!text("ERR unknown command").contains("REDISCLI_AUTH"));
    }
}
