//! The measures that a first attempt leaves out, because they cost time and are rarely needed. If an attempt
//! fails for the lack of one, the further attempts of its job take it.

use super::guesses::{CallSite, Guesses, Habits};
use shoal_server_core::Handle;

#[derive(Default)]
pub(super) struct Precautions {
    /// The clients whose scripts have met a node without memory. These scripts then see a full server.
    out_of_memory: Vec<Handle>,
    /// Commands first ask for the keys in other slots that are linked with theirs.
    expects_partners: bool,
    /// The calls in scripts that wait for their real replies, because a guess was wrong.
    wrong_guesses: Vec<CallSite>,
    /// The further time for which the participants wait while this node sends nothing.
    silence_ms: u64,
}

/// Each method that returns `bool` tells whether the precaution is new. Only then can another attempt help.
impl Precautions {
    pub fn expect_out_of_memory(&mut self, client: Handle) -> bool {
        let is_new = !self.is_out_of_memory(client);
        if is_new {
            self.out_of_memory.push(client);
        }
        is_new
    }

    pub fn expect_partners(&mut self) -> bool {
        !std::mem::replace(&mut self.expects_partners, true)
    }

    /// `stall_ms` is the time for which one computation has kept this node from sending.
    pub fn expect_stall(&mut self, stall_ms: u64) -> bool {
        let is_new = stall_ms > self.silence_ms;
        if is_new {
            self.silence_ms = 2 * stall_ms;
        }
        is_new
    }

    /// Also makes all jobs of this node more careful with this call.
    pub fn stop_guessing(&mut self, site: CallSite, habits: &mut Habits) {
        if !self.wrong_guesses.contains(&site) {
            self.wrong_guesses.push(site);
            habits.doubt(site);
        }
    }
}

/// The settings of the next attempt.
impl Precautions {
    pub fn is_out_of_memory(&self, client: Handle) -> bool {
        self.out_of_memory.contains(&client)
    }

    pub fn expects_partners(&self) -> bool {
        self.expects_partners
    }

    pub fn guesses(&self) -> Guesses {
        Guesses::except(self.wrong_guesses.clone())
    }

    pub fn silence_ms(&self) -> u64 {
        self.silence_ms
    }
}
