//! Independent servers that return after a failure, and those that are replicas.

use super::*;

const EMPTY: &str = "role:slave\r\nmaster_link_status:down\r\n";
const DETACHED: &str = "role:slave\r\nmaster_link_status:down\r\ndb0:keys=1\r\n";
const FILLED: &str = "role:slave\r\nmaster_link_status:up\r\ndb0:keys=1\r\n";
const EJECTING: &str = "auto_eject_hosts: true\n  server_failure_limit: 1\n  server_retry_timeout: 2000";

/// Whether the second server gets the next read of one of its keys.
fn second_gets_read(fixture: &mut Fixture, client: Handle) -> bool {
    fixture.ask(client, "GET hello");
    let upstream = &fixture.server.upstream;
    fixture.links.retain(|_, (link, _)| upstream.index_of(*link).is_some());
    let is_asked = |port: &u16| fixture.links.contains_key(port) && !fixture.received(*port).is_empty();
    let port = [7001, 7002].into_iter().find(is_asked).unwrap();
    fixture.answer(port, "+value\r\n");
    assert_eq!(fixture.output(client), "+value\r\n");
    port == 7002
}

#[test]
fn an_ejected_server_gets_keys_only_after_its_test() {
    for fixture in [Fixture::new(EJECTING), Fixture::full_with("eject = true\nfailure_limit = 1")] {
        let (mut fixture, client) = fixture.with_client();
        fixture.down.push(7002);
        fixture.ask(client, "GET hello");
        assert!(fixture.output(client).starts_with("-ERR "));
        fixture.wait_ms(2000);
        assert!(!second_gets_read(&mut fixture, client), "the server is dead");
        fixture.down.clear();
        for (reply, returns) in
            [("", false), ("-LOADING data\r\n", false), ("-BUSY script\r\n", false), ("+PONG\r\n", true)]
        {
            fixture.wait_ms(2000);
            assert_eq!(fixture.received(7002), ["PING"]);
            if !reply.is_empty() {
                fixture.answer(7002, reply);
            }
            fixture.wait_ms(1000);
            assert_eq!(second_gets_read(&mut fixture, client), returns, "{reply}");
        }
    }
}

#[test]
fn a_pool_that_moves_keys_avoids_a_replica_that_is_behind() {
    for info in [EMPTY, DETACHED] {
        for settings in [EJECTING, "distribution: random"] {
            let (mut fixture, client) =
                Fixture::new(&format!("{settings}\n  preconnect: true")).with_client();
            fixture.infos.insert(7002, info);
            fixture.turn();
            assert!((0..20).all(|_| !second_gets_read(&mut fixture, client)), "{settings}");
            fixture.wait_ms(200);
            assert_eq!(fixture.received(7002), ["INFO"]);
            fixture.answer(7002, &format!("${}\r\n{FILLED}\r\n", FILLED.len()));
            assert!((0..20).any(|_| second_gets_read(&mut fixture, client)), "{settings}");
        }
    }
}

#[test]
fn an_empty_replica_does_not_say_that_a_key_is_missing() {
    let (mut fixture, client) = Fixture::new("backlog: 1").with_client();
    fixture.infos.insert(7002, FILLED);
    assert!(second_gets_read(&mut fixture, client));
    fixture.infos.insert(7002, EMPTY);
    fixture.hang_up(7002);
    fixture.ask_all(client, "GET hello,SET hello a");
    fixture.answer(7002, "$-1\r\n-READONLY no\r\n");
    let output = fixture.output(client);
    assert!(output.starts_with("-LOADING ") && output.ends_with("\n-READONLY no\r\n"), "{output}");
}

#[test]
fn a_read_of_an_empty_replica_goes_to_another_server() {
    let (mut fixture, client) = Fixture::full_with("eject = true").with_client();
    fixture.infos.insert(7002, EMPTY);
    fixture.ask(client, "GET hello");
    fixture.answer(7002, "$-1\r\n");
    fixture.wait_ms(10);
    assert_eq!(
        (fixture.received(7001), fixture.output(client)),
        (vec!["GET hello".to_owned()], String::new())
    );
}

#[test]
fn a_server_that_hangs_up_at_info_is_used_without_it() {
    let (mut fixture, client) = Fixture::new("backlog: 1").with_client();
    fixture.infos.insert(7002, "");
    fixture.ask(client, "GET hello");
    assert_eq!(fixture.received(7002), ["INFO"]);
    fixture.hang_up(7002);
    fixture.output(client);
    fixture.ask(client, "GET hello");
    assert_eq!(fixture.received(7002), ["GET hello"]);
}
