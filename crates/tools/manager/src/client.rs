//! The connections of the manager to the nodes of a cluster.

use crate::context::{Context, Entry};
use crate::entrance::{needs_host_names, use_host_names};
use crate::error::{Cause, Error, ErrorKind, Outcome, fail};
use crate::hints::{ENABLE_CLUSTER, Side, WITHOUT_TLS, hint_on};
use crate::layout::silence_of;
use crate::node::{Node, parse_nodes};
use crate::operator::{Operator, log};
use crate::timeouts::{Deadline, shown};
use shoal_client::{Address, Client, ClientError, Timeouts, Waiting, uses_tls};
use shoal_planner::Silence;
use shoal_protocol::ErrorCode;
use shoal_protocol::info::{database_sizes, info_number};
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::value::Value;
use shoal_routing::SlotMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time for a reply of a node that the cluster suspects of a failure.
const SUSPECT_REPLY_LIMIT: Duration = Duration::from_secs(1);
/// The longest time of one read from a node.
const READ_TIME: Duration = Duration::from_secs(1);

/// A node and the connection to it.
pub(crate) struct LinkedNode {
    pub node: Node,
    pub connection: Client,
    pub operator: Operator,
    /// The host by which the other nodes know this one. Empty until it has met one.
    pub announced_host: String,
    /// The time limits for replies. The first one is for all commands except MIGRATE, and the second one is
    /// for MIGRATE.
    limits: (Duration, Duration),
    /// A reply did not arrive in time. The connection is not used again, because the late reply would be
    /// taken for the reply to another command.
    is_late: bool,
    /// Whether a reply has arrived on this connection.
    has_replied: bool,
    side: Side,
    /// The selected database.
    database: u64,
    /// Whether the node is known to have only database 0. `None` until it is asked.
    has_one_database: Option<bool>,
}

/// All reachable nodes of a cluster. The first one is the node that the user named.
pub(crate) struct Cluster {
    pub members: Vec<LinkedNode>,
    pub operator: Operator,
    /// The number of primaries with slots that could not be reached.
    pub unreachable_primaries: usize,
    /// The other nodes that the first member knows.
    /// They refuse connections, hang, have failed or have no address.
    pub unreachable: Vec<Node>,
    /// The connections to those of these nodes that answer, although the cluster says that they have failed.
    pub failed_members: Vec<LinkedNode>,
    /// The reasons why these nodes gave no answer, by ID, where they are known.
    pub silences: BTreeMap<String, Silence>,
}

/// The reason why a call to a member failed.
pub(crate) enum CallError {
    /// The node replied with an error.
    Refused(String),
    Connection(ClientError),
    /// The node did not reply within this time.
    Late(Duration),
}

impl CallError {
    /// The kind of the node's error reply, or `None` if the call has failed in another way.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(text) => Some(ErrorCode::of(text)),
            Self::Connection(_) | Self::Late(_) => None,
        }
    }

    /// Like [`Self::code`], but reads the error of the target if the command was MIGRATE.
    pub(crate) fn inner_code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(text) => Some(ErrorCode::of_cause(text)),
            Self::Connection(_) | Self::Late(_) => None,
        }
    }

    /// Describes the failure for the planner.
    pub(crate) fn silence(&self) -> Silence {
        match self {
            Self::Refused(text) => Silence::of_reply(text),
            Self::Connection(error) => silence_of(error),
            Self::Late(_) => self.to_string().into(),
        }
    }
}

impl std::fmt::Display for CallError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Refused(text) => formatter.write_str(text),
            Self::Connection(error) => error.fmt(formatter),
            Self::Late(limit) => write!(
                formatter,
                "no answer within {} (--cluster-reply-timeout). Is the process stopped, or busy with a long command?",
                shown(*limit)
            ),
        }
    }
}

impl LinkedNode {
    /// Connects to a node of the cluster and authenticates.
    pub(crate) fn connect(node: Node, context: &Context) -> Outcome<Self> {
        Self::connect_as(Side::Cluster, node, context)
    }

    /// Connects with the user and password of the context, which belong to `side`.
    pub(crate) fn connect_as(side: Side, node: Node, context: &Context) -> Outcome<Self> {
        let address = Address::Tcp { host: node.host.clone(), port: node.port };
        let timeouts = Timeouts { connect: Some(context.access.limits.connect), reply: None };
        let connection = Client::connect_with(&address, timeouts, context.access.encryption.as_ref())
            .map_err(|error| no_connection(&address, error))?;
        let limits = (context.access.limits.reply, context.access.limits.reply_to_migrate());
        let mut member = Self {
            node,
            connection,
            operator: context.operator.clone(),
            announced_host: String::new(),
            limits,
            is_late: false,
            has_replied: false,
            side,
            database: 0,
            has_one_database: None,
        };
        member.limit_waiting(limits.0);
        if let Some(words) = context.access.login.words() {
            member.call_or_complain(&words)?;
        }
        Ok(member)
    }

    /// Lets each read end after a short time, so that [`Self::await_reply`] can report a long wait.
    fn limit_waiting(&self, limit: Duration) {
        let _ = self.connection.set_reply_timeout(Some(read_time(limit)));
    }

    /// The connection, for a caller that reads from it directly.
    pub(crate) fn raw_connection(&mut self) -> &mut Client {
        let _ = self.connection.set_reply_timeout(Some(self.limits.0.max(read_time(self.limits.0))));
        &mut self.connection
    }

    /// Sends a command. Returns an error reply as an error.
    pub(crate) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, CallError> {
        let is_migrate = words.first().is_some_and(|name| name.as_ref().eq_ignore_ascii_case(b"MIGRATE"));
        let limit = if is_migrate { self.limits.1 } else { self.limits.0 };
        if self.is_late {
            return Err(CallError::Late(limit));
        }
        self.connection.queue(words);
        let reply = self.await_reply(limit)?;
        self.has_replied = true;
        match reply {
            Value::Error(text) => Err(CallError::Refused(String::from_utf8_lossy(&text).into_owned())),
            reply => Ok(reply),
        }
    }

    /// Returns the reply to the next queued command.
    pub(crate) fn receive(&mut self) -> Result<Value, CallError> {
        if self.is_late {
            return Err(CallError::Late(self.limits.0));
        }
        self.await_reply(self.limits.0)
    }

    fn await_reply(&mut self, limit: Duration) -> Result<Value, CallError> {
        let waiting = Waiting::begin();
        let mut silence = Duration::ZERO;
        loop {
            let error = match self.connection.receive() {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            silence += read_time(self.limits.0);
            if !error.is_timeout() || silence >= limit {
                return Err(self.failure(error, limit));
            }
            if let Some(line) = waiting.notice(|| reply_of(&self.node)) {
                self.operator.warn(&line);
            }
        }
    }

    fn failure(&mut self, error: ClientError, limit: Duration) -> CallError {
        self.is_late |= error.is_timeout();
        match error {
            ClientError::Refused(text) => CallError::Refused(text),
            error if error.is_timeout() => CallError::Late(limit),
            error => CallError::Connection(error),
        }
    }

    /// Sends a command that must succeed. While the node loads its data, for example after a change of its
    /// primary, the command is retried until the reply timeout.
    pub(crate) fn call_or_complain(&mut self, words: &[impl AsRef<[u8]>]) -> Outcome<Value> {
        let deadline = Deadline::of_answer(self.limits.0, &self.operator);
        loop {
            match self.call(words) {
                Err(error)
                    if error.code() == Some(ErrorCode::Loading)
                        && deadline.allows_another_check(|| load_of(&self.node)) => {}
                outcome => return outcome.map_err(|error| self.complain(&error)),
            }
        }
    }

    /// Sends a command about a key that the node holds, even if the node is still importing its slot.
    pub(crate) fn read_held(&mut self, command: &[u8], key: &[u8]) -> Outcome<Value> {
        self.call_or_complain(&["ASKING"])?;
        self.call_or_complain(&[command, key])
    }

    pub(crate) fn complain(&self, error: &CallError) -> Error {
        let text = format!("Node {} replied with error:\n{error}", self.node.address());
        let complaint = Error::in_output(ErrorKind::Node, text).with_hint(self.hint(error));
        match error {
            CallError::Refused(text) => complaint.caused_by(Cause::Reply(Silence::of_reply(text))),
            CallError::Connection(_) | CallError::Late(_) => complaint,
        }
    }

    fn hint(&self, error: &CallError) -> Option<&'static str> {
        match error {
            CallError::Connection(error) if error.is_disconnect() && !self.has_replied && !uses_tls() => {
                let address = crate::entrance::address_of(&self.node.address());
                shoal_client::answers_with_tls(&address).then_some(WITHOUT_TLS)
            }
            _ => hint_on(error.inner_code()?, self.side),
        }
    }

    /// Sends a command and returns the reply as text.
    pub(crate) fn text(&mut self, words: &[&str]) -> Outcome<String> {
        let reply = self.call_or_complain(words)?;
        Ok(reply.as_text().unwrap_or_default().into_owned())
    }

    /// Waits while the node loads its data. It then answers CLUSTER NODES, but no command that changes it.
    pub(crate) fn known_nodes(&mut self) -> Outcome<Vec<Node>> {
        match self.call(&["PING"]) {
            Err(error) if error.code() == Some(ErrorCode::Loading) => {
                drop(self.call_or_complain(&["PING"])?);
            }
            Ok(_) | Err(CallError::Refused(_)) => {}
            Err(error) => return Err(self.complain(&error)),
        }
        let text = self.text(&["CLUSTER", "NODES"])?;
        let Some(nodes) = parse_nodes(&text) else { fail!(Node: "Error: invalid CLUSTER NODES reply") };
        Ok(nodes)
    }

    /// Whether the slot has an owner in the view of this node.
    pub(crate) fn knows_owner_of(&mut self, slot: u16) -> Outcome<bool> {
        Ok(self.known_nodes()?.iter().any(|node| node.slots.binary_search(&slot).is_ok()))
    }

    /// The number of keys in all databases.
    pub(crate) fn size(&mut self) -> Outcome<i64> {
        // INFO alone would not wait for the end of a load.
        self.call_or_complain(&["DBSIZE"])?;
        self.size_in_info()
    }

    pub(crate) fn size_in_info(&mut self) -> Outcome<i64> {
        Ok(database_sizes(&self.text(&["INFO", "keyspace"])?).map(|(_, keys)| keys).sum())
    }

    /// Whether this node of a cluster is known to have only database 0. Redis lacks the directive.
    pub(crate) fn has_one_database(&mut self) -> bool {
        let known = self.has_one_database.unwrap_or_else(|| {
            let reply = self.call(&["CONFIG", "GET", "cluster-databases"]);
            reply.is_ok_and(|reply| {
                reply.field("cluster-databases").is_none_or(|count| count.as_bytes() == Some(b"1"))
            })
        });
        *self.has_one_database.insert(known)
    }

    pub(crate) fn database(&self) -> u64 {
        self.database
    }

    /// Selects a database, unless it is selected. No queued command may be without its reply.
    pub(crate) fn try_select(&mut self, database: u64) -> Result<(), CallError> {
        if self.database != database {
            self.call(&["SELECT", &database.to_string()])?;
            self.database = database;
        }
        Ok(())
    }

    /// Like [`LinkedNode::try_select`], for a database that must exist.
    pub(crate) fn select(&mut self, database: u64) -> Outcome {
        self.try_select(database).map_err(|error| self.complain(&error))
    }

    /// Records that the node owns a slot.
    pub(crate) fn add_slot(&mut self, slot: u16) {
        if let Err(position) = self.node.slots.binary_search(&slot) {
            self.node.slots.insert(position, slot);
        }
    }

    /// Makes sure that the node is in cluster mode.
    pub(crate) fn require_cluster_mode(&mut self) -> Outcome {
        let error = match self.call(&["INFO"]) {
            Ok(info) if info_number(&info.as_text().unwrap_or_default(), "cluster_enabled") == 1 => {
                return Ok(());
            }
            Ok(_) => {
                let text = format!("[ERR] Node {} is not configured as a cluster node.", self.node.address());
                let complaint = Error::in_output(ErrorKind::Node, text).with_hint(ENABLE_CLUSTER);
                return Err(complaint.caused_by(Cause::NotANode));
            }
            Err(error) => error,
        };
        let text = format!("[ERR] Node {} {error}", self.node.address());
        let complaint = Error::in_output(ErrorKind::Node, text).with_hint(self.hint(&error));
        // A pool in the format of twemproxy refuses INFO.
        let is_proxy = error.code() == Some(ErrorCode::Unsupported);
        Err(if is_proxy { complaint.caused_by(Cause::NotANode) } else { complaint })
    }

    pub(crate) fn has_keys(&mut self) -> Outcome<bool> {
        Ok(database_sizes(&self.text(&["INFO", "keyspace"])?).next().is_some())
    }

    /// Whether the node has no keys and knows no other node.
    pub(crate) fn is_empty(&mut self) -> Outcome<bool> {
        if self.has_keys()? {
            return Ok(false);
        }
        let info = self.text(&["CLUSTER", "INFO"])?;
        Ok(info_number(&info, "cluster_known_nodes") == 1)
    }

    /// Makes sure that the node has no keys and knows no other node. The hint of the error ends with
    /// `remark`.
    pub(crate) fn require_empty(&mut self, remark: &str) -> Outcome {
        if self.is_empty()? {
            return Ok(());
        }
        let address = self.node.address();
        let text = format!(
            "[ERR] Node {address} is not empty. Either the node already knows other nodes (check with CLUSTER NODES) or \
                 contains some key in database 0."
        );
        let advice = format!("FLUSHALL and CLUSTER RESET at {address} empty it. {remark}");
        Err(Error::in_output(ErrorKind::Refused, text).with_hint(&*advice))
    }

    /// Updates the description of this node from CLUSTER NODES. Returns the other nodes that it knows.
    pub(crate) fn load(&mut self) -> Outcome<Vec<Node>> {
        let (mut myself, others): (Vec<_>, Vec<_>) =
            self.known_nodes()?.into_iter().partition(|node| node.has_flag("myself"));
        if let Some(loaded) = myself.pop() {
            // Keep the address of the connection, because a node may not know its own address.
            let host = std::mem::take(&mut self.node.host);
            let port = self.node.port;
            self.announced_host.clone_from(&loaded.host);
            self.node = Node { host, port, ..loaded };
        }
        Ok(others)
    }

    /// Connects to a node that this one knows, and loads it. Prints the reason of a failure.
    fn reach(&mut self, node: &Node, context: &Context) -> Outcome<Self> {
        let mut context = context.clone();
        if self.sees_hang_of(node, &context) {
            context
                .operator
                .hint(&format!("Node {} seems to hang, so it gets little more time.", node.address()));
            context.access.limits.reply = context.access.limits.reply.min(SUSPECT_REPLY_LIMIT);
        }
        let mut member =
            Self::connect(node.clone(), &context).map_err(|error| error.reported(&context.operator))?;
        if let Err(error) = member.load().map_err(|error| error.reported(&context.operator)) {
            log!(context.operator, Error, "[ERR] Unable to load info for node {}\n", node.address());
            return Err(error);
        }
        member.limits = self.limits;
        member.limit_waiting(self.limits.0);
        Ok(member)
    }

    /// Whether a node accepts a connection, but gives no reply.
    /// The wait ends early when this node suspects it of a failure.
    fn sees_hang_of(&mut self, node: &Node, context: &Context) -> bool {
        let address = Address::Tcp { host: node.host.clone(), port: node.port };
        let limit = context.access.limits.reply;
        let timeouts = Timeouts::all(limit.min(SUSPECT_REPLY_LIMIT));
        let Ok(mut probe) = Client::connect_with(&address, timeouts, context.access.encryption.as_ref())
        else {
            return false;
        };
        probe.queue(&["PING"]);
        let deadline = Deadline::of_answer(limit, &context.operator);
        let is_suspected =
            |other: &Node| other.id == node.id && (other.has_flag("fail") || other.has_flag("fail?"));
        while probe.receive().is_err_and(|error| error.is_timeout()) {
            if deadline.has_passed() || self.known_nodes().is_ok_and(|known| known.iter().any(is_suspected)) {
                return true;
            }
            deadline.tell(|| reply_of(node));
        }
        false
    }
}

/// The error for a failed connection, as `redis-cli` prints it.
fn no_connection(address: &Address, error: std::io::Error) -> Error {
    let silence = silence_of(&error.into());
    let text = format!("Could not connect to Redis at {address}: {silence}");
    Error::new(ErrorKind::Node, text).caused_by(Cause::NoConnection(silence))
}

/// The socket refuses a limit of zero.
fn read_time(limit: Duration) -> Duration {
    limit.clamp(Duration::from_millis(1), READ_TIME)
}

fn reply_of(node: &Node) -> String {
    format!(
        "a reply of {}. Its process may be stopped or busy with a long command, or the network may drop the packets.",
        node.address()
    )
}

fn load_of(node: &Node) -> String {
    format!("{} to load its data. Its INFO persistence shows the progress.", node.address())
}

impl Cluster {
    pub(crate) fn node(&self, index: usize) -> &Node {
        &self.members[index].node
    }

    pub(crate) fn address(&self, index: usize) -> String {
        self.node(index).address()
    }

    /// The entry that leads to a member.
    pub(crate) fn entry(&self, index: usize) -> Entry {
        Entry { host: self.node(index).host.clone(), port: self.node(index).port }
    }

    /// The indexes of the primaries.
    pub(crate) fn primaries(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|&index| !self.node(index).is_replica()).collect()
    }

    /// The indexes of all primaries but one.
    pub(crate) fn other_primaries(&self, but: usize) -> Vec<usize> {
        self.primaries().into_iter().filter(|index| *index != but).collect()
    }

    /// The members whose index is chosen.
    pub(crate) fn members_at(
        &mut self,
        is_chosen: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = &mut LinkedNode> {
        self.members
            .iter_mut()
            .enumerate()
            .filter_map(move |(index, member)| is_chosen(index).then_some(member))
    }

    /// Loads the cluster of the node at this address.
    /// Leaves out nodes that cannot be reached, and prints a message about each.
    pub(crate) fn load(entry: &Entry, context: &Context) -> Outcome<Self> {
        let mut first = LinkedNode::connect(Node::at(&entry.host, entry.port), context).map_err(|error| {
            error.with_hint(
                "Does a server run there, and can it be reached from here? Any other node of the cluster will \
                 do as well.",
            )
        })?;
        first.require_cluster_mode()?;
        let mut others = first.load()?;
        let announced = Node { host: first.announced_host.clone(), ..first.node.clone() };
        if needs_host_names(&announced, &entry.address(), Timeouts::all(context.access.limits.connect)) {
            use_host_names(&mut others);
        }
        let mut cluster = Self::of(first, context);
        others.into_iter().for_each(|other| cluster.add(other, context));
        cluster.count_replicas();
        Ok(cluster)
    }

    /// As [`Cluster::load`]. A server outside a cluster becomes the only member, and has all slots.
    pub(crate) fn load_any(entry: &Entry, context: &Context) -> Outcome<Self> {
        let mut first = LinkedNode::connect(Node::at(&entry.host, entry.port), context)?;
        if info_number(&first.text(&["INFO", "cluster"])?, "cluster_enabled") == 1 {
            return Self::load(entry, context);
        }
        first.node.slots = (0..SLOT_COUNT).collect();
        Ok(Self::of(first, context))
    }

    fn of(first: LinkedNode, context: &Context) -> Self {
        Self {
            members: vec![first],
            operator: context.operator.clone(),
            unreachable_primaries: 0,
            unreachable: Vec::new(),
            failed_members: Vec::new(),
            silences: BTreeMap::new(),
        }
    }

    /// Adds a node that the first member knows.
    fn add(&mut self, node: Node, context: &Context) {
        if node.host.is_empty() || node.port == 0 {
            return self.unreachable.push(node);
        }
        let has_slots = node.has_flag("master") && !node.slots.is_empty();
        match self.members[0].reach(&node, context) {
            Ok(member) if !node.has_flag("noaddr") && !node.has_flag("fail") => {
                if member.node.id == node.id || node.has_flag("handshake") {
                    return self.members.push(member);
                }
                log!(
                    context.operator,
                    Error,
                    "[ERR] Another node than {} answers at {}, and is left alone. All nodes must have their own addresses from \
                     here; a tunnel to one of them is not enough.\n",
                    node.id,
                    node.address()
                );
                self.unreachable_primaries += usize::from(has_slots);
                self.silences.insert(node.id.clone(), Silence::other_id());
            }
            Ok(member) => self.failed_members.extend((member.node.id == node.id).then_some(member)),
            Err(error) => {
                self.unreachable_primaries += usize::from(has_slots);
                let silence = match error.cause {
                    Some(Cause::NoConnection(silence)) => Some(silence),
                    Some(Cause::Reply(reply)) if reply.is_login_error() && !node.has_flag("fail") => {
                        Some(reply)
                    }
                    _ => None,
                };
                self.silences.extend(silence.map(|silence| (node.id.clone(), silence)));
            }
        }
        self.unreachable.push(node);
    }

    /// The node with this id, if it cannot be reached.
    pub(crate) fn find_unreachable(&self, id: &str) -> Option<&Node> {
        self.unreachable.iter().find(|node| node.id.eq_ignore_ascii_case(id))
    }

    /// Refuses the id of a node that cannot be reached.
    pub(crate) fn refuse_unreachable(&self, id: &str) -> Outcome {
        let Some(node) = self.find_unreachable(id) else { return Ok(()) };
        let advice = if self.failed_members.iter().any(|member| member.node.id == node.id) {
            "It runs, but the other nodes cannot reach it. Check its bus port."
        } else if node.has_flag("fail") || node.has_flag("fail?") || node.has_flag("disconnected") {
            "Start it again, or remove it with `--cluster del-node` if it is lost permanently."
        } else {
            "The other nodes still have a link to it, so check the way from this machine."
        };
        fail!("[ERR] Node {id} at {} cannot be reached. {advice}", node.address())
    }

    fn count_replicas(&mut self) {
        for index in 0..self.members.len() {
            let Some(primary_id) = self.members[index].node.primary_id.clone() else { continue };
            match self.members.iter_mut().find(|member| member.node.id == primary_id) {
                Some(primary) => primary.node.replica_count += 1,
                None => {
                    let address = self.address(index);
                    log!(
                        self.operator,
                        Warning,
                        "*** WARNING: {address} claims to be slave of unknown node ID {primary_id}.\n"
                    );
                }
            }
        }
    }

    /// The owners of the slots, as indexes of members.
    pub(crate) fn slot_map(&self) -> SlotMap {
        let mut map = SlotMap::of_nodes(self.members.iter().map(|member| &member.node));
        for (index, member) in self.members.iter().enumerate() {
            map.set_alias(index, &member.announced_host);
        }
        map
    }

    /// The nodes without their connections.
    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.members.iter().map(|member| member.node.clone()).collect()
    }
}
