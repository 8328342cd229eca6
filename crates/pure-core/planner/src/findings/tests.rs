//! The findings about small layouts.

use super::*;
use crate::layout::{Observation, Role};

pub(crate) const DURABLE: &str = "durability:disk\ndurability_holds:1\ndurability_state:ok\ndurability_members:3\n\
                       durability_members_in_step:3\n";

/// One word per shard, and in it one letter per node: its machine. The first node is the primary. The nodes
/// of a capital letter do not answer. A word that begins with `-` is an empty primary. Each node reports
/// `info`.
pub(crate) fn layout(text: &str, info: &str) -> Layout {
    let owners = text.split(' ').filter(|word| !word.starts_with('-')).count() as u16;
    let mut nodes = Vec::new();
    for (word, shard) in text.split(' ').zip(0..) {
        let followers: String = (1..word.len())
            .map(|member| format!("slave{member}:ip=h,port={shard}{member},state=online,offset=0\n"))
            .collect();
        for (member, letter) in word.trim_start_matches('-').chars().enumerate() {
            let link = if member == 0 { &followers } else { "role:slave\nmaster_link_status:up\n" };
            let observed = match letter.is_uppercase() {
                true => Observation::of(Err(crate::Silence::new(
                    crate::SilenceKind::ConnectionRefused,
                    "refused",
                ))),
                false => Observation::of(Ok(Facts::read(&format!("{link}{info}"), ""))),
            };
            let address = format!("{}:{shard}{member}", letter.to_lowercase());
            let mut node = Node::observe(&format!("n{shard}{member}"), &address, observed);
            if member > 0 {
                node.role = Role::Replica(format!("n{shard}0"));
            } else if shard < owners {
                node.slots = vec![(shard, if shard + 1 == owners { SLOT_COUNT - 1 } else { shard })];
            }
            nodes.push(node);
        }
    }
    Layout { nodes, ..Layout::default() }
}

pub(crate) fn facts_of(node: &mut Node) -> &mut Facts {
    node.observed.answer.as_mut().unwrap().as_mut().unwrap()
}

/// Puts each machine into the zone that follows it in `pairs`.
fn with_zones(mut layout: Layout, pairs: &str) -> Layout {
    for node in &mut layout.nodes {
        let zone = pairs.split(' ').find_map(|pair| pair.strip_prefix(&node.location.machine));
        node.location.zone = zone.unwrap().to_owned();
    }
    layout
}

fn texts(layout: &Layout) -> Vec<String> {
    let text = |finding: Finding<'_>| match finding.problem {
        Problem::WeakDomain(domain, harm) => format!("{domain}: {harm}"),
        Problem::LostDomain(domain, effects) => {
            format!("{} {domain} with {} effects", finding.level.name(), effects.len())
        }
        other => format!("{other:?}").split(['(', ' ']).next().unwrap().to_owned(),
    };
    findings(layout).into_iter().map(text).collect()
}

#[test]
fn one_machine_raises_no_question() {
    let layout = layout("aa aa aa", "");
    assert!(findings(&layout).is_empty() && domains::answers(&layout).is_empty());
    assert_eq!(texts(&self::layout("AA AA", "")), ["Absent"; 4]);
}

#[test]
fn a_spread_cluster_can_lose_any_machine() {
    for layout in [layout("ab bc ca", ""), layout("abc bca cab", DURABLE)] {
        assert_eq!(texts(&layout), [""; 0]);
        assert_eq!(domains::answers(&layout), ["The cluster can lose any one machine."]);
    }
}

#[test]
fn each_harm_is_named() {
    let crowded = layout("ba bc ca", "");
    assert_eq!(texts(&crowded), ["machine b: only 1 of 3 primaries would be left"]);
    assert_eq!(domains::answers(&crowded), ["The cluster can lose any one machine except b."]);
    assert_eq!(texts(&layout("ab ac bc ca", "")), ["machine a: only 2 of 4 primaries would be left"]);
    assert_eq!(
        texts(&layout("aa bc cb", "")),
        ["machine a: no working member of the shard of a:00 would be left"]
    );
    let expected = ["machine b: the durable shard of a:00 would have no majority"];
    assert_eq!(texts(&layout("abb bca cab", DURABLE)), expected);
}

#[test]
fn a_shard_must_keep_the_replicas_that_its_writes_need() {
    let info = "min_replicas_to_write:1\n";
    assert_eq!(
        domains::answers(&layout("ab bc ca", info)),
        ["The cluster would not survive the loss of a machine."]
    );
    assert_eq!(domains::answers(&layout("abc bca cab", info)), ["The cluster can lose any one machine."]);
}

#[test]
fn durable_shards_need_no_majority_of_primaries() {
    assert_eq!(texts(&layout("abc abc abc", DURABLE)), [""; 0]);
    assert_eq!(texts(&layout("abc", DURABLE)), [""; 0]);
    assert_eq!(texts(&layout("abc", "")), ["machine a: only 0 of 1 primaries would be left"]);
}

#[test]
fn a_zone_with_one_machine_is_named_once() {
    let layout = with_zones(layout("ba bc cd", ""), "a1 b2 c3 d1");
    assert_eq!(texts(&layout), ["zone 2: only 1 of 3 primaries would be left"]);
    let expected =
        ["The cluster can lose any one zone except 2.", "The cluster can lose any one machine except b."];
    assert_eq!(domains::answers(&layout), expected);
}

#[test]
fn a_cluster_without_replicas_gets_only_its_note() {
    let layout = layout("a b c", "");
    assert_eq!(texts(&layout), ["NoReplica"]);
    assert_eq!(domains::answers(&layout), ["The cluster would not survive the loss of a machine."]);
}

#[test]
fn a_lost_machine_or_zone_is_one_problem() {
    assert_eq!(texts(&layout("Ab bc cA", "")), ["critical machine a with 3 effects"]);
    assert_eq!(texts(&layout("b bc cA -A", "")), ["warning machine a with 3 effects"]);
    let zone = with_zones(layout("Ab bc cA cD bD", ""), "a1 b2 c3 d1");
    assert_eq!(texts(&zone), ["critical zone 1 with 5 effects"]);
    assert_eq!(unfolded(&findings(&zone)).count(), 5);
    assert_eq!(texts(&layout("Ab bc ca", "")), ["Absent"]);
}

#[test]
fn a_lost_machine_hides_no_other_fault() {
    let texts = texts(&layout("Ab bc cA", "write_refusals:OOM\n"));
    assert_eq!(texts[1..], ["Fault"; 4]);
}

#[test]
fn shared_settings_are_compared_within_a_version() {
    let with = |nodes: [(&str, &str); 3]| {
        let mut layout = layout("a a a", "");
        for (node, (version, digest)) in layout.nodes.iter_mut().zip(nodes) {
            let info = format!("shoal_version:{version}\nshared_settings_digest:{digest}\n");
            let observed = Observation::of(Ok(Facts::read(&info, "")));
            *node = Node { slots: node.slots.clone(), ..Node::observe(&node.id, &node.address, observed) };
        }
        texts(&layout).contains(&"OtherSettings".to_owned())
    };
    assert!(!with([("0.1.0", "a"), ("0.2.0", "b"), ("0.2.0", "b")]));
    assert!(with([("0.1.0", "a"), ("0.2.0", "b"), ("0.2.0", "c")]));
}

#[test]
fn a_lost_node_is_a_note_once_it_is_replaced() {
    let goal = "cluster_goal_state:reached\ncluster_goal_replicas:1\n";
    assert_eq!(texts(&layout("aaA aa", goal)), ["Replaced"]);
    assert_eq!(texts(&layout("aA aa", goal)), ["Absent", "NoReplica"]);
}

#[test]
fn empty_primaries_are_spares_of_a_goal() {
    assert_eq!(texts(&layout("aa -a", "")), ["Empty"]);
    assert_eq!(texts(&layout("aa -a", "cluster_goal_state:reached\n")), [""; 0]);
}

#[test]
fn an_orderly_stop_does_harm_only_without_enough_other_members() {
    let harm = |text, info| {
        let layout = layout(text, info);
        domains::harm_of_stop(&layout, &|node| node.location.machine == "a").map(|harm| harm.to_string())
    };
    for (text, info) in [("abc bca cab", DURABLE), ("ab ac bc", ""), ("-a -b", "")] {
        assert_eq!(harm(text, info), None, "{text}");
    }
    assert_eq!(harm("abC bCa", DURABLE).unwrap(), "the durable shard of a:00 would have no majority");
    assert_eq!(harm("bc aC", "").unwrap(), "no working member of the shard of a:10 would be left");
}

#[test]
fn a_replica_without_its_link_is_not_counted_on() {
    let mut layout = layout("abc bca cab", DURABLE);
    facts_of(&mut layout.nodes[2]).link.as_mut().unwrap().is_up = false;
    assert_eq!(domains::answers(&layout), ["The cluster can lose any one machine except a and b."]);
}

/// The kinds of findings about a shard whose disk tiers have this state, size, and used and free bytes.
fn tier_texts(policy: &str, state: &str, [size, used, free]: [u64; 3]) -> Vec<String> {
    let info = format!(
        "maxmemory_policy:{policy}\ndisk_tier_state:{state}\ndisk_tier_size:{size}\n\
         disk_tier_used_bytes:{used}\ndisk_tier_free_bytes:{free}\n"
    );
    let mut texts = texts(&layout("aa", &info));
    texts.dedup();
    texts
}

#[test]
fn a_disk_tier_that_cannot_work_is_reported() {
    assert_eq!(tier_texts("noeviction", "ready", [1000, 100, 700]), [""; 0]);
    assert_eq!(tier_texts("noeviction", "off", [0, 0, 0]), [""; 0]);
    assert_eq!(tier_texts("noeviction", "draining", [0, 100, 0]), ["TierDraining"]);
    assert_eq!(tier_texts("noeviction", "held", [1000, 100, 700]), ["TierFault"]);
    assert_eq!(tier_texts("noeviction", "stalled", [1000, 100, 700]), ["TierFault"]);
    assert_eq!(tier_texts("allkeys-lru", "failing", [1000, 100, 700]), ["TierFault"]);
}

#[test]
fn a_full_disk_tier_is_reported_for_a_cache_only_if_its_disk_lacks_room() {
    assert_eq!(tier_texts("noeviction", "ready", [1000, 790, 10]), ["TierNear"]);
    assert_eq!(tier_texts("allkeys-lru", "full", [1000, 800, 0]), [""; 0]);
    assert_eq!(tier_texts("allkeys-lru", "full", [1000, 400, 0]), ["TierNear"]);
}
