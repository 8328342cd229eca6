//! Reads all keys of a bank at the end, and judges its history.

use crate::requests::{in_database, on_cells, read_list, transaction, words};
use crate::{Bank, Command, Entry, Kind, Outcome, describe, number_in};
use shoal_linearizability::transactions::{self, Step, Transaction};
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The contents of all keys at the end.
struct Contents {
    cells: Vec<i64>,
    tokens: Vec<i64>,
    jobs: Vec<i64>,
    /// The accounts that have a receipt of each request, in their order.
    receipts: BTreeMap<i64, Vec<usize>>,
    /// For each request, the steps that put its receipts at their places. The length of each list counts as a further cell.
    /// So the search for an order need not guess when a transfer without a reply has run.
    turns: BTreeMap<i64, Vec<Step>>,
}

impl Bank {
    /// Returns a transaction for a forwarding port that reads all keys. It is atomic, because a request with an unknown outcome
    /// may still run.
    pub fn audit(&self) -> Vec<Command> {
        let keys = &self.keys;
        let mut commands = vec![on_cells(keys, words("MGET"), &keys.cells().collect::<Vec<_>>())];
        commands.extend(keys.places().map(|place| read_list(&keys.tokens(place))));
        commands.extend(keys.places().map(|place| read_list(&keys.jobs(place))));
        for database in 0..keys.databases {
            let reads = keys.accounts().map(|account| read_list(&keys.receipts(account)));
            commands.extend(in_database(database, reads.collect()));
        }
        transaction(commands.into_iter())
    }

    /// Judges the history. `reply` is the last reply to [`Bank::audit`], which has begun at `begin`, after all other replies.
    ///
    /// # Errors
    /// Names the first broken promise.
    pub fn judge(&self, reply: &Value, begin: u64) -> Result<(), String> {
        let unexpected =
            || format!("an unexpected reply to the audit: {}", describe(std::slice::from_ref(reply)));
        let contents = self.contents(reply).ok_or_else(unexpected)?;
        self.check_receipts(&contents.receipts)?;
        let sum: i64 = self.keys.accounts().map(|account| contents.cells[account]).sum();
        if sum != 0 {
            return Err(format!("the sum of the accounts is {sum}"));
        }
        self.check_tokens(&contents.tokens, begin)?;
        for (_, entry) in self.of_kind(Kind::ReadTokens) {
            let Some(lists) = entry.reply().and_then(Value::as_elements) else { continue };
            self.check_tokens(&numbers_in_lists(lists).ok_or("a token is not a number")?, entry.begin)?;
        }
        self.check_jobs(&contents.jobs)?;
        transactions::check(&self.history(&contents, begin))
    }

    fn contents(&self, reply: &Value) -> Option<Contents> {
        // The other replies are those to SELECT.
        let lists: Vec<Value> =
            reply.as_elements()?.iter().filter(|reply| reply.as_elements().is_some()).cloned().collect();
        let (cells, rest) = lists.split_at_checked(1)?;
        let (tokens, rest) = rest.split_at_checked(self.keys.places().len())?;
        let (jobs, rest) = rest.split_at_checked(self.keys.places().len())?;
        let accounts: Vec<usize> = self.keys.accounts().collect();
        let mut receipts: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        let mut turns: BTreeMap<i64, Vec<Step>> = BTreeMap::new();
        let cells = numbers_in_lists(cells).filter(|cells| cells.len() == self.keys.cells().len())?;
        for ((list, &account), length_cell) in rest.chunks(1).zip(accounts.iter().cycle()).zip(cells.len()..)
        {
            for (place, number) in (0..).zip(numbers_in_lists(list)?) {
                receipts.entry(number).or_default().push(account);
                turns
                    .entry(number)
                    .or_default()
                    .extend([Step::Read(length_cell, place), Step::Add(length_cell, 1)]);
            }
        }
        let (tokens, jobs) = (numbers_in_lists(tokens)?, numbers_in_lists(jobs)?);
        Some(Contents { cells, tokens, jobs, receipts, turns })
    }

    fn check_receipts(&self, receipts: &BTreeMap<i64, Vec<usize>>) -> Result<(), String> {
        for (number, entry) in self.numbered() {
            let Some(mut accounts) = entry.accounts else { continue };
            accounts.sort_unstable();
            let fault = match (receipts.get(&number), &entry.outcome) {
                (Some(found), _) if *found != accounts => format!("has receipts for the accounts {found:?}"),
                (Some(_), Outcome::Refused) => "was refused, but has taken effect".to_owned(),
                (None, Outcome::Applied { .. }) => "was confirmed, but is lost".to_owned(),
                _ => continue,
            };
            return Err(format!("the transfer {number} {fault}: {entry:?}"));
        }
        Ok(())
    }

    /// Checks the tokens that one read has found in all lists.
    fn check_tokens(&self, found: &[i64], begin: u64) -> Result<(), String> {
        let missing = self.missing(Kind::PushToken, found, begin)?;
        missing.first().map_or(Ok(()), |token| Err(format!("the read at {begin} misses the token {token}")))
    }

    fn check_jobs(&self, left: &[i64]) -> Result<(), String> {
        // For each job that is known, a time at which it had not left its list.
        let mut waiting: Vec<(i64, u64)> = left.iter().map(|&job| (job, u64::MAX)).collect();
        let mut empty_pops = Vec::new();
        let mut doubtful_pops = 0;
        for (_, entry) in self.of_kind(Kind::PopJob) {
            match (&entry.outcome, entry.reply().and_then(Value::as_elements)) {
                (_, Some([_, job])) => {
                    waiting.push((number_in(job).ok_or("a job is not a number")?, entry.begin));
                }
                (Outcome::Applied { end, reply: Some(_) }, _) => empty_pops.push((entry.begin, *end)),
                (Outcome::Refused, _) => {}
                _ => doubtful_pops += 1,
            }
        }
        let jobs: Vec<i64> = waiting.iter().map(|(job, _)| *job).collect();
        let missing = self.missing(Kind::PushJob, &jobs, u64::MAX)?;
        if missing.len() > doubtful_pops {
            return Err(format!("the jobs {missing:?} are lost, with {doubtful_pops} pops without a reply"));
        }
        for (job, until) in waiting {
            let Some(since) = self.entries[job as usize - 1].end() else { continue };
            if let Some((begin, _)) = empty_pops.iter().find(|&&(begin, end)| since < begin && end < until) {
                return Err(format!("the pop at {begin} has not found the job {job}"));
            }
        }
        Ok(())
    }

    /// Returns the elements that are not among `found`, although their push was confirmed before `begin`.
    ///
    /// # Errors
    /// An element is there twice, or without a push.
    fn missing(&self, push: Kind, found: &[i64], begin: u64) -> Result<Vec<i64>, String> {
        let mut pushes: BTreeMap<i64, &Entry> =
            self.of_kind(push).filter(|(_, entry)| entry.outcome != Outcome::Refused).collect();
        if let Some(element) = found.iter().find(|element| pushes.remove(element).is_none()) {
            return Err(format!("the element {element} is there twice, or without an accepted {push:?}"));
        }
        pushes.retain(|_, entry| entry.end().is_some_and(|end| end < begin));
        Ok(pushes.into_keys().collect())
    }

    /// Returns the transactions on accounts and registers. A request without a reply counts only if it has left a trace: a
    /// receipt, or a value that was read. Each other one can take effect after all others.
    fn history(&self, contents: &Contents, begin: u64) -> Vec<Transaction> {
        let audit = contents.cells.iter().enumerate().map(|(cell, &value)| Step::Read(cell, value)).collect();
        let mut history = vec![Transaction { begin, end: Some(begin), steps: audit }];
        let in_turn = |(number, entry): (i64, &Entry)| {
            let mut transaction = entry.transaction();
            transaction.steps.extend(contents.turns.get(&number).into_iter().flatten());
            transaction
        };
        history.extend(self.numbered().filter(|(_, entry)| entry.end().is_some()).map(in_turn));
        let is_seen = |step: &Step| match *step {
            Step::Read(cell, value) => Some((cell, value)),
            Step::Write(..) | Step::Add(..) => None,
        };
        let has_receipt = |number: &i64| contents.receipts.contains_key(number);
        let (transfers, others): (Vec<_>, Vec<_>) = self
            .numbered()
            .filter(|(_, entry)| entry.outcome == Outcome::Unknown)
            .partition(|(_, entry)| entry.accounts.is_some());
        history.extend(transfers.into_iter().filter(|(number, _)| has_receipt(number)).map(in_turn));
        let seen: BTreeSet<(usize, i64)> =
            history.iter().flat_map(|transaction| &transaction.steps).filter_map(is_seen).collect();
        let was_read =
            |step: &Step| matches!(*step, Step::Write(cell, value) if seen.contains(&(cell, value)));
        let writes = others.iter().filter(|(_, entry)| entry.steps.iter().any(was_read));
        history.extend(writes.map(|(_, entry)| entry.transaction()));
        history.retain(|transaction| !transaction.steps.is_empty());
        history
    }

    fn numbered(&self) -> impl Iterator<Item = (i64, &Entry)> {
        (1..).zip(&self.entries)
    }

    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = (i64, &Entry)> {
        self.numbered().filter(move |(_, entry)| entry.kind == kind)
    }
}

impl Entry {
    /// The time of the confirmation.
    fn end(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Applied { end, .. } => Some(end),
            Outcome::Unknown | Outcome::Refused => None,
        }
    }

    fn reply(&self) -> Option<&Value> {
        match &self.outcome {
            Outcome::Applied { reply, .. } => reply.as_ref(),
            Outcome::Unknown | Outcome::Refused => None,
        }
    }

    fn transaction(&self) -> Transaction {
        let values = self.reply().and_then(|reply| self.values(reply)).unwrap_or_default();
        let reads = self.reads.iter().zip(values).map(|(&cell, value)| Step::Read(cell, value));
        Transaction {
            begin: self.begin,
            end: self.end(),
            steps: self.steps.iter().copied().chain(reads).collect(),
        }
    }
}

fn numbers_in_lists(lists: &[Value]) -> Option<Vec<i64>> {
    let lists: Vec<&[Value]> = lists.iter().map(Value::as_elements).collect::<Option<_>>()?;
    lists.into_iter().flatten().map(number_in).collect()
}
