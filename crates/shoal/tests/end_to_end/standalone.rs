//! Tests with a single server: configuration, supervisor, normal and abnormal ends, and output for other programs.

mod check_tools;
mod configuration;
mod existing_data;
mod garbage;
mod long_reads;
mod memory;
mod metrics;
mod persistence;
mod pipelines;
mod scripts;
mod service;
mod suite;
mod tls;
mod tls_pieces;
