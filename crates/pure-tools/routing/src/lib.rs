//! The decisions that all tools share as clients of a server, a Sentinel group or a cluster. The crate is
//! pure: `shoal_client::Deployment` has the sockets and the clock.
//!
//! | type | decides |
//! |---|---|
//! | [`Router`] | where a request goes, whether it may be sent again, and when to give up |
//! | [`Trail`] | whether one request follows a further redirection. It needs no map, so it suits a prompt |
//! | [`SlotMap`] | which node has a slot |
//! | [`FailureSeries`] | when a series of failures has lasted too long |

mod failure_series;
mod router;
mod slot_map;
mod trail;

pub use failure_series::FailureSeries;
pub use router::{Destination, Policy, Round, Route, Router, Verdict};
pub use slot_map::{Endpoint, SlotMap};
pub use trail::{Hop, Pace, REDIRECTIONS_MAX, Trail};

/// The time between two attempts, if the nodes need time.
pub const PAUSE_MS: u64 = 100;
/// The time for which a tool usually waits for a deployment. A failover takes less.
pub const RETRY_LIMIT_MS: u64 = 60_000;
