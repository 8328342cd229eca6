//! The errors that native functions return. `stack.rs` raises them in Lua.

use std::ffi::CStr;

/// The error of a native function. It becomes a Lua error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The message with the position of the caller in front (`user_script:1: `).
    Message(Vec<u8>),
    /// The message alone.
    Plain(Vec<u8>),
    /// `bad argument #index to 'function' (text)`.
    Argument(usize, Vec<u8>),
    /// `bad argument #index to 'function' (TYPE expected, got …)`.
    Type(usize, &'static CStr),
    /// A table with the message in the field `err`, as in errors of `redis` functions.
    Table(Vec<u8>),
    /// The value on the top of the stack.
    Top,
}

impl Fault {
    pub fn message(text: impl Into<String>) -> Self {
        Self::Message(text.into().into_bytes())
    }

    pub fn argument(index: usize, text: impl Into<Vec<u8>>) -> Self {
        Self::Argument(index, text.into())
    }
}
