//! A node in the view of the manager. This module does no I/O.

use crate::operator::ManagerStyle;
use shoal_protocol::cluster_nodes::range_texts;

pub(crate) use shoal_protocol::cluster_nodes::{Node, OpenSlots, parse_address, parse_nodes, ranges};

/// Describes a node in two or three lines. These are `M: id host:port`, its slots, and its replicas or its
/// primary.
pub(crate) fn describe(node: &Node, style: ManagerStyle) -> String {
    let role = if node.is_replica() { 'S' } else { 'M' };
    let flags: Vec<_> = node.flags.iter().filter(|flag| *flag != "myself").map(String::as_str).collect();
    let mut text = format!(
        "{role}: {} {}\n   slots:{} ({} slots) {}",
        node.id,
        node.address(),
        format_slots(&node.slots, style),
        node.slots.len(),
        flags.join(",")
    );
    if let Some(primary) = &node.primary_id {
        text.push_str(&format!("\n   replicates {primary}"));
    } else if node.replica_count > 0 {
        text.push_str(&format!("\n   {} additional replica(s)", node.replica_count));
    }
    text
}

/// Formats sorted slots as ranges for people, such as `[0-5460],[7000]`. `redis-trib.rb` has no brackets.
pub(crate) fn format_slots(slots: &[u16], style: ManagerStyle) -> String {
    let range = |text| if style == ManagerStyle::Trib { text } else { format!("[{text}]") };
    range_texts(slots).into_iter().map(range).collect::<Vec<_>>().join(",")
}

/// The slot owners in the view of a node, in a form that can be compared. `None` if the node knows no slots.
pub(crate) fn signature(nodes: &[Node]) -> Option<Vec<(&str, &[u16])>> {
    let mut signature: Vec<_> = nodes
        .iter()
        .filter(|node| !node.slots.is_empty())
        .map(|node| (node.id.as_str(), node.slots.as_slice()))
        .collect();
    signature.sort_unstable();
    (!signature.is_empty()).then_some(signature)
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
    fn nodes_are_described() {
        let mut nodes = parse_nodes(NODES).unwrap();
        assert_eq!(format_slots(&nodes[1].slots, ManagerStyle::Cli), "[5461-5470],[5480]");
        nodes[2].replica_count = 1;
        assert_eq!(
            describe(&nodes[2], ManagerStyle::Cli),
            "M: e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca ::1:30001\n   slots:[0-5460] (5461 slots) master\n   \
             1 additional replica(s)"
        );
        assert!(describe(&nodes[2], ManagerStyle::Trib).contains("\n   slots:0-5460 (5461 slots) master\n"));
        assert_eq!(
            describe(&nodes[0], ManagerStyle::Cli),
            "S: 07c37dfeb235213a872192d90877d0cd55635b91 127.0.0.1:30004\n   slots: (0 slots) slave\n   \
             replicates e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca"
        );
    }

    #[test]
    fn signatures_do_not_depend_on_order() {
        let nodes = parse_nodes(NODES).unwrap();
        let mut reversed = nodes.clone();
        reversed.reverse();
        assert_eq!(signature(&nodes), signature(&reversed));
        reversed[1].slots.pop();
        assert_ne!(signature(&nodes), signature(&reversed));
        assert_eq!(signature(&nodes[3..]), None);
    }
}
