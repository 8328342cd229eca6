//! `import-mode` and CLIENT IMPORT-SOURCE.

use crate::testing::Fixture;

#[test]
fn only_the_source_ends_keys_during_an_import() {
    let mut fixture = Fixture::new();
    let other = fixture.connect();
    fixture.check_all(&[
        ("CLIENT IMPORT-SOURCE ON", "-ERR Server is not in import mode"),
        ("CONFIG SET import-mode yes", "+OK"),
        ("CLIENT IMPORT-SOURCE ON", "+OK"),
        ("SET a 1 PX 5", "+OK"),
        ("SET b 1 PXAT 5", "+OK"),
    ]);
    fixture.advance_ms(1000);
    fixture.check_as(other, "MGET a b", "[nil, nil]");
    fixture.check_all(&[
        ("INCR a", ":2"),
        ("EVAL \"return redis.call('get','b')\" 0", "\"1\""),
        ("PERSIST a", ":1"),
    ]);
    assert!(fixture.text("CLIENT INFO").contains(" flags=I "));
    fixture.check("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru", "+OK");
    fixture.check_start("SET c 1", "-OOM");
    fixture.check_all(&[
        ("DBSIZE", ":2"),
        ("CONFIG SET maxmemory 0 import-mode no", "+OK"),
        ("MGET a b", "[\"2\", nil]"),
    ]);
}
