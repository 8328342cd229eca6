//! Keys that twemproxy has written are found again.

use crate::proxy::pool::{Program, Proxy};
use crate::support::{Connection, Server};
use shoal_state_machine::Rng;

const HASHES: [&str; 12] = [
    "one_at_a_time",
    "md5",
    "crc16",
    "crc32",
    "crc32a",
    "fnv1_64",
    "fnv1a_64",
    "fnv1_32",
    "fnv1a_32",
    "hsieh",
    "murmur",
    "jenkins",
];
/// The number of keys in each pool. Together they are 100,000.
const KEYS: usize = 100_000 / (2 * HASHES.len());
/// Requests that are sent before their replies are read.
const PIPELINE: usize = 500;

/// The lines of a pool for each hash and distribution. Every other pool has a hash tag, and the weights differ.
fn pools(ports: impl Iterator<Item = u16>, servers: &[Server]) -> String {
    let settings = HASHES.iter().flat_map(|hash| [(hash, "ketama"), (hash, "modula")]);
    let mut text = String::new();
    for (number, ((hash, distribution), port)) in settings.zip(ports).enumerate() {
        let tag = if number / 2 % 2 == 1 { "  hash_tag: \"{}\"\n" } else { "" };
        text.push_str(&format!(
            "pool{number}:\n  listen: 127.0.0.1:{port}\n  redis: true\n  hash: {hash}\n  distribution: {distribution}\n{tag}  servers:\n"
        ));
        for (index, server) in servers.iter().enumerate() {
            let weight = 1 + (number + index) % 4;
            text.push_str(&format!(
                "   - 127.0.0.1:{}:{weight} {}\n",
                server.port(),
                "name".repeat(index + 1)
            ));
        }
    }
    text
}

/// Keys with any bytes, some of them with a tag. No two pools have the same key.
fn keys(pool: usize, rng: &mut Rng) -> Vec<Vec<u8>> {
    let mut key = |number: usize| {
        let mut key: Vec<u8> = (0..rng.index(40)).map(|_| rng.next_u64() as u8).collect();
        if rng.chance(1, 3) {
            key.insert(rng.index(key.len() + 1), b'{');
            key.insert(rng.index(key.len() + 1), b'}');
        }
        key.extend_from_slice(format!("{number:x}/{pool}").as_bytes());
        key
    };
    (0..KEYS).map(&mut key).collect()
}

/// Sends a request for each key, and counts these replies.
fn count(port: u16, keys: &[Vec<u8>], request: impl Fn(&[u8]) -> Vec<u8>, wanted: &str) -> usize {
    let mut connection = Connection::open("127.0.0.1", port).unwrap();
    let mut found = 0;
    for batch in keys.chunks(PIPELINE) {
        let requests: Vec<u8> = batch.iter().flat_map(|key| request(key)).collect();
        connection.send_raw(&requests);
        found += batch.iter().filter(|_| connection.read().as_text().as_deref() == Some(wanted)).count();
    }
    found
}

fn encode(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    shoal_protocol::value::encode_request(words, &mut bytes);
    bytes
}

#[test]
#[ignore = "needs twemproxy"]
fn keys_are_where_twemproxy_has_put_them() {
    let servers: Vec<Server> = (0..3).map(|_| Server::redis("")).collect();
    let count_pools = 2 * HASHES.len();
    let start = |program| {
        Proxy::start(program, count_pools, |ports| pools(ports.iter().map(|port| port.number()), &servers))
    };
    let (real, ours) = (start(Program::Nutcracker), start(Program::Shoal));
    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut rng = Rng::new(seed);
    for (pool, (real, ours)) in real.ports().zip(ours.ports()).enumerate() {
        let keys = keys(pool, &mut rng);
        assert_eq!(count(real, &keys, |key| encode(&[b"SET", key, b"here"]), "OK"), KEYS);
        assert_eq!(count(ours, &keys, |key| encode(&[b"GET", key]), "here"), KEYS, "pool {pool}");
    }
}
