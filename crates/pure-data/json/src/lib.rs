//! JSON documents, their paths and their commands.
//!
//! | module | job |
//! |---|---|
//! | `value` | the forms of values in memory, and their changes |
//! | `text`, `stored` | JSON texts; the forms in files |
//! | `path`, `targets` | the matches of a path; the order in which a command changes them |
//! | `commands` | the handlers |
//!
//! Other crates read a [`Document`] with [`Path::for_each_match`] and [`Node::content`].

mod commands;
mod document;
mod fuzz;
mod limits;
#[cfg(test)]
mod model;
mod number;
mod path;
mod precision;
mod stored;
mod targets;
mod text;
mod value;

pub use document::Document;
pub use fuzz::{fuzz_json_path, fuzz_json_text};
pub use number::Number;
pub use path::Path;
pub use value::{Child, Children, Content, Kind, Node};

use shoal_store::family::Family;

pub static FAMILY: Family =
    Family { handlers: commands::HANDLERS, types: &[&document::TYPE], unnamed_keys: None };
