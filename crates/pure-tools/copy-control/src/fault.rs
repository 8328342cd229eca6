//! Decides whether a copy repeats work that has failed.

/// The time for which another writer may still be known. The destination forgets a silent one sooner.
const TAKEN_LIMIT_MS: u64 = 12_000;

/// The kind of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It can end by itself, as a failover does.
    Passing,
    /// Another copy is the writer of the destination. That copy may have been killed a moment ago.
    Taken,
    /// The user must change something.
    Final,
}

impl Fault {
    /// The time for which the work is repeated, or `None` if it is not. `passing_ms` is the time for which a
    /// passing fault may last, and `None` there has no end.
    pub fn retry_limit_ms(self, passing_ms: Option<u64>) -> Option<u64> {
        match self {
            Self::Passing => Some(passing_ms.unwrap_or(u64::MAX)),
            Self::Taken => Some(TAKEN_LIMIT_MS),
            Self::Final => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_has_its_limit() {
        assert_eq!(Fault::Passing.retry_limit_ms(None), Some(u64::MAX));
        assert_eq!(Fault::Passing.retry_limit_ms(Some(5000)), Some(5000));
        assert_eq!(Fault::Taken.retry_limit_ms(None), Some(12_000));
        assert_eq!(Fault::Final.retry_limit_ms(None), None);
    }
}
