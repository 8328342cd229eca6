//! The blocking client of a deployment: a server, a Sentinel group or a cluster.
//!
//! It collects requests into one batch for each node, and repeats them through redirections, failovers and
//! lost connections. The [`Router`] makes all decisions. A tool supplies its [`Servers`], because each has
//! its own logins, time limits and checks of a server's identity.

use crate::client::Client;
use crate::wait::Waiting;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_routing::{Endpoint, PAUSE_MS, Policy, Round, Route, Router, SlotMap, Verdict};
use std::collections::VecDeque;
use std::time::Duration;

/// A batch is sent when it has this number of requests, or more than these bytes.
const BATCH_REQUESTS_MAX: usize = 1000;
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// One or more commands about one key. They are sent and repeated together.
pub trait Request {
    fn key(&self) -> &[u8];

    fn database(&self) -> u64;

    /// The memory that the request needs while it waits.
    fn bytes(&self) -> usize;
}

/// The way in which a tool finds and reaches its servers.
pub trait Servers {
    type Request: Request;
    type Error;

    /// Asks for the present primaries.
    ///
    /// # Errors
    /// The primaries are not known. No request is sent until a later call succeeds.
    fn find(&mut self) -> Result<SlotMap, Failure<Self::Error>>;

    /// Selects the batch's database at its node, and calls [`Batch::queue`] and then [`Batch::next_answer`].
    /// After `Ok`, the rest of the batch counts as done.
    ///
    /// # Errors
    /// The connection has failed, or the tool cannot use an answer. The second failure is final, because
    /// an answered request is never repeated.
    fn exchange(&mut self, batch: &mut Batch<'_, Self::Request>) -> Result<(), Failure<Self::Error>>;

    /// Precedes each pause, so that the tool can tell its user about a long wait.
    fn see_wait(&mut self, _waiting: &Waiting, _trouble: &Trouble<Self::Error>) {}
}

/// An error of [`Servers`].
#[derive(Debug)]
pub enum Failure<E> {
    /// The cause can end without help, as a failover does.
    Passing(E),
    Final(E),
}

/// The last reason for which a request has no answer.
#[derive(Debug)]
pub enum Trouble<E> {
    /// This slot has no owner.
    Unserved(u16),
    /// The node at `address` has answered with a redirection or a temporary error.
    Refused {
        address: String,
        key: Vec<u8>,
        error: String,
    },
    Failed(E),
}

pub struct Deployment<S: Servers> {
    pub servers: S,
    router: Router,
    /// The requests that are not sent yet, by the index of their node.
    queues: Vec<Queue<S::Request>>,
    /// The requests for the next round. They are at most those of one batch for each node.
    repeated: Vec<Routed<S::Request>>,
    /// The reason why the last of these is repeated.
    trouble: Option<Trouble<S::Error>>,
}

/// The requests for one node and one database, in the order of their replies.
pub struct Batch<'a, R> {
    router: &'a mut Router,
    node: usize,
    database: u64,
    requests: VecDeque<Routed<R>>,
    /// The number of commands of each request. `None` until they are queued.
    commands: Option<usize>,
    repeated: &'a mut Vec<Routed<R>>,
    /// The key and the error of the last repeated request.
    refusal: Option<(Vec<u8>, String)>,
}

pub struct Answer<R> {
    pub request: R,
    /// One for each command. Errors among them are final.
    pub replies: Vec<Value>,
    /// An earlier attempt has lost its reply, so the request may have run twice.
    pub is_doubtful: bool,
}

struct Routed<R> {
    request: R,
    route: Route,
    needs_asking: bool,
}

struct Queue<R> {
    requests: VecDeque<Routed<R>>,
    bytes: usize,
}

impl<R> Default for Queue<R> {
    fn default() -> Self {
        Self { requests: VecDeque::new(), bytes: 0 }
    }
}

impl<S: Servers> Deployment<S> {
    /// `map` has the primaries that `servers` know now.
    pub fn new(servers: S, policy: Policy, map: SlotMap) -> Self {
        let router = Router::new(policy, map);
        Self { servers, router, queues: Vec::new(), repeated: Vec::new(), trouble: None }
    }

    pub fn router(&self) -> &Router {
        &self.router
    }

    /// Takes primaries that the tool has found itself. No request may wait.
    pub fn set_map(&mut self, map: SlotMap) {
        self.router.set_map(map);
    }

    /// [`Servers::exchange`] gets the answer now or later, and not in the order of the requests.
    ///
    /// # Errors
    /// See [`Deployment::finish`].
    pub fn send(&mut self, request: S::Request) -> Result<(), Trouble<S::Error>> {
        let route = Route::new(Some(key_slot(request.key())));
        self.queue(request, route)?;
        if self.repeated.is_empty() { Ok(()) } else { self.finish() }
    }

    /// Waits until all requests have their answers.
    ///
    /// # Errors
    /// A failure was final, or the router has given up. Some requests can have run.
    pub fn finish(&mut self) -> Result<(), Trouble<S::Error>> {
        let waiting = Waiting::begin();
        loop {
            (0..self.queues.len()).try_for_each(|node| self.exchange(node))?;
            let Some(trouble) = self.trouble.take() else {
                self.router.end_rounds();
                return Ok(());
            };
            self.begin_round(&waiting, trouble)?;
            for Routed { request, route, .. } in std::mem::take(&mut self.repeated) {
                self.queue(request, route)?;
            }
        }
    }

    /// Pauses and renews the map, as far as the router asks for that.
    fn begin_round(
        &mut self,
        waiting: &Waiting,
        mut trouble: Trouble<S::Error>,
    ) -> Result<(), Trouble<S::Error>> {
        while let Some(round) = self.router.next_round(waiting.elapsed().as_millis() as u64) {
            match round {
                Round::AtOnce => return Ok(()),
                Round::WithNewMap => {}
                Round::AfterPause => {
                    self.servers.see_wait(waiting, &trouble);
                    std::thread::sleep(Duration::from_millis(PAUSE_MS));
                }
            }
            match self.servers.find() {
                Ok(map) => {
                    self.router.set_map(map);
                    return Ok(());
                }
                Err(Failure::Passing(error)) => trouble = Trouble::Failed(error),
                Err(Failure::Final(error)) => return Err(self.abandon(Trouble::Failed(error))),
            }
            self.router.see_no_map();
        }
        Err(self.abandon(trouble))
    }

    fn queue(&mut self, request: S::Request, mut route: Route) -> Result<(), Trouble<S::Error>> {
        let Some(destination) = self.router.destination(&route) else {
            self.router.see_unsent(&mut route);
            self.trouble = Some(Trouble::Unserved(key_slot(request.key())));
            self.repeated.push(Routed { request, route, needs_asking: false });
            return Ok(());
        };
        let node = destination.node;
        self.queues.resize_with(self.queues.len().max(node + 1), Queue::default);
        let first = self.queues[node].requests.front();
        if first.is_some_and(|first| first.request.database() != request.database()) {
            self.exchange(node)?;
        }
        let queue = &mut self.queues[node];
        queue.bytes += request.bytes();
        queue.requests.push_back(Routed { request, route, needs_asking: destination.needs_asking });
        if queue.bytes > BATCH_BYTES_MAX || queue.requests.len() >= BATCH_REQUESTS_MAX {
            self.exchange(node)?;
        }
        Ok(())
    }

    /// Sends the queue of a node, and reads the replies.
    fn exchange(&mut self, node: usize) -> Result<(), Trouble<S::Error>> {
        let Queue { requests, .. } = std::mem::take(&mut self.queues[node]);
        let Some(database) = requests.front().map(|first| first.request.database()) else { return Ok(()) };
        let mut batch = Batch {
            router: &mut self.router,
            node,
            database,
            requests,
            commands: None,
            repeated: &mut self.repeated,
            refusal: None,
        };
        let outcome = self.servers.exchange(&mut batch);
        if let Some((key, error)) = batch.refusal.take() {
            self.trouble = Some(Trouble::Refused { address: batch.endpoint().address(), key, error });
        }
        match outcome {
            Ok(()) => Ok(()),
            Err(Failure::Passing(error)) => match batch.repeat_rest() {
                Verdict::Again => {
                    self.trouble = Some(Trouble::Failed(error));
                    Ok(())
                }
                Verdict::Final => Err(self.abandon(Trouble::Failed(error))),
            },
            Err(Failure::Final(error)) => Err(self.abandon(Trouble::Failed(error))),
        }
    }

    /// Drops all waiting requests, so that a tool can still clean up with new ones.
    fn abandon(&mut self, trouble: Trouble<S::Error>) -> Trouble<S::Error> {
        self.queues.clear();
        self.repeated.clear();
        self.trouble = None;
        self.router.end_rounds();
        trouble
    }
}

impl<R: Request> Batch<'_, R> {
    /// The index of the node in the map. After `ASK`, it can be a node that [`Servers::find`] has not named.
    pub fn node(&self) -> usize {
        self.node
    }

    pub fn endpoint(&self) -> &Endpoint {
        self.router.map().node(self.node)
    }

    pub fn database(&self) -> u64 {
        self.database
    }

    /// Calls `queue` for each request with each number below `commands`. It must queue one command.
    pub fn queue(&mut self, client: &mut Client, commands: usize, queue: impl Fn(&mut Client, &R, usize)) {
        self.commands = Some(commands);
        for Routed { request, needs_asking, .. } in &self.requests {
            for command in 0..commands {
                if *needs_asking {
                    client.queue(&["ASKING"]);
                }
                queue(client, request, command);
            }
        }
    }

    /// Reads replies until a request has its answer. Returns `None` at the end of the batch.
    ///
    /// # Errors
    /// `receive` has failed.
    pub fn next_answer<E>(
        &mut self,
        mut receive: impl FnMut() -> Result<Value, E>,
    ) -> Result<Option<Answer<R>>, E> {
        while let Some(first) = self.requests.front_mut() {
            let commands = self.commands.unwrap_or(0);
            let mut replies = Vec::with_capacity(commands);
            for _ in 0..commands {
                if first.needs_asking {
                    receive()?;
                }
                replies.push(receive()?);
            }
            let mut errors = replies.iter().filter_map(Value::as_error);
            let obstacle = errors.find(|error| {
                self.router.see_error(&mut first.route, self.node, error.as_bytes()) == Verdict::Again
            });
            let Some(routed) = self.requests.pop_front() else { break };
            let Some(error) = obstacle else {
                let is_doubtful = routed.route.is_doubtful();
                return Ok(Some(Answer { request: routed.request, replies, is_doubtful }));
            };
            self.refusal = Some((routed.request.key().to_vec(), error.into_owned()));
            self.repeated.push(routed);
        }
        Ok(None)
    }

    /// Keeps the requests without replies for the next round, if the router allows that.
    fn repeat_rest(mut self) -> Verdict {
        for mut routed in self.requests.drain(..) {
            if self.commands.is_none() {
                self.router.see_unsent(&mut routed.route);
            } else if self.router.see_lost(&mut routed.route) == Verdict::Final {
                return Verdict::Final;
            }
            self.repeated.push(routed);
        }
        Verdict::Again
    }
}
