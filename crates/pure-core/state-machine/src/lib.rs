//! The interface between the state machines of the server and the code that runs them.
//!
//! A machine is plain data. The shell is the code that runs it. The shell passes the time and one input. The
//! machine changes its state, appends outputs to an ordered list and reports the time of its next timer call.
//! A machine never reads a clock, a socket, a file or a global random generator. So the same code runs in
//! production and in the simulator, and every run can be replayed.

mod backoff;
mod random;
mod situations;
mod time;
mod timers;
mod waiver;

pub use backoff::Backoff;
pub use random::Rng;
pub use situations::{record_situation, take_situations};
pub use time::{Monotonic, Now};
pub use timers::Timers;

/// A state machine driven by a shell.
///
/// The shell calls [`Machine::handle`] for each input, in the order of the inputs. It calls
/// [`Machine::handle_timers`] at [`Machine::next_deadline`] or shortly after. After each call the shell
/// executes the outputs in their order.
pub trait Machine {
    /// An event that the machine must handle.
    type Input;
    /// An action that the shell must execute.
    type Output;

    /// Handles one input and appends the resulting actions to `outputs`.
    fn handle(&mut self, now: Now, input: Self::Input, outputs: &mut Vec<Self::Output>);

    /// Runs everything that is due at `now`. An early or repeated call is harmless.
    fn handle_timers(&mut self, now: Now, outputs: &mut Vec<Self::Output>);

    /// The time of the next [`Machine::handle_timers`] call, or `None` if no timer is set.
    fn next_deadline(&self) -> Option<Monotonic>;
}
