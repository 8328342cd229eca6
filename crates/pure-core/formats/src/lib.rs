//! Byte layouts that memory, files and network share.
//! They are small collections, the checksum, the string compression and the snapshot format of Redis.

pub mod aof;
pub mod catalogue;
pub mod crc64;
pub mod destination;
pub mod dump_payload;
pub mod foreign_search;
pub mod function_payload;
pub mod intset;
pub mod listpack;
pub mod lzf;
pub mod mark;
mod prospects;
mod protobuf;
pub mod rdb;
mod replication_place;
pub mod stream_id;
pub mod thin_bytes;
pub mod ziplist;
pub mod zipmap;

pub use replication_place::ReplicationPlace;

/// The bytes are not a valid listpack, intset, ziplist, zipmap or compressed text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;
