//! A Lua interpreter that can suspend its scripts.
//!
//! ```text
//! owner:   begin ─ run(server) ─┐        ┌─ Waits ─ other work ─ run(server) ─┐        ┌─ Ended ─ finish
//! script:                       └─ runs ─┘                                    └─ runs ─┘
//! ```
//!
//! Each script runs on its own stack, as a native coroutine and not as a Lua coroutine. So it can wait
//! anywhere, for example in a callback of `string.gsub`, in a metamethod or in a Lua coroutine. Meanwhile the
//! owner can do other work, and no script needs a thread.

#![allow(unsafe_code, reason = "Lua's C interface: states, compiled code, calls")]

use super::arguments::ArgumentTable;
use super::budget::MemoryLimit;
use super::context::{Context, NativeScope, allocate};
use super::sandbox;
use super::stack::{Compiled, Stack};
use crate::functions::Registration;
use crate::reply::{self, Failure};
use crate::server::{Command, Server, Turn};
use crate::{api, libraries};
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use mlua_sys as ffi;
use shoal_protocol::{OutputBuffer, Reply, Request};
use std::ffi::{CStr, c_int};
use std::ptr;

/// The stack size of a running script. The operating system provides memory only for the used part. Lua
/// allows 200 nested calls of C functions, and some of them need 10 KiB. The libraries recurse into values of
/// up to 8,000 levels, with frames that are several times larger without optimisation.
const STACK_BYTES: usize = if cfg!(debug_assertions) { 64 } else { 8 } * 1024 * 1024;
/// The number of instructions between two calls of [`Server::pause`]. They take about half a millisecond.
const INSTRUCTIONS_PER_PAUSE: c_int = 100_000;
/// The number of calls between two adjustments of the garbage collector.
const CALLS_PER_ADJUSTMENT: u32 = 50;
/// The amount of garbage that is always allowed. A collection visits all loaded values, so it must not run
/// every few scripts. With a higher limit, new values would often be outside the processor cache.
const GARBAGE_MIN_KIB: c_int = 128;

/// The globals that scripts can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Environment {
    /// Scripts of EVAL. `KEYS` and `ARGV` are globals.
    Scripts,
    /// Functions of libraries. Keys and arguments are parameters. While a library loads, it can call only
    /// `redis.register_function` and `redis.log`.
    Functions,
}

/// The arguments of a script call.
#[derive(Debug)]
pub struct Invocation<K, A> {
    pub keys: K,
    pub arguments: A,
    /// Whether the client that gets the reply uses RESP3.
    pub is_resp3: bool,
}

/// The state of a script after [`Interpreter::run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The script waits for another [`Interpreter::run`].
    Waits,
    /// The script has ended. The caller must call [`Interpreter::finish`] or [`Interpreter::finish_library`].
    Ended,
}

/// The result of a script.
enum End {
    /// The script returned, and its reply is written. The value is the error in the reply, if there is one.
    Returned(Option<Failure>),
    /// The script raised an error, which is on the top of the Lua stack.
    Raised,
}

type Running = Coroutine<(), (), End, DefaultStack>;

/// A Lua state with the functions and limits of Redis.
pub struct Interpreter {
    state: *mut ffi::lua_State,
    /// The context is in a box, because Lua keeps its address.
    context: Box<Context>,
    environment: Environment,
    kept: Kept,
    running: Option<Running>,
    /// The result of the last script, until the owner takes it.
    end: Option<End>,
    idle_stack: Option<DefaultStack>,
    calls: u32,
}

impl Interpreter {
    /// Creates an interpreter without scripts. `redis_version` is the value of `redis.REDIS_VERSION`.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn new(environment: Environment, redis_version: &str) -> Result<Self, String> {
        let context = Box::new(Context::new());
        let stack = DefaultStack::new(STACK_BYTES)
            .map_err(|error| format!("no memory for the stack of scripts: {error}"))?;
        // SAFETY: the context is in a box and lives as long as the state. `set_up` runs in protected mode.
        // If it fails, there is a message on the stack, and no other code has the state.
        let (state, kept) = unsafe {
            let argument = ptr::from_ref::<Context>(&context).cast_mut().cast();
            let state = ffi::lua_newstate(allocate, argument);
            if state.is_null() {
                return Err("no memory for Lua".to_owned());
            }
            let mut setup = Setup { environment, redis_version, kept: None };
            ffi::lua_cpcall(state, set_up, (&raw mut setup).cast());
            let Some(kept) = setup.kept else {
                let message = take_message(state);
                ffi::lua_close(state);
                return Err(String::from_utf8_lossy(&message).into_owned());
            };
            (state, kept)
        };
        let interpreter = Self {
            state,
            context,
            environment,
            kept,
            running: None,
            end: None,
            idle_stack: Some(stack),
            calls: 0,
        };
        interpreter.adjust_collector();
        Ok(interpreter)
    }

    /// Gives `math.random` a sequence of its own, unless a script has used it.
    /// Otherwise all interpreters of a cluster would give the same numbers.
    pub fn scatter_random(&self, random: impl FnOnce() -> u64) {
        self.context.scatter_random(random);
    }

    /// Compiles a chunk. Error messages contain `name`, which begins with `@`.
    ///
    /// # Errors
    /// Returns the message of Lua about the first error in the source.
    /// It can contain any bytes of the source.
    pub fn compile(&mut self, source: &[u8], name: &CStr) -> Result<Compiled, Vec<u8>> {
        if source.first() == Some(&ffi::LUA_SIGNATURE[0]) {
            return Err(b"compiled code is not accepted".to_vec());
        }
        let _scope = NativeScope::enter(&self.context);
        // SAFETY: errors are returned as a status.
        // Then one value is on the stack, and `luaL_ref` takes a function.
        unsafe {
            let status =
                ffi::luaL_loadbuffer(self.state, source.as_ptr().cast(), source.len(), name.as_ptr());
            if status != ffi::LUA_OK {
                return Err(take_message(self.state));
            }
            self.context.budget.cache_changed();
            Ok(Compiled(ffi::luaL_ref(self.state, ffi::LUA_REGISTRYINDEX)))
        }
    }

    /// Releases a chunk or function.
    pub fn release(&mut self, compiled: Compiled) {
        let _scope = NativeScope::enter(&self.context);
        // SAFETY: the reference came from `luaL_ref` and is released only once.
        unsafe { ffi::luaL_unref(self.state, ffi::LUA_REGISTRYINDEX, compiled.0) }
    }

    /// Whether a script has begun and not ended.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The number of bytes that Lua uses.
    pub fn memory_bytes(&self) -> usize {
        // SAFETY: these calls only read counters.
        let (kibibytes, rest) = unsafe {
            (ffi::lua_gc(self.state, ffi::LUA_GCCOUNT, 0), ffi::lua_gc(self.state, ffi::LUA_GCCOUNTB, 0))
        };
        kibibytes as usize * 1024 + rest as usize
    }

    /// The number of bytes that Lua takes from the allocator.
    pub fn held_bytes(&self) -> usize {
        self.context.held_bytes()
    }

    /// Limits the memory of the next scripts. A script that needs more gets the error `not enough memory`.
    pub fn limit_memory(&mut self, limit: MemoryLimit) {
        self.context.budget.set_limit(limit);
        // Functions can keep values between their calls, so all their memory counts.
        if self.environment == Environment::Scripts && self.context.budget.is_measurement_due() {
            let _scope = NativeScope::enter(&self.context);
            // SAFETY: no script is running.
            unsafe {
                // The values that the last script has left in these tables are not a part of the cache.
                for table in &mut self.kept.argument_tables {
                    table.fill(self.state, std::iter::empty());
                }
                self.context.budget.measure_cache(self.state);
            }
        }
    }

    /// Prepares a script for [`Interpreter::run`].
    ///
    /// # Panics
    /// Another script is running.
    pub fn begin<'w, K, A>(&mut self, compiled: &Compiled, invocation: Invocation<K, A>)
    where
        K: ExactSizeIterator<Item = &'w [u8]>,
        A: ExactSizeIterator<Item = &'w [u8]>,
    {
        let Invocation { keys, arguments, is_resp3 } = invocation;
        {
            let _scope = NativeScope::enter(&self.context);
            // SAFETY: no script is running, so no other code uses the stack.
            // The reference is valid until `release`.
            unsafe {
                ffi::lua_settop(self.state, 0);
                ffi::lua_rawgeti_(self.state, ffi::LUA_REGISTRYINDEX, self.kept.error_handler);
                ffi::lua_rawgeti_(self.state, ffi::LUA_REGISTRYINDEX, compiled.0);
            }
            if self.environment == Environment::Scripts {
                let [key_table, argument_table] = &mut self.kept.argument_tables;
                // SAFETY: the tables were created for this state.
                unsafe {
                    key_table.fill(self.state, keys);
                    argument_table.fill(self.state, arguments);
                }
            } else {
                // SAFETY: two values are on the stack.
                let mut stack = unsafe { Stack::new(self.state, 2) };
                push_words(&mut stack, keys);
                push_words(&mut stack, arguments);
            }
        }
        let count = if self.environment == Environment::Scripts { 0 } else { 2 };
        self.start(move |state| call(state, count, is_resp3));
    }

    /// Prepares the code of a library, which registers its functions.
    ///
    /// # Panics
    /// A script is running.
    pub fn begin_library(&mut self, compiled: &Compiled) {
        self.context.library.set(Some(Vec::new()));
        // SAFETY: as in `begin`. The registry holds the globals for libraries.
        unsafe {
            let _scope = NativeScope::enter(&self.context);
            sandbox::select_globals(self.state, true);
            ffi::lua_settop(self.state, 0);
            ffi::lua_rawgeti_(self.state, ffi::LUA_REGISTRYINDEX, compiled.0);
        }
        self.start(|state| {
            // SAFETY: the function is on the top.
            let status = unsafe { ffi::lua_pcall(state, 0, 0, 0) };
            if status == ffi::LUA_OK { End::Returned(None) } else { End::Raised }
        });
    }

    /// Runs the prepared script until it ends or until the server suspends it.
    ///
    /// # Panics
    /// No script was prepared.
    pub fn run(&mut self, server: &mut dyn Server) -> Progress {
        let Some(running) = &mut self.running else { panic!("no script has begun") };
        match self.context.serve_with(server, || running.resume(())) {
            CoroutineResult::Yield(()) => Progress::Waits,
            CoroutineResult::Return(end) => {
                self.idle_stack = self.running.take().map(Coroutine::into_stack);
                self.end = Some(end);
                self.calls += 1;
                if self.calls.is_multiple_of(CALLS_PER_ADJUSTMENT) {
                    self.adjust_collector();
                }
                Progress::Ended
            }
        }
    }

    /// Ends the running script with an error that no client gets. Returns false if the script does not end.
    pub fn cancel(&mut self) -> bool {
        /// The maximum number of turns until the script ends. Normally the script ends at its next line.
        const TURNS_MAX: usize = 1_000_000;
        for _ in 0..TURNS_MAX {
            if self.running.is_none() {
                self.finish(String::new, &mut OutputBuffer::new());
                return true;
            }
            self.run(&mut Closing);
        }
        false
    }

    /// Appends the reply of the script that has ended.
    /// `name` returns the name of the script for error messages. Returns the error, if the reply is one.
    pub fn finish(&mut self, name: impl FnOnce() -> String, reply: &mut OutputBuffer) -> Option<Failure> {
        let _scope = NativeScope::enter(&self.context);
        let failure = match self.end.take()? {
            End::Returned(failure) => {
                let mut written = self.context.reply.borrow_mut();
                reply.append(&mut written);
                written.recycle();
                failure
            }
            End::Raised => {
                // SAFETY: no script is running, and the error is on the top.
                let mut stack = unsafe { Stack::new(self.state, 0) };
                Some(reply::write_error(&mut stack, &mut Reply::new(reply, false), &name()))
            }
        };
        // SAFETY: no script is running.
        unsafe {
            ffi::lua_settop(self.state, 0);
            self.context.budget.clean_up(self.state);
        }
        failure
    }

    /// Returns the functions that a library has registered. The caller must release them.
    ///
    /// # Errors
    /// Returns the error that ended the code of the library. All registered functions are released.
    pub fn finish_library(&mut self) -> Result<Vec<Registration>, Failure> {
        let registrations = self.context.library.take().unwrap_or_default();
        let failure = {
            let _scope = NativeScope::enter(&self.context);
            // SAFETY: no script is running. If there was an error, it is on the top.
            unsafe {
                let is_raised = matches!(self.end.take(), Some(End::Raised));
                let failure = is_raised.then(|| reply::message(&mut Stack::new(self.state, 0)));
                sandbox::select_globals(self.state, false);
                ffi::lua_settop(self.state, 0);
                self.context.budget.clean_up(self.state);
                failure
            }
        };
        let Some(failure) = failure else { return Ok(registrations) };
        for registration in registrations {
            self.release(registration.function);
        }
        Err(failure)
    }

    fn start(&mut self, run: impl FnOnce(*mut ffi::lua_State) -> End + 'static) {
        let Some(stack) = self.idle_stack.take() else { panic!("a script is running") };
        let state = self.state;
        let context = ptr::from_ref::<Context>(&self.context);
        // SAFETY: the hook is a function of this crate.
        unsafe {
            ffi::lua_sethook(state, Some(sandbox::pause), ffi::LUA_MASKCOUNT, INSTRUCTIONS_PER_PAUSE);
        }
        self.running = Some(Coroutine::with_stack(stack, move |yielder, ()| {
            // SAFETY: the context outlives the coroutine (see `drop`), and the yielder lives until this
            // closure returns.
            unsafe {
                (*context).begin(yielder);
                let end = run(state);
                (*context).end();
                end
            }
        }));
    }

    /// Starts the next collection when the memory has doubled, or has grown by [`GARBAGE_MIN_KIB`].
    fn adjust_collector(&self) {
        // SAFETY: these calls only read and set numbers of the collector.
        unsafe {
            let used = ffi::lua_gc(self.state, ffi::LUA_GCCOUNT, 0).max(1);
            let percent = i64::from(used.max(GARBAGE_MIN_KIB)) * 100 / i64::from(used);
            ffi::lua_gc(self.state, ffi::LUA_GCSETPAUSE, 100 + percent as c_int);
        }
    }
}

impl Drop for Interpreter {
    /// Ends the running script first, because its stack has frames that only Lua can unwind.
    fn drop(&mut self) {
        let has_panicked = self.running.as_ref().is_some_and(Coroutine::done);
        if has_panicked || self.is_running() && !self.cancel() {
            // The script does not end, or a panic has passed its frames. Its memory and the Lua state are
            // leaked.
            std::mem::forget(self.running.take());
            return;
        }
        // SAFETY: no code uses the state any more. The context is dropped after the state.
        unsafe { ffi::lua_close(self.state) }
    }
}

/// Removes the message on the top of the stack and returns it.
///
/// # Safety
/// An error has left its message on the top, and no script is running.
unsafe fn take_message(state: *mut ffi::lua_State) -> Vec<u8> {
    // SAFETY: as above.
    unsafe {
        let text = super::stack::bytes_at(state, -1).unwrap_or(b"unknown error").to_vec();
        ffi::lua_settop(state, 0);
        text
    }
}

/// Pushes an array of strings.
fn push_words<'w>(stack: &mut Stack, words: impl ExactSizeIterator<Item = &'w [u8]>) {
    stack.push_table(words.len(), 0);
    for (index, word) in words.enumerate() {
        stack.push_bytes(word);
        stack.raw_set_index(-2, index as i32 + 1);
    }
}

/// A server that ends every script.
struct Closing;

impl Server for Closing {
    fn call(&mut self, _: &mut Command) -> Turn {
        self.pause()
    }

    fn may_run(&mut self, _: &Request<'_>) -> Option<bool> {
        None
    }

    fn log(&mut self, _: u8, _: &[u8]) {}

    fn clock_seconds(&mut self) -> f64 {
        0.0
    }

    fn pause(&mut self) -> Turn {
        Turn::Stop("ERR the server is closing")
    }
}

/// Calls the function on the stack and converts its result to a reply.
fn call(state: *mut ffi::lua_State, count: c_int, is_resp3: bool) -> End {
    // SAFETY: the error handler, the function and `count` arguments are on the stack.
    // The call replaces them with one value.
    let (status, mut stack) = unsafe {
        let status = ffi::lua_pcall(state, count, 1, 1);
        (status, Stack::new(state, 0))
    };
    if status != ffi::LUA_OK {
        return End::Raised;
    }
    let context = stack_context(state);
    let _scope = NativeScope::enter(context);
    let mut output = context.reply.borrow_mut();
    let guarded = output.begin_guard(context.budget.reply_room());
    let failure = reply::write(&mut stack, &mut Reply::new(&mut output, is_resp3), context.is_resp3.get());
    if output.end_guard(guarded) {
        return End::Returned(failure);
    }
    let error = shoal_protocol::errors::LONG_REPLY_OF_WRITE;
    Reply::new(&mut output, is_resp3).error(&error);
    End::Returned(Some(Failure { text: error.as_bytes().to_vec(), is_counted: false }))
}

fn stack_context<'a>(state: *mut ffi::lua_State) -> &'a Context {
    // SAFETY: the context outlives every script that runs in its state.
    unsafe { Context::of(state) }
}

/// The arguments and the result of [`set_up`].
struct Setup<'a> {
    environment: Environment,
    redis_version: &'a str,
    kept: Option<Kept>,
}

/// The Lua values that an interpreter needs for every script.
struct Kept {
    /// A reference to [`sandbox::describe_error`], which handles the errors of all scripts.
    error_handler: c_int,
    /// `KEYS` and `ARGV` of scripts.
    argument_tables: [ArgumentTable; 2],
}

/// Fills a new state. `lua_cpcall` catches its errors.
unsafe extern "C-unwind" fn set_up(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: `lua_cpcall` calls this with the pointer from `new`.
    unsafe {
        let setup = &mut *ffi::lua_touserdata(state, 1).cast::<Setup<'_>>();
        let environment = setup.environment;
        let version = setup.redis_version;
        ffi::lua_settop(state, 0);
        ffi::lua_pushcclosure(state, sandbox::describe_error, 0);
        let error_handler = ffi::luaL_ref(state, ffi::LUA_REGISTRYINDEX);
        sandbox::open_libraries(state);
        ffi::lua_pushcclosure(state, sandbox::protected_call, 0);
        ffi::lua_setfield(state, ffi::LUA_GLOBALSINDEX, c"pcall".as_ptr());
        {
            let context = Context::of(state);
            let _scope = NativeScope::enter(context);
            let mut stack = Stack::new(state, 0);
            libraries::register(&mut stack, ffi::LUA_GLOBALSINDEX);
            api::register(&mut stack, ffi::LUA_GLOBALSINDEX, environment, version);
            if environment == Environment::Functions {
                api::push_library_globals(&mut stack, version);
                sandbox::keep_library_globals(state);
            }
        }
        sandbox::close(state);
        setup.kept = Some(Kept { error_handler, argument_tables: ArgumentTable::pair(state) });
        0
    }
}
