//! Sparse registers. The encoding is a sequence of runs of equal registers, in the order of the registers.
//!
//! ```text
//! 00llllll            ZERO    1 to 64 registers of value 0
//! 01llllll llllllll   XZERO   1 to 16384 registers of value 0
//! 1vvvvvll            VAL     1 to 4 registers of value 1 to 32
//! ```
//!
//! Lengths and values are stored minus one. Several sequences can describe the same registers, and this
//! module produces the same one as Redis. It splits a run at a changed register. Then it joins neighbouring
//! runs of equal values as far as they fit.

use super::layout::{Corrupted, HEADER_BYTES, REGISTERS};
use arrayvec::ArrayVec;

const ZERO_MAX: usize = 64;
/// The maximum number of registers in a VAL.
const VALUE_RUN_MAX: usize = 4;
/// The highest value of a VAL.
const VALUE_MAX: u8 = 32;
const XZERO_BIT: u8 = 0x40;
const VALUE_BIT: u8 = 0x80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Opcode {
    /// The length of the opcode in bytes.
    bytes: usize,
    /// The number of registers that the opcode describes.
    run: usize,
    value: u8,
}

impl Opcode {
    /// Decodes the opcode at a position. `None` after the last one.
    /// If the second byte of an XZERO is missing, it counts as zero.
    fn at(bytes: &[u8], place: usize) -> Option<Self> {
        let first = *bytes.get(place)?;
        Some(if first & VALUE_BIT != 0 {
            Self { bytes: 1, run: usize::from(first & 3) + 1, value: (first >> 2 & 31) + 1 }
        } else if first & XZERO_BIT != 0 {
            let second = bytes.get(place + 1).copied().unwrap_or(0);
            Self { bytes: 2, run: usize::from(u16::from_be_bytes([first & 0x3f, second])) + 1, value: 0 }
        } else {
            Self { bytes: 1, run: usize::from(first) + 1, value: 0 }
        })
    }

    fn end(self, place: usize, bytes: &[u8]) -> usize {
        (place + self.bytes).min(bytes.len())
    }
}

/// Appends a run of zeros. `run` must be from 1 to 16384.
pub fn push_zeros(bytes: &mut impl Extend<u8>, run: usize) {
    if run > ZERO_MAX {
        let [high, low] = ((run - 1) as u16).to_be_bytes();
        bytes.extend([high | XZERO_BIT, low]);
    } else {
        bytes.extend([(run - 1) as u8]);
    }
}

fn value_opcode(value: u8, run: usize) -> u8 {
    VALUE_BIT | (value - 1) << 2 | (run - 1) as u8
}

fn push_run(bytes: &mut impl Extend<u8>, value: u8, run: usize) {
    match (run, value) {
        (0, _) => {}
        (_, 0) => push_zeros(bytes, run),
        _ => bytes.extend([value_opcode(value, run)]),
    }
}

/// Calls `visit` with the first register, the length and the value of each run.
///
/// # Errors
/// The runs do not describe each register exactly once.
/// Runs visited before the error are within the valid range.
pub fn runs(bytes: &[u8], mut visit: impl FnMut(usize, usize, u8)) -> Result<(), Corrupted> {
    let mut place = HEADER_BYTES;
    let mut first = 0;
    while let Some(opcode) = Opcode::at(bytes, place) {
        if first + opcode.run > REGISTERS {
            return Err(Corrupted);
        }
        visit(first, opcode.run, opcode.value);
        first += opcode.run;
        place += opcode.bytes;
    }
    if first == REGISTERS { Ok(()) } else { Err(Corrupted) }
}

/// Returns a cursor a little before a register. This loop has few branches, so it is much faster than
/// [`runs`].
///
/// # Errors
/// The runs do not describe each register exactly once.
pub fn locate(bytes: &[u8], index: usize) -> Result<Cursor, Corrupted> {
    const STEP_BYTES: usize = 8;
    /// The number of registers for each first byte of an opcode.
    const RUNS: [u16; 256] = {
        let mut runs = [0; 256];
        let mut first = 0;
        while first < 256 {
            runs[first] = match first as u8 {
                VALUE_BIT.. => first & 3,
                XZERO_BIT.. => (first & 0x3f) << 8,
                _ => first,
            } as u16
                + 1;
            first += 1;
        }
        runs
    };
    let mut first = 0;
    let mut is_second = false;
    // The earlier of the two is before the register's opcode, so a search from there also finds the previous
    // opcode.
    let mut cursors = [Cursor::default(); 2];
    for (step, part) in bytes.get(HEADER_BYTES..).unwrap_or_default().chunks(STEP_BYTES).enumerate() {
        if first <= index {
            let rest = usize::from(is_second);
            let at = HEADER_BYTES + step * STEP_BYTES + rest;
            let first = first + rest * usize::from(part[0]);
            if first <= index {
                cursors = [cursors[1], Cursor { at, first, before: None }];
            }
        }
        for &byte in part {
            first +=
                usize::from(std::hint::select_unpredictable(is_second, byte.into(), RUNS[usize::from(byte)]));
            is_second = !is_second & (byte & (VALUE_BIT | XZERO_BIT) == XZERO_BIT);
        }
    }
    if first == REGISTERS { Ok(cursors[0]) } else { Err(Corrupted) }
}

/// Formats the runs for `PFDEBUG DECODE`.
pub fn describe(bytes: &[u8]) -> String {
    let mut words = Vec::new();
    let mut place = HEADER_BYTES;
    while let Some(opcode) = Opcode::at(bytes, place) {
        words.push(match opcode {
            Opcode { value: 0, bytes: 1, run } => format!("z:{run}"),
            Opcode { value: 0, run, .. } => format!("Z:{run}"),
            Opcode { value, run, .. } => format!("v:{value},{run}"),
        });
        place += opcode.bytes;
    }
    words.join(" ")
}

/// The result of an attempt to increase a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The register already has this value or a higher one.
    None,
    /// The register was increased.
    Raised,
    /// The sparse encoding cannot store the value, or would exceed the size limit. Nothing has changed.
    DoesNotFit,
}

/// The position at which the search for a register begins.
/// It can be reused for higher registers of the same sketch.
#[derive(Clone, Copy, Debug)]
pub struct Cursor {
    /// The position of the opcode.
    at: usize,
    /// The first register that the opcode describes.
    first: usize,
    /// The position of the previous opcode.
    before: Option<usize>,
}

impl Default for Cursor {
    fn default() -> Self {
        Self { at: HEADER_BYTES, first: 0, before: None }
    }
}

/// Increases a register to `value` if it is lower.
///
/// # Errors
/// The register does not exist.
pub fn raise(
    bytes: &mut Vec<u8>,
    index: usize,
    value: u8,
    max_bytes: usize,
    cursor: &mut Cursor,
) -> Result<Change, Corrupted> {
    if value > VALUE_MAX {
        return Ok(Change::DoesNotFit);
    }
    let mut place = *cursor;
    let opcode = loop {
        let opcode = Opcode::at(bytes, place.at).ok_or(Corrupted)?;
        if index < place.first + opcode.run {
            break opcode;
        }
        // The change never moves the opcode before the found one. So the next search can begin there.
        *cursor = place;
        place =
            Cursor { at: place.at + opcode.bytes, first: place.first + opcode.run, before: Some(place.at) };
    };
    if opcode.value >= value {
        return Ok(Change::None);
    }
    if opcode.run == 1 && opcode.bytes == 1 {
        bytes[place.at] = value_opcode(value, 1);
    } else {
        let mut parts = ArrayVec::<u8, 5>::new();
        push_run(&mut parts, opcode.value, index - place.first);
        push_run(&mut parts, value, 1);
        push_run(&mut parts, opcode.value, place.first + opcode.run - 1 - index);
        if parts.len() > opcode.bytes && bytes.len() + parts.len() - opcode.bytes > max_bytes {
            return Ok(Change::DoesNotFit);
        }
        let end = opcode.end(place.at, bytes);
        bytes.splice(place.at..end, parts);
    }
    join(bytes, place.before.unwrap_or(HEADER_BYTES));
    Ok(Change::Raised)
}

/// Joins neighbouring runs of equal values near a change. `place` is the opcode before it.
fn join(bytes: &mut Vec<u8>, mut place: usize) {
    /// The maximum number of opcodes that a change can affect.
    /// These are the previous one, three new parts, and the next one.
    const STEPS: usize = 5;
    for _ in 0..STEPS {
        let Some(opcode) = Opcode::at(bytes, place) else { return };
        let next = place + opcode.bytes;
        let fits = |next: &Opcode| next.value == opcode.value && next.run + opcode.run <= VALUE_RUN_MAX;
        match Opcode::at(bytes, next) {
            Some(other) if opcode.value > 0 && fits(&other) => {
                bytes[next] = value_opcode(opcode.value, opcode.run + other.run);
                bytes.remove(place);
            }
            _ => place = next,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_located_register_changes_as_a_searched_one(
            registers in prop::collection::vec((prop_oneof![0..40_usize, 0..REGISTERS], 1..4_u8), 1..60),
            more in prop::collection::vec(any::<u8>(), 1..20),
        ) {
            let mut bytes = vec![0; HEADER_BYTES];
            push_zeros(&mut bytes, REGISTERS);
            for (index, value) in registers {
                let mut searched = bytes.clone();
                let mut cursor = locate(&bytes, index).unwrap();
                raise(&mut searched, index, value, usize::MAX, &mut Cursor::default()).unwrap();
                raise(&mut bytes, index, value, usize::MAX, &mut cursor).unwrap();
                prop_assert_eq!(&bytes, &searched);
            }
            prop_assert!(locate(&[&bytes[..], &more].concat(), 0).is_err());
            prop_assert!(locate(&bytes[..HEADER_BYTES + 1], 0).is_err() || bytes.len() <= HEADER_BYTES + 2);
        }
    }
}
