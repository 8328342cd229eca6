//! One turn of an event loop: the only code that fixes the order of its work.
//!
//! ```text
//! receive ─▶ actions ─▶ work ─▶ transfer ─▶ commit ─▶ send ─▶ actions
//! ```
//!
//! The server, the simulator and the tests run the same turns. They differ in [`Io`].

use shoal_state_machine::Monotonic;

/// The number of rounds in which actions cause further actions. The rest waits for the next turn.
const ACTION_ROUNDS: usize = 16;

/// A program without its sockets.
pub trait Service {
    /// The interface for work that must happen at once.
    type Host: ?Sized;
    /// Work that the program asks the event loop to do later in the turn.
    type Action;

    /// Returns the new actions, in their order.
    fn take_actions(&mut self) -> Vec<Self::Action>;

    /// Runs timers and a slice of the background work.
    fn work(&mut self, host: &mut Self::Host);

    /// Makes the changes of this turn as safe as the configuration requires. Replies are sent afterwards.
    fn commit(&mut self, host: &mut Self::Host);

    /// The time at which the next turn must begin, even without input.
    fn wake_at(&self) -> Option<Monotonic>;

    /// Whether the next turn has work to do already.
    fn has_more(&self) -> bool;
}

/// The outside world of a service: sockets, simulated links or the clients of a test.
pub trait Io<S: Service> {
    fn host(&mut self) -> &mut S::Host;

    /// Passes all input to the service: messages of other threads, signals and requests.
    fn receive(&mut self, service: &mut S);

    fn perform(&mut self, service: &mut S, action: S::Action);

    /// Moves the bytes of snapshots between files or processes and the service.
    fn transfer(&mut self, service: &mut S);

    /// Sends the waiting output, and then closes the connections that have ended.
    fn send(&mut self, service: &mut S, committed: &Committed);

    /// Whether input is left that no event will report.
    fn has_more(&self, service: &S) -> bool;
}

/// Proves that [`Service::commit`] has run. Only [`run_turn`] can create it, so no reply is sent before its
/// change is safe.
#[derive(Debug)]
pub struct Committed(());

/// The result of a turn. It tells the event loop what to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    pub wake_at: Option<Monotonic>,
    /// The next turn must follow at once.
    pub has_more: bool,
}

/// Runs one turn. The caller waits for events afterwards.
pub fn run_turn<S: Service>(service: &mut S, io: &mut impl Io<S>) -> Turn {
    io.receive(service);
    let mut has_actions = perform_actions(service, io);
    service.work(io.host());
    io.transfer(service);
    service.commit(io.host());
    io.send(service, &Committed(()));
    has_actions |= perform_actions(service, io);
    Turn { wake_at: service.wake_at(), has_more: has_actions || io.has_more(service) || service.has_more() }
}

/// Performs the actions of the service. Returns true if it has caused more of them than one turn may perform.
fn perform_actions<S: Service>(service: &mut S, io: &mut impl Io<S>) -> bool {
    for _ in 0..ACTION_ROUNDS {
        let actions = service.take_actions();
        if actions.is_empty() {
            return false;
        }
        for action in actions {
            io.perform(service, action);
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program whose steps are written down. Each action causes another one while `left` is positive.
    #[derive(Default)]
    struct Recorder {
        left: usize,
    }

    impl Service for Recorder {
        type Host = Vec<&'static str>;
        type Action = ();

        fn take_actions(&mut self) -> Vec<()> {
            vec![(); usize::from(self.left > 0)]
        }

        fn work(&mut self, host: &mut Self::Host) {
            host.push("work");
        }

        fn commit(&mut self, host: &mut Self::Host) {
            host.push("commit");
        }

        fn wake_at(&self) -> Option<Monotonic> {
            Some(Monotonic(7))
        }

        fn has_more(&self) -> bool {
            false
        }
    }

    impl Io<Recorder> for Vec<&'static str> {
        fn host(&mut self) -> &mut Self {
            self
        }

        fn receive(&mut self, service: &mut Recorder) {
            service.left = service.left.max(1);
            self.push("receive");
        }

        fn perform(&mut self, service: &mut Recorder, (): ()) {
            service.left -= 1;
            self.push("perform");
        }

        fn transfer(&mut self, _: &mut Recorder) {
            self.push("transfer");
        }

        fn send(&mut self, service: &mut Recorder, _: &Committed) {
            service.left += 1;
            self.push("send");
        }

        fn has_more(&self, _: &Recorder) -> bool {
            false
        }
    }

    #[test]
    fn changes_are_safe_before_replies_are_sent() {
        let mut steps = Vec::new();
        let turn = run_turn(&mut Recorder::default(), &mut steps);
        assert_eq!(steps, ["receive", "perform", "work", "transfer", "commit", "send", "perform"]);
        assert_eq!(turn, Turn { wake_at: Some(Monotonic(7)), has_more: false });
    }

    #[test]
    fn endless_actions_do_not_block_the_loop() {
        let mut steps = Vec::new();
        let mut service = Recorder { left: 1000 };
        assert!(run_turn(&mut service, &mut steps).has_more);
        assert_eq!(steps.iter().filter(|step| **step == "perform").count(), 2 * ACTION_ROUNDS);
    }
}
