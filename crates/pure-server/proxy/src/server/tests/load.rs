//! Clients that cause load, and clients that only seem idle.

use super::*;

const MIB: usize = 1024 * 1024;

fn value(bytes: usize) -> String {
    format!("${bytes}\r\n{}\r\n", "v".repeat(bytes))
}

#[test]
fn only_a_client_that_reads_waits_for_its_output() {
    let (mut fixture, client) = Fixture::full_with("max_memory = '8M'").with_client();
    fixture.ask(client, "GET k1");
    fixture.answer(7001, &value(2 * MIB));
    assert_eq!(fixture.ask(client, "GET k1"), RequestStatus::Deferred);
    for _ in 0..5 {
        fixture.server.output_sent(client, 1);
        fixture.wait_ms(CHORES_MS);
        assert!(fixture.server.is_waiting(client));
    }
    fixture.wait_ms(CHORES_MS);
    assert!(!fixture.server.is_waiting(client), "it may be sending a pipeline");
    assert_eq!(fixture.ask(client, "GET k1"), RequestStatus::Done);
}

#[test]
fn large_replies_and_requests_delay_only_their_client() {
    let mut fixture = Fixture::full();
    let [reader, writer, other] = [(); 3].map(|()| fixture.connect());
    fixture.ask(reader, "GET k1");
    fixture.answer(7001, &value(MIB / 2));
    assert_eq!((0..100).position(|_| fixture.ask(reader, "GET k1") == RequestStatus::Deferred), Some(8));
    fixture.ask(writer, &format!("SET k1 {}", "v".repeat(16 * MIB)));
    assert_eq!(fixture.ask(writer, "GET k1"), RequestStatus::Deferred);
    assert_eq!(fixture.ask(other, "GET k1"), RequestStatus::Done);
}

#[test]
fn the_memory_limit_hits_the_largest_client() {
    let mut fixture = Fixture::full_with("max_memory = '4M'");
    let greedy = fixture.connect();
    let other = fixture.connect();
    fixture.server.set_memory(0);
    fixture.ask(greedy, "GET k1");
    fixture.answer(7001, &value(4 * MIB));
    fixture.server.set_memory(5 << 20);
    fixture.ask(other, "GET k1");
    fixture.answer(7001, "$-1\r\n");
    assert_eq!(
        (fixture.server.core.close_of(greedy), fixture.output(other).as_str()),
        (Close::Now, "$-1\r\n")
    );
    // If the memory stays too high, requests are refused, and a transaction does not run in part.
    fixture.server.disconnected(fixture.clock.now, &mut fixture.clock, greedy);
    fixture.ask(other, "MULTI");
    fixture.wait_ms(1000);
    fixture.ask(other, "SET k1 a");
    fixture.server.set_memory(0);
    fixture.ask(other, "EXEC");
    assert!(fixture.output(other).contains("memory limit\r\n-EXECABORT"));
}

#[test]
fn waiting_clients_are_not_idle() {
    let mut fixture = Fixture::full_with("client_timeout_seconds = 1");
    let clients = [(); 3].map(|()| fixture.connect());
    fixture.ask(clients[0], "SUBSCRIBE a");
    fixture.answer(*fixture.links.keys().next().unwrap(), &frame("subscribe a :1"));
    fixture.ask(clients[1], "BLPOP k1 0");
    (0..5).for_each(|_| fixture.wait_ms(1000));
    assert_eq!(
        clients.map(|client| fixture.server.core.close_of(client)),
        [Close::No, Close::No, Close::Now]
    );
    fixture.ask(clients[1], "PING");
    assert!(!fixture.server.has_deferred_request(clients[1]), "its end must end the waiting");
}

#[test]
fn reset_forgets_the_state_of_a_client() {
    let (mut fixture, client) = Fixture::full().with_client();
    fixture.ask(client, "SUBSCRIBE a");
    fixture.answer(*fixture.links.keys().next().unwrap(), &frame("subscribe a :1"));
    fixture.ask(client, "EXEC");
    assert!(fixture.output(client).contains("-EXECABORT"), "as from a server");
    fixture.ask_all(client, "RESET,SELECT 3,HELLO 3,MULTI,RESET,GET k1");
    assert_eq!(fixture.output(client).matches("+RESET").count(), 2);
    assert_eq!(fixture.received(7001), ["GET k1"]);
    assert_eq!(fixture.server.core.close_of(client), Close::No);
}
