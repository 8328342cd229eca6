//! `--cluster backup` and `--cluster restore`. Their files stay those of `redis-cli`, but have one moment for
//! all shards.

use crate::archive::Archive;
use crate::restore::stage::{self, Selection};
use crate::restore::{Content, RestorePoint};
use crate::save::{self, SaveOptions, Status};
use crate::{Storage, importers};
use shoal_client::Address;
use shoal_manager::backup::{Backup, Moment, NODES_FILE};
use shoal_manager::restore::{self, Restore};
use shoal_manager::{Context, Operator};
use shoal_source::Outcome;
use shoal_source::scratch::Scratch;
use shoal_source::servers::Servers;
use std::path::Path;

/// # Errors
/// Those of the manager's command.
pub fn backup(command: &Backup, context: &Context) -> shoal_manager::Outcome<i32> {
    shoal_manager::backup::run(command, context, |address, directory| {
        save_moment(address, directory, context).map_err(|error| error.to_string())
    })
}

/// Also takes the directory of `shoal backup`, at its newest time.
///
/// # Errors
/// Those of the manager's command.
pub fn restore(command: &Restore, context: &Context) -> shoal_manager::Outcome<i32> {
    let directory = &command.directory;
    let operator = &context.operator;
    let has_catalogs = directory.join(crate::archive::CATALOGS.0).exists();
    if directory.join(NODES_FILE).exists() || !has_catalogs {
        if has_catalogs {
            operator.warn(
                "The directory also has a backup of `shoal backup`, which may be newer. `shoal restore` takes that one.",
            );
        }
        return restore::run(command, &restore::snapshots_in(directory)?, context);
    }
    restore::run(
        command,
        &Content::of(operator, &Storage::at(directory), RestorePoint::default(), Selection::default())?.files,
        context,
    )
}

fn save_moment(address: Address, directory: &Path, context: &Context) -> Outcome<Moment> {
    let scratch = Scratch::create(directory, "The backup was interrupted.")?;
    let servers = Servers::new(address, None, context.access.clone());
    // Scripts read the output of the manager, so it gets no further lines.
    let options = SaveOptions::new(servers, Operator::default());
    save::run(&options, Storage::at(scratch.path()), &Status::default())?;
    let storage = Storage::at(scratch.path());
    let catalog = Archive::open(&storage)?.catalog;
    let time_ms = importers::newest_ms(&catalog).unwrap_or(0);
    let staged =
        stage::at(&context.operator, &storage, &catalog, time_ms, Selection::default(), scratch.path())?;
    Ok(Moment {
        files: staged.into_iter().map(|shard| (shard.address, shard.path)).collect(),
        _directory: Box::new(scratch),
    })
}
