//! A client that writes new keys to a cluster all the time, and then checks that no confirmed one is lost.

use crate::Outcome;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_protocol::redirection::Redirection;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Short limits let the writer notice a silent failure, so that its pauses are those of the cluster.
const TIMEOUTS: Timeouts =
    Timeouts { connect: Some(Duration::from_millis(250)), reply: Some(Duration::from_millis(500)) };
/// The interval between two attempts. It leaves the processors to the servers.
const PACE: Duration = Duration::from_millis(5);
/// The time in which the cluster must serve a key again.
const LIMIT: Duration = Duration::from_secs(300);
/// This many consecutive keys reach all shards of a small cluster.
const KEYS_OF_ALL_SHARDS: u64 = 30;
/// The number of clients that read the keys. One would hardly be faster than the writer.
const READERS: usize = 8;
const REDIRECTIONS_MAX: usize = 4;

/// The way into a cluster.
#[derive(Clone, Debug)]
pub struct Entrance {
    /// The hosts that the client asks in turn if it does not know the owner of a key.
    pub hosts: Vec<String>,
    pub port: u16,
    pub password: String,
}

/// A thread that writes until this value is dropped.
pub struct Writer {
    entrance: Entrance,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The keys with lower numbers are confirmed.
    confirmed: AtomicU64,
    longest_pause_ms: AtomicU64,
    is_paused: AtomicBool,
}

impl Writer {
    pub fn start(entrance: Entrance) -> Self {
        let progress = Arc::new(Progress::default());
        let shared = Arc::downgrade(&progress);
        let client = ClusterClient::new(entrance.clone());
        std::thread::spawn(move || write(client, &shared));
        Self { entrance, progress }
    }

    /// Stops or continues the writes. A write that has begun is still completed.
    pub fn set_paused(&self, is_paused: bool) {
        self.progress.is_paused.store(is_paused, Ordering::SeqCst);
    }

    /// Waits until all shards have confirmed further writes.
    ///
    /// # Errors
    /// They do not within the time limit.
    pub fn wait_for_writes(&self) -> Outcome<()> {
        let confirmed = || self.progress.confirmed.load(Ordering::SeqCst);
        let wanted = confirmed() + KEYS_OF_ALL_SHARDS;
        Ok(wait_for("further confirmed writes", LIMIT, || confirmed() >= wanted)?)
    }

    /// Reads all confirmed keys. Returns their number, and the longest pause of writes since the last call.
    ///
    /// # Errors
    /// A key is lost, or the cluster does not serve it.
    pub fn verify(&self) -> Outcome<String> {
        self.wait_for_writes()?;
        let pause_s = self.progress.longest_pause_ms.swap(0, Ordering::SeqCst) as f64 / 1000.0;
        let confirmed = self.progress.confirmed.load(Ordering::SeqCst);
        std::thread::scope(|scope| {
            let start = |first| scope.spawn(move || self.read((first as u64..confirmed).step_by(READERS)));
            let readers: Vec<_> = (0..READERS).map(start).collect();
            readers.into_iter().try_for_each(|reader| reader.join().map_err(|_| "a reader has panicked")?)
        })?;
        Ok(format!("all {confirmed} keys are there, the longest pause of writes was {pause_s:.1} s"))
    }

    fn read(&self, numbers: impl Iterator<Item = u64>) -> Outcome<()> {
        let mut client = ClusterClient::new(self.entrance.clone());
        for number in numbers {
            let key = client.key(number);
            let value = wait_for(&format!("a reply for {key}"), LIMIT, || client.attempt(&["GET", &key]))?;
            if value.as_bytes() != Some(key.as_bytes()) {
                return Err(format!("the confirmed key {key} is lost: {value:?}"));
            }
        }
        Ok(())
    }
}

fn write(mut client: ClusterClient, progress: &Weak<Progress>) {
    let mut confirmed_at = Instant::now();
    while let Some(progress) = progress.upgrade() {
        let key = client.key(progress.confirmed.load(Ordering::SeqCst));
        if progress.is_paused.load(Ordering::SeqCst) {
            confirmed_at = Instant::now();
        } else if client.attempt(&["SET", &key, &key]).is_some() {
            let pause_ms = u64::try_from(confirmed_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            confirmed_at = Instant::now();
            progress.longest_pause_ms.fetch_max(pause_ms, Ordering::SeqCst);
            progress.confirmed.fetch_add(1, Ordering::SeqCst);
        }
        std::thread::sleep(PACE);
    }
}

type Place = (String, u16);

/// A client that follows redirections.
struct ClusterClient {
    entrance: Entrance,
    /// The node that has served the last request.
    current: Option<Place>,
    turn: usize,
    connections: BTreeMap<Place, Client>,
}

impl ClusterClient {
    fn new(entrance: Entrance) -> Self {
        Self { entrance, current: None, turn: 0, connections: BTreeMap::new() }
    }

    /// Writers with different entrances have different keys.
    fn key(&self, number: u64) -> String {
        format!("{}:{number}", self.entrance.hosts.first().map_or("", String::as_str))
    }

    /// Returns the reply, unless it is an error.
    fn attempt(&mut self, words: &[&str]) -> Option<Value> {
        let mut place = self.current.take().or_else(|| self.next_entrance())?;
        let mut reply = self.call(&place, words)?;
        for _ in 0..REDIRECTIONS_MAX {
            let Value::Error(text) = &reply else {
                self.current = Some(place);
                return Some(reply);
            };
            let redirection = Redirection::parse(text)?;
            place = (redirection.host, redirection.port);
            if redirection.is_ask {
                self.call(&place, &["ASKING"])?;
            }
            reply = self.call(&place, words)?;
        }
        None
    }

    fn next_entrance(&mut self) -> Option<Place> {
        self.turn += 1;
        let host = self.entrance.hosts.get(self.turn.checked_rem(self.entrance.hosts.len())?)?;
        Some((host.clone(), self.entrance.port))
    }

    /// Keeps the connection only if it works.
    fn call(&mut self, place: &Place, words: &[&str]) -> Option<Value> {
        let mut client = self.connections.remove(place).or_else(|| self.connect(place))?;
        let reply = client.call(words).ok()?;
        self.connections.insert(place.clone(), client);
        Some(reply)
    }

    fn connect(&self, (host, port): &Place) -> Option<Client> {
        let address = Address::Tcp { host: host.clone(), port: (*port).into() };
        let mut client = Client::connect(&address, TIMEOUTS).ok()?;
        client.run(&["AUTH", &self.entrance.password]).ok()?;
        Some(client)
    }
}
