//! The limit for the memory of clients.

use crate::ClientService as _;
use crate::testing::Fixture;
use shoal_protocol::OwnedRequest;
use shoal_server_core::Handle;
use std::sync::Arc;

/// Leaves an incomplete request in the input buffer of a client.
fn fill_input(fixture: &mut Fixture, client: Handle, bytes: usize) {
    fixture.node.input_arrived(fixture.host.clock, client, bytes, bytes, 0);
}

#[test]
fn the_largest_clients_are_evicted_first() {
    let mut fixture = Fixture::new();
    fixture.configure(&["maxmemory-clients", "1000000"]);
    let clients: Vec<_> = (0..5).map(|_| fixture.connect()).collect();
    for (client, bytes) in clients.iter().zip([100_000, 500_000, 200_000, 400_000, 300_000]) {
        fill_input(&mut fixture, *client, bytes);
    }
    fixture.settle();
    let connected: Vec<_> = clients.iter().map(|client| fixture.is_connected(*client)).collect();
    assert_eq!(connected, [true, false, true, false, true]);
    assert_eq!(fixture.node.base.core().stats.evicted_clients, 2);
    assert!(fixture.host.has_logged("Evicting client: id="));
    assert!(fixture.text("INFO stats").contains("evicted_clients:2\r\n"));
}

#[test]
fn a_client_whose_command_is_too_large_does_not_run_it() {
    let mut fixture = Fixture::new();
    fixture.configure(&["maxmemory-clients", "1000000"]);
    let other = fixture.connect();
    let value = "x".repeat(300_000);
    fixture.check_as(other, "MULTI", "+OK");
    for _ in 0..3 {
        fixture.check_as(other, &format!("SET k {value}"), "+QUEUED");
    }
    fixture.run_as(other, &format!("SET k {value}"));
    assert!(!fixture.is_connected(other));
    assert!(fixture.is_connected(fixture.first()));
}

#[test]
fn a_queued_large_argument_counts_once() {
    let mut fixture = Fixture::new();
    fixture.configure(&["maxmemory-clients", "1000000"]);
    let client = fixture.first();
    fixture.check("MULTI", "+OK");
    let value = Arc::new(vec![b'x'; 600_000]);
    let mut request = OwnedRequest::new(["SET", "k"]);
    request.push_shared(&value);
    fill_input(&mut fixture, client, value.len());
    fixture.send_pipeline(&[request], true);
    assert!(fixture.is_connected(client));
    assert_eq!(fixture.received(client), ["+QUEUED"]);
}

#[test]
fn watches_and_subscriptions_count() {
    for command in ["WATCH", "SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"] {
        let mut fixture = Fixture::new();
        fixture.configure(&["maxmemory-clients", "200000"]);
        let client = fixture.connect();
        let mut count = 0;
        while fixture.is_connected(client) {
            assert!(count < 2000, "{command}");
            fixture.run_as(client, &format!("{command} name:{count}"));
            count += 1;
        }
        assert!(count > 1000, "{command}: {count}");
    }
}

#[test]
fn protected_clients_are_not_evicted() {
    let mut fixture = Fixture::new();
    let kept = fixture.connect();
    let other = fixture.connect();
    fixture.check_as(kept, "CLIENT NO-EVICT ON", "+OK");
    fixture.check("CLIENT NO-EVICT ON", "+OK");
    fill_input(&mut fixture, kept, 500_000);
    fill_input(&mut fixture, other, 500_000);
    fixture.settle();
    assert!(fixture.is_connected(other), "no limit is set");
    fixture.check("CONFIG SET maxmemory-clients 10%", "+OK");
    assert!(fixture.is_connected(other), "ten percent of no limit");
    fixture.check("CONFIG SET maxmemory 4000000", "+OK");
    assert!(fixture.is_connected(kept) && !fixture.is_connected(other));
    assert!(fixture.host.has_logged("Over client maxmemory after evicting all evictable clients"));
    fixture.check_as(kept, "CLIENT NO-EVICT OFF", "+OK");
    fill_input(&mut fixture, kept, 500_000);
    fixture.settle();
    assert!(!fixture.is_connected(kept));
}

#[test]
fn sent_output_does_not_count() {
    let mut fixture = Fixture::new();
    fixture.configure(&["maxmemory-clients", "1000000"]);
    let client = fixture.connect();
    let text = "x".repeat(300_000);
    for _ in 0..20 {
        fixture.run_as(client, &format!("ECHO {text}"));
    }
    assert!(fixture.is_connected(client));
}
