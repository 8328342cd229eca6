//! The modes `--rdb` and `--functions-rdb`. They fetch an RDB file through replication.

mod merge;

use super::replica::configure;
use super::{connection, primaries};
use crate::session::Session;
use shoal_manager::operator::Manner;
use shoal_manager::snapshot;
use shoal_terminal::exit::{Exit, OrFail, Outcome, fail};
use shoal_terminal::frontend::attend;
use shoal_terminal::output::{self, err};
use std::fs::File;
use std::path::Path;

/// Fetches the file.
pub(super) fn run(session: &mut Session) -> Outcome {
    let Some(path) = session.options.rdb_file.clone() else { return Err(Exit(1)) };
    if session.options.cluster_mode { fetch_cluster(session, &path) } else { fetch_server(session, &path) }
}

/// Fetches a snapshot of each primary, and makes one file of them.
fn fetch_cluster(session: &mut Session, path: &Path) -> Outcome {
    let to_output = path == Path::new("-");
    let is_ordinary_file = !to_output && (path.is_file() || !path.exists());
    let beside = if is_ordinary_file { path.parent() } else { None };
    let directory = beside.map_or_else(tempfile::tempdir, tempfile::tempdir_in);
    let directory = directory.or_fail(format_args!("Error opening '{}'", path.display()))?;
    let nodes = primaries::find(session)?;
    let mut parts = Vec::new();
    for node in &nodes {
        let part = directory.path().join(format!("{}.rdb", parts.len()));
        primaries::go_to(session, node)?;
        fetch_server(session, &part)?;
        parts.push(part);
    }
    // Keys that move between two snapshots would be in both, or in none.
    for node in &nodes {
        primaries::go_to(session, node)?;
        let own = primaries::find(session)?.into_iter().find(|other| other.id == node.id);
        if !own.is_some_and(|own| own.slots == node.slots && own.migrating.is_empty()) {
            fail!(
                "Error: slots of {} are moving. Try again when `--cluster check` finds no open slots.",
                node.address()
            );
        }
    }
    let failed = format!("Error writing '{}'", path.display());
    let file = (!to_output).then(|| File::create(path)).transpose().or_fail(&failed)?;
    let merged = match &file {
        Some(file) => merge::merge(&parts, file),
        None => merge::merge(&parts, std::io::stdout().lock()),
    };
    merged.or_else(|reason| fail!("{failed}: {reason}"))?;
    file.map_or(Ok(()), |file| file.sync_all()).or_fail(&failed)?;
    err!("'{}' has the data of all {} primaries.", path.display(), nodes.len());
    Ok(())
}

fn fetch_server(session: &mut Session, path: &Path) -> Outcome {
    configure(session, "capa", "eof")?;
    configure(session, "rdb-only", "1")?;
    if session.options.functions_only && !configure(session, "rdb-filter-only", "functions")? {
        fail!("Failed requesting functions only RDB from server, aborting");
    }
    let print = |bytes: &[u8], _| {
        if path == Path::new("-") {
            output::write_out_bytes(bytes);
        }
    };
    let connection = connection(session)?;
    attend(Manner::default(), |operator| snapshot::fetch(connection, path, operator, print))?;
    output::flush();
    session.connection = None;
    Ok(())
}
