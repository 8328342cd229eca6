//! The main thread, I/O threads and clients in one thread. A seed chooses whose turn it is.
//!
//! ```text
//! client ──socket──▶ Worker::step_now ──▶ Mailbox ──▶ run_turn with a whole node
//!    ▲                     │    ▲                          │
//!    └───────socket────────┘    └───────── Mailbox ◀───────┘
//! ```
//!
//! Every message between threads arrives in every order that real threads could cause.
//! Each client knows the replies that it must receive, and their order.

mod client;

use super::crew::{Crew, Finish};
use super::worker::Worker;
use crate::clock::Clock;
use crate::connection::Stream;
use crate::listener::Listeners;
use crate::sockets::Sockets;
use client::Client;
use shoal_node::testing::{Fixture, TestHost};
use shoal_node::{Action, Host, Node, NodeLink};
use shoal_server_core::{Committed, Io, Turn, run_turn};
use shoal_state_machine::{Monotonic, Rng};
use std::cell::RefCell;
use std::os::unix::net::UnixStream;
use std::rc::Rc;

/// The seeds `A..B` of a longer run, from `cargo xtask sim --threads`.
const SEEDS_VARIABLE: &str = "SHOAL_SEEDS";
const SEEDS: std::ops::Range<u64> = 0..300;
const EVENTS: u32 = 600;
/// The rounds in which all replies must arrive at the end.
const LAST_ROUNDS: u32 = 3000;
/// The first client is never ended by others, and it changes the number of threads.
const CLIENTS: usize = 7;

type Workers = Rc<RefCell<Vec<Rc<RefCell<Option<Worker<NodeLink>>>>>>>;

struct World {
    rng: Rng,
    node: Node,
    io: TestIo,
    workers: Workers,
    clients: Vec<Client>,
}

struct TestIo {
    sockets: Sockets<NodeLink>,
    host: TestHost,
}

impl Io<Node> for TestIo {
    fn host(&mut self) -> &mut (dyn Host + 'static) {
        &mut self.host
    }

    fn receive(&mut self, node: &mut Node) {
        self.sockets.receive(node, &mut self.host);
    }

    fn perform(&mut self, _: &mut Node, action: Action) {
        if let Action::Resume(handle) = action {
            self.sockets.queue(handle);
        }
    }

    fn transfer(&mut self, _: &mut Node) {}

    fn send(&mut self, node: &mut Node, committed: &Committed) {
        self.sockets.send(node, &mut self.host, committed);
    }

    fn has_more(&self, _: &Node) -> bool {
        self.sockets.has_more()
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let Fixture { node, host, .. } =
            Fixture::with_configuration(&[("io-threads", "3"), ("io-threads-beyond-cores", "yes")]);
        let mut sockets = Sockets::new(Clock::new(), Listeners::default(), String::new()).unwrap();
        let workers = Workers::default();
        let hired = Rc::clone(&workers);
        let spawn = move |_, worker| {
            let entry = Rc::new(RefCell::new(Some(worker)));
            hired.borrow_mut().push(Rc::clone(&entry));
            let finish: Finish = Box::new(move || {
                if let Some(worker) = entry.take() {
                    worker.run();
                }
            });
            Ok(finish)
        };
        sockets.crew = Crew::with_spawn(sockets.waker().clone(), Box::new(spawn));
        let mut world =
            Self { rng: Rng::new(seed), node, io: TestIo { sockets, host }, workers, clients: Vec::new() };
        for number in 0..CLIENTS {
            let stream = world.connect();
            world.clients.push(Client::new(number, stream));
        }
        world
    }

    fn connect(&mut self) -> UnixStream {
        let (ours, theirs) = UnixStream::pair().unwrap();
        for stream in [&ours, &theirs] {
            stream.set_nonblocking(true).unwrap();
        }
        let stream = Stream::Unix(mio::net::UnixStream::from_std(theirs));
        self.io.sockets.welcome(&mut self.node, stream);
        ours
    }

    fn main_turn(&mut self) {
        self.io.sockets.wait(Turn { wake_at: None, has_more: true }, Monotonic(0)).unwrap();
        run_turn(&mut self.node, &mut self.io);
    }

    fn worker_step(&mut self) {
        let workers = self.workers.borrow();
        let index = self.rng.index(workers.len());
        if let Some(Some(worker)) = workers.get(index).map(|worker| worker.borrow_mut()).as_deref_mut() {
            worker.step_now();
        }
    }

    fn client_step(&mut self) {
        let index = self.rng.index(self.clients.len());
        if self.clients[index].is_ended() {
            let stream = self.connect();
            self.clients[index].reconnect(stream);
        }
        let rng = &mut self.rng;
        match rng.below(4) {
            0 => client::ask(&mut self.clients, index, rng),
            1 | 2 => self.clients[index].send_a_piece(rng),
            _ => self.clients[index].receive(),
        }
    }

    fn run(mut self) {
        for _ in 0..EVENTS {
            match self.rng.below(10) {
                0..=4 => self.client_step(),
                5..=7 => self.worker_step(),
                _ => self.main_turn(),
            }
        }
        for _ in 0..LAST_ROUNDS {
            for client in &mut self.clients {
                client.send_all();
                client.receive();
            }
            if self.clients.iter().all(Client::has_everything) {
                return;
            }
            self.worker_step();
            self.worker_step();
            self.main_turn();
        }
        let waiting: Vec<String> = self.clients.iter().filter_map(Client::missing).collect();
        panic!("replies are missing:\n{}", waiting.join("\n"));
    }
}

#[test]
#[ignore = "long"]
fn replies_keep_their_order_with_threads_in_any_order() {
    let given = std::env::var(SEEDS_VARIABLE).ok();
    let given = given.as_deref().and_then(|text| text.split_once(".."));
    let seeds = given.map_or(SEEDS, |(first, end)| first.parse().unwrap()..end.parse().unwrap());
    for seed in seeds {
        let outcome = std::panic::catch_unwind(|| World::new(seed).run());
        assert!(outcome.is_ok(), "seed {seed} failed; {SEEDS_VARIABLE}={seed}..{} repeats it", seed + 1);
    }
}
