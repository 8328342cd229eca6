//! Tests of sets and hashes. Random commands must give the same replies and the same data as in Redis. Files and payloads
//! must be readable on the other side.

use crate::pair::{Pair, unordered, unordered_pairs};
use crate::server::Server;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use shoal_store::data_digest::keyspace_digest;
use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader, Snapshot, SnapshotOptions};
use shoal_store::testing::{Fixture, show};

const COMMANDS: usize = 15_000;
const DIGEST_EVERY: usize = 250;
/// The limit is low, so random commands often cross it.
const LIMIT: usize = 6;

/// A pair with low limits, so the collections change their encoding early. Sets have no listpacks in Redis 7.0.
fn pair() -> Pair {
    let mut pair = Pair::new();
    let limits = &mut pair.fixture.options.limits;
    limits.set_max_listpack_entries = 0;
    limits.set_max_intset_entries = LIMIT;
    limits.hash_max_listpack_entries = LIMIT;
    limits.hash_max_listpack_value_bytes = LIMIT;
    for directive in ["set-max-intset-entries", "hash-max-listpack-entries", "hash-max-listpack-value"] {
        pair.server.call(&["CONFIG", "SET", directive, &LIMIT.to_string()]);
    }
    pair
}

fn fill(word: &str, rng: &mut Rng) -> String {
    const MEMBERS: &[&str] =
        &["1", "2", "3", "4", "5", "-70000", "5000000000", "x", "y", "", "007", "a longer member"];
    const FIELDS: &[&str] = &["a", "b", "c", "d", "e", "f", "g", "h", "12", "a longer field"];
    const VALUES: &[&str] =
        &["1", "-7", "9223372036854775807", "3.25", "1e3", "abc", "", "value", "a longer value", " 1", "inf"];
    const COUNTS: &[&str] = &["0", "1", "5", "-3", "100", "x", "", "-9223372036854775808"];
    const OPTIONS: &[&str] = &["COUNT", "MATCH", "TYPE", "LIMIT", "WITHVALUES", "1", "*", "a*", "[1-3]", "0"];
    let choices = match word {
        "GROUP" => &["s", "t", "u", "v", "s", "t", "u", "v", "none", "h", "string"][..],
        "HASH" => &["h", "i", "j", "h", "i", "j", "none", "s", "string"],
        "KEY" => &["s", "t", "u", "v", "h", "i", "j"],
        "MEMBER" => MEMBERS,
        "FIELD" => FIELDS,
        "VALUE" => VALUES,
        "NUMBER" => &["1", "-1", "2.5", "9223372036854775807", "1e400", "nan", "inf", "x", "1e2"],
        "PAGE" => COUNTS,
        "OPTION" => OPTIONS,
        literal => return literal.to_owned(),
    };
    (*rng.choose(choices).unwrap()).to_owned()
}

/// The form of a command, and the function that formats the comparable part of its reply.
type Form = (&'static str, fn(&Value) -> String);

fn run(forms: &[Form], seed: u64) {
    let mut pair = pair();
    let mut rng = Rng::new(seed);
    pair.check(&["SET", "string", "value"]);
    for round in 1..=COMMANDS {
        let (form, comparable) = rng.choose(forms).unwrap();
        let words: Vec<String> = form.split(' ').map(|word| fill(word, &mut rng)).collect();
        pair.check_as(&words, *comparable);
        if round % DIGEST_EVERY == 0 {
            pair.check_digests();
        }
    }
}

fn length_only(reply: &Value) -> String {
    match reply {
        Value::Array(elements) => format!("{} elements", elements.len()),
        Value::Bulk(_) => "a string".to_owned(),
        other => show(other),
    }
}

#[test]
#[ignore = "needs Redis"]
fn sets() {
    run(
        &[
            ("SADD GROUP MEMBER", show),
            ("SADD GROUP MEMBER MEMBER MEMBER", show),
            ("SADD GROUP MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER", show),
            ("SREM GROUP MEMBER MEMBER", show),
            ("SREM GROUP MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER MEMBER", show),
            ("SISMEMBER GROUP MEMBER", show),
            ("SMISMEMBER GROUP MEMBER MEMBER", show),
            ("SCARD GROUP", show),
            ("SMEMBERS GROUP", unordered),
            ("SMOVE GROUP GROUP MEMBER", show),
            ("SINTER GROUP GROUP", unordered),
            ("SINTER GROUP GROUP GROUP", unordered),
            ("SINTERSTORE GROUP GROUP GROUP", show),
            ("SINTERCARD 2 GROUP GROUP", show),
            ("SINTERCARD PAGE GROUP GROUP OPTION PAGE", show),
            ("SINTERCARD 2 GROUP GROUP LIMIT PAGE", show),
            ("SUNION GROUP GROUP GROUP", unordered),
            ("SUNIONSTORE GROUP GROUP GROUP", show),
            ("SDIFF GROUP GROUP", unordered),
            ("SDIFF GROUP GROUP GROUP GROUP", unordered),
            ("SDIFFSTORE GROUP GROUP GROUP", show),
            ("SPOP GROUP 100", unordered),
            ("SPOP never PAGE", show),
            ("SPOP never", show),
            ("SRANDMEMBER GROUP", length_only),
            ("SRANDMEMBER GROUP PAGE", length_only),
            ("SSCAN GROUP 0 COUNT 1000", unordered),
            ("SSCAN GROUP 0 OPTION PAGE COUNT 1000", unordered),
            ("SSCAN GROUP PAGE OPTION", length_only),
            ("OBJECT ENCODING GROUP", show),
            ("COPY KEY KEY", show),
            ("RENAME KEY KEY", show),
            ("DEL KEY", show),
            ("SET KEY VALUE", show),
            ("TYPE KEY", show),
        ],
        21,
    );
}

#[test]
#[ignore = "needs Redis"]
fn hashes() {
    run(
        &[
            ("HSET HASH FIELD VALUE", show),
            ("HSET HASH FIELD VALUE FIELD VALUE", show),
            ("HSET HASH FIELD VALUE FIELD", show),
            ("HMSET HASH FIELD VALUE FIELD VALUE", show),
            ("HMSET HASH FIELD VALUE FIELD", show),
            ("HSETNX HASH FIELD VALUE", show),
            ("HGET HASH FIELD", show),
            ("HMGET HASH FIELD FIELD FIELD", show),
            ("HGETALL HASH", unordered_pairs),
            ("HKEYS HASH", unordered),
            ("HVALS HASH", unordered),
            ("HLEN HASH", show),
            ("HEXISTS HASH FIELD", show),
            ("HSTRLEN HASH FIELD", show),
            ("HDEL HASH FIELD FIELD", show),
            ("HDEL HASH FIELD FIELD FIELD FIELD FIELD FIELD FIELD FIELD FIELD", show),
            ("HINCRBY HASH FIELD NUMBER", show),
            ("HINCRBY HASH FIELD 3", show),
            ("HINCRBYFLOAT HASH FIELD NUMBER", show),
            ("HINCRBYFLOAT HASH FIELD 0.1", show),
            ("HRANDFIELD HASH", length_only),
            ("HRANDFIELD HASH PAGE", length_only),
            ("HRANDFIELD HASH PAGE WITHVALUES", length_only),
            ("HRANDFIELD HASH PAGE OPTION", length_only),
            ("HSCAN HASH 0 COUNT 1000", unordered),
            ("HSCAN HASH 0 OPTION PAGE COUNT 1000", unordered),
            ("HSCAN HASH PAGE OPTION", length_only),
            ("OBJECT ENCODING HASH", show),
            ("COPY KEY KEY", show),
            ("RENAME KEY KEY", show),
            ("DEL KEY", show),
            ("SET KEY VALUE", show),
        ],
        22,
    );
}

/// Sets and hashes of every encoding.
fn fill_with_all_encodings(run: &mut dyn FnMut(&[String])) {
    let mut words = |line: String| run(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
    for count in [1, 5, 40, 600, 3000] {
        let each = |form: fn(usize) -> String| (0..count).map(form).collect::<Vec<_>>().join(" ");
        words(format!("SADD integers:{count} {}", each(|number| (number * 1000).to_string())));
        words(format!("SADD wide:{count} {}", each(|number| (number as u64 * 10_000_000_000).to_string())));
        words(format!("SADD words:{count} {}", each(|number| format!("word{number}"))));
        words(format!("SADD mixed:{count} text {}", each(|number| (number * 100_000).to_string())));
        words(format!("HSET hash:{count} {}", each(|number| format!("field{number} value{number}"))));
        words(format!("HSET numbers:{count} {}", each(|number| format!("{number} -{number}"))));
    }
    words(format!("SADD long {} {}", "x".repeat(300), "y".repeat(70_000)));
    words(format!("HSET long:hash {} {} f {}", "x".repeat(300), "y".repeat(70_000), "z".repeat(254)));
}

fn loaded(bytes: &[u8], fixture: &Fixture) -> Fixture {
    let mut loaded = Fixture::default();
    let build = BuildOptions::new(&fixture.options, loaded.keyspace.hasher());
    let mut loader = Loader::new(LoadOptions::new(fixture.now(), build));
    assert_eq!(loader.feed(&mut loaded.keyspace, bytes), Ok(true));
    loaded
}

#[test]
#[ignore = "needs Redis"]
fn files_travel_both_ways() {
    let mut fixture = Fixture::default();
    fill_with_all_encodings(&mut |words| drop(fixture.run_words(words)));
    for (rdb_version, compress) in [(10, true), (10, false), (11, true)] {
        let mut options = SnapshotOptions::new(fixture.now(), fixture.options);
        options.store.rdb_version = rdb_version;
        options.store.compress = compress;
        let bytes = Snapshot::new(&fixture.keyspace, &options).to_vec();
        let mut back = loaded(&bytes, &fixture);
        let digest = keyspace_digest(&fixture.keyspace).to_string();
        assert_eq!(keyspace_digest(&back.keyspace).to_string(), digest);
        for (key, encoding) in [
            ("integers:600", "hashtable"),
            ("integers:40", "intset"),
            ("words:40", "listpack"),
            ("words:600", "hashtable"),
            ("hash:40", "listpack"),
            ("hash:600", "hashtable"),
            ("long:hash", "hashtable"),
        ] {
            back.check(&format!("OBJECT ENCODING {key}"), &format!("\"{encoding}\""));
        }
        if rdb_version == 10 {
            let mut server = Server::start(&["--dbfilename", "ours.rdb"], |directory| {
                std::fs::write(directory.join("ours.rdb"), &bytes).unwrap();
            });
            assert_eq!(server.text(&["DEBUG", "DIGEST"]), digest);
        }
    }
    let mut server = Server::start(&["--dbfilename", "theirs.rdb"], |_| {});
    fill_with_all_encodings(&mut |words| drop(server.call(words)));
    assert_eq!(show(&server.call(&["SAVE"])), "+OK");
    let bytes = std::fs::read(server.directory().join("theirs.rdb")).unwrap();
    let theirs = loaded(&bytes, &fixture);
    assert_eq!(keyspace_digest(&theirs.keyspace), keyspace_digest(&fixture.keyspace));
}

#[test]
#[ignore = "needs Redis"]
fn payloads_travel_both_ways() {
    let mut pair = Pair::new();
    pair.fixture.options.rdb_version = 10;
    let mut keys = Vec::new();
    fill_with_all_encodings(&mut |words| {
        keys.push(words[1].clone());
        pair.check(words);
    });
    for key in keys {
        let theirs = pair.server.call(&["DUMP", &key]);
        let restore = [&b"RESTORE"[..], b"back", b"0", theirs.as_bytes().unwrap(), b"REPLACE"];
        pair.check(&restore);
        let ours = pair.fixture.run(&format!("DUMP {key}"));
        let ours = shoal_protocol::quoting::split_arguments(ours.as_bytes()).unwrap();
        let restore = [&b"RESTORE"[..], b"again", b"0", &ours[0], b"REPLACE"];
        pair.check(&restore);
        pair.check_digests();
        // Listpacks and intsets must have the same bytes. Small sets of strings are not listpacks in 7.0.
        if !key.starts_with("words")
            && !key.starts_with("mixed")
            && !key.ends_with("00")
            && !key.starts_with("long")
        {
            assert_eq!(theirs.as_bytes(), Some(&ours[0][..]), "{key}");
        }
    }
}
