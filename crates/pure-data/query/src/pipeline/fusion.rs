//! Combines the two rankings of FT.HYBRID.

use super::{PipelineStep, Row, Slot, SortKey, Table, sort};
use crate::limits::Meter;
use crate::value::Value;
use shoal_protocol::ErrorReply;
use std::collections::BTreeMap;

#[derive(Debug)]
pub struct Fusion {
    pub method: Method,
    pub is_euclidean: bool,
    pub text_slot: Slot,
    /// The slot has the distance before the fusion, and the similarity after it.
    pub vector_slot: Slot,
    pub score_slot: Slot,
    pub explainer: Option<Explainer>,
    /// The steps after the fusion.
    pub steps: Vec<PipelineStep>,
}

/// The things that EXPLAINSCORE needs.
#[derive(Debug)]
pub struct Explainer {
    /// The slot has the explanation of the text score before the fusion, and the whole one after it.
    pub slot: Slot,
    pub vector_search: String,
}

/// The contribution of one ranking to a row.
#[derive(Clone, Copy)]
struct Share {
    rank: usize,
    score: f64,
    amount: f64,
}

#[derive(Clone, Copy, Debug)]
pub enum Method {
    ReciprocalRank { constant: f64 },
    Linear { text_weight: f64, vector_weight: f64 },
}

impl Fusion {
    /// The first ranking is that of the text.
    pub fn apply(&self, rankings: Vec<Table>, meter: &mut Meter) -> Result<Table, ErrorReply> {
        let mut fused = BTreeMap::<Vec<u8>, (Row, [Option<Share>; 2])>::new();
        for (ranking, slot) in rankings.into_iter().zip([self.text_slot, self.vector_slot]) {
            let is_text = slot == self.text_slot;
            for (position, row) in ranking.rows.into_iter().enumerate() {
                let number = row.value(slot).to_number().unwrap_or(f64::NAN);
                let score = if is_text { number } else { self.similarity(number) };
                let share = match self.method {
                    Method::ReciprocalRank { constant } => 1.0 / (constant + (position + 1) as f64),
                    Method::Linear { text_weight, .. } if is_text => text_weight * score,
                    Method::Linear { vector_weight, .. } => vector_weight * score,
                };
                let (row, shares) = fused.entry(row.key.clone()).or_insert((row, [None; 2]));
                shares[usize::from(!is_text)] = Some(Share { rank: position + 1, score, amount: share });
                let sum = row.value(self.score_slot).to_number().unwrap_or(0.0) + share;
                row.set(slot, Value::Number(score), meter)?;
                row.set(self.score_slot, Value::Number(sum), meter)?;
            }
        }
        if let Some(explainer) = &self.explainer {
            for (row, shares) in fused.values_mut() {
                row.set(explainer.slot, self.explain(explainer, row, *shares), meter)?;
            }
        }
        let mut rows: Vec<_> = fused.into_values().map(|(row, _)| row).collect();
        sort(&mut rows, &[SortKey { slot: self.score_slot, is_descending: true }]);
        Table { total: rows.len() as u64, rows, end: None }.pass(&self.steps, meter)
    }

    fn explain(&self, explainer: &Explainer, row: &Row, shares: [Option<Share>; 2]) -> Value {
        let node = |text: String, parts| Value::List(vec![Value::text(text), Value::List(parts)]);
        let line = |name: &str, share: Option<Share>| match share {
            Some(Share { rank, score, amount }) => {
                format!("{name} rank {rank} with score {score:.4} adds {amount:.4}")
            }
            None => format!("{name}: no match"),
        };
        let details =
            Some(row.value(explainer.slot).clone()).filter(|value| !matches!(value, Value::Missing));
        let text = node(line("text", shares[0]), Vec::from_iter(details));
        let vector = node(line("vector", shares[1]), vec![Value::text(&explainer.vector_search)]);
        let method = match self.method {
            Method::ReciprocalRank { constant } => format!("RRF with constant {constant}"),
            Method::Linear { text_weight, vector_weight } => {
                format!("LINEAR with alpha {text_weight} and beta {vector_weight}")
            }
        };
        let sum = row.value(self.score_slot).to_number().unwrap_or(0.0);
        node(format!("final score {sum:.4} by {method}"), vec![text, vector])
    }

    fn similarity(&self, distance: f64) -> f64 {
        if self.is_euclidean { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 }
    }
}
