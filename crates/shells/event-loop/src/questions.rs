//! Questions of another thread about the state of a server, such as those of its metrics.
//! The server answers between two turns.

use mio::Waker;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// Questions that wait for the server. Only one thread asks, and it gives up after a while.
const WAITING_MAX: usize = 4;

/// The state that a server reports about itself.
#[derive(Clone, Debug, Default)]
pub struct ServerState {
    /// The lines of INFO, and of CLUSTER INFO in a cluster.
    pub info: String,
    /// Only clients of the same machine may use the server (`protected-mode`).
    pub is_protected: bool,
}

/// The end of the thread that asks.
#[derive(Clone, Debug)]
pub struct Asker {
    questions: SyncSender<SyncSender<ServerState>>,
    waker: Arc<Waker>,
}

/// The end of the server.
#[derive(Debug)]
pub struct Questions(Receiver<SyncSender<ServerState>>);

/// Makes both ends. `waker` ends the waiting of the server.
pub fn questions(waker: Arc<Waker>) -> (Asker, Questions) {
    let (sender, receiver) = sync_channel(WAITING_MAX);
    (Asker { questions: sender, waker }, Questions(receiver))
}

impl Asker {
    /// Asks the server for its state. Returns `None` if it does not answer in time.
    pub fn ask(&self, limit: Duration) -> Option<ServerState> {
        let (sender, answer) = sync_channel(1);
        self.questions.try_send(sender).ok()?;
        self.waker.wake().ok()?;
        answer.recv_timeout(limit).ok()
    }
}

impl Questions {
    /// Answers the questions that have arrived.
    pub fn answer(&self, mut describe: impl FnMut() -> ServerState) {
        while let Ok(question) = self.0.try_recv() {
            // The other thread may have given up.
            let _ = question.try_send(describe());
        }
    }
}
