//! Replication between nodes without sockets.

mod append_only;
mod budget;
mod dual_channel;
mod failover;
mod formats;
mod garbage;
mod groups;
mod identity;
mod large_values;
mod loading;
mod losses;
mod net;
mod outdated;
mod senders;
mod sync_buffer;
mod synchronisation;
mod tracking;
mod waiting;
