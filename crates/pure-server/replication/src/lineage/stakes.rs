//! The rules that look at numbers of keys. A number can cause more data to be kept, or choose which of too
//! many copies goes. It never proves that data are safe.

/// A difference of this many keys can come from the last writes before a crash.
const FEW_KEYS: u64 = 10;
/// Each full synchronisation is compared with this factor, so a smaller one would cause files after ordinary
/// deletions.
const NEARLY_ALL_FACTOR: u64 = 10;

/// The harm of giving up a copy that is set aside. A larger stake is more harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stake {
    /// Nothing proves that other data contain the copy, and the user has not resolved its loss.
    pub is_last_copy: bool,
    /// The number of keys that the later data lack, or have with other values.
    /// While that is unknown, all keys of the affected slots count.
    pub lost_keys: u64,
}

/// Chooses the copies that are given up if only `room` can stay, and returns their indexes.
/// `stakes` has the oldest copy first. Of equal ones the oldest stays, because a server that crashes again
/// and again loses its real data in the first crash. Of equal ones with a proof, the newest stays.
pub fn surplus(stakes: &[Stake], room: usize) -> Vec<usize> {
    let mut indexes = Vec::from_iter(0..stakes.len());
    indexes.sort_by_key(|&index| {
        let stake = stakes[index];
        (stake, if stake.is_last_copy { stakes.len() - index } else { index })
    });
    indexes.truncate(stakes.len().saturating_sub(room));
    indexes
}

/// Whether more than half of the keys have disappeared. Among few keys, only the loss of all counts.
pub fn has_lost_most_keys(before: u64, after: u64) -> bool {
    after < before.div_ceil(2) && (after == 0 || before >= FEW_KEYS)
}

/// Whether so few keys are left that a mistaken FLUSHALL or REPLICAOF is a likely cause.
pub fn has_lost_nearly_all_keys(before: u64, after: u64) -> bool {
    before > after.saturating_mul(NEARLY_ALL_FACTOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(lost_keys: u64) -> Stake {
        Stake { is_last_copy: true, lost_keys }
    }

    #[test]
    fn the_smallest_loss_is_given_up_first() {
        assert_eq!(surplus(&[lost(3000), lost(1), lost(2), lost(1)], 3), [3]);
        assert_eq!(surplus(&[lost(3000), lost(1), lost(2), lost(1)], 1), [3, 1, 2]);
        assert_eq!(surplus(&[lost(1)], 3), []);
    }

    #[test]
    fn data_with_a_proof_never_displace_data_without_one() {
        let proven = Stake { is_last_copy: false, lost_keys: 9000 };
        assert_eq!(surplus(&[lost(1), proven], 1), [1]);
        assert_eq!(surplus(&[proven, lost(1), proven], 2), [0]);
    }

    #[test]
    fn the_bounds_of_a_fall() {
        let falls = [(1000, 499), (1000, 500), (9, 1), (9, 0), (10, 4), (0, 0)];
        let found = falls.map(|(before, after)| has_lost_most_keys(before, after));
        assert_eq!(found, [true, false, false, true, true, false]);
        assert_eq!([100, 101].map(|before| has_lost_nearly_all_keys(before, 10)), [false, true]);
    }
}
