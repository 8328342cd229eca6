//! A queue of messages to one thread.

use super::sync::{Mutex, MutexGuard};
use std::sync::PoisonError;

/// See the module's comment. Senders add several messages at once, and the reader takes all of them.
/// So the lock is held rarely and briefly.
#[derive(Debug)]
pub(crate) struct Mailbox<T>(Mutex<State<T>>);

#[derive(Debug)]
struct State<T> {
    messages: Vec<T>,
    /// The reader waits for a signal of the next sender.
    is_reader_asleep: bool,
}

impl<T> Mailbox<T> {
    pub fn new() -> Self {
        Self(Mutex::new(State { messages: Vec::new(), is_reader_asleep: false }))
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        // A panic ends the process, so no thread sees what it has left.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves all messages of `batch` to the reader. Returns true if the caller must wake it.
    #[must_use]
    pub fn send(&self, batch: &mut Vec<T>) -> bool {
        let mut state = self.lock();
        state.messages.append(batch);
        std::mem::take(&mut state.is_reader_asleep)
    }

    /// Moves all messages to the end of `messages`.
    pub fn take(&self, messages: &mut Vec<T>) {
        let mut state = self.lock();
        state.is_reader_asleep = false;
        if messages.is_empty() {
            std::mem::swap(messages, &mut state.messages);
        } else {
            messages.append(&mut state.messages);
        }
    }

    pub fn has_messages(&self) -> bool {
        !self.lock().messages.is_empty()
    }

    /// Announces that the reader will sleep. Returns false if it must not, because there are messages.
    #[must_use]
    pub fn can_sleep(&self) -> bool {
        let mut state = self.lock();
        state.is_reader_asleep = state.messages.is_empty();
        state.is_reader_asleep
    }
}
