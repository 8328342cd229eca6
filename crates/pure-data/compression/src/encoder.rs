//! Makes the frames of one dictionary.

use crate::dictionary::{Dictionary, MAGIC};
use std::fmt;
use std::sync::Arc;
use zstd::zstd_safe::{CCtx, CDict, CParameter, compress_bound};

const LEVEL: i32 = 3;

/// The working memory of zstd.
pub(crate) struct Context(CCtx<'static>);

pub(crate) struct Encoder {
    pub dictionary: Arc<Dictionary>,
    tables: CDict<'static>,
}

impl Context {
    pub fn new() -> Self {
        let mut context = CCtx::create();
        // The owner of a frame knows both. If zstd refused a parameter, frames would only be a little longer.
        _ = context.set_parameter(CParameter::ContentSizeFlag(false));
        _ = context.set_parameter(CParameter::DictIdFlag(false));
        Self(context)
    }

    pub fn size_bytes(&self) -> usize {
        self.0.sizeof()
    }
}

impl Encoder {
    pub fn new(content: &[u8], usual_share: f32) -> Self {
        let dictionary = Arc::new(Dictionary::new(content, usual_share));
        Self { dictionary, tables: CDict::create(content, LEVEL) }
    }

    /// An encoder that needs no training. All its frames are poor.
    pub fn untrained() -> Self {
        Self::new(&[], 0.0)
    }

    /// Replaces the bytes of `frame`. Returns `None` if zstd has failed, which needs a lack of memory.
    pub fn compress(&self, context: &mut Context, plain: &[u8], frame: &mut Vec<u8>) -> Option<()> {
        frame.clear();
        frame.reserve(compress_bound(plain.len()));
        context.0.ref_cdict(&self.tables).ok()?;
        context.0.compress2(frame, plain).ok()?;
        frame.drain(..MAGIC.len());
        Some(())
    }

    pub fn is_used(&self) -> bool {
        self.dictionary.plain_bytes() > 0
    }

    pub fn size_bytes(&self) -> usize {
        self.tables.sizeof()
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Context")
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dictionary.fmt(formatter)
    }
}
