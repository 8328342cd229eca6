//! Runs a [`Recorder`] with real threads. This module only carries messages and bytes between them.

use super::Status;
use super::announcer::Announcer;
use super::prober::SteadyClock;
use super::reader::{AssignedSlots, Message, Reporter};
use super::recorder::Recorder;
use super::streams::ReaderInstruction;
use super::uploads::Uploads;
use crate::{Storage, labels};
use shoal_manager::Access;
use shoal_source::Outcome;
use shoal_source::servers::Surveyor;
use shoal_source::view::SourceView;
use shoal_stream::ReaderId;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const SURVEY_TIME: Duration = Duration::from_millis(250);
const TICK_TIME: Duration = Duration::from_millis(50);
/// The time between two ticks while the user waits for the last jobs.
const CLOSING_TICK_TIME: Duration = Duration::from_millis(10);
/// The number of messages that can wait for the recorder.
const MESSAGES_MAX: usize = 32;

pub(super) struct Threads {
    access: Arc<Access>,
    storage: Arc<Storage>,
    clock: SteadyClock,
    uploads: Uploads,
    announcer: Announcer,
    surveys: Receiver<Outcome<SourceView>>,
    /// A reader ends when its entry is removed.
    readers: BTreeMap<ReaderId, Arc<AssignedSlots>>,
    sender: SyncSender<(ReaderId, Message)>,
    messages: Receiver<(ReaderId, Message)>,
}

impl Threads {
    /// Starts the threads of the surveys and of the announcements.
    pub fn start(
        mut surveyor: Surveyor,
        access: Arc<Access>,
        storage: Arc<Storage>,
        clock: SteadyClock,
        uploads: Uploads,
    ) -> Outcome<Self> {
        let (survey_sender, surveys) = mpsc::sync_channel(0);
        shoal_source::spawn("survey", move || {
            while survey_sender.send(surveyor.survey()).is_ok() {
                std::thread::sleep(SURVEY_TIME);
            }
        })?;
        let (sender, messages) = mpsc::sync_channel(MESSAGES_MAX);
        let announcer = Announcer::start(Arc::clone(&access))?;
        Ok(Self {
            access,
            storage,
            clock,
            uploads,
            announcer,
            surveys,
            readers: BTreeMap::new(),
            sender,
            messages,
        })
    }

    /// Returns the result of [`Recorder::tick`] at the end of the backup.
    pub fn run(mut self, mut recorder: Recorder, first_view: SourceView, status: &Status) -> Outcome<u64> {
        recorder.see_survey(Ok(first_view), self.uploads.backlog());
        loop {
            self.instruct_readers(&mut recorder)?;
            self.pass_messages(&mut recorder)?;
            if let Ok(survey) = self.surveys.try_recv() {
                recorder.see_survey(survey, self.uploads.backlog());
            }
            while let Some(news) = self.uploads.next_news() {
                recorder.see_news(news)?;
            }
            if let Some((announcement, address)) = self.announcer.next_result() {
                recorder.see_announced(announcement, address);
            }
            // The time must be read later, so that a follower stores all writes before the signal.
            let must_stop = status.must_stop.load(Ordering::Relaxed);
            if let Some(newest_ms) = recorder.tick(self.clock.now(), self.uploads.backlog(), must_stop)? {
                return Ok(newest_ms);
            }
            for job in recorder.take_jobs() {
                self.uploads.add(job)?;
            }
            recorder.take_announcement().into_iter().for_each(|one| self.announcer.add(one));
            self.publish(&recorder, status);
        }
    }

    /// Passes the messages of the readers to the recorder, until its next tick is due.
    fn pass_messages(&mut self, recorder: &mut Recorder) -> Outcome {
        let tick_at = Instant::now() + if recorder.is_closing() { CLOSING_TICK_TIME } else { TICK_TIME };
        while let Some(limit) = tick_at.checked_duration_since(Instant::now())
            && let Ok((id, message)) = self.messages.recv_timeout(limit)
        {
            if self.readers.contains_key(&id) {
                self.pass_message(recorder, id, message)?;
                self.instruct_readers(recorder)?;
            }
        }
        Ok(())
    }

    fn pass_message(&mut self, recorder: &mut Recorder, id: ReaderId, message: Message) -> Outcome {
        match message {
            Message::Greeted { reading, is_marked, answer } => {
                // The reader may have ended.
                _ = answer.send(recorder.see_greeting(id, &reading, is_marked));
            }
            Message::Snapshot(arrived, file) => {
                if let Some((timeline, snapshot)) = recorder.see_snapshot(id, *arrived) {
                    self.uploads.add_snapshot(timeline, snapshot, file);
                }
            }
            Message::Report(report) => recorder.see_report(id, report)?,
        }
        Ok(())
    }

    fn instruct_readers(&mut self, recorder: &mut Recorder) -> Outcome {
        for instruction in recorder.take_reader_instructions() {
            match instruction {
                ReaderInstruction::Start { id, primary, usual_lead_ms, lease_s } => {
                    let assigned_slots = Arc::new(Mutex::new(primary.slots));
                    let reporter = Reporter {
                        id,
                        address: primary.address,
                        node_id: primary.node_id,
                        election: primary.election,
                        access: Arc::clone(&self.access),
                        storage: Arc::clone(&self.storage),
                        clock: self.clock,
                        usual_lead_ms,
                        assigned_slots: Arc::downgrade(&assigned_slots),
                        messages: self.sender.clone(),
                    };
                    self.readers.insert(id, assigned_slots);
                    reporter.start(lease_s)?;
                }
                ReaderInstruction::AssignSlots(id, slots) => {
                    if let Some(assigned_slots) = self.readers.get(&id) {
                        *assigned_slots.lock().unwrap_or_else(PoisonError::into_inner) = slots;
                    }
                }
                ReaderInstruction::End(id) => _ = self.readers.remove(&id),
            }
        }
        Ok(())
    }

    /// Updates the figures that the metrics show.
    fn publish(&self, recorder: &Recorder, status: &Status) {
        let catalog = recorder.catalog();
        let stored_ms = recorder.stored_ms();
        let uptime_ms =
            stored_ms.map_or(0, |time_ms| time_ms.cast_signed().saturating_sub(self.clock.lead_ms));
        let clock_ms = stored_ms.map_or(0, |time_ms| labels::clock_ms(catalog, time_ms));
        status.newest_uptime_ms.store(uptime_ms, Ordering::Relaxed);
        status.newest_ms.store(clock_ms, Ordering::Relaxed);
        status.streams.store(recorder.stream_count() as u64, Ordering::Relaxed);
        status.waiting_batches.store(self.uploads.backlog().objects as u64, Ordering::Relaxed);
        status.set_aside.store(catalog.set_aside.len() as u64, Ordering::Relaxed);
        status.losses.store(recorder.loss_count() as u64, Ordering::Relaxed);
        status.faults.store(recorder.fault_count() as u64, Ordering::Relaxed);
    }
}
