//! A command whose result depends on the program that has written it.

use super::net::answer_attempt;
use crate::NodeLink;
use crate::testing::Fixture;
use shoal_change_log::encoded;
use shoal_formats::aof::BlockHead;
use shoal_server_core::ClientService;

const ID: &str = "0123456789012345678901234567890123456789";
const REFUSAL_OF_REDIS: &str = "-ERR Unrecognized REPLCONF option: version";
/// The lengths of the array after [`commands`], in Redis and in Shoal 0.3.0.
const OF_REDIS: &str = ":1";
const OF_SHOAL: &str = ":2";

fn commands() -> Vec<u8> {
    let set = encoded(&["JSON.SET", "k", "$", r#"[{"a":1},{"a":2},{}]"#]);
    [set, encoded(&["JSON.DEL", "k", "$[?(@.a!=1)]"])].concat()
}

/// An empty snapshot without a checksum.
fn snapshot(version: &str) -> Vec<u8> {
    [b"REDIS0011\xfa\x09redis-ver\x05", version.as_bytes(), b"\xff", &[0; 8]].concat()
}

/// A replica that has applied [`commands`]. `version_reply` answers `REPLCONF version`.
fn replica(version_reply: &str) -> Fixture {
    let directives = [("replicaof", "127.0.0.1 7000"), ("repl-diskless-load", "swapdb")];
    let mut fixture = Fixture::with_configuration(&directives);
    fixture.advance_ms(2000);
    let handle = answer_attempt(&mut fixture);
    let snapshot = snapshot("8.8.0");
    let greeting =
        format!("+PONG\r\n+OK\r\n+OK\r\n{version_reply}\r\n+FULLRESYNC {ID} 0\r\n${}\r\n", snapshot.len());
    for bytes in [greeting.into_bytes(), snapshot, commands()] {
        let Fixture { node, host, .. } = &mut fixture;
        node.link_input(host.clock, host, NodeLink::Primary(0), handle, &bytes);
        fixture.settle();
    }
    fixture
}

fn loaded(base: Vec<u8>, increment: Vec<u8>, checksums: &str) -> Fixture {
    let manifest = b"file base seq 1 type b\nfile increment seq 1 type i\n".to_vec();
    let files = [("appendonly.aof.manifest", manifest), ("base", base), ("increment", increment)];
    started(files.map(|(name, bytes)| (name.to_owned(), bytes)), checksums)
}

fn started(files: impl IntoIterator<Item = (String, Vec<u8>)>, checksums: &str) -> Fixture {
    let mut fixture = Fixture::with_configuration(&[("appendonly", "yes"), ("aof-checksums", checksums)]);
    let Fixture { node, host, .. } = &mut fixture;
    host.aof.files.extend(files);
    assert!(node.begin_startup_aof(host.clock, host).unwrap());
    while !node.load_startup_aof(host.clock, host, &mut [0; 61]).unwrap() {}
    node.finish_startup_load(host.clock, host).unwrap();
    node.open_aof(host.clock, host).unwrap();
    fixture
}

/// The commands as Shoal writes them into a file.
fn block(commands: Vec<u8>) -> Vec<u8> {
    [BlockHead::of(&[&commands], 0).to_line().to_vec(), commands].concat()
}

#[test]
fn a_replica_gets_the_result_of_its_primary() {
    replica(REFUSAL_OF_REDIS).check("JSON.ARRLEN k", OF_REDIS);
    replica("+OK").check("JSON.ARRLEN k", OF_SHOAL);
}

#[test]
fn a_replica_does_not_pass_on_a_command_that_only_redis_reads_in_its_way() {
    for (version_reply, continued) in [(REFUSAL_OF_REDIS, 0), ("+OK", 1)] {
        let mut fixture = replica(version_reply);
        let other = fixture.connect();
        fixture.check_as(other, "REPLCONF capa eof capa psync2 capa shoal-json", "+OK");
        fixture.send_as(other, &["PSYNC", ID, "1"]);
        assert!(
            fixture.text("INFO stats").contains(&format!("sync_partial_ok:{continued}")),
            "{version_reply}"
        );
    }
}

#[test]
fn a_file_gives_the_result_of_its_author() {
    let continuation = || block(encoded(&["SET", "a", "1"]));
    for (index, (base, increment, checksums, expected)) in [
        (snapshot("8.8.0"), commands(), "yes", OF_REDIS),
        (commands(), Vec::new(), "yes", OF_REDIS),
        (snapshot("8.8.0"), block(commands()), "yes", OF_SHOAL),
        (snapshot("8.8.0"), [commands(), continuation()].concat(), "yes", OF_SHOAL),
        (commands(), continuation(), "yes", OF_SHOAL),
        (snapshot("8.8.0"), commands(), "no", OF_SHOAL),
        (snapshot("7.2.4"), commands(), "yes", OF_SHOAL),
        (encoded(&["SET", "a", "1"]), commands(), "yes", OF_SHOAL),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(loaded(base, increment, checksums).run("JSON.ARRLEN k"), expected, "case {index}");
    }
}

#[test]
fn the_snapshot_of_a_file_tells_which_release_has_rounded_its_floats() {
    let with_lineage =
        [b"REDIS0011\xfa\x09redis-ver\x057.2.4\xfa\x0dshoal-lineage\x00\xff".as_slice(), &[0; 8]].concat();
    for (base, expected) in [(snapshot("7.2.4"), "[0.1]"), (with_lineage, "[0.0999755859375]")] {
        let increment = block(encoded(&["JSON.SET", "k", "$", "[0.1]", "FPHA", "FP16"]));
        assert_eq!(loaded(base, increment, "yes").text("JSON.GET k"), expected);
    }
}

#[test]
fn the_result_of_redis_outlasts_the_first_writes_of_shoal() {
    let mut fixture = loaded(snapshot("8.8.0"), commands(), "yes");
    fixture.check("SET a 1", "+OK");
    fixture.settle();
    let mut restarted = started(fixture.host.aof.files.clone(), "yes");
    restarted.check_all(&[("JSON.ARRLEN k", OF_REDIS), ("EXISTS a", ":1")]);
}

#[test]
fn a_copy_gets_the_result_of_its_source() {
    for (last, expected) in [
        ("SOURCE REDIS", OF_REDIS),
        ("CLAIM 7", OF_REDIS),
        ("SOURCE SHOAL", OF_SHOAL),
        ("CLAIM 8 FORCE", OF_SHOAL),
    ] {
        let mut fixture = Fixture::new();
        fixture.check_start("DESTINATION SOURCE REDIS", "-TAKEN");
        fixture.check_all(&[
            ("DESTINATION CLAIM 7", "+OK"),
            (r#"DESTINATION SET "shoal-copy-1 following 1 5 0-16383\nold:1\n""#, "+OK"),
            ("DESTINATION SOURCE REDIS", "+OK"),
            (&format!("DESTINATION {last}"), "+OK"),
            ("JSON.SET k $ [[1],[2],[]]", "+OK"),
        ]);
        fixture.run("JSON.DEL k $[?(@[0]!=1)]");
        fixture.check("JSON.ARRLEN k", expected);
    }
}
