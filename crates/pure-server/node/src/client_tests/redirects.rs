//! CLIENT CAPA and the error REDIRECT.

use crate::testing::Fixture;
use shoal_protocol::OwnedRequest;

const REDIRECT: &str = "-REDIRECT 127.0.0.1:1";

#[test]
fn a_replica_redirects_the_clients_that_can_follow() {
    let mut fixture = Fixture::new();
    let other = fixture.connect();
    let blocked = fixture.connect();
    fixture.run_as(blocked, "CLIENT CAPA redirect");
    fixture.send_as(blocked, &["BLPOP", "list", "0"]);
    fixture.check_all(&[
        ("CLIENT CAPA unknown REDIRECT", "+OK"),
        ("SET k v", "+OK"),
        ("REPLICAOF 127.0.0.1 1", "+OK"),
    ]);
    assert_eq!(fixture.received(blocked), [REDIRECT]);
    assert!(fixture.is_connected(blocked));
    fixture.send_pipeline(&[OwnedRequest::new(["GET", "k"])], true);
    assert_eq!(fixture.received(fixture.first()), [REDIRECT]);
    fixture.check_all(&[
        ("PING", "+PONG"),
        ("MULTI", "+OK"),
        ("SET k w", REDIRECT),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("READONLY", "+OK"),
        ("GET k", "\"v\""),
        ("SET k w", REDIRECT),
        ("CLIENT LIST CAPA x", "-ERR Unknown capa found in the provided filter: x"),
    ]);
    assert_eq!(fixture.text("CLIENT LIST CAPA r").matches(" capa=r ").count(), 2);
    fixture.check_as(other, "GET k", "\"v\"");
    fixture.check_start_as(other, "SET k w", "-READONLY");
    fixture.check("CLIENT KILL NOT-CAPA r", ":1");
}

#[test]
fn a_transaction_from_before_the_change_of_role_is_redirected() {
    let mut fixture = Fixture::new();
    let other = fixture.connect();
    fixture.check_all(&[("CLIENT CAPA redirect", "+OK"), ("MULTI", "+OK"), ("GET k", "+QUEUED")]);
    fixture.run_as(other, "REPLICAOF 127.0.0.1 1");
    fixture.check_all(&[("EXEC", REDIRECT), ("EXEC", "-ERR EXEC without MULTI")]);
}
