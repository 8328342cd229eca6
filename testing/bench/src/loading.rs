//! The start from a snapshot, and the full synchronisation of a replica, with the keys of `persistence`.
//!
//! Times are as a client sees them. Loading ends with the first reply after the start. All servers can use all cores.

use super::loader::connect;
use super::persistence::{describe, fill, seconds, wait_for_info};
use super::report::Row;
use super::server::{Core, Server};
use super::{Size, median};
use shoal_harness::Outcome;

/// The number of measurements of each kind. The servers alternate.
const ROUNDS: usize = 3;
/// The name, the unit, and the limit relative to the best peer.
const FIGURES: [(&str, &str, f64); 4] = [
    ("loading a snapshot", "s", 0.45),
    ("full synchronisation", "s", 0.45),
    ("memory at the peak of loading", "MB", 1.0),
    ("memory after loading", "MB", 1.0),
];

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut servers = Server::start_newest(binary, Core::Any, &[])?;
    fill(&servers, size.persisted)?;
    for server in &servers {
        connect(server.port)?.run(&["SAVE"])?;
    }
    let mut samples = <[Vec<[f64; 4]>; 3]>::default();
    for _ in 0..ROUNDS {
        for (server, rounds) in servers.iter_mut().zip(&mut samples) {
            let load_s = server.restart()?.as_secs_f64();
            let [peak_mb, loaded_mb] =
                [server.peak_bytes(), server.resident_bytes()].map(|bytes| bytes as f64 / 1e6);
            rounds.push([load_s, full_sync_s(server, binary)?, peak_mb, loaded_mb]);
        }
    }
    let rows = FIGURES.into_iter().enumerate().map(|(index, (name, unit, ratio))| {
        let [ours, theirs @ ..] =
            samples.each_ref().map(|rounds| median(rounds.iter().map(|round| round[index]).collect()));
        Row::against(format!("{name}, {}", describe(size)), unit, ours, theirs, ratio)
    });
    Ok(rows.collect())
}

/// The time that a new replica of the same kind needs for a full synchronisation.
fn full_sync_s(primary: &Server, binary: &str) -> Outcome<f64> {
    let replica = Server::start_on(primary.kind, binary, Core::Any)?;
    let mut client = connect(replica.port)?;
    seconds(|| {
        client.run(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
        wait_for_info(&mut client, "master_link_status", "up")
    })
}
