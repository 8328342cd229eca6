//! Links between nodes are not subject to the limits of clients.

use crate::testing::Fixture;

const FULL: &str = "-ERR max number of clients reached";

fn full_server() -> Fixture {
    Fixture::with_configuration(&[("maxclients", "1"), ("maxclients-admin-reserve", "0")])
}

#[test]
fn a_full_server_accepts_links_after_their_login() {
    let mut fixture = full_server();
    fixture.check("CONFIG SET requirepass word timeout 1", "+OK");
    fixture.check("ACL SETUSER app on >word +@all -@dangerous", "+OK");
    let mut links = Vec::new();
    for line in ["REPLCONF listening-port 1", "CLIENT SETNAME sentinel-1-cmd", "CLIENT SETNAME shoal-node"] {
        let [link, anonymous, program] = [(); 3].map(|()| fixture.connect());
        fixture.check_as(anonymous, line, FULL);
        fixture.check_as(program, "AUTH app word", "+OK");
        fixture.check_as(program, line, FULL);
        assert!(!fixture.is_connected(anonymous) && !fixture.is_connected(program));
        fixture.check_start_as(link, "PING", "-NOAUTH");
        fixture.check_as(link, "AUTH word", "+OK");
        fixture.check_as(link, line, "+OK");
        links.push(link);
    }
    assert_eq!(fixture.node.base.core().stats.rejected_connections, 6);
    fixture.advance_ms(3000);
    links.into_iter().for_each(|link| fixture.check_as(link, "PING", "+PONG"));
    // The idle client has left, and the links do not take its place.
    let next = fixture.connect();
    fixture.check_as(next, "AUTH word", "+OK");
    fixture.check_as(next, "SET k 1", "+OK");
}

#[test]
fn silent_clients_do_not_keep_links_out() {
    let mut fixture = full_server();
    for _ in 0..600 {
        fixture.connect();
        fixture.settle();
    }
    assert!(fixture.node.base.core().clients.count() < 300);
    let link = fixture.connect();
    fixture.check_as(link, "PING", FULL);
    fixture.check_as(link, "REPLCONF listening-port 1", "+OK");
    fixture.advance_ms(2100);
    assert_eq!(fixture.node.base.core().clients.count(), 2);
}

#[test]
fn the_buffers_of_links_disconnect_no_one() {
    let limits = [
        ["client-output-buffer-limit", "normal 100kb 0 0"],
        ["client-query-buffer-limit", "1mb"],
        ["maxmemory-clients", "200kb"],
    ];
    for limit in limits {
        let mut fixture = Fixture::new();
        fixture.configure(&limit);
        let link = fixture.connect();
        fixture.check_as(link, "CLIENT SETNAME shoal-node", "+OK");
        fixture.check_as(link, "MULTI", "+OK");
        let line = format!("ECHO {}", "x".repeat(50_000));
        (0..30).for_each(|_| fixture.check_as(link, &line, "+QUEUED"));
        assert!(fixture.run_as(link, "EXEC").len() > 1_500_000, "{limit:?}");
        fixture.check("PING", "+PONG");
    }
}

#[test]
fn protected_mode_lets_only_the_secret_in() {
    let mut fixture = Fixture::with_configuration(&[("cluster-secret", "a-secret-of-20-bytes")]);
    for line in ["GET k", "PING", "AUTH default x", "REPLCONF listening-port 1", "CLIENT SETNAME shoal-node"]
    {
        let client = fixture.connect_from("10.0.0.1:9", false).unwrap();
        fixture.check_start_as(client, line, "-DENIED");
        assert!(!fixture.is_connected(client));
    }
    let [node, silent] = [(); 2].map(|()| fixture.connect_from("10.0.0.1:9", false).unwrap());
    fixture.node.base.core_mut().admit_node(node, 1);
    fixture.advance_ms(2100);
    assert!(!fixture.is_connected(silent));
    fixture.check("ACL SETUSER default reset", "+OK");
    fixture.check_as(node, "EVAL \"return redis.call('INCR', 'k')\" 0", ":1");
}
