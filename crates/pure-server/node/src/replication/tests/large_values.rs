//! Large values, which the stream shares with their keys.

use super::net::Net;
use shoal_protocol::request::LARGE_ARGUMENT_BYTES;
use shoal_protocol::{OwnedRequest, SharedBytes};
use shoal_state_machine::Rng;
use std::sync::Arc;

const DIRECTIVES: [(&str, &str); 2] = [("repl-diskless-sync-delay", "0"), ("repl-backlog-size", "64mb")];

/// Sends a command whose last words have blocks of their own, as the reader of a connection makes them.
fn send(net: &mut Net, words: &str, values: &[SharedBytes]) {
    let mut request = OwnedRequest::new(words.split(' '));
    values.iter().for_each(|value| request.push_shared(value));
    let primary = net.node(0);
    primary.execute(primary.first(), request);
    primary.settle();
    let replies = primary.received(primary.first());
    assert!(matches!(&replies[..], [reply] if !reply.starts_with('-')), "{words}: {replies:?}");
}

fn random_value(rng: &mut Rng) -> SharedBytes {
    let length = LARGE_ARGUMENT_BYTES + [0, 1, rng.index(120_000)][rng.index(3)];
    Arc::new(rng.hex_id().iter().copied().cycle().take(length).collect())
}

fn stream_from(net: &mut Net, index: usize, offset: u64) -> Vec<u8> {
    let slices = net.node(index).node.base.stream().bytes().slices(offset, usize::MAX);
    Vec::from_iter(slices.iter().map(|slice| &slice[..])).concat()
}

fn memory(net: &mut Net, index: usize, field: &str) -> usize {
    let text = net.node(index).text("INFO memory");
    shoal_protocol::info::info_field(&text, field).and_then(|figure| figure.parse().ok()).unwrap()
}

#[test]
fn a_chain_of_replicas_has_the_exact_stream_however_it_arrives() {
    for (seed, largest_piece) in [(1, 900), (2, 30_000), (3, 200_000), (4, 1_000_000)] {
        let mut rng = Rng::new(seed);
        let mut net = Net::new(3, &DIRECTIVES, seed);
        net.follow(1, 0);
        net.follow(2, 1);
        net.largest_piece = largest_piece;
        let start = net.node(0).node.base.stream().end();
        for _ in 0..25 {
            let values = [random_value(&mut rng), random_value(&mut rng)];
            match rng.index(6) {
                0 => send(&mut net, "RPUSH list", &values),
                1 => {
                    send(&mut net, "MULTI", &[]);
                    send(&mut net, "SET a", &values[..1]);
                    send(&mut net, "HSET hash", &values);
                    send(&mut net, "EXEC", &[]);
                }
                // The stream must keep the value as it was.
                2 => send(&mut net, "SETRANGE a 5 changed", &[]),
                3 => net.check_at_once(1, "CLIENT PAUSE 1000 WRITE", "+OK"),
                _ => send(&mut net, "SET a", &values[..1]),
            }
            (0..rng.index(8)).for_each(|_| net.carry_once());
            if rng.chance(1, 3) {
                net.check_at_once(1, "CLIENT UNPAUSE", "+OK");
            }
        }
        net.pass_s(2);
        let expected = stream_from(&mut net, 0, start);
        assert!(expected.len() > 10 * LARGE_ARGUMENT_BYTES, "seed {seed}");
        let digest = net.run(0, "DEBUG DIGEST");
        for replica in [1, 2] {
            assert!(stream_from(&mut net, replica, start) == expected, "seed {seed}, replica {replica}");
            net.check(replica, "DEBUG DIGEST", &digest);
            assert_eq!(net.statistic(replica - 1, "sync_full"), "1", "seed {seed}");
        }
    }
}

#[test]
fn a_shared_value_counts_as_data_while_its_key_has_it() {
    const LENGTH: usize = 1 << 20;
    let mut net = Net::new(2, &DIRECTIVES, 1);
    net.follow(1, 0);
    send(&mut net, "SET a", &[Arc::new(vec![b'v'; LENGTH])]);
    net.settle();
    for index in [0, 1] {
        assert!(memory(&mut net, index, "mem_replication_backlog") < LENGTH / 8, "node {index}");
    }
    net.check(0, "DEL a", ":1");
    net.pass_s(1);
    for index in [0, 1] {
        assert!(memory(&mut net, index, "mem_replication_backlog") > LENGTH, "node {index}");
    }
}

#[test]
fn a_small_memory_limit_and_compression_end_the_sharing() {
    for setting in ["maxmemory 32mb", "value-compression yes"] {
        let mut net = Net::new(2, &DIRECTIVES, 1);
        net.follow(1, 0);
        let lent_bytes = |net: &mut Net| net.node(0).node.base.stream().bytes().lent_bytes();
        let value = Arc::new(vec![b'v'; 1 << 20]);
        send(&mut net, "SET a", std::slice::from_ref(&value));
        assert_eq!(lent_bytes(&mut net), value.len());
        net.check(0, &format!("CONFIG SET {setting}"), "+OK");
        assert_eq!(lent_bytes(&mut net), 0, "{setting}");
        send(&mut net, "SET b", std::slice::from_ref(&value));
        assert_eq!(lent_bytes(&mut net), 0, "{setting}");
    }
}
