//! The errors of the launcher.

/// The reason why a command failed and what to do about it, as text for the user.
pub(crate) type Failure = String;
