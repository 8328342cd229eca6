//! Simulates clusters in virtual time. Many nodes run the real cluster machine, and a seed decides the faults. A model
//! replaces their executors, so that clusters can be large. The folder `whole_nodes/` simulates complete
//! nodes with keys and clients, in a cluster, under Sentinels or alone. `proxy/` simulates a proxy between
//! clients and a cluster. [`Simulation`] runs the seeds of all of them.
//!
//! ```text
//!   Scenario + seed --> World: event queue in virtual time
//!                         |-- SimulatedNode: ClusterMachine, NodeModel (its executor), Disk
//!                         |-- Network: delay, loss, duplication, refused connections, partitions
//!                         '-- Checkers: one file per invariant
//! ```
//!
//! A run has three parts. First the cluster forms. Then faults happen for some time. After the faults, the cluster must
//! heal. Safety is checked during the whole run, and healing at the end. The same seed always gives the same events.
//! [`Options::log`] keeps them as text.

mod addresses;
mod checkers;
mod circumstances;
mod disk;
mod event;
mod faults;
mod keys;
mod link;
mod migrations;
mod network;
mod node_model;
mod peers;
mod play;
mod process;
mod promises;
mod proxy;
mod queue;
mod report;
mod runner;
mod scale;
mod scenario;
mod soak;
mod steps;
#[cfg(test)]
mod tests;
mod verdicts;
mod whole_nodes;
mod world;

pub use faults::{Fault, Loss, Relocation, TimedFault};
pub use play::run;
pub use report::{Failure, Report};
pub use runner::{Options, Simulation, Summary, Waiver};
pub use scale::{KillReport, ScaleOptions, ScaleProgress, ScaleReport, run_scale};
pub use scenario::{FaultRates, Formation, Sabotage, Scenario};
pub use soak::{Case, Soak};
pub use steps::{Step, StepFault, StepFaultKind, Victim};
pub use whole_nodes::{CountingAllocator, Promise, draws_disk_tier, fuzz_link};
