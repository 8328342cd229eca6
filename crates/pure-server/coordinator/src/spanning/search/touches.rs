//! Reports the use of TEMPORARY indexes to the owner of the first slot, which drops the idle ones.

use crate::spanning::calls::{CallContext, Calls};
use crate::spanning::links::{Links, Owner};
use crate::spanning::{myself, owner_of};
use crate::surroundings::Below;
use shoal_search::DatabaseIndexes;
use shoal_search::shard::COMMAND;
use shoal_state_machine::Monotonic;

const REPLY_MS: u64 = 1000;

#[derive(Default)]
pub(super) struct Touches {
    calls: Calls<()>,
    reported_at: Monotonic,
}

impl Touches {
    pub fn tick(&mut self, below: &mut Below<'_>, links: &mut Links) {
        let context = &mut CallContext { below, links, owner: Owner::Catalogues, database: 0 };
        while self.calls.next(context).is_some() {}
        let leader = owner_of(context.below.view().map(AsRef::as_ref), 0)
            .filter(|leader| Some(*leader) != myself(context.below.base));
        let Some(leader) = leader else { return };
        if !self.calls.is_empty() {
            return;
        }
        let since = std::mem::replace(&mut self.reported_at, context.below.now.monotonic);
        for database in context.below.keys().indexed().to_vec() {
            let indexes = DatabaseIndexes::of(context.below.keys().database(database));
            let names = Vec::from_iter(
                indexes.into_iter().flat_map(|own| own.temporaries_used_since(since)).cloned(),
            );
            if !names.is_empty() {
                context.database = database;
                self.calls.send(
                    context,
                    leader,
                    &[vec![COMMAND.into(), b"TOUCH".into()], names].concat(),
                    REPLY_MS,
                    (),
                );
            }
        }
    }
}
