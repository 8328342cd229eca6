//! The cluster manager. Its commands check a cluster, make a plan and carry it out. The pure plans are in
//! `shoal-planner`.
//!
//! The crate uses no terminal and no signal. A command returns its exit code or an [`Error`], and sends its
//! messages and questions to the [`Operator`] of its thread. [`Access`] plans and runs changes without an
//! operator.
//!
//! No modules form a circle.
//!
//! | modules | concern |
//! |---|---|
//! | `plan`, `change` | the steps of a command, shown before they run |
//! | `inspect`, `create`, `fix`, `reshard` and others | one command each |
//! | `check`, `joining`, `moving`, `atomic_moves` | the work that commands share |
//! | `client`, `databases`, `costs`, `equipment` and others | questions to nodes |
//! | `options`, `operator`, `error` | the input and the output |

mod access;
mod atomic_moves;
pub mod backup;
pub mod call;
mod change;
mod check;
mod client;
mod control;
mod costs;
pub mod create;
mod databases;
pub mod drain;
pub mod entrance;
mod equipment;
mod error;
mod failover;
mod fingerprint;
pub mod fix;
mod fix_ambiguous;
pub mod goal;
mod health;
mod hints;
pub mod import;
mod info;
pub mod inspect;
mod joining;
mod layout;
mod links;
pub mod membership;
mod moving;
mod names;
mod node;
pub mod operator;
mod options;
pub mod plan;
mod progress;
pub mod rebalance;
pub mod reshard;
pub mod restore;
mod saved_keys;
mod secret;
mod serving;
pub mod snapshot;
mod stranded_keys;
mod timeouts;
mod value_types;

pub use access::Access;
pub use change::{Change, Plan};
pub use control::Control;
pub use error::{Error, ErrorKind, Step};
pub use health::{domains_json, goal_json, remarks_json, versions_json};
pub use layout::examine;
pub use operator::Operator;
pub use options::{GoalChange, Leaving, ManagerStyle, Options};
pub use progress::Progress;
