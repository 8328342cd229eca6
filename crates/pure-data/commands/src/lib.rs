//! All data commands and value types: those of `store`, and those of the built-in modules.
//! Each program that runs data commands or loads values takes them from here.

use shoal_protocol::command::Properties;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, CommandId, Features, Request, keys};
use shoal_store::commands::Handler;
use shoal_store::family::Family;
use shoal_store::{Database, StoreOptions};

/// A new family needs only a place in this list.
pub const FAMILIES: &[&Family] = &[
    &shoal_json::FAMILY,
    &shoal_search::FAMILY,
    &shoal_sketches::FAMILY,
    &shoal_timeseries::FAMILY,
    &shoal_vectors::FAMILY,
];

/// One table for all, so that each command needs one indexed load.
static HANDLERS: [Option<Handler>; CommandId::COUNT] = {
    let mut table = shoal_store::commands::HANDLERS;
    let mut place = 0;
    while place < FAMILIES.len() * CommandId::COUNT {
        let id = place % CommandId::COUNT;
        if let Some(handler) = FAMILIES[place / CommandId::COUNT].handlers[id] {
            table[id] = Some(handler);
        }
        place += 1;
    }
    table
};

/// The handler of a data command.
#[inline]
pub fn handler(id: CommandId) -> Option<Handler> {
    HANDLERS[id as usize]
}

/// The default options, with all types.
pub fn store_options() -> StoreOptions {
    StoreOptions { families: FAMILIES, ..StoreOptions::default() }
}

/// The keys that a request can read or change without naming them.
/// They are found by labels or links, or are created on the side. Partners in other slots are left out.
pub fn unnamed_keys(
    command: &Command,
    request: &Request<'_>,
    database: &Database,
    options: &StoreOptions,
) -> Vec<Vec<u8>> {
    if command.family.is_none() && !database.features().has(Features::MODULES) {
        return Vec::new();
    }
    let mut unnamed = found_keys(command, request, database, options);
    if options.is_cluster {
        keys::for_each(command, request, |key| unnamed.retain(|other| key_slot(other) == key_slot(key)));
    }
    let mut linked: Vec<_> = unnamed.iter().flat_map(|key| database.linked_keys(key)).collect();
    keys::for_each(command, request, |key| linked.extend(database.linked_keys(key)));
    unnamed.extend(linked);
    unnamed
}

/// The keys that the keys of a request name, or that it can create on the side.
/// Each comes with the slot of that key.
pub fn partners(
    command: &Command,
    request: &Request<'_>,
    database: &Database,
    options: &StoreOptions,
) -> Vec<(u16, Vec<u8>)> {
    if !command.has(Properties::FOLLOWS_LINKS) {
        return Vec::new();
    }
    let mut partners = Vec::new();
    let mut add = |key: &[u8], others: &[Vec<u8>]| {
        partners.extend(
            database.named_links(key).iter().chain(others).map(|other| (key_slot(key), other.clone())),
        );
    };
    let found = found_keys(command, request, database, options);
    if command.has(Properties::LABELLED) {
        found.iter().for_each(|key| add(key, &[]));
    }
    keys::for_each(command, request, |key| add(key, &found));
    partners
}

/// Whether a request can need partners in other slots.
pub fn may_need_partners(
    command: &Command,
    request: &Request<'_>,
    database: &Database,
    options: &StoreOptions,
) -> bool {
    options.is_cluster
        && partners(command, request, database, options).iter().any(|(slot, other)| *slot != key_slot(other))
}

/// The keys that a request finds by labels, or can create on the side.
pub fn found_keys(
    command: &Command,
    request: &Request<'_>,
    database: &Database,
    options: &StoreOptions,
) -> Vec<Vec<u8>> {
    let family = FAMILIES.iter().find(|family| family.handlers[command.id as usize].is_some());
    let find = family.and_then(|family| family.unnamed_keys);
    find.map(|find| find(command, request, database, options)).unwrap_or_default()
}
