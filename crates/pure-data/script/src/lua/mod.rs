//! Safe types for the C interface of Lua. All `unsafe` code of this crate is in this module.

mod arguments;
mod budget;
mod context;
mod fault;
mod interpreter;
mod pool;
mod sandbox;
mod stack;

pub use budget::MemoryLimit;
pub(crate) use context::REPLICATE_ALL;
pub use fault::Fault;
pub use interpreter::{Environment, Interpreter, Invocation, Progress};
pub use stack::{Arguments, Compiled, Kind, Native, Stack, upvalue};
