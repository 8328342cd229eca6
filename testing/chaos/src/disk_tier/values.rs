//! A client that owns a range of keys, and knows the values that each of them may have.
//!
//! A value begins with the number of its last change. The rest is random, and follows from the key.

use crate::Outcome;
use crate::site::enter;
use shoal_client::{Client, ClientError};
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) const VALUE_BYTES: usize = 4000;
const PIPELINE: usize = 64;
/// The pause between two requests, which leaves the cores to the nodes.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Owner {
    keys: Range<u64>,
    /// The number of the last confirmed change of each key.
    versions: Vec<u64>,
    /// The changes that have ended with an error, and so may take effect at any time.
    uncertain: BTreeSet<(u64, u64)>,
    pub confirmed_changes: u64,
    rng: Rng,
}

impl Owner {
    pub fn new(keys: Range<u64>, rng: Rng) -> Self {
        let versions = keys.clone().map(|_| 0).collect();
        Self { keys, versions, uncertain: BTreeSet::new(), confirmed_changes: 0, rng }
    }

    pub fn fill(&mut self) -> Outcome<()> {
        let request = |key| vec![b"SET".to_vec(), name_of(key), value_of(key, 0)];
        self.for_all(request, |_, key, reply| match reply.as_error() {
            Some(error) => Err(format!("the key {key} is refused: {error}")),
            None => Ok(()),
        })
    }

    pub fn check_all(&mut self) -> Outcome<()> {
        self.for_all(|key| vec![b"GET".to_vec(), name_of(key)], Self::check)
    }

    /// Reads and changes random keys. It takes another node after each error.
    pub fn work(&mut self, must_stop: &AtomicBool) -> Outcome<()> {
        let mut connection = None;
        for version in (1..u64::MAX).take_while(|_| !must_stop.load(Ordering::Relaxed)) {
            std::thread::sleep(PAUSE);
            let Some(mut client) = connection.take().or_else(|| enter(&mut self.rng)) else { continue };
            let key = self.keys.start + self.rng.below(self.versions.len() as u64);
            let outcome = if self.rng.chance(1, 2) {
                client.run(&[b"GET".to_vec(), name_of(key)]).map(|reply| self.check(key, &reply))
            } else {
                self.change(&mut client, key, version).map(Ok)
            };
            match outcome {
                Ok(verdict) => connection = verdict.map(|()| Some(client))?,
                Err(ClientError::Refused(error)) if error.starts_with("OOM") => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// `SETRANGE` needs the old value, on the replicas too.
    fn change(&mut self, client: &mut Client, key: u64, version: u64) -> Result<(), ClientError> {
        let request = if self.rng.chance(1, 2) {
            vec![b"SET".to_vec(), name_of(key), value_of(key, version)]
        } else {
            vec![b"SETRANGE".to_vec(), name_of(key), b"0".to_vec(), version.to_le_bytes().to_vec()]
        };
        self.uncertain.insert((key, version));
        client.run(&request)?;
        self.uncertain.remove(&(key, version));
        self.versions[(key - self.keys.start) as usize] = version;
        self.confirmed_changes += 1;
        Ok(())
    }

    fn check(&self, key: u64, reply: &Value) -> Outcome<()> {
        let confirmed = self.versions[(key - self.keys.start) as usize];
        let uncertain = self.uncertain.range((key, 0)..(key + 1, 0)).map(|(_, version)| *version);
        if uncertain.chain([confirmed]).any(|version| reply.as_bytes() == Some(&value_of(key, version))) {
            return Ok(());
        }
        let start = reply.as_bytes().map(|bytes| bytes.get(..size_of::<u64>()));
        Err(format!("the key {key} lacks its change {confirmed}, and begins with {start:?}"))
    }

    fn for_all(
        &mut self,
        request: impl Fn(u64) -> Vec<Vec<u8>>,
        check: impl Fn(&Self, u64, &Value) -> Outcome<()>,
    ) -> Outcome<()> {
        let mut client = enter(&mut self.rng).ok_or("a forwarding port does not answer")?;
        for keys in Vec::from_iter(self.keys.clone()).chunks(PIPELINE) {
            keys.iter().for_each(|&key| client.queue(&request(key)));
            keys.iter().try_for_each(|&key| check(self, key, &client.receive()?))?;
        }
        Ok(())
    }
}

fn name_of(key: u64) -> Vec<u8> {
    format!("key:{key}").into_bytes()
}

fn value_of(key: u64, version: u64) -> Vec<u8> {
    let mut rng = Rng::new(key);
    let words = std::iter::once(version).chain(std::iter::repeat_with(|| rng.next_u64()));
    words.flat_map(u64::to_le_bytes).take(VALUE_BYTES).collect()
}
