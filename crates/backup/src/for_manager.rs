//! `--cluster backup` and `--cluster restore`. Their files stay those of `redis-cli`, but have one moment for all shards.

use crate::archive::Archive;
use crate::restore::Content;
use crate::restore::stage::{self, Selection};
use crate::save::{self, SaveOptions, Servers, Status};
use crate::scratch::Scratch;
use crate::{Outcome, Target};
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
        save_moment(address, directory, options)
    })
}

/// Also takes the directory of `shoal backup`, at its newest time.
///
/// # Errors
/// Those of the manager's command.
pub fn restore(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let directory = Path::new(OsStr::from_bytes(arguments.get(1).map_or(b".", |word| word)));
    if directory.join(NODES_FILE).exists() || !directory.join(crate::archive::CATALOGS.0).exists() {
        return restore::run(arguments, &restore::snapshots_in(directory)?, options);
    }
    restore::run(arguments, &Content::of(&Target::at(directory), None, &[])?.files, options)
}

fn save_moment(address: Address, directory: &Path, options: &Options) -> Outcome<Moment> {
    let scratch = Scratch::create(directory, "The backup was interrupted.")?;
    let servers = Servers { address, group: None, access: Arc::new(Access::new(options.clone())) };
    let options = SaveOptions::new(servers);
    // Scripts read the output of the manager, so it gets no further lines.
    let time_ms = Transcript::of(|| save::run(&options, Target::at(scratch.path()), &Status::default())).0?;
    let target = Target::at(scratch.path());
    let staged =
        stage::at(&target, &Archive::open(&target)?.catalog, time_ms, Selection::default(), scratch.path())?;
    Ok(Moment {
        files: staged.into_iter().map(|shard| (shard.address, shard.path)).collect(),
        _directory: Box::new(scratch),
    })
}
