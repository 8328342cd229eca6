//! Safe types for the C interface of Lua. All `unsafe` code of this crate is in this module.

mod arguments;
mod budget;
mod context;
mod interpreter;
mod pool;
mod sandbox;
mod stack;

pub use budget::MemoryLimit;
pub(crate) use context::REPLICATE_ALL;
pub use interpreter::{Compiled, Environment, Interpreter, Invocation, Progress};
pub use stack::{Arguments, Fault, Kind, Native, Stack, upvalue};
