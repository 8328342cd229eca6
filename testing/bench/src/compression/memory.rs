//! The memory of each dataset, above that of the empty server.
//!
//! Each dataset has its own servers. All of them run side by side, because compression waits for values to
//! become idle.

use super::datasets::{CELERY_JOBS, DOCUMENTS, Dataset, Datasets, MIX, STREAMS};
use super::{count_keys, send_all, settle, start_shoal};
use crate::elements::wait_until_settled;
use crate::loader::connect;
use crate::report::{MIB, Row};
use crate::server::{Core, Server, peer_name};
use shoal_harness::{Kind, Outcome};

/// The most `used_memory`, as a multiple of the better peer's.
const PEER_RATIO: f64 = 0.4;
/// The same for JSON documents, as a multiple of Shoal's without the setting.
const DOCUMENT_RATIO: f64 = 0.45;
const PEERS: [Kind; 2] = [Kind::Valkey, Kind::Redis8];
/// The indexes of the servers of a dataset. The peers follow.
const COMPRESSED: usize = 0;
const PLAIN: usize = 1;
const FIRST_PEER: usize = 2;

/// The memory of one dataset.
pub struct Usage {
    dataset: Dataset,
    library: String,
    count: u64,
    /// One figure for each server. The peers have none for JSON documents.
    memory: Vec<Memory>,
}

#[derive(Clone, Copy, Default)]
struct Memory {
    used_mib: f64,
    resident_mib: f64,
}

/// Measures all datasets, and checks that compression has not changed them.
pub fn measure(binary: &str, datasets: &Datasets) -> Outcome<Vec<Usage>> {
    let mut groups = Vec::new();
    let mut empty = Vec::new();
    for dataset in MIX {
        let mut servers = vec![start_shoal(binary, Core::Any, true)?, start_shoal(binary, Core::Any, false)?];
        if dataset != DOCUMENTS {
            for kind in PEERS {
                servers.push(Server::start_on(kind, binary, Core::Any)?);
            }
        }
        empty.push(servers.iter().map(Memory::of_empty).collect::<Outcome<Vec<_>>>()?);
        send_all(&servers, &datasets.requests(dataset)?)
            .map_err(|error| format!("{}: {error}", dataset.title))?;
        groups.push(servers);
    }
    settle(groups.iter().map(|servers| &servers[COMPRESSED]))?;
    wait_until_settled(groups.iter().flatten())?;
    let mut usages = Vec::new();
    for ((dataset, servers), empty) in MIX.into_iter().zip(&groups).zip(empty) {
        let growth = servers.iter().zip(empty).map(|(server, empty)| Ok(Memory::of(server)?.minus(empty)));
        let memory = growth.collect::<Outcome<_>>()?;
        usages.push(Usage {
            dataset,
            library: datasets.library(dataset)?,
            count: datasets.count(dataset),
            memory,
        });
        // The check comes last, because it reads all values.
        check_equal(servers).map_err(|error| format!("{}: {error}", dataset.title))?;
    }
    Ok(usages)
}

/// The figures of all datasets and servers, in Markdown.
pub fn table(usages: &[Usage]) -> Outcome<String> {
    let peers = PEERS.into_iter().map(peer_name).collect::<Outcome<Vec<_>>>()?.join(" | ");
    let mut text = format!(
        "MiB of `used_memory` above the empty server, with resident MiB in brackets. The ratio is against the better \
         peer, or for JSON documents against Shoal.\n\n\
         | data | written by | count | Shoal, compressed | Shoal | {peers} | ratio |\n\
         |---|---|---:|---:|---:|---:|---:|---:|\n"
    );
    for Usage { dataset, library, count, memory } in usages {
        text.push_str(&format!("| {} | {library} | {count} | {} |\n", dataset.title, cells(memory)));
    }
    text.push_str(&format!("| all except JSON documents | | | {} |\n", cells(&sum(usages))));
    Ok(text)
}

/// The figures that have a limit.
pub fn rows(usages: &[Usage]) -> Vec<Row> {
    let row = |title: &str, memory: &[Memory], ratio| {
        let name = format!("used_memory of {title}");
        Row::against(name, "MiB", memory[COMPRESSED].used_mib, reference(memory).used_mib, ratio)
    };
    let mut rows = vec![row("all except JSON documents, against the better peer", &sum(usages), PEER_RATIO)];
    for (dataset, title, ratio) in [
        (CELERY_JOBS, "Celery's list, against the better peer", PEER_RATIO),
        (STREAMS, "the streams of orders, against the better peer", PEER_RATIO),
        (DOCUMENTS, "JSON documents, against no compression", DOCUMENT_RATIO),
    ] {
        let found = usages.iter().find(|usage| usage.dataset == dataset);
        rows.extend(found.map(|usage| row(title, &usage.memory, ratio)));
    }
    rows
}

impl Memory {
    fn of(server: &Server) -> Outcome<Self> {
        Ok(Self {
            used_mib: server.info("used_memory")? / MIB,
            resident_mib: server.resident_bytes() as f64 / MIB,
        })
    }

    /// The first `INFO` allocates memory that does not belong to the data, such as a histogram of its
    /// latency.
    fn of_empty(server: &Server) -> Outcome<Self> {
        Self::of(server).and_then(|_| Self::of(server))
    }

    fn minus(self, other: Self) -> Self {
        Self {
            used_mib: self.used_mib - other.used_mib,
            resident_mib: self.resident_mib - other.resident_mib,
        }
    }

    fn lower(self, other: Self) -> Self {
        Self {
            used_mib: self.used_mib.min(other.used_mib),
            resident_mib: self.resident_mib.min(other.resident_mib),
        }
    }
}

fn check_equal(servers: &[Server]) -> Outcome<()> {
    let keys = servers.iter().map(count_keys).collect::<Outcome<Vec<_>>>()?;
    if keys.iter().any(|&count| count == 0 || count != keys[PLAIN]) {
        return Err(format!("the servers have {keys:?} keys"));
    }
    let digest = |index: usize| connect(servers[index].port)?.text(&["DEBUG", "DIGEST"]);
    if digest(COMPRESSED)? != digest(PLAIN)? {
        return Err("DEBUG DIGEST differs with and without compression".to_owned());
    }
    Ok(())
}

/// The memory of each server for the datasets that all of them hold.
fn sum(usages: &[Usage]) -> Vec<Memory> {
    let mut totals = vec![Memory::default(); FIRST_PEER + PEERS.len()];
    for usage in usages.iter().filter(|usage| usage.dataset != DOCUMENTS) {
        for (total, memory) in totals.iter_mut().zip(&usage.memory) {
            total.used_mib += memory.used_mib;
            total.resident_mib += memory.resident_mib;
        }
    }
    totals
}

/// The figures of the better peer, or those of Shoal without the setting if no peer has run.
fn reference(memory: &[Memory]) -> Memory {
    memory[FIRST_PEER..].iter().copied().reduce(Memory::lower).unwrap_or(memory[PLAIN])
}

fn cells(memory: &[Memory]) -> String {
    let mut cells =
        Vec::from_iter(memory.iter().map(|one| format!("{:.1} ({:.1})", one.used_mib, one.resident_mib)));
    cells.resize(FIRST_PEER + PEERS.len(), "not run".to_owned());
    let ours = memory[COMPRESSED];
    let theirs = reference(memory);
    cells.push(format!(
        "{:.2} ({:.2})",
        ours.used_mib / theirs.used_mib,
        ours.resident_mib / theirs.resident_mib
    ));
    cells.join(" | ")
}
