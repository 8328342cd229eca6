//! The stored scripts (EVAL) and functions (FCALL), with the flags that they declare.

mod cache;
mod flags;
mod libraries;
mod reach;

pub(crate) use cache::{Digest, ScriptCache, digest_of, digest_text, parse_digest};
pub(crate) use flags::{ScriptFlags, Shebang};
pub(crate) use libraries::{Function, Joining, Libraries, Library, log_of_script};
pub(crate) use reach::names_all_keys;

use shoal_config::Config;
use shoal_protocol::ErrorReply;
use shoal_script::{Environment, Interpreter, MemoryLimit};

/// The least memory that scripts can use by default.
const MEMORY_MIN_BYTES: u64 = 64 * 1024 * 1024;

/// The memory that scripts can use. By default it is as much as data.
pub(crate) fn configured_limit(config: &Config) -> MemoryLimit {
    let bytes = match (config.lua_memory_limit_bytes, config.maxmemory_bytes) {
        (0, 0) => u64::MAX,
        (0, data) => data.max(MEMORY_MIN_BYTES),
        (own, _) => own,
    };
    MemoryLimit {
        bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
        is_strict: config.lua_memory_limit_bytes != 0,
    }
}

/// Creates an interpreter. It is in a box, because it is moved for every script.
fn new_interpreter(environment: Environment, redis_version: &str) -> Result<Box<Interpreter>, ErrorReply> {
    let interpreter = Interpreter::new(environment, redis_version);
    interpreter.map(Box::new).map_err(|reason| ErrorReply::from(format!("ERR {reason}")))
}
