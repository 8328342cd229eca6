//! Requests that servers refuse or lose.

use crate::Event;
use crate::fixture::Fixture;

const MOVED: &str = "-MOVED 12706 :3\r\n";

#[test]
fn replies_keep_the_order_through_redirections() {
    let mut fixture = Fixture::new();
    fixture.ask("GET k1");
    fixture.ask("GET k2");
    fixture.upstream.enqueue(&mut fixture.core, fixture.client, b"+own\r\n");
    fixture.answer(1, "+second\r\n");
    fixture.answer(2, "-ASK 12706 :3\r\n");
    assert_eq!([0, 3].map(|port| fixture.output(port)), ["", "ASKING GET k1"]);
    assert!(
        fixture.upstream.state_mut().must_wait(fixture.client, false)
            && fixture.events == [Event::ViewInDoubt]
    );
    fixture.answer(3, "+OK\r\n+fir");
    fixture.answer(3, "st\r\n");
    assert_eq!(fixture.output(0), "+first +second +own");
    assert!(!fixture.upstream.state_mut().must_wait(fixture.client, false));
}

#[test]
fn only_requests_without_an_effect_wait_for_the_next_view() {
    let mut fixture = Fixture::new();
    fixture.ask("INCR k1");
    fixture.ask("GET k1");
    fixture.hang_up(2);
    assert_eq!(fixture.output(0), "-ERR host:2: has closed the connection before its reply");
    fixture.view(3);
    assert_eq!(fixture.output(3), "GET k1");
    fixture.wait_ms(400);
    assert_eq!(fixture.output(0), "-ERR host:3: has not replied in time");
}

#[test]
fn a_write_is_not_sent_again_after_a_later_one_to_its_key() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET k1 b");
    fixture.answer(2, MOVED);
    // The slot is back.
    fixture.answer(2, "+OK\r\n");
    fixture.wait_ms(100);
    assert!(!fixture.links.contains_key(&3), "the first write would replace the second one");
    let output = fixture.output(0);
    assert!(output.starts_with("-TRYAGAIN ") && output.ends_with(" +OK"), "{output}");
}

#[test]
fn a_write_is_not_sent_again_after_a_later_one_that_may_have_run() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET k1 b");
    fixture.answer(2, "-CLUSTERDOWN The cluster is down\r\n");
    fixture.hang_up(2);
    fixture.view(3);
    assert!(!fixture.links.contains_key(&3));
    assert!(fixture.output(0).starts_with("-CLUSTERDOWN The cluster is down -ERR host:2"));
}

#[test]
fn a_read_that_has_overtaken_a_write_is_repeated() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 new");
    fixture.ask("GET k1");
    fixture.answer(2, &format!("{MOVED}+old\r\n"));
    fixture.wait_ms(10);
    assert_eq!(fixture.output(3), "SET k1 new GET k1");
    fixture.answer(3, "+OK\r\n+new\r\n");
    assert_eq!(fixture.output(0), "+OK +new");
}

#[test]
fn a_key_that_has_moved_is_not_overtaken_by_its_neighbours() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET {k1}x b");
    fixture.answer(2, "-ASK 12706 :3\r\n+OK\r\n");
    assert_eq!(fixture.output(3), "ASKING SET k1 a");
}

#[test]
fn writes_that_are_sent_to_different_servers_follow_each_other() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET k1 b");
    fixture.answer(2, &format!("{MOVED}-MOVED 12706 :4\r\n"));
    assert!(fixture.output(3) == "SET k1 a" && !fixture.links.contains_key(&4));
    fixture.answer(3, "+OK\r\n");
    assert_eq!(fixture.output(4), "SET k1 b");
}
