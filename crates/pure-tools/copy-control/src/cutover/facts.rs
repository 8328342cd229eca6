//! The facts that the steps of a cutover return, each with the rule that turns it into a verdict.

use super::{CutoverOptions, Refusal};

pub trait Facts {
    fn decide(self, options: CutoverOptions) -> Verdict;
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Continue,
    /// The cutover shows this line, and continues.
    Warn(String),
    Refuse(Refusal),
}

/// The file of a proxy, if the source is its pool. With other servers in it, the copy would lack their keys.
pub struct PoolFacts {
    pub has_changed: bool,
}

impl Facts for PoolFacts {
    fn decide(self, _options: CutoverOptions) -> Verdict {
        if self.has_changed { Verdict::Refuse(Refusal::PoolChanged) } else { Verdict::Continue }
    }
}

/// The data and the writes of the source that the copy can see.
pub struct ScopeFacts {
    /// The source has keys that are not copied.
    pub leaves_keys: bool,
    /// Describes a server that does not show the expiry times of hash fields.
    pub hidden_expiry: Option<String>,
    /// The destination does not expire keys by itself, so its expiry times must be equal to the source's.
    pub is_destination_exact: bool,
    /// Describes a primary whose writes without an event go unnoticed.
    pub blindness: Option<String>,
}

impl Facts for ScopeFacts {
    fn decide(self, options: CutoverOptions) -> Verdict {
        if self.leaves_keys && !options.has_stopped_writers && !options.is_forced {
            return Verdict::Refuse(Refusal::ClosesOtherKeys);
        }
        // A rollback to Redis 7.0 needs the setting that hides these times, and that Redis cannot hold them.
        if let Some(description) = self.hidden_expiry
            && self.is_destination_exact
        {
            return Verdict::Refuse(Refusal::HiddenExpiry { description });
        }
        match self.blindness {
            Some(text) if options.has_stopped_writers => Verdict::Warn(format!(
                "Warning: {text} So the cutover cannot check that the writers have stopped."
            )),
            _ => Verdict::Continue,
        }
    }
}

/// The source, before the cutover closes it.
pub struct SourceFacts {
    pub is_closed: bool,
    /// Describes a primary whose version lets scripts write while it is closed.
    pub script_warning: Option<String>,
}

impl Facts for SourceFacts {
    fn decide(self, _options: CutoverOptions) -> Verdict {
        if self.is_closed {
            return Verdict::Refuse(Refusal::SourceClosed);
        }
        self.script_warning.map_or(Verdict::Continue, |text| Verdict::Warn(format!("Warning: {text}")))
    }
}

/// The formats of values. In a rollback, the source must read those that the destination writes.
pub struct FormatFacts {
    /// The major and the minor version of the source. `None` for Shoal and Valkey.
    pub redis_version: Option<(u32, u32)>,
    /// The name of the destination, and the `rdb-version-compat` that all its primaries have.
    pub destination: String,
    pub compatibility: Option<u16>,
}

impl Facts for FormatFacts {
    fn decide(self, _options: CutoverOptions) -> Verdict {
        let remedy =
            |wanted| format!("`CONFIG SET rdb-version-compat {wanted}` on all nodes of {}", self.destination);
        match self.redis_version {
            Some((..7, _)) => Verdict::Refuse(Refusal::RollbackToOldRedis),
            Some((7, 0)) if self.compatibility != Some(10) => {
                Verdict::Refuse(Refusal::RollbackOfNewValues { remedy: remedy(10) })
            }
            Some((7, 4..) | (8.., _)) if self.compatibility != Some(12) => {
                Verdict::Warn(format!("If hash fields expire, a rollback needs {}.", remedy(12)))
            }
            _ => Verdict::Continue,
        }
    }
}

/// The end of a wait for the copy.
pub enum LagFacts {
    Reached,
    /// `trouble` is the reason why the copy does not advance, if one is known.
    Missed {
        limit_s: u64,
        trouble: Option<String>,
    },
}

impl Facts for LagFacts {
    fn decide(self, _options: CutoverOptions) -> Verdict {
        match self {
            Self::Reached => Verdict::Continue,
            Self::Missed { limit_s, trouble } => Verdict::Refuse(Refusal::Lagging { limit_s, trouble }),
        }
    }
}

/// The writes of clients at a moment when the source must be at rest.
pub(super) struct RestFacts {
    pub writes_since_drain: u64,
}

impl Facts for RestFacts {
    fn decide(self, _options: CutoverOptions) -> Verdict {
        if self.writes_since_drain > 0 { Verdict::Refuse(Refusal::StillWritten) } else { Verdict::Continue }
    }
}

/// The open buckets of time series that were read with SCAN. A comparison cannot always see their losses.
pub struct BucketFacts {
    /// Describes a bucket that lacks samples.
    pub loss: Option<String>,
}

impl Facts for BucketFacts {
    fn decide(self, options: CutoverOptions) -> Verdict {
        match self.loss {
            None => Verdict::Continue,
            Some(text) if options.is_forced => Verdict::Warn(format!("Warning: {text}")),
            Some(description) => Verdict::Refuse(Refusal::LostBucket { description }),
        }
    }
}

/// The time series in a repair. Redis does not dump their open buckets, so the copy computes them.
pub struct SeriesFacts {
    /// The worst of the computed buckets that the source does not confirm.
    pub doubt: Option<BucketDoubt>,
    /// A stream has brought the present buckets of the destination. After a scan, they are computed too.
    pub has_exact_buckets: bool,
}

pub struct BucketDoubt {
    /// The quoted name of the series.
    pub key: String,
    /// The bucket lacks samples. Otherwise it has all of them, but another aggregate.
    pub is_loss: bool,
    pub description: String,
}

impl Facts for SeriesFacts {
    fn decide(self, options: CutoverOptions) -> Verdict {
        let Some(doubt) = self.doubt.filter(|doubt| doubt.is_loss || self.has_exact_buckets) else {
            return Verdict::Continue;
        };
        let description =
            format!("The series {} differs, and must be copied again. {}", doubt.key, doubt.description);
        if options.is_forced {
            Verdict::Warn(format!("Warning: {description}"))
        } else {
            Verdict::Refuse(Refusal::RepairLosesSamples { description })
        }
    }
}

/// The keys that were copied again.
pub enum RepairFacts {
    /// They are equal now except for open buckets, or an earlier repair has left a difference already.
    NothingNew,
    /// The first key that stays different. `key` is quoted, and each sentence of `explanation` follows a
    /// space.
    StillDiffers { key: String, explanation: String },
}

impl Facts for RepairFacts {
    fn decide(self, options: CutoverOptions) -> Verdict {
        match self {
            Self::StillDiffers { key, explanation } if !options.is_forced => {
                Verdict::Refuse(Refusal::StillDiffers { key, explanation })
            }
            // The summary warns about all such keys together.
            _ => Verdict::Continue,
        }
    }
}

pub struct LibraryFacts {
    /// Describes a library of functions that the destination has refused. The copy has shown that already.
    pub refused: Option<String>,
}

impl Facts for LibraryFacts {
    fn decide(self, options: CutoverOptions) -> Verdict {
        match self.refused {
            Some(description) if !options.is_forced => {
                Verdict::Refuse(Refusal::MissingLibrary { description })
            }
            _ => Verdict::Continue,
        }
    }
}

/// The result of testing a source that was closed.
pub enum Closure {
    Complete,
    /// This primary refuses all writes except those of scripts.
    OpenForScripts {
        address: String,
    },
    /// This primary has accepted the directive that should close it, but takes writes.
    Open {
        address: String,
    },
    /// A failover or a move has given slots to a server that may be open.
    OtherPrimaries,
}

pub(super) struct ClosureFacts<'a> {
    pub closure: &'a Closure,
    pub writes_since_drain: u64,
}

impl Facts for ClosureFacts<'_> {
    fn decide(self, options: CutoverOptions) -> Verdict {
        match self.closure {
            Closure::OtherPrimaries => Verdict::Refuse(Refusal::PrimariesChanged),
            Closure::Open { address } => Verdict::Refuse(Refusal::NotClosed { address: address.clone() }),
            Closure::OpenForScripts { address } if self.writes_since_drain > 0 && !options.is_forced => {
                Verdict::Refuse(Refusal::ScriptsStillWrite { address: address.clone() })
            }
            // The warning about scripts follows the opening, when their writes begin to be lost.
            Closure::OpenForScripts { .. } | Closure::Complete => Verdict::Continue,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The kinds of the verdicts without options, with `--force`, and with `--writers-stopped`.
    fn verdicts<F: Facts>(facts: impl Fn() -> F) -> [&'static str; 3] {
        let usual = CutoverOptions::default();
        let all = [
            usual,
            CutoverOptions { is_forced: true, ..usual },
            CutoverOptions { has_stopped_writers: true, ..usual },
        ];
        all.map(|options| match facts().decide(options) {
            Verdict::Continue => "continue",
            Verdict::Warn(_) => "warn",
            Verdict::Refuse(_) => "refuse",
        })
    }

    #[test]
    fn other_keys_are_closed_only_by_force() {
        let scope = |leaves_keys| ScopeFacts {
            leaves_keys,
            hidden_expiry: None,
            is_destination_exact: true,
            blindness: Some(String::new()),
        };
        assert_eq!(verdicts(|| scope(true)), ["refuse", "continue", "warn"]);
        assert_eq!(verdicts(|| scope(false)), ["continue", "continue", "warn"]);
    }

    #[test]
    fn a_doubtful_bucket_may_replace_only_a_computed_one() {
        for (is_loss, has_exact_buckets, expected) in [
            (false, false, ["continue"; 3]),
            (false, true, ["refuse", "warn", "refuse"]),
            (true, false, ["refuse", "warn", "refuse"]),
        ] {
            let doubt = || Some(BucketDoubt { key: String::new(), is_loss, description: String::new() });
            assert_eq!(verdicts(|| SeriesFacts { doubt: doubt(), has_exact_buckets }), expected);
        }
    }

    #[test]
    fn force_accepts_the_writes_of_scripts_but_no_open_source() {
        for (closure, writes_since_drain, expected) in [
            (Closure::Complete, 1, ["continue"; 3]),
            (Closure::OpenForScripts { address: String::new() }, 0, ["continue"; 3]),
            (Closure::OpenForScripts { address: String::new() }, 1, ["refuse", "continue", "refuse"]),
            (Closure::Open { address: String::new() }, 0, ["refuse"; 3]),
            (Closure::OtherPrimaries, 0, ["refuse"; 3]),
        ] {
            assert_eq!(verdicts(|| ClosureFacts { closure: &closure, writes_since_drain }), expected);
        }
    }

    #[test]
    fn each_version_of_redis_needs_its_format() {
        for (redis_version, compatibility, expected) in [
            (None, None, "continue"),
            (Some((6, 2)), Some(10), "refuse"),
            (Some((7, 0)), Some(11), "refuse"),
            (Some((7, 0)), Some(10), "continue"),
            (Some((7, 2)), None, "continue"),
            (Some((7, 4)), Some(11), "warn"),
            (Some((8, 0)), Some(12), "continue"),
        ] {
            let facts = || FormatFacts { redis_version, destination: String::new(), compatibility };
            assert_eq!(verdicts(facts), [expected; 3], "{redis_version:?}");
        }
    }
}
