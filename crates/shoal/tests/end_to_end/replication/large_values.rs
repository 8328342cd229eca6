//! Large values, which go from the socket to the key, the append-only file and the replicas without a copy.

use super::{follow, setup, wait_until_equal};
use crate::support::Kind;
use shoal_protocol::value::encode_request;

#[test]
fn a_pipeline_of_large_values_reaches_files_and_a_chain_of_replicas() {
    let mut servers = [(); 3].map(|()| setup(Kind::Shoal).conf("appendonly yes").start());
    for pair in servers.windows(2) {
        follow(&pair[1], &pair[0]);
        wait_until_equal(&pair[0], &pair[1]);
    }
    // The lengths are around those of a large argument, of the buffer of a read, and of a step of growth.
    let lengths = [10, 32_767, 32_768, 33_000, 64_500, 65_536, 66_000, 100_000, 1 << 20, 3_000_000];
    let value_of = |length: usize| String::from_iter(format!("{length},").chars().cycle().take(length));
    let mut requests = Vec::new();
    for length in lengths {
        let value = value_of(length);
        encode_request(&["SET", &format!("kept:{length}"), &value, "EX", "9000"], &mut requests);
        encode_request(&["MSET", "changed", &value, "other", &value], &mut requests);
        encode_request(&["SETRANGE", "changed", "3", "new"], &mut requests);
        encode_request(&["RPUSH", "list", &value, "short", &value], &mut requests);
    }
    let mut client = servers[0].connect();
    client.send_raw(&requests);
    for _ in 0..4 * lengths.len() {
        let reply = client.read();
        assert!(!reply.is_error(), "{reply:?}");
    }
    for pair in servers.windows(2) {
        wait_until_equal(&pair[0], &pair[1]);
        assert_eq!(pair[0].info("stats", "sync_full").as_deref(), Some("1"));
    }
    for length in lengths {
        assert!(servers[2].call(&["GET", &format!("kept:{length}")]) == value_of(length), "{length}");
    }

    let digest = servers[0].call(&["DEBUG", "DIGEST"]);
    // Each server starts without the one that it has followed, so its data come from its own file.
    for server in servers.iter_mut().rev() {
        assert!(server.stop().success());
        server.start();
        assert_eq!(server.call(&["DEBUG", "DIGEST"]), digest);
    }
}
