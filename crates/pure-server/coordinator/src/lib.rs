//! The part of a node that is a client of its own cluster.
//!
//! ```text
//!  forwarding port ─▶ Forwarding ─┬─▶ the primary of the request's slot
//!                                 └─▶ Operation ─▶ Spanning ─▶ several shards
//!  ordinary port ───────────────────▶ Operation ───┘
//! ```
//!
//! The crate does not know `shoal-node`. It sees its node through the traits [`Base`], [`Host`], [`Router`]
//! and [`Surroundings`].

mod forwarding;
mod requests;
mod spanning;
mod surroundings;

pub use forwarding::{
    Arrival, Forwarding, Majority, Operation, OperationKind, Origin, Placement, Question, SCRIPTS_MAX,
    ShippedResults, all_keep_order, endpoint,
};
pub use requests::{database_named, has_one_key, login, selected_by};
pub use spanning::{
    FORBIDDEN_SERIES, KeptReplies, OwnLinks, Spanning, Surroundings, awaits_shards, begin_shard_reply,
    error_reply, find_command, search,
};
pub use surroundings::{Action, Base, Below, Host, Router, Stats};
