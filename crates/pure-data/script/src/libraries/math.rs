//! `math.random` with the same numbers on every machine, and `os.clock`.

use super::add;
use crate::lua::{Arguments, Fault, Stack};

pub(super) fn register(stack: &mut Stack, globals: i32) {
    stack.raw_get_field(globals, b"math");
    add(stack, &[(b"random", random), (b"randomseed", random_seed)]);
    stack.pop(1);
    stack.push_table(0, 1);
    add(stack, &[(b"clock", clock)]);
    stack.raw_set_field(globals, b"os");
}

fn random(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    const RANGE: u32 = i32::MAX as u32;
    let part = f64::from(stack.context().next_random() % RANGE) / f64::from(RANGE);
    let (low, high) = match arguments.len() {
        0 => {
            stack.push_number(part);
            return Ok(1);
        }
        1 => (1, integer(arguments, 1)?),
        2 => (integer(arguments, 1)?, integer(arguments, 2)?),
        _ => return Err(Fault::message("wrong number of arguments")),
    };
    if low > high {
        return Err(Fault::argument(arguments.len(), "interval is empty"));
    }
    let count = f64::from(high) - f64::from(low) + 1.0;
    stack.push_number((part * count).floor() + f64::from(low));
    Ok(1)
}

fn random_seed(arguments: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    stack.context().seed_random(integer(arguments, 1)?);
    Ok(0)
}

/// A number as a C `int`, which is what Lua 5.1 takes here.
fn integer(arguments: Arguments<'_>, index: usize) -> Result<i32, Fault> {
    Ok(arguments.number(index)? as i64 as i32)
}

fn clock(_: Arguments<'_>, stack: &mut Stack) -> Result<usize, Fault> {
    let seconds = stack.context().with_server(|server| server.clock_seconds())?;
    stack.push_number(seconds);
    Ok(1)
}
