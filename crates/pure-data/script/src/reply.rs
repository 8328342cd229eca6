//! Converts the replies of commands to Lua values, and the result of a script to a reply.

use crate::lua::{Fault, Kind, Stack};
use shoal_protocol::number::parse_i64;
use shoal_protocol::reply::error_code;
use shoal_protocol::{OutputBuffer, Reply};
use std::borrow::Cow;

/// An error that a script ended with or returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The text, which begins with the error code.
    pub text: Vec<u8>,
    /// Whether the error comes from a command inside the script. Such errors are already counted.
    pub is_counted: bool,
}

impl Failure {
    /// Returns the code of the error, which is its first word.
    pub fn code(&self) -> Cow<'_, str> {
        error_code(&self.text)
    }
}

/// The error of Lua for a refused allocation.
pub(crate) const NO_MEMORY: &[u8] = b"not enough memory";
/// The field that marks errors that are already counted.
const IS_COUNTED: &[u8] = b"ignore_error_stats_update";

/// Pushes the reply of a command as a Lua value. Returns whether it is an error.
///
/// # Errors
/// The reply is nested too deeply for the Lua stack, or exceeds the memory limit.
pub(crate) fn read(stack: &mut Stack, reply: &OutputBuffer) -> Result<bool, Fault> {
    let joined;
    let bytes = if reply.is_contiguous() {
        reply.front()
    } else {
        joined = reply.to_vec();
        &joined
    };
    let mut reader = Reader { rest: bytes };
    reader.value(stack)?;
    Ok(bytes.first() == Some(&b'-'))
}

/// Reads a reply of this server. Its lengths are always correct.
struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn value(&mut self, stack: &mut Stack) -> Result<(), Fault> {
        // The deepest values are a table, a key and a value in a table.
        stack.reserve(8)?;
        stack.check_memory(0)?;
        let Some((&kind, rest)) = self.rest.split_first() else {
            stack.push_nil();
            return Ok(());
        };
        self.rest = rest;
        let line = self.line();
        match kind {
            b'+' => push_field(stack, b"ok", line),
            b'-' => push_error(stack, line),
            b':' => stack.push_number(length(line) as f64),
            b'$' => match usize::try_from(length(line)) {
                Ok(count) => {
                    let bytes = self.bytes(count);
                    stack.push_bytes(bytes);
                }
                Err(_) => stack.push_boolean(false),
            },
            // Attributes come before the reply that they describe. Scripts do not see them.
            b'|' => {
                for _ in 0..length(line).max(0).saturating_mul(2) {
                    self.value(stack)?;
                    stack.pop(1);
                }
                return self.value(stack);
            }
            b'*' | b'>' => match usize::try_from(length(line)) {
                Ok(count) => self.array(stack, count)?,
                Err(_) => stack.push_boolean(false),
            },
            b'%' => self.entries(stack, b"map", length(line), true)?,
            b'~' => self.entries(stack, b"set", length(line), false)?,
            b'#' => stack.push_boolean(line == b"t"),
            b',' => {
                stack.push_table(0, 1);
                stack.push_number(double(line));
                stack.raw_set_field(-2, b"double");
            }
            b'(' => push_field(stack, b"big_number", line),
            b'=' => {
                let bytes = self.bytes(length(line).max(0) as usize);
                stack.push_table(0, 1);
                stack.push_table(0, 2);
                stack.push_bytes(bytes.get(4..).unwrap_or_default());
                stack.raw_set_field(-2, b"string");
                stack.push_bytes(bytes.get(..3).unwrap_or_default());
                stack.raw_set_field(-2, b"format");
                stack.raw_set_field(-2, b"verbatim_string");
            }
            _ => stack.push_nil(),
        }
        Ok(())
    }

    fn array(&mut self, stack: &mut Stack, count: usize) -> Result<(), Fault> {
        stack.push_table(count, 0);
        for index in 1..=count {
            self.value(stack)?;
            stack.raw_set_index(-2, index as i32);
        }
        Ok(())
    }

    /// Pushes a map, or a set. The members of a set become the keys of a table.
    fn entries(&mut self, stack: &mut Stack, name: &[u8], count: i64, has_values: bool) -> Result<(), Fault> {
        stack.push_table(0, 1);
        stack.push_table(0, count.max(0) as usize);
        for _ in 0..count {
            self.value(stack)?;
            if has_values {
                self.value(stack)?;
            } else {
                stack.push_boolean(true);
            }
            stack.raw_set(-3)?;
        }
        stack.raw_set_field(-2, name);
        Ok(())
    }

    fn line(&mut self) -> &'a [u8] {
        let end = self.rest.iter().position(|&byte| byte == b'\r').unwrap_or(self.rest.len());
        let line = &self.rest[..end];
        self.rest = self.rest.get(end + 2..).unwrap_or_default();
        line
    }

    fn bytes(&mut self, count: usize) -> &'a [u8] {
        let bytes = self.rest.get(..count).unwrap_or_default();
        self.rest = self.rest.get(count + 2..).unwrap_or_default();
        bytes
    }
}

fn length(line: &[u8]) -> i64 {
    match line {
        [digit @ b'0'..=b'9'] => i64::from(digit - b'0'),
        line => parse_i64(line).unwrap_or(0),
    }
}

fn double(line: &[u8]) -> f64 {
    std::str::from_utf8(line).ok().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN)
}

fn push_field(stack: &mut Stack, name: &[u8], value: &[u8]) {
    stack.push_table(0, 1);
    stack.push_bytes(value);
    stack.raw_set_field(-2, name);
}

/// Pushes the error of a command, without the leading `-`.
fn push_error(stack: &mut Stack, text: &[u8]) {
    stack.push_table(0, 2);
    stack.push_bytes(&with_code(text));
    stack.raw_set_field(-2, b"err");
    stack.push_boolean(true);
    stack.raw_set_field(-2, IS_COUNTED);
}

/// Returns the part of a text that Redis writes into a line.
/// It ends at the first zero byte, and has no line ends at its end.
fn line(text: &[u8]) -> &[u8] {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |last| last + 1);
    &text[..end]
}

/// Returns an error text with a code. A single word gets the code `ERR`.
pub(crate) fn with_code(text: &[u8]) -> Vec<u8> {
    let text = line(text);
    if text.contains(&b' ') { text.to_vec() } else { [b"ERR ", text].concat() }
}

/// Writes the value on the top of the stack as the reply of a script. Returns the error, if the reply is one.
pub(crate) fn write(stack: &mut Stack, reply: &mut Reply<'_>, is_script_resp3: bool) -> Option<Failure> {
    let mut writer = Writer { reply, is_script_resp3, failure: None };
    writer.value(stack);
    writer.failure
}

/// The number of slots for one level of a result.
/// Redis reserves the same number, so the maximum depth is the same.
const WRITER_SLOTS: usize = 4;

struct Writer<'a, 'b> {
    reply: &'a mut Reply<'b>,
    /// Whether the script has chosen RESP3 with `redis.setresp`. Then booleans are not converted.
    is_script_resp3: bool,
    failure: Option<Failure>,
}

impl Writer<'_, '_> {
    /// Writes the value on the top. It stays there.
    fn value(&mut self, stack: &mut Stack) {
        // A few tables that contain each other twice have a reply without an end.
        if self.reply.is_cut() {
            return;
        }
        if stack.reserve(WRITER_SLOTS).is_err() {
            self.reply.error_bytes(b"ERR reached lua stack limit");
            return;
        }
        match stack.kind(-1) {
            Kind::String => self.reply.bulk(stack.bytes(-1).unwrap_or_default()),
            Kind::Number => self.reply.integer(integer(stack.number(-1).unwrap_or_default())),
            Kind::Boolean => match (self.is_script_resp3, stack.boolean(-1)) {
                (true, value) => self.reply.boolean(value),
                (false, true) => self.reply.integer(1),
                (false, false) => self.reply.null(),
            },
            Kind::Table => self.table(stack),
            _ => self.reply.null(),
        }
    }

    fn table(&mut self, stack: &mut Stack) {
        let top = stack.top();
        let is_special = self.text_table(stack) || self.number_table(stack) || self.collection(stack);
        stack.pop((stack.top() - top) as usize);
        if !is_special {
            self.array(stack);
        }
    }

    /// Writes a table whose only field is a text, such as `err` or `ok`. Values may stay on the stack.
    fn text_table(&mut self, stack: &mut Stack) -> bool {
        let table = stack.top();
        stack.raw_get_field(table, b"err");
        if let Some(text) = stack.bytes(-1) {
            let text = line(text).to_vec();
            self.reply.error_bytes(&text);
            stack.raw_get_field(table, IS_COUNTED);
            self.failure = Some(Failure { text, is_counted: stack.boolean(-1) });
            return true;
        }
        stack.raw_get_field(table, b"ok");
        if let Some(text) = stack.bytes(-1) {
            self.reply.simple_bytes(text.split(|byte| *byte == 0).next().unwrap_or_default());
            return true;
        }
        stack.raw_get_field(table, b"big_number");
        if let Some(digits) = stack.bytes(-1) {
            // Scripts can put any text here. Line ends become spaces, because they would end the reply.
            let digits: Vec<u8> =
                digits.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect();
            self.reply.big_number(&digits);
            return true;
        }
        stack.pop(3);
        false
    }

    /// Writes a double, or a text with its format.
    fn number_table(&mut self, stack: &mut Stack) -> bool {
        let table = stack.top();
        stack.raw_get_field(table, b"double");
        if let Some(value) = stack.number(-1) {
            self.reply.double(value);
            return true;
        }
        stack.raw_get_field(table, b"verbatim_string");
        if stack.kind(-1) == Kind::Table {
            stack.raw_get_field(-1, b"format");
            stack.raw_get_field(-2, b"string");
            if let (Some(format), Some(text)) = (stack.bytes(-2), stack.bytes(-1)) {
                let mut short = [b' '; 3];
                let count = format.len().min(3);
                short[..count].copy_from_slice(&format[..count]);
                self.reply.verbatim(short, text);
                return true;
            }
        }
        stack.pop((stack.top() - table) as usize);
        false
    }

    /// Writes a map or a set.
    fn collection(&mut self, stack: &mut Stack) -> bool {
        let table = stack.top();
        for (name, is_map) in [(&b"map"[..], true), (b"set", false)] {
            stack.raw_get_field(table, name);
            if stack.kind(-1) != Kind::Table {
                stack.pop(1);
                continue;
            }
            let deferred = self.reply.deferred();
            let mut count = 0;
            let entries = stack.top();
            let visited = stack.each(entries, |stack| {
                count += 1;
                stack.push_copy(-2);
                self.value(stack);
                if is_map {
                    stack.pop(1);
                    self.value(stack);
                }
                Ok(())
            });
            debug_assert!(visited.is_ok(), "room was reserved");
            if is_map {
                self.reply.finish_map(deferred, count);
            } else {
                self.reply.finish_set(deferred, count);
            }
            return true;
        }
        false
    }

    /// Writes the elements from 1 up to the first missing one.
    fn array(&mut self, stack: &mut Stack) {
        let table = stack.top();
        let mut count = 0;
        loop {
            stack.raw_get_index(table, count + 1);
            let is_end = stack.kind(-1) == Kind::Nil;
            stack.pop(1);
            if is_end {
                break;
            }
            count += 1;
        }
        self.reply.array(count as usize);
        for index in 1..=count {
            stack.raw_get_index(table, index);
            self.value(stack);
            stack.pop(1);
        }
    }
}

/// Converts a Lua number to the integer of a reply. The fraction is cut off.
/// A number out of range becomes the smallest integer, as in Redis on common processors.
pub(crate) fn integer(value: f64) -> i64 {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if (-LIMIT..LIMIT).contains(&value) { value as i64 } else { i64::MIN }
}

/// Writes the error on the top of the stack, which ended a script.
/// `name` is the hash of the script or the name of the function.
pub(crate) fn write_error(stack: &mut Stack, reply: &mut Reply<'_>, name: &str) -> Failure {
    let mut failure = message(stack);
    if stack.kind(-1) == Kind::Table
        && let (Some(source), Some(line)) = (field_text(stack, b"source"), field_text(stack, b"line"))
    {
        let parts = [b" script: ", name.as_bytes(), b", on ", &source, b":", &line, b"."];
        failure.text.extend_from_slice(&parts.concat());
    }
    reply.error_bytes(&failure.text);
    failure
}

/// Returns the error on the top of the stack. It is a text, or a table with the field `err`.
pub(crate) fn message(stack: &mut Stack) -> Failure {
    if stack.kind(-1) != Kind::Table {
        let text = stack.bytes(-1).unwrap_or(b"unknown error");
        return Failure { text: with_hint([b"ERR ", text].concat()), is_counted: false };
    }
    let text = field_text(stack, b"err").unwrap_or_else(|| b"ERR unknown error".to_vec());
    stack.raw_get_field(-1, IS_COUNTED);
    let is_counted = stack.boolean(-1);
    stack.pop(1);
    Failure { text: with_hint(text), is_counted }
}

fn with_hint(mut text: Vec<u8>) -> Vec<u8> {
    if text.ends_with(NO_MEMORY) {
        text.extend_from_slice(b" (see lua-memory-limit)");
    }
    text
}

/// Returns a field of the table on the top, if it is a text or a number.
fn field_text(stack: &mut Stack, name: &[u8]) -> Option<Vec<u8>> {
    stack.raw_get_field(-1, name);
    let text = match stack.number(-1) {
        Some(number) => Some(itoa::Buffer::new().format(number as i64).as_bytes().to_vec()),
        None => stack.bytes(-1).map(<[u8]>::to_vec),
    };
    stack.pop(1);
    text
}
