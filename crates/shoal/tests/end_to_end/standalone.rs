//! Tests with a single server: configuration, supervisor, normal and abnormal ends, and output for other
//! programs.

mod check_tools;
#[cfg(feature = "long-tests")]
mod compression;
mod configuration;
#[cfg(feature = "long-tests")]
mod disk_tier;
mod existing_data;
#[cfg(feature = "long-tests")]
mod fitting;
mod garbage;
#[cfg(feature = "long-tests")]
mod long_reads;
#[cfg(feature = "long-tests")]
mod memory;
mod metrics;
mod persistence;
mod pipelines;
mod scripts;
mod service;
mod suite;
mod tls;
mod tls_pieces;
