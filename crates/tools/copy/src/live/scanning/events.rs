//! Turns the keyspace events of the source on, and collects them.

use crate::choice::Key;
use crate::links::Link;
use crate::side::{Shard, Side};
use shoal_client::{Client, ClientError, Timeouts};
use shoal_copy_control::Heard;
use shoal_protocol::ErrorCode;
use shoal_protocol::value::Value;
use shoal_source::{Error, Outcome, spawn};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

const EVENTS: &str = "notify-keyspace-events";
/// The time for a connection, and the silence after which a listener asks whether its server is there.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The maximum number of keys that wait. Further events need a pass.
const DIRTY_MAX: usize = 500_000;

/// The listeners of all primaries. They end soon after this value is dropped.
#[derive(Default)]
pub(super) struct Subscription {
    events: Arc<Mutex<Events>>,
    /// Describes the first primary that has refused the subscription.
    pub refusal: Option<String>,
}

#[derive(Default)]
pub(super) struct Events {
    /// The databases have the numbers of the servers.
    pub dirty: BTreeSet<Key>,
    /// In the order of the primaries.
    pub heard: Vec<Heard>,
    /// Events may be missing.
    pub has_gap: bool,
}

/// Turns the events on at each primary. Returns the texts for the user.
pub(in crate::live) fn ask_for_events(source: &mut Side) -> Outcome<Vec<String>> {
    const ADVICE: &str = "Set it to EA. Otherwise the copy must read all keys again after each write.";
    let mut texts = Vec::new();
    for shard in source.serving() {
        let address = &shard.address;
        texts.extend(source.at(&shard, |link| {
            let Some(old) = events_of(link)? else {
                return Ok(Some(format!("{address} does not show {EVENTS}. {ADVICE}")));
            };
            if suffices(&old) {
                return Ok(None);
            }
            let new = old + "EA";
            Ok(Some(match link.client.call(&["CONFIG", "SET", EVENTS, &new])?.as_error() {
                None => format!("{address} has {EVENTS} {new} now."),
                Some(_) => format!("{address} refuses to change {EVENTS}. {ADVICE}"),
            }))
        })?);
    }
    Ok(texts)
}

/// Whether the server sends the events of all classes. `None` if it does not show that.
pub(super) fn sends_events(link: &mut Link) -> Outcome<Option<bool>> {
    Ok(events_of(link)?.map(|events| suffices(&events)))
}

impl Subscription {
    /// A primary that refuses the subscription sends no events, which the inspections then notice.
    pub fn begin(source: &Side, shards: &[Shard]) -> Outcome<Self> {
        let mut subscription = Self::default();
        subscription.open().heard = vec![Heard::default(); shards.len()];
        for (index, Shard { part, address, .. }) in shards.iter().enumerate() {
            let describe = |text: &str| format!("Cannot subscribe to the events of {address}: {text}");
            let access = &source.topology.parts[*part].access;
            let mut client = access.connect(address, Timeouts::all(ANSWER_LIMIT))?;
            match client.run(&["PSUBSCRIBE", "__key*@*__:*"]) {
                Ok(_) => {
                    let events = Arc::downgrade(&subscription.events);
                    spawn("listener", move || listen(client, index, &events))?;
                }
                Err(ClientError::Refused(text)) if is_lasting(ErrorCode::of(&text)) => {
                    subscription.refusal.get_or_insert(describe(&text));
                }
                Err(error) => return Err(Error::from(error).reworded(describe)),
            }
        }
        Ok(subscription)
    }

    pub fn open(&self) -> MutexGuard<'_, Events> {
        open(&self.events)
    }
}

fn is_lasting(code: ErrorCode) -> bool {
    !code.is_temporary() && code != ErrorCode::TooManyClients
}

/// `None` if the server does not show them.
fn events_of(link: &mut Link) -> Outcome<Option<String>> {
    Ok(link.client.call(&["CONFIG", "GET", EVENTS])?.field(EVENTS).and_then(Value::as_text).map(String::from))
}

fn suffices(events: &str) -> bool {
    events.contains('A') && events.contains(['K', 'E'])
}

/// Ends with the connection, or when the events are not wanted any more. `index` is that of the primary.
fn listen(mut client: Client, index: usize, events: &Weak<Mutex<Events>>) {
    let mut has_asked = false;
    loop {
        let received = client.receive();
        let Some(events) = events.upgrade() else { return };
        let mut events = open(&events);
        match received {
            Ok(message) if events.dirty.len() < DIRTY_MAX => {
                if let Some((key, name)) = event_of(&message) {
                    events.dirty.insert(key);
                    events.heard[index].add(name);
                }
                has_asked = false;
            }
            Err(error) if ClientError::is_timeout(&error) && !has_asked && client.send(&["PING"]).is_ok() => {
                has_asked = true;
            }
            _ => return events.has_gap = true,
        }
    }
}

/// Returns the key and the name of an event. A channel is `__keyspace@DATABASE__:KEY` with the name as its
/// message, or `__keyevent@DATABASE__:NAME` with the key as its message.
fn event_of(message: &Value) -> Option<(Key, &[u8])> {
    let [_, _, channel, text] = message.as_elements()? else { return None };
    let channel = channel.as_bytes()?;
    let text = text.as_bytes()?;
    let (head, rest) = channel.split_at(channel.iter().position(|byte| *byte == b':')?);
    let (kind, database) = str::from_utf8(head).ok()?.strip_suffix("__")?.split_once('@')?;
    let [key, name] = if kind == "__keyspace" { [&rest[1..], text] } else { [text, &rest[1..]] };
    Some(((database.parse().ok()?, key.to_vec()), name))
}

fn open(events: &Mutex<Events>) -> MutexGuard<'_, Events> {
    events.lock().unwrap_or_else(PoisonError::into_inner)
}
