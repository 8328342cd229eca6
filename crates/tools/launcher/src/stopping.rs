//! Follows a node after its stop signal, so that the user learns what takes time, or why the node continues.
//!
//! A node that cannot save cancels its shutdown. Its log says so only if the disk has room, so INFO decides.

use std::time::Duration;

use shoal_client::{Client, ClientError};
use shoal_planner::NodeFault;
use shoal_planner::facts::Facts;
use shoal_protocol::ErrorCode;
use shoal_protocol::info::{info_field, info_number};

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const NEWS_INTERVAL: Duration = Duration::from_secs(5);
/// A node that answers for this time without a shutdown has cancelled it.
/// It begins one within a second, even with `hz 1`.
const REFUSAL_TIME: Duration = Duration::from_secs(2);
/// A script gets this time to end. The signal itself ends one that has not written.
const SCRIPT_TIME: Duration = Duration::from_secs(10);

/// The times count from the signal.
#[derive(Debug, Default)]
pub(crate) struct Stopping {
    looked_at: Duration,
    told_at: Duration,
    /// The first of the answers in a row that show no shutdown.
    idle_since: Option<Duration>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// The node takes time for this work.
    Works(&'static str),
    /// The node continues to run, for this reason.
    Refuses(String),
}

impl Stopping {
    /// Looks at the node, if that is due. `connect` returns `None` if the node does not answer.
    pub(crate) fn review(
        &mut self,
        elapsed: Duration,
        connect: impl FnOnce() -> Option<Client>,
    ) -> Option<News> {
        if elapsed < self.looked_at + LOOK_INTERVAL {
            return None;
        }
        match connect().map(|mut client| client.text(&["INFO"])) {
            Some(Err(error)) if is_busy(&error) && elapsed >= SCRIPT_TIME => {
                self.looked_at = elapsed;
                Some(News::Refuses("it runs a script that has written, and does not end".to_owned()))
            }
            info => self.judge(elapsed, info.and_then(Result::ok).as_deref()),
        }
    }

    fn judge(&mut self, elapsed: Duration, info: Option<&str>) -> Option<News> {
        self.looked_at = elapsed;
        let idle = info.filter(|info| info_field(info, "shutdown_in_milliseconds").is_none());
        self.idle_since = idle.and(self.idle_since.or(Some(elapsed)));
        if let Some((info, since)) = idle.zip(self.idle_since) {
            return (elapsed >= since + REFUSAL_TIME).then(|| News::Refuses(refusal(info)));
        }
        let work = match info {
            Some(_) => "hands over, or waits for its replicas",
            None => "saves its data, or does not answer",
        };
        (elapsed >= self.told_at + NEWS_INTERVAL).then(|| {
            self.told_at = elapsed;
            News::Works(work)
        })
    }
}

/// Makes a node end although it cannot save. Returns whether it has accepted that.
pub(crate) fn force(client: Option<Client>) -> bool {
    client.is_some_and(|mut client| {
        let outcome = match client.run(&["SHUTDOWN", "FORCE"]) {
            Err(error) if is_busy(&error) => client.run(&["SHUTDOWN", "NOSAVE", "NOW", "FORCE"]),
            outcome => outcome,
        };
        !matches!(outcome, Err(ClientError::Refused(_)))
    })
}

/// The advice after a refusal. `option` selects the directory.
pub(crate) fn advice(option: &str) -> String {
    format!(
        "Remove the cause, and repeat the command. `shoal down --force{option}` stops such a node without saving. That \
         loses the changes that no other node has."
    )
}

fn is_busy(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::Busy)
}

fn refusal(info: &str) -> String {
    let facts = Facts::read(info, "");
    match facts.faults.iter().find(|fault| matches!(fault, NodeFault::Disk { .. })) {
        _ if facts.has_full_disk() => "its disk is full".to_owned(),
        Some(fault) => format!("it {fault}"),
        None if info_number(info, "aof_rewrite_in_progress") == 1 => {
            "it writes its first append-only file".to_owned()
        }
        None => "it cannot save its data".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The news after each second, if the node gives these answers.
    fn news(answers: &[Option<&str>]) -> Vec<(u64, News)> {
        let mut stopping = Stopping::default();
        let judge = |(second, info): (u64, &Option<&str>)| {
            Some((second, stopping.judge(Duration::from_secs(second), *info)?))
        };
        (1..).zip(answers).filter_map(judge).collect()
    }

    #[test]
    fn a_node_that_answers_without_a_shutdown_has_refused() {
        let full = Some("disk_free_bytes:0\n");
        assert_eq!(news(&[full; 3]), [(3, News::Refuses("its disk is full".into()))]);
        assert_eq!(news(&[full, None, full, full]), []);
    }

    #[test]
    fn a_slow_node_is_named_every_few_seconds() {
        let answers = [[Some("shutdown_in_milliseconds:9\n"); 5], [None; 5]].concat();
        let expected = [
            (5, News::Works("hands over, or waits for its replicas")),
            (10, News::Works("saves its data, or does not answer")),
        ];
        assert_eq!(news(&answers), expected);
    }
}
