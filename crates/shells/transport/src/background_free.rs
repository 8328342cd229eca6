//! Frees memory in a separate thread, so that the executor does not have to.
//! The thread also returns unused pages to the system.

use shoal_process::allocator;
use shoal_state_machine::Monotonic;
use shoal_store::Garbage;
use shoal_system::give_way;
use shoal_system::processors::{Work, run_as};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

/// The maximum number of waiting objects. Above it, the caller frees the objects itself.
const PENDING_MAX: usize = 100_000_000;

/// The time between two checks of the used memory.
const LOOK_INTERVAL_MS: u64 = 1000;
/// Smaller changes of the used memory leave few unused pages.
const CHANGE_MIN_BYTES: u64 = 256 * 1024;
/// The number of checks after a change at which old pages are returned.
/// Until the second one, they are old enough.
const LOOKS_AFTER_CHANGE: u8 = 2;
/// The caller itself returns pages up to this size.
/// On a busy core, the thread gets too little time to keep up with writers.
const DIRECT_PURGE_MAX_BYTES: u64 = 64 * 1024 * 1024;

#[derive(Debug)]
enum Task {
    Free(Vec<Garbage>),
    ReturnPages,
    /// Returns all unused pages. The task owns a clone of [`BackgroundFree::purge_ticket`].
    Purge(Arc<()>),
}

/// The thread that frees memory.
#[derive(Debug)]
pub struct BackgroundFree {
    /// Has a second owner while a purge waits or runs.
    purge_ticket: Arc<()>,
    sender: Option<Sender<Task>>,
    pending: Arc<AtomicUsize>,
    thread: Option<JoinHandle<()>>,
    looked_at: Monotonic,
    /// The used memory at the last change, and the checks that are left since.
    used_bytes: u64,
    looks_left: u8,
}

impl BackgroundFree {
    pub fn start() -> Self {
        let (sender, receiver) = channel::<Task>();
        let pending = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&pending);
        let work = move || {
            run_as(Work::Background);
            give_way();
            for task in receiver {
                match task {
                    Task::ReturnPages => allocator::purge_old(),
                    Task::Purge(_ticket) => allocator::purge(),
                    Task::Free(garbage) => garbage.into_iter().for_each(|part| {
                        let objects = part.objects();
                        drop(part);
                        counter.fetch_sub(objects, Ordering::Relaxed);
                    }),
                }
            }
        };
        // If the thread cannot be started, the caller frees the memory. This is only slower.
        let thread = std::thread::Builder::new().name("freeing".to_owned()).spawn(work).ok();
        Self {
            purge_ticket: Arc::default(),
            sender: thread.is_some().then_some(sender),
            pending,
            thread,
            looked_at: Monotonic::default(),
            used_bytes: 0,
            looks_left: 0,
        }
    }

    /// Returns unused pages to the system if the used memory has changed lately. Call it regularly.
    /// Waits until no objects are left to free, so that few tasks queue up.
    pub fn return_pages(&mut self, now: Monotonic, used_bytes: u64) {
        if now.ms_since(self.looked_at) < LOOK_INTERVAL_MS || self.pending() > 0 {
            return;
        }
        self.looked_at = now;
        if used_bytes.abs_diff(self.used_bytes) >= CHANGE_MIN_BYTES {
            self.used_bytes = used_bytes;
            self.expect_unused_pages();
        }
        if let Some(left) = self.looks_left.checked_sub(1) {
            self.looks_left = left;
            let _ = self.sender.as_ref().map(|sender| sender.send(Task::ReturnPages));
        }
    }

    /// Returns all unused pages to the system, now or soon. They have this size.
    pub fn purge(&self, empty_bytes: u64) {
        if empty_bytes <= DIRECT_PURGE_MAX_BYTES {
            return allocator::purge();
        }
        if let Some(sender) = &self.sender
            && Arc::strong_count(&self.purge_ticket) == 1
        {
            let _ = sender.send(Task::Purge(Arc::clone(&self.purge_ticket)));
        }
    }

    /// Lets the next checks return pages, even if the used memory stays the same.
    pub fn expect_unused_pages(&mut self) {
        self.looks_left = LOOKS_AFTER_CHANGE;
    }

    /// The number of waiting objects.
    pub fn pending(&self) -> usize {
        self.pending.load(Ordering::Relaxed)
    }

    /// Frees objects in the thread, if possible.
    pub fn free(&self, garbage: Vec<Garbage>) {
        let objects = garbage.iter().map(Garbage::objects).sum::<usize>();
        if let Some(sender) = &self.sender
            && self.pending() + objects <= PENDING_MAX
        {
            self.pending.fetch_add(objects, Ordering::Relaxed);
            if sender.send(Task::Free(garbage)).is_err() {
                self.pending.fetch_sub(objects, Ordering::Relaxed);
            }
        }
    }
}

impl Drop for BackgroundFree {
    fn drop(&mut self) {
        self.sender = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
