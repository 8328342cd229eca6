//! The version and the commit of this program.

use std::sync::OnceLock;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Sets the commit. Only the last crate of the build knows it, so that a new commit does not rebuild the
/// others.
pub fn set_commit(commit: &'static str) {
    let _ = COMMIT.set(commit);
}

/// The first digits of the commit, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// The version with the commit, such as `0.2.0 (commit 1a2b3c4d)`.
pub fn description() -> String {
    format!("{VERSION} (commit {})", commit())
}
