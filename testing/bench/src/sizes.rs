//! Memory for strings of 8 bytes to 64 KiB, and the number of keys in a small cache.
//!
//! The values are just below and just above each size class of jemalloc, which all servers use. The figure is the growth of
//! resident memory after the first keys, divided by the number of further ones.

use super::elements::wait_until_settled;
use super::loader::{connect, fill};
use super::report::{self, KEYS_HELD, Row};
use super::server::{Core, KINDS, Server};
use super::{Size, of_newest};
use shoal_harness::Outcome;

const CLASS_MAX_BYTES: u64 = 64 << 10;
/// A value below a class leaves this room for the header of a string.
const HEADER_BYTES: u64 = 6;
/// The estimated memory of a key without its value.
const KEY_BYTES: u64 = 100;
/// The servers of this many sizes run at the same time, so that they wait together until their memory has settled.
const SIZES_AT_ONCE: usize = 8;
/// One in this many keys is loaded before the measurement, together with code and buffers.
const WARM_DIVISOR: u64 = 20;

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::new();
    for lengths in lengths(size.class_step).chunks(SIZES_AT_ONCE) {
        let keys = |bytes: u64| (size.class_mib << 20) / (bytes + KEY_BYTES);
        let (mut servers, mut before) = (Vec::new(), Vec::new());
        for &bytes in lengths {
            for server in Server::start_newest(binary, Core::Server, &[])? {
                fill(binary, &server, keys(bytes) / WARM_DIVISOR, bytes)?;
                before.push((server.resident_bytes(), count_keys(&server)?));
                fill(binary, &server, keys(bytes), bytes)?;
                servers.push(server);
            }
        }
        wait_until_settled(&servers)?;
        for (index, bytes) in lengths.iter().enumerate() {
            let per_key = |offset: usize| {
                let at = index * KINDS.len() + offset;
                let (server, (resident, warm)) = (&servers[at], before[at]);
                Outcome::Ok(
                    server.resident_bytes().saturating_sub(resident) as f64 / (count_keys(server)? - warm),
                )
            };
            let name = format!("resident, 16-byte key + {bytes}-byte string");
            rows.push(Row::shown(name, "bytes/key", per_key(0)?, [per_key(1)?, per_key(2)?]));
        }
    }
    rows.extend(report::summary("resident memory of all sizes", &rows));
    rows.push(small_cache(binary)?);
    Ok(rows)
}

/// The lengths of the values around every `step`th size class.
fn lengths(step: usize) -> Vec<u64> {
    // There are four classes per doubling, at least 8 bytes apart.
    let classes = std::iter::successors(Some(8_u64), |class| Some(class + ((1 << class.ilog2()) / 4).max(8)));
    let classes = classes.take_while(|&class| class <= CLASS_MAX_BYTES).step_by(step);
    classes.flat_map(|class| [(class - HEADER_BYTES).max(8), class + 1]).collect()
}

fn count_keys(server: &Server) -> Outcome<f64> {
    let keys = connect(server.port)?.run(&["DBSIZE"])?.as_integer();
    Ok(keys.ok_or("DBSIZE has returned no number")? as f64)
}

fn small_cache(binary: &str) -> Outcome<Row> {
    let settings = [("maxmemory", "16mb"), ("maxmemory-policy", "allkeys-lru")];
    let [ours, theirs @ ..] = of_newest(binary, &settings, |server| {
        fill(binary, server, 100_000, 500)?;
        count_keys(server)
    })?;
    Ok(Row::ahead("keys with 500-byte values in 16 MB".to_owned(), KEYS_HELD, ours, theirs))
}

#[cfg(test)]
mod tests {
    #[test]
    fn lengths_surround_the_size_classes() {
        let lengths = super::lengths(1);
        assert_eq!(lengths[..6], [8, 9, 10, 17, 18, 25]);
        assert_eq!(lengths[14..20], [58, 65, 74, 81, 90, 97]);
        assert_eq!(lengths[lengths.len() - 4..], [57_338, 57_345, 65_530, 65_537]);
    }
}
