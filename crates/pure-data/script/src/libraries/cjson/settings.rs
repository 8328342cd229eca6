//! The settings of a `cjson` module, and the functions that show and change them.

use crate::lua::{Arguments, Fault, Kind, Stack, upvalue};
use crate::reply::integer;

/// A setting. The value is its index in the table that all functions of a module share.
#[derive(Clone, Copy)]
pub(super) enum Setting {
    /// 1 writes a sparse array as an object, and 0 refuses it.
    SparseConvert = 1,
    /// An array is sparse if its length exceeds its number of elements multiplied by this value.
    /// 0 turns the check off.
    SparseRatio,
    /// An array of up to this length is never sparse.
    SparseSafe,
    /// The maximum nesting depth of tables for the encoder.
    EncodeMaxDepth,
    /// The number of digits of written numbers.
    NumberPrecision,
    /// This setting has no effect. In Redis it saves an allocation.
    KeepBuffer,
    /// 0 refuses infinite numbers and NaN, 1 writes them, and 2 writes `null`.
    EncodeInvalidNumbers,
    /// 1 accepts infinite numbers, NaN and hexadecimal numbers.
    DecodeInvalidNumbers,
    /// The maximum nesting depth of arrays and objects for the decoder.
    DecodeMaxDepth,
    /// 1 marks decoded arrays with a metatable, so that empty ones are written as arrays again.
    DecodeMarksArrays,
}

/// The value of [`Setting::EncodeInvalidNumbers`] that writes `null`.
pub(super) const INVALID_AS_NULL: i32 = 2;

/// The default values in the order of [`Setting`].
const DEFAULTS: [i32; 10] = [0, 2, 10, 1000, 14, 1, 0, 1, 1000, 0];

const SWITCH: &[&str] = &["off", "on"];

/// Pushes the settings of a new module.
pub(super) fn push_defaults(stack: &mut Stack) {
    stack.push_table(DEFAULTS.len(), 0);
    for (index, value) in (1..).zip(DEFAULTS) {
        stack.push_number(f64::from(value));
        stack.raw_set_index(-2, index);
    }
}

impl Setting {
    /// Returns the value in the module of the running function.
    pub(super) fn value(self, stack: &mut Stack) -> i32 {
        stack.raw_get_index(upvalue(1), self as i32);
        let value = stack.number(-1).unwrap_or_default();
        stack.pop(1);
        value as i32
    }

    fn set(self, stack: &mut Stack, value: i32) {
        stack.push_number(f64::from(value));
        stack.raw_set_index(upvalue(1), self as i32);
    }

    /// Changes the setting to argument `index`, if there is one, and pushes its value.
    fn number(
        self,
        arguments: Arguments<'_>,
        stack: &mut Stack,
        index: usize,
        least: i32,
        most: i32,
    ) -> Result<(), Fault> {
        if !is_missing(arguments, index) {
            let value = integer(arguments.number(index)?) as i32;
            if !(least..=most).contains(&value) {
                // Redis always names the first argument here.
                return Err(Fault::argument(1, format!("expected integer between {least} and {most}")));
            }
            self.set(stack, value);
        }
        let value = self.value(stack);
        stack.push_number(f64::from(value));
        Ok(())
    }

    /// Same as [`Setting::number`], for a setting with named values.
    /// The first two values can also be `false` and `true`.
    fn choice(
        self,
        arguments: Arguments<'_>,
        stack: &mut Stack,
        index: usize,
        names: &[&str],
    ) -> Result<(), Fault> {
        if arguments.kind(index) == Kind::Boolean {
            self.set(stack, i32::from(arguments.boolean(index)));
        } else if !is_missing(arguments, index) {
            let name = arguments.string(index)?;
            let Some(value) = names.iter().position(|known| known.as_bytes() == name) else {
                return Err(Fault::argument(index, [&b"invalid option '"[..], name, b"'"].concat()));
            };
            self.set(stack, value as i32);
        }
        match self.value(stack) {
            value @ 0..=1 => stack.push_boolean(value == 1),
            value => stack.push_bytes(names[value as usize].as_bytes()),
        }
        Ok(())
    }
}

fn is_missing(arguments: Arguments<'_>, index: usize) -> bool {
    matches!(arguments.kind(index), Kind::None | Kind::Nil)
}

fn check_count(arguments: Arguments<'_>, most: usize) -> Result<(), Fault> {
    if arguments.len() <= most { Ok(()) } else { Err(Fault::argument(most + 1, "found too many arguments")) }
}

/// `cjson.encode_sparse_array(convert, ratio, safe)`. Arguments before an invalid one take effect.
pub(super) fn encode_sparse_array(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    check_count(arguments, 3)?;
    Setting::SparseConvert.choice(arguments, stack, 1, SWITCH)?;
    Setting::SparseRatio.number(arguments, stack, 2, 0, i32::MAX)?;
    Setting::SparseSafe.number(arguments, stack, 3, 0, i32::MAX)?;
    Ok(3)
}

pub(super) fn encode_max_depth(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    change_number(arguments, stack, Setting::EncodeMaxDepth, i32::MAX)
}

pub(super) fn decode_max_depth(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    change_number(arguments, stack, Setting::DecodeMaxDepth, i32::MAX)
}

pub(super) fn encode_number_precision(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    change_number(arguments, stack, Setting::NumberPrecision, 14)
}

pub(super) fn encode_keep_buffer(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    change_choice(arguments, stack, Setting::KeepBuffer, SWITCH)
}

pub(super) fn encode_invalid_numbers(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    change_choice(arguments, stack, Setting::EncodeInvalidNumbers, &["off", "on", "null"])
}

pub(super) fn decode_invalid_numbers(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    change_choice(arguments, stack, Setting::DecodeInvalidNumbers, SWITCH)
}

pub(super) fn decode_array_with_array_mt(
    arguments: Arguments<'_>,
    stack: &mut Stack,
) -> Result<usize, Fault> {
    change_choice(arguments, stack, Setting::DecodeMarksArrays, SWITCH)
}

fn change_number(
    arguments: Arguments<'_>,
    stack: &mut Stack,
    setting: Setting,
    most: i32,
) -> Result<usize, Fault> {
    check_count(arguments, 1)?;
    setting.number(arguments, stack, 1, 1, most)?;
    Ok(1)
}

fn change_choice(
    arguments: Arguments<'_>,
    stack: &mut Stack,
    setting: Setting,
    names: &[&str],
) -> Result<usize, Fault> {
    check_count(arguments, 1)?;
    setting.choice(arguments, stack, 1, names)?;
    Ok(1)
}
