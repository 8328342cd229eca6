//! A `redis-server` with one connection that takes any bytes.

use shoal_client::{Address, Client, Timeouts};
use shoal_harness::{SOON, Setup};
use shoal_protocol::value::Value;
use std::path::Path;

pub struct Server {
    server: shoal_harness::Server,
    client: Client,
}

impl Server {
    /// Starts a server in an empty directory. `prepare` can create files there before the start.
    pub fn start(options: &[&str], prepare: impl FnOnce(&Path)) -> Self {
        let mut server = Setup::redis().arguments(options).prepare();
        prepare(server.directory());
        server.start();
        let client = Client::connect(&Address::local(server.port()), Timeouts::all(SOON)).unwrap();
        Self { server, client }
    }

    pub fn directory(&self) -> &Path {
        self.server.directory()
    }

    /// Runs a command.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Value {
        self.client.call(words).unwrap()
    }

    /// Runs a command that replies with a string.
    pub fn text(&mut self, words: &[impl AsRef<[u8]>]) -> String {
        let reply = self.call(words);
        reply.as_text().unwrap_or_else(|| panic!("a string, not {reply:?}")).into_owned()
    }
}
