//! The stored scripts (EVAL) and functions (FCALL), with the flags that they declare.
//!
//! A node and its coordinator both run scripts, so both use this crate. `shoal-script` has the interpreter.

mod cache;
mod calls;
mod flags;
mod libraries;
mod reach;

pub use cache::{Digest, ScriptCache, digest_of, digest_text, parse_digest};
pub use calls::{
    NEEDS_MEMORY, NOT_IN_SCRIPTS, ScriptName, check_permission, killed_error, may_write, take_key_count,
    unknown_call,
};
pub use flags::{ScriptFlags, Shebang};
pub use libraries::{Function, Joining, Libraries, Library, LoadedLibrary, log_of_script};
pub use reach::names_all_keys;

use shoal_config::Config;
use shoal_protocol::ErrorReply;
use shoal_script::{Environment, Interpreter, MemoryLimit};

/// The least memory that scripts can use by default.
const MEMORY_MIN_BYTES: u64 = 64 * 1024 * 1024;

/// The memory that scripts can use. By default it is as much as data.
pub fn configured_limit(config: &Config) -> MemoryLimit {
    let bytes = match (config.lua_memory_limit_bytes, config.maxmemory_bytes) {
        (0, 0) => u64::MAX,
        (0, data) => data.max(MEMORY_MIN_BYTES),
        (own, _) => own,
    };
    MemoryLimit {
        bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
        is_strict: config.lua_memory_limit_bytes != 0,
        reply_bytes: usize::MAX,
    }
}

/// Creates an interpreter. It is in a box, because it is moved for every script.
fn new_interpreter(environment: Environment, redis_version: &str) -> Result<Box<Interpreter>, ErrorReply> {
    let interpreter = Interpreter::new(environment, redis_version);
    interpreter.map(Box::new).map_err(|reason| ErrorReply::from(format!("ERR {reason}")))
}
