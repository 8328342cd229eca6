//! Checks that searches equal a plain scan. This is rule 16 of [`super`].
//!
//! ```text
//!  Searchers ──▶ Model: versions and answers ◀── Audit: scans, the verdict at the end
//! ```

mod documents;
#[cfg(test)]
mod label_tests;
mod model;
mod queries;
mod searchers;
#[cfg(test)]
mod tests;

pub(super) use searchers::{FORWARDED_SEARCHER, SEARCHERS, Searchers};

use super::caller::Caller;
use super::cluster::Cluster;
use super::network::Actor;
use super::operator::{Layout, Operator};
use documents::{Document, DocumentKey, Source, number_in};
use model::{Answer, Model, Period, Version, overlap};
use queries::{Filter, Form, Query};
use shoal_node::testing::show;
use shoal_protocol::value::Value;

const REPLY_TIMEOUT_US: u64 = 1_500_000;
/// An atomic migration takes about 60 ms, so it still runs for this time after its order.
const MIGRATION_US: u64 = 40_000;

/// The default has no keys, and checks nothing.
#[derive(Default)]
pub(super) struct Audit {
    keys: Vec<DocumentKey>,
    database: usize,
    /// The periods in which writes may be lost.
    excused: Vec<Period>,
    /// The periods in which slots move, with the names of their counters.
    moves: Vec<(&'static str, Period)>,
}

impl Audit {
    /// Writes all documents, and creates the indexes. The hashes need a first scan.
    pub fn begin(operator: &mut Operator, cluster: &mut Cluster, layout: &Layout) -> Result<Self, String> {
        let keys = DocumentKey::all(cluster.settings.shards);
        let database = cluster.settings.databases() - 1;
        let mut model = Model { keys: keys.clone(), ..Model::default() };
        let audit = Self { keys, database, ..Self::default() };
        operator.database = database;
        operator.order(cluster, layout.primary(0), Source::Json.creation())?;
        for key in &audit.keys {
            let state = Some(Document::draw(&mut cluster.network.rng));
            audit.ask(cluster, layout.owner(key.slot), &key.write(state))?;
            model.versions.push(vec![Version { state, period: 0..=0 }]);
        }
        operator.order(cluster, layout.primary(layout.shards.len() - 1), Source::Hash.creation())?;
        operator.database = 0;
        cluster.clients.searchers = Searchers::new(model, database, cluster.settings.forwards());
        Ok(audit)
    }

    /// The slots and the names of the keys.
    pub fn keys(&self) -> impl Iterator<Item = (u16, String)> {
        self.keys.iter().map(|key| (key.slot, key.name.clone()))
    }

    pub fn record_atomic_move(&mut self, begin_us: u64) {
        self.moves.push(("searches in atomic migrations", begin_us..=begin_us + MIGRATION_US));
    }

    pub fn record_move_by_key(&mut self, begin_us: u64, end_us: u64) {
        self.moves.push(("searches in migrations by key", begin_us..=end_us));
    }

    /// Accepts the losses of a takeover. Later searches must agree with the documents that have survived.
    pub fn excuse(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
        since_us: u64,
    ) -> Result<(), String> {
        for (key, version) in self.scan(operator, cluster, layout)?.into_iter().enumerate() {
            cluster.clients.searchers.model.versions[key].push(version);
        }
        self.excused.push(since_us..=cluster.network.now_us());
        Ok(())
    }

    /// Judges all answers, and then asks each node of the quiet cluster.
    pub fn conclude(
        &self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
    ) -> Result<(), String> {
        if self.keys.is_empty() {
            return Ok(());
        }
        self.judge_history(cluster)?;
        let versions =
            self.scan(operator, cluster, layout)?.into_iter().map(|version| vec![version]).collect();
        let model = Model { keys: self.keys.clone(), versions, answers: Vec::new() };
        let nodes = layout.shards.concat();
        operator.insist(cluster, |_, cluster| self.compare_catalogues(cluster, &nodes))?;
        for (&node, source) in nodes.iter().zip(Source::ALL.into_iter().cycle()) {
            let random = Query::draw(&mut cluster.network.rng);
            for query in [random, Query { source, form: Form::Search, filter: Filter::All, ..random }] {
                let reply = operator.insist(cluster, |_, cluster| self.ask(cluster, node, &query.words()))?;
                let answer = Answer { query, node, period: 0..=u64::MAX, reply };
                query
                    .check(&answer.reply, &model.states_for(&answer))
                    .map_err(|text| describe(&answer, &text))?;
            }
        }
        Ok(())
    }

    fn judge_history(&self, cluster: &mut Cluster) -> Result<(), String> {
        let (model, journal) = (&cluster.clients.searchers.model, &mut cluster.journal);
        for answer in &model.answers {
            let Answer { query, period, reply, .. } = answer;
            if !self.excused.iter().any(|excused| overlap(excused, period)) {
                query.check(reply, &model.states_for(answer)).map_err(|text| describe(answer, &text))?;
                journal.count("judged searches", 1);
                for (name, moving) in &self.moves {
                    journal.count(name, overlap(moving, period).into());
                }
            } else if !reply.is_error() {
                query.check_form(reply).map_err(|text| describe(answer, &text))?;
            }
        }
        Ok(())
    }

    fn compare_catalogues(&self, cluster: &mut Cluster, nodes: &[usize]) -> Result<(), String> {
        let words = ["FT._SHARD", "RECORDS"].map(String::from);
        let first = self.ask(cluster, nodes[0], &words)?;
        for &node in &nodes[1..] {
            if self.ask(cluster, node, &words)? != first {
                return Err(format!("the catalogues of n{node} and n{} differ", nodes[0]));
            }
        }
        Ok(())
    }

    /// Reads each key at its owner.
    fn scan(
        &self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
    ) -> Result<Vec<Version>, String> {
        let mut versions = Vec::new();
        let previous = std::mem::replace(&mut operator.database, self.database);
        for key in &self.keys {
            let node = layout.owner(key.slot);
            let begin_us = cluster.network.now_us();
            let reply = operator.order_until_done(cluster, node, &key.read())?;
            let period = begin_us..=cluster.network.now_us();
            versions.push(Version { state: number_in(&reply).map(Document), period });
        }
        operator.database = previous;
        Ok(versions)
    }

    /// Like [`Operator::ask`], for words that can contain spaces.
    fn ask(&self, cluster: &mut Cluster, node: usize, words: &[String]) -> Result<Value, String> {
        let mut caller = Caller::new(Actor::Operator);
        caller.open(&mut cluster.network, node);
        caller.select(&mut cluster.network, node, self.database);
        caller.send_words(&mut cluster.network, node, words);
        let deadline_us = cluster.network.now_us() + REPLY_TIMEOUT_US;
        let reply = cluster.await_reply(&mut caller, node, deadline_us);
        caller.close(&mut cluster.network, node);
        match reply.and_then(Result::ok) {
            Some(reply) if !reply.is_error() => Ok(reply),
            reply => Err(format!("n{node} {words:?}: {:?}", reply.as_ref().map(show))),
        }
    }
}

fn describe(Answer { query, node, period, reply }: &Answer, text: &str) -> String {
    format!(
        "a search differs from a scan: {text}: n{node} in {period:?} {:?}: {}",
        query.words(),
        show(reply)
    )
}
