//! The cases in which programs read the same path differently.
//!
//! | case | [`Meaning::Client`] | [`Meaning::Redis`] | [`Meaning::EarlierShoal`] |
//! |---|---|---|---|
//! | `!=` holds if | no pair of values is equal | no pair of values is equal | one pair differs |
//! | an index before the start of an array matches | nothing | the first element | nothing |
//!
//! A write that meets such a case is *ambiguous*. Replicas and files get its result instead of its path. So
//! an ambiguous write in a stream of Shoal is always that of an earlier release. A client's write is also
//! ambiguous if an older replica could not read its path.

use shoal_store::Access;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    Client,
    Redis,
    /// The meaning in Shoal 0.3.0.
    EarlierShoal,
}

impl Meaning {
    pub fn of_write(access: &Access) -> Self {
        if access.from_redis {
            Self::Redis
        } else if access.from_primary {
            Self::EarlierShoal
        } else {
            Self::Client
        }
    }
}
