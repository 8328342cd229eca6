//! The I/O threads, as the main thread sees them.

use super::mailbox::Mailbox;
use super::worker::{Desk, Worker, WorkerMessage};
use crate::connection::Connection;
use mio::{Registry, Waker};
use shoal_server_core::Handle;
use shoal_system::processors::{self, Work};
use std::io;
use std::sync::Arc;
use std::thread::Builder;

const STACK_BYTES: usize = 256 * 1024;

/// The number of an I/O thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ThreadId(u16);

impl ThreadId {
    /// The number in the name of the thread. The executor has 0.
    pub fn number(self) -> u8 {
        self.0 as u8 + 1
    }
}

/// See the module's comment.
pub(crate) struct Crew<L> {
    desk: Arc<Desk<L>>,
    threads: Vec<Thread<L>>,
    /// The connections at I/O threads, by handle.
    posts: Vec<Option<Post>>,
    /// The thread that gets the next connection.
    next: usize,
    spawn: Spawn<L>,
}

/// Lets a worker run. The name is for the thread.
pub(super) type Spawn<L> = Box<dyn FnMut(String, Worker<L>) -> io::Result<Finish>>;
/// Waits for the end of a worker that must stop.
pub(super) type Finish = Box<dyn FnOnce()>;

struct Thread<L> {
    registry: Registry,
    waker: Waker,
    messages: Arc<Mailbox<WorkerMessage<L>>>,
    /// The messages of this turn.
    outgoing: Vec<WorkerMessage<L>>,
    finish: Finish,
}

#[derive(Clone, Copy, Debug)]
struct Post {
    thread: ThreadId,
    is_recalled: bool,
}

impl<L: Send + 'static> Crew<L> {
    /// `waker` ends the waiting of the main thread.
    pub fn new(waker: Arc<Waker>) -> Self {
        Self::with_spawn(waker, Box::new(spawn_thread))
    }

    pub(super) fn with_spawn(waker: Arc<Waker>, spawn: Spawn<L>) -> Self {
        let desk = Arc::new(Desk { arrivals: Mailbox::new(), waker });
        Self { desk, threads: Vec::new(), posts: Vec::new(), next: 0, spawn }
    }

    /// The number of I/O threads.
    pub fn len(&self) -> usize {
        self.threads.len()
    }

    /// Starts one more thread.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn hire(&mut self) -> io::Result<()> {
        let messages = Arc::new(Mailbox::new());
        let (worker, registry, waker) = Worker::new(Arc::clone(&messages), Arc::clone(&self.desk))?;
        let name = format!("io-{}", self.threads.len() + 1);
        let finish = (self.spawn)(name, worker)?;
        self.threads.push(Thread { registry, waker, messages, outgoing: Vec::new(), finish });
        Ok(())
    }

    /// Ends all threads, after they have sent what their clients can take.
    /// Returns all connections that they had.
    pub fn dismiss(&mut self) -> Vec<Box<Connection<L>>> {
        let mut connections = Vec::new();
        for thread in &mut self.threads {
            thread.outgoing.push(WorkerMessage::Stop);
        }
        self.send_messages();
        let registries = self.threads.drain(..).map(|thread| {
            (thread.finish)();
            thread.registry
        });
        let registries: Vec<Registry> = registries.collect();
        self.desk.arrivals.take(&mut connections);
        for connection in &mut connections {
            if let Some(ThreadId(thread)) = connection.watched_by.take() {
                let _ = registries[thread as usize].deregister(connection.stream.source());
            }
        }
        connections
    }

    /// The connections that have arrived since the last call.
    pub fn take_arrivals(&self, connections: &mut Vec<Box<Connection<L>>>) {
        if !self.threads.is_empty() {
            self.desk.arrivals.take(connections);
        }
    }

    pub fn has_arrivals(&self) -> bool {
        self.desk.arrivals.has_messages()
    }

    /// Whether the main thread can wait for events. After this, each arrival wakes it.
    pub fn can_sleep(&self) -> bool {
        self.threads.is_empty() || self.desk.arrivals.can_sleep()
    }

    /// Notes that a connection is at the main thread again. Returns true if it was recalled.
    pub fn arrived(&mut self, handle: Handle) -> bool {
        let post = self.posts.get_mut(handle.0 as usize).and_then(Option::take);
        post.is_some_and(|post| post.is_recalled)
    }

    /// Sends a connection to its thread, or to the next one if it has none, with the other messages of this
    /// turn.
    pub fn post(&mut self, mut connection: Box<Connection<L>>) {
        let handle = connection.handle;
        let (thread, is_new) = match connection.watched_by {
            Some(thread) => (thread, false),
            None => {
                self.next = (self.next + 1) % self.threads.len();
                (ThreadId(self.next as u16), true)
            }
        };
        connection.watched_by = Some(thread);
        let index = handle.0 as usize;
        if self.posts.len() <= index {
            self.posts.resize(index + 1, None);
        }
        self.posts[index] = Some(Post { thread, is_recalled: false });
        let message = if is_new { WorkerMessage::Join(connection) } else { WorkerMessage::Serve(connection) };
        self.threads[thread.0 as usize].outgoing.push(message);
    }

    /// Asks for a connection. It arrives with those that have new requests.
    pub fn recall(&mut self, handle: Handle) {
        if let Some(Some(post)) = self.posts.get_mut(handle.0 as usize)
            && !std::mem::replace(&mut post.is_recalled, true)
        {
            self.threads[post.thread.0 as usize].outgoing.push(WorkerMessage::Recall(handle));
        }
    }

    /// Ends the watch of a connection that is at the main thread and stays there.
    pub fn release(&mut self, connection: &mut Connection<L>) {
        if let Some(thread) = connection.watched_by.take()
            && let Some(thread) = self.threads.get_mut(thread.0 as usize)
        {
            let _ = thread.registry.deregister(connection.stream.source());
            thread.outgoing.push(WorkerMessage::Forget(connection.handle));
        }
    }

    /// Sends the messages of this turn.
    pub fn send_messages(&mut self) {
        for thread in &mut self.threads {
            if !thread.outgoing.is_empty() && thread.messages.send(&mut thread.outgoing) {
                // An error means that the thread has just been woken.
                let _ = thread.waker.wake();
            }
        }
    }
}

fn spawn_thread<L: Send + 'static>(name: String, worker: Worker<L>) -> io::Result<Finish> {
    let handle = Builder::new().name(name).stack_size(STACK_BYTES).spawn(|| {
        processors::run_as(Work::Requests);
        worker.run();
    })?;
    // A panic of a thread has already ended the process.
    Ok(Box::new(|| drop(handle.join())))
}

impl<L> Drop for Crew<L> {
    fn drop(&mut self) {
        for thread in &mut self.threads {
            thread.outgoing.push(WorkerMessage::Stop);
            let _ = thread.messages.send(&mut thread.outgoing);
            let _ = thread.waker.wake();
        }
        for thread in self.threads.drain(..) {
            (thread.finish)();
        }
    }
}
