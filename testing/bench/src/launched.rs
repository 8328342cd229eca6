//! Nodes that `shoal up` has started in a new directory.

use super::server::Core;
use shoal_harness::{Outcome, Port, process};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// The number of nodes without an option that changes it.
const NODES: u16 = 6;

/// The running nodes. Dropping the value stops them.
pub struct Launched {
    binary: String,
    directory: TempDir,
    /// The port of the first node.
    pub port: u16,
    /// One port for each node.
    reserved: Vec<Port>,
}

impl Launched {
    /// Runs `shoal up` with these options, and waits until the nodes are healthy.
    pub fn start(binary: &str, options: &[&str]) -> Outcome<Self> {
        Self::start_nodes(binary, NODES, options)
    }

    /// Like [`Launched::start`], for options that lead to this number of nodes.
    pub fn start_nodes(binary: &str, count: u16, options: &[&str]) -> Outcome<Self> {
        // Otherwise the nodes would inherit the core of the load generator.
        Core::Any.enter();
        let reserved = Port::reserve_row(count)?;
        let port = reserved[0].number();
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let launched = Self { binary: binary.to_owned(), directory, port, reserved };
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
        self.port..self.port + self.reserved.len() as u16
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
