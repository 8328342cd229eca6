//! Compares all results with those of the real programs.

use super::*;
use serde_json::Value;

const BRACES: HashTag = HashTag { open: b'{', close: b'}' };

struct Vectors {
    all: Value,
    keys: Vec<Vec<u8>>,
}

impl Vectors {
    fn read() -> Self {
        let all: Value = serde_json::from_str(include_str!("vectors.json")).unwrap();
        let keys = all["keys_hex"].as_array().unwrap().iter().map(|key| from_hex(key.as_str().unwrap()));
        Self { keys: keys.collect(), all }
    }

    /// Compares a result for each key with the recorded digits, without a hash tag and with one.
    fn compare(&self, recorded: &Value, what: &str, server_of: impl Fn(&[u8]) -> usize) {
        for (digits, hash_tag) in recorded.as_array().unwrap().iter().zip([None, Some(BRACES)]) {
            let found: String =
                self.keys.iter().map(|key| server_of(hash_part(key, hash_tag)).to_string()).collect();
            assert_eq!(found, digits.as_str().unwrap(), "{what}, {hash_tag:?}");
        }
    }
}

fn from_hex(text: &str) -> Vec<u8> {
    let digit = |index: usize| u8::from_str_radix(&text[index..index + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(digit).collect()
}

/// A line under `servers:`, as `host:port:weight name`. Without a name, the server is called `host:port`.
fn server(line: &Value) -> Server<'_> {
    let (address, name) = line.as_str().unwrap().split_once(' ').unwrap_or((line.as_str().unwrap(), ""));
    let (address, weight) = address.rsplit_once(':').unwrap();
    Server { name: if name.is_empty() { address } else { name }, weight: weight.parse().unwrap() }
}

#[test]
fn hashes_of_twemproxy() {
    let vectors = Vectors::read();
    let hashes = vectors.all["twemproxy"]["hash"].as_object().unwrap();
    assert_eq!(hashes.len(), 12);
    for (name, recorded) in hashes {
        let hash = KeyHash::from_name(name).unwrap();
        assert_eq!(hash.name(), name);
        let keys = vectors.keys.iter().zip(recorded.as_array().unwrap());
        // The real program does not hash an empty key.
        for (key, recorded) in keys.filter(|(key, _)| !key.is_empty()) {
            assert_eq!(u64::from(hash.hash(key)), recorded.as_u64().unwrap(), "{name} of {key:?}");
        }
    }
}

#[test]
fn servers_of_twemproxy() {
    let vectors = Vectors::read();
    let recorded = &vectors.all["twemproxy"];
    for (list, lines) in recorded["servers"].as_object().unwrap() {
        let servers: Vec<Server<'_>> = lines.as_array().unwrap().iter().map(server).collect();
        let points = match Ring::new(Distribution::Ketama, &servers, |_| true) {
            Ring::Points(points) => points,
            other => panic!("{other:?}"),
        };
        for (index, count) in recorded["points"][list].as_array().unwrap().iter().enumerate() {
            let found = points.iter().filter(|&&(_, server)| server as usize == index).count();
            assert_eq!(found as u64, count.as_u64().unwrap(), "points of {list}, {index}");
        }
        for (name, by_hash) in recorded["placement"][list].as_object().unwrap() {
            let ring = Ring::new(Distribution::from_name(name).unwrap(), &servers, |_| true);
            for (hash_name, digits) in by_hash.as_object().unwrap() {
                let hash = KeyHash::from_name(hash_name).unwrap();
                vectors.compare(digits, &format!("{list}, {name}, {hash_name}"), |key| {
                    ring.server(hash.hash(key), || 0).unwrap()
                });
            }
        }
    }
}

/// With some numbers of equal servers, rounding costs each of them one digest.
#[test]
fn points_of_many_servers() {
    let vectors = Vectors::read();
    let names: Vec<String> = (26001..=26025).map(|port| format!("127.0.0.1:{port}")).collect();
    for (count, points) in [(24, 160), (25, 156), (47, 156), (55, 156), (61, 156), (100, 156), (101, 160)] {
        let names: Vec<String> = (0..count).map(|number| format!("server{number}")).collect();
        let servers: Vec<_> = names.iter().map(|name| Server { name, weight: 1 }).collect();
        let ring = Ring::new(Distribution::Ketama, &servers, |_| true);
        assert!(matches!(ring, Ring::Points(all) if all.len() == count * points), "{count} servers");
    }
    let servers: Vec<_> = names.iter().map(|name| Server { name, weight: 1 }).collect();
    let ring = Ring::new(Distribution::Ketama, &servers, |_| true);
    for (key, recorded) in vectors.keys.iter().zip(vectors.all["twemproxy"]["many"].as_array().unwrap()) {
        let found = ring.server(KeyHash::Fnv1aWide.hash(key), || 0).unwrap();
        assert_eq!(found as u64, recorded.as_u64().unwrap(), "{key:?}");
    }
}

#[test]
fn groups_of_predixy() {
    let vectors = Vectors::read();
    for (name, by_count) in vectors.all["predixy"]["placement"].as_object().unwrap() {
        let hash = if name == "crc16" { GroupHash::Crc16 } else { GroupHash::Atol };
        for (count, digits) in by_count.as_object().unwrap() {
            let groups: u64 = count.parse().unwrap();
            vectors.compare(digits, &format!("{name}, {count} groups"), |key| {
                (hash.hash(key) % groups) as usize
            });
        }
    }
    for (key, slot) in vectors.keys.iter().zip(vectors.all["predixy"]["slot"].as_array().unwrap()) {
        assert_eq!(u64::from(shoal_protocol::slot::key_slot(key)), slot.as_u64().unwrap(), "{key:?}");
    }
}

#[test]
fn servers_that_are_down_get_no_keys() {
    let servers =
        [Server { name: "a", weight: 1 }, Server { name: "b", weight: 3 }, Server { name: "c", weight: 1 }];
    for distribution in [Distribution::Ketama, Distribution::Modula, Distribution::Random] {
        let ring = Ring::new(distribution, &servers, |server| server != 1);
        let mut counts = [0; 3];
        for number in 0..1000u32 {
            let hash = KeyHash::Murmur.hash(&number.to_le_bytes());
            counts[ring.server(hash, || number.into()).unwrap()] += 1;
        }
        assert_eq!(counts[1], 0);
        assert!(counts[0] > 300 && counts[2] > 300, "{distribution:?}: {counts:?}");
        assert_eq!(Ring::new(distribution, &servers, |_| false).server(7, || 7), None);
    }
}
