//! The supply that reads the source as a replica would.
//!
//! ```text
//!  primaries ─┬─ PSYNC ─▶ recorders ─▶ spools ──────────┐
//!             └─ INFO ──▶ the watcher ─▶ rounds, cuts ──┴─▶ the merger ─▶ batches
//! ```

mod line;
mod probe;
mod recorder;
mod snapshots;
mod spool;
mod watcher;

pub(super) use probe::{keys_in, replicas_in};
pub(super) use recorder::LEASE_S;
pub(super) use snapshots::Snapshots;

use super::batch::{Batch, Filter, Flow, Halt, Supply};
use super::merge::{Cut, Merger, Round, queue_round};
use super::position::{Look, Place, Position};
use line::Line;
use shoal_backup::{Outcome, spawn};
use spool::Spool;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use watcher::Watcher;

/// The longest wait for a round.
const WAIT_TIME: Duration = Duration::from_millis(50);

/// Its threads end soon after it is dropped.
pub(super) struct Feed {
    merger: Merger,
    spools: Vec<Arc<Spool>>,
    mailbox: Arc<Mailbox>,
    /// The last batch has taken all that the rounds allow.
    is_idle: bool,
    /// The reason why the merger cannot continue. The feed then only waits for the watcher's halt.
    stop: Option<Halt>,
    /// The watcher's last look, after the merger has judged all cuts before it.
    last_look: Option<Look>,
}

/// The state that the feed shares with its watcher.
#[derive(Default)]
struct Mailbox {
    mail: Mutex<Mail>,
    arrival: Condvar,
}

#[derive(Default)]
struct Mail {
    streams: Vec<(Place, Arc<Spool>)>,
    /// The index of a stream, and the place after which its bytes were replaced. The rounds here are later.
    cuts: Vec<(usize, Cut)>,
    rounds: VecDeque<Round>,
    /// The first reason for new snapshots. They would hide the loss at a primary that has returned with older data.
    /// So the reason becomes the halt only when the watcher has judged all primaries.
    lost: Option<Halt>,
    halt: Option<Halt>,
    /// The primaries that the watcher has judged. It arrives with the halt.
    last_look: Option<Look>,
    trouble: Option<String>,
    is_hurried: bool,
}

impl Feed {
    /// Continues the streams at their places, which have this age. Without an age, no round has followed the snapshots yet.
    pub fn resume(
        filter: &Filter,
        directory: &Path,
        places: &[Place],
        age: Option<Duration>,
    ) -> Outcome<Self> {
        let lines = Vec::from_iter(
            places.iter().map(|place| Line::new(place, directory).aged(age.unwrap_or_default())),
        );
        let mut feed = Self::start(filter, directory, lines, age.is_some())?;
        feed.add_streams(places.to_vec());
        Ok(feed)
    }

    /// The merger gets the streams of these lines with [`Feed::add_streams`].
    fn start(filter: &Filter, directory: &Path, lines: Vec<Line>, is_whole: bool) -> Outcome<Self> {
        let (mailbox, spools) =
            (Arc::new(Mailbox::default()), lines.iter().map(|line| Arc::clone(&line.spool)).collect());
        let watcher = Watcher::new(&filter.topology, directory, lines, &mailbox)?;
        spawn("watcher", move || watcher.run())?;
        let merger = Merger::new(filter.clone(), is_whole);
        Ok(Self { merger, spools, mailbox, is_idle: false, stop: None, last_look: None })
    }

    fn add_streams(&mut self, places: Vec<Place>) {
        places
            .into_iter()
            .zip(&self.spools)
            .for_each(|(place, spool)| self.merger.add_stream(place, spool.clone()));
    }

    /// Of several halts, one for undone writes counts.
    fn take_cuts(&mut self, mail: &mut Mail) -> Flow {
        for (place, spool) in mail.streams.drain(..) {
            self.spools.push(Arc::clone(&spool));
            self.merger.add_stream(place, spool);
        }
        let halts = mail.cuts.drain(..).filter_map(|(index, cut)| self.merger.cut(index, cut).err());
        halts.max_by_key(Halt::is_undone).map_or(Ok(()), Err)
    }

    /// Returns whether a round has arrived.
    fn take_mail(&mut self) -> Flow<bool> {
        let mailbox = Arc::clone(&self.mailbox);
        let mut mail = mailbox.open();
        self.take_cuts(&mut mail)?;
        let has_rounds = !mail.rounds.is_empty();
        mail.rounds.drain(..).for_each(|round| self.merger.add_round(round));
        // The rounds before a halt are still good.
        mail.halt.clone().filter(|_| self.is_idle && !has_rounds).map_or(Ok(has_rounds), Err)
    }

    fn merge(&mut self, position: &mut Position) -> Flow<Batch> {
        self.take_mail()?;
        let batch = self.merger.next_batch(Batch::is_full);
        // A cut can have replaced bytes of this batch.
        self.is_idle = false;
        let has_rounds = self.take_mail()?;
        let batch = batch?;
        self.is_idle = !batch.is_full() && !has_rounds;
        self.merger.describe(position);
        Ok(batch)
    }

    /// The halt of a stopped feed, as soon as it is known.
    fn final_halt(&mut self) -> Option<Halt> {
        let mailbox = Arc::clone(&self.mailbox);
        let mut mail = mailbox.open();
        mail.rounds.clear();
        self.last_look = mail.last_look.take();
        let mut halts = self.take_cuts(&mut mail).err().into_iter().chain(mail.halt.clone());
        halts.find(Halt::is_undone).or_else(|| mail.halt.as_ref().and(self.stop.clone()))
    }
}

impl Supply for Feed {
    fn next(&mut self, position: &mut Position) -> Flow<Batch> {
        if self.is_idle {
            let waited = self
                .mailbox
                .arrival
                .wait_timeout_while(self.mailbox.open(), WAIT_TIME, |mail| mail.rounds.is_empty());
            drop(waited);
        }
        if self.stop.is_none() {
            let halt = match self.merge(position) {
                Err(halt @ (Halt::Lost(_) | Halt::Flushed(_))) => halt,
                result => return result,
            };
            self.mailbox.report_lost(halt.clone());
            (self.stop, self.is_idle) = (Some(halt), true);
        }
        self.final_halt().map_or_else(|| Ok(Batch::default()), Err)
    }

    fn release(&mut self) {
        self.spools.iter().zip(self.merger.offsets()).for_each(|(spool, offset)| spool.release(offset));
    }

    fn hurry(&mut self, is_hurried: bool) {
        self.mailbox.open().is_hurried = is_hurried;
    }

    fn take_last_look(&mut self) -> Option<Look> {
        self.last_look.take()
    }

    fn trouble(&self) -> Option<String> {
        self.mailbox.open().trouble.clone()
    }
}

impl Mailbox {
    fn open(&self) -> MutexGuard<'_, Mail> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send_round(&self, round: Round) {
        queue_round(&mut self.open().rounds, round);
        self.arrival.notify_all();
    }

    fn report_lost(&self, halt: Halt) {
        self.open().lost.get_or_insert(halt);
    }

    /// Must precede the cut of the spool.
    fn send_cut(&self, index: usize, cut: Cut) {
        let mut mail = self.open();
        mail.rounds.retain(|round| round.entries.get(index).is_none_or(|entry| entry.offset <= cut.offset));
        match mail.cuts.iter_mut().find(|(other, _)| *other == index) {
            Some((_, earlier)) if cut.offset < earlier.offset => *earlier = cut,
            Some(_) => {}
            None => mail.cuts.push((index, cut)),
        }
    }
}
