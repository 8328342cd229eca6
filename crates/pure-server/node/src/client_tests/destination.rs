//! A destination of `shoal copy`.

use crate::testing::Fixture;

const CLOSE: &str = r#"DESTINATION SET "shoal-copy-1 following 1 5 0-16383\nold:1\n""#;

#[test]
fn only_the_copy_changes_a_closed_destination() {
    let mut fixture = Fixture::new();
    let client = fixture.connect();
    fixture.check_start(CLOSE, "-TAKEN");
    fixture.check_all(&[("DESTINATION CLAIM 7", "+OK"), (CLOSE, "+OK"), ("SET a 1 PXAT 5", "+OK")]);
    fixture.advance_ms(1000);
    fixture.check_as(client, "GET a", "nil");
    for line in
        ["SET b 1", "FLUSHALL", "EVAL \"return redis.call('del','a')\" 0", "EVAL \"#!lua\\nreturn 1\" 0"]
    {
        assert!(fixture.run_as(client, line).starts_with("-CLOSED"), "{line}");
    }
    fixture.check_all(&[("INCR a", ":2"), ("PERSIST a", ":1")]);
    fixture.check_as(client, "CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru", "+OK");
    fixture.check_start("SET c 1", "-OOM");
    fixture.check_as(client, "CONFIG SET maxmemory 0", "+OK");
    fixture.check_as(client, "GET a", "\"2\"");
    assert!(fixture.text("INFO replication").contains("copy_state:following\r\ncopy_peer:old:1\r\n"));

    fixture.check(r#"DESTINATION SET "shoal-copy-1 open 2 5 \n\n""#, "+OK");
    fixture.check_start("SET a 3", "-TAKEN");
    fixture.check_as(client, "INCR a", ":3");
    assert!(!fixture.text("INFO replication").contains("copy_"));
}

#[test]
fn an_incomplete_destination_is_shown_while_the_copy_reports_it() {
    let mut fixture = Fixture::new();
    fixture.check(r#"DESTINATION INCOMPLETE "old:1\r\nrole:x""#, "+OK");
    fixture.advance_ms(14_000);
    let info = fixture.text("INFO replication");
    assert!(info.contains("copy_incomplete_destination:old:1") && !info.contains("\nrole:x"), "{info}");
    fixture.advance_ms(1000);
    assert!(!fixture.text("INFO replication").contains("copy_"));
}

#[test]
fn a_rollback_is_possible_only_while_the_reverse_copy_reports() {
    let mut fixture = Fixture::new();
    fixture.check("DESTINATION CLAIM 7", "+OK");
    fixture.check(r#"DESTINATION SET "shoal-copy-1 open 2 5 \nold:1\n""#, "+OK");
    fixture.check("DESTINATION FOLLOWED old:1 250", "+OK");
    fixture.advance_ms(14_000);
    let info = fixture.text("INFO replication");
    assert!(info.contains("copy_rollback:possible") && info.contains("copy_rollback_lag_ms:14250"), "{info}");
    fixture.advance_ms(1000);
    assert!(
        fixture.text("INFO replication").contains("copy_rollback:unreported\r\ncopy_rollback_peer:old:1")
    );
    fixture.check_start("DESTINATION FOLLOWED old:1 -1", "-ERR syntax");
}

#[test]
fn a_second_process_waits_until_the_first_is_silent() {
    let mut fixture = Fixture::new();
    let second = fixture.connect();
    fixture.check_all(&[("DESTINATION CLAIM 7", "+OK"), (CLOSE, "+OK")]);
    assert!(fixture.run_as(second, "DESTINATION CLAIM 8").starts_with("-TAKEN"));
    fixture.advance_ms(10_000);
    fixture.check_as(second, "DESTINATION CLAIM 8", "+OK");
    fixture.check_start("SET a 1", "-TAKEN");
    fixture.check_start("DESTINATION CLAIM 7", "-TAKEN");
    fixture.check_all(&[("DESTINATION CLAIM 7 FORCE", "+OK"), ("SET a 1", "+OK")]);
}
