//! The thread that sends announcements of losses to the source, so that a slow server delays no stream.

use super::loss_review::{Announcement, Subject};
use shoal_client::{Address, Timeouts};
use shoal_manager::Access;
use shoal_source::Outcome;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// The time for a connection, and for a reply.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The recorder has at most one announcement open, which bounds both queues.
pub(super) struct Announcer {
    queue: Sender<Announcement>,
    results: Receiver<(Announcement, Option<Address>)>,
}

impl Announcer {
    pub fn start(access: Arc<Access>) -> Outcome<Self> {
        let (queue, queued) = mpsc::channel::<Announcement>();
        let (sender, results) = mpsc::channel();
        shoal_source::spawn("announce", move || {
            for announcement in queued {
                let address = send(&access, &announcement);
                // The backup may have ended.
                _ = sender.send((announcement, address));
            }
        })?;
        Ok(Self { queue, results })
    }

    pub fn add(&self, announcement: Announcement) {
        // The thread ends only with this queue.
        _ = self.queue.send(announcement);
    }

    /// An announcement that has ended, with the server that has accepted it.
    pub fn next_result(&self) -> Option<(Announcement, Option<Address>)> {
        self.results.try_recv().ok()
    }
}

/// A report goes to the first server that accepts it, and a withdrawal to all.
fn send(access: &Access, announcement: &Announcement) -> Option<Address> {
    let call = |address: &Address, words: [&str; 3]| {
        access.connect(address, Timeouts::all(ANSWER_LIMIT)).ok()?.call(&words).ok()
    };
    let addresses = &announcement.addresses;
    match &announcement.subject {
        Subject::Report(_, loss) => {
            let text = loss.to_string();
            let reply = |address| call(address, ["LOSS", "REPORT", &text]);
            addresses
                .iter()
                .find(|address| reply(address).is_some_and(|one| one.as_error().is_none()))
                .cloned()
        }
        Subject::Withdrawal(id) => {
            let replies =
                Vec::from_iter(addresses.iter().map(|address| call(address, ["LOSS", "DISMISS", id])));
            // An error ends the withdrawal too, because the user may have dismissed the entry already.
            replies.first()?.as_ref().and(addresses.first()).cloned()
        }
    }
}
