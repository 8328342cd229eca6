//! Keys in the memory of the copy. The plans of commands across slots compute their results on them, and
//! series get their rules there.

use shoal_backup::local_keys;
use shoal_formats::rdb::VALKEY_VERSION_MIN;
use shoal_protocol::{Arguments, Command, OutputBuffer, Reply, errors, keys};
use shoal_source::time::now_ms;
use shoal_spanning::SlotCommand;
use shoal_spanning::plans::{Scratch, Scratched};
use shoal_state_machine::{Monotonic, Now, Rng};
use shoal_store::context::EventClass;
use shoal_store::{Access, Effects, KeyContext, Keyspace, Layout, StoreOptions};
use shoal_stream::command_of;

/// The maximum number of databases that a command can name.
const DATABASES_MAX: usize = 1 << 16;

pub(super) struct EmptyKeys {
    databases: usize,
    keys: Option<Keyspace>,
}

impl EmptyKeys {
    /// Creates a keyspace with the databases from 0 up to and including `database`.
    pub fn new(database: usize) -> Self {
        Self { databases: database.min(DATABASES_MAX) + 1, keys: None }
    }
}

impl Scratch for EmptyKeys {
    fn clear(&mut self) {
        self.keys = None;
    }

    fn partners(&mut self, command: &Command, step: &SlotCommand) -> Vec<Vec<u8>> {
        let mut partners = Vec::new();
        if let Some(own) = self.keys.as_ref().filter(|own| step.database < own.database_count()) {
            let database = own.database(step.database);
            keys::for_each(command, &step.words.request(), |key| partners.extend(database.named_links(key)));
        }
        partners
    }

    fn run(&mut self, step: &SlotCommand) -> Scratched {
        let keys = self.keys.get_or_insert_with(|| {
            Keyspace::new(self.databases, Layout::Single, local_keys::random_hasher())
        });
        let request = step.words.request();
        let mut output = OutputBuffer::new();
        let mut effects = Effects::default();
        effects.skip_propagation = true;
        effects.track_changed_keys = true;
        effects.track_events = true;
        let mut reply = Reply::new(&mut output, false);
        let command = if step.database < keys.database_count() { command_of(&request) } else { None };
        let found = command.and_then(|command| Some((command, shoal_commands::handler(command.id)?)));
        let outcome = found.ok_or(errors::SYNTAX).and_then(|(command, handler)| {
            let mut context = KeyContext {
                now: Now::new(Monotonic(0), now_ms().saturating_mul(1000)),
                keyspace: keys.into(),
                database_index: step.database,
                reply: &mut reply,
                effects: (&mut effects).into(),
                access: Access { from_primary: true, deny_blocking: true, ..Access::default() },
                options: &StoreOptions { rdb_version: VALKEY_VERSION_MIN, ..local_keys::options() },
                rng: &mut Rng::new(local_keys::random_seed()),
            };
            handler(&mut context, Arguments::of(command, request))
        });
        outcome.err().into_iter().for_each(|error| reply.error(&error));
        let misses = effects.events.into_iter().filter(|event| event.class == EventClass::KeyMiss);
        Scratched {
            reply: output.to_vec(),
            changed: effects.changed_keys,
            missed: misses.map(|event| event.key).collect(),
        }
    }
}
