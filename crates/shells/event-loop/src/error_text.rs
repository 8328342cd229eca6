//! The texts of system errors.

use std::io;

/// The text of an error, without the system's error number.
pub fn error_text(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}
