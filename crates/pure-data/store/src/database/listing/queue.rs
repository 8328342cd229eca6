//! The keys that a listing has found and not written yet.

/// Keys in one block, each after its length.
#[derive(Debug, Default)]
pub(super) struct Queue {
    bytes: Vec<u8>,
    /// The bytes before this offset are taken.
    start: usize,
}

const LENGTH_BYTES: usize = size_of::<usize>();

impl Queue {
    /// The size of the waiting keys. It is close to their size in a reply.
    pub fn waiting_bytes(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub fn held_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    #[inline]
    pub fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(&key.len().to_ne_bytes());
        self.bytes.extend_from_slice(key);
    }

    #[inline]
    pub fn pop(&mut self) -> Option<&[u8]> {
        let (length, rest) = self.bytes[self.start..].split_first_chunk::<LENGTH_BYTES>()?;
        let key = &rest[..usize::from_ne_bytes(*length)];
        self.start += LENGTH_BYTES + key.len();
        Some(key)
    }

    /// Moves the waiting keys to the front, so that the space of the taken ones is used again.
    pub fn compact(&mut self) {
        self.bytes.drain(..self.start);
        self.start = 0;
    }
}
