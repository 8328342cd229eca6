//! The globals `KEYS` and `ARGV` of scripts.
//!
//! Most scripts only read their arguments, so the same two tables serve one script after another. Their
//! metatable detects a new field. Its `__newindex` then removes the metatable, and the next script gets a new
//! table.

#![allow(unsafe_code, reason = "Lua's C interface: the tables of arguments")]

use super::sandbox;
use mlua_sys as ffi;
use std::ffi::{CStr, c_int, c_void};
use std::ptr;

/// The maximum size of a table that several scripts share.
/// In a larger table, scripts would have to skip many empty slots.
const ROOM_MAX: c_int = 16;

/// The table `KEYS` or `ARGV`.
#[derive(Debug)]
pub(super) struct ArgumentTable {
    name: &'static CStr,
    reference: c_int,
    /// The number of words for which the table was created.
    room: c_int,
    count: c_int,
    /// The metatable of both tables. The registry keeps it at this address.
    metatable: *const c_void,
}

impl ArgumentTable {
    /// Creates `KEYS` and `ARGV`.
    ///
    /// # Safety
    /// `state` is valid and runs in protected mode.
    pub unsafe fn pair(state: *mut ffi::lua_State) -> [Self; 2] {
        // SAFETY: pushes and pops are balanced, because each `luaL_ref` pops one value.
        unsafe {
            ffi::lua_createtable(state, 0, 2);
            ffi::lua_pushcclosure(state, add, 0);
            ffi::lua_setfield(state, -2, c"__newindex".as_ptr());
            ffi::lua_pushlightuserdata(state, sandbox::mark());
            ffi::lua_pushboolean(state, 1);
            ffi::lua_rawset(state, -3);
            let metatable = ffi::lua_topointer(state, -1);
            ffi::lua_setfield(state, ffi::LUA_REGISTRYINDEX, METATABLE.as_ptr());
            [c"KEYS", c"ARGV"].map(|name| {
                // The table does not exist yet. The first script creates it.
                ffi::lua_pushboolean(state, 0);
                let reference = ffi::luaL_ref(state, ffi::LUA_REGISTRYINDEX);
                Self { name, reference, room: 0, count: 0, metatable }
            })
        }
    }

    /// Fills the table for the next script.
    ///
    /// # Safety
    /// The table was created for this state, and the globals of the state are complete. No script is running.
    /// The stack has room for five values.
    pub unsafe fn fill<'w>(
        &mut self,
        state: *mut ffi::lua_State,
        words: impl ExactSizeIterator<Item = &'w [u8]>,
    ) {
        let count = words.len() as c_int;
        // SAFETY: pushes and pops are balanced. The table has no fields except its words (see
        // `is_untouched`).
        unsafe {
            ffi::lua_rawgeti_(state, ffi::LUA_REGISTRYINDEX, self.reference);
            if count > self.room || self.room > ROOM_MAX || !self.is_untouched(state) {
                ffi::lua_settop(state, -2);
                self.replace(state, count);
            }
            for (index, word) in words.enumerate() {
                ffi::lua_pushlstring_(state, word.as_ptr().cast(), word.len());
                ffi::lua_rawseti_(state, -2, index as c_int + 1);
            }
            for index in count..self.count {
                ffi::lua_pushnil(state);
                ffi::lua_rawseti_(state, -2, index + 1);
            }
            ffi::lua_settop(state, -2);
        }
        self.count = count;
    }

    /// Whether the value on the top is a table without fields from a script.
    unsafe fn is_untouched(&self, state: *mut ffi::lua_State) -> bool {
        // SAFETY: pushes and pops are balanced.
        unsafe {
            if ffi::lua_getmetatable(state, -1) == 0 {
                return false;
            }
            let metatable = ffi::lua_topointer(state, -1);
            ffi::lua_settop(state, -2);
            ptr::eq(metatable, self.metatable)
        }
    }

    /// Pushes a new table with this name.
    unsafe fn replace(&mut self, state: *mut ffi::lua_State, room: c_int) {
        // SAFETY: pushes and pops are balanced, except for the result.
        unsafe {
            ffi::lua_createtable(state, room, 0);
            ffi::lua_getfield_(state, ffi::LUA_REGISTRYINDEX, METATABLE.as_ptr());
            ffi::lua_setmetatable(state, -2);
            ffi::lua_pushvalue(state, -1);
            ffi::lua_rawseti_(state, ffi::LUA_REGISTRYINDEX, self.reference);
            ffi::lua_getfield_(state, ffi::LUA_REGISTRYINDEX, sandbox::SHARED_GLOBALS.as_ptr());
            ffi::lua_pushstring_(state, self.name.as_ptr());
            ffi::lua_pushvalue(state, -3);
            ffi::lua_rawset(state, -3);
            ffi::lua_settop(state, -2);
        }
        self.room = room;
        self.count = 0;
    }
}

const METATABLE: &CStr = c"shoal.arguments";

/// The `__newindex` function. It turns the table into an ordinary one and adds the new field.
unsafe extern "C-unwind" fn add(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua calls this with a table, a key and a value, and no value here has a destructor. Invalid
    // keys are refused here, because the error of `lua_rawset` would not contain the position in the script.
    unsafe {
        if ffi::lua_type(state, 2) == ffi::LUA_TNIL {
            return ffi::luaL_error(state, c"table index is nil".as_ptr());
        }
        if ffi::lua_type(state, 2) == ffi::LUA_TNUMBER && ffi::lua_tonumber(state, 2).is_nan() {
            return ffi::luaL_error(state, c"table index is NaN".as_ptr());
        }
        forget(state, 1);
        ffi::lua_rawset(state, 1);
        0
    }
}

/// Removes the metatable of the table at `index`, before a script changes the table.
///
/// # Safety
/// `state` is valid, and `index` is the index of a table, counted from the bottom.
pub(super) unsafe fn forget(state: *mut ffi::lua_State, index: c_int) {
    // SAFETY: pushes and pops are balanced.
    unsafe {
        ffi::lua_pushnil(state);
        ffi::lua_setmetatable(state, index);
    }
}
