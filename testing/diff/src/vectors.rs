//! Compares replies about vector sets.

use shoal_protocol::value::Value;

/// The servers add floats in different orders.
const SCORE_SLACK: f64 = 1e-6;
/// The fields of VINFO that describe the graph or the process.
const OWN_FIELDS: [&str; 3] = ["max-level", "vset-uid", "hnsw-max-node-uid"];

/// Accepts scores that differ in their last digits, and any values of [`OWN_FIELDS`].
pub fn nearly_equal(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let (ours, theirs) = (leaves(ours), leaves(theirs));
    let is_own = |name: &Value| OWN_FIELDS.iter().any(|own| name.as_bytes() == Some(own.as_bytes()));
    let agree = |index: usize| {
        let scores = score(ours[index]).zip(score(theirs[index]));
        ours[index] == theirs[index]
            || scores.is_some_and(|(ours, theirs)| (ours - theirs).abs() <= SCORE_SLACK)
            || index > 0 && is_own(ours[index - 1])
    };
    ours.len() == theirs.len() && (0..ours.len()).all(agree)
}

fn score(value: &Value) -> Option<f64> {
    match value {
        Value::Double(text) => text.parse().ok(),
        _ => value.as_text()?.parse().ok(),
    }
}

fn leaves(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(items) => items.iter().flat_map(leaves).collect(),
        Value::Map(pairs) => pairs.iter().flat_map(|(name, value)| [name, value]).flat_map(leaves).collect(),
        _ => vec![value],
    }
}
