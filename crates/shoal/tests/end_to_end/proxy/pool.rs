//! A running proxy with its file.

use crate::support::{Connection, Daemon, Port, SHOAL, SOON, Server, outside, signal, wait_for};
use serde_json::Value;
use std::fs;
use std::io::Read;
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use tempfile::TempDir;

/// The program that runs the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// The binary under test.
    Shoal,
    /// The installed twemproxy.
    Nutcracker,
}

/// A proxy with one or more pools. Dropping it ends the process.
pub struct Proxy {
    process: Daemon,
    directory: TempDir,
    pools: Vec<Port>,
    statistics: Port,
}

impl Proxy {
    /// Starts a proxy. `write_pools` returns the file for the ports of its pools.
    pub fn start(program: Program, pools: usize, write_pools: impl FnOnce(&[Port]) -> String) -> Self {
        let directory = TempDir::with_prefix("shoal-test-").unwrap();
        let pools: Vec<Port> = (0..pools).map(|_| Port::take()).collect();
        let statistics = Port::take();
        let file = directory.path().join("nutcracker.yml");
        fs::write(&file, write_pools(&pools)).unwrap();
        let mut command = match program {
            Program::Shoal => Command::new(SHOAL),
            Program::Nutcracker => Command::new(outside("nutcracker")),
        };
        if program == Program::Shoal {
            command.arg("proxy");
        }
        command.arg("-c").arg(file).args(["-a", "127.0.0.1", "-s", &statistics.number().to_string()]);
        command.arg("-o").arg(directory.path().join("log"));
        let process = Daemon::spawn(&mut command, &directory.path().join("log")).unwrap();
        let mut proxy = Self { process, directory, pools, statistics };
        proxy.wait_until_open();
        proxy
    }

    /// Starts a proxy under the name of predixy. `write` returns the file for its port.
    pub fn predixy(write: impl FnOnce(u16) -> String) -> Self {
        let directory = TempDir::with_prefix("shoal-test-").unwrap();
        let port = Port::take();
        let file = directory.path().join("predixy.conf");
        fs::write(&file, write(port.number())).unwrap();
        let mut command = Command::new(SHOAL);
        command.arg0("predixy").arg(file).arg(format!("--Bind=127.0.0.1:{}", port.number()));
        let process = Daemon::spawn(&mut command, &directory.path().join("log")).unwrap();
        let statistics = Port::take();
        let mut proxy = Self { process, directory, pools: vec![port], statistics };
        proxy.wait_until_open();
        proxy
    }

    fn wait_until_open(&mut self) {
        let is_open = || self.pools.iter().all(|port| Connection::open("127.0.0.1", port.number()).is_some());
        self.process.wait_until("the proxy listens", SOON, is_open).unwrap();
    }

    /// Starts a proxy with one pool over these servers.
    pub fn over(program: Program, servers: &[&Server], settings: &str) -> Self {
        Self::start(program, 1, |ports| pool("alpha", ports[0].number(), settings, servers))
    }

    pub fn port(&self) -> u16 {
        self.pools[0].number()
    }

    #[cfg(feature = "long-tests")]
    pub fn process_id(&self) -> u32 {
        self.process.id()
    }

    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.pools.iter().map(Port::number)
    }

    /// The line of the statistics port.
    pub fn statistics(&self) -> Value {
        wait_for("the statistics", SOON, || {
            let mut line = String::new();
            TcpStream::connect(("127.0.0.1", self.statistics.number()))
                .ok()?
                .read_to_string(&mut line)
                .ok()?;
            serde_json::from_str::<Value>(&line).ok()
        })
    }

    pub fn connect(&self) -> Connection {
        Connection::open("127.0.0.1", self.port()).unwrap()
    }

    /// Replaces the servers of a proxy with one pool.
    pub fn reload(&self, settings: &str, servers: &[&Server]) {
        let text = pool("alpha", self.port(), settings, servers);
        fs::write(self.directory.path().join("nutcracker.yml"), text).unwrap();
        self.read_again();
    }

    /// Lets the proxy read its files again.
    pub fn read_again(&self) {
        signal(self.process.id(), "HUP");
    }

    /// Asks the process to stop, and returns its exit code.
    pub fn stop(&mut self) -> Option<i32> {
        signal(self.process.id(), "TERM");
        self.process.wait_for_end().unwrap().code()
    }

    /// Waits until the log has this text at least `count` times.
    pub fn wait_for_log(&self, text: &str, count: usize) {
        wait_for(text, SOON, || self.log().matches(text).count() >= count);
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("=== log of the proxy:\n{}", self.log());
        }
    }
}

/// The names of the first servers. With them, `k1`, `one` and `apple` belong to the first, and `hello`, `two` and `red` to the
/// second.
pub const NAMES: [&str; 2] = ["127.0.0.1:26005", "127.0.0.1:26008"];

/// The lines of a pool.
pub fn pool(name: &str, port: u16, settings: &str, servers: &[&Server]) -> String {
    let mut text = format!("{name}:\n  listen: 127.0.0.1:{port}\n  redis: true\n");
    settings.lines().for_each(|line| text.push_str(&format!("  {}\n", line.trim())));
    text.push_str("  servers:\n");
    for (index, server) in servers.iter().enumerate() {
        let name = NAMES.get(index).map_or_else(|| format!("server{index}"), |name| (*name).to_owned());
        text.push_str(&format!("   - 127.0.0.1:{}:1 {name}\n", server.port()));
    }
    text
}
