//! Decides about a key that has differed once. One side may only have been behind the other.
//!
//! | during the wait | verdict |
//! |---|---|
//! | both sides show the same | equal |
//! | otherwise, one side does not change | different |
//! | otherwise, one side changes to what the other one has shown | following |
//! | otherwise | unsettled |

use super::Difference;
use super::version::{Version, difference};

/// The number of versions that are remembered of each side.
const VERSIONS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Suspect {
    /// The last versions of the source and of the destination, without repetitions.
    seen: [Vec<Option<Version>>; 2],
    has_followed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Different(Difference),
    Following,
    Unsettled,
}

impl Suspect {
    /// Takes the present versions. Returns true if they are equal.
    pub fn see(&mut self, versions: [Option<Version>; 2], tolerance_ms: u64) -> bool {
        let is_same = |one, other| difference([one, other], tolerance_ms).is_none();
        for (seen, version) in self.seen.iter_mut().zip(versions) {
            if seen.last().is_none_or(|last| !is_same(*last, version)) {
                seen.drain(..seen.len().saturating_sub(VERSIONS_MAX - 1));
                seen.push(version);
            }
        }
        // A side that only keeps an old version of the other one has missed a change.
        // So it must have changed itself.
        let follows = |own: usize| {
            self.seen[own].len() > 1 && self.seen[1 - own].iter().any(|other| is_same(versions[own], *other))
        };
        self.has_followed |= follows(0) || follows(1);
        is_same(versions[0], versions[1])
    }

    /// Judges a key that was never equal on both sides. Call it after the wait.
    pub fn verdict(&self, tolerance_ms: u64) -> Verdict {
        let last = self.seen.each_ref().map(|seen| seen.last().copied().flatten());
        let has_rested = self.seen.iter().any(|seen| seen.len() == 1);
        match difference(last, tolerance_ms) {
            Some(difference) if has_rested => Verdict::Different(difference),
            _ if self.has_followed => Verdict::Following,
            _ => Verdict::Unsettled,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_store::digest::Digest;

    /// Each pair has the values of both sides in one round. 0 is a missing key.
    /// Returns `None` for an equal key.
    fn judge(rounds: &[[u8; 2]]) -> Option<Verdict> {
        let version =
            |value| (value > 0).then(|| Version { value: Digest([value; 20]), ..Version::default() });
        let mut suspect = Suspect::default();
        (!rounds.iter().any(|round| suspect.see(round.map(version), 0))).then(|| suspect.verdict(0))
    }

    #[test]
    fn a_side_that_catches_up_is_equal() {
        assert_eq!([judge(&[[2, 1], [2, 2]]), judge(&[[1, 0], [0, 0]])], [None, None]);
    }

    #[test]
    fn either_side_can_follow_the_other() {
        assert_eq!([judge(&[[2, 1], [3, 2]]), judge(&[[1, 2], [2, 3]])], [Some(Verdict::Following); 2]);
    }

    #[test]
    fn a_side_that_rests_is_different() {
        let cases = [
            ([[2, 1], [2, 1]], Difference::Value),
            ([[2, 0], [3, 0]], Difference::OnlyInSource),
            ([[0, 1], [0, 2]], Difference::OnlyInDestination),
        ];
        for (rounds, difference) in cases {
            assert_eq!(judge(&rounds), Some(Verdict::Different(difference)));
        }
    }

    #[test]
    fn a_key_that_changes_on_both_sides_is_unsettled() {
        let rounds = Vec::from_iter((1..30).map(|round| [2 * round + 1, 2 * round]));
        assert_eq!(judge(&rounds), Some(Verdict::Unsettled));
    }
}
