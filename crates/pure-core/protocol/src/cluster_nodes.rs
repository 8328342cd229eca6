//! Reads the reply of CLUSTER NODES.
//!
//! A line of CLUSTER NODES is `id host:port@bus-port[,hostname] flags primary-id ping pong epoch link slot
//! …`. A slot is `7`, `0-5460`, `[7->-id]` (migrating) or `[7-<-id]` (importing).

use crate::SlotRanges;
use crate::address::split_address;
use crate::number::leading_integer;
use crate::slot::SLOT_COUNT;
use std::collections::BTreeMap;

/// Open slots, each with the id of the node on the other side.
pub type OpenSlots = BTreeMap<u16, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub id: String,
    pub host: String,
    pub port: i64,
    pub bus_port: i64,
    /// The value of `cluster-announce-hostname`. Empty if the node has none.
    pub hostname: String,
    /// The flags as CLUSTER NODES writes them, and `disconnected` if the link is down.
    pub flags: Vec<String>,
    pub primary_id: Option<String>,
    pub epoch: u64,
    /// The time of the oldest ping without an answer, in milliseconds since 1970. 0 without one.
    pub ping_sent_ms: u64,
    /// The slots of the node, sorted and without duplicates.
    pub slots: Vec<u16>,
    pub migrating: OpenSlots,
    pub importing: OpenSlots,
    /// How many replicas the caller has found. The reader leaves it 0.
    pub replica_count: usize,
}

impl Node {
    /// Creates a node with a known address and no other data.
    pub fn at(host: &str, port: i64) -> Self {
        Self { host: host.to_owned(), port, ..Self::default() }
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Whether it replicates another node.
    pub fn is_replica(&self) -> bool {
        self.has_flag("slave")
    }

    /// Whether CLUSTER NODES gave it this flag.
    pub fn has_flag(&self, flag: &str) -> bool {
        self.flags.iter().any(|other| other == flag)
    }
}

/// Parses `host:port` or `host:port@bus-port`. The host may contain colons and may be in brackets.
pub fn parse_address(text: &str) -> Option<(String, i64, i64)> {
    let (address, bus_port) = match text.rsplit_once('@') {
        Some((address, bus_port)) => (address, leading_integer(bus_port.as_bytes())),
        None => (text, 0),
    };
    let (host, port) = split_address(address)?;
    Some((host.to_owned(), leading_integer(port.as_bytes()), bus_port))
}

/// Parses the reply of CLUSTER NODES. Returns `None` if a line is malformed.
pub fn parse_nodes(text: &str) -> Option<Vec<Node>> {
    text.lines().filter(|line| !line.is_empty()).map(parse_node).collect()
}

/// Parses one line.
pub fn parse_node(line: &str) -> Option<Node> {
    let mut words = line.split(' ');
    let id = words.next()?.to_owned();
    let address = words.next()?;
    let (host, port, bus_port) = parse_address(address)?;
    let hostname = address.split(',').nth(1).unwrap_or_default().to_owned();
    let mut flags: Vec<String> = words.next()?.split(',').map(str::to_owned).collect();
    let primary_id = words.next().filter(|id| *id != "-").map(str::to_owned);
    if words.clone().nth(3) == Some("disconnected") {
        flags.push("disconnected".to_owned());
    }
    let epoch = words.clone().nth(2).and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
    let ping_sent_ms = words.clone().next().and_then(|time| time.parse().ok()).unwrap_or(0);
    let mut node = Node {
        id,
        host,
        port,
        bus_port,
        hostname,
        flags,
        primary_id,
        epoch,
        ping_sent_ms,
        ..Node::default()
    };
    // A primary has no primary, even if the line says so.
    if !node.is_replica() {
        node.primary_id = None;
    }
    for word in words.skip(4) {
        parse_slots(word, &mut node);
    }
    node.slots.sort_unstable();
    node.slots.dedup();
    Some(node)
}

fn parse_slots(word: &str, node: &mut Node) {
    let slot = |text: &str| text.parse().ok().filter(|slot| *slot < SLOT_COUNT);
    if let Some(open) = word.strip_prefix('[').and_then(|word| word.strip_suffix(']')) {
        let (sign, slots) =
            if open.contains("->-") { ("->-", &mut node.migrating) } else { ("-<-", &mut node.importing) };
        if let Some((number, id)) = open.split_once(sign)
            && let Some(slot) = slot(number)
        {
            slots.insert(slot, id.to_owned());
        }
        return;
    }
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    if let (Some(first), Some(last)) = (slot(first), slot(last)) {
        node.slots.extend(first..=last);
    }
}

/// Slots as ranges, first and last.
pub fn ranges(slots: &[u16]) -> Vec<(u16, u16)> {
    SlotRanges::from_iter(slots.iter().copied()).as_slice().to_vec()
}

/// Slots as CLUSTER NODES writes them, such as `0-5460` and `7000`.
pub fn range_texts(slots: &[u16]) -> Vec<String> {
    SlotRanges::from_iter(slots.iter().copied()).texts()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
07c37dfeb235213a872192d90877d0cd55635b91 127.0.0.1:30004@31004,host4 slave e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca 0 1426238317239 4 connected
67ed2db8d677e59ec4a4cefb06858cf2a1a89fa1 127.0.0.1:30002@31002 master - 0 1426238316232 2 connected 5461-5470 5480
e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca ::1:30001@31001 myself,master - 0 0 1 connected 0-5460 [93-<-67ed] [77->-07c3]
292f8b365bb7edb5e285caf0b7e6ddc7265d2f4f :0@0 master,noaddr - 1426238317000 1426238316232 3 disconnected
";

    #[test]
    fn lines_are_read() {
        let nodes = parse_nodes(NODES).unwrap();
        assert_eq!(nodes.len(), 4);
        assert_eq!((nodes[0].host.as_str(), nodes[0].port, nodes[0].bus_port), ("127.0.0.1", 30004, 31004));
        assert!(nodes[0].is_replica());
        assert_eq!(nodes[0].primary_id.as_deref(), Some("e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca"));
        assert_eq!(range_texts(&nodes[1].slots), ["5461-5470", "5480"]);
        assert_eq!(nodes[2].host, "::1");
        assert_eq!(nodes[2].slots.len(), 5461);
        assert_eq!(nodes[2].importing.get(&93).map(String::as_str), Some("67ed"));
        assert_eq!(nodes[2].migrating.get(&77).map(String::as_str), Some("07c3"));
        assert!(nodes[3].has_flag("noaddr") && nodes[3].has_flag("disconnected"));
        assert_eq!(parse_nodes("short\n"), None);
    }

    #[test]
    fn addresses_are_read() {
        for (text, expected) in [
            ("h:1", Some(("h", 1, 0))),
            ("10.0.0.1:7000@17000,name", Some(("10.0.0.1", 7000, 17000))),
            ("::1:7000", Some(("::1", 7000, 0))),
            ("[::1]:7000", Some(("::1", 7000, 0))),
            (":0@0", Some(("", 0, 0))),
            ("host", None),
        ] {
            let parsed = parse_address(text);
            assert_eq!(
                parsed.as_ref().map(|(host, port, bus)| (host.as_str(), *port, *bus)),
                expected,
                "{text}"
            );
        }
    }
}
