//! MIGRATE: moves keys to another server. As in Redis, all clients wait until the target has replied.
//! The source deletes a key only after the target has confirmed it.
//!
//! ```text
//!  source                                   target
//!    │ AUTH …, SELECT n, RESTORE k … (×keys)  │      all at once
//!    │───────────────────────────────────────▶│
//!    │◀────────────── a reply to each ────────│
//!    │ DEL of the accepted keys               │
//! ```
//!
//! If the target cannot read the format of a payload, the key is sent again in another format.

use crate::context::NodeContext;
use crate::host::{Host, RemoteFailure, RemoteReplies, RemoteRequest};
use shoal_cluster::view::NodeFacts;
use shoal_formats::dump_payload;
use shoal_formats::rdb::{VALKEY_VERSION_MIN, VERSION, VERSION_OF_REDIS_7_0, VERSION_OF_REDIS_7_4};
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::{Value, encode_request};
use shoal_protocol::{Arguments, CommandId, ErrorCode, ErrorReply, Outcome, OwnedRequest, Request, errors};
use shoal_server_core::{ClientKind, Close, LINK_NAME, Session};
use shoal_store::Expiring as _;
use shoal_store::commands::{Room, restore_within};
use shoal_store::context::{Change, StoreOptions};
use shoal_store::snapshot::dump;
use shoal_store::{KeyContext, Value as StoredValue};
use std::collections::BTreeSet;

/// The timeout if the client gives none.
const DEFAULT_TIMEOUT_MS: u64 = 1000;

const KEY_AND_KEYS: ErrorReply =
    ErrorReply::new("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string");
/// The reply of a target that does not support the RDB version of a payload.
const UNREADABLE: &str = "ERR DUMP payload version or checksum are wrong";
const OVERTAKEN: ErrorReply = ErrorReply::new("ERR A later connection has moved keys of this slot");
const NOT_CONNECTED: ErrorReply = ErrorReply::new("IOERR error or timeout connecting to the client");
const NOT_WRITTEN: ErrorReply = ErrorReply::new("IOERR error or timeout writing to target instance");
const NOT_READ: ErrorReply = ErrorReply::new("IOERR error or timeout reading to target instance");

/// MIGRATE's arguments.
#[derive(Default)]
struct MigrateArguments<'a> {
    host: String,
    port: &'a [u8],
    database: i64,
    timeout_ms: u64,
    copy: bool,
    replace: bool,
    /// The words of AUTH.
    credentials: Vec<&'a [u8]>,
    keys: Vec<&'a [u8]>,
}

impl<'a> MigrateArguments<'a> {
    fn parse(mut arguments: Arguments<'a>) -> Result<Self, ErrorReply> {
        let host = String::from_utf8_lossy(arguments.take()?).into_owned();
        let port = arguments.take()?;
        let key = arguments.take()?;
        let database = arguments.take()?;
        let timeout = arguments.take()?;
        let mut migration = Self { host, port, keys: vec![key], ..Self::default() };
        while !arguments.is_empty() {
            if arguments.take_keyword("COPY") {
                migration.copy = true;
            } else if arguments.take_keyword("REPLACE") {
                migration.replace = true;
            } else if arguments.take_keyword("AUTH") {
                migration.credentials = vec![b"AUTH", arguments.take()?];
            } else if arguments.take_keyword("AUTH2") {
                migration.credentials = vec![b"AUTH", arguments.take()?, arguments.take()?];
            } else if arguments.take_keyword("KEYS") {
                if !key.is_empty() {
                    return Err(KEY_AND_KEYS);
                }
                migration.keys = arguments.rest().collect();
                break;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        let timeout_ms = parse_i64(timeout).ok_or(errors::NOT_AN_INTEGER)?;
        migration.timeout_ms =
            u64::try_from(timeout_ms).ok().filter(|&ms| ms > 0).unwrap_or(DEFAULT_TIMEOUT_MS);
        migration.database = parse_i64(database).ok_or(errors::NOT_AN_INTEGER)?;
        Ok(migration)
    }

    fn port_number(&self) -> Option<u16> {
        parse_i64(self.port).and_then(|port| u16::try_from(port).ok()).filter(|&port| port != 0)
    }

    /// Whether the target is a node of this cluster.
    fn is_for_node(&self, context: &NodeContext<'_>) -> bool {
        let is_target = |node: &NodeFacts| {
            let is_local = self.host == "localhost" && matches!(&*node.host, "127.0.0.1" | "::1");
            self.port_number() == Some(node.client_port(false))
                && (is_local || *node.host == *self.host || node.hostname.as_deref() == Some(&self.host))
        };
        context.node.base.view().is_some_and(|view| view.nodes.iter().any(is_target))
    }

    fn target(&self) -> String {
        format!("{}:{}", self.host, String::from_utf8_lossy(self.port))
    }
}

/// The requests that are sent together.
struct Transfer {
    bytes: Vec<u8>,
    /// The number of replies before the replies to RESTORE.
    preamble_count: usize,
    /// The position of a further reply, to the name of a link. An error there does not matter.
    name_at: Option<usize>,
    selects: bool,
    /// The keys that are restored, in this order.
    keys: Vec<Vec<u8>>,
}

/// Whether MIGRATE must be deferred until the address of its target is known.
/// In a transaction, it is queued afterwards.
pub(crate) fn waits_for_name(host: &mut dyn Host, session: &Session, request: Request<'_>) -> bool {
    let Ok(migration) = MigrateArguments::parse(Arguments::new(request, 1)) else { return false };
    let Some(port) = migration.port_number() else { return false };
    session.kind == ClientKind::Normal
        && host.remote().is_looking_up(&migration.host, port, migration.timeout_ms)
}

pub(super) fn migrate(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let migration = MigrateArguments::parse(arguments)?;
    check_database(context, &migration)?;
    let wanted = migration.keys.clone();
    let mut keys: Vec<&[u8]> = context
        .with_store(|store| wanted.into_iter().filter(|key| store.find_for_read(key).is_some()).collect());
    if keys.is_empty() {
        context.reply().simple("NOKEY");
        return Ok(());
    }
    let linked = linked_keys(context, &migration, &keys);
    keys.extend(linked.iter().map(Vec::as_slice));
    let versions = versions_to_try(context, &migration, &keys);
    let mut outcome = attempt_twice(context, &migration, &keys, versions[0]);
    for &version in &versions[1..] {
        let Err(Failed { unreadable, .. }) = &outcome else { break };
        if unreadable.is_empty() {
            break;
        }
        let again: Vec<&[u8]> =
            keys.iter().copied().filter(|key| unreadable.iter().any(|other| other == key)).collect();
        outcome = attempt_twice(context, &migration, &again, version);
        if outcome.is_ok() {
            context.node.cluster.targets.accept(migration.target(), version);
        }
    }
    outcome.map_err(|failed| failed.error)?;
    context.reply_ok()
}

/// RESTORE-ASKING, which MIGRATE sends. A key that would evict others stays on its source.
pub(super) fn restore_asking(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let is_from_client = context.session.kind == ClientKind::Normal && !context.session.is_internal;
    if is_from_client && let Some(slot) = arguments.peek().map(key_slot) {
        let fences = &mut context.node.cluster.fences;
        let session = &mut *context.session;
        if session.name == LINK_NAME.as_bytes() && fences.shuts_out(slot, session.id) {
            // A source that still waits tries again on a new connection.
            session.close = Close::Now;
            return Err(OVERTAKEN);
        }
        fences.raise(slot, session.id);
    }
    let is_limited = is_from_client && context.node.base.config().maxmemory_bytes > 0;
    let mut room = if is_limited { make_room(context, 0) } else { None };
    let outcome = context.with_store(|store| restore_within(store, arguments, room.as_mut()));
    // Only now the size is known. Compression or the disk tier may free that much.
    match room.and_then(|room| room.wanted_bytes) {
        Some(wanted_bytes) if context.keys().has_relief() => {
            let mut room = make_room(context, wanted_bytes);
            context.with_store(|store| restore_within(store, arguments, room.as_mut()))
        }
        _ => outcome,
    }
}

/// Returns `None` if this node evicts nothing.
fn make_room(context: &mut NodeContext<'_>, wanted_bytes: usize) -> Option<Room> {
    let housekeeping = context.node.housekeeping();
    let own = (context.handle, &mut *context.session);
    let below = &mut context.node.base.below(context.now, context.host);
    let free_bytes =
        context.node.eviction.room_bytes(below, &housekeeping, Some(own), wanted_bytes as u64)?;
    Some(Room { free_bytes, wanted_bytes: None })
}

/// The further keys that must move to another node of the cluster.
/// A compaction rule needs its two series on one node.
fn linked_keys(
    context: &NodeContext<'_>,
    migration: &MigrateArguments<'_>,
    keys: &[&[u8]],
) -> BTreeSet<Vec<u8>> {
    let database = context.keys().database(context.session.database);
    let mut linked: BTreeSet<_> = keys.iter().flat_map(|key| database.linked_keys(key)).collect();
    keys.iter().for_each(|key| _ = linked.remove(*key));
    if linked.is_empty() || migration.copy || !migration.is_for_node(context) {
        BTreeSet::new()
    } else {
        linked
    }
}

/// A link with `cluster-secret` has all permissions on the target. So this node applies the user's rule
/// `db=`.
fn check_database(context: &NodeContext<'_>, migration: &MigrateArguments<'_>) -> Outcome {
    let core = context.node.base.core();
    if core.config.link_secrets().is_empty() || !migration.is_for_node(context) {
        return Ok(());
    }
    let select = OwnedRequest::new(["SELECT", itoa::Buffer::new().format(migration.database)]);
    match core.find_denial(context.session, CommandId::Select.row(), &select.as_request()) {
        Some(_) if migration.database != context.session.database as i64 => {
            Err(ErrorReply::new("NOPERM No permissions to access database"))
        }
        _ => Ok(()),
    }
}

/// The newest RDB versions of the payloads, in the order in which they are tried.
fn versions_to_try(context: &NodeContext<'_>, migration: &MigrateArguments<'_>, keys: &[&[u8]]) -> Vec<u16> {
    let usual = context.node.base.dataset().options().rdb_version;
    if usual < VERSION {
        return vec![usual];
    }
    let database = context.keys().database(context.session.database);
    let is_timed_hash = |key: &&[u8]| {
        let found = database.find(key);
        found.is_some_and(
            |found| matches!(database.entry(found).plain_value(), Some(StoredValue::Hash(hash)) if hash.expiring_len() > 0),
        )
    };
    let has_timed_hash = keys.iter().any(is_timed_hash);
    // Redis 7.0 does not support fields that expire.
    let others: &[u16] =
        if has_timed_hash { &[VALKEY_VERSION_MIN, VERSION_OF_REDIS_7_4] } else { &[VERSION_OF_REDIS_7_0] };
    let accepted = context.node.cluster.targets.rdb_version(&migration.target());
    let first = accepted.filter(|version| !has_timed_hash || *version >= VERSION).unwrap_or(usual);
    let mut versions = vec![first];
    versions.extend(others.iter().copied().filter(|other| *other != first));
    versions
}

/// The error of an attempt.
struct Failed {
    error: ErrorReply,
    /// The attempt has certainly changed nothing.
    may_retry: bool,
    /// The keys whose format the target could not read. Empty if there was another error.
    unreadable: Vec<Vec<u8>>,
}

/// Makes an attempt. The target may have closed a reused connection.
/// In this case a second attempt uses a new connection.
fn attempt_twice(
    context: &mut NodeContext<'_>,
    migration: &MigrateArguments<'_>,
    keys: &[&[u8]],
    rdb_version: u16,
) -> Result<(), Failed> {
    match attempt(context, migration, keys, rdb_version) {
        Err(Failed { may_retry: true, .. }) => attempt(context, migration, keys, rdb_version),
        outcome => outcome,
    }
}

fn attempt(
    context: &mut NodeContext<'_>,
    migration: &MigrateArguments<'_>,
    keys: &[&[u8]],
    rdb_version: u16,
) -> Result<(), Failed> {
    let final_error = |error| Failed { error, may_retry: false, unreadable: Vec::new() };
    let target = migration.target();
    let port = migration.port_number().ok_or(final_error(NOT_CONNECTED))?;
    let is_new = if migration.is_for_node(context) {
        context.host.remote().open_to_node(&migration.host, port, migration.timeout_ms)
    } else {
        context.host.remote().open(&migration.host, port, migration.timeout_ms)
    };
    match is_new {
        Ok(true) => {
            context.node.cluster.targets.unselect(&target);
        }
        Ok(false) => {}
        Err(_) => return Err(final_error(NOT_CONNECTED)),
    }
    // After a refused SELECT, the keys behind it would land in another database, and could replace keys
    // there. A node of the cluster must also accept the connection first, for its fences.
    if (migration.database != 0 || migration.is_for_node(context))
        && !keys.is_empty()
        && !context.node.cluster.targets.is_selected(&target, migration.database)
    {
        attempt(context, migration, &[], rdb_version)?;
    }
    // Connecting may have taken long, and the remaining time to live of the keys is now shorter.
    context.now = context.host.now();
    let selects = !context.node.cluster.targets.is_selected(&target, migration.database);
    let transfer = put_together(context, migration, keys, selects, rdb_version);
    let RemoteReplies { replies, failure } = send(context, migration, port, &transfer);
    let (preamble, answers) = replies.split_at(transfer.preamble_count.min(replies.len()));
    if let Some(failure) = failure
        && answers.is_empty()
    {
        let RemoteFailure { was_writing, is_timeout } = failure;
        let error = if was_writing { NOT_WRITTEN } else { NOT_READ };
        return Err(Failed { error, may_retry: !is_timeout, unreadable: Vec::new() });
    }
    let results = Results::of(transfer.keys, preamble, answers);
    if !migration.copy {
        delete_keys(context, &results.moved);
    }
    if let Some(error) = results.first_error {
        context.node.cluster.targets.unselect(&target);
        let mut text = format!("ERR Target instance replied with error: {error}");
        if !results.unreadable.is_empty()
            && let Some(reason) = crate::snapshots::needs_newer_reader(context.keys().features())
        {
            text += &format!(". {reason}");
        }
        let database = context.keys().database(context.session.database);
        let is_blessed =
            |key: &&[u8]| database.find(key).is_some_and(|found| database.entry(found).is_blessed());
        if ErrorCode::of(error.as_bytes()) == ErrorCode::BadPayload && keys.iter().any(is_blessed) {
            text +=
                ". Only a current release of Shoal takes a key that BLESS protects. Run BLESS CLEAR first";
        }
        let has_other_error = results.has_other_error || failure.is_some();
        let unreadable = if has_other_error { Vec::new() } else { results.unreadable };
        return Err(Failed { error: ErrorReply::from(text), may_retry: false, unreadable });
    }
    if failure.is_some() {
        return Err(final_error(NOT_READ));
    }
    if transfer.selects {
        context.node.cluster.targets.select(&target, migration.database);
    }
    Ok(())
}

fn send(
    context: &mut NodeContext<'_>,
    migration: &MigrateArguments<'_>,
    port: u16,
    transfer: &Transfer,
) -> RemoteReplies {
    let mut result = context.host.remote().exchange(RemoteRequest {
        host: &migration.host,
        port,
        requests: &transfer.bytes,
        reply_count: transfer.preamble_count + usize::from(transfer.name_at.is_some()) + transfer.keys.len(),
        timeout_ms: migration.timeout_ms,
    });
    if result.failure.is_some() {
        context.host.remote().close(&migration.host, port);
        context.node.cluster.targets.unselect(&migration.target());
        for key in &transfer.keys {
            context.node.cluster.router.stray_copies.record_unanswered(key_slot(key), key);
        }
    }
    // A server that refuses the connection sends only its reason.
    if let Some(at) = transfer.name_at.filter(|at| at + 1 < result.replies.len()) {
        result.replies.remove(at);
    }
    result
}

/// The results of the RESTORE commands.
#[derive(Default)]
struct Results {
    /// The keys that the target has accepted.
    moved: Vec<Vec<u8>>,
    /// The keys whose format the target could not read.
    unreadable: Vec<Vec<u8>>,
    first_error: Option<String>,
    /// There is an error besides the unreadable keys.
    has_other_error: bool,
}

impl Results {
    /// Assigns the answers to the keys. An error in the preamble applies to all keys.
    fn of(keys: Vec<Vec<u8>>, preamble: &[Value], answers: &[Value]) -> Self {
        let refusal = preamble.iter().find_map(|reply| reply.as_error());
        let mut results = Self {
            first_error: refusal.as_deref().map(str::to_owned),
            has_other_error: refusal.is_some(),
            ..Self::default()
        };
        for (key, answer) in keys.into_iter().zip(answers) {
            let Some(error) = refusal.clone().or_else(|| answer.as_error()) else {
                results.moved.push(key);
                continue;
            };
            if error == UNREADABLE {
                results.unreadable.push(key);
            } else {
                results.has_other_error = true;
            }
            results.first_error.get_or_insert_with(|| error.into_owned());
        }
        results
    }
}

/// Encodes the requests for all keys that have not expired in the meantime.
fn put_together(
    context: &mut NodeContext<'_>,
    migration: &MigrateArguments<'_>,
    keys: &[&[u8]],
    selects: bool,
    rdb_version: u16,
) -> Transfer {
    let is_clustered = context.node.base.is_cluster();
    let mut transfer =
        Transfer { bytes: Vec::new(), preamble_count: 0, name_at: None, selects, keys: Vec::new() };
    if !migration.credentials.is_empty() {
        encode_request(&migration.credentials, &mut transfer.bytes);
        transfer.preamble_count += 1;
    }
    if selects && migration.is_for_node(context) {
        encode_request(&["CLIENT", "SETNAME", LINK_NAME], &mut transfer.bytes);
        transfer.name_at = Some(transfer.preamble_count);
    }
    let mut digits = itoa::Buffer::new();
    if selects {
        encode_request(
            &[b"SELECT".as_slice(), digits.format(migration.database).as_bytes()],
            &mut transfer.bytes,
        );
        transfer.preamble_count += 1;
    }
    let restore: &[u8] = if is_clustered { b"RESTORE-ASKING" } else { b"RESTORE" };
    let now_ms = context.now.unix_ms();
    let options = StoreOptions { rdb_version, ..*context.node.base.dataset().options() };
    let database = context.keys().database(context.session.database);
    for &key in keys {
        let Some(found) = database.find(key) else { continue };
        let entry = database.entry(found);
        let ttl_ms = match entry.expiry_ms() {
            None => 0,
            Some(at) if at < now_ms => continue,
            Some(at) => (at - now_ms).max(1),
        };
        let mut payload = entry.with_plain(|plain| dump(key, plain.value(), &options));
        if entry.is_blessed() {
            payload = dump_payload::blessed(&payload);
        }
        let mut words: Vec<&[u8]> = vec![restore, key, digits.format(ttl_ms).as_bytes(), &payload];
        if migration.replace {
            words.push(b"REPLACE");
        }
        encode_request(&words, &mut transfer.bytes);
        transfer.keys.push(key.to_vec());
    }
    transfer
}

/// Deletes keys of the selected database. Replicas receive one DEL.
fn delete_keys(context: &mut NodeContext<'_>, keys: &[Vec<u8>]) {
    if keys.is_empty() {
        return;
    }
    context.with_store(|store: &mut KeyContext<'_, '_>| {
        let mut request = OwnedRequest::new([b"DEL"]);
        for key in keys {
            if let Some(found) = store.database().find(key) {
                store.remove(found, key, Change::DELETION);
            }
            request.push(key);
        }
        if !store.effects.skip_propagation {
            store.propagate_request_instead(request);
        }
    });
}

#[cfg(test)]
#[path = "migrate_tests.rs"]
mod tests;
