//! Clients from outside on clusters that a manager created. Each scenario runs with every pair of a manager and a kind of nodes.

mod documents;
mod java;
mod jobs;
