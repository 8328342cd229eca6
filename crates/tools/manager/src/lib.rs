//! The cluster manager. Its commands check a cluster, make a plan and carry it out. The pure plans are in
//! `shoal-planner`.
//!
//! The crate uses no terminal and no signal. Each command has a struct, and a function that takes it with a
//! [`Context`]. The function returns its exit code or an [`Error`], and sends its messages and questions to
//! the [`Operator`] of the context. A [`Change`] is planned first, and carried out later.
//!
//! No modules form a circle.
//!
//! | modules | concern |
//! |---|---|
//! | `plan`, `change` | the steps of a command, shown before they run |
//! | `inspect`, `create`, `fix`, `reshard` and others | one command each |
//! | `check`, `joining`, `moving`, `atomic_moves` | the work that commands share |
//! | `client`, `layout`, `snapshot`, `databases`, `costs`, `node_settings` and others | questions to nodes |
//! | `context`, `access`, `operator`, `error` | the input and the output |

mod access;
mod atomic_moves;
pub mod backup;
pub mod call;
mod change;
mod check;
mod client;
mod context;
mod control;
mod costs;
pub mod create;
mod databases;
pub mod definitions;
pub mod drain;
pub mod entrance;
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
pub mod layout;
mod links;
pub mod membership;
mod moving;
mod names;
mod node;
mod node_settings;
pub mod operator;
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

pub use access::{Access, Login};
pub use change::{Change, Plan};
pub use context::{Context, Entry};
pub use control::Control;
pub use error::{Error, ErrorKind, Outcome};
pub use health::{domains_json, goal_json, losses_json, remarks_json, versions_json};
pub use hints::WITHOUT_TLS;
pub use layout::examine;
pub use moving::KeyMoves;
pub use operator::Operator;
pub use progress::Progress;
pub use shoal_planner::plans::step::ArrivalRules;
pub use timeouts::{TimeLimits, now_ms};
