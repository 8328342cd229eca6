//! Nodes that `shoal up` has started in a new directory.

use shoal_harness::{Outcome, process};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use tempfile::TempDir;

const NODES: u16 = 6;

/// The running nodes. Dropping the value stops them.
pub struct Launched {
    binary: String,
    directory: TempDir,
    /// The port of the first node.
    pub port: u16,
}

impl Launched {
    /// Runs `shoal up` with these options, and waits until the nodes are healthy.
    pub fn start(binary: &str, options: &[&str]) -> Outcome<Self> {
        // Otherwise the nodes would inherit the core of the load generator.
        let own = std::process::id().to_string();
        let cores = std::thread::available_parallelism().map_or(1, usize::from).max(2) - 1;
        let _ = process::output(Command::new("taskset").args(["-p", "-c", &format!("0-{cores}"), &own]));
        let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let port = (31000..40000)
            .step_by(10)
            .find(|&base| (base..base + NODES).all(|port| is_free(port) && is_free(port + 10000)))
            .ok_or("no free ports")?;
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let launched = Self { binary: binary.to_owned(), directory, port };
        let text = port.to_string();
        launched.run(&[&["up", "--detach", "--port", &text], options].concat())?;
        Ok(launched)
    }

    fn run(&self, words: &[&str]) -> Outcome<()> {
        let mut command = Command::new(&self.binary);
        command.args(words).current_dir(self.directory.path());
        process::run(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
    }

    /// The ports of all nodes.
    pub fn ports(&self) -> std::ops::Range<u16> {
        self.port..self.port + NODES
    }

    /// The process of a node.
    pub fn process(&self, port: u16) -> Outcome<u32> {
        let path = self.directory.path().join(format!("shoal-data/{port}/redis.pid"));
        let text =
            std::fs::read_to_string(path).map_err(|error| format!("node {port} has no pid: {error}"))?;
        text.trim().parse().map_err(|_| format!("node {port} has no pid"))
    }
}

impl Drop for Launched {
    fn drop(&mut self) {
        if let Err(error) = self.run(&["down"]) {
            eprintln!("the nodes of port {} do not stop: {error}", self.port);
        }
    }
}
