//! Clients that write one new key after another, and record the confirmed ones.

use crate::Outcome;
use crate::site::{LIMIT, enter};
use shoal_client::wait_for;
use shoal_state_machine::Rng;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

const WRITERS: usize = 4;
/// The pause between two writes of a client.
const PAUSE: Duration = Duration::from_millis(10);
/// The number of writes after which a client stops. It bounds the memory of a run.
const WRITES_MAX: u64 = 1_000_000;
/// Enough confirmed writes to have reached each shard.
const PROGRESS_WRITES: usize = 100;

pub(super) struct Writers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    /// The names of keys. Each has its name as its value.
    confirmed: Mutex<Vec<String>>,
    must_stop: AtomicBool,
}

impl Writers {
    pub fn start(rng: &mut Rng) -> Self {
        let shared = Arc::new(Shared::default());
        let spawn = |writer| {
            let shared = Arc::clone(&shared);
            let rng = rng.fork();
            std::thread::spawn(move || write(writer, rng, &shared))
        };
        Self { threads: (0..WRITERS).map(spawn).collect(), shared }
    }

    pub fn confirmed(&self) -> Vec<String> {
        self.shared.confirmed().clone()
    }

    /// Waits until the cluster has confirmed further writes.
    pub fn await_progress(&self) -> Outcome<()> {
        let goal = self.shared.confirmed().len() + PROGRESS_WRITES;
        wait_for("confirmed writes", LIMIT, || self.shared.confirmed().len() >= goal)?;
        Ok(())
    }

    /// Stops the clients, and returns their confirmed keys.
    pub fn finish(self) -> Outcome<Vec<String>> {
        self.shared.must_stop.store(true, Relaxed);
        for thread in self.threads {
            thread.join().map_err(|_| "a writer has panicked")?;
        }
        Ok(std::mem::take(&mut self.shared.confirmed()))
    }
}

impl Shared {
    fn confirmed(&self) -> MutexGuard<'_, Vec<String>> {
        self.confirmed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Changes the node after each error.
fn write(writer: usize, mut rng: Rng, shared: &Shared) {
    let mut connection = None;
    for number in (0..WRITES_MAX).take_while(|_| !shared.must_stop.load(Relaxed)) {
        std::thread::sleep(PAUSE);
        let Some(mut client) = connection.take().or_else(|| enter(&mut rng)) else { continue };
        let key = format!("{writer}:{number}");
        if client.run(&["SET", &key, &key]).is_ok() {
            shared.confirmed().push(key);
            connection = Some(client);
        }
    }
}
