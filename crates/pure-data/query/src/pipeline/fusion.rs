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
    /// The steps after the fusion.
    pub steps: Vec<PipelineStep>,
}

#[derive(Clone, Copy, Debug)]
pub enum Method {
    ReciprocalRank { constant: f64 },
    Linear { text_weight: f64, vector_weight: f64 },
}

impl Fusion {
    /// The first ranking is that of the text.
    pub fn apply(&self, rankings: Vec<Table>, meter: &mut Meter) -> Result<Table, ErrorReply> {
        let mut fused = BTreeMap::<Vec<u8>, Row>::new();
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
                let row = fused.entry(row.key.clone()).or_insert(row);
                let sum = row.value(self.score_slot).to_number().unwrap_or(0.0) + share;
                row.set(slot, Value::Number(score), meter)?;
                row.set(self.score_slot, Value::Number(sum), meter)?;
            }
        }
        let mut rows: Vec<_> = fused.into_values().collect();
        sort(&mut rows, &[SortKey { slot: self.score_slot, is_descending: true }]);
        Table { total: rows.len() as u64, rows, end: None }.pass(&self.steps, meter)
    }

    fn similarity(&self, distance: f64) -> f64 {
        if self.is_euclidean { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 }
    }
}
