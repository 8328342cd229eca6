//! The steps that `--cluster plan` shows, with their effects, costs and risks.

use crate::cluster::node::{Node, ranges};
use crate::options::ClusterOptions;
use serde_json::{Value as Json, json};

/// More bytes than this in one step take long.
pub(in crate::cluster) const LARGE_BYTES: u64 = 1 << 30;

/// The name of a step that moves slots between primaries.
pub(in crate::cluster) const MOVE_SLOTS: &str = "move-slots";
/// The names of the steps of `plan restore` and `plan import`.
pub(in crate::cluster) const RESTORE_KEYS: &str = "restore-keys";
pub(in crate::cluster) const IMPORT_KEYS: &str = "import-keys";

/// How dangerous a step is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) enum Risk {
    /// The step has no effect except that clients may be redirected.
    #[default]
    Low,
    /// The step takes long, or a node has less redundancy during the step.
    Medium,
    /// The step needs a guess about data, or data may be lost.
    High,
}

impl Risk {
    pub(in crate::cluster) fn name(self) -> &'static str {
        match self {
            Self::Low => "low",
            Self::Medium => "medium",
            Self::High => "high",
        }
    }
}

/// The amount of data that a step moves.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::cluster) struct Cost {
    pub slots: usize,
    pub keys: u64,
    pub bytes: u64,
}

impl Cost {
    pub(in crate::cluster) fn add(&mut self, other: Self) {
        self.slots += other.slots;
        self.keys += other.keys;
        self.bytes += other.bytes;
    }

    pub(in crate::cluster) fn to_json(self) -> Json {
        json!({"slots": self.slots, "keys": self.keys, "bytes": self.bytes})
    }
}

#[derive(Debug, Default)]
pub(in crate::cluster) struct PlannedStep {
    pub action: &'static str,
    pub text: String,
    pub from: Option<String>,
    pub to: Option<String>,
    pub slots: Vec<u16>,
    pub cost: Cost,
    /// The number of keys that the target already has, for steps that add keys.
    pub present: Option<u64>,
    pub risk: Risk,
    pub why: &'static str,
    /// The known facts about the slot, for `fix`.
    pub evidence: Json,
}

impl PlannedStep {
    /// Creates a step without slots and costs.
    pub(in crate::cluster) fn new(action: &'static str, text: String, risk: Risk, why: &'static str) -> Self {
        Self { action, text, risk, why, ..Self::default() }
    }

    pub(in crate::cluster) fn from(self, node: &Node) -> Self {
        Self { from: Some(node.id.clone()), ..self }
    }

    pub(in crate::cluster) fn to(self, node: &Node) -> Self {
        Self { to: Some(node.id.clone()), ..self }
    }

    pub(in crate::cluster) fn with(self, slots: Vec<u16>, cost: Cost) -> Self {
        Self { slots, cost, ..self }
    }

    pub(in crate::cluster) fn to_json(&self) -> Json {
        json!({
            "action": self.action,
            "text": self.text,
            "from": self.from,
            "to": self.to,
            "slots": ranges(&self.slots),
            "cost": self.cost.to_json(),
            "present": self.present,
            "risk": self.risk.name(),
            "why": self.why,
            "evidence": self.evidence,
        })
    }
}

/// The step that adds keys from outside to one primary.
pub(in crate::cluster) fn arrival(
    action: &'static str,
    text: String,
    to: &Node,
    (keys, bytes, present): (u64, u64, u64),
    options: &ClusterOptions,
) -> PlannedStep {
    let (risk, why) = if present > 0 && options.replace {
        (Risk::High, "keys that are there already lose the values they have now")
    } else if present > 0 && !(options.if_needed && action == RESTORE_KEYS) {
        let why = match action == RESTORE_KEYS {
            true => {
                "an existing key ends it: --cluster-replace overwrites such keys, --cluster-if-needed keeps them"
            }
            false => "an existing key ends it: --cluster-replace overwrites such keys",
        };
        (Risk::Medium, why)
    } else if action == IMPORT_KEYS && !options.copy {
        (Risk::Medium, "keys leave the server they come from as they go: --cluster-copy lets them stay there")
    } else if bytes > LARGE_BYTES {
        (Risk::Medium, "it takes long, and the target needs the memory")
    } else {
        (Risk::Low, "keys are added, and nothing else changes")
    };
    let cost = Cost { slots: 0, keys, bytes };
    PlannedStep { cost, present: Some(present), ..PlannedStep::new(action, text, risk, why).to(to) }
}

/// Formats a size for people, such as `1.5 KiB`.
pub fn shown_bytes(bytes: u64) -> String {
    const UNITS: &[&str] = &["bytes", "KiB", "MiB", "GiB", "TiB"];
    let mut amount = bytes as f64;
    let mut unit = 0;
    while amount >= 1024.0 && unit + 1 < UNITS.len() {
        amount /= 1024.0;
        unit += 1;
    }
    let name = UNITS.get(unit).copied().unwrap_or_default();
    if unit == 0 { format!("{bytes} {name}") } else { format!("{amount:.1} {name}") }
}

#[cfg(test)]
mod tests {
    use super::shown_bytes;

    #[test]
    fn bytes_for_people() {
        for (bytes, shown) in [(0, "0 bytes"), (1023, "1023 bytes"), (1536, "1.5 KiB"), (5 << 30, "5.0 GiB")]
        {
            assert_eq!(shown_bytes(bytes), shown);
        }
    }
}
