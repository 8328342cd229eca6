//! The decisions of `shoal copy` that could lose data.
//! `docs/development/copy.md` has the reasons behind them.
//!
//! The machines take observations and return actions.
//! `shoal-copy` carries these out with sockets, and the simulator does so with whole nodes.

mod control;
mod judge;
mod retries;
mod switch;

pub use control::{Action, Admission, Control, Observation, Settings};
pub use judge::{Held, Origin, Permit, Primary, Ruling, judge};
pub use retries::{Fault, RETRY_LIMIT_MS, RETRY_PAUSE_MS, Retries};
pub use switch::{Switch, SwitchPlan, SwitchStep};
