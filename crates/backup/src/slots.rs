//! The slots of a primary at one point of its stream.

use serde::{Deserialize, Serialize};
use shoal_spanning::Slots;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Holding {
    #[serde(with = "text")]
    pub own: Slots,
    /// The slots whose keys arrive one by one. Such a key counts unless the owner has it too.
    #[serde(with = "text")]
    pub importing: Slots,
    /// The slots whose keys leave one by one.
    #[serde(with = "text")]
    pub migrating: Slots,
}

impl Holding {
    /// That of a server outside a cluster.
    pub fn everything() -> Self {
        Self { own: Slots::all(), ..Self::default() }
    }

    /// Reads the slots of a mark.
    pub fn parse([own, importing, migrating]: [&str; 3]) -> Option<Self> {
        let parse = |text: &str| Slots::parse(text.as_bytes());
        Some(Self { own: parse(own)?, importing: parse(importing)?, migrating: parse(migrating)? })
    }
}

pub(crate) fn minus(slots: &Slots, other: &Slots) -> Slots {
    if !slots.intersects(other) {
        slots.clone()
    } else if slots == other || *other == Slots::all() {
        Slots::default()
    } else {
        slots.iter().filter(|&slot| !other.contains(slot)).collect()
    }
}

/// Stores slots as a text such as `5,7-9`.
pub(crate) mod text {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use shoal_spanning::Slots;

    pub fn serialize<S: Serializer>(slots: &Slots, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(slots)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Slots, D::Error> {
        Slots::parse(String::deserialize(deserializer)?.as_bytes())
            .ok_or_else(|| D::Error::custom("invalid slots"))
    }
}
