//! The fuzz targets. Each target is a function that accepts any input. Most of them test one decoder.
//!
//! Many targets check more than panics. Input in pieces must give the same result as the whole input, and decoded values
//! must survive another encoding. `corpus/NAME` contains small inputs to start with, and all inputs that have failed before.
//! The tests replay all of them.

mod aof_files;
pub mod memory;
mod mutate;
mod scripts;
mod secret_line;
mod targets;
mod tls;
mod users;
mod values;

pub use mutate::Mutator;
pub use targets::{TARGETS, Target};

use std::path::PathBuf;

/// Returns the saved inputs of a target with their file names, sorted.
///
/// # Errors
/// The directory or a file in it cannot be read.
pub fn corpus(target: &Target) -> std::io::Result<Vec<(String, Vec<u8>)>> {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target.name);
    let mut inputs = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        inputs.push((name, std::fs::read(&path)?));
    }
    inputs.sort();
    Ok(inputs)
}
