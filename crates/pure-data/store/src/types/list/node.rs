//! The nodes of a quicklist and their size limits.

use super::{NewElement, Part};
use crate::mover::Mover;
use crate::sharing::{self, Contents};
use crate::types::EncodingLimits;
use crate::types::chain::Content;
use shoal_compression::Block;
use shoal_formats::listpack::{HEADER_BYTES, Listpack};
use shoal_formats::lzf;
use shoal_formats::thin_bytes::ThinBytes;
use shoal_protocol::SharedBytes;
use shoal_protocol::size_class;
use std::borrow::Cow;
use std::sync::Arc;

/// The maximum size of a node, from `list-max-listpack-size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fill {
    /// The maximum number of bytes.
    bytes: usize,
    /// The maximum number of elements.
    count: usize,
}

impl Fill {
    /// The maximum number of bytes in a node whose number of elements is limited.
    const COUNTED_MAX_BYTES: usize = 8192;
    /// The assumed overhead of an element in a listpack.
    const ELEMENT_OVERHEAD_BYTES: usize = 8;
    /// The largest number of elements that a quicklist stores as its limit.
    const KEPT_MAX: i32 = i16::MAX as i32;

    /// Values from -1 to -5 limit a node to 4 to 64 KiB. Smaller values mean -5.
    /// Positive values limit the number of elements. 0 means 1.
    pub fn new(list_max_listpack_size: i32) -> Self {
        match list_max_listpack_size {
            0.. => Self { bytes: Self::COUNTED_MAX_BYTES, count: list_max_listpack_size.max(1) as usize },
            level => Self { bytes: 2048 << level.saturating_neg().min(5), count: usize::MAX },
        }
    }

    /// Whether a listpack of this size exceeds the limit.
    pub fn is_exceeded(self, bytes: usize, count: usize) -> bool {
        bytes > self.bytes || count > self.count
    }

    /// The limit at which a quicklist of one node becomes a listpack again. It is the whole limit for
    /// `divisor` 1 and half of it for 2. If the number of elements is limited, the bytes do not matter.
    pub fn to_return(self, divisor: usize) -> Self {
        if self.count == usize::MAX {
            Self { bytes: self.bytes / divisor, ..self }
        } else {
            Self { bytes: usize::MAX, count: self.count / divisor }
        }
    }

    /// Whether one more element of `bytes` bytes fits into the listpack.
    fn takes(self, listpack: &Listpack, count: u32, bytes: usize) -> bool {
        let grows_to = listpack.byte_len() + bytes + Self::ELEMENT_OVERHEAD_BYTES;
        !self.is_exceeded(grows_to, count as usize + 1)
    }
}

/// The limits for the nodes of one quicklist. They do not change after its creation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    /// The value of `list-max-listpack-size` when the quicklist was created.
    pub(super) list_max_listpack_size: i32,
    /// The maximum size of a node.
    pub(super) fill: Fill,
    /// The number of uncompressed nodes at each end. 0 disables compression.
    pub(super) compress_depth: u32,
}

impl Shape {
    pub(super) fn new(limits: &EncodingLimits) -> Self {
        let size = limits.list_max_listpack_size.clamp(-5, Fill::KEPT_MAX);
        Self {
            list_max_listpack_size: size,
            fill: Fill::new(size),
            compress_depth: limits.list_compress_depth,
        }
    }

    /// Whether an element of `bytes` bytes needs its own node.
    pub(super) fn is_large(&self, bytes: usize, limits: &EncodingLimits) -> bool {
        /// The maximum size of an element in a listpack.
        const PACKED_MAX_BYTES: usize = 1 << 29;
        match limits.quicklist_packed_threshold_bytes {
            0 => bytes > self.fill.bytes,
            threshold => bytes >= threshold || bytes > PACKED_MAX_BYTES,
        }
    }
}

/// A part of a quicklist. Its clones share the bytes.
#[derive(Clone, Debug)]
pub enum Node {
    /// Elements in a listpack, and their number.
    Packed {
        /// The number of elements. The listpack itself may need to count them.
        count: u32,
        /// See `crate::types::chain`.
        is_tried: bool,
        listpack: sharing::Part<Listpack>,
    },
    /// The result of `list-compress-depth`.
    Compressed {
        count: u32,
        /// The node is one long element, not a listpack.
        is_plain: bool,
        /// The number of bytes before compression (little endian), followed by the compressed bytes.
        bytes: sharing::Part<ThinBytes>,
    },
    /// The result of `value-compression`.
    Cold { count: u32, is_plain: bool, is_tried: bool, block: sharing::Part<Block> },
    /// One long element.
    Plain { is_tried: bool, bytes: sharing::Part<SharedBytes> },
}

const _: () = assert!(size_of::<Node>() == 16);

/// The size of the length before the compressed bytes.
const LENGTH_BYTES: usize = size_of::<u32>();

/// The block of a part with one pointer and its number of owners.
const PART_BYTES: usize = 2 * size_of::<usize>();

impl Contents for Listpack {
    fn clone_bytes(&self) -> usize {
        PART_BYTES + self.size_bytes()
    }
}

impl Contents for ThinBytes {
    fn clone_bytes(&self) -> usize {
        PART_BYTES + self.size_bytes()
    }
}

impl Contents for SharedBytes {
    fn clone_bytes(&self) -> usize {
        PART_BYTES + size_class(self.capacity()) + size_of::<Vec<u8>>() + 2 * size_of::<usize>()
    }
}

impl Node {
    pub(super) fn plain(bytes: SharedBytes) -> Self {
        Self::Plain { is_tried: false, bytes: sharing::Part::new(bytes) }
    }

    pub(super) fn packed(listpack: Listpack) -> Self {
        Self::Packed { count: listpack.len() as u32, is_tried: false, listpack: sharing::Part::new(listpack) }
    }

    pub(super) fn single(element: NewElement<'_>, is_large: bool) -> Self {
        if is_large {
            return Self::plain(element.to_shared());
        }
        let mut listpack = Listpack::new();
        listpack.push(element.bytes);
        Self::packed(listpack)
    }

    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Packed { count, .. } | Self::Compressed { count, .. } | Self::Cold { count, .. } => {
                *count as usize
            }
            Self::Plain { .. } => 1,
        }
    }

    /// Whether the node is empty. A quicklist has no empty nodes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of the listpack or the element, uncompressed.
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Packed { listpack, .. } => listpack.byte_len(),
            Self::Compressed { bytes, .. } => content_bytes(bytes),
            Self::Cold { block, .. } => block.plain_bytes(),
            Self::Plain { bytes, .. } => bytes.len(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Packed { listpack, .. } => listpack.clone_bytes(),
            Self::Compressed { bytes, .. } => bytes.clone_bytes(),
            Self::Cold { block, .. } => block.clone_bytes(),
            Self::Plain { bytes, .. } => bytes.clone_bytes(),
        }
    }

    /// Moves the blocks of the node, unless they are shared.
    pub(super) fn move_blocks(&mut self, mover: &mut Mover<'_>) {
        match self {
            Self::Packed { listpack, .. } => {
                mover.part(listpack);
                listpack.unshared().into_iter().for_each(|own| mover.flat(own, Listpack::as_bytes));
            }
            Self::Compressed { bytes, .. } => {
                mover.part(bytes);
                bytes.unshared().into_iter().for_each(|own| mover.flat(own, |own| own));
            }
            Self::Cold { block, .. } => {
                mover.part(block);
                block.unshared().into_iter().for_each(|own| mover.flat(own.frame_mut(), |frame| frame));
            }
            Self::Plain { bytes, .. } => {
                mover.part(bytes);
                bytes.unshared().into_iter().for_each(|own| mover.shared(own));
            }
        }
    }

    /// Whether the node is a listpack, compressed or not.
    pub fn is_packed(&self) -> bool {
        !matches!(
            self,
            Self::Plain { .. } | Self::Compressed { is_plain: true, .. } | Self::Cold { is_plain: true, .. }
        )
    }

    pub fn is_compressed(&self) -> bool {
        matches!(self, Self::Compressed { .. })
    }

    /// See [`crate::types::chain`].
    pub(super) fn is_tried(&self) -> bool {
        match self {
            Self::Packed { is_tried, .. } | Self::Plain { is_tried, .. } | Self::Cold { is_tried, .. } => {
                *is_tried
            }
            Self::Compressed { .. } => false,
        }
    }

    pub(super) fn content(&self) -> Content<'_> {
        match self {
            Self::Packed { listpack, .. } => Content::Plain(listpack.as_bytes()),
            Self::Plain { bytes, .. } => Content::Plain(bytes),
            Self::Cold { block, .. } => Content::Compressed(block),
            Self::Compressed { .. } => unreachable!("a list with a compress depth is not a chain"),
        }
    }

    /// See [`crate::types::chain::Chain::close`].
    pub(super) fn close(&mut self, block: Option<Block>) {
        if let Some(block) = block {
            let is_tried = !block.is_provisional();
            let block = sharing::Part::new(block);
            *self = Self::Cold { count: self.len() as u32, is_plain: !self.is_packed(), is_tried, block };
            return;
        }
        self.decompress();
        self.keep();
    }

    pub(super) fn keep(&mut self) {
        if let Self::Packed { is_tried, .. } | Self::Plain { is_tried, .. } | Self::Cold { is_tried, .. } =
            self
        {
            *is_tried = true;
        }
    }

    pub(super) fn owners(&self) -> usize {
        match self {
            Self::Packed { listpack, .. } => listpack.owners(),
            Self::Compressed { bytes, .. } => bytes.owners(),
            Self::Cold { block, .. } => block.owners(),
            Self::Plain { bytes, .. } => bytes.owners(),
        }
    }

    /// Whether one more element of `bytes` bytes fits into the node. Decompress the node first.
    pub(super) fn takes(&self, shape: &Shape, bytes: usize) -> bool {
        matches!(self, Self::Packed { count, listpack, .. } if shape.fill.takes(listpack, *count, bytes))
    }

    /// Whether both nodes are listpacks (compressed or not) that fit into one node.
    pub(super) fn can_absorb(&self, next: &Self, shape: &Shape) -> bool {
        let bytes = || self.content_bytes() + next.content_bytes() - HEADER_BYTES - 1;
        let both_packed = self.is_packed() && next.is_packed();
        both_packed && !shape.fill.is_exceeded(bytes(), self.len() + next.len())
    }

    /// Appends the elements of `next`. Both nodes must be listpacks, see [`Node::can_absorb`].
    pub(super) fn absorb(&mut self, mut next: Self) {
        self.decompress();
        next.decompress();
        if let (Self::Packed { count, listpack, .. }, Self::Packed { count: more, listpack: other, .. }) =
            (self, next)
        {
            listpack.edit().append(&other);
            *count += more;
        }
    }

    /// The node as files keep it.
    pub fn part(&self) -> Part<'_> {
        let content = match self {
            Self::Packed { listpack, .. } => return Part::Packed(Cow::Borrowed(listpack)),
            Self::Plain { bytes, .. } => return Part::Plain(Cow::Borrowed(bytes)),
            Self::Compressed { bytes, .. } => decompressed(bytes),
            Self::Cold { block, .. } => block.decompress(),
        };
        if self.is_packed() {
            Part::Packed(Cow::Owned(listpack_of(&content)))
        } else {
            Part::Plain(Cow::Owned(content))
        }
    }

    /// Makes the node plain and untried.
    pub(super) fn decompress(&mut self) {
        if let Self::Packed { is_tried, .. } | Self::Plain { is_tried, .. } = self {
            *is_tried = false;
            return;
        }
        *self = match self.part() {
            Part::Packed(listpack) => Self::packed(listpack.into_owned()),
            Part::Plain(content) => {
                let mut content = content.into_owned();
                content.shrink_to_fit();
                Self::plain(Arc::new(content))
            }
        };
    }

    /// Compresses the node if this saves enough memory.
    pub(super) fn compress(&mut self, compressor: &mut lzf::Compressor) {
        /// Shorter nodes are not compressed.
        const CONTENT_MIN_BYTES: usize = 48;
        /// Longer nodes are not compressed, because their decompression would take too long.
        const CONTENT_MAX_BYTES: usize = 1 << 30;
        /// The minimum number of bytes that compression must save.
        const SAVED_MIN_BYTES: usize = 8;
        let (content, count, is_plain) = match self {
            Self::Compressed { .. } | Self::Cold { .. } => return,
            Self::Packed { count, listpack, .. } => (listpack.as_bytes(), *count, false),
            Self::Plain { bytes, .. } => (bytes.as_slice(), 1, true),
        };
        if !(CONTENT_MIN_BYTES..=CONTENT_MAX_BYTES).contains(&content.len()) {
            return;
        }
        let mut output = Vec::with_capacity(content.len());
        output.extend_from_slice(&(content.len() as u32).to_le_bytes());
        if compressor.compress(content, content.len() - SAVED_MIN_BYTES - 1, &mut output) {
            *self = Self::Compressed { count, is_plain, bytes: sharing::Part::new(ThinBytes::new(&output)) };
        }
    }
}

fn content_bytes(bytes: &ThinBytes) -> usize {
    let length = bytes.first_chunk::<LENGTH_BYTES>().expect("compressed nodes begin with a length");
    u32::from_le_bytes(*length) as usize
}

fn decompressed(bytes: &ThinBytes) -> Vec<u8> {
    let length = content_bytes(bytes);
    let mut content = Vec::new();
    lzf::decompress(&bytes[LENGTH_BYTES..], length, &mut content).expect("compressed by this process");
    content
}

fn listpack_of(content: &[u8]) -> Listpack {
    Listpack::from_bytes(content).expect("it was a listpack before compression")
}
