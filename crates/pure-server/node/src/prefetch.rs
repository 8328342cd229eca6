//! Prefetches the memory that the next requests will probably use, so that the CPU waits for several
//! addresses at the same time.

use crate::base::Base;
use shoal_protocol::RequestReader;
use shoal_protocol::command::{Command, Properties};
use shoal_protocol::request::UpcomingWords;
use shoal_server_core::{Handle, Session};
use shoal_store::prefetch::{REQUESTS_MAX as PREFETCHED_REQUESTS, has_many_keys, is_idle_after, is_worth_it};

/// Prefetches the keys of the next [`PREFETCHED_REQUESTS`] requests of a client.
pub(crate) fn prefetch_next_keys(base: &mut Base, handle: Handle, reader: &mut RequestReader) {
    let Some(session) = base.session(handle) else { return };
    let database = base.keys().database(session.database);
    if session.last_command.is_some_and(|command| is_idle_after(database, command)) {
        return;
    }
    // In a small database, the first two requests show whether prefetching is useful.
    if has_many_keys(database)
        || matches!(look_ahead(session, reader, &mut [UpcomingWords::default(); 2]), [first, second] if is_worth_it(database, [first, second]))
    {
        reader.look_ahead(PREFETCHED_REQUESTS);
        let mut requests = [UpcomingWords::default(); PREFETCHED_REQUESTS];
        let requests = look_ahead(session, reader, &mut requests);
        let database = session.database;
        let last = session.last_command;
        prefetch_and_count(base, database, last, requests);
    }
}

/// Prefetches the keys of the first requests of these clients, for at most [`PREFETCHED_REQUESTS`] clients.
pub(crate) fn prefetch_first_keys<'a>(
    base: &mut Base,
    clients: impl Iterator<Item = (Handle, &'a RequestReader)>,
) {
    let mut requests = [UpcomingWords::default(); PREFETCHED_REQUESTS];
    let mut entries = requests.iter_mut();
    let mut database = None;
    for (handle, reader) in clients {
        let Some(session) = base.session(handle) else { continue };
        if *database.get_or_insert(session.database) == session.database {
            reader.upcoming(1, |words| {
                if let Some(entry) = entries.next() {
                    *entry = words;
                }
            });
        }
    }
    let count = PREFETCHED_REQUESTS - entries.len();
    if let Some(database) = database {
        prefetch_and_count(base, database, None, &requests[..count]);
    }
}

fn prefetch_and_count(
    base: &mut Base,
    database: usize,
    last: Option<&Command>,
    requests: &[UpcomingWords<'_>],
) {
    if base.dataset_mut().prefetch(database, last, requests) {
        base.stats_mut().prefetched_batches += 1;
        base.stats_mut().prefetched_requests += requests.len() as u64;
    }
}

/// The next requests in the buffer, as many as `requests` can hold. Each entry begins with the key.
fn look_ahead<'r, 'a>(
    session: &Session,
    reader: &'a RequestReader,
    requests: &'r mut [UpcomingWords<'a>],
) -> &'r [UpcomingWords<'a>] {
    // After a script, the next request is probably a script too.
    // Its first key follows the hash and the number of keys.
    let runs_scripts = session.last_command.is_some_and(|command| command.has(Properties::SCRIPT));
    let mut count = 0;
    reader.upcoming(requests.len(), |words| {
        if let Some(entry) = requests.get_mut(count) {
            *entry = if runs_scripts { [words[2], &[], &[]] } else { words };
            count += 1;
        }
    });
    &requests[..count]
}
