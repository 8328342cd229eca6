//! A command that runs on another thread. Its usual handler reads a keyspace that has only the frozen views
//! of its keys.

use super::{Job, Pending, Progress};
use crate::account::Booking;
use crate::context::{Access, Effects, KeyContext, StoreOptions};
use crate::database::Layout;
use crate::entry::Entry;
use crate::hasher::Hasher;
use crate::keyspace::Keyspace;
use crate::table::Item;
use shoal_protocol::{Arguments, Command, ErrorReply, OutputBuffer, OwnedRequest, Reply, errors};
use shoal_state_machine::{Now, Rng};

/// All that the handler reads, except its request.
#[derive(Debug)]
pub(super) struct Moment {
    pub entries: Vec<Entry>,
    pub now: Now,
    pub hasher: Hasher,
    pub access: Access,
    pub options: StoreOptions,
    pub seed: u64,
}

#[derive(Debug)]
struct Answer {
    output: OutputBuffer,
    error: Option<ErrorReply>,
    duration_us: u64,
    _booking: Booking,
}

#[derive(Debug)]
pub(super) struct Aside {
    /// `None` after the job has got it.
    moment: Option<Moment>,
    answer: Option<Pending<Answer>>,
}

impl Aside {
    pub fn new(moment: Moment) -> Self {
        Self { moment: Some(moment), answer: None }
    }

    pub fn is_running(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| !answer.is_ready())
    }

    pub fn step(
        &mut self,
        keys: &Keyspace,
        command: &'static Command,
        request: &OwnedRequest,
        reply: &mut Reply<'_>,
    ) -> Progress {
        if let Some(moment) = self.moment.take() {
            let request = OwnedRequest::copy(&request.as_request());
            let is_resp3 = reply.is_resp3();
            // The account gets the memory of the reply. Until then, the shell counts what the job allocates.
            let account = keys.view_memory().clone();
            let (job, answer) = Job::new(move |elapsed_us| {
                let (output, error) = moment.run(command, &request, is_resp3);
                let booking = account.book(output.own_bytes());
                Answer { output, error, duration_us: elapsed_us().unwrap_or(0), _booking: booking }
            });
            self.answer = Some(answer);
            return Progress::Needs(job);
        }
        let Some(mut answer) = self.answer.as_ref().and_then(Pending::take) else {
            return Progress::Continues;
        };
        reply.output().take_blocks(&mut answer.output);
        answer.error.iter().for_each(|error| reply.error(error));
        Progress::Ended { elsewhere_us: answer.duration_us }
    }
}

impl Moment {
    fn run(
        self,
        command: &'static Command,
        request: &OwnedRequest,
        is_resp3: bool,
    ) -> (OutputBuffer, Option<ErrorReply>) {
        let Self { entries, now, hasher, access, options, seed } = self;
        let mut keys = Keyspace::new(1, Layout::Single, hasher);
        let database = keys.database_mut(0);
        for entry in entries {
            if database.find(entry.key()).is_none() {
                database.insert(database.hashed(entry.key()), entry);
            }
        }
        let mut output = OutputBuffer::new();
        let guarded = output.begin_guard(access.reply_room);
        let mut effects = Effects { skip_propagation: true, ..Effects::default() };
        let mut context = KeyContext {
            now,
            keyspace: (&mut keys).into(),
            database_index: 0,
            reply: &mut Reply::new(&mut output, is_resp3),
            effects: (&mut effects).into(),
            // A view does not change, so it hides expired fields as a replica does.
            access: Access {
                on_replica: true,
                no_touch: true,
                deny_blocking: true,
                slice_bytes: 0,
                ..access
            },
            options: &options,
            rng: &mut Rng::new(seed),
        };
        let handler = options.handler(command.id).expect("only data commands read long");
        let error = handler(&mut context, Arguments::of(command, request.as_request())).err();
        let is_kept = output.end_guard(guarded);
        (output, if is_kept { error } else { Some(errors::long_reply(command)) })
    }
}
