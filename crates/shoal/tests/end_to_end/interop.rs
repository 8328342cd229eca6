//! Clusters of both kinds of nodes, and clients from outside on a cluster of ours.

mod applications;
mod clients;
mod encrypted;
mod exchange;
mod files;
mod messages;
mod migrate;
mod mixed;
mod moving;
mod newer;
mod reference;
mod rolling;
mod tls;
mod users;
