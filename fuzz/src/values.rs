//! Fuzz targets for values in RESTORE, and for commands on the restored values.

use shoal_exercise::Exercise;
use shoal_formats::crc64::crc64;
use shoal_formats::rdb::{VALKEY_VERSION_MIN, VERSION};
use shoal_protocol::modules::FAMILIES;
use shoal_protocol::{Command, OwnedRequest};
use shoal_state_machine::Rng;
use shoal_store::data_digest::keyspace_digest;
use shoal_store::testing::{Fixture, show_bytes};

/// A filter can grow to this size.
const VALUE_MAX_BYTES: u64 = 1 << 24;
const MODULE_COMMANDS: usize = 200;

/// Commands for each type. `k` is the key. All commands must end without damage, for every value.
const COMMANDS: &[(&str, &[&str])] = &[
    (
        "string",
        &[
            "GET k",
            "PFCOUNT k",
            "PFMERGE other k",
            "PFADD k a b c",
            "PFCOUNT k other",
            "PFDEBUG DECODE k",
            "PFDEBUG GETREG k",
            "BITCOUNT k",
            "BITPOS k 1",
            "APPEND k x",
        ],
    ),
    (
        "list",
        &[
            "LRANGE k 0 -1",
            "LINDEX k -1",
            "LPOS k a RANK -1 COUNT 0",
            "LPUSH k new",
            "RPUSH k -4095",
            "LINSERT k BEFORE a b",
            "LSET k 0 first",
            "LREM k -2 a",
            "LMOVE k k LEFT RIGHT",
            "LTRIM k 1 -2",
            "RPOP k 2",
        ],
    ),
    (
        "set",
        &[
            "SMEMBERS k",
            "SISMEMBER k 1",
            "SRANDMEMBER k -5",
            "SRANDMEMBER k 3",
            "SSCAN k 0 COUNT 100",
            "SUNIONSTORE other k k",
            "SADD k 1 70000 a",
            "SREM k 1 a",
            "SPTTL k MEMBERS 2 1 b",
            "SADDEX k KEEPTTL MEMBERS 2 1 new",
            "SEXPIRE k 100 LT MEMBERS 2 b new",
            "SMOVE k other new",
            "SPERSIST k MEMBERS 1 b",
            "SPOP k 2",
            "SINTERCARD 2 k other",
        ],
    ),
    (
        "hash",
        &[
            "HGETALL k",
            "HGET k a",
            "HSTRLEN k a",
            "HRANDFIELD k -5 WITHVALUES",
            "HSCAN k 0 COUNT 100",
            "HSET k a 1 new 2",
            "HINCRBY k a 5",
            "HEXPIRE k 100 FIELDS 2 a new",
            "HTTL k FIELDS 2 a b",
            "HPERSIST k FIELDS 1 new",
            "HPEXPIREAT k 1 LT FIELDS 1 a",
            "HDEL k a",
        ],
    ),
    (
        "zset",
        &[
            "ZRANGE k 0 -1 WITHSCORES",
            "ZRANK k a",
            "ZSCORE k a",
            "ZCOUNT k -inf +inf",
            "ZLEXCOUNT k - +",
            "ZRANGEBYSCORE k -inf 5 LIMIT 1 2",
            "ZRANDMEMBER k -5 WITHSCORES",
            "ZSCAN k 0 COUNT 100",
            "ZUNIONSTORE other 2 k k",
            "ZADD k 1.5 a 2 new",
            "ZINCRBY k 3 a",
            "ZREM k a",
            "ZREMRANGEBYRANK k 0 0",
            "ZPOPMIN k 2",
        ],
    ),
    (
        "array",
        &[
            "ARSCAN k 18446744073709551614 0",
            "ARGETRANGE k 0 20",
            "ARLASTITEMS k 9",
            "ARINFO k FULL",
            "AROP k 0 9999 SUM",
            "AROP k 0 9999 XOR",
            "ARGREP k - + RE a.*1",
            "ARINSERT k a 1.5",
            "ARSET k 4095 a b",
            "ARDEL k 0",
            "ARRING k 3 a",
            "ARDELRANGE k 1 5000",
        ],
    ),
    (
        "bitmap",
        &[
            "BITCOUNT k",
            "BITCOUNT k 5 70000 BIT",
            "BITPOS k 0",
            "BITPOS k 1 -1",
            "BITRANGEINTARRAY k 0 -1 LIMIT 50",
            "BITRANGEINTARRAY k 65500 -1 BIT ZEROS LIMIT 50",
            "SETBIT k 65536 1",
            "SETBIT k 5 0",
            "BITFIELD k INCRBY u9 65530 3",
            "BITOP XOR other k k",
            "BITOP ONE other k other k",
        ],
    ),
    (
        "stream",
        &[
            "XRANGE k - +",
            "XREVRANGE k + - COUNT 3",
            "XLEN k",
            "XINFO STREAM k",
            "XINFO STREAM k FULL COUNT 0",
            "XINFO GROUPS k",
            "XINFO CONSUMERS k g",
            "XPENDING k g",
            "XPENDING k g - + 10",
            "XREADGROUP GROUP g c COUNT 2 STREAMS k >",
            "XREADGROUP GROUP g c COUNT 2 STREAMS k 0",
            "XREADGROUP GROUP g c COUNT 2 CLAIM 0 STREAMS k >",
            "XNACK k g SILENT IDS 2 1-1 2-1 FORCE",
            "XAUTOCLAIM k g other 0 0",
            "XADD k IDMP p m * f v",
            "XADD k IDMPAUTO p * f v",
            "XIDMPRECORD k q m 1-1",
            "XADD k * f v g w",
            "XADD k MAXLEN 2 * f v",
            "XDEL k 1-1 2-1",
            "XTRIM k MINID ~ 5",
            "XGROUP CREATE k second 0",
            "XGROUP DELCONSUMER k g c",
            "XSETID k 99999999999999-1",
        ],
    ),
];

/// Uses `data` as a regular expression of ARGREP, and as an element.
pub fn array_search(data: &[u8]) {
    let mut fixture = Fixture::default();
    fixture.run_words(&[&b"ARSET"[..], b"k", b"0", data, b"a text 12"]);
    let found = fixture.run_words(&[&b"ARGREP"[..], b"k", b"0", b"0", b"EXACT", data]);
    assert_eq!(show_bytes(&found), "[:0]");
    fixture.run_words(&[&b"ARGREP"[..], b"k", b"-", b"+", b"RE", data]);
    fixture.run("AROP k 0 1 SUM");
    travel(&mut fixture);
}

/// The number of layouts that [`packed`] creates. They are the layouts of small collections, list nodes and stream nodes.
const LAYOUTS: u8 = 13;

/// The first byte selects a layout. The rest is a listpack, an intset or an older format. Its length field is corrected, so
/// that more of the changed inputs pass the first checks.
pub fn packed(data: &[u8]) {
    let Some((&first, rest)) = data.split_first() else { return };
    let mut bytes = rest.to_vec();
    let layout = first % LAYOUTS;
    let has_length = !matches!(layout, 0 | 1);
    let total = bytes.len() as u32;
    if let Some(length) = bytes.first_chunk_mut::<4>().filter(|_| has_length) {
        *length = total.to_le_bytes();
    }
    let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
    bytes.truncate(usize::from(length));
    let string = [&[0x80, 0, 0][..], &length.to_be_bytes(), &bytes].concat();
    let body = match layout {
        0 => [&[11][..], &string].concat(),
        1 => [&[9][..], &string].concat(),
        2 => [&[10][..], &string].concat(),
        3 => [&[12][..], &string].concat(),
        4 => [&[13][..], &string].concat(),
        5 => [&[16][..], &string].concat(),
        6 => [&[17][..], &string].concat(),
        7 => [&[20][..], &string].concat(),
        8 => [&[18, 2, 2][..], &string, &[1, 1, b'x']].concat(),
        9 => stream(&string, &bytes),
        10 => [&[25][..], &[0; 8], &string].concat(),
        12 => [&[34][..], &[0; 8], &string].concat(),
        _ => [&[23][..], &string].concat(),
    };
    value(&body);
}

/// Returns a stream with one node, and with one group without pending entries. The stream has the same number of entries as
/// its node.
fn stream(string: &[u8], node: &[u8]) -> Vec<u8> {
    const ID: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1];
    // The first element of the node. It is a small integer if the node is valid.
    let length = node.get(6).copied().unwrap_or(0) & 0x3f;
    let id = [0x3f, 0];
    [
        &[19, 1, 16][..],
        &ID,
        string,
        &[length],
        &id,
        &[1, 1],
        &id,
        &[length],
        &[1, 1, b'g'],
        &[0, 0, 1, 0],
        &[1, 1, b'c'],
        &[0; 8],
        &[0],
    ]
    .concat()
}

/// Restores `data`, which is a type byte and a value as in a snapshot file. RESTORE must refuse it without any change, or
/// every command must work on the value.
pub fn value(data: &[u8]) {
    let mut fixture = Fixture::with_families(shoal_commands::FAMILIES);
    fixture.options.value_max_bytes = VALUE_MAX_BYTES;
    fixture.options.rdb_version = VERSION;
    fixture.run("SET witness 1");
    let before = keyspace_digest(&fixture.keyspace);
    let mut payload = data.to_vec();
    payload.extend(VERSION.to_le_bytes());
    payload.extend(crc64(&payload).to_le_bytes());
    let reply = show_bytes(&fixture.run_words(&[&b"RESTORE"[..], b"k", b"0", &payload]));
    if reply != "+OK" {
        // The name of a type that Shoal lacks can follow.
        assert_eq!(reply.split(':').next(), Some("-ERR Bad data format"));
        assert_eq!(keyspace_digest(&fixture.keyspace), before, "nothing has changed");
        assert!(fixture.effects.dirty == 0 && fixture.effects.changed_keys.is_empty());
        return;
    }
    // The protection belongs to the key, so DUMP leaves it out, although the digest has it.
    fixture.run("BLESS CLEAR k NO-EVICT");
    travel(&mut fixture);
    let kind = fixture.run("TYPE k");
    fixture.run("OBJECT ENCODING k");
    let commands = COMMANDS.iter().filter(|(name, _)| kind == format!("+{name}"));
    for command in commands.flat_map(|(_, commands)| *commands) {
        fixture.run(command);
    }
    use_module(&mut fixture, kind.trim_start_matches('+'));
    travel(&mut fixture);
    fixture.run("DEL k");
}

/// Runs the commands of a module on the value, if it has one of its types.
fn use_module(fixture: &mut Fixture, kind: &str) {
    let Some(family) = FAMILIES.iter().find(|family| family.types.iter().any(|row| row.name == kind)) else {
        return;
    };
    let (mut exercise, mut rng) = (Exercise::of(family.name), Rng::new(1));
    for _ in 0..MODULE_COMMANDS {
        let mut words = exercise.draw("", &mut |end| rng.below(end));
        if Command::of_words(&words).is_some_and(|command| command.family.is_some() && command.first_key == 1)
        {
            words[1] = b"k".to_vec();
            fixture.run_unchecked(&OwnedRequest::new(words));
        }
    }
}

/// A dumped value must be the same after RESTORE. This also applies to the format for Redis 7.0.
fn travel(fixture: &mut Fixture) {
    for version in [VERSION, VALKEY_VERSION_MIN, 10] {
        fixture.options.rdb_version = version;
        let dumped = fixture.run_words(&["DUMP", "k"]);
        let mut decoder = shoal_protocol::value::Decoder::new();
        decoder.feed(&dumped);
        let Ok(Some(value)) = decoder.next_value() else { panic!("DUMP replies") };
        let Some(payload) = value.as_bytes() else { return };
        let reply = fixture.run_words(&[&b"RESTORE"[..], b"back", b"0", payload, b"REPLACE"]);
        assert_eq!(show_bytes(&reply), "+OK");
        let digest = |fixture: &Fixture, key: &[u8]| {
            let database = fixture.keyspace.database(0);
            shoal_store::data_digest::value_digest(database, database.find(key))
        };
        // Redis 7.0 does not support fields that expire.
        let loses_expiries = version == 10 && fixture.keyspace.database(0).timed_collections_len() > 0;
        assert!(
            loses_expiries || digest(fixture, b"k") == digest(fixture, b"back"),
            "what travels stays the same"
        );
        fixture.run("DEL back");
    }
    fixture.options.rdb_version = VERSION;
}
