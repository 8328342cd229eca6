//! The documents that are not indexed because of a bad field.

use crate::storage::{Names, Numbers, varint};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    pub key: Vec<u8>,
    pub field: usize,
    pub reason: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Failures {
    /// Each record has the field and the reason.
    pub keys: Names,
    /// The times at which a field expires. The document can then become valid.
    pub due: Numbers,
    /// A newer failure has a lower number.
    order: Numbers,
    /// The number of all failures so far, for each field.
    pub counts: Vec<u64>,
}

impl Failures {
    pub fn add(&mut self, key: &[u8], field: usize, reason: &str, due_ms: Option<u64>) {
        let id = self.keys.find(key).unwrap_or_else(|| self.keys.add(key));
        self.counts[field] += 1;
        self.keys.set_record(id, field as u128, reason.as_bytes());
        self.due.set(id, due_ms.as_slice());
        self.order.set(id, &[u64::MAX - self.counts.iter().sum::<u64>()]);
    }

    pub fn remove(&mut self, key: &[u8]) {
        if let Some(id) = self.keys.find(key) {
            self.keys.remove(id);
            self.due.set(id, &[]);
            self.order.set(id, &[]);
        }
    }

    pub fn newest(&self) -> impl Iterator<Item = Failure> {
        self.order.ids_in(0..u64::MAX).map(|id| {
            let mut record = self.keys.record(id);
            let field = varint::take(&mut record).unwrap_or(0) as usize;
            Failure {
                key: self.keys.name(id).to_vec(),
                field,
                reason: String::from_utf8_lossy(record).into(),
            }
        })
    }

    pub fn size_bytes(&self) -> usize {
        self.keys.size_bytes() + self.due.size_bytes() + self.order.size_bytes()
    }
}
