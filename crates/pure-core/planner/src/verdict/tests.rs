//! The verdicts on small layouts.

use super::*;
use crate::Probed;
use crate::facts::{Facts, View};
use crate::findings::tests::{DURABLE, facts_of, layout};
use crate::silence::{Silence, SilenceKind};

const SPREAD: &str = "abc bca cab";

fn texts(layout: &Layout) -> Vec<String> {
    let text = |remark: Remark| format!("{}: {}", remark.level.name(), remark.text);
    Verdict::of(layout).remarks.into_iter().map(text).collect()
}

fn suspecting(suspects: Vec<String>) -> Probed<View> {
    Probed::Seen(View { suspects, ..View::default() })
}

/// A healthy durable cluster in which each node of the machine `c` is changed.
fn with_change(info: &str, change: impl Fn(&mut Facts)) -> Layout {
    let mut layout = layout(SPREAD, &format!("{DURABLE}{info}"));
    layout.nodes.iter_mut().filter(|node| node.location.machine == "c").map(facts_of).for_each(change);
    layout
}

#[test]
fn a_goal_that_is_not_reached_is_a_fault() {
    let with = |shards, state: &str| {
        layout(shards, &format!("cluster_goal_state:{state}\ncluster_goal_detail:Why.\n"))
    };
    assert_eq!(Verdict::of(&with("aa", "reached")).headline(), "All is well.");
    for state in ["waiting", "working", "paused"] {
        let verdict = Verdict::of(&with("aa", state));
        let words =
            if state == "working" { "has not reached its desired size yet" } else { &format!("is {state}") };
        assert_eq!(verdict.fault().unwrap().text, format!("The cluster {words}: Why."));
        assert_eq!(verdict.headline(), "All nodes work, but the cluster has not reached its desired size.");
    }
    assert_eq!(texts(&with("-a -a", "waiting")), ["critical: The cluster is waiting: Why."]);
}

/// The nodes of a fork forget the addresses of the original cluster.
#[test]
fn a_replica_without_the_address_of_its_primary_says_so() {
    let mut layout = layout("aa", "");
    let link = facts_of(&mut layout.nodes[1]).link.as_mut().unwrap();
    link.is_up = false;
    link.primary = ":7000".to_owned();
    let expected = "The replica a:01 does not know the address of its primary.";
    assert_eq!(Verdict::of(&layout).fault().unwrap().text, expected);
}

#[test]
fn the_sentences_of_a_node_about_itself_are_shown() {
    let with = |info: &str| texts(&layout("a", info));
    assert_eq!(with("cluster_identity_fault:\ncluster_unfit:\n"), with(""));
    let found = with("cluster_unfit:Its disk is slow.\ncluster_identity_fault:h:1 is a copy\x1b.\n");
    let expected = [
        r"warning: a:00 reports: h:1 is a copy\x1b.",
        "warning: a:00 should not be a primary. Its disk is slow.",
    ];
    assert_eq!(found[..2], expected);
}

#[test]
fn a_node_that_is_kept_out_is_named_before_the_effects() {
    let layout = with_change("", |facts| {
        facts.cluster_state = Facts::read("", "cluster_state:fail").cluster_state;
        facts.identity_fault = Some("It is a copy.".to_owned());
    });
    assert_eq!(texts(&layout)[0], "critical: c:02 reports: It is a copy.");
}

#[test]
fn a_takeover_is_advised_to_the_newest_replica() {
    let mut layout = layout("Abc", "");
    facts_of(&mut layout.nodes[2]).offset += 1;
    let advice: String = Verdict::of(&layout).remarks.into_iter().map(|remark| remark.advice).collect();
    assert!(advice.contains("TAKEOVER to c:02."), "{advice}");
}

#[test]
fn no_takeover_is_advised_beside_calls_from_another_cluster() {
    let mut layout = layout("Ab", "");
    let advises_takeover =
        |layout: &Layout| Verdict::of(layout).remarks.iter().any(|remark| remark.advice.contains("TAKEOVER"));
    assert!(advises_takeover(&layout));
    let facts = facts_of(&mut layout.nodes[1]);
    facts.foreign_caller = Some("a:00".to_owned());
    facts.view = suspecting(vec!["n00".to_owned()]);
    assert!(!advises_takeover(&layout));
}

#[test]
fn a_clock_is_wrong_only_beyond_the_time_of_the_reply() {
    let with = |asked_ms, answered_ms| {
        let mut layout = layout(SPREAD, &format!("{DURABLE}server_time_usec:9000000000000\n"));
        for node in &mut layout.nodes {
            let times = if node.location.machine == "c" { (asked_ms, answered_ms) } else { (0, 0) };
            facts_of(node).note_times(times.0 + 9_000_000_000, times.1 + 9_000_000_000);
        }
        texts(&layout)
    };
    assert!(with(2000, 2000).is_empty() && with(0, 60_000).is_empty());
    assert_eq!(with(2001, 2500), ["warning: The clock of c:02 is 2 s behind that of b:01."]);
    let mut ahead = layout(SPREAD, DURABLE);
    for node in &mut ahead.nodes {
        let lead_ms = if node.location.machine == "a" { 7_199_990 } else { 0 };
        facts_of(node).clock_lead_ms = Some((lead_ms, lead_ms));
    }
    assert_eq!(texts(&ahead), ["warning: The clock of a:00 is 120 min ahead of that of c:20."]);
}

#[test]
fn other_options_are_notes() {
    let usual = "maxmemory:104857600\nmaxmemory_policy:allkeys-lru\n";
    assert!(texts(&with_change(usual, |facts| facts.memory_max_bytes -= 1 << 20)).is_empty());
    let layout = with_change(usual, |facts| {
        facts.memory_max_bytes = 0;
        facts.memory_policy = "noeviction".to_owned();
    });
    let expected = [
        "note: The nodes differ in maxmemory: 100.0 MiB at a:00 and 5 other nodes; no limit at c:02 and 2 other nodes.",
        "note: The nodes differ in maxmemory-policy: allkeys-lru at a:00 and 5 other nodes; noeviction at c:02 and 2 other nodes.",
    ];
    assert_eq!(texts(&layout), expected);
    assert_eq!(Verdict::of(&layout).fault(), None);
    let mixed = texts(&with_change("", |facts| facts.durability = None));
    assert!(mixed.iter().any(|text| text.contains("differ in durability: async at c:02")), "{mixed:?}");
}

#[test]
fn a_full_disk_is_named_before_and_after_a_failed_write() {
    let first = |info: &str| texts(&layout("aa", info)).into_iter().next();
    assert_eq!(first("disk_free_bytes:9000000\nused_memory:9000000\n"), None);
    assert!(first("disk_free_bytes:9000000\nused_memory:9000001\n").unwrap().starts_with("note: "));
    assert_eq!(first("disk_free_bytes:4096\n").unwrap(), "warning: The disk of a:00 is full.");
    let failed = "durability:disk\ndurability_state:cannot_save\ndisk_free_bytes:0\n";
    assert!(
        texts(&layout("aa", failed))
            .contains(&"critical: a:01 cannot save its files, because its disk is full.".into())
    );
}

#[test]
fn a_cut_link_is_a_fault_and_makes_the_third_machine_necessary() {
    for info in [DURABLE, ""] {
        let mut layout = layout(SPREAD, info);
        // One direction is enough.
        let ids = ["n00", "n12", "n21"].map(str::to_owned);
        for node in layout.nodes.iter_mut().filter(|node| node.location.machine == "c") {
            facts_of(node).view = suspecting(ids.to_vec());
        }
        assert_eq!(texts(&layout), ["warning: c:02 cannot reach a:00 on the bus."]);
        assert_eq!(domains::answers(&layout), ["The cluster can lose any one machine except b."]);
    }
}

#[test]
fn a_certificate_is_named_before_and_after_its_end() {
    let with = |left_s: i64| {
        let own = format!("tls_server_cert_serial:01\ntls_server_cert_expires_in_seconds:{left_s}\n");
        let unused = "tls_client_cert_serial:none\ntls_client_cert_expires_in_seconds:0\n";
        texts(&layout(SPREAD, &format!("{DURABLE}{own}{unused}")))
    };
    assert_eq!(with(30 * 24 * 3600), [""; 0]);
    assert_eq!(with(7200), ["note: The certificate of a:00 expires in 2 hours."]);
    assert_eq!(with(-8), ["critical: The certificate of a:00 has expired, so new connections fail."]);
}

#[test]
fn another_secret_is_named_if_it_cuts_off_a_member() {
    let first = |machine: &str, suspects: &[&str]| {
        texts(&with_change("", |facts| {
            facts.secret_mismatch = Some(machine.to_owned());
            facts.view = suspecting(suspects.iter().map(|id| (*id).to_owned()).collect());
        }))
        .into_iter()
        .find(|text| text.contains("secret"))
    };
    assert_eq!(
        first("a", &["n00"]).unwrap(),
        "critical: c:02 has another cluster-secret than the nodes at a."
    );
    assert_eq!([first("a", &[]), first("stranger", &["n00"])], [None, None]);
}

#[test]
fn a_caller_of_another_cluster_is_named_if_a_member_is_missing() {
    let first = |suspects: &[&str]| {
        texts(&with_change("cluster_foreign_caller:d:1 (test)\n", |facts| {
            facts.view = suspecting(suspects.iter().map(|id| (*id).to_owned()).collect());
        }))
        .into_iter()
        .find(|text| text.contains("another cluster"))
    };
    assert_eq!(
        first(&["n00"]).unwrap(),
        "warning: c:02 gets calls from d:1 (test), which belongs to another cluster."
    );
    assert_eq!(first(&[]), None);
}

#[test]
fn a_link_that_opens_in_only_one_direction_is_named() {
    let found = |ping_sent_ms: u64| {
        let line = format!("n00 a:0@1 master - {ping_sent_ms} 0 1 disconnected");
        let view = shoal_protocol::cluster_nodes::parse_nodes(&line).unwrap();
        texts(&with_change("server_time_usec:60000000\n", |facts| facts.add_view(&view)))
    };
    assert_eq!(found(40_000), ["warning: c:02 cannot reach a:00 on the bus."]);
    assert_eq!([found(59_000), found(0)], [[""; 0]; 2]);
}

#[test]
fn a_copy_that_may_overflow_names_the_limit() {
    let layout = with_change("client_output_buffer_limit_disconnections:3\n", |facts| {
        facts.link.iter_mut().for_each(|link| link.is_copying = true);
    });
    assert!(Verdict::of(&layout).fault().unwrap().advice.contains("client-output-buffer-limit replica"));
}

#[test]
fn a_member_that_cannot_save_has_no_vote() {
    let layout = with_change("", |facts| facts.durability.as_mut().unwrap().state = "cannot_save".into());
    assert_eq!(domains::answers(&layout), ["The cluster can lose any one machine except a and b."]);
}

#[test]
fn a_password_without_a_user_gets_advice_about_the_user() {
    let cause = "ERR AUTH <password> called without any password configured for the default user";
    assert!(Verdict::of_seed("h:1", Some(&Silence::of_reply(cause))).remarks[0].advice.contains("--user"));
}

#[test]
fn the_outlook_has_the_name_of_the_cluster() {
    assert_eq!(outlook(&layout("aa", "cluster_name:staging\n")), "Cluster: staging\n");
    assert_eq!(outlook(&layout("aa", "cluster_name:\n")), "");
}

#[test]
fn a_prefix_that_needs_a_tag_is_named_once() {
    let layout = with_change("span_prefix:bull:jobs:\n", |_| {});
    let expected =
        "note: Many scripts or transactions write to keys with the prefix `bull:jobs:` on several shards.";
    assert_eq!(texts(&layout), [expected]);
}

#[test]
fn a_write_that_the_reverse_copy_has_lost_is_named_once() {
    let layout = layout("aa", "copy_incomplete_destination:old:1\n");
    let expected = "warning: old:1 has refused a write of the reverse copy, so its data are incomplete.";
    assert_eq!(texts(&layout), [expected]);
    assert_eq!(Verdict::of(&layout).headline(), "Not all is well.");
}

#[test]
fn only_a_lagging_reverse_copy_is_a_warning() {
    for (fields, start) in [
        ("unreported", "note: No reverse copy to old:1"),
        ("possible\ncopy_rollback_lag_ms:10000", "note: A rollback to old:1 is possible"),
        ("possible\ncopy_rollback_lag_ms:10001", "warning: The reverse copy to old:1 lags by 10 s"),
    ] {
        let texts = texts(&layout("aa", &format!("copy_rollback_peer:old:1\ncopy_rollback:{fields}\n")));
        assert!(texts[0].starts_with(start), "{texts:?}");
    }
}

#[test]
fn a_destination_shows_its_lag() {
    let with = |state: &str| texts(&layout("aa", &format!("copy_peer:east:1\ncopy_state:{state}\n")));
    let has = |state, text: &str| assert!(with(state).contains(&text.to_owned()), "{:?}", with(state));
    has("following\ncopy_lag_ms:250", "note: This is a copy of east:1, with a lag of 0.2 s.");
    has("following\ncopy_lag_ms:61000", "warning: This is a copy of east:1, with a lag of 61.0 s.");
    has("copying", "warning: The copy of east:1 is not complete yet, and clients cannot write.");
    has("retired", "note: The data have moved to east:1, and clients cannot write.");
}

#[test]
fn a_first_server_that_refuses_the_login_has_answered() {
    let text = |cause| Verdict::of_seed("h:1", Some(&Silence::of_reply(cause))).remarks.remove(0).text;
    assert_eq!(
        text("NOAUTH Authentication required."),
        "h:1 refuses the login. NOAUTH Authentication required."
    );
    assert_eq!(text("NOPERM No right"), "h:1 refuses a command. NOPERM No right.");
    assert_eq!(text("ERR AUTH Are you sure?"), "h:1 refuses the login. ERR AUTH Are you sure?");
    let refused = Silence::new(SilenceKind::ConnectionRefused, "Connection refused");
    let verdict = Verdict::of_seed("h:1", Some(&refused));
    assert_eq!(verdict.remarks[0].text, "h:1 does not answer. Connection refused.");
}
