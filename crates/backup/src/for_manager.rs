//! `--cluster backup` and `--cluster restore`. Their files stay those of `redis-cli`, but have one moment for all shards.

use crate::archive::Archive;
use crate::restore::stage::{self, Selection};
use crate::restore::{Content, Wish};
use crate::save::{self, SaveOptions, Servers, Status};
use crate::scratch::Scratch;
use crate::{Outcome, Target, periods};
use shoal_client::Address;
use shoal_manager::backup::{Moment, NODES_FILE};
use shoal_manager::operator::Transcript;
use shoal_manager::{Access, Options, Step, restore};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::Arc;

/// # Errors
/// Those of the manager's command.
pub fn backup(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    shoal_manager::backup::run(arguments, options, |address, directory| {
        save_moment(address, directory, options).map_err(|error| error.to_string())
    })
}

/// Also takes the directory of `shoal backup`, at its newest time.
///
/// # Errors
/// Those of the manager's command.
pub fn restore(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let directory = Path::new(OsStr::from_bytes(arguments.get(1).map_or(b".", |word| word)));
    let has_catalogs = directory.join(crate::archive::CATALOGS.0).exists();
    if directory.join(NODES_FILE).exists() || !has_catalogs {
        if has_catalogs {
            crate::warn(
                "The directory also has a backup of `shoal backup`, which may be newer. `shoal restore` takes that one.",
            );
        }
        return restore::run(arguments, &restore::snapshots_in(directory)?, options);
    }
    restore::run(
        arguments,
        &Content::of(&Target::at(directory), Wish::default(), Selection::default())?.files,
        options,
    )
}

fn save_moment(address: Address, directory: &Path, options: &Options) -> Outcome<Moment> {
    let scratch = Scratch::create(directory, "The backup was interrupted.")?;
    let servers = Servers { address, group: None, access: Arc::new(Access::new(options.clone())) };
    let options = SaveOptions::new(servers);
    // Scripts read the output of the manager, so it gets no further lines.
    Transcript::of(|| save::run(&options, Target::at(scratch.path()), &Status::default())).0?;
    let target = Target::at(scratch.path());
    let catalog = Archive::open(&target)?.catalog;
    let time_ms = periods::newest_ms(&catalog).unwrap_or(0);
    let staged = stage::at(&target, &catalog, time_ms, Selection::default(), scratch.path())?;
    Ok(Moment {
        files: staged.into_iter().map(|shard| (shard.address, shard.path)).collect(),
        _directory: Box::new(scratch),
    })
}
