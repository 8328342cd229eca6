//! The handlers for a server that has all keys.

use crate::catalogue::{Decision, Role};
use crate::cursors;
use crate::indexes::{Age, DatabaseIndexes};
use crate::purge::delete_slice;
use crate::running::{self, Asker, Goal};
use crate::shard;
use crate::suggestions::{ft_sugadd, ft_sugdel, ft_sugget, ft_suglen};
use shoal_formats::catalogue::Record;
use shoal_index::Scope;
use shoal_protocol::{Arguments, CommandId, Outcome, OwnedRequest};
use shoal_store::KeyContext;
use shoal_store::commands::Handler;

pub(crate) const HANDLERS: [Option<Handler>; CommandId::COUNT] = shoal_protocol::handlers!(search);

/// A handler does not get its command, so each of these names it.
macro_rules! by_role {
    ($($handler:ident: $id:ident,)+) => {
        $(fn $handler(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
            run(context, CommandId::$id, arguments)
        })+
    };
}

by_role! {
    add_alias: FtAliasadd,
    add_new_alias: FtAliasaddifnx,
    add_new_fields: FtAlterifnx,
    add_synonyms: FtSynupdate,
    add_words: FtDictadd,
    aggregate: FtAggregate,
    alter: FtAlter,
    check_spelling: FtSpellcheck,
    create: FtCreate,
    create_new: FtCreateifnx,
    delete_alias: FtAliasdel,
    delete_known_alias: FtAliasdelifx,
    delete_words: FtDictdel,
    drop_index: FtDropindex,
    drop_known: FtDropindexifx,
    explain: FtExplain,
    explain_lines: FtExplaincli,
    hybrid: FtHybrid,
    info: FtInfo,
    list: FtList,
    list_aliases: FtAliaslist,
    list_synonyms: FtSyndump,
    list_words: FtDictdump,
    profile: FtProfile,
    search: FtSearch,
    tag_values: FtTagvals,
    update_alias: FtAliasupdate,
}

fn run(context: &mut KeyContext<'_, '_>, id: CommandId, arguments: Arguments<'_>) -> Outcome {
    let catalogue = DatabaseIndexes::catalogue_of(context.database());
    let name = arguments.peek().unwrap_or_default();
    match Role::of(id.row()) {
        Some(Role::Query(kind)) => {
            let cursors =
                DatabaseIndexes::of(context.database()).map(|own| own.cursors().clone()).unwrap_or_default();
            let asker = Asker {
                settings: context.options.search,
                is_resp3: context.reply.is_resp3(),
                is_alone: true,
                seed: context.rng.next_u64(),
                now: context.now,
                cursors: cursors.charged_to(context.keyspace.view_memory()),
            };
            let plan = asker.plan(&catalogue, kind, arguments)?;
            let scope = Scope { now_ms: context.now.unix_ms(), ..Scope::default() };
            running::begin(context, catalogue.resolve(name)?, scope, Goal::Reply(Box::new(plan)))
        }
        Some(Role::Change) => {
            let decision = Decision::new(&catalogue, id, arguments, context.now.unix_us)?;
            if catalogue.purges(id, arguments) {
                while !delete_slice(context, name, |_| true)? {}
            }
            // A second owner would make the change copy the catalogue.
            drop(catalogue);
            decision.write_reply(context.reply);
            apply(context, decision.records, Age::New);
            Ok(())
        }
        _ => catalogue.list(id, name, context.reply),
    }
}

/// Changes the catalogue for a command.
pub(crate) fn apply(context: &mut KeyContext<'_, '_>, records: Vec<Record>, age: Age) {
    if let Some(request) = merge(context, records, age) {
        context.propagate_request_instead(request);
    }
}

/// Changes the catalogue. Returns the request for the change log, unless nothing has changed.
pub(crate) fn merge(
    context: &mut KeyContext<'_, '_>,
    mut records: Vec<Record>,
    age: Age,
) -> Option<OwnedRequest> {
    records.first()?;
    let now = context.now;
    let dropped = context
        .keyspace
        .with_indexes(context.database_index, |indexes: &mut DatabaseIndexes, indexing, keys| {
            indexes.merge(indexing, keys, &mut records, age, now)
        });
    context.discard_removed(Some(dropped));
    records.first()?;
    context.effects.propagate_always();
    Some(OwnedRequest::new(shard::merge_words(&records, age == Age::New)))
}
