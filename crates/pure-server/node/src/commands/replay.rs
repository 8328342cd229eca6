//! Runs the commands of the append-only file, at the start and for DEBUG LOADAOF.

use crate::base::Extent;
use crate::clients::NOBODY;
use crate::context::{Caller, Dispatch, NodeContext, Source};
use crate::host::Host;
use crate::node::Node;
use crate::persistence::{AofLoad, FileRefusal};
use shoal_state_machine::Now;

/// Loads at most as many bytes as `buffer` holds. Returns true after the last file.
///
/// # Errors
/// Returns the reason if the files cannot be loaded.
pub(crate) fn replay_piece(
    node: &mut Node,
    now: Now,
    host: &mut dyn Host,
    dispatch: Dispatch,
    load: &mut AofLoad,
    buffer: &mut [u8],
) -> Result<bool, FileRefusal> {
    let below = &mut node.base.below(now, host);
    let is_done = load.read_piece(below, buffer)?;
    // The next commands can end the imports that the base lists.
    node.cluster.migrations.read_changes(below);
    while let Some(request) = load.next_command(&mut node.base.below(now, host))? {
        let caller = Caller { handle: NOBODY, session: load.session(), source: Source::File };
        dispatch(node, now, host, caller, request.as_request());
        load.command_ended(&mut node.base.below(now, host), node.requests.take_failed_effect())?;
        // A short command can create a large value, so a piece of the file is too coarse a step.
        node.compress_excess(now, host, Extent::Whole);
    }
    Ok(is_done)
}

/// Loads all files. The caller has emptied the keyspace.
///
/// # Errors
/// Returns the reason if the files cannot be loaded. Data that was not loaded before the error is lost.
pub(super) fn replay_all(context: &mut NodeContext<'_>) -> Result<(), String> {
    /// The number of bytes that are loaded at once.
    const PIECE_BYTES: usize = 1024 * 1024;
    let NodeContext { node, now, host, dispatch, .. } = context;
    if let Some(mut load) = node.persistence.aof.begin_load(&mut node.base.below(*now, *host))? {
        let mut buffer = vec![0; PIECE_BYTES];
        while !replay_piece(node, *now, *host, *dispatch, &mut load, &mut buffer)? {}
        load.finish(&mut node.base, &mut node.persistence.saves, &mut node.persistence.aof);
    }
    Ok(())
}
