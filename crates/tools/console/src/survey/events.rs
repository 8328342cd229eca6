//! The recent events with their causes.
//!
//! Shoal cluster nodes report events in CLUSTER EVENTS. For all other servers, the events are the differences
//! between two topologies. The console adds what it sees itself, such as a node that stops answering.

use super::topology::{KnownServer, Role, Topology};
use crate::text::{count, field_text};
use serde_json::{Value as Json, json};
use shoal_planner::facts::Form;
use shoal_planner::findings::Level;
use shoal_planner::{Node, Standing};
use shoal_protocol::value::Value;
use std::collections::VecDeque;

/// The maximum number of events. The oldest events are deleted first.
const EVENTS_MAX: usize = 200;
/// The maximum number of removed nodes whose addresses are kept.
const DEPARTED_MAX: usize = 256;
/// Equal reports of different nodes within this time describe one event.
pub(super) const SAME_EVENT_MS: u64 = 5000;

/// An entry of CLUSTER EVENTS.
#[derive(Clone, Debug, Default)]
pub(crate) struct Logged {
    /// Counts from 1 after each start of the node.
    pub number: u64,
    /// The time on the clock of the node.
    pub at_ms: u64,
    pub kind: String,
    pub node: String,
    pub what: String,
    pub why: String,
}

#[derive(Debug)]
struct Event {
    at_ms: u64,
    level: Level,
    text: String,
    cause: String,
    /// The addresses of the nodes that have reported it.
    reporters: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// Sorted by time.
    list: VecDeque<Event>,
    /// The id and the address of each removed node, the newest last.
    departed: VecDeque<(String, String)>,
}

impl Logged {
    pub fn read(entry: &Value) -> Self {
        let text = |name| field_text(entry, name);
        let number = count(entry.field("id"));
        let at_ms = count(entry.field("time"));
        Self { number, at_ms, kind: text("event"), node: text("node"), what: text("what"), why: text("why") }
    }

    /// Returns `None` for changes of epochs, which only accompany other events.
    fn describe(&self) -> Option<(Level, String)> {
        let Self { node, what, .. } = self;
        Some(match self.kind.as_str() {
            "epoch" => return None,
            "joined" => (Level::Note, format!("{what} joined")),
            "left" => (Level::Note, format!("{what} left")),
            "suspected" => (Level::Warning, format!("{node} is suspected")),
            "failed" => (Level::Critical, format!("{node} has failed")),
            "recovered" => (Level::Well, format!("{node} is reachable again")),
            "role" => (Level::Note, format!("{node} became a {what}")),
            "step" => (Level::Note, format!("Step towards the desired size: {what}")),
            "address" => (Level::Note, format!("A node moved to {what}")),
            "slots" if what.contains("no owner") => (Level::Critical, what.clone()),
            "slots" => (Level::Note, format!("{node} took {what}")),
            "state" if what == "ok" => (Level::Well, "The cluster is up".to_owned()),
            "state" => (Level::Critical, "The cluster is down".to_owned()),
            _ => (Level::Note, format!("{node}: {what}")),
        })
    }
}

impl Events {
    pub fn add(&mut self, at_ms: u64, level: Level, text: String, cause: &str) {
        self.insert(Event { at_ms, level, text, cause: cause.to_owned(), reporters: Vec::new() });
    }

    /// Replaces the cause of the event with this time and text.
    pub fn revise(&mut self, at_ms: u64, text: &str, cause: &str) {
        if let Some(event) = self.list.iter_mut().find(|event| event.at_ms == at_ms && event.text == text) {
            cause.clone_into(&mut event.cause);
        }
    }

    /// Adds an event that a node has reported, unless another node has reported the same.
    /// `at_ms` is on the console's clock.
    pub fn add_logged(&mut self, at_ms: u64, logged: &Logged, reporter: &str, topology: &Topology) {
        let Some((level, text)) = logged.describe() else { return };
        // A node that has lost its address has no host.
        if logged.kind == "left" && topology.find(&logged.node).is_none() && !logged.what.starts_with(':') {
            self.add_departure(at_ms, &logged.node, &logged.what);
        }
        let text = self.with_addresses(&text, topology);
        let cause = self.with_addresses(&logged.why, topology);
        let is_same = |event: &&mut Event| {
            event.text == text
                && event.at_ms.abs_diff(at_ms) <= SAME_EVENT_MS
                && event.reporters.iter().all(|other| other != reporter)
        };
        match self.list.iter_mut().find(is_same) {
            Some(event) => event.reporters.push(reporter.to_owned()),
            None => self.insert(Event { at_ms, level, text, cause, reporters: vec![reporter.into()] }),
        }
    }

    /// Records that a node is not a member any more. Its address replaces its id in all events.
    ///
    /// A planned removal stops the node at about the time at which the others forget it, so the console's
    /// warning about that silence is deleted. A node that had failed earlier keeps its warning.
    pub fn add_departure(&mut self, at_ms: u64, id: &str, address: &str) {
        let subject = format!("{address} ");
        self.list.retain(|event| {
            let is_own_warning = event.level == Level::Warning && event.reporters.is_empty();
            !(is_own_warning
                && event.text.starts_with(&subject)
                && event.at_ms.abs_diff(at_ms) <= SAME_EVENT_MS)
        });
        let named = |text: &str| {
            text.split(' ').map(|word| if word == id { address } else { word }).collect::<Vec<_>>().join(" ")
        };
        for event in &mut self.list {
            event.text = named(&event.text);
            event.cause = named(&event.cause);
        }
        self.departed.retain(|(other, _)| other != id);
        self.departed.push_back((id.to_owned(), address.to_owned()));
        if self.departed.len() > DEPARTED_MAX {
            self.departed.pop_front();
        }
    }

    /// Adds the differences between two topologies.
    pub fn compare(&mut self, now_ms: u64, old: &Topology, new: &Topology) {
        for server @ KnownServer { node: member, .. } in &new.members {
            let Some(KnownServer { node: earlier, .. }) = old.find(&member.id) else {
                self.add(
                    now_ms,
                    Level::Note,
                    format!("{} joined", member.address),
                    "the other nodes know it now",
                );
                continue;
            };
            let changes = [
                standing_change(earlier, member, new.form),
                role_change(earlier, server, old, new).or_else(|| slots_change(earlier, member)),
            ];
            for (level, text, cause) in changes.into_iter().flatten() {
                self.add(now_ms, level, format!("{} {text}", member.address), &cause);
            }
        }
        for member in
            old.members.iter().map(|member| &member.node).filter(|member| new.find(&member.id).is_none())
        {
            self.add(
                now_ms,
                Level::Note,
                format!("{} left", member.address),
                "the other nodes no longer know it",
            );
        }
    }

    /// The newest event comes first.
    pub fn to_json(&self) -> Json {
        let describe = |Event { at_ms, level, text, cause, .. }: &Event| json!({"at_ms": at_ms, "level": level.name(), "text": text, "cause": cause});
        self.list.iter().rev().map(describe).collect()
    }

    /// Replaces the ids of members and of removed nodes by their addresses.
    fn with_addresses(&self, text: &str, topology: &Topology) -> String {
        let named = text.split(' ').map(|word| match self.departed.iter().find(|(id, _)| id == word) {
            Some((_, address)) if topology.find(word).is_none() => address.as_str(),
            _ => topology.address_of(word),
        });
        named.collect::<Vec<_>>().join(" ")
    }

    fn insert(&mut self, event: Event) {
        self.list.insert(self.list.partition_point(|other| other.at_ms <= event.at_ms), event);
        if self.list.len() > EVENTS_MAX {
            self.list.pop_front();
        }
    }
}

/// The level of an event, its text after the address, and its cause.
type Difference = Option<(Level, String, String)>;

fn standing_change(earlier: &Node, member: &Node, form: Form) -> Difference {
    let (level, text, cause) = match (member.observed.standing, form) {
        _ if member.observed.standing == earlier.observed.standing => return None,
        (Standing::Trusted, _) => (Level::Well, "is reachable again", "it answered the other nodes"),
        (Standing::Suspected, Form::Sentinel) => {
            (Level::Warning, "is suspected", "it did not answer a Sentinel in time")
        }
        (Standing::Suspected, _) => {
            (Level::Warning, "is suspected", "it did not answer for the node timeout")
        }
        (Standing::Failed, Form::Sentinel) => {
            (Level::Critical, "has failed", "a quorum of Sentinels cannot reach it")
        }
        (Standing::Failed, _) => (Level::Critical, "has failed", "a majority of primaries cannot reach it"),
    };
    Some((level, text.to_owned(), cause.to_owned()))
}

/// Only the first and the last slot are events, because slots that move one by one would fill the list.
fn slots_change(earlier: &Node, member: &Node) -> Difference {
    let (text, cause) = match (earlier.slots.is_empty(), member.slots.is_empty()) {
        (true, false) => ("got its first slots", "a manager gave them to it"),
        (false, true) => ("has no slots any more", "a failover or a manager gave them to other nodes"),
        _ => return None,
    };
    Some((Level::Note, text.to_owned(), cause.to_owned()))
}

fn role_change(earlier: &Node, member: &KnownServer, old: &Topology, new: &Topology) -> Difference {
    let (text, cause) = match (earlier.primary(), member.node.primary()) {
        (Some(primary), None) if member.role == Role::Primary => {
            ("became a primary".to_owned(), format!("it took the place of {}", old.address_of(primary)))
        }
        (before, Some(primary)) if before != Some(primary) => (
            format!("became a replica of {}", new.address_of(primary)),
            "a failover or an operator gave it this primary".to_owned(),
        ),
        _ => return None,
    };
    Some((Level::Note, text, cause))
}
