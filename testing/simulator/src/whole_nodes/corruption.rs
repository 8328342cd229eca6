//! Changes the bytes on the link between a replica and its primary.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    ToReplica,
    ToPrimary,
}

/// One change. The input of a fuzzer chooses its fields, so all values are valid.
pub(super) struct Corruption {
    pub direction: Direction,
    pub kind: u8,
    pub at: usize,
    pub length: usize,
    pub value: u8,
    pub added: Vec<u8>,
}

impl Corruption {
    pub fn apply(self, bytes: &mut Vec<u8>) {
        let at = self.at % (bytes.len() + 1);
        let end = (at + self.length).min(bytes.len());
        match self.kind % 10 {
            0 => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << (self.value % 8);
                }
            }
            1 => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = self.value;
                }
            }
            2 => drop(bytes.drain(at..end)),
            // 3 and 5 insert bytes, and 4 replaces bytes.
            3 | 5 => drop(bytes.splice(at..at, self.added)),
            4 => {
                let end = (at + self.added.len()).min(bytes.len());
                bytes.splice(at..end, self.added);
            }
            6 => {
                let copy = bytes[at..end].to_vec();
                bytes.splice(at..at, copy);
            }
            7 => bytes.truncate(at),
            8 => bytes.rotate_left(at),
            _ => change_number(bytes, at, self.value),
        }
    }
}

/// Replaces the next number with an extreme one.
fn change_number(bytes: &mut Vec<u8>, from: usize, choice: u8) {
    const NUMBERS: [&[u8]; 8] = [
        b"0",
        b"-1",
        b"1",
        b"4294967296",
        b"9223372036854775807",
        b"-9223372036854775808",
        b"99999999999999999999",
        b"",
    ];
    let Some(start) = bytes[from..].iter().position(u8::is_ascii_digit).map(|at| from + at) else { return };
    let length = bytes[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let number = NUMBERS[usize::from(choice) % NUMBERS.len()];
    bytes.splice(start..start + length, number.iter().copied());
}
