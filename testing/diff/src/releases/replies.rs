//! Sends the same commands to both releases, and compares their replies, their keyspace events and their data.

use super::Side;
use super::changes::Case;
use super::findings::Findings;
use super::groups::Group;
use super::state::{self, Difference, are_alike, digest, is_write, name_of};
use crate::compare::is_named;
use crate::generate::Operation;
use crate::modules::values::receive;
use crate::pair::LISTENER;
use crate::peer::{CONTROL, Peer};
use crate::shrink::shrink_with;
use shoal_harness::Outcome;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

pub struct Replies {
    group: &'static Group,
    /// The present code and the previous release.
    peers: [Peer; 2],
    /// How often each listed change has occurred.
    accepted: BTreeMap<&'static str, usize>,
}

impl Replies {
    pub fn start(group: &'static Group, present: Side<'_>, previous: Side<'_>) -> Outcome<Self> {
        let options = "--notify-keyspace-events EA";
        let mut peers = [state::start(present, options)?, state::start(previous, options)?];
        for peer in &mut peers {
            peer.run(LISTENER, "PSUBSCRIBE *");
        }
        Ok(Self { group, peers, accepted: BTreeMap::new() })
    }

    /// Returns a summary of the listed changes that have occurred.
    pub fn run_all(mut self, operations: &[Operation], findings: &mut Findings) -> Outcome<String> {
        for (index, operation) in operations.iter().enumerate() {
            let Some(text) = self.run(operation)? else { continue };
            let title = format!("{} has another result", name_of(&operation.words));
            if findings.keeps_going() {
                findings.add(title, text);
                continue;
            }
            let shortest = shrink_with(&operations[..=index], |operations| self.replay(operations))?;
            findings.add(title, shortest.unwrap_or(text));
            break;
        }
        let counts = Vec::from_iter(self.accepted.iter().map(|(name, count)| format!("{name} {count}")));
        Ok(format!(
            "intended changes: {}",
            if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }
        ))
    }

    fn replay(&mut self, operations: &[Operation]) -> Outcome<Option<(usize, String)>> {
        for peer in &mut self.peers {
            peer.expect_ok("FLUSHALL")?;
            peer.messages(LISTENER);
        }
        for (index, operation) in operations.iter().enumerate() {
            if let Some(text) = self.run(operation)? {
                return Ok(Some((index + 1, text)));
            }
        }
        Ok(None)
    }

    /// Returns the description of a difference that is not listed. Afterwards, both servers have the same keys again.
    fn run(&mut self, Operation { client, words }: &Operation) -> Outcome<Option<String>> {
        let changes_data = is_write(words) || is_named(words, "debug");
        let [new, old] = &mut self.peers;
        let before = changes_data.then(|| digest(new));
        new.send(*client, words);
        old.send(*client, words);
        let reply = Difference {
            request: words.clone(),
            present: receive(new, *client)?,
            previous: receive(old, *client)?,
        };
        let mut data = Vec::new();
        let mut events = None;
        if changes_data {
            data = state::differences(self.group, [new, old], false)?;
            let [present, previous] = [&mut *new, old].map(|peer| Value::Array(peer.messages(LISTENER)));
            events = (present != previous).then(|| Difference {
                request: vec![b"events".into()],
                present,
                previous,
            });
        }
        if data.is_empty() && events.is_none() && are_alike(words, &reply.present, &reply.previous) {
            return Ok(None);
        }
        let is_without_effect = before.is_some_and(|before| before == digest(new));
        let case = Case {
            words,
            present: &reply.present,
            previous: &reply.previous,
            is_without_effect,
            data: &data,
        };
        let intended = case.intended();
        self.delete_keys_of(&data);
        if let Some(name) = intended {
            *self.accepted.entry(name).or_default() += 1;
            return Ok(None);
        }
        let parts = [&reply].into_iter().chain(&data).chain(&events).map(Difference::describe);
        Ok(Some(Vec::from_iter(parts).join("\nthen ")))
    }

    fn delete_keys_of(&mut self, data: &[Difference]) {
        for peer in self.peers.iter_mut().filter(|_| !data.is_empty()) {
            for Difference { request, .. } in data {
                let is_about_index = self.group.views.iter().any(|view| crate::peer::words(view) == *request);
                let deletion = if is_about_index {
                    vec![b"FLUSHALL".into()]
                } else {
                    vec![b"DEL".into(), request[1].clone()]
                };
                peer.call(CONTROL, &deletion);
            }
            peer.messages(LISTENER);
        }
    }
}
