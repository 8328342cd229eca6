//! Dense registers. Each register has six bits, and the first one is in the lowest bits of the first byte.
//! Four registers fill three bytes.

use super::layout::{REGISTERS, Registers};
use crate::vector;

const REGISTER_BITS: usize = 6;
const REGISTER_MASK: u32 = (1 << REGISTER_BITS) - 1;
pub const REGISTER_BYTES: usize = REGISTERS * REGISTER_BITS / 8;

/// The value of each register.
pub fn unpack(bytes: &[u8]) -> Registers {
    let mut registers = [0; _];
    vector::raise_registers(&mut registers, bytes);
    registers
}

/// Increases a register to `value` if it is lower. True if it has changed.
pub fn raise(bytes: &mut [u8], index: usize, value: u8) -> bool {
    let group = &mut bytes[index / 4 * 3..][..3];
    let shift = index % 4 * REGISTER_BITS;
    let word = u32::from_le_bytes([group[0], group[1], group[2], 0]);
    if word >> shift & REGISTER_MASK >= u32::from(value) {
        return false;
    }
    let word = word & !(REGISTER_MASK << shift) | u32::from(value) << shift;
    group.copy_from_slice(&word.to_le_bytes()[..3]);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;

    #[test]
    fn registers_do_not_disturb_each_other() {
        let mut rng = Rng::new(5);
        let mut bytes = vec![0; REGISTER_BYTES];
        let mut model = vec![0_u8; REGISTERS];
        for _ in 0..100_000 {
            let index = rng.index(REGISTERS);
            let value = rng.below(64) as u8;
            assert_eq!(raise(&mut bytes, index, value), value > model[index]);
            model[index] = model[index].max(value);
        }
        assert_eq!(unpack(&bytes)[..], model);
    }
}
