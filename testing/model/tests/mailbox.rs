//! The queue between threads, in every order in which its threads can run. Loom replaces the lock.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

use loom::sync::{Arc, Condvar, Mutex};
use loom::thread;
use mailbox::Mailbox;

#[path = "../../../crates/shells/event-loop/src/io_threads/mailbox.rs"]
mod mailbox;

mod sync {
    pub use loom::sync::{Mutex, MutexGuard};
}

/// The number of times that the system stops a running thread in favour of another one.
const PREEMPTIONS_MAX: usize = 3;

/// What a poll with its waker does.
#[derive(Default)]
struct Signal(Mutex<bool>, Condvar);

impl Signal {
    fn wake(&self) {
        *self.0.lock().unwrap() = true;
        self.1.notify_one();
    }

    fn wait(&self) {
        let mut is_set = self.0.lock().unwrap();
        while !*is_set {
            is_set = self.1.wait(is_set).unwrap();
        }
        *is_set = false;
    }
}

#[test]
fn no_message_is_lost_and_no_reader_sleeps_beside_messages() {
    let mut model = loom::model::Builder::new();
    // Without a bound, the number of orders is too large.
    model.preemption_bound = Some(PREEMPTIONS_MAX);
    model.check(|| {
        let mailbox = Arc::new(Mailbox::new());
        let signal = Arc::new(Signal::default());
        let senders = [[1, 2], [11, 12]].map(|numbers| {
            let (mailbox, signal) = (Arc::clone(&mailbox), Arc::clone(&signal));
            thread::spawn(move || {
                for number in numbers {
                    if mailbox.send(&mut vec![number]) {
                        signal.wake();
                    }
                }
            })
        });
        let mut taken = Vec::new();
        while taken.len() < 4 {
            mailbox.take(&mut taken);
            // A lost signal would be a deadlock here, which loom reports.
            if taken.len() < 4 && mailbox.can_sleep() {
                signal.wait();
            }
        }
        for sender in senders {
            sender.join().unwrap();
        }
        let of =
            |range: std::ops::Range<i32>| taken.iter().copied().filter(move |number| range.contains(number));
        assert!(of(0..10).eq([1, 2]) && of(10..20).eq([11, 12]));
    });
}

#[test]
fn only_a_sleeping_reader_is_woken_and_only_once() {
    loom::model(|| {
        let mailbox = Mailbox::new();
        assert!(!mailbox.send(&mut vec![1]));
        assert!(!mailbox.can_sleep() && mailbox.has_messages());
        let mut taken = Vec::new();
        mailbox.take(&mut taken);
        assert!(mailbox.can_sleep());
        assert!(mailbox.send(&mut vec![2, 3]));
        assert!(!mailbox.send(&mut vec![4]));
        mailbox.take(&mut taken);
        assert_eq!(taken, [1, 2, 3, 4]);
    });
}
