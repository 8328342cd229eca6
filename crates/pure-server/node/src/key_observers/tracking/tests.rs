//! Client-side caching as clients see it. The expected replies and messages are those of a real server.

use crate::testing::{Fixture, cluster_view};
use shoal_cluster::view::{NodeKey, SlotOwners};
use shoal_cluster::{MachineMessage, ViewAction};
use shoal_protocol::slot::key_slot;
use shoal_server_core::Handle;
use std::sync::Arc;

/// A node with one more client. The client speaks RESP3 and tracks keys with these options.
fn tracking(options: &str) -> (Fixture, Handle) {
    let mut fixture = Fixture::new();
    let client = join(&mut fixture, options);
    (fixture, client)
}

fn join(fixture: &mut Fixture, options: &str) -> Handle {
    let client = fixture.connect();
    fixture.run_as(client, "HELLO 3");
    fixture.check_as(client, &format!("CLIENT TRACKING ON {options}"), "+OK");
    client
}

/// The messages about these keys, one message for each.
fn outdated(keys: &[&str]) -> Vec<String> {
    keys.iter().map(|key| format!(">[\"invalidate\", [\"{key}\"]]")).collect()
}

const ALL_OUTDATED: &str = ">[\"invalidate\", nil]";

fn id_of(fixture: &mut Fixture, client: Handle) -> String {
    fixture.run_as(client, "CLIENT ID")[1..].to_owned()
}

fn info(fixture: &mut Fixture, field: &str) -> String {
    let text = fixture.text("INFO");
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    line.unwrap_or_else(|| panic!("no {field} in {text}")).to_owned()
}

#[test]
fn options_are_checked_in_the_order_of_redis() {
    const SWITCHES_BROADCAST: &str = "-ERR You can't switch BCAST mode on/off before disabling tracking for this client, \
                                      and then re-enabling it with a different mode.";
    const NOT_TRACKING: &str = "-ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled";
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("CLIENT TRACKING on PREFIX a", "-ERR PREFIX option requires BCAST mode to be enabled"),
        ("CLIENT TRACKING on BCAST OPTIN", "-ERR OPTIN and OPTOUT are not compatible with BCAST"),
        ("CLIENT TRACKING on OPTIN OPTOUT", "-ERR You can't specify both OPTIN mode and OPTOUT mode"),
        ("CLIENT TRACKING maybe PREFIX a", "-ERR syntax error"),
        ("CLIENT TRACKING on what", "-ERR syntax error"),
        ("CLIENT TRACKING on REDIRECT", "-ERR syntax error"),
        ("CLIENT TRACKING on BCAST PREFIX", "-ERR syntax error"),
        ("CLIENT TRACKING on REDIRECT x", "-ERR value is not an integer or out of range"),
        ("CLIENT TRACKING on REDIRECT 0", "-ERR The client ID you want redirect to does not exist"),
        ("CLIENT TRACKING off REDIRECT 99", "-ERR The client ID you want redirect to does not exist"),
        (
            "CLIENT TRACKING on REDIRECT 1 REDIRECT 1",
            "-ERR A client can only redirect to a single other client",
        ),
        ("CLIENT CACHING maybe", NOT_TRACKING),
        ("CLIENT TRACKING on OPTIN", "+OK"),
        (
            "CLIENT CACHING no",
            "-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ),
        ("CLIENT CACHING maybe", "-ERR syntax error"),
        (
            "CLIENT TRACKING on OPTOUT",
            "-ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it \
             with a different mode.",
        ),
        ("CLIENT TRACKING on BCAST", SWITCHES_BROADCAST),
        ("CLIENT TRACKING on", "+OK"),
        (
            "CLIENT CACHING yes",
            "-ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ),
        ("CLIENT TRACKING off", "+OK"),
        ("CLIENT TRACKING on BCAST PREFIX foo PREFIX bar", "+OK"),
        ("CLIENT TRACKING on BCAST OPTIN", "-ERR OPTIN and OPTOUT are not compatible with BCAST"),
        ("CLIENT TRACKING on OPTIN", SWITCHES_BROADCAST),
        (
            "CLIENT TRACKING on BCAST PREFIX fo",
            "-ERR Prefix 'fo' overlaps with an existing prefix 'foo'. Prefixes for a single client must not overlap.",
        ),
        (
            "CLIENT TRACKING on BCAST PREFIX x PREFIX xy",
            "-ERR Prefix 'x' overlaps with another provided prefix 'xy'. Prefixes for a single client must not overlap.",
        ),
    ]);
}

#[test]
fn options_are_shown() {
    let mut fixture = Fixture::new();
    let shown = |flags: &str, redirect: &str, prefixes: &str| {
        format!("[\"flags\", [{flags}], \"redirect\", :{redirect}, \"prefixes\", [{prefixes}]]")
    };
    for (line, flags, redirect, prefixes) in [
        ("PING", "\"off\"", "-1", ""),
        ("CLIENT TRACKING on OPTIN", "\"on\", \"optin\"", "0", ""),
        ("CLIENT CACHING yes", "\"on\", \"optin\", \"caching-yes\"", "0", ""),
        ("NOSUCH", "\"on\", \"optin\"", "0", ""),
        ("CLIENT TRACKING off", "\"off\"", "-1", ""),
        ("CLIENT TRACKING on OPTOUT", "\"on\", \"optout\"", "0", ""),
        ("CLIENT CACHING no", "\"on\", \"optout\", \"caching-no\"", "0", ""),
        ("CLIENT TRACKING off", "\"off\"", "-1", ""),
        (
            "CLIENT TRACKING on BCAST PREFIX foo PREFIX bar NOLOOP REDIRECT 1",
            "\"on\", \"bcast\", \"noloop\"",
            "1",
            "\"bar\", \"foo\"",
        ),
        // New prefixes are added. The other options are replaced.
        ("CLIENT TRACKING on BCAST", "\"on\", \"bcast\"", "0", "\"\", \"bar\", \"foo\""),
        ("RESET", "\"off\"", "-1", ""),
    ] {
        fixture.run(line);
        fixture.check("CLIENT TRACKINGINFO", &shown(flags, redirect, prefixes));
        fixture.check("CLIENT GETREDIR", &format!(":{redirect}"));
    }
}

#[test]
fn own_messages_follow_the_reply() {
    let (mut fixture, client) = tracking("");
    for (line, expected) in [
        ("GET k", "nil"),
        ("SET k 1", "+OK ; >[\"invalidate\", [\"k\"]]"),
        ("SET k 2", "+OK"),
        ("GET k", "\"2\""),
        ("MULTI", "+OK"),
        ("SET k 3", "+QUEUED"),
        ("GET k", "+QUEUED"),
        ("EXEC", "[+OK, \"3\"] ; >[\"invalidate\", [\"k\"]]"),
        ("DEL k", ":1 ; >[\"invalidate\", [\"k\"]]"),
        ("GET k", "nil"),
        ("FLUSHALL", "+OK ; >[\"invalidate\", nil]"),
        ("SET k 4", "+OK"),
        ("MULTI", "+OK"),
        ("FLUSHDB", "+QUEUED"),
        ("GET k", "+QUEUED"),
        ("EXEC", "[+OK, nil] ; >[\"invalidate\", nil]"),
        ("SWAPDB 0 1", "+OK ; >[\"invalidate\", nil]"),
    ] {
        fixture.check_as(client, line, expected);
    }
}

#[test]
fn all_reads_are_remembered() {
    let (mut fixture, client) = tracking("");
    fixture.run("LPUSH 0 a");
    for line in [
        "GET 0", // It fails.
        "EXISTS 1",
        "MGET 2 3 2",
        "XREAD STREAMS 4 0",
        "OBJECT ENCODING 5",
        "SORT_RO 6",
        "TOUCH 7",
        "TTL 8",
        "DUMP 9",
        "GETEX w1", // The commands from here on are writes.
        "SORT w2",
        "SET w3 v",
    ] {
        fixture.run_as(client, line);
    }
    fixture.run("MSET 0 v 1 v 2 v 3 v 4 v 5 v 6 v 7 v 8 v 9 v w1 v w2 v w3 v");
    assert_eq!(fixture.received(client), outdated(&["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"]));
}

#[test]
fn all_changes_are_reported_once() {
    let (mut fixture, client) = tracking("");
    fixture.run("SADD a x y");
    for (line, expected) in [
        ("SADD a x", &[][..]),
        ("SADD a z", &["a"]),
        ("SMOVE a b x", &["a", "b"]),
        ("EXPIRE a 100", &["a"]),
        ("PERSIST a", &["a"]),
        ("COPY a c", &["c"]),
        ("SUNIONSTORE d a b", &["d"]),
        ("RENAME d b", &["d", "b"]),
        ("UNLINK b d", &["b"]),
        // Clients know keys only by their names, so the database does not matter.
        ("MOVE a 5", &["a"]),
    ] {
        fixture.run_as(client, "MGET a b c d");
        fixture.run(line);
        let mut expected = outdated(expected);
        let mut received = fixture.received(client);
        expected.sort();
        received.sort();
        assert_eq!(received, expected, "{line}");
        fixture.run(line);
    }
}

#[test]
fn opt_in_and_opt_out() {
    for (option, word, marked_is_tracked) in [("OPTIN", "YES", true), ("OPTOUT", "NO", false)] {
        let (mut fixture, client) = tracking(option);
        for line in [
            &format!("CLIENT CACHING {word}"),
            "CLIENT GETNAME",
            "GET marked",
            "GET plain",
            &format!("CLIENT CACHING {word}"),
            "MULTI",
            "GET marked-1",
            "GET marked-2",
            "EXEC",
            "GET plain-1",
            "MULTI",
            &format!("CLIENT CACHING {word}"),
            "GET marked-3",
            "EXEC",
            "GET plain-2",
        ] {
            fixture.run_as(client, line);
        }
        fixture.run("MSET marked 1 marked-1 1 marked-2 1 marked-3 1");
        let marked = fixture.received(client);
        fixture.run("MSET plain 1 plain-1 1 plain-2 1");
        let plain = fixture.received(client);
        let (tracked, untracked) = if marked_is_tracked { (marked, plain) } else { (plain, marked) };
        assert_eq!(tracked.len(), if marked_is_tracked { 4 } else { 3 }, "{option}: {tracked:?}");
        assert!(untracked.is_empty(), "{option}: {untracked:?}");
        // The effect of CLIENT CACHING also ends with a blocked command that timed out.
        fixture.run_as(client, &format!("CLIENT CACHING {word}"));
        fixture.run_as(client, "BLPOP none 0.1");
        assert!(fixture.run_as(client, "CLIENT TRACKINGINFO").contains("caching-"));
        fixture.advance_ms(200);
        assert_eq!(fixture.received(client), ["nil"]);
        assert!(!fixture.run_as(client, "CLIENT TRACKINGINFO").contains("caching-"));
    }
}

#[test]
fn each_prefix_has_one_message() {
    let (mut fixture, client) = tracking("BCAST PREFIX u: PREFIX v:");
    for (line, expected) in [
        (
            "MSET u:2 a v:1 b w:1 c u:1 d u:2 e",
            "+OK ; >[\"invalidate\", [\"u:1\", \"u:2\"]] ; >[\"invalidate\", [\"v:1\"]]",
        ),
        ("DEL u:1", ":1 ; >[\"invalidate\", [\"u:1\"]]"),
        ("DEL u:1", ":0"),
        ("GET u:2", "\"e\""),
        ("FLUSHALL", "+OK ; >[\"invalidate\", nil]"),
        ("CLIENT TRACKING ON BCAST PREFIX w: NOLOOP", "+OK"),
        ("MSET u:1 a w:1 b", "+OK"),
    ] {
        fixture.check_as(client, line, expected);
    }
    fixture.run("MSET u:1 a w:1 b");
    assert_eq!(fixture.received(client), outdated(&["u:1", "w:1"]));
    assert_eq!(info(&mut fixture, "tracking_total_prefixes"), "3");
    fixture.check_as(client, "CLIENT TRACKING OFF", "+OK");
    fixture.run("MSET u:1 a w:1 b");
    assert!(fixture.received(client).is_empty());
    assert_eq!(info(&mut fixture, "tracking_total_prefixes"), "0");
}

#[test]
fn noloop_skips_own_changes() {
    let (mut fixture, client) = tracking("NOLOOP");
    fixture.run_as(client, "MGET a b c");
    fixture.check_as(client, "SET a 1", "+OK");
    fixture.run("SET b 1");
    assert_eq!(fixture.received(client), outdated(&["b"]));
    // The client has not read the key since then.
    fixture.run("SET a 2");
    assert!(fixture.received(client).is_empty());
    fixture.check_as(client, "FLUSHALL", "+OK ; >[\"invalidate\", nil]");
}

#[test]
fn messages_can_go_to_another_client() {
    const MESSAGE: &str = "[\"message\", \"__redis__:invalidate\", [\"k\"]]";
    let mut fixture = Fixture::new();
    let old = fixture.connect();
    let new = fixture.connect();
    let tracking = fixture.connect();
    let old_id = id_of(&mut fixture, old);
    let new_id = id_of(&mut fixture, new);
    fixture.run_as(new, "HELLO 3");
    fixture.check_as(tracking, &format!("CLIENT TRACKING ON REDIRECT {old_id}"), "+OK");
    fixture.check_as(tracking, "GET k", "nil");
    fixture.run("SET k 1");
    assert!(fixture.received(old).is_empty(), "it does not listen to any channel");
    fixture.run_as(old, "SUBSCRIBE __redis__:invalidate");
    fixture.check_as(tracking, "GET k", "\"1\"");
    fixture.run("SET k 2");
    assert_eq!(fixture.received(old), [MESSAGE]);
    fixture.run("FLUSHALL");
    assert_eq!(fixture.received(old), ["[\"message\", \"__redis__:invalidate\", nil]"]);
    // RESP3 needs no channel.
    fixture.check_as(tracking, &format!("CLIENT TRACKING ON REDIRECT {new_id}"), "+OK");
    fixture.check_as(tracking, "GET k", "nil");
    fixture.check_as(new, "SET k 3", "+OK ; >[\"invalidate\", [\"k\"]]");
    assert!(fixture.received(tracking).is_empty() && fixture.received(old).is_empty());
}

#[test]
fn a_client_learns_that_its_messages_are_lost() {
    let (mut fixture, client) = tracking("");
    let listener = fixture.connect();
    let id = id_of(&mut fixture, listener);
    fixture.check_as(client, &format!("CLIENT TRACKING ON REDIRECT {id}"), "+OK");
    fixture.run_as(client, "GET k");
    fixture.run(&format!("CLIENT KILL ID {id}"));
    // Another client takes the index in the table of connections.
    let other = fixture.connect();
    assert_eq!(other, listener);
    fixture.run_as(other, "HELLO 3");
    fixture.run("SET k 1");
    let broken = format!(">[\"tracking-redir-broken\", :{id}]");
    assert_eq!(fixture.received(client), [broken.as_str()]);
    assert!(fixture.received(other).is_empty());
    let shown = fixture.run_as(client, "CLIENT TRACKINGINFO");
    assert!(shown.contains("~[\"on\", \"broken_redirect\"]"), "{shown}");
    assert!(fixture.run_as(client, "CLIENT INFO").contains(" flags=tR "));
    fixture.run_as(client, "GET k");
    fixture.check_as(client, "SET k 2", &format!("+OK ; {broken}"));
}

#[test]
fn expiry() {
    let (mut fixture, client) = tracking("NOLOOP");
    let broadcast = join(&mut fixture, "BCAST NOLOOP");
    fixture.run("DEBUG SET-ACTIVE-EXPIRE 0");
    for line in ["SET k v PX 10", "GET k"] {
        fixture.run_as(client, line);
    }
    assert_eq!(fixture.received(broadcast), outdated(&["k"]));
    fixture.advance_ms(20);
    // A read that finds the key expired is not a change by its client.
    fixture.check_as(client, "GET k", "nil ; >[\"invalidate\", [\"k\"]]");
    assert_eq!(fixture.received(broadcast), outdated(&["k"]));
    fixture.run("DEBUG SET-ACTIVE-EXPIRE 1");
    fixture.run_as(client, "SET k v PX 10");
    fixture.run_as(client, "GET k");
    fixture.received(broadcast);
    fixture.advance_ms(20);
    assert_eq!(fixture.received(client), outdated(&["k"]));
    assert_eq!(fixture.received(broadcast), outdated(&["k"]));
}

#[test]
fn evicted_keys_are_reported_before_the_reply() {
    let (mut fixture, client) = tracking("");
    fixture.run_as(client, "SET k v EX 1000");
    fixture.run_as(client, "GET k");
    fixture.base_memory_bytes = Some(1_000_000);
    fixture.configure(&["maxmemory", "1000000", "maxmemory-policy", "volatile-random"]);
    fixture.check_as(client, "GET other", ">[\"invalidate\", [\"k\"]] ; nil");
    fixture.configure(&["maxmemory", "0"]);
    // A reply that is suppressed does not take the message with it.
    fixture.run_as(client, "SET k v EX 1000");
    fixture.run_as(client, "GET k");
    fixture.configure(&["maxmemory", "1000000"]);
    fixture.check_as(client, "CLIENT REPLY OFF", ">[\"invalidate\", [\"k\"]]");
}

#[test]
fn messages_arrive_without_replies() {
    let (mut fixture, client) = tracking("");
    fixture.run_as(client, "GET k");
    fixture.check_as(client, "CLIENT REPLY OFF", "");
    fixture.run("SET k 1");
    assert_eq!(fixture.received(client), outdated(&["k"]));
    fixture.check_as(client, "GET k", "");
    fixture.check_as(client, "SET k 2", ">[\"invalidate\", [\"k\"]]");
    fixture.check_as(client, "CLIENT REPLY ON", "+OK");
}

#[test]
fn a_client_that_waited_gets_its_reply_first() {
    let (mut fixture, client) = tracking("");
    fixture.run("RPUSH to a");
    fixture.run_as(client, "LRANGE to 0 -1");
    fixture.check_as(client, "BLMOVE from to LEFT LEFT 0", "");
    fixture.run("RPUSH from b");
    assert_eq!(fixture.received(client), ["\"b\"", ">[\"invalidate\", [\"to\"]]"]);
}

#[test]
fn the_table_has_a_limit() {
    let (mut fixture, client) = tracking("NOLOOP");
    fixture.run_as(client, "MGET 1 2 3");
    assert_eq!(info(&mut fixture, "tracking_total_keys"), "3");
    fixture.run_as(client, "MULTI");
    fixture.check("CONFIG SET tracking-table-max-keys 2", "+OK");
    // The next command finds too many keys.
    let received = fixture.run_as(client, "PING");
    assert!(
        received.starts_with(">[\"invalidate\", [\"") && received.ends_with("]] ; +QUEUED"),
        "{received}"
    );
    fixture.check_as(client, "EXEC", "[+PONG]");
    assert_eq!(info(&mut fixture, "tracking_total_keys"), "2");
    // The tick also finds too many keys.
    fixture.configure(&["tracking-table-max-keys", "1"]);
    fixture.advance_ms(100);
    assert_eq!(fixture.received(client).len(), 1);
    // A read may also exceed the limit.
    fixture.run_as(client, "MGET 1 2 3 4 5 6");
    assert_eq!(info(&mut fixture, "tracking_total_keys"), "1");
    fixture.configure(&["tracking-table-max-keys", "0"]);
    fixture.run_as(client, "MGET 1 2 3 4 5 6");
    assert_eq!(info(&mut fixture, "tracking_total_keys"), "6");
}

#[test]
fn reports_count_clients_and_keys() {
    let (mut fixture, client) = tracking("");
    let counts = |fixture: &mut Fixture| {
        let fields =
            ["tracking_clients", "tracking_total_keys", "tracking_total_items", "tracking_total_prefixes"];
        fields.map(|field| info(fixture, field)).join(" ")
    };
    let second = join(&mut fixture, "");
    let broadcast = join(&mut fixture, "BCAST PREFIX a PREFIX b");
    fixture.run_as(client, "MGET a b c");
    fixture.run_as(second, "MGET b c d");
    assert_eq!(counts(&mut fixture), "3 4 6 2");
    assert!(fixture.run_as(broadcast, "CLIENT INFO").contains(" flags=tB "));
    let list = fixture.text("CLIENT LIST");
    let has = |part: &str| list.lines().filter(|line| line.contains(part)).count();
    assert_eq!([has(" flags=t "), has(" flags=tB "), has(" redir=0 "), has(" redir=-1 ")], [2, 1, 3, 1]);
    // The keys stay for clients that only change their options.
    fixture.check_as(second, "CLIENT TRACKING OFF", "+OK");
    fixture.run_as(broadcast, "RESET");
    assert_eq!(counts(&mut fixture), "1 4 6 0");
    fixture.disconnect(client);
    assert_eq!(counts(&mut fixture), "0 4 6 0");
    fixture.check_as(second, "CLIENT TRACKING ON NOLOOP", "+OK");
    fixture.run("SET d v");
    assert_eq!(fixture.received(second), outdated(&["d"]));
    // Without clients the table needs no memory.
    fixture.disconnect(second);
    assert_eq!(counts(&mut fixture), "0 3 5 0");
    fixture.disconnect(broadcast);
    assert_eq!(counts(&mut fixture), "0 0 0 0");
}

#[test]
fn a_flush_empties_the_table_without_tracking_clients() {
    let (mut fixture, client) = tracking("");
    fixture.run_as(client, "MGET a b");
    fixture.check_as(client, "CLIENT TRACKING OFF", "+OK");
    assert_eq!(info(&mut fixture, "tracking_total_keys"), "2");
    fixture.check("FLUSHALL", "+OK");
    assert_eq!(info(&mut fixture, "tracking_total_keys"), "0");
}

#[test]
fn keys_of_lost_slots_are_reported() {
    let moved = key_slot(b"moved");
    let kept = key_slot(b"kept");
    let mut fixture = Fixture::with_configuration(&[("cluster-enabled", "yes")]);
    let show = |fixture: &mut Fixture, owner: u32, view_actions: Vec<ViewAction>| {
        let mut owners = SlotOwners::none();
        owners.set(moved, Some(NodeKey(owner)));
        owners.set(kept, Some(NodeKey(0)));
        let mut view = cluster_view(2, owners);
        view.published_at = fixture.host.clock.monotonic;
        let message = MachineMessage::View { view: Arc::new(view), view_actions };
        fixture.node.cluster_message(fixture.host.clock, &mut fixture.host, message);
        fixture.settle();
    };
    show(&mut fixture, 0, Vec::new());
    let client = join(&mut fixture, "");
    let broadcast = join(&mut fixture, "BCAST");
    fixture.run("SET moved v");
    fixture.run("SET kept v");
    fixture.run_as(client, "GET moved");
    fixture.run_as(client, "GET kept");
    fixture.received(broadcast);
    // From now on the new owner can change the keys, although this node deletes them later.
    show(&mut fixture, 1, vec![ViewAction::HideSlots { slots: [moved].into_iter().collect() }]);
    assert_eq!(fixture.received(client), outdated(&["moved"]));
    assert_eq!(fixture.received(broadcast), outdated(&["moved"]));
    show(&mut fixture, 1, vec![ViewAction::DropSlots { slots: [moved].into_iter().collect() }]);
    fixture.finish_set_aside();
    while fixture.node.cluster.migrations.imports.has_keys_to_drop() {
        fixture.settle();
    }
    fixture.settle();
    assert_eq!(fixture.node.keyspace().len(), 1);
    assert!(fixture.received(client).is_empty() && fixture.received(broadcast).is_empty());
    fixture.node.cluster.allow_leaving(shoal_replication::Permit::given_up("CLUSTER RESET"));
    show(&mut fixture, 1, vec![ViewAction::DropAllKeys]);
    assert_eq!(fixture.received(client), [ALL_OUTDATED]);
}

#[test]
fn scripts_track_for_their_caller() {
    let (mut fixture, client) = tracking("");
    for (line, expected) in [
        ("GET k", "nil"),
        ("EVAL \"return redis.call('SET', KEYS[1], 'v')\" 1 k", "+OK ; >[\"invalidate\", [\"k\"]]"),
        ("EVAL \"return redis.call('GET', KEYS[1])\" 2 k unread", "\"v\""),
        ("EVAL_RO \"return redis.call('PING')\" 1 unread", "+PONG"),
        ("MULTI", "+OK"),
        ("EVAL \"return redis.call('DEL', KEYS[1])\" 1 k", "+QUEUED"),
        ("PING", "+QUEUED"),
        ("EXEC", "[:1, +PONG] ; >[\"invalidate\", [\"k\"]]"),
        ("EVAL_RO \"return redis.call('EXISTS', KEYS[1])\" 1 k", ":0"),
        ("EVAL \"return redis.call('FLUSHALL')\" 0", "+OK ; >[\"invalidate\", nil]"),
        ("EVAL_RO \"return redis.call('EXISTS', KEYS[1])\" 1 k", ":0"),
    ] {
        fixture.check_as(client, line, expected);
    }
    fixture.run("MSET k v unread v");
    assert_eq!(fixture.received(client), outdated(&["k"]));
    fixture.check_as(client, "CLIENT TRACKING ON NOLOOP", "+OK");
    fixture.run_as(client, "GET k");
    fixture.check_as(client, "EVAL \"return redis.call('SET', KEYS[1], 'v')\" 1 k", "+OK");
}

#[test]
fn broadcasts_name_only_keys_that_the_user_may_read() {
    let (mut fixture, client) = tracking("BCAST");
    fixture.check("ACL SETUSER shop on nopass ~a %W~b +@all \"(%R~c +get)\"", "+OK");
    fixture.check_as(client, "AUTH shop x", "+OK");
    fixture.check("MSET a 1 b 1 c 1 d 1", "+OK");
    assert_eq!(fixture.received(client), [">[\"invalidate\", [\"a\", \"c\"]]"]);
    fixture.check("ACL SETUSER shop resetkeys", "+OK");
    fixture.check("DEL a b d", ":3");
    assert_eq!(fixture.received(client), outdated(&[]));
}

#[test]
fn each_change_of_a_stream_is_reported() {
    for options in ["", "BCAST"] {
        let (mut fixture, client) = tracking(options);
        for line in [
            "XGROUP CREATE k g 0 MKSTREAM",
            "XADD k 1-1 a b",
            "XSETID k 5-5",
            "XGROUP CREATECONSUMER k g c",
            "XREADGROUP GROUP g c STREAMS k >",
            "XCLAIM k g d 0 1-1",
            "XAUTOCLAIM k g c 0 0",
            "XACK k g 1-1",
            "XGROUP SETID k g 0",
            "XGROUP DELCONSUMER k g c",
            "XGROUP DESTROY k g",
        ] {
            fixture.run_as(client, "EXISTS k");
            fixture.run(line);
            assert_eq!(fixture.received(client), outdated(&["k"]), "{options} {line}");
        }
    }
}
