//! Resident bytes per element of each data type.
//!
//! The figure is the growth of resident memory after the first 1000 elements, divided by the number of
//! further ones.

use super::loader::load;
use super::report::Row;
use super::server::Server;
use super::{Size, of_all_peers};
use shoal_client::wait_for;
use shoal_harness::{Kind, Outcome};
use std::time::{Duration, Instant};

/// Elements that are added, and left, before the measurement begins.
const WARM: u64 = 1000;

/// The memory has settled if it has not become smaller for this time. Allocators return unused pages in
/// steps.
const SETTLED_AFTER: Duration = Duration::from_millis(2500);
const SETTLING_LIMIT: Duration = Duration::from_secs(60);

/// A kind of element, with the request that adds one.
struct Case {
    name: &'static str,
    unit: &'static str,
    /// The limit in bytes. In addition, the figure must not exceed that of the best peer.
    limit: Option<f64>,
    /// The number of elements in a round is divided by this. Large elements need fewer.
    divisor: u64,
    request: fn(u64) -> Vec<String>,
}

const CASES: &[Case] = &[
    Case {
        name: "sorted-set member of 16 bytes",
        unit: "bytes/member",
        limit: Some(65.0),
        divisor: 1,
        request: |number| words(&["ZADD", "scores", &number.to_string(), &format!("member:{number:09}")]),
    },
    Case {
        name: "set member of 16 bytes",
        unit: "bytes/member",
        limit: Some(40.0),
        divisor: 1,
        request: |number| words(&["SADD", "members", &format!("member:{number:09}")]),
    },
    Case {
        name: "set member, an integer",
        unit: "bytes/member",
        limit: None,
        divisor: 1,
        request: |number| words(&["SADD", "numbers", &(number * 7919).to_string()]),
    },
    Case {
        name: "field of 15 and value of 12 bytes in one hash",
        unit: "bytes/field",
        limit: Some(65.0),
        divisor: 1,
        request: |number| {
            words(&[
                "HSET",
                "table",
                &format!("field:{number:09}"),
                &format!("value:{:06}", number % 1_000_000),
            ])
        },
    },
    Case {
        name: "hash of 10 fields (6 and 10 bytes), 16-byte key",
        unit: "bytes/hash",
        limit: Some(300.0),
        divisor: 5,
        request: |number| {
            let mut request = words(&["HSET", &format!("hash:{number:011}")]);
            for field in 0..10 {
                request.extend([format!("field{field}"), format!("value{:05}", (number + field) % 100_000)]);
            }
            request
        },
    },
    Case {
        name: "list element of 32 bytes",
        unit: "bytes/element",
        limit: Some(36.0),
        divisor: 1,
        request: |number| words(&["RPUSH", "elements", &format!("element:{number:024}")]),
    },
    Case {
        name: "stream entry, 5-byte field and 12-byte value",
        unit: "bytes/entry",
        limit: None,
        divisor: 1,
        request: |number| {
            words(&["XADD", "entries", "*", "field", &format!("value:{:06}", number % 1_000_000)])
        },
    },
];

/// Of the peers, only Redis 8.8 has arrays.
const ARRAY_CASES: &[Case] = &[
    array("array element, an integer", 1, |number| words(&["ARINSERT", "array", &number.to_string()])),
    array("array element, a fraction", 1, |number| words(&["ARINSERT", "array", &format!("{number}.37")])),
    array("array element of 32 bytes", 1, |number| {
        words(&["ARINSERT", "array", &format!("element:{number:024}")])
    }),
    array("array element at every 1000th index", 1, |number| {
        words(&["ARSET", "array", &(number * 1000).to_string(), "short"])
    }),
    array("element in rings of 10", 2, |number| {
        words(&["ARRING", &format!("ring:{:011}", number / 10), "10", "short"])
    }),
];

const fn array(name: &'static str, divisor: u64, request: fn(u64) -> Vec<String>) -> Case {
    Case { name, unit: "bytes/element", limit: None, divisor, request }
}

/// Measures all kinds of elements.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let row = |case: &Case| {
        let count = size.elements / case.divisor;
        let ours = bytes_per_element(Kind::Shoal, binary, case, count)?;
        let theirs = of_all_peers(|kind| bytes_per_element(kind, binary, case, count))?;
        let name = format!("resident, {}, {:.1} M", case.name, count as f64 / 1e6);
        Ok(Row::below_both(name, case.unit, ours, theirs, case.limit))
    };
    let array_row = |case: &Case| {
        let count = size.elements / case.divisor;
        let [ours, theirs] =
            [Kind::Shoal, Kind::Redis8].map(|kind| bytes_per_element(kind, binary, case, count));
        let name = format!("resident, {}, {:.1} M", case.name, count as f64 / 1e6);
        Ok(Row::against(name, case.unit, ours?, [None, None, Some(theirs?)], 1.0))
    };
    CASES.iter().map(row).chain(ARRAY_CASES.iter().map(array_row)).collect()
}

fn bytes_per_element(kind: Kind, binary: &str, case: &Case, count: u64) -> Outcome<f64> {
    let server = Server::start(kind, binary)?;
    let add = |numbers| {
        load(server.port, numbers, case.request).map_err(|error| format!("{}, {kind:?}: {error}", case.name))
    };
    // The first elements also load code, buffers and data of the allocator into memory. This memory must not
    // count.
    add(0..WARM)?;
    let before = server.resident_bytes();
    add(WARM..count)?;
    wait_until_settled(std::slice::from_ref(&server))?;
    Ok(server.resident_bytes().saturating_sub(before) as f64 / (count - WARM) as f64)
}

/// Waits until the allocators have returned unused pages to the system.
pub fn wait_until_settled<'a>(servers: impl IntoIterator<Item = &'a Server> + Clone) -> Outcome<()> {
    let (mut lowest, mut since) = (u64::MAX, Instant::now());
    wait_for("the memory has settled", SETTLING_LIMIT, || {
        let bytes = servers.clone().into_iter().map(Server::resident_bytes).sum();
        if bytes < lowest {
            (lowest, since) = (bytes, Instant::now());
        }
        since.elapsed() >= SETTLED_AFTER
    })?;
    Ok(())
}

/// A request as the loader takes it.
pub(super) fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|&word| word.to_owned()).collect()
}
