//! Loads data at start-up. Each turn of the event loop loads a piece of the file, so that clients get replies
//! meanwhile.

use super::Server;
use shoal_node::{ClusterBus, FileRefusal, Process};
use shoal_server_core::{ClientService, Turn};
use shoal_state_machine::Monotonic;
use shoal_store::snapshot::LoadError;
use std::io::{self, Read};

/// The number of bytes that are loaded in one turn at start-up.
/// This takes one or two milliseconds, during which clients wait.
const LOADED_PER_TURN_BYTES: usize = 256 * 1024;

/// The reason why data could not be loaded.
#[derive(Debug)]
pub enum LoadFailure {
    /// The source cannot be read.
    Read(io::Error),
    /// The source does not contain a valid snapshot.
    Malformed(LoadError),
    /// The source ends at this offset, in the middle of the data.
    Torn(u64),
    /// Waiting for events fails.
    Poll(io::Error),
}

impl Server {
    /// Loads a snapshot of `total_bytes`. Meanwhile, the server answers clients as far as this is possible
    /// without data. Call [`Server::run`] afterwards. It returns immediately if the server must stop.
    ///
    /// # Errors
    /// See [`LoadFailure`].
    pub fn load(&mut self, source: &mut dyn Read, total_bytes: u64) -> Result<(), LoadFailure> {
        // The first orders of the cluster may already concern the data. So loading begins before they arrive.
        self.node.begin_startup_load(self.io.host.clock.now(), total_bytes);
        self.wait_for_cluster();
        let mut buffer = vec![0; LOADED_PER_TURN_BYTES];
        while !self.io.is_stopping {
            if self.load_piece(source, &mut buffer)? {
                let now = self.io.host.clock.now();
                return self.node.finish_startup_load(now, &mut self.io.host).map_err(LoadFailure::Torn);
            }
            self.serve_meanwhile().map_err(LoadFailure::Poll)?;
        }
        Ok(())
    }

    /// Loads the append-only file. Meanwhile, the server answers clients as in [`Server::load`].
    ///
    /// # Errors
    /// Returns the reason if the files cannot be loaded.
    pub fn load_aof(&mut self) -> Result<(), FileRefusal> {
        let now = self.io.host.clock.now();
        if !self.node.begin_startup_aof(now, &mut self.io.host)? {
            return Ok(());
        }
        self.wait_for_cluster();
        let mut buffer = vec![0; LOADED_PER_TURN_BYTES];
        while !self.io.is_stopping {
            if self.load_aof_piece(&mut buffer)? {
                let now = self.io.host.clock.now();
                let finished = self.node.finish_startup_load(now, &mut self.io.host);
                return finished.map_err(|offset| FileRefusal::Damaged(format!("it ends at byte {offset}")));
            }
            self.serve_meanwhile()
                .map_err(|error| FileRefusal::Unsuited(format!("Waiting for events failed: {error}")))?;
        }
        Ok(())
    }

    /// Lets a member start although its files cannot be loaded for this reason.
    ///
    /// # Errors
    /// The reason, if no other member has the data.
    pub fn give_up_files(&mut self, reason: FileRefusal) -> Result<(), String> {
        self.io.host.set_working(false);
        self.node.give_up_files(self.io.host.clock.now(), &mut self.io.host, reason)
    }

    /// Runs a turn without waiting for events.
    fn serve_meanwhile(&mut self) -> io::Result<()> {
        self.io.sockets.wait(Turn { wake_at: None, has_more: true }, Monotonic(0))?;
        self.turn();
        Ok(())
    }

    /// Opens the append-only file, if it is enabled. All data must be loaded before.
    ///
    /// # Errors
    /// Returns the reason if the file cannot be opened.
    pub fn open_aof(&mut self) -> Result<(), String> {
        let now = self.io.host.clock.now();
        self.node.open_aof(now, &mut self.io.host)
    }

    fn load_aof_piece(&mut self, buffer: &mut [u8]) -> Result<bool, FileRefusal> {
        self.io.host.set_working(true);
        let wanted = self.node.core().config.loading_process_events_interval_bytes as usize;
        let (_, piece) = buffer.split_at_mut(buffer.len().saturating_sub(wanted));
        let before = self.node.keyspace().len();
        let now = self.io.host.clock.now();
        let is_done = self.node.load_startup_aof(now, &mut self.io.host, piece)?;
        self.delay_loading(self.node.keyspace().len().saturating_sub(before));
        self.io.host.set_working(false);
        Ok(is_done)
    }

    /// Loads one piece. Returns true after the last one.
    /// The bus treats this as a command, and reports that the executor is alive.
    fn load_piece(&mut self, source: &mut dyn Read, buffer: &mut [u8]) -> Result<bool, LoadFailure> {
        self.io.host.set_working(true);
        let wanted = self.node.core().config.loading_process_events_interval_bytes as usize;
        let (_, piece) = buffer.split_at_mut(buffer.len().saturating_sub(wanted));
        let count = loop {
            match source.read(piece) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => break other.map_err(LoadFailure::Read)?,
            }
        };
        let before = self.node.keyspace().len();
        let is_done =
            self.node.feed_startup_load(&piece[..count]).map_err(LoadFailure::Malformed)? || count == 0;
        self.delay_loading(self.node.keyspace().len().saturating_sub(before));
        self.io.host.set_working(false);
        Ok(is_done)
    }

    /// Applies `key-load-delay`, a debugging aid. A positive value means microseconds per key.
    /// A negative value means keys per microsecond.
    fn delay_loading(&mut self, keys: usize) {
        let delay_us = self.node.core().config.key_load_delay_us;
        let keys = keys as u64;
        let per_unit = u64::from(delay_us.unsigned_abs());
        match delay_us {
            0 => {}
            1.. => self.io.host.sleep_us(keys * per_unit, true),
            ..0 => self.io.host.sleep_us(keys / per_unit, true),
        }
    }
}
