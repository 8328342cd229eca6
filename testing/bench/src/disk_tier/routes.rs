//! Takes the data through a snapshot, a restart, a full synchronisation, a slot move and random overwrites.
//!
//! The memory of a row is the highest resident memory of the process so far, plus the largest page cache of
//! its files on that route. Each server that has received the data must return all values.

use super::footprint::Footprint;
use super::load::{Call, Skew, Traffic, VALUE_BYTES};
use super::{Data, target_of};
use crate::Size;
use crate::loader::connect;
use crate::report::Row;
use crate::server::{Core, Server};
use shoal_client::wait_for;
use shoal_harness::{Kind, Outcome, Port};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(1800);
/// The most CPU time of a snapshot and of a restart, as a multiple of that with all data in memory.
const CPU_RATIO: f64 = 2.0;
const OVERWRITES_WRITTEN_MAX: f64 = 2.0;
const FILES_MAX: f64 = 1.5;
/// The overwrites of a million keys have this many steps, with a look at the files after each.
const OVERWRITE_STEPS: u64 = 20;

/// The figures of a snapshot and of the restart from it.
struct Reload {
    save_cpu_s: f64,
    save_bytes: u64,
    load_cpu_s: f64,
    load_bytes: u64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let data = Data::of(size);
    let plain = Reload::of(&mut filled(Server::start_on(Kind::Shoal, binary, Core::Server)?, data)?)?;
    let mut primary = filled(data.start_shoal(binary, &[])?, data)?;
    let cold = Reload::of(&mut primary)?;
    check_whole(&primary, data, "the restart")?;
    std::fs::remove_file(primary.file("dump.rdb")).map_err(|error| format!("dump.rdb: {error}"))?;
    let cpu_row = |name: &str, figure: fn(&Reload) -> f64| {
        let name = format!("CPU of {name}, against all data in memory");
        Row::alone(name, "×", figure(&cold) / figure(&plain), CPU_RATIO)
    };
    let mut rows = vec![
        cpu_row("a snapshot", |reload| reload.save_cpu_s),
        cpu_row("a restart", |reload| reload.load_cpu_s),
        data.memory_row("in a snapshot", cold.save_bytes),
        data.memory_row("in a restart", cold.load_bytes),
    ];
    rows.extend(synchronise(binary, &primary, data)?);
    rows.extend(overwrite(&primary, data)?);
    drop(primary);
    rows.extend(move_slots(binary, data)?);
    Ok(rows)
}

impl Reload {
    fn of(server: &mut Server) -> Outcome<Self> {
        let before = server.cpu_with_ended_threads();
        let save_bytes = memory_during(server, || {
            connect(server.port)?.run(&["BGSAVE"])?;
            await_reply(server, &["INFO", "persistence"], "rdb_saves:1")
        })?;
        let save_cpu_s = server.cpu_with_ended_threads().saturating_sub(before).as_secs_f64();
        let footprint = Footprint::of(server);
        footprint.drop_cache();
        let cached_bytes = footprint.cached_bytes_during(|| server.restart().map(drop))?;
        let load_cpu_s = server.cpu_with_ended_threads().as_secs_f64();
        let load_bytes = Footprint::of(server).memory_bytes()?.max(server.peak_bytes() + cached_bytes);
        Ok(Self { save_cpu_s, save_bytes, load_cpu_s, load_bytes })
    }
}

fn synchronise(binary: &str, primary: &Server, data: Data) -> Outcome<[Row; 2]> {
    let replica = data.start_shoal(binary, &[])?;
    let [sent, received] = memory_of_both(primary, &replica, || {
        connect(replica.port)?.run(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
        await_reply(&replica, &["INFO", "replication"], "master_link_status:up")
    })?;
    check_whole(&replica, data, "the synchronisation")?;
    Ok([
        data.memory_row("in a full synchronisation: the primary", sent),
        data.memory_row("in a full synchronisation: the replica", received),
    ])
}

/// The first overwrites only create garbage, so the written bytes count from the second round on.
fn overwrite(server: &Server, data: Data) -> Outcome<[Row; 3]> {
    let footprint = Footprint::of(server);
    let requests = data.keys / OVERWRITE_STEPS;
    let mut before_bytes = 0;
    let mut file_bytes: f64 = 0.0;
    for seed in 0..3 * OVERWRITE_STEPS {
        if seed == OVERWRITE_STEPS {
            before_bytes = footprint.written_bytes()?;
        }
        let traffic = Traffic { keys: data.keys, skew: Skew::Uniform, pipeline: 4, requests, seed };
        if target_of(server).send(traffic, Call::Set)? > 0 {
            return Err("an overwrite was refused".to_owned());
        }
        file_bytes = file_bytes.max(server.info("disk_tier_file_bytes")?);
    }
    let value_bytes = 2 * OVERWRITE_STEPS * requests * VALUE_BYTES as u64;
    let written = (footprint.written_bytes()? - before_bytes) as f64 / value_bytes as f64;
    check_whole(server, data, "the overwrites")?;
    let files = file_bytes / data.value_bytes() as f64;
    Ok([
        Row::alone(
            "written bytes per byte of random overwrites".to_owned(),
            "bytes",
            written,
            OVERWRITES_WRITTEN_MAX,
        ),
        Row::alone("size of the files meanwhile, against the data".to_owned(), "×", files, FILES_MAX),
        data.memory_row("in random overwrites", footprint.memory_bytes()?),
    ])
}

fn move_slots(binary: &str, data: Data) -> Outcome<[Row; 2]> {
    let bus_ports = [Port::reserve()?, Port::reserve()?];
    let [source_bus, target_bus] = bus_ports.each_ref().map(|port| port.number().to_string());
    // The source would otherwise become a replica of the target.
    let mode = ["--cluster-enabled", "yes", "--cluster-allow-replica-migration", "no"];
    let start = |bus: &str| data.start_shoal(binary, &[mode.as_slice(), &["--cluster-port", bus]].concat());
    let source = start(&source_bus)?;
    let target = start(&target_bus)?;
    connect(source.port)?.run(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
    connect(target.port)?.run(&["CLUSTER", "MEET", "127.0.0.1", &source.port.to_string(), &source_bus])?;
    let id = connect(target.port)?.text(&["CLUSTER", "MYID"])?;
    for node in [&source, &target] {
        await_reply(node, &["CLUSTER", "INFO"], "cluster_state:ok")?;
        await_reply(node, &["CLUSTER", "NODES"], &id)?;
    }
    let source = filled(source, data)?;
    let [sent, received] = memory_of_both(&source, &target, || {
        let mut client = connect(source.port)?;
        // A node that gives all 16,384 slots away at once always becomes a replica.
        client.run(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "0", "0", "NODE", &id])?;
        await_reply(&source, &["CLUSTER", "NODES"], "connected 1-16383")?;
        client.run(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "1", "16383", "NODE", &id])?;
        Ok(wait_for("the slots have moved", LIMIT, || {
            client.run(&["DBSIZE"]).is_ok_and(|reply| reply.as_integer() == Some(0))
        })?)
    })?;
    check_whole(&target, data, "the slot move")?;
    Ok([
        data.memory_row("in a slot move: the source", sent),
        data.memory_row("in a slot move: the target", received),
    ])
}

fn filled(server: Server, data: Data) -> Outcome<Server> {
    match target_of(&server).fill(0..data.keys)? {
        0 => Ok(server),
        refused => Err(format!("{refused} writes were refused")),
    }
}

fn check_whole(server: &Server, data: Data, route: &str) -> Outcome<()> {
    match target_of(server).count_missing(data.keys)? {
        0 => Ok(()),
        missing => Err(format!("{missing} keys are missing after {route}")),
    }
}

fn memory_during(server: &Server, work: impl FnOnce() -> Outcome<()>) -> Outcome<u64> {
    let cached_bytes = Footprint::of(server).cached_bytes_during(work)?;
    Ok(server.peak_bytes() + cached_bytes)
}

fn memory_of_both(
    sender: &Server,
    receiver: &Server,
    work: impl FnOnce() -> Outcome<()>,
) -> Outcome<[u64; 2]> {
    let mut received_bytes = 0;
    let sent_bytes =
        memory_during(sender, || memory_during(receiver, work).map(|bytes| received_bytes = bytes))?;
    Ok([sent_bytes, received_bytes])
}

fn await_reply(server: &Server, words: &[&str], part: &str) -> Outcome<()> {
    let mut client = connect(server.port)?;
    Ok(wait_for(part, LIMIT, || client.text(words).is_ok_and(|text| text.contains(part)))?)
}
