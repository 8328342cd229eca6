//! The proxy between the clients and the cluster.

use crate::Outcome;
use crate::client::{PORT, PROXY_LIMIT, PROXY_PORT, ProxyClient};
use crate::load::History;
use crate::network::address;
use shoal_harness::{Daemon, trial};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const START_LIMIT: Duration = Duration::from_secs(20);
/// The time by which a reply can be later than the limit of the proxy.
const LATE_MAX: Duration = Duration::from_millis(100);

/// A running proxy. Dropping it ends the process.
#[derive(Debug)]
pub struct Proxy(Daemon);

impl Proxy {
    /// Starts the proxy on a local port.
    ///
    /// # Errors
    /// A text that describes the failure.
    pub fn start(program: &Path, directory: &Path, nodes: usize) -> Outcome<Self> {
        let nodes: Vec<String> = (0..nodes).map(|index| format!("\"{}:{PORT}\"", address(index))).collect();
        let text = format!(
            "[pools.chaos]\nlisten = \"127.0.0.1:{PROXY_PORT}\"\nthreads = 2\ntimeout_ms = {}\ncluster = [{}]\n",
            PROXY_LIMIT.as_millis(),
            nodes.join(", ")
        );
        let file = directory.join("proxy.toml");
        let failed = |error: std::io::Error| format!("the proxy: {error}");
        std::fs::write(&file, text + &trial::pool_lines()).map_err(failed)?;
        let mut command = Command::new(program);
        command.arg("proxy").arg(&file).args(["-a", "127.0.0.1"]);
        let mut process = Daemon::spawn(&mut command, &directory.join("proxy.log"))?;
        process.wait_until("the proxy answers", START_LIMIT, || {
            matches!(ProxyClient::default().call(&["PING"]), crate::client::Answer::Reply(_))
        })?;
        Ok(Self(process))
    }

    /// Checks that the process still runs, and that no reply came too late.
    ///
    /// # Errors
    /// A text that names the problem.
    pub fn check(mut self, histories: &[History], say: &mut impl FnMut(&str)) -> Outcome<()> {
        if let Some(status) = self.0.status() {
            return Err(format!("the proxy has ended with {status}"));
        }
        let longest = histories.iter().map(|history| history.longest).max().unwrap_or_default();
        say(&format!(
            "the latest reply of the proxy came after {longest:.3?}, with a limit of {PROXY_LIMIT:?}"
        ));
        if longest > PROXY_LIMIT + LATE_MAX {
            return Err(format!("a reply came after {longest:?}"));
        }
        Ok(())
    }
}
