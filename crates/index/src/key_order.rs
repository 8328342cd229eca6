//! The order of keys among equal rows.

use std::cmp::Ordering;

/// Compares keys byte by byte, but runs of digits as numbers. So `doc:9` is before `doc:10`.
///
/// Among equal numbers, the one with fewer leading zeros is first. Only the same bytes are equal.
pub fn compare_keys(left: &[u8], right: &[u8]) -> Ordering {
    let common = left.iter().zip(right).take_while(|(left, right)| left == right).count();
    let start = common - left[..common].iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let numbers = leading_number(&left[start..]).zip(leading_number(&right[start..]));
    numbers
        .map_or(Ordering::Equal, |(left, right)| left.cmp(&right))
        .then_with(|| left.get(common).cmp(&right.get(common)))
}

/// The number of significant digits, these digits, and the number of zeros before them.
fn leading_number(text: &[u8]) -> Option<(usize, &[u8], usize)> {
    let end = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let zeros = text.iter().take_while(|byte| **byte == b'0').count();
    (end > 0).then(|| (end - zeros, &text[zeros..end], zeros))
}

#[cfg(test)]
mod tests {
    use super::compare_keys;

    #[test]
    fn digits_compare_as_numbers() {
        let keys = ["", "a", "a-", "a0", "a00", "a9", "a9:2", "a9:10", "a09", "a10", "a:", "b1"];
        assert!(keys.is_sorted_by(|left, right| compare_keys(left.as_bytes(), right.as_bytes()).is_lt()));
    }

    #[test]
    fn the_order_is_total() {
        let mut rng = fastrand::Rng::with_seed(1);
        let key = |_| (0..rng.usize(..7)).map(|_| rng.choice(*b"-0019a").unwrap()).collect();
        let mut keys: Vec<Vec<u8>> = (0..500).map(key).collect();
        keys.sort_by(|left, right| compare_keys(left, right));
        keys.dedup();
        for (left_rank, left) in keys.iter().enumerate() {
            for (right_rank, right) in keys.iter().enumerate() {
                assert_eq!(compare_keys(left, right), left_rank.cmp(&right_rank), "{left:?} {right:?}");
            }
        }
    }
}
