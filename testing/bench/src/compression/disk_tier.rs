//! All datasets in one server with a disk tier, whose limits follow from `check-rdb --estimate`.
//!
//! Each dataset has its own database. The server may refuse no write, and must have the same data as one
//! without a tier.

use super::datasets::{Datasets, MIX, Request};
use super::{send_all, settle, start_shoal};
use crate::loader::connect;
use crate::report::{MIB, Row};
use crate::server::{Core, Server};
use serde_json::Value;
use shoal_harness::{Outcome, process};
use std::process::Command;

/// The guide advises memory for the values in use beyond the estimate. They get this part of it.
const IN_USE_SHARE: u64 = 4;

pub fn measure(binary: &str, datasets: &Datasets) -> Outcome<Vec<Row>> {
    let mut requests = Vec::new();
    for (database, dataset) in MIX.into_iter().enumerate() {
        requests.push(Request::from([b"SELECT".to_vec(), database.to_string().into_bytes()]));
        requests.extend(datasets.requests(dataset)?);
    }
    let plain = start_shoal(binary, Core::Any, false)?;
    send_all([&plain], &requests)?;
    let digest = |server: &Server| connect(server.port)?.text(&["DEBUG", "DIGEST"]);
    let estimate = estimate(binary, &plain)?;
    let field = |name: &str| estimate[name].as_u64().ok_or_else(|| format!("the estimate lacks {name}"));
    let memory_bytes = field("disk_tier_memory_bytes")?;
    let limit = (memory_bytes + memory_bytes / IN_USE_SHARE).to_string();
    let size = field("disk_tier_size_bytes")?.to_string();
    let mut rows = Vec::new();
    for (title, compresses) in [("a disk tier", false), ("a disk tier and compression", true)] {
        let server = start_shoal(binary, Core::Any, compresses)?;
        let directory = server.file("").to_string_lossy().into_owned();
        let tier = ["disk-tier-dir", &directory, "disk-tier-size", &size, "maxmemory", &limit];
        connect(server.port)?.run(&[&["CONFIG", "SET"], tier.as_slice()].concat())?;
        send_all([&server], &requests).map_err(|error| format!("with {title}: {error}"))?;
        settle([&server])?;
        if digest(&server)? != digest(&plain)? {
            return Err(format!("DEBUG DIGEST differs with {title}"));
        }
        let row = |name, own_bytes: f64, plain_bytes: f64| {
            Row::shown(
                format!("{name} with {title}, against Shoal"),
                "MiB",
                own_bytes / MIB,
                plain_bytes / MIB,
            )
        };
        rows.extend([
            row("used_memory", server.info("used_memory")?, plain.info("used_memory")?),
            row("highest resident memory", server.peak_bytes() as f64, plain.peak_bytes() as f64),
            row("files", server.info("disk_tier_file_bytes")?, plain.info("used_memory")?),
        ]);
    }
    Ok(rows)
}

fn estimate(binary: &str, server: &Server) -> Outcome<Value> {
    connect(server.port)?.run(&["SAVE"])?;
    let mut command = Command::new(binary);
    let text =
        process::output(command.args(["check-rdb", "--estimate", "--json"]).arg(server.file("dump.rdb")))?;
    let mut report: Value = serde_json::from_str(&text).map_err(|error| format!("check-rdb: {error}"))?;
    Ok(report["estimate"].take())
}
