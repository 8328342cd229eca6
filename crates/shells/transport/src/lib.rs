//! The services of the system that only a node needs: files, the bus thread, the snapshot process, and
//! connections for MIGRATE.
//!
//! ```text
//!            ┌────────────────────── executor thread ──────────────────────┐
//! clients ──▶│ poll ─▶ read ─▶ Node::execute ─▶ … ─▶ write ─▶ timers ─▶ poll │──▶ clients
//!            └──────┬───────────────┬──────────────────────┬───────────────┘
//!                   │ messages      │ garbage              │ fork
//!              bus thread      freeing thread        snapshot child
//! ```
//!
//! This crate has access to the outside world, but makes no decisions.
//! The node decides which commands may run, which data is sent to each client, and when a connection ends.

mod aof;
mod background_free;
mod bus;
mod bus_queue;
mod child_report;
mod decoder_thread;
mod exchange;
mod executor_queue;
mod host;
pub mod nodes_file;
mod nodes_file_writer;
mod overwritten_file;
mod process_stats;
mod reading_threads;
mod received_snapshot;
mod removal;
mod server;
mod snapshot;
mod snapshot_thread;
mod spool_thread;
mod spooled_pipe;
mod tier_disk;

pub use bus::BusSettings;
pub use disk::{Disk, DiskFile, SharedDisk, SystemDisk};
pub use process_stats::{allocator_name, read as process_stats};
pub use reading_threads::ThreadMemory;
pub use server::{LoadFailure, Server, ServerSettings};
pub use shoal_system::disk;
