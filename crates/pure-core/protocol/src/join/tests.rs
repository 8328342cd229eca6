//! Tests of the rules of joining.

use super::*;
use crate::command::COMMANDS;

fn text(joined: Joined) -> String {
    let Joined::Reply(reply) = joined else { panic!("{joined:?} is not a reply") };
    String::from_utf8(reply).unwrap()
}

fn encoded(replies: &[&str]) -> Vec<Vec<u8>> {
    replies.iter().map(|reply| reply.as_bytes().to_vec()).collect()
}

fn whole(kind: JoinKind, errors: PartErrors, replies: &[&str]) -> String {
    text(Join::of_whole(kind, replies.len(), errors).add_all(&encoded(replies)))
}

fn string(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

fn list(words: &str) -> String {
    String::from_utf8(array_reply(&Vec::from_iter(words.split_whitespace().map(string)))).unwrap()
}

fn candidates(limit: usize, ranks_and_ids: &str) -> String {
    format!("*3\r\n:{limit}\r\n{}{}", list("FETCH index"), list(ranks_and_ids))
}

/// Joins these replies of parts, which arrive from the last to the first.
fn joined(kind: JoinKind, places: &[&[u32]], errors: PartErrors, replies: &[&str]) -> String {
    let mut join = Join::of_keys(kind, places.iter().map(|places| places.to_vec()).collect(), errors);
    let mut last = None;
    for (part, reply) in replies.iter().enumerate().rev() {
        assert_eq!(last, None, "too early");
        last = join.add(part as u32, reply.as_bytes());
    }
    text(last.unwrap())
}

#[test]
fn replies_are_joined() {
    let places: &[&[u32]] = &[&[0, 3], &[1, 2]];
    for (kind, replies, expected) in [
        (JoinKind::Sum, [":2\r\n", ":1\r\n"], ":3\r\n"),
        (JoinKind::Status, ["+OK\r\n", "+OK\r\n"], "+OK\r\n"),
        (
            JoinKind::Values,
            ["*2\r\n$1\r\na\r\n$-1\r\n", "*2\r\n$1\r\nb\r\n$0\r\n\r\n"],
            "*4\r\n$1\r\na\r\n$1\r\nb\r\n$0\r\n\r\n$-1\r\n",
        ),
        (JoinKind::Sum, [":2\r\n", "-OOM no\r\n"], "-ERR Invalid argument\r\n"),
        (JoinKind::Status, ["-READONLY no\r\n", "+OK\r\n"], "-ERR Invalid argument\r\n"),
        (JoinKind::Values, ["*1\r\n$1\r\na\r\n", "*2\r\n$1\r\nb\r\n$0\r\n\r\n"], "-ERR Invalid argument\r\n"),
        (JoinKind::Values, ["*2\r\n$1\r\na\r\n", "*2\r\n$1\r\nb\r\n$0\r\n\r\n"], "-ERR Invalid argument\r\n"),
    ] {
        assert_eq!(joined(kind, places, PartErrors::OneText, &replies), expected, "{replies:?}");
    }
}

/// The replies are those of predixy while one of two servers is down.
#[test]
fn failures_can_be_hidden() {
    let places: &[&[u32]] = &[&[0], &[1]];
    let error = "-ERR server connection close\r\n";
    for (kind, reply, expected) in [
        (JoinKind::Values, "*1\r\n$1\r\nv\r\n", "*2\r\n$1\r\nv\r\n$-1\r\n"),
        (JoinKind::Sum, ":1\r\n", ":1\r\n"),
        (JoinKind::Status, "+OK\r\n", error),
        (JoinKind::Lowest, ":1\r\n", error),
    ] {
        assert_eq!(joined(kind, places, PartErrors::Hidden, &[reply, error]), expected);
    }
    assert_eq!(joined(JoinKind::Lowest, places, PartErrors::Hidden, &[":1\r\n", ":0\r\n"]), ":0\r\n");
}

#[test]
fn a_missing_server_is_named() {
    let mut join = Join::of_keys(JoinKind::Sum, vec![vec![0], vec![1], vec![2]], PartErrors::OneText);
    assert_eq!(join.add(0, b":1\r\n"), None);
    assert_eq!(join.fail(b"-ERR Connection refused\r\n"), None);
    assert_eq!(text(join.add(2, b"-OOM no\r\n").unwrap()), "-ERR Connection refused\r\n");
}

#[test]
fn replies_of_all_servers_are_joined() {
    let page = |server| JoinKind::Page { server, servers: 3 };
    for (kind, replies, expected) in [
        (
            JoinKind::Lists,
            &["*1\r\n$1\r\na\r\n", "*0\r\n", "*1\r\n$1\r\nb\r\n"][..],
            "*2\r\n$1\r\na\r\n$1\r\nb\r\n",
        ),
        (JoinKind::Any, &["$1\r\na\r\n", "$1\r\na\r\n"], "$1\r\na\r\n"),
        (JoinKind::Every, &["*2\r\n:1\r\n:1\r\n", "*2\r\n:0\r\n:1\r\n"], "*2\r\n:0\r\n:1\r\n"),
        (JoinKind::Any, &["$-1\r\n", "$1\r\na\r\n", "$-1\r\n"], "$1\r\na\r\n"),
        (
            JoinKind::Counts,
            &["*2\r\n$1\r\na\r\n:9\r\n", "*2\r\n$1\r\na\r\n:1\r\n"],
            "*2\r\n$1\r\na\r\n:10\r\n",
        ),
        (JoinKind::Any, &["$-1\r\n"], "$-1\r\n"),
        (JoinKind::Sum, &[":1\r\n", "-OOM no\r\n"], "-OOM no\r\n"),
        (page(0), &["*2\r\n$2\r\n17\r\n*0\r\n"], "*2\r\n$5\r\n17408\r\n*0\r\n"),
        (page(1), &["*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n"], "*2\r\n$1\r\n2\r\n*1\r\n$1\r\na\r\n"),
        (page(2), &["*2\r\n$1\r\n0\r\n*0\r\n"], "*2\r\n$1\r\n0\r\n*0\r\n"),
    ] {
        assert_eq!(whole(kind, PartErrors::Shown, replies), expected, "{kind:?}");
    }
}

#[test]
fn nodes_that_fail_are_left_out() {
    let failed = "-LOADING\r\n";
    let not_busy = "-NOTBUSY no script\r\n";
    for (kind, replies, expected) in [
        (JoinKind::Union, [&*list("b a"), failed, &list("a c")], &*list("a b c")),
        (JoinKind::UnionSize, [":1\r\n", &list("a"), &list("a b")], ":2\r\n"),
        (JoinKind::UnionSize, [":3\r\n", failed, &list("a")], ":3\r\n"),
        (JoinKind::Kill, [not_busy, "+OK\r\n", "-UNKILLABLE\r\n"], "+OK\r\n"),
        (JoinKind::Kill, [not_busy, "-UNKILLABLE\r\n", not_busy], "-UNKILLABLE\r\n"),
    ] {
        assert_eq!(whole(kind, PartErrors::Hidden, &replies), expected, "{kind:?}");
    }
}

#[test]
fn texts_are_joined() {
    let own = string("# Keyspace\r\ndb0:keys=2,expires=1,avg_ttl=10\r\n\r\n# Next\r\n");
    let other = string("# Keyspace\r\ndb0:keys=5,expires=3,avg_ttl=50\r\n");
    let sums = |numbers| {
        let rest = "subexpiry=0,keys_with_volatile_items=0\r\nuncounted_shards:1\r\n\r\n# Next\r\n";
        string(&format!("# Keyspace\r\ndb0:{numbers},{rest}"))
    };
    let keyspace = |own: &str| whole(JoinKind::Keyspace, PartErrors::Hidden, &[own, &other, "-LOADING\r\n"]);
    assert_eq!(keyspace(&own), sums("keys=7,expires=4,avg_ttl=40"));
    let of_replica = String::from_utf8(without_databases(own.as_bytes())).unwrap();
    assert_eq!(keyspace(&of_replica), sums("keys=5,expires=3,avg_ttl=50"));

    let lists = [&*string("id=1 name=\n"), &string("id=1 name=a\nid=2 name=shoal-node\nid=3 flags=S\n")];
    let clients = whole(JoinKind::Clients, PartErrors::Hidden, &lists);
    assert_eq!(clients, string("id=1 name=\nid=137438953473 name=a\n"));
}

#[test]
fn a_ranked_join_fetches_only_the_winners() {
    let mut join = Join::of_whole(JoinKind::Ranked, 3, PartErrors::Shown);
    let first = [&*candidates(3, "2 b 4 d"), &candidates(3, "9 x"), &candidates(3, "1 a 2 c 5 e")];
    let followup = |after_part, words: &[&str]| Followup { after_part, words: encoded(words) };
    let round = vec![followup(0, &["FETCH", "index", "b"]), followup(2, &["FETCH", "index", "a", "c"])];
    assert_eq!(join.add_all(&encoded(&first)), Joined::Round(round));
    assert_eq!(text(join.add_all(&encoded(&[&list("B"), &list("A C")]))), list("A B C"));
}

#[test]
fn a_ranked_join_never_hides_a_shard() {
    let ranked = |reply: &str| whole(JoinKind::Ranked, PartErrors::Shown, &[&candidates(0, "1 a"), reply]);
    assert_eq!(ranked(&candidates(0, "")), "*0\r\n");
    assert_eq!(ranked("-LOADING\r\n"), "-LOADING\r\n");
    assert_eq!(ranked(&candidates(0, "odd")), "-ERR Invalid argument\r\n");
}

/// Only the relay and the plans for a whole database carry a second round.
#[test]
fn only_rows_for_a_database_are_ranked() {
    use {JoinKind::Ranked, Targets::*};
    for command in &COMMANDS {
        let is_wrong =
            matches!(command.targets, Keys(Ranked) | Shards(Ranked) | Nodes(Ranked) | Pool(Ranked));
        assert!(!is_wrong, "{command:?}");
    }
}
