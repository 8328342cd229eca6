//! The labels of a series, in one block. Each name and each value follows its length.

use crate::chunk::part_bytes;
use shoal_protocol::block_bytes;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};

#[derive(Clone, Debug, Default)]
pub(crate) struct Labels(Option<Part<Packed>>);

#[derive(Clone, Debug, Default)]
struct Packed(Box<[u8]>);

impl Labels {
    /// Keeps the order, and also labels with equal names. Returns `None` for a text of 4 GiB or more.
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Option<Self> {
        let mut bytes = Vec::new();
        for text in pairs.into_iter().flat_map(<[_; 2]>::from) {
            bytes.extend(u32::try_from(text.len()).ok()?.to_le_bytes());
            bytes.extend(text);
        }
        Some(Self((!bytes.is_empty()).then(|| Part::new(Packed(bytes.into())))))
    }

    /// The names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        let mut rest: &[u8] = self.0.as_ref().map_or(&[], |packed| &packed.0);
        let mut take = move || {
            let length = u32::from_le_bytes(*rest.split_off(..size_of::<u32>())?.first_chunk()?);
            rest.split_off(..length as usize)
        };
        std::iter::from_fn(move || take().zip(take()))
    }

    pub fn size_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |packed| packed.clone_bytes())
    }

    pub fn move_blocks(&mut self, mover: &mut Mover<'_>) {
        if let Some(packed) = self.0.as_mut().and_then(|packed| mover.enter(packed)) {
            mover.flat(&mut packed.0, |bytes| bytes);
        }
    }
}

impl Contents for Packed {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + block_bytes(self.0.len())
    }
}
