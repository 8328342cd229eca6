//! A compressed node of a list or a stream.

use crate::codec::Frame;
use crate::dictionary::{Dictionary, decode};
use crate::encoder::Encoder;
use std::fmt;
use std::sync::Arc;

pub struct Block {
    /// `None` for a provisional block.
    dictionary: Option<Arc<Dictionary>>,
    frame: Box<[u8]>,
    plain_bytes: usize,
}

impl Block {
    pub fn new(frame: Frame<'_>, plain_bytes: usize) -> Self {
        frame.dictionary.add_value(plain_bytes, frame.bytes.len());
        Self { dictionary: Some(Arc::clone(frame.dictionary)), frame: frame.bytes.into(), plain_bytes }
    }

    /// Compresses without a codec, for code that builds or changes many nodes in one step. No ledger counts
    /// such a block, so a codec should replace it soon. Returns `None` if the bytes do not shrink.
    pub fn provisional(plain: &[u8]) -> Option<Self> {
        let mut frame = Vec::new();
        Encoder::new(&[]).compress(plain, &mut frame)?;
        let block = || Self { dictionary: None, frame: frame.as_slice().into(), plain_bytes: plain.len() };
        (frame.len() < plain.len()).then(block)
    }

    pub fn decompress(&self) -> Vec<u8> {
        match &self.dictionary {
            Some(dictionary) => dictionary.decompress(&self.frame, self.plain_bytes),
            None => decode(None, &self.frame, self.plain_bytes),
        }
    }

    pub fn plain_bytes(&self) -> usize {
        self.plain_bytes
    }

    pub fn frame_bytes(&self) -> usize {
        self.frame.len()
    }

    pub fn is_provisional(&self) -> bool {
        self.dictionary.is_none()
    }

    /// Whether it should be compressed again, even if that saves nothing.
    pub fn is_outdated(&self) -> bool {
        self.dictionary.as_ref().is_none_or(|dictionary| dictionary.is_retired())
    }

    /// The frame, which is the only heap memory of a block. Defragmentation replaces it with an equal copy.
    pub fn frame_mut(&mut self) -> &mut Box<[u8]> {
        &mut self.frame
    }
}

impl Clone for Block {
    fn clone(&self) -> Self {
        if let Some(dictionary) = &self.dictionary {
            dictionary.add_value(self.plain_bytes, self.frame.len());
        }
        Self { dictionary: self.dictionary.clone(), frame: self.frame.clone(), plain_bytes: self.plain_bytes }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if let Some(dictionary) = &self.dictionary {
            dictionary.remove_value(self.plain_bytes, self.frame.len());
        }
    }
}

impl fmt::Debug for Block {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Block({} of {} bytes)", self.frame.len(), self.plain_bytes)
    }
}
