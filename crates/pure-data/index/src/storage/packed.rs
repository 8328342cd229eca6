//! A list of numbers without byte boundaries. Three bits choose the class of a number, and its offset in the
//! class follows.
//!
//! Each number takes more than a byte. So the padding at the end cannot look like a number.

const CLASS_BITS: u32 = 3;
/// The bits of an offset in each class. They suit the ids of words, because frequent words tend to get low
/// ids.
const WIDTHS: [u32; 1 << CLASS_BITS] = [7, 9, 11, 12, 14, 16, 21, 32];
/// The first number of each class.
const STARTS: [u32; WIDTHS.len()] = {
    let mut starts = [0; WIDTHS.len()];
    let mut class = 1;
    while class < WIDTHS.len() {
        starts[class] = starts[class - 1] + (1 << WIDTHS[class - 1]);
        class += 1;
    }
    starts
};

pub fn encode(numbers: &[u32]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(size_of_val(numbers));
    let mut pending = 0;
    let mut pending_bits = 0;
    for number in numbers {
        let class = STARTS.partition_point(|start| start <= number) - 1;
        pending |= (u64::from(number - STARTS[class]) << CLASS_BITS | class as u64) << pending_bits;
        pending_bits += CLASS_BITS + WIDTHS[class];
        while pending_bits >= u8::BITS {
            bytes.push(pending as u8);
            pending >>= u8::BITS;
            pending_bits -= u8::BITS;
        }
    }
    bytes.extend((pending_bits > 0).then_some(pending as u8));
    bytes
}

pub fn decode(bytes: &[u8]) -> impl Iterator<Item = u32> {
    let mut position_bits = 0;
    std::iter::from_fn(move || {
        let rest = bytes.get(position_bits / 8..).filter(|rest| rest.len() > 1)?;
        let window = match rest.first_chunk() {
            Some(chunk) => u64::from_le_bytes(*chunk),
            None => rest.iter().rfold(0, |window, byte| window << u8::BITS | u64::from(*byte)),
        };
        let code = window >> (position_bits % 8);
        let class = code as usize % WIDTHS.len();
        position_bits += (CLASS_BITS + WIDTHS[class]) as usize;
        Some(STARTS[class] + (code >> CLASS_BITS & ((1 << WIDTHS[class]) - 1)) as u32)
    })
}
