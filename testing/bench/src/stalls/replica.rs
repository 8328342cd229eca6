//! Writes to a hash of 100 MB while a slow replica synchronises. The replica is a connection that reads 15 MB/s.

use super::{ROUNDS, SHORT_WAIT_MS, beside};
use crate::loader::{connect, generator};
use crate::persistence::{probe, wait_for_info};
use crate::report::Row;
use crate::server::{Core, Server};
use shoal_client::Client;
use shoal_harness::{LATER, Outcome, process};
use std::sync::atomic::Ordering;
use std::time::Duration;

const FIELDS: u64 = 100_000;
const VALUE_BYTES: u64 = 1000;
const BYTES_PER_SECOND: f64 = 15e6;
/// The writes begin after this part of the snapshot.
const FIRST_BYTES: usize = 1 << 20;
const WRITES: u64 = 200;

pub fn compare(binary: &str) -> Outcome<Row> {
    let servers = Server::start_newest(binary, Core::Any, &[])?;
    let mut samples = <[Vec<f64>; 3]>::default();
    for (server, samples) in servers.iter().zip(&mut samples) {
        let mut fill = generator(binary, server, FIELDS, VALUE_BYTES);
        fill.args(["--sequential", "-c", "1", "-P", "32", "-n", &FIELDS.to_string()]);
        server.named(process::output(fill.args(["HSET", "hash", "field:__rand_int__", "__data__"])))?;
        *samples = server.named((0..ROUNDS).map(|_| longest_ms(server)).collect())?;
    }
    let [ours, theirs @ ..] = samples.map(crate::median);
    let name = "the longest HSET on 100 MB while a slow replica synchronises".to_owned();
    Ok(Row::shown(name, "ms", ours, theirs).at_most_times_or(1.0, SHORT_WAIT_MS))
}

fn longest_ms(server: &Server) -> Outcome<f64> {
    let (mut writer, mut replica) = (connect(server.port)?, connect(server.port)?);
    replica.set_reply_timeout(Some(LATER)).map_err(|error| error.to_string())?;
    replica.run(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    replica.send(&["PSYNC", "?", "-1"])?;
    let mut bytes = 0;
    while bytes < FIRST_BYTES {
        bytes += read_slowly(&mut replica)?;
    }
    let write = || {
        (0..WRITES).try_fold(Duration::ZERO, |longest, number| {
            let field = format!("field:{:012}", number * (FIELDS / WRITES));
            Ok(longest.max(probe(&mut writer, &["HSET", "hash", &field, "value"])?))
        })
    };
    let (longest, ()) = beside(write, move |has_ended| {
        while !has_ended.load(Ordering::Relaxed) {
            read_slowly(&mut replica)?;
        }
        Ok(())
    })?;
    wait_for_info(&mut writer, "rdb_bgsave_in_progress", "0")?;
    Ok(longest.as_secs_f64() * 1e3)
}

/// Returns the number of bytes. A server that has sent its whole snapshot still sends a PING every ten seconds.
fn read_slowly(replica: &mut Client) -> Outcome<usize> {
    let count = replica.receive_raw(&mut vec![0; 64 << 10]).map_err(|error| error.to_string())?;
    if count == 0 {
        return Err("the server has closed the connection of the replica".to_owned());
    }
    std::thread::sleep(Duration::from_secs_f64(count as f64 / BYTES_PER_SECOND));
    Ok(count)
}
