//! The fast path for lines with a count or a length.

/// Reads a line with `kind` and a plain number of at most seven digits.
/// Returns the number and the position of the next line.
#[inline]
pub(super) fn short_line(bytes: &[u8], kind: u8) -> Option<(usize, usize)> {
    let digit = |byte: u8| usize::from(byte - b'0');
    match *bytes {
        [first, ones @ b'0'..=b'9', b'\r', _, ..] if first == kind => Some((digit(ones), 4)),
        [first, tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', _, ..] if first == kind => {
            Some((digit(tens) * 10 + digit(ones), 5))
        }
        _ => longer_line(bytes, kind),
    }
}

fn longer_line(bytes: &[u8], kind: u8) -> Option<(usize, usize)> {
    const DIGITS_MAX: usize = 7;
    if bytes.first() != Some(&kind) {
        return None;
    }
    let mut value = 0;
    for (index, byte) in bytes.iter().enumerate().skip(1).take(DIGITS_MAX + 1) {
        match byte {
            // Numbers with a leading zero are left to the slow path.
            b'0'..=b'9' if index == 1 || value > 0 => value = value * 10 + usize::from(byte - b'0'),
            b'\r' if index > 1 => return Some((value, index + 2)),
            _ => return None,
        }
    }
    None
}
