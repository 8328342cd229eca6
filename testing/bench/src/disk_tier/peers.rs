//! Fills Shoal, Kvrocks and memcached's extstore with the same values, and reads them from 32 connections.
//!
//! Each server has one core and one thread for requests. The peers use the page cache, so their files are
//! taken out of it all the time. memcached is filled slowly, because it would otherwise evict most keys.

use super::footprint::{Footprint, repeat_during};
use super::load::{Call, Protocol, Skew, Target, Traffic};
use super::{Data, LIMIT_MIB, RESIDENT_MAX_MIB, target_of};
use crate::loader::connect;
use crate::report::{MIB, Row};
use crate::server::{self, Core, Server};
use crate::{Size, median};
use shoal_harness::{Daemon, LATER, Outcome, Port, conda};
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const KVROCKS: conda::Package = conda::Package { name: "kvrocks", version: "2.14.0" };
const MEMCACHED_WRITES_PER_S: u64 = 20_000;
const MEMCACHED_BATCH_WRITES: u64 = 1000;
/// The figures of a peer count only if at most this part of its reads miss.
const MISSING_SHARE: u64 = 50;
const COMPACTION_LIMIT: Duration = Duration::from_secs(1800);
const ROUNDS: u64 = 3;
const ROUND_REQUESTS: u64 = 102_400;
const PIPELINES: [usize; 2] = [1, 16];
const FILL_WRITTEN_MAX: f64 = 1.1;
const COLD_KEY_MAX_BYTES: f64 = 64.0;

/// A distribution of the keys, with the limits for the CPU time against the better peer and for the reads.
struct Case {
    name: &'static str,
    skew: Skew,
    cpu_ratio: f64,
    reads_max: f64,
}

const CASES: [Case; 2] = [
    Case { name: "uniform", skew: Skew::Uniform, cpu_ratio: 0.5, reads_max: 1.0 },
    Case { name: "skewed", skew: Skew::Zipf, cpu_ratio: 0.35, reads_max: 0.3 },
];

/// One of the three servers.
struct Contender {
    target: Target,
    footprint: Footprint,
}

/// The process of a peer.
struct Peer {
    process: Daemon,
    directory: TempDir,
    port: Port,
    protocol: Protocol,
}

/// The names and versions of the peers. Installs Kvrocks if it is missing.
pub fn names() -> Outcome<Vec<String>> {
    let memcached = server::version("memcached", "memcached ");
    Ok(vec![
        format!("Kvrocks {}", server::version(KVROCKS.program()?, "version ")?),
        format!("memcached {}", memcached.map_err(|error| format!("install memcached: {error}"))?),
    ])
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let data = Data::of(size);
    let shoal = data.start_shoal(binary, &[])?;
    let refused = target_of(&shoal).fill(0..data.keys)?;
    let lost = target_of(&shoal).count_missing(data.keys)?;
    let own_rows = [
        Row::alone(
            "keys lost or refused in a fill at full speed".to_owned(),
            "keys",
            lost.max(refused) as f64,
            0.0,
        ),
        Row::alone(
            "memory of a cold key".to_owned(),
            "bytes",
            cold_key_bytes(&shoal, data)?,
            COLD_KEY_MAX_BYTES,
        ),
    ];
    let mut kvrocks = Peer::kvrocks(data)?;
    kvrocks.fill_and_compact(data)?;
    let memcached = Peer::memcached(data)?;
    memcached.fill_slowly(data)?;
    let own = Contender { target: target_of(&shoal), footprint: Footprint::of(&shoal) };
    let contenders = [own, kvrocks.contender(), memcached.contender()];
    let [ours, theirs @ ..] =
        of_each(&contenders, |footprint| Ok(footprint.written_bytes()? as f64 / data.value_bytes() as f64))?;
    let mut rows = vec![Row::below(
        "written bytes per byte of a fill".to_owned(),
        "bytes",
        ours,
        theirs,
        FILL_WRITTEN_MAX,
    )];
    let drop_caches = || contenders[1..].iter().for_each(|peer| peer.footprint.drop_cache());
    drop_caches();
    for case in &CASES {
        rows.extend(repeat_during(drop_caches, || case.measure(&shoal, &contenders, data))?);
    }
    let [ours, theirs @ ..] = of_each(&contenders, |footprint| Ok(footprint.memory_bytes()? as f64 / MIB))?;
    let name = "memory with the page cache, in the fill and the reads".to_owned();
    rows.push(Row::below(name, "MiB", ours, theirs, data.scaled(RESIDENT_MAX_MIB) as f64));
    rows.extend(own_rows);
    Ok(rows)
}

/// The memory that stays when all values are cold, for each key.
fn cold_key_bytes(shoal: &Server, data: Data) -> Outcome<f64> {
    let value_bytes = shoal.info("disk_tier_movable_bytes")? + shoal.info("disk_tier_open_bytes")?;
    Ok((shoal.info("used_memory_dataset")? - value_bytes) / data.keys as f64)
}

fn of_each(contenders: &[Contender; 3], figure: impl Fn(&Footprint) -> Outcome<f64>) -> Outcome<[f64; 3]> {
    let [shoal, kvrocks, memcached] = contenders.each_ref().map(|contender| figure(&contender.footprint));
    Ok([shoal?, kvrocks?, memcached?])
}

impl Case {
    fn measure(&self, shoal: &Server, contenders: &[Contender; 3], data: Data) -> Outcome<Vec<Row>> {
        let traffic =
            Traffic { keys: data.keys, skew: self.skew, pipeline: 16, requests: data.keys / 2, seed: 0 };
        // The servers first learn which keys are popular.
        if self.skew == Skew::Zipf {
            contenders.iter().try_for_each(|contender| contender.read(traffic).map(drop))?;
        }
        let count_reads =
            || Outcome::Ok(shoal.info("disk_tier_reads")? + shoal.info("disk_tier_blocking_reads")?);
        let mut rows = Vec::new();
        let mut reads = Vec::new();
        for pipeline in PIPELINES {
            let mut samples = [const { Vec::new() }; 3];
            for round in 1..=ROUNDS {
                let seed = round * 100 + pipeline as u64;
                let traffic = Traffic { pipeline, requests: ROUND_REQUESTS, seed, ..traffic };
                let reads_before = count_reads()?;
                for (contender, samples) in contenders.iter().zip(&mut samples) {
                    samples.push(contender.read(traffic)?);
                }
                reads.push((count_reads()? - reads_before) / ROUND_REQUESTS as f64);
            }
            let suffix = if pipeline == 1 { String::new() } else { format!(", -P {pipeline}") };
            rows.push(Row::of_rounds(
                format!("CPU per GET, {}{suffix}", self.name),
                "µs",
                samples,
                self.cpu_ratio,
            ));
        }
        let name = format!("disk reads per GET, {}", self.name);
        rows.push(Row::alone(name, "reads", median(reads), self.reads_max));
        Ok(rows)
    }
}

impl Contender {
    /// Returns the CPU time of a request in microseconds.
    fn read(&self, traffic: Traffic) -> Outcome<f64> {
        let before = server::cpu_of(self.footprint.process);
        let missing = self.target.send(traffic, Call::Get)?;
        if missing > traffic.requests / MISSING_SHARE {
            return Err(format!("port {}: {missing} of {} reads miss", self.target.port, traffic.requests));
        }
        let elapsed = server::cpu_of(self.footprint.process).saturating_sub(before);
        Ok(elapsed.as_secs_f64() * 1e6 / traffic.requests as f64)
    }
}

impl Peer {
    /// Half of its memory is the cache, and a quarter is for writes.
    fn kvrocks(data: Data) -> Outcome<Self> {
        let limit_mib = data.scaled(LIMIT_MIB);
        let program = KVROCKS.program()?;
        Self::start(Protocol::Resp, |port| {
            let mut command = Core::Server.command(program);
            command.args(["--bind", "127.0.0.1", "--port", port, "--dir", ".", "--workers", "1"]);
            command.args(["--rocksdb.compression", "no", "--rocksdb.block_size", "4096"]);
            command.args(["--rocksdb.block_cache_size", &(limit_mib / 2).to_string()]);
            command.args(["--rocksdb.write_buffer_size", &(limit_mib / 8).to_string()]);
            command.args(["--rocksdb.max_write_buffer_number", "2"]);
            command
        })
    }

    fn memcached(data: Data) -> Outcome<Self> {
        let file_mib = (2 * data.value_bytes()) >> 20;
        let options =
            format!("ext_path=extstore:{file_mib}m,ext_threads=4,ext_item_age=0,ext_max_sleep=2000");
        Self::start(Protocol::Memcached, |port| {
            let mut command = Core::Server.command("memcached");
            // It ignores the user unless it is started as root.
            command.args(["-u", "root", "-l", "127.0.0.1", "-p", port, "-t", "1", "-o", &options]);
            command.args(["-m", &data.scaled(LIMIT_MIB).to_string()]);
            command
        })
    }

    fn start(protocol: Protocol, command: impl FnOnce(&str) -> Command) -> Outcome<Self> {
        let port = Port::reserve()?;
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let mut command = command(&port.number().to_string());
        let mut process = Daemon::spawn(command.current_dir(&directory), &directory.path().join("output"))?;
        let target = Target { port: port.number(), protocol };
        process.wait_until("it answers", LATER, || target.count_missing(1).is_ok())?;
        Ok(Self { process, directory, port, protocol })
    }

    fn contender(&self) -> Contender {
        Contender {
            target: Target { port: self.port.number(), protocol: self.protocol },
            footprint: Footprint { process: self.process.id(), directory: self.directory.path().to_owned() },
        }
    }

    fn fill_and_compact(&mut self, data: Data) -> Outcome<()> {
        self.contender().target.fill(0..data.keys)?;
        let mut client = connect(self.port.number())?;
        client.run(&["COMPACT"])?;
        self.process.wait_until("the compaction ends", COMPACTION_LIMIT, || {
            client.text(&["INFO", "rocksdb"]).is_ok_and(|info| info.contains("is_compacting:no"))
        })
    }

    fn fill_slowly(&self, data: Data) -> Outcome<()> {
        let batch_time = Duration::from_secs(MEMCACHED_BATCH_WRITES) / MEMCACHED_WRITES_PER_S as u32;
        for first in (0..data.keys).step_by(MEMCACHED_BATCH_WRITES as usize) {
            let began = Instant::now();
            self.contender().target.fill(first..data.keys.min(first + MEMCACHED_BATCH_WRITES))?;
            std::thread::sleep(batch_time.saturating_sub(began.elapsed()));
        }
        Ok(())
    }
}
