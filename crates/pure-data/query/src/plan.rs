//! The rounds of a command on the node that got it.

use crate::cursors::{Cursors, Opening, Refill};
use crate::limits::Meter;
use crate::message::{Answer, BAD_MESSAGE, Content, Question, Terms};
use crate::pipeline::Table;
use crate::portion::Portion;
use crate::reply::{self, Dictionaries, Profile, Rows};
use crate::request::{Command, Header, Listing, Request, Round};
use crate::{Circumstances, Kind, Subject};
use shoal_index::Statistics;
use shoal_protocol::{ErrorReply, Outcome, Reply};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A command that reads an index. The caller passes each [`Self::question`] to the shards, and their answers
/// to [`Self::take`].
#[derive(Debug)]
pub struct Plan {
    question: Question,
    is_answered: bool,
    /// The answers of the last round.
    contents: Vec<Content>,
    warnings: BTreeSet<String>,
    dictionaries: Dictionaries,
    cursors: Cursors,
    opening: Option<Opening>,
    /// The cursor that gets the rows.
    refilled: Option<Refill>,
    next_portion: Option<Portion>,
}

impl Plan {
    /// Reads the words after the name of the index.
    ///
    /// # Errors
    /// The command is invalid.
    pub fn new(
        kind: Kind,
        words: &[&[u8]],
        subject: Subject,
        circumstances: &Circumstances,
    ) -> Result<Self, ErrorReply> {
        let &Circumstances { settings, is_resp3, is_alone, seed, now_ms, .. } = circumstances;
        let header =
            Header { kind, settings, scorer: settings.default_scorer.into(), is_resp3, is_alone, seed };
        let request = Request::parse(header, words, subject)?;
        let mut round = Round::Results;
        let mut dictionaries = Dictionaries::default();
        let mut opening = None;
        let mut portion = None;
        match &request.command {
            Command::Rows(listing) => {
                let scored = listing.scored();
                let is_plain = listing.fusion.is_none() && scored.split().1.is_empty();
                portion = (is_plain && listing.cursor.is_some()).then_some(Portion::FIRST);
                let sums_statistics = !is_alone && scored.needs_scores() && scored.query.needs_statistics();
                round = if sums_statistics { Round::Statistics } else { round_after_statistics(&request) };
                opening = listing.cursor.map(|options| Opening {
                    index: request.subject.name.clone(),
                    options,
                    all_max_bytes: settings.memory_max_bytes,
                    seed,
                    now_ms,
                });
            }
            Command::SpellCheck(spelling) => {
                dictionaries = Dictionaries::find(spelling, circumstances.dictionary)?;
            }
            _ => {}
        }
        Ok(Self {
            is_answered: matches!(request.command, Command::Explain(_)),
            question: Question {
                request: Arc::new(request),
                round,
                statistics: None,
                score_divisor: 1.0,
                portion,
            },
            contents: Vec::new(),
            warnings: BTreeSet::new(),
            dictionaries,
            cursors: circumstances.cursors.clone(),
            opening,
            refilled: None,
            next_portion: None,
        })
    }

    /// The plan for the next portion of a cursor.
    pub(crate) fn refilling(cursors: Cursors, refill: Refill, question: Question) -> Self {
        Self {
            question,
            is_answered: false,
            contents: Vec::new(),
            warnings: BTreeSet::new(),
            dictionaries: Dictionaries::default(),
            cursors,
            opening: None,
            refilled: Some(refill),
            next_portion: None,
        }
    }

    pub fn subject(&self) -> &Subject {
        &self.question.request.subject
    }

    /// The time limit of the command. 0 means none.
    pub fn timeout_ms(&self) -> u64 {
        self.question.timeout_ms()
    }

    /// Whether [`Self::timeout_ms`] is a limit that the command has set with TIMEOUT.
    pub fn has_own_timeout(&self) -> bool {
        self.question.request.has_own_timeout
    }

    /// The question of the present round, or `None` if [`Self::finish`] can follow.
    pub fn question(&self) -> Option<Question> {
        (!self.is_answered).then(|| self.question.clone())
    }

    /// Ends a round. The answers must be for disjoint sets of documents.
    ///
    /// # Errors
    /// An answer does not fit the question.
    pub fn take(&mut self, answers: Vec<Answer>) -> Outcome {
        let mut contents = Vec::with_capacity(answers.len());
        for answer in answers {
            self.warnings.extend(answer.warnings);
            contents.extend(Some(answer.content).filter(|content| !matches!(content, Content::Nothing)));
        }
        match self.question.round {
            Round::Statistics => {
                // After a timeout of all shards, their own numbers are better than none.
                let statistics = add_statistics(contents)?;
                self.question.statistics = (statistics.documents > 0).then(|| Arc::new(statistics));
                self.question.round = round_after_statistics(&self.question.request);
            }
            Round::BestScore => {
                let tables = self.join(contents, &mut self.meter())?;
                let best = tables
                    .iter()
                    .flat_map(|table| &table.rows)
                    .find_map(|row| row.value(Listing::PROBED_SLOT).to_number());
                self.question.score_divisor = best.filter(|score| *score > 0.0).unwrap_or(1.0);
                self.question.round = Round::Results;
            }
            Round::Results => self.take_results(contents),
        }
        Ok(())
    }

    /// Notes a gap that the settings allow, such as a missing shard.
    pub fn warn(&mut self, text: &str) {
        self.warnings.insert(text.to_owned());
    }

    /// The work of [`Self::finish`] that does not depend on the answers.
    pub fn own_work_ns(&self) -> usize {
        let Command::SpellCheck(spelling) = &self.question.request.command else { return 0 };
        self.dictionaries.work_ns(spelling)
    }

    /// Joins the last answers and replies. The work is the sum of their [`Answer::work_ns`].
    ///
    /// # Errors
    /// A step has failed, or a limit is reached. Nothing is written then.
    pub fn finish(mut self, elapsed_us: u64, reply: &mut Reply) -> Outcome {
        let contents = std::mem::take(&mut self.contents);
        let request = self.question.request.clone();
        match &request.command {
            Command::Rows(listing) => self.finish_rows(listing, contents, elapsed_us, reply)?,
            Command::Explain(query) => {
                reply::write_explanation(
                    &query.explain(&request.subject.definition),
                    request.header.kind,
                    reply,
                );
            }
            Command::Info => {
                reply::describe_index(&request.subject, contents, &self.cursors, &self.warnings)?
                    .write(reply);
            }
            Command::TagValues(_) => {
                let tags = add_terms(contents, 1)?.lists.pop().unwrap_or_default();
                reply.set(tags.len());
                tags.keys().for_each(|tag| reply.bulk(tag));
            }
            Command::SpellCheck(spelling) => {
                self.dictionaries.write_corrections(
                    spelling,
                    add_terms(contents, spelling.words.len())?,
                    reply,
                );
            }
        }
        Ok(())
    }

    /// Asks for the next portion if a filter has left no row of this one.
    fn take_results(&mut self, mut contents: Vec<Content>) {
        let mut tables = Vec::from_iter(contents.iter_mut().filter_map(|content| {
            if let Content::Tables(tables) = content { tables.first_mut() } else { None }
        }));
        let next = self.question.portion().and_then(|_| Portion::cut(&mut tables));
        if next.is_some() && tables.iter().all(|table| table.rows.is_empty()) {
            self.question.portion = next;
        } else {
            self.contents = contents;
            self.next_portion = next;
            self.is_answered = true;
        }
    }

    fn finish_rows(
        self,
        listing: &Listing,
        contents: Vec<Content>,
        elapsed_us: u64,
        reply: &mut Reply,
    ) -> Outcome {
        let request = &self.question.request;
        let profile = (request.header.kind == Kind::Profile).then(|| Profile::of(listing, &contents));
        let meter = &mut self.meter();
        let mut tables = self.join(contents, meter)?;
        let opening = self
            .opening
            .map(|early| Opening { now_ms: early.now_ms.saturating_add(elapsed_us / 1000), ..early });
        let mut table = match &listing.fusion {
            Some(fusion) if let Some(opening) = &opening => {
                // Each cursor has the ranking without the other list.
                let alone = |(place, table)| {
                    let mut pair = vec![Table::default(), Table::default()];
                    pair[place] = table;
                    fusion.apply(pair, meter)
                };
                let tables = tables.into_iter().enumerate().map(alone).collect::<Result<_, _>>()?;
                return self.cursors.open_pair(opening, tables, &listing.shape, &self.warnings, reply);
            }
            Some(fusion) => fusion.apply(tables, meter)?,
            None => tables.pop().unwrap_or_default(),
        };
        if let Some(markup) = &listing.markup {
            markup.apply(&mut table.rows, listing, &request.subject.definition, meter)?;
        }
        let rest = self.next_portion.map(|next| Question { portion: Some(next), ..self.question.clone() });
        if let Some(refill) = self.refilled {
            let refill = Refill { now_ms: refill.now_ms.saturating_add(elapsed_us / 1000), ..refill };
            return self.cursors.refill(refill, table, rest, self.warnings, reply);
        }
        if let Some(opening) = opening {
            return self.cursors.open(opening, table, rest, listing.shape.clone(), self.warnings, reply);
        }
        // The reply repeats the names in each row.
        meter.reserve(listing.shape.name_bytes().saturating_mul(table.rows.len()))?;
        let rows =
            Rows { total: table.total, rows: &table.rows, shape: &listing.shape, warnings: &self.warnings };
        let elapsed_ms = elapsed_us.max(1) as f64 / 1000.0;
        let write = |reply: &mut Reply| {
            if listing.fusion.is_some() { rows.write_hybrid(elapsed_ms, reply) } else { rows.write(reply) }
        };
        match profile {
            Some(profile) => profile.write(write, &self.warnings, elapsed_ms, reply),
            None => write(reply),
        }
        Ok(())
    }

    fn meter(&self) -> Meter {
        // Each shard has limited its part of a portion.
        Meter::new(
            self.question
                .portion()
                .map_or(self.question.request.header.settings.memory_max_bytes, |_| usize::MAX),
        )
    }

    /// Returns the result of each selection of the round.
    fn join(&self, contents: Vec<Content>, meter: &mut Meter) -> Result<Vec<Table>, ErrorReply> {
        let selections = self.question.request.selections(self.question.round);
        let mut joined: Vec<_> = selections.iter().map(|_| Table::default()).collect();
        for content in contents {
            let Content::Tables(tables) = content else { return Err(BAD_MESSAGE) };
            if tables.len() != joined.len() {
                return Err(BAD_MESSAGE);
            }
            for (all, table) in joined.iter_mut().zip(tables) {
                meter.reserve(table.size_bytes())?;
                all.total = all.total.saturating_add(table.total);
                all.rows.extend(table.rows);
            }
        }
        joined.into_iter().zip(selections).map(|(table, selection)| selection.join(table, meter)).collect()
    }
}

fn round_after_statistics(request: &Request) -> Round {
    if request.selections(Round::BestScore).is_empty() { Round::Results } else { Round::BestScore }
}

fn add_statistics(contents: Vec<Content>) -> Result<Statistics, ErrorReply> {
    let mut sum = Statistics::default();
    for content in contents {
        let Content::Statistics(part) = content else { return Err(BAD_MESSAGE) };
        add(&mut sum.documents, part.documents);
        add(&mut sum.total_length, part.total_length);
        part.frequencies
            .into_iter()
            .for_each(|(term, count)| add(sum.frequencies.entry(term).or_default(), count));
    }
    Ok(sum)
}

fn add_terms(contents: Vec<Content>, lists: usize) -> Result<Terms, ErrorReply> {
    let mut sum = Terms { documents: 0, lists: vec![Default::default(); lists] };
    for content in contents {
        let Content::Terms(part) = content else { return Err(BAD_MESSAGE) };
        add(&mut sum.documents, part.documents);
        for (all, list) in sum.lists.iter_mut().zip(part.lists) {
            list.into_iter().for_each(|(term, count)| add(all.entry(term).or_default(), count));
        }
    }
    Ok(sum)
}

fn add(sum: &mut u64, count: u64) {
    *sum = sum.saturating_add(count);
}
