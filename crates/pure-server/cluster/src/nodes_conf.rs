//! The file nodes.conf, which keeps the cluster state of a node across restarts.
//!
//! The file has one line per node, as CLUSTER NODES prints it, and then
//! `vars currentEpoch N lastVoteEpoch N`. The parser reads the files of Redis 3.0 (no `@bus-port`) to 8.2 and
//! of Valkey 8 and 9. Since Redis 7.2 the lines have auxiliary fields after the host name. Each program
//! refuses a file with fields that it does not know, so the node writes only `shard-id=` and `nodename=`,
//! which all of them know. Redis 7.0 would read even these as a part of the host name, so they can be
//! omitted. Further facts are variables, because all programs skip unknown variables.

use crate::config::BUS_PORT_OFFSET;
use crate::{ClientAddress, HostAddress, NodeFlags, NodeId, SlotSet};
use shoal_protocol::slot::SLOT_COUNT;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::sync::Arc;

/// The maximum number of nodes in a nodes.conf. A larger file is refused.
pub const MAX_NODES: usize = 16_384;

/// Shoal's own variable for slots that this node has given away. Redis ignores unknown variables.
const GIVEN_SLOTS: &str = "givenSlots";
/// Shoal's own variable for slots that are assigned to another node, which does not claim them.
const UNCLAIMED_SLOTS: &str = "unclaimedSlots";

/// Shoal's own variable for votes for replicas that may have won their election.
/// The format is `primary:replica`, separated by commas.
const VOTED_AGAINST: &str = "votedAgainst";

/// Shoal's own variable, which is 1 if this replica has never had the data of its primary.
const NEVER_CAUGHT_UP: &str = "neverInStep";
/// The variable for [`NodesConf::had_keys`].
const HAD_KEYS: &str = "hadKeys";
/// The variable for [`NodesConf::promoted_at`].
const PROMOTED_AT: &str = "promotedAt";
/// The variable for [`NodesConf::is_provisional`].
const PROVISIONAL: &str = "provisional";
/// The variable for [`NodesConf::last_ratification`].
const LAST_RATIFICATION: &str = "lastRatification";

/// Shoal's own variable for the addresses of nodes for clients.
/// The format is `NODE,client-ipv4=ADDRESS,…`, separated by semicolons. The fields are those of Valkey 9.
const CLIENT_ADDRESSES: &str = "clientAddresses";
/// The variable for [`NodesConf::cluster_id`].
const CLUSTER_ID: &str = "clusterMark";
/// The variable for [`NodesConf::name`].
const NAME: &str = "clusterName";
/// The variable for [`NodesConf::join_digest`].
const JOIN_DIGEST: &str = "joinDigest";
/// The variable for [`NodesConf::fork_id`].
const FORK_ID: &str = "forkId";
/// Shoal's own variable for the zones of nodes. The format is `NODE=ZONE`, separated by commas.
const ZONES: &str = "availabilityZones";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodesConf {
    /// The greatest epoch seen.
    pub current_epoch: u64,
    pub last_vote_epoch: u64,
    /// The nodes; exactly one has [`NodeFlags::MYSELF`].
    pub nodes: Vec<SavedNode>,
    /// Slots of this node that move away.
    pub migrating: Vec<(u16, NodeId)>,
    /// Slots that come to this node.
    pub importing: Vec<(u16, NodeId)>,
    /// Slots that moved from this node to other nodes.
    /// If an old file contains keys of these slots, they are outdated.
    pub stale_keys: SlotSet,
    /// Slots that their owner does not claim any more, while no other owner is known. Without this set, a
    /// restarted node would consider them claimed with the current epoch of the old owner, and would inform
    /// the new owner so.
    pub unclaimed: SlotSet,
    /// Whether this node is a replica that has received no data since it began to follow its primary.
    pub never_synced: bool,
    /// Whether this node has had keys in its shard. After a start without them, it waits for its replicas.
    pub had_keys: bool,
    /// An offset that this primary had soon after its promotion.
    /// Its predecessor has nothing of its stream beyond this offset.
    pub promoted_at: Option<u64>,
    /// Only the members of its shard have elected this primary.
    pub is_provisional: bool,
    /// See [`crate::messages::Extensions::last_ratification`].
    pub last_ratification: u64,
    /// This node's votes, as pairs of the primary to replace and the replica.
    /// Contains only votes for elections whose result is not known.
    pub voted_against: Vec<(NodeId, NodeId)>,
    /// The number by which the nodes of a cluster with a goal recognise each other.
    pub cluster_id: Option<u64>,
    /// The `cluster-name` of this node, or of another node of its cluster.
    pub name: Option<Arc<str>>,
    /// The [`crate::join_digest`] of the last `cluster-join` with which this node has taken part in its
    /// cluster.
    pub join_digest: Option<u64>,
    /// A random number from the moment in which `cluster-fork` has acted on this directory.
    pub fork_id: Option<u64>,
    /// Whether to write the auxiliary fields of 7.2.
    pub auxiliary: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedNode {
    pub id: NodeId,
    /// The address of the node. Empty if unknown.
    pub host: HostAddress,
    pub port: u16,
    pub bus_port: u16,
    /// The announced host name of the node.
    pub hostname: Option<Arc<str>>,
    /// The human-readable name of the node (7.2).
    pub human_name: Option<Arc<str>>,
    pub zone: Option<Arc<str>>,
    /// The address of the node for clients, if it is a different one.
    pub client: Option<Arc<ClientAddress>>,
    /// The shard of the node (7.2).
    pub shard_id: Option<NodeId>,
    pub flags: NodeFlags,
    pub primary: Option<NodeId>,
    /// The time of the unanswered ping, in milliseconds since 1970. 0 if there is none.
    pub ping_sent_ms: u64,
    /// The time of the last pong, in milliseconds since 1970. 0 if there is none.
    pub pong_received_ms: u64,
    pub config_epoch: u64,
    pub connected: bool,
    pub slots: Arc<SlotSet>,
}

/// The reason why a nodes.conf cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// The number of the line, from 1. 0 means the whole file.
    pub line: usize,
    pub reason: &'static str,
}

impl fmt::Display for ParseError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "line {}: {}", self.line, self.reason)
    }
}

impl std::error::Error for ParseError {}

impl NodesConf {
    /// Parses a nodes.conf. Returns `Ok(None)` for an empty file, which Redis creates before the first write.
    pub fn parse(text: &str) -> Result<Option<Self>, ParseError> {
        let mut conf = Self { auxiliary: true, ..Self::default() };
        for (index, line) in text.lines().enumerate() {
            let words: Vec<&str> = line.split_ascii_whitespace().collect();
            let at_line = |reason| ParseError { line: index + 1, reason };
            match words.first() {
                None => {}
                Some(first) if first.eq_ignore_ascii_case("vars") => {
                    conf.parse_variables(&words).map_err(at_line)?;
                }
                Some(_) if conf.nodes.len() >= MAX_NODES => return Err(at_line("too many nodes")),
                Some(_) => conf.parse_node(&words).map_err(at_line)?,
            }
        }
        if conf.nodes.is_empty() && text.trim().is_empty() {
            return Ok(None);
        }
        match conf.nodes.iter().filter(|node| node.flags.has(NodeFlags::MYSELF)).count() {
            1 => {}
            0 => return Err(ParseError { line: 0, reason: "no node is marked as myself" }),
            _ => return Err(ParseError { line: 0, reason: "several nodes are marked as myself" }),
        }
        let greatest = conf.nodes.iter().map(|node| node.config_epoch).max().unwrap_or(0);
        conf.current_epoch = conf.current_epoch.max(greatest);
        Ok(Some(conf))
    }

    /// Whether a file ends before its last line, which has the variables. The lines before it can look valid.
    pub fn is_cut_off(text: &str) -> bool {
        let is_last = |line: &str| {
            line.split_ascii_whitespace().next().is_some_and(|word| word.eq_ignore_ascii_case("vars"))
        };
        !text.trim().is_empty() && !text.lines().any(is_last)
    }

    /// The node that has written the file.
    pub fn myself(&self) -> Option<&SavedNode> {
        self.nodes.iter().find(|node| node.flags.has(NodeFlags::MYSELF))
    }

    fn parse_variables(&mut self, words: &[&str]) -> Result<(), &'static str> {
        if words.len().is_multiple_of(2) {
            return Err("a variable without a value");
        }
        let (pairs, _) = words.get(1..).unwrap_or_default().as_chunks::<2>();
        for [name, value] in pairs {
            let is = |known: &str| name.eq_ignore_ascii_case(known);
            if is(GIVEN_SLOTS) {
                self.stale_keys = self.parse_slots(&value.split(',').collect::<Vec<_>>())?;
            } else if is(UNCLAIMED_SLOTS) {
                self.unclaimed = self.parse_slots(&value.split(',').collect::<Vec<_>>())?;
            } else if is(VOTED_AGAINST) {
                self.voted_against = parse_votes(value)?;
            } else if is(CLIENT_ADDRESSES) {
                self.parse_client_addresses(value)?;
            } else if is(ZONES) {
                self.parse_zones(value)?;
            } else if is(NAME) {
                self.name = Some((*value).into());
            } else {
                match value.parse().map_err(|_| "a variable that is not a number")? {
                    value if is("currentEpoch") => self.current_epoch = value,
                    value if is(NEVER_CAUGHT_UP) => self.never_synced = value != 0,
                    value if is(HAD_KEYS) => self.had_keys = value != 0,
                    value if is(PROMOTED_AT) => self.promoted_at = Some(value),
                    value if is(CLUSTER_ID) => self.cluster_id = Some(value),
                    value if is(JOIN_DIGEST) => self.join_digest = Some(value),
                    value if is(FORK_ID) => self.fork_id = Some(value),
                    value if is(PROVISIONAL) => self.is_provisional = value != 0,
                    value if is(LAST_RATIFICATION) => self.last_ratification = value,
                    value if is("lastVoteEpoch") => self.last_vote_epoch = value,
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// The variable follows the nodes, because only Shoal writes it.
    fn parse_client_addresses(&mut self, text: &str) -> Result<(), &'static str> {
        for entry in text.split(';') {
            let (id, fields) = entry.split_once(',').ok_or("a node without an address")?;
            let mut client = ClientAddress::default();
            for field in fields.split(',') {
                let (name, value) = field.split_once('=').ok_or("a field without a value")?;
                parse_client_field(&mut client, name, value)?;
            }
            if let Some(node) = self.nodes.iter_mut().find(|node| node.id.as_str() == id) {
                node.client = client.if_any();
            }
        }
        Ok(())
    }

    fn parse_zones(&mut self, text: &str) -> Result<(), &'static str> {
        for entry in text.split(',') {
            let (id, zone) = entry.split_once('=').ok_or("a node without a zone")?;
            if let Some(node) = self.nodes.iter_mut().find(|node| node.id.as_str() == id) {
                node.zone = Some(zone.into());
            }
        }
        Ok(())
    }

    fn parse_node(&mut self, words: &[&str]) -> Result<(), &'static str> {
        let [id, address, flags, primary, ping_sent, pong_received, config_epoch, link, slots @ ..] = words
        else {
            return Err("fewer than eight fields");
        };
        let id = NodeId::parse(id.as_bytes()).ok_or("not a node name")?;
        if self.nodes.iter().any(|node| node.id == id) {
            return Err("the same node twice");
        }
        let address = SavedNode::with_address(address)?;
        let mut node_flags = NodeFlags::NONE;
        for word in flags.split(',') {
            node_flags.set(NodeFlags::from_word(word).ok_or("an unknown flag")?);
        }
        let primary = match *primary {
            "-" => None,
            name => Some(NodeId::parse(name.as_bytes()).ok_or("not a node name")?),
        };
        let config_epoch = config_epoch.parse().map_err(|_| "a config epoch that is not a number")?;
        let is_replica = node_flags.has(NodeFlags::REPLICA) && primary.is_some();
        let slots = Arc::new(self.parse_slots(slots)?);
        self.nodes.push(SavedNode {
            id,
            flags: node_flags,
            primary,
            ping_sent_ms: ping_sent.parse().map_err(|_| "a time that is not a number")?,
            pong_received_ms: pong_received.parse().map_err(|_| "a time that is not a number")?,
            config_epoch: if is_replica { 0 } else { config_epoch },
            connected: *link == "connected",
            slots,
            ..address
        });
        Ok(())
    }

    fn parse_slots(&mut self, words: &[&str]) -> Result<SlotSet, &'static str> {
        let mut set = SlotSet::empty();
        for word in words {
            if let Some(open) = word.strip_prefix('[') {
                self.parse_open_slot(open)?;
                continue;
            }
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            for slot in parse_slot(first)?..=parse_slot(last)? {
                set.insert(slot);
            }
        }
        Ok(set)
    }

    /// `93->-NODE]` or `77-<-NODE]`.
    fn parse_open_slot(&mut self, text: &str) -> Result<(), &'static str> {
        let text = text.strip_suffix(']').ok_or("an open slot without its bracket")?;
        let (slot, rest) = text.split_once('-').ok_or("an open slot without a direction")?;
        let slot = parse_slot(slot)?;
        let (direction, node) = rest.split_once('-').ok_or("an open slot without a node")?;
        let node = NodeId::parse(node.as_bytes()).ok_or("not a node name")?;
        match direction {
            ">" => self.migrating.push((slot, node)),
            "<" => self.importing.push((slot, node)),
            _ => return Err("an open slot without a direction"),
        }
        Ok(())
    }

    /// Writes the last line of the file.
    fn write_variables(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "vars currentEpoch {} lastVoteEpoch {}", self.current_epoch, self.last_vote_epoch)?;
        for (name, slots) in [(GIVEN_SLOTS, &self.stale_keys), (UNCLAIMED_SLOTS, &self.unclaimed)] {
            if !slots.is_empty() {
                write!(formatter, " {name} {}", slots.ranges().with_commas())?;
            }
        }
        for (index, (primary, replica)) in self.voted_against.iter().enumerate() {
            let before = if index == 0 { format!(" {VOTED_AGAINST} ") } else { ",".to_owned() };
            write!(formatter, "{before}{primary}:{replica}")?;
        }
        let numbers =
            [(PROVISIONAL, self.is_provisional.into()), (LAST_RATIFICATION, self.last_ratification)];
        for (name, value) in numbers.into_iter().filter(|(_, value)| *value != 0) {
            write!(formatter, " {name} {value}")?;
        }
        let with_client = self.nodes.iter().filter_map(|node| Some((node.id, node.client.as_deref()?)));
        for (index, (id, client)) in with_client.enumerate() {
            let before = if index == 0 { format!(" {CLIENT_ADDRESSES} ") } else { ";".to_owned() };
            write!(formatter, "{before}{id}{}", client_fields(client))?;
        }
        let with_zone = self.nodes.iter().filter_map(|node| Some((node.id, node.zone.as_deref()?)));
        for (index, (id, zone)) in with_zone.enumerate() {
            let before = if index == 0 { format!(" {ZONES} ") } else { ",".to_owned() };
            write!(formatter, "{before}{id}={zone}")?;
        }
        for (name, value) in [
            (CLUSTER_ID, self.cluster_id),
            (JOIN_DIGEST, self.join_digest),
            (FORK_ID, self.fork_id),
            (PROMOTED_AT, self.promoted_at),
        ] {
            value.into_iter().try_for_each(|value| write!(formatter, " {name} {value}"))?;
        }
        self.name.iter().try_for_each(|name| write!(formatter, " {NAME} {name}"))?;
        if self.had_keys {
            write!(formatter, " {HAD_KEYS} 1")?;
        }
        if self.never_synced {
            write!(formatter, " {NEVER_CAUGHT_UP} 1")?;
        }
        writeln!(formatter)
    }
}

/// Reads a field of an address for clients. Ignores other fields.
fn parse_client_field(client: &mut ClientAddress, name: &str, value: &str) -> Result<(), &'static str> {
    match name {
        "client-ipv4" => client.ipv4 = Some(parse_address::<Ipv4Addr>(value)?),
        "client-ipv6" => client.ipv6 = Some(parse_address::<Ipv6Addr>(value)?),
        "client-tcp-port" => client.port = value.parse().map_err(|_| "not a port")?,
        "client-tls-port" => client.tls_port = value.parse().map_err(|_| "not a port")?,
        _ => {}
    }
    Ok(())
}

fn parse_address<A: FromStr>(text: &str) -> Result<Arc<str>, &'static str> {
    text.parse::<A>().map(|_| text.into()).map_err(|_| "not an address")
}

/// Returns the fields with the address for clients, each after a comma.
fn client_fields(client: &ClientAddress) -> String {
    let port = |port: u16| (port != 0).then(|| port.to_string());
    let fields = [
        ("client-ipv4", client.ipv4.as_deref().map(str::to_owned)),
        ("client-ipv6", client.ipv6.as_deref().map(str::to_owned)),
        ("client-tcp-port", port(client.port)),
        ("client-tls-port", port(client.tls_port)),
    ];
    fields.into_iter().filter_map(|(name, value)| Some(format!(",{name}={}", value?))).collect()
}

fn parse_slot(text: &str) -> Result<u16, &'static str> {
    text.parse().ok().filter(|&slot| slot < SLOT_COUNT).ok_or("not a slot")
}

impl SavedNode {
    /// Returns the line of nodes.conf and CLUSTER NODES, up to the open slots. `auxiliary` follows the host
    /// name, and begins with a comma. A replica shows the config epoch of its primary.
    pub(crate) fn line(&self, auxiliary: &str, config_epoch: u64) -> String {
        let mut text = format!("{} {}:{}@{}", self.id, self.host, self.port, self.bus_port);
        if self.hostname.is_some() || !auxiliary.is_empty() {
            text += &format!(",{}{auxiliary}", self.hostname.as_deref().unwrap_or(""));
        }
        let primary = self.primary.as_ref().map_or("-", NodeId::as_str);
        let state = if self.connected { "connected" } else { "disconnected" };
        let Self { flags, ping_sent_ms, pong_received_ms, .. } = self;
        text +=
            &format!(" {} {primary} {ping_sent_ms} {pong_received_ms} {config_epoch} {state}", flags.text());
        if !self.slots.is_empty() {
            text += &format!(" {}", self.slots.ranges().with_spaces());
        }
        text
    }

    /// Creates a node from `host:port[@bus-port][,hostname[,name=value]...]`.
    fn with_address(text: &str) -> Result<Self, &'static str> {
        let mut fields = text.split(',');
        let (host, ports) = fields.next().and_then(|address| address.rsplit_once(':')).ok_or("no port")?;
        let (port, bus_port) = match ports.split_once('@') {
            Some((port, bus_port)) => {
                (port.parse().map_err(|_| "not a port")?, bus_port.parse().map_err(|_| "not a port")?)
            }
            None => {
                let port: u16 = ports.parse().map_err(|_| "not a port")?;
                (port, port.saturating_add(BUS_PORT_OFFSET))
            }
        };
        let hostname = fields.next().filter(|hostname| !hostname.is_empty()).map(Arc::from);
        let mut address = Self { host: host.into(), port, bus_port, hostname, ..Self::default() };
        let mut client = ClientAddress::default();
        for field in fields {
            let (name, value) = field.split_once('=').ok_or("an auxiliary field without a value")?;
            match name {
                "shard-id" => {
                    address.shard_id = Some(NodeId::parse(value.as_bytes()).ok_or("not a shard name")?);
                }
                "nodename" => address.human_name = Some(value.into()),
                "availability-zone" if !value.is_empty() => address.zone = Some(value.into()),
                // The bus later provides other facts again, such as the ports of the other kind.
                _ => parse_client_field(&mut client, name, value)?,
            }
        }
        Ok(Self { client: client.if_any(), ..address })
    }
}

/// Returns the end of this node's own line: the slots that move away with their targets, and those that
/// arrive with their sources.
pub(crate) fn open_slots_text(migrating: &[(u16, NodeId)], importing: &[(u16, NodeId)]) -> String {
    let mut open: Vec<_> = migrating.iter().map(|&(slot, node)| (slot, "->-", node)).collect();
    let importing = importing.iter().filter(|(slot, _)| migrating.iter().all(|(other, _)| other != slot));
    open.extend(importing.map(|&(slot, node)| (slot, "-<-", node)));
    open.sort_by_key(|&(slot, ..)| slot);
    open.iter().map(|(slot, arrow, node)| format!(" [{slot}{arrow}{node}]")).collect()
}

impl fmt::Display for NodesConf {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for node in &self.nodes {
            let mut auxiliary = String::new();
            if self.auxiliary {
                if let Some(shard_id) = node.shard_id {
                    auxiliary.push_str(&format!(",shard-id={shard_id}"));
                }
                if let Some(name) = node.human_name.as_deref().filter(|name| !name.is_empty()) {
                    auxiliary.push_str(&format!(",nodename={name}"));
                }
            }
            let is_me = node.flags.has(NodeFlags::MYSELF);
            let follows = if node.flags.has(NodeFlags::REPLICA) { node.primary } else { None };
            let shown_epoch = follows
                .and_then(|primary| self.nodes.iter().find(|other| other.id == primary))
                .map_or(node.config_epoch, |primary| primary.config_epoch);
            let open = if is_me { open_slots_text(&self.migrating, &self.importing) } else { String::new() };
            writeln!(formatter, "{}{open}", node.line(&auxiliary, shown_epoch))?;
        }
        self.write_variables(formatter)
    }
}

fn parse_votes(text: &str) -> Result<Vec<(NodeId, NodeId)>, &'static str> {
    let vote = |pair: &str| {
        let (primary, replica) = pair.split_once(':')?;
        Some((NodeId::parse(primary.as_bytes())?, NodeId::parse(replica.as_bytes())?))
    };
    text.split(',').map(|pair| vote(pair).ok_or("a vote without two node names")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: &str = "07c37dfeb235213a872192d90877d0cd55635b91";
    const OTHER: &str = "67ed2db8d677e59ec4a4cefb06858cf2a1a89fa1";

    fn parse(text: &str) -> NodesConf {
        NodesConf::parse(text).unwrap().unwrap()
    }

    #[test]
    fn files_of_all_versions() {
        let of_3_0 = parse(&format!(
            "{ME} 127.0.0.1:7000 myself,master - 0 0 3 connected 0-5460 5470 [93->-{OTHER}] [77-<-{OTHER}]\n\
             {OTHER} 127.0.0.1:7001 slave {ME} 0 1426238317239 4 disconnected\n\n\
             vars currentEpoch 6 lastVoteEpoch 5\n"
        ));
        let other = NodeId::parse(OTHER.as_bytes()).unwrap();
        assert_eq!((of_3_0.current_epoch, of_3_0.last_vote_epoch), (6, 5));
        assert_eq!(of_3_0.nodes[0].bus_port, 17000);
        assert_eq!(of_3_0.nodes[0].slots.ranges().with_spaces(), "0-5460 5470");
        assert_eq!((of_3_0.migrating, of_3_0.importing), (vec![(93, other)], vec![(77, other)]));
        assert_eq!((of_3_0.nodes[1].config_epoch, of_3_0.nodes[1].connected), (0, false));

        let of_7_0 = parse(&format!("{ME} ::1:7000@1,name.example myself,master - 0 0 9 connected\n"));
        assert_eq!((&*of_7_0.nodes[0].host, of_7_0.nodes[0].bus_port), ("::1", 1));
        assert_eq!(of_7_0.nodes[0].hostname.as_deref(), Some("name.example"));
        assert_eq!(of_7_0.current_epoch, 9, "raised to the greatest config epoch");

        let of_7_2 = parse(&format!(
            "{ME} 127.0.0.1:7000@17000,,tls-port=0,shard-id={OTHER},nodename=blue myself,master - 0 0 0 connected\n"
        ));
        assert_eq!(of_7_2.nodes[0].shard_id, Some(other));
        assert_eq!(of_7_2.nodes[0].human_name.as_deref(), Some("blue"));
        assert_eq!(of_7_2.nodes[0].hostname, None);
    }

    #[test]
    fn writes_what_it_reads() {
        let text = format!(
            "{ME} 127.0.0.1:7000@17000,,shard-id={OTHER},nodename=blue myself,master - 0 0 3 connected 0-5460 \
             [77-<-{OTHER}] [93->-{OTHER}]\n\
             {OTHER} :0@0,host,shard-id={OTHER} slave,fail,noaddr {ME} 7 8 3 disconnected\n\
             vars currentEpoch 6 lastVoteEpoch 5 givenSlots 1-3,9 unclaimedSlots 7,20-22 \
             votedAgainst {ME}:{OTHER},{OTHER}:{ME} provisional 1 lastRatification 300 neverInStep 1\n"
        );
        let mut conf = parse(&text);
        assert_eq!(conf.to_string(), text);
        conf.auxiliary = false;
        assert!(conf.to_string().starts_with(&format!("{ME} 127.0.0.1:7000@17000 myself,master - 0 0 3")));
        assert!(conf.to_string().contains(&format!("\n{OTHER} :0@0,host slave,fail,noaddr")));
    }

    /// Redis 7.2 and 8.2 refuse a file with the fields of Valkey. All programs skip unknown variables.
    #[test]
    fn addresses_for_clients_are_not_in_the_lines_of_nodes() {
        let fields =
            ",client-ipv4=192.0.2.7,client-ipv6=2001:db8::7,client-tcp-port=6407,client-tls-port=6507";
        let of_valkey_9 = parse(&format!(
            "{ME} 127.0.0.1:7000@17000,,availability-zone=zone-1{fields},tls-port=0,nodename=blue,shard-id={OTHER} \
             myself,master - 0 0 3 connected 0-99\n\
             {OTHER} 127.0.0.1:7001@17001,,client-ipv4=192.0.2.8 master - 0 0 4 connected\n\
             vars currentEpoch 6 lastVoteEpoch 5\n"
        ));
        let client = of_valkey_9.nodes[0].client.as_deref().unwrap();
        assert_eq!((client.ipv4.as_deref(), client.port, client.tls_port), (Some("192.0.2.7"), 6407, 6507));
        let text = of_valkey_9.to_string();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].contains(&format!(" 127.0.0.1:7000@17000,,shard-id={OTHER},nodename=blue myself,")));
        assert!(lines[1].contains(" 127.0.0.1:7001@17001 master "), "{text}");
        let addresses = format!(" clientAddresses {ME}{fields};{OTHER},client-ipv4=192.0.2.8");
        assert!(lines[2].ends_with(&format!("{addresses} availabilityZones {ME}=zone-1")), "{text}");
        assert_eq!(parse(&text), of_valkey_9);
    }

    #[test]
    fn refuses_what_it_cannot_read() {
        assert_eq!(NodesConf::parse(""), Ok(None));
        assert_eq!(NodesConf::parse("\n\n"), Ok(None));
        let good = format!("{ME} h:1@2 myself,master - 0 0 0 connected");
        for bad in [
            "vars currentEpoch 1 lastVoteEpoch".to_owned(),
            "vars currentEpoch x".to_owned(),
            "vars currentEpoch 1".to_owned(),
            "abc h:1@2 myself,master - 0 0 0 connected".to_owned(),
            format!("{ME} h:1@2 master - 0 0 0 connected"),
            format!("{ME} h:1@2 myself,master - 0 0 0"),
            format!("{ME} h myself,master - 0 0 0 connected"),
            format!("{ME} h:1@2,,client-ipv6=2001:db8:;7 myself,master - 0 0 0 connected"),
            format!("{ME} h:99999 myself,master - 0 0 0 connected"),
            format!("{ME} h:1@2 myself,mister - 0 0 0 connected"),
            format!("{ME} h:1@2 myself,master x 0 0 0 connected"),
            format!("{good} 16384"),
            format!("{good} 1-x"),
            format!("{good} [1->-{OTHER}"),
            format!("{good} [1-{OTHER}]"),
            format!("{good} [1-?-{OTHER}]"),
            format!("{good}\n{good}"),
            format!("{good}\nvars clientAddresses {ME}"),
            format!("{good}\nvars clientAddresses {ME},client-ipv4"),
            format!("{good}\nvars clientAddresses {ME},client-tcp-port=x"),
            format!("{good}\n{OTHER} h:1@2 myself,master - 0 0 0 connected"),
        ] {
            assert!(NodesConf::parse(&bad).is_err(), "{bad}");
        }
    }
}
