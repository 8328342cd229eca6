//! Replies that take long to write. They show one moment, but other commands run meanwhile.
//!
//! | kind | for | memory |
//! |---|---|---|
//! | steps on a frozen view | replies that list elements, and DUMP | one slice |
//! | a [`Listing`] | KEYS | some slices, and the names of changed keys |
//! | another thread, on frozen views (`aside`) | computed replies (SINTER, SORT) | the whole reply |
//! | a [`Task`] of another crate | search | the whole reply |
//!
//! A handler writes the first slice itself, so most commands end without a view.
//! Otherwise it leaves a [`LongRead`] in its effects.

mod aside;
mod begin;
mod job;

pub use begin::{leave_to, many_elements, read_value_in_steps, sets_aside};
pub(crate) use begin::{lists_in_steps, read_in_steps};
pub use job::{Job, Pending};

use crate::account::Kept;
use crate::database::Listing;
use crate::entry::Value;
use crate::garbage::Garbage;
use crate::keyspace::Keyspace;
use aside::Aside;
use shoal_protocol::{Command, OwnedRequest, Reply};
use std::fmt;
use std::sync::Arc;

/// The reply, for one step of limited work.
#[derive(Debug)]
pub struct Slice<'a, 'r> {
    pub reply: &'a mut Reply<'r>,
    /// The step ends when this much output is pending.
    until_bytes: usize,
}

impl<'a, 'r> Slice<'a, 'r> {
    #[inline]
    fn new(reply: &'a mut Reply<'r>, bytes: usize) -> Self {
        Self { until_bytes: reply.waiting_bytes().saturating_add(bytes), reply }
    }

    #[inline]
    pub fn has_room(&self) -> bool {
        self.reply.waiting_bytes() < self.until_bytes && !self.reply.is_cut()
    }

    pub fn room_bytes(&self) -> usize {
        self.until_bytes.saturating_sub(self.reply.waiting_bytes())
    }

    /// Counts work that writes nothing, as a number of written bytes.
    #[inline]
    pub fn spend(&mut self, bytes: usize) {
        self.until_bytes = self.until_bytes.saturating_sub(bytes);
    }
}

/// Writes the next slice, with at least one element. Returns true at the end.
type SliceWriter = Box<dyn FnMut(Value<'_>, &mut Slice<'_, '_>) -> bool + Send>;

/// A long read that keeps its own views.
pub trait Task: Send {
    /// See [`LongRead::is_ready`].
    fn is_ready(&self) -> bool;

    fn step(&mut self, keys: &Keyspace, reply: &mut Reply<'_>) -> Progress;
}

enum Work {
    Task(Box<dyn Task>),
    Steps(SliceWriter),
    Listing(Listing),
    Aside(Box<Aside>),
}

/// The result of one step of a [`LongRead`].
#[derive(Debug)]
pub enum Progress {
    /// More steps must follow.
    Continues,
    /// The next step can follow after this job has run.
    Needs(Job),
    /// The reply is complete. Another thread has worked on it for this time.
    Ended { elsewhere_us: u64 },
}

/// The rest of a reply.
pub struct LongRead {
    views: Vec<Arc<Kept>>,
    work: Work,
}

impl LongRead {
    /// Whether a step can do anything now.
    pub fn is_ready(&self) -> bool {
        match &self.work {
            Work::Aside(aside) => !aside.is_running(),
            Work::Task(task) => task.is_ready(),
            Work::Steps(_) | Work::Listing(_) => true,
        }
    }

    /// Writes about `slice_bytes` of the reply. `call` is the command that has begun the read.
    pub fn step(
        &mut self,
        keys: &Keyspace,
        call: (&'static Command, &OwnedRequest),
        reply: &mut Reply<'_>,
        slice_bytes: usize,
    ) -> Progress {
        let has_ended = match &mut self.work {
            Work::Steps(step) => match self.views.first().map(|view| view.contents()) {
                Some(Garbage::Entry(entry)) => step(entry.value(), &mut Slice::new(reply, slice_bytes)),
                _ => unreachable!("steps have the view of one key"),
            },
            Work::Listing(listing) => listing.step(keys, reply, slice_bytes),
            Work::Task(task) => return task.step(keys, reply),
            Work::Aside(aside) => {
                let (command, request) = call;
                return aside.step(keys, command, request, reply);
            }
        };
        if has_ended { Progress::Ended { elsewhere_us: 0 } } else { Progress::Continues }
    }

    /// The old values of this read. Reads with the same view count equal shares.
    /// They are a part of [`Keyspace::view_memory`].
    pub fn view_bytes(&self) -> usize {
        self.views.iter().map(|view| view.booked_bytes() / Arc::strong_count(view)).sum()
    }

    /// The other memory of the read.
    pub fn own_bytes(&self) -> usize {
        if let Work::Listing(listing) = &self.work { listing.held_bytes() } else { 0 }
    }

    /// Ends the read, complete or not. Returns the old values that nothing needs any more.
    pub fn end(self) -> Vec<Garbage> {
        drop(self.work);
        self.views.into_iter().filter_map(Kept::release).collect()
    }
}

impl fmt::Debug for LongRead {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("LongRead").field("views", &self.views.len()).finish_non_exhaustive()
    }
}
