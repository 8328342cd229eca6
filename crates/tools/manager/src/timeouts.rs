//! Time limits for everything that the manager waits for.
//!
//! | option | limited time |
//! |---|---|
//! | `--cluster-connect-timeout` | a connection to one node |
//! | `--cluster-reply-timeout` | a node's answer to one command |
//! | `--cluster-wait-timeout` | agreement between nodes, for example while they join |
//! | `--cluster-timeout` | one MIGRATE, and a migration with CLUSTER MIGRATESLOTS that makes no progress |

use crate::context::Context;
use crate::control::Control;
use crate::error::{Error, ErrorKind, Outcome};
use crate::operator::Operator;
use shoal_client::Waiting;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The maximum time for a MIGRATE, as a multiple of its timeout.
/// The server restarts the timeout for every part of a large value.
const MIGRATE_TIMEOUTS_MAX: u32 = 10;

/// The interval between two checks while waiting for nodes.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The likely cause of a wait for news that travel between the nodes.
pub(crate) const SLOW_GOSSIP: &str = "This usually takes a few seconds. If it lasts, a firewall probably blocks a bus port (port + 10000, or cluster-port).";

#[derive(Clone, Copy, Debug)]
pub struct TimeLimits {
    pub connect: Duration,
    pub reply: Duration,
    pub wait: Duration,
    /// MIGRATE takes this number as it is.
    pub migrate_ms: i64,
}

impl Default for TimeLimits {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            reply: Duration::from_secs(30),
            wait: Duration::from_secs(120),
            migrate_ms: 60_000,
        }
    }
}

impl TimeLimits {
    /// The time that the reply to MIGRATE may take.
    pub(crate) fn reply_to_migrate(&self) -> Duration {
        let migrate = Duration::from_millis(u64::try_from(self.migrate_ms).unwrap_or(0));
        self.reply.saturating_add(migrate.saturating_mul(MIGRATE_TIMEOUTS_MAX))
    }
}

/// The time limit of a wait. It tells the operator about a wait that lasts.
pub(crate) struct Deadline {
    waiting: Waiting,
    limit: Duration,
    /// A cancellation ends the wait early.
    control: Control,
    operator: Operator,
}

impl Deadline {
    /// Creates a deadline for the reply of a node. The time starts now.
    pub(crate) fn of_answer(limit: Duration, operator: &Operator) -> Self {
        Self { waiting: Waiting::begin(), limit, control: Control::default(), operator: operator.clone() }
    }

    /// Creates a deadline for an agreement between nodes. The time starts now.
    pub(crate) fn of_wait(context: &Context) -> Self {
        let limit = context.access.limits.wait;
        Self { control: context.control.clone(), ..Self::of_answer(limit, &context.operator) }
    }

    /// Whether the time limit has passed, or the command is cancelled.
    pub(crate) fn has_passed(&self) -> bool {
        self.waiting.elapsed() >= self.limit || self.control.is_cancelled()
    }

    /// Says what the command waits for, if that is due. See [`Waiting::notice`].
    pub(crate) fn tell(&self, subject: impl FnOnce() -> String) {
        if let Some(line) = self.waiting.notice(subject) {
            self.operator.warn(&line);
        }
    }

    /// Sleeps until the next check. Returns false if the time limit has passed.
    pub(crate) fn allows_another_check(&self, subject: impl FnOnce() -> String) -> bool {
        if self.has_passed() {
            return false;
        }
        self.tell(subject);
        std::thread::sleep(CHECK_INTERVAL);
        true
    }

    /// Asks until `is_done` returns true. Returns false if the time limit passes before.
    pub(crate) fn wait(&self, subject: &str, mut is_done: impl FnMut() -> Outcome<bool>) -> Outcome<bool> {
        while !is_done()? {
            if !self.allows_another_check(|| subject.to_owned()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The error that says what is missing after the time limit, with advice.
    pub(crate) fn complain(&self, missing: &str, advice: &str) -> Error {
        let (kind, when) = match self.control.is_cancelled() {
            true => (ErrorKind::Cancelled, "At the interruption,".to_owned()),
            false => (ErrorKind::Timeout, format!("After {} (--cluster-wait-timeout)", shown(self.limit))),
        };
        Error::in_output(kind, format!("[ERR] {when} {missing}\n      {advice}"))
    }
}

/// The clock of this machine, in milliseconds since 1970.
pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Formats a time in whole seconds or in milliseconds.
pub(crate) fn shown(time: Duration) -> String {
    match time.as_millis() {
        milliseconds if milliseconds % 1000 == 0 => format!("{} s", milliseconds / 1000),
        milliseconds => format!("{milliseconds} ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_answers() {
        let limits = TimeLimits::default();
        assert_eq!(limits.reply_to_migrate(), Duration::from_secs(630));
        assert_eq!(TimeLimits { migrate_ms: -1, ..limits }.reply_to_migrate(), Duration::from_secs(30));
        assert_eq!(
            (shown(Duration::from_millis(1500)), shown(Duration::from_secs(2))),
            ("1500 ms".into(), "2 s".into())
        );
    }

    #[test]
    fn a_deadline_passes() {
        let mut context = Context::default();
        assert!(!Deadline::of_wait(&context).has_passed());
        context.access.limits.wait = Duration::ZERO;
        let deadline = Deadline::of_wait(&context);
        assert!(deadline.has_passed());
        let error = deadline.complain("node a does not know node b.", "Look at b.");
        assert_eq!(error.kind, ErrorKind::Timeout);
        let expected = "After 0 s (--cluster-wait-timeout) node a does not know node b.\n      Look at b.";
        assert_eq!(error.to_string(), expected);
    }
}
