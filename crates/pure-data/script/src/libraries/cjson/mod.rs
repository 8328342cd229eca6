//! The library `cjson`. It reads and writes JSON in the same way as Lua CJSON 2.1.0. It differs from JSON:
//!
//! - `null` is the value `cjson.null`.
//! - Empty tables are written as objects, unless their metatable marks them as arrays.
//! - With some settings, the decoder accepts infinite and hexadecimal numbers, NaN and leading zeros.
//! - Texts are not checked for UTF-8.

mod decode;
mod encode;
mod settings;

use super::{Functions, add_texts};
use crate::lua::{Arguments, Fault, Stack};

/// The upvalue of each function is the table with the settings of its module.
const FUNCTIONS: Functions = &[
    (b"new", new),
    (b"encode", encode::encode),
    (b"decode", decode::decode),
    (b"encode_sparse_array", settings::encode_sparse_array),
    (b"encode_max_depth", settings::encode_max_depth),
    (b"decode_max_depth", settings::decode_max_depth),
    (b"encode_number_precision", settings::encode_number_precision),
    (b"encode_keep_buffer", settings::encode_keep_buffer),
    (b"encode_invalid_numbers", settings::encode_invalid_numbers),
    (b"decode_invalid_numbers", settings::decode_invalid_numbers),
    (b"decode_array_with_array_mt", settings::decode_array_with_array_mt),
];

pub(super) fn register(stack: &mut Stack, globals: i32) {
    push_module(stack);
    stack.raw_set_field(globals, b"cjson");
}

/// `cjson.new()` returns a module with its own settings.
fn new(_: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    push_module(stack);
    Ok(1)
}

fn push_module(stack: &mut Stack) {
    stack.push_table(0, 16);
    settings::push_defaults(stack);
    for (name, function) in FUNCTIONS {
        stack.push_copy(-1);
        stack.push_native(*function, 1);
        stack.raw_set_field(-3, name);
    }
    stack.pop(1);
    stack.push_token(NULL);
    stack.raw_set_field(-2, b"null");
    add_texts(stack, &[(b"_NAME", b"cjson"), (b"_VERSION", b"2.1.0")]);
}

/// The token of `cjson.null`. It is a null pointer, as in other Lua libraries.
const NULL: usize = 0;

/// The field of a metatable that marks its table as an array. Redis 8 uses the same name.
const ARRAY_MARK: &[u8] = b"__is_cjson_array";
