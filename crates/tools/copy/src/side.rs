//! The present primaries of a side, and requests that reach them through failovers and moving slots.

use crate::links::{Link, Links};
use crate::topology::Topology;
use shoal_client::{Address, redirection_in};
use shoal_copy_control::{Fault, RETRY_LIMIT_MS, RETRY_PAUSE_MS, Retries};
use shoal_protocol::SlotRanges;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{ErrorCode, Prospect};
use shoal_source::election::Election;
use shoal_source::probe::Status;
use shoal_source::servers::Surveyor;
use shoal_source::{Error, ErrorKind, Fingerprint, Outcome, slots, time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The primary of a part, or of some slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shard {
    pub part: usize,
    pub address: Address,
    /// `None` outside a cluster.
    pub slots: Option<SlotRanges>,
    pub node_id: Option<String>,
}

/// A question about each of several keys.
pub(crate) trait Question {
    type Answer: Default;

    /// Prepares the requests for one server.
    fn begin(&mut self, _link: &mut Link) -> Outcome {
        Ok(())
    }

    /// The commands for a key, which is their first argument.
    fn commands(&self) -> &'static [&'static str];

    /// The word after the key.
    fn option(&self) -> Option<&'static str> {
        None
    }

    /// Queues one of the commands for the key with this index.
    fn queue(&self, link: &mut Link, command: &str, _index: usize, key: &[u8]) {
        let words = command.split(' ').map(str::as_bytes).chain([key]);
        link.client.queue(&Vec::from_iter(words.chain(self.option().map(str::as_bytes))));
    }

    /// Whether a refusal gives the default answer, instead of an error.
    fn is_optional(&self) -> bool {
        false
    }

    /// Takes the replies to these commands. None of them is an error.
    fn answer(&mut self, replies: &[shoal_protocol::value::Value]) -> Self::Answer;
}

pub(crate) struct Side {
    pub topology: Topology,
    surveyors: Vec<Surveyor>,
    shards: Vec<Shard>,
    /// The other servers that Sentinels or the cluster know.
    reserves: Vec<Shard>,
    /// The primaries that a replica could replace.
    elections: Vec<(Address, Election)>,
    fingerprints: Vec<Fingerprint>,
    /// The slots without an owner, at the last survey.
    unserved: SlotRanges,
    links: Links,
    /// The number of failures after which [`Side::persist`] has tried again.
    retries: u64,
    /// The address of a replica means its own data, and not those of its primary.
    stays_at_replica: bool,
}

/// A key that is still to be asked for.
struct Open {
    index: usize,
    /// The node that an ASK has named.
    asked: Option<Address>,
}

impl Shard {
    pub fn serves(&self) -> bool {
        self.slots.as_ref().is_none_or(|slots| !slots.is_empty())
    }

    /// Another server of the same part, such as a replica.
    pub fn beside(&self, address: Address) -> Self {
        Self { part: self.part, address, slots: None, node_id: None }
    }
}

impl Side {
    /// Opens the servers that the user has named, also if they are replicas.
    ///
    /// # Errors
    /// A server cannot be reached, or is a proxy.
    pub fn open(topology: Topology) -> Outcome<Self> {
        let mut side = Self { stays_at_replica: true, ..Self::of_primaries(topology) };
        side.survey()?;
        Ok(side)
    }

    /// The side has no shards before its first [`Side::survey`].
    pub fn of_primaries(topology: Topology) -> Self {
        let surveyors = topology.parts.iter().cloned().map(Surveyor::without_settings).collect();
        let (shards, reserves, fingerprints, links) = Default::default();
        Self {
            topology,
            surveyors,
            shards,
            reserves,
            elections: Vec::new(),
            fingerprints,
            unserved: SlotRanges::default(),
            links,
            retries: 0,
            stays_at_replica: false,
        }
    }

    /// Gives up a server that does not connect or reply within this time.
    pub fn with_limit(self, limit: Duration) -> Self {
        Self { links: Links::with_limit(limit), ..self }
    }

    pub fn reserves(&self) -> &[Shard] {
        &self.reserves
    }

    /// The number of retries so far. When it has grown, later answers can come from a restarted server.
    pub fn retries(&self) -> u64 {
        self.retries
    }

    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// The shards without the primaries of a cluster that have no slots.
    pub fn serving(&self) -> Vec<Shard> {
        self.shards.iter().filter(|shard| shard.serves()).cloned().collect()
    }

    /// One for each part. It is empty until all parts have answered.
    pub fn fingerprints(&self) -> &[Fingerprint] {
        &self.fingerprints
    }

    /// The warning for a cluster with slots that have no owner.
    pub fn unserved_warning(&self) -> Option<String> {
        slots::unserved_warning(&self.topology.name, &self.unserved)
    }

    /// The run IDs of the serving primaries.
    pub fn processes(&mut self) -> Outcome<BTreeSet<String>> {
        self.serving().iter().map(|shard| self.at(shard, |link| Ok(link.run_id.clone()))).collect()
    }

    /// Asks for the present primaries. If one of them has failed, the side still knows the others.
    pub fn survey(&mut self) -> Outcome {
        let mut shards = Vec::new();
        let mut reserves = Vec::new();
        let mut elections = Vec::new();
        let mut fingerprints = Vec::new();
        let mut failed = None;
        let mut unserved = SlotRanges::default();
        for (part, (surveyor, servers)) in self.surveyors.iter_mut().zip(&self.topology.parts).enumerate() {
            let view = surveyor.first_survey(Duration::from_millis(RETRY_LIMIT_MS))?;
            if view.is_proxy {
                let text = format!("{} is a proxy. Name its configuration file instead.", servers.address);
                return Err(ErrorKind::Refused.error(text));
            }
            failed = failed.or(view.failed.into_iter().next());
            let own = (view.is_replica && self.stays_at_replica).then(|| servers.address.clone());
            let replaceable = view.primaries.iter().filter(|primary| !primary.election.candidates.is_empty());
            elections.extend(replaceable.map(|primary| (primary.address.clone(), primary.election.clone())));
            shards.extend(view.primaries.into_iter().map(|primary| Shard {
                part,
                address: own.clone().unwrap_or(primary.address),
                slots: primary.slots,
                node_id: primary.node_id,
            }));
            reserves.extend(view.reserves.into_iter().map(|address| Shard {
                part,
                address,
                slots: None,
                node_id: None,
            }));
            fingerprints.push(view.fingerprint);
            unserved.add(&view.unserved);
        }
        self.unserved = unserved;
        shards.sort_by_key(|shard| (shard.part, shard.slots.as_ref().map(SlotRanges::first)));
        self.shards = shards;
        self.reserves = reserves;
        self.elections = elections;
        self.fingerprints = fingerprints;
        failed.map_or(Ok(()), |address| {
            Err(ErrorKind::Server.error(format!("The primary {address} has failed.")))
        })
    }

    /// Fails while a replica may still replace a primary that has just started.
    pub fn require_chosen_primaries(&mut self) -> Outcome {
        for shard in self.serving() {
            let Some((_, election)) =
                self.elections.iter().find(|(address, _)| *address == shard.address).cloned()
            else {
                continue;
            };
            let access = Arc::clone(&self.topology.parts[shard.part].access);
            self.at(&shard, |link| election.require_end(&Status::read(&mut link.client)?, &access))?;
        }
        Ok(())
    }

    /// Ends all connections, also those whose replies were not all read.
    pub fn disconnect(&mut self) {
        self.links.close_all();
    }

    /// Does work on the connection to a shard. A failure ends that connection.
    pub fn at<T>(&mut self, shard: &Shard, work: impl FnOnce(&mut Link) -> Outcome<T>) -> Outcome<T> {
        let access = &self.topology.parts[shard.part].access;
        self.links.to(&shard.address, access).and_then(work).map_err(|error| {
            self.links.close(&shard.address);
            error.reworded(|text| format!("{}: {text}", shard.address))
        })
    }

    /// Repeats work while it fails for a reason that can pass. Each repetition knows the present primaries.
    pub fn persist<T>(&mut self, mut work: impl FnMut(&mut Self) -> Outcome<T>) -> Outcome<T> {
        let mut retries = Retries::default();
        let mut surveyed = Ok(());
        loop {
            let error = match surveyed.and_then(|()| work(self)) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            let can_pass = matches!(error.kind, ErrorKind::Server | ErrorKind::Busy);
            let fault = if can_pass { Fault::Passing } else { Fault::Final };
            if !retries.see_failure(time::uptime_ms(), fault, Some(RETRY_LIMIT_MS)) {
                return Err(error);
            }
            std::thread::sleep(Duration::from_millis(RETRY_PAUSE_MS));
            self.retries += 1;
            surveyed = self.survey();
        }
    }

    /// Returns the answers in the order of the keys. A database that the side lacks gives the default answer.
    pub fn ask<Q: Question>(
        &mut self,
        question: &mut Q,
        database: u64,
        keys: &[&[u8]],
    ) -> Outcome<Vec<Q::Answer>> {
        let mut answers = Vec::from_iter(keys.iter().map(|_| None));
        if let Some(database) = self.topology.databases.at_servers(database) {
            self.persist(|side| side.ask_open(question, database, keys, &mut answers))?;
        }
        Ok(answers.into_iter().map(Option::unwrap_or_default).collect())
    }

    /// Asks for the keys without an answer at their owners, and then at the nodes that these name with ASK.
    fn ask_open<Q: Question>(
        &mut self,
        question: &mut Q,
        database: u64,
        keys: &[&[u8]],
        answers: &mut [Option<Q::Answer>],
    ) -> Outcome {
        let unanswered = (0..keys.len()).filter(|&index| answers[index].is_none());
        let mut open = Vec::from_iter(unanswered.map(|index| Open { index, asked: None }));
        while !open.is_empty() {
            let mut by_server = BTreeMap::<String, (Shard, Vec<Open>)>::new();
            for key in std::mem::take(&mut open) {
                let owner = self.owner_of(keys[key.index])?;
                let address = key.asked.as_ref().unwrap_or(&owner.address);
                let server = by_server.entry(address.to_string());
                server.or_insert_with(|| (owner.beside(address.clone()), Vec::new())).1.push(key);
            }
            for (shard, own) in by_server.into_values() {
                open.extend(self.at(&shard, |link| {
                    if link.select(database)? {
                        return exchange(link, &shard.address, question, keys, &own, answers);
                    }
                    own.iter().for_each(|key| answers[key.index] = Some(Q::Answer::default()));
                    Ok(Vec::new())
                })?);
            }
        }
        Ok(())
    }

    fn owner_of(&self, key: &[u8]) -> Outcome<&Shard> {
        let part = self.topology.part_of(key);
        let slot = key_slot(key);
        let owns = |shard: &&Shard| {
            shard.part == part && shard.slots.as_ref().is_none_or(|slots| slots.contains(slot))
        };
        let missing =
            || ErrorKind::Server.error(format!("{} has no primary for the slot {slot}.", self.topology.name));
        self.shards.iter().find(owns).ok_or_else(missing)
    }
}

/// Sends the requests for some keys to one server, and takes their answers. Returns the keys that the server
/// has redirected with ASK.
fn exchange<Q: Question>(
    link: &mut Link,
    address: &Address,
    question: &mut Q,
    keys: &[&[u8]],
    open: &[Open],
    answers: &mut [Option<Q::Answer>],
) -> Outcome<Vec<Open>> {
    question.begin(link)?;
    for (key, command) in
        open.iter().flat_map(|key| question.commands().iter().map(move |command| (key, command)))
    {
        key.asked.iter().for_each(|_| link.client.queue(&["ASKING"]));
        question.queue(link, command, key.index, keys[key.index]);
    }
    let host = if let Address::Tcp { host, .. } = address { host.as_str() } else { "" };
    let mut further = Vec::new();
    let mut passing = None;
    for key in open {
        let mut replies = Vec::new();
        for _ in question.commands() {
            key.asked.iter().try_for_each(|_| link.client.receive().map(drop))?;
            replies.push(link.client.receive()?);
        }
        let Some(text) = replies.iter().find_map(|reply| reply.as_error()) else {
            answers[key.index] = Some(question.answer(&replies));
            continue;
        };
        match redirection_in(text.as_bytes(), host) {
            Some(ask) if ask.is_ask && key.asked.is_none() => {
                let asked = Some(Address::Tcp { host: ask.host, port: ask.port.into() });
                further.push(Open { index: key.index, asked });
            }
            Some(_) => passing = Some(text.into_owned()),
            None if ErrorCode::of(text.as_bytes()).prospect() == Prospect::Later => {
                passing = Some(text.into_owned());
            }
            None if question.is_optional() => answers[key.index] = Some(Q::Answer::default()),
            None => {
                let kind = if Error::of_reply(&text).kind == ErrorKind::Access {
                    ErrorKind::Access
                } else {
                    ErrorKind::Refused
                };
                let commands = question.commands().join(" and ");
                return Err(kind
                    .error(format!("it refuses {commands} for {}: {text}", keys[key.index].escape_ascii())));
            }
        }
    }
    passing.map_or(Ok(further), |text| Err(ErrorKind::Server.error(text)))
}
