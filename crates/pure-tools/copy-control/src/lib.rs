//! The decisions of `shoal copy` that could lose data.
//! `docs/development/copy.md` has the reasons behind them.
//!
//! The machines take observations and return actions, and a cutover calls its steps through a trait.
//! `shoal-copy` carries both out with sockets, and the simulator does so with whole nodes.

mod closing;
mod control;
mod counters;
mod coverage;
pub mod cutover;
mod fault;
mod judge;
mod promotion;

pub use closing::{has_let_script_write, lets_scripts_write};
pub use control::{Action, Admission, Control, Observation, Settings};
pub use counters::{Counters, Finding, Heard};
pub use coverage::{Coverage, Gap};
pub use fault::Fault;
pub use judge::{Held, JudgedPermit, Origin, Primary, Ruling, judge};
pub use promotion::{Promotion, SourceSigns};
