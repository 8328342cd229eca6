//! The globals of scripts. No script can change them.
//!
//! Lua has no read-only tables. So scripts see an empty table, the stand-in, in place of each shared table:
//!
//! ```text
//! script ──▶ stand-in {} ── metatable ──▶ __index    = the shared table
//!                                         __newindex = error "Attempt to modify a readonly table"
//!                                         [MARK]     = the shared table, for `next`, `pairs` and `rawget`
//! ```
//!
//! Some functions of Lua bypass metatables. They are wrapped in functions that know about stand-ins. A
//! wrapper calls the original function in its own stack frame, so that error messages name the right function
//! and arguments.

#![allow(unsafe_code, reason = "functions that Lua calls directly")]

use super::arguments;
use super::context::Context;
use mlua_sys as ffi;
use std::ffi::{CStr, c_int, c_void};
use std::ptr;

const READ_ONLY: &CStr = c"Attempt to modify a readonly table";

/// The registry names of the tables behind the globals.
pub(super) const SHARED_GLOBALS: &CStr = c"shoal.globals";
const LIBRARY_GLOBALS: &CStr = c"shoal.library_globals";

/// The metatable of a stand-in stores the shared table under the address of this value.
/// Scripts cannot create this key.
static MARK: u8 = 0;

/// Libraries whose tables are shared between scripts.
const LIBRARIES: [&CStr; 10] =
    [c"string", c"table", c"math", c"coroutine", c"os", c"bit", c"struct", c"cjson", c"cmsgpack", c"redis"];

/// Functions of the base library that scripts must not use.
/// They access files, write output or bypass the sandbox.
const REMOVED: [&CStr; 9] =
    [c"dofile", c"loadfile", c"print", c"getfenv", c"setfenv", c"newproxy", c"module", c"require", c"debug"];

/// Opens the standard libraries of Lua that scripts may use.
///
/// # Safety
/// `state` is valid and runs in protected mode.
pub(super) unsafe fn open_libraries(state: *mut ffi::lua_State) {
    let libraries: [(unsafe extern "C-unwind" fn(*mut ffi::lua_State) -> c_int, &CStr); 4] = [
        (ffi::luaopen_base, c""),
        (ffi::luaopen_table, c"table"),
        (ffi::luaopen_string, c"string"),
        (ffi::luaopen_math, c"math"),
    ];
    // SAFETY: these are the same calls as in `luaL_openlibs` of Lua.
    unsafe {
        for (open, name) in libraries {
            ffi::lua_pushcclosure(state, open, 0);
            ffi::lua_pushstring_(state, name.as_ptr());
            ffi::lua_call(state, 1, 0);
        }
        for name in REMOVED {
            ffi::lua_pushnil(state);
            ffi::lua_setfield(state, ffi::LUA_GLOBALSINDEX, name.as_ptr());
        }
    }
}

/// Wraps the functions that bypass metatables, replaces the libraries with stand-ins, and makes the globals
/// read-only. Leaves nothing on the stack.
///
/// # Safety
/// `state` is valid and runs in protected mode. Its globals are complete.
pub(super) unsafe fn close(state: *mut ffi::lua_State) {
    // SAFETY: pushes and pops are balanced. The stack space that Lua guarantees is enough for them.
    unsafe {
        let globals = ffi::LUA_GLOBALSINDEX;
        for (name, wrapper) in [
            (c"rawset", change as ffi::lua_CFunction),
            (c"setmetatable", change),
            (c"rawget", read),
            (c"next", read),
            (c"getmetatable", metatable),
            (c"pairs", pairs),
        ] {
            wrap(state, globals, name, wrapper);
        }
        ffi::lua_getfield_(state, globals, c"table".as_ptr());
        let table = ffi::lua_gettop(state);
        wrap(state, table, c"insert", change);
        wrap(state, table, c"foreach", read);
        ffi::lua_settop(state, table - 1);
        for name in LIBRARIES {
            ffi::lua_getfield_(state, globals, name.as_ptr());
            if ffi::lua_type(state, -1) == ffi::LUA_TTABLE {
                push_stand_in(state, -1);
                ffi::lua_setfield(state, globals, name.as_ptr());
            }
            ffi::lua_settop(state, -2);
        }
        share_alias(state, globals);
        protect_string_metatable(state);
        // Scripts see a stand-in of the globals, and reading a missing global is an error.
        ffi::lua_pushvalue(state, globals);
        refuse_missing_fields(state, -1);
        ffi::lua_pushvalue(state, -1);
        ffi::lua_setfield(state, ffi::LUA_REGISTRYINDEX, SHARED_GLOBALS.as_ptr());
        push_stand_in(state, -1);
        ffi::lua_pushvalue(state, -1);
        ffi::lua_setfield(state, globals, c"_G".as_ptr());
        ffi::lua_replace(state, globals);
        ffi::lua_settop(state, -2);
    }
}

/// Adds `server` as the second name of `redis`.
unsafe fn share_alias(state: *mut ffi::lua_State, globals: c_int) {
    // SAFETY: pushes and pops are balanced, and `globals` is a table.
    unsafe {
        ffi::lua_getfield_(state, globals, c"redis".as_ptr());
        ffi::lua_setfield(state, globals, c"server".as_ptr());
    }
}

/// Stores the table on the top as the globals of libraries that are loading.
///
/// # Safety
/// `state` is valid and runs in protected mode.
pub(super) unsafe fn keep_library_globals(state: *mut ffi::lua_State) {
    // SAFETY: pushes and pops are balanced. The table `redis` gets the same protection as the table around
    // it.
    unsafe {
        ffi::lua_getfield_(state, -1, c"redis".as_ptr());
        refuse_missing_fields(state, -1);
        push_stand_in(state, -1);
        ffi::lua_setfield(state, -3, c"redis".as_ptr());
        ffi::lua_settop(state, -2);
        share_alias(state, ffi::lua_gettop(state));
        refuse_missing_fields(state, -1);
        ffi::lua_setfield(state, ffi::LUA_REGISTRYINDEX, LIBRARY_GLOBALS.as_ptr());
    }
}

/// Selects the globals, either for a library that is loading or for running functions.
///
/// # Safety
/// `state` is valid, closed by [`close`], and no script runs.
pub(super) unsafe fn select_globals(state: *mut ffi::lua_State, is_loading: bool) {
    let name = if is_loading { LIBRARY_GLOBALS } else { SHARED_GLOBALS };
    // SAFETY: pushes and pops are balanced. The globals are a stand-in, which has a metatable.
    unsafe {
        ffi::lua_getmetatable(state, ffi::LUA_GLOBALSINDEX);
        ffi::lua_getfield_(state, ffi::LUA_REGISTRYINDEX, name.as_ptr());
        ffi::lua_setfield(state, -2, c"__index".as_ptr());
        ffi::lua_settop(state, -2);
    }
}

/// Gives the table on the top a metatable that makes reading a missing field an error.
///
/// # Safety
/// `state` is valid, and `table` is the index of a table on the top.
pub(super) unsafe fn refuse_missing_fields(state: *mut ffi::lua_State, table: c_int) {
    // SAFETY: pushes and pops are balanced.
    unsafe {
        ffi::lua_createtable(state, 0, 1);
        ffi::lua_pushcclosure(state, missing, 0);
        ffi::lua_setfield(state, -2, c"__index".as_ptr());
        ffi::lua_setmetatable(state, table - 1);
    }
}

/// Pushes a stand-in for the table at `table`, an index relative to the top.
///
/// # Safety
/// `state` is valid, and `table` is the index of a table.
pub(super) unsafe fn push_stand_in(state: *mut ffi::lua_State, table: c_int) {
    // SAFETY: pushes and pops are balanced, except for the result.
    unsafe {
        ffi::lua_createtable(state, 0, 0);
        ffi::lua_createtable(state, 0, 3);
        ffi::lua_pushvalue(state, table - 2);
        ffi::lua_setfield(state, -2, c"__index".as_ptr());
        ffi::lua_pushcclosure(state, refuse_change, 0);
        ffi::lua_setfield(state, -2, c"__newindex".as_ptr());
        ffi::lua_pushlightuserdata(state, mark());
        ffi::lua_pushvalue(state, table - 3);
        ffi::lua_rawset(state, -3);
        ffi::lua_setmetatable(state, -2);
    }
}

/// Makes `getmetatable("")` return a read-only table. Methods of strings use the shared table directly.
unsafe fn protect_string_metatable(state: *mut ffi::lua_State) {
    // SAFETY: pushes and pops are balanced. The string library has set the metatable.
    unsafe {
        ffi::lua_pushstring_(state, c"".as_ptr());
        if ffi::lua_getmetatable(state, -1) != 0 {
            ffi::lua_createtable(state, 0, 1);
            ffi::lua_getfield_(state, ffi::LUA_GLOBALSINDEX, c"string".as_ptr());
            ffi::lua_setfield(state, -2, c"__index".as_ptr());
            push_stand_in(state, -1);
            ffi::lua_setfield(state, -3, c"__metatable".as_ptr());
            ffi::lua_settop(state, -3);
        }
        ffi::lua_settop(state, -2);
    }
}

/// Replaces a function with a wrapper. The original function is the upvalue of the wrapper.
unsafe fn wrap(state: *mut ffi::lua_State, table: c_int, name: &CStr, wrapper: ffi::lua_CFunction) {
    // SAFETY: pushes and pops are balanced. The upvalue keeps the closure alive, and `original` reads its
    // function from there.
    unsafe {
        ffi::lua_getfield_(state, table, name.as_ptr());
        debug_assert!(ffi::lua_iscfunction(state, -1) != 0, "{name:?} is a function of Lua");
        ffi::lua_pushcclosure(state, wrapper, 1);
        ffi::lua_setfield(state, table, name.as_ptr());
    }
}

/// Calls the wrapped function in this stack frame, so that it finds the same arguments.
unsafe fn original(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: the first upvalue is a C function from `wrap`. That function does not read its own upvalues.
    unsafe {
        match ffi::lua_tocfunction(state, ffi::lua_upvalueindex(1)) {
            Some(function) => function(state),
            None => 0,
        }
    }
}

/// Returns the key that marks the tables of this crate in their metatables.
pub(super) fn mark() -> *mut c_void {
    ptr::from_ref(&MARK).cast_mut().cast()
}

/// The role of the first argument of a function.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Ordinary,
    /// A stand-in. [`role`] has pushed the shared table.
    StandIn,
    /// An unchanged `KEYS` or `ARGV`.
    Arguments,
}

/// Returns the role of the first argument.
unsafe fn role(state: *mut ffi::lua_State) -> Role {
    // SAFETY: pushes and pops are balanced, except for the result.
    unsafe {
        if ffi::lua_type(state, 1) != ffi::LUA_TTABLE || ffi::lua_getmetatable(state, 1) == 0 {
            return Role::Ordinary;
        }
        ffi::lua_pushlightuserdata(state, mark());
        ffi::lua_rawget_(state, -2);
        ffi::lua_remove(state, -2);
        let role = match ffi::lua_type(state, -1) {
            ffi::LUA_TTABLE => return Role::StandIn,
            ffi::LUA_TBOOLEAN => Role::Arguments,
            _ => Role::Ordinary,
        };
        ffi::lua_settop(state, -2);
        role
    }
}

/// Wraps `rawset`, `setmetatable` and `table.insert`.
unsafe extern "C-unwind" fn change(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua calls this function, and no value here has a destructor.
    unsafe {
        match role(state) {
            Role::Ordinary => {}
            Role::StandIn => {
                ffi::lua_pushstring_(state, READ_ONLY.as_ptr());
                ffi::lua_error(state);
            }
            Role::Arguments => arguments::forget(state, 1),
        }
        original(state)
    }
}

/// Wraps `next`, `rawget` and `table.foreach`. They read the shared table, but scripts never get it.
unsafe extern "C-unwind" fn read(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        if role(state) == Role::StandIn {
            ffi::lua_replace(state, 1);
        }
        original(state)
    }
}

/// Wraps `getmetatable`. The metatable of a stand-in stays hidden.
/// Only the globals return one, as a read-only stand-in.
unsafe extern "C-unwind" fn metatable(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        match role(state) {
            Role::Ordinary => return original(state),
            Role::StandIn => {}
            Role::Arguments => {
                ffi::lua_pushnil(state);
                return 1;
            }
        }
        if ffi::lua_getmetatable(state, -1) == 0 {
            ffi::lua_pushnil(state);
            return 1;
        }
        push_stand_in(state, -1);
        1
    }
}

/// Wraps `pairs`. For a stand-in, the traversal uses the global `next`, which knows about stand-ins.
unsafe extern "C-unwind" fn pairs(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above. The original function reads its own upvalue `next`, so it needs a call of its own.
    unsafe {
        if role(state) == Role::StandIn {
            ffi::lua_getfield_(state, ffi::LUA_GLOBALSINDEX, c"next".as_ptr());
            ffi::lua_pushvalue(state, 1);
            ffi::lua_pushnil(state);
            return 3;
        }
        ffi::luaL_checktype(state, 1, ffi::LUA_TTABLE);
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
        ffi::lua_pushvalue(state, 1);
        ffi::lua_call(state, 1, 3);
        3
    }
}

/// The `__newindex` function of stand-ins.
unsafe extern "C-unwind" fn refuse_change(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above.
    unsafe { ffi::luaL_error(state, READ_ONLY.as_ptr()) }
}

/// The `__index` function of the globals.
unsafe extern "C-unwind" fn missing(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above. The text is on the stack while it is used.
    unsafe {
        let name = ffi::lua_tolstring(state, 2, ptr::null_mut());
        if name.is_null() {
            return ffi::luaL_error(
                state,
                c"Script attempted to access nonexistent global variable".as_ptr(),
            );
        }
        ffi::luaL_error(state, c"Script attempted to access nonexistent global variable '%s'".as_ptr(), name)
    }
}

/// Replaces `pcall`. An error of `redis.call` is a table, but old scripts expect a text.
pub(super) unsafe extern "C-unwind" fn protected_call(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checkany(state, 1);
        let status = ffi::lua_pcall(state, ffi::lua_gettop(state) - 1, ffi::LUA_MULTRET, 0);
        let budget = &Context::of(state).budget;
        if status != ffi::LUA_OK && !budget.allows(0) {
            budget.collect(state);
        }
        if status != ffi::LUA_OK && ffi::lua_type(state, -1) == ffi::LUA_TTABLE {
            ffi::lua_pushstring_(state, c"err".as_ptr());
            ffi::lua_rawget_(state, -2);
            let is_text = ffi::lua_isstring(state, -1) != 0;
            ffi::lua_remove(state, if is_text { -2 } else { -1 });
        }
        // The results can fill the stack.
        ffi::luaL_checkstack_(state, 1, ptr::null());
        ffi::lua_pushboolean(state, c_int::from(status == ffi::LUA_OK));
        ffi::lua_insert(state, 1);
        ffi::lua_gettop(state)
    }
}

/// The handler of errors that no script catches. It converts the message to a table and adds the position of
/// the error.
pub(super) unsafe extern "C-unwind" fn describe_error(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: as above. `lua_Debug` is plain data, and Lua fills it.
    unsafe {
        if ffi::lua_type(state, 1) != ffi::LUA_TTABLE {
            ffi::lua_createtable(state, 0, 3);
            ffi::lua_pushstring_(state, c"ERR ".as_ptr());
            if ffi::lua_isstring(state, 1) != 0 {
                ffi::lua_pushvalue(state, 1);
            } else {
                ffi::lua_pushstring_(state, ffi::lua_typename(state, ffi::lua_type(state, 1)));
            }
            ffi::lua_concat(state, 2);
            ffi::lua_setfield(state, -2, c"err".as_ptr());
            ffi::lua_replace(state, 1);
        }
        let mut place: ffi::lua_Debug = std::mem::zeroed();
        // Level 1 is the function that failed. If it is native, the position of its caller is more useful.
        for level in [1, 2] {
            if ffi::lua_getstack(state, level, &raw mut place) == 0 {
                break;
            }
            ffi::lua_getinfo(state, c"Sl".as_ptr(), &raw mut place);
            if CStr::from_ptr(place.what) != c"C" || level == 2 {
                ffi::lua_pushstring_(state, place.source);
                ffi::lua_setfield(state, 1, c"source".as_ptr());
                ffi::lua_pushnumber(state, f64::from(place.currentline));
                ffi::lua_setfield(state, 1, c"line".as_ptr());
                break;
            }
        }
        ffi::lua_settop(state, 1);
        1
    }
}

/// The instruction hook. The owner of the interpreter can end the script here.
pub(super) unsafe extern "C-unwind" fn pause(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: the context of the state outlives the state.
    // The error skips no destructor, because the text has none.
    unsafe {
        let Ok(Some(text)) = Context::of(state).take_turn(|server| server.pause()) else { return };
        pause_at_every_line(state);
        ffi::lua_createtable(state, 0, 1);
        ffi::lua_pushlstring_(state, text.as_ptr().cast(), text.len());
        ffi::lua_setfield(state, -2, c"err".as_ptr());
        ffi::lua_error(state);
    }
}

/// Calls [`pause`] at every line from now on. So a script ends even if it catches the error of the server.
///
/// # Safety
/// `state` is valid.
pub(super) unsafe fn pause_at_every_line(state: *mut ffi::lua_State) {
    // SAFETY: the hook is a function of this crate.
    unsafe { ffi::lua_sethook(state, Some(pause), ffi::LUA_MASKLINE, 0) };
}
