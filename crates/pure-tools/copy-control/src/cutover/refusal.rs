//! The reasons for which a cutover is refused, and their messages.

use std::fmt;

/// Defines the enum together with the list of its variants, so that no variant can be missing there.
macro_rules! refusals {
    ($($name:ident $({ $($field:ident: $type:ty),* })?,)*) => {
        /// The reason for which a cutover is refused. [`Facts::decide`](super::Facts::decide) has the rules.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Refusal {
            $($name $({ $($field: $type),* })?,)*
        }

        impl Refusal {
            /// The situation that each refusal records. A test requires the simulator to reach all of them.
            pub const SITUATIONS: &[&str] = &[$(concat!("a cutover is refused: ", stringify!($name))),*];

            pub(super) fn situation(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => concat!("a cutover is refused: ", stringify!($name)),)*
                }
            }
        }
    };
}

refusals! {
    PoolChanged,
    ClosesOtherKeys,
    HiddenExpiry { description: String },
    SourceClosed,
    RollbackOfPart,
    RollbackToUnsupportedSource,
    RollbackToOldRedis,
    RollbackOfNewValues { remedy: String },
    Lagging { limit_s: u64, trouble: Option<String> },
    StillWritten,
    LostBucket { description: String },
    RepairLosesSamples { description: String },
    StillDiffers { key: String, explanation: String },
    MissingLibrary { description: String },
    PrimariesChanged,
    NotClosed { address: String },
    ScriptsStillWrite { address: String },
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PoolChanged => write!(out, "The file of the pool has changed."),
            Self::ClosesOtherKeys => write!(
                out,
                "Only some keys are copied, but a cutover closes the whole source. Add --force for that. Or stop \
                 the writers of these keys, and add --writers-stopped."
            ),
            Self::HiddenExpiry { description } => write!(out, "{description}"),
            Self::SourceClosed => write!(out, "The source is closed already, by another copy."),
            Self::RollbackOfPart => {
                write!(out, "--reverse needs a copy of all keys, from a source that is not a pool.")
            }
            Self::RollbackToUnsupportedSource => {
                write!(out, "--reverse needs a source that runs Shoal, or one primary of Redis.")
            }
            Self::RollbackToOldRedis => write!(out, "--reverse needs Redis 7.0 or later."),
            Self::RollbackOfNewValues { remedy } => {
                write!(out, "--reverse needs {remedy}, because Redis 7.0 cannot read newer values.")
            }
            Self::Lagging { limit_s, trouble } => {
                write!(out, "The copy has not caught up within {limit_s} seconds.")?;
                trouble.iter().try_for_each(|text| write!(out, " {text}"))
            }
            Self::StillWritten => write!(out, "Clients still write to the source."),
            Self::LostBucket { description } | Self::RepairLosesSamples { description } => {
                write!(out, "{description}\n--force cuts over without these samples.")
            }
            Self::StillDiffers { key, explanation } => write!(
                out,
                "The key {key} still differs after it was copied again.{explanation}\n--force cuts over despite that."
            ),
            Self::MissingLibrary { description } => {
                write!(out, "{description}\n--force cuts over without it.")
            }
            Self::PrimariesChanged => {
                write!(out, "The primaries or the slots of the source have changed meanwhile.")
            }
            Self::NotClosed { address } => write!(
                out,
                "{address}: it still takes writes despite min-replicas-to-write. Stop the writers yourself, and \
                 add --writers-stopped."
            ),
            Self::ScriptsStillWrite { address } => write!(
                out,
                "Scripts still write to {address} while it is closed, and their later writes would be lost. Stop \
                 the clients that use EVAL, or add --force."
            ),
        }
    }
}
