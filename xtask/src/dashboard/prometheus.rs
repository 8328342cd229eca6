//! Runs a real Prometheus, and sends queries to it.

use super::LIMIT;
use serde_json::{Value, json};
use shoal_harness::{Daemon, Outcome, Port};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use tempfile::TempDir;

/// Also the time limit of a scrape.
const SCRAPE_INTERVAL: &str = "2s";

pub struct Prometheus {
    _daemon: Daemon,
    _directory: TempDir,
    port: Port,
}

impl Prometheus {
    /// `jobs` are names with the addresses of their targets.
    pub fn start(jobs: &[(&str, Vec<String>)]) -> Outcome<Self> {
        let (directory, port) = (shoal_harness::directory()?, Port::reserve()?);
        let jobs = jobs
            .iter()
            .map(|(name, targets)| json!({"job_name": name, "static_configs": [{"targets": targets}]}));
        let configuration =
            json!({"global": {"scrape_interval": SCRAPE_INTERVAL}, "scrape_configs": Vec::from_iter(jobs)});
        std::fs::write(directory.path().join("prometheus.yml"), configuration.to_string())
            .map_err(|error| error.to_string())?;
        let mut command = Command::new("prometheus");
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.arg(format!("--web.listen-address=127.0.0.1:{}", port.number())).current_dir(&directory);
        let mut daemon = Daemon::spawn(&mut command, &directory.path().join("log"))?;
        daemon.wait_until("Prometheus answers", LIMIT, || ask(&port, "query?query", "up").is_ok())?;
        Ok(Self { _daemon: daemon, _directory: directory, port })
    }

    /// Returns the present value of each series.
    ///
    /// # Errors
    /// Prometheus refuses the query, or a graph cannot show its result.
    pub fn values(&self, query: &str) -> Outcome<Vec<f64>> {
        let data = ask(&self.port, "query?query", query)?;
        let value = |series: &Value| series["value"][1].as_str()?.parse().ok();
        let values = data["result"].as_array().and_then(|all| all.iter().map(value).collect());
        values.ok_or_else(|| format!("{query} does not return a vector: {data}"))
    }

    /// Returns the sorted values of a label in the selected series.
    pub fn label_values(&self, selector: &str, label: &str) -> Outcome<Vec<String>> {
        let data = ask(&self.port, &format!("label/{label}/values?match[]"), selector)?;
        serde_json::from_value(data).map_err(|error| format!("{selector}: {error}"))
    }
}

/// Returns the field `data` of the answer. `path` ends with the name of the parameter that gets `argument`.
fn ask(port: &Port, path: &str, argument: &str) -> Outcome<Value> {
    let encoded: String = argument.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let exchange = || {
        let mut stream = TcpStream::connect(("127.0.0.1", port.number()))?;
        stream.set_read_timeout(Some(LIMIT))?;
        // With HTTP 1.0, the body is not split into chunks.
        stream.write_all(format!("GET /api/v1/{path}={encoded} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    };
    let answer = exchange().map_err(|error| format!("Prometheus: {error}"))?;
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    match serde_json::from_str::<Value>(body) {
        Ok(mut json) if json["status"] == "success" => Ok(json["data"].take()),
        _ => Err(format!("Prometheus refuses {argument}: {body}")),
    }
}
