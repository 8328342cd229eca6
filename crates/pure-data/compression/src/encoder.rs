//! The step of zstd, with one trained dictionary or with none.

use crate::header;
use zstd::zstd_safe::{CCtx, CDict, CParameter, compress_bound};

pub(crate) const LEVEL: i32 = 3;

pub(crate) struct Encoder {
    /// It points to `tables`, so it must be dropped first.
    context: CCtx<'static>,
    tables: Option<CDict<'static>>,
}

impl Encoder {
    /// `content` is the result of a training, or empty.
    pub fn new(content: &[u8]) -> Self {
        let mut context = CCtx::create();
        // The owner of a frame knows both. If zstd refused a parameter, frames would only be a little longer.
        _ = context.set_parameter(CParameter::ContentSizeFlag(false));
        _ = context.set_parameter(CParameter::DictIdFlag(false));
        _ = context.set_parameter(CParameter::CompressionLevel(LEVEL));
        Self { context, tables: (!content.is_empty()).then(|| CDict::create(content, LEVEL)) }
    }

    /// Replaces the bytes of `frame`. Returns `None` if zstd has failed, which needs a lack of memory.
    pub fn compress(&mut self, input: &[u8], frame: &mut Vec<u8>) -> Option<()> {
        frame.clear();
        frame.reserve(compress_bound(input.len()));
        if let Some(tables) = &self.tables {
            self.context.ref_cdict(tables).ok()?;
        }
        self.context.compress2(frame, input).ok()?;
        header::shorten(frame);
        Some(())
    }

    /// The memory that zstd has allocated itself.
    pub fn size_bytes(&self) -> usize {
        self.context.sizeof() + self.tables.as_ref().map_or(0, CDict::sizeof)
    }
}
