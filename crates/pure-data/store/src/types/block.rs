//! The heap blocks in the tables of sets and hashes. A block holds one or two strings behind a thin pointer.
//!
//! ```text
//! Member: ┌ length ┬ bytes … ┐
//! Field:  ┌ length of the field ┬ length of the value ┬ field … ┬ value … ┐
//! ```
//!
//! The first length is a [`Lead`]. The length of a value takes one byte if it is below 255, and otherwise the
//! byte 255 and eight more bytes. The `unsafe` code relies on three rules. The layout of a block follows from
//! its lengths. A shared block does not change. The last owner of a block frees it.

#![allow(unsafe_code, reason = "members and fields of tables behind one thin pointer")]

use super::lead::{Lead, Prefix};
use crate::mover::Mover;
use crate::sharing::record_left;
use crate::table::{Item, ItemRef};
use shoal_protocol::size_class;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::fmt;
use std::ptr::NonNull;

const ALIGNMENT: usize = 8;
/// The first byte of a length that needs eight more bytes.
const LONG: u8 = u8::MAX;
const LONG_PREFIX_BYTES: usize = 1 + size_of::<u64>();

const fn prefix_bytes(length: usize) -> usize {
    if length < LONG as usize { 1 } else { LONG_PREFIX_BYTES }
}

const fn layout_for(length: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the data of a request is far smaller than `isize::MAX`.
    unsafe { Layout::from_size_align_unchecked(size_class(length), ALIGNMENT) }
}

/// # Safety
/// `to` must have space for the bytes, which must not overlap this space.
#[inline]
unsafe fn write_bytes(to: *mut u8, bytes: &[u8]) {
    // SAFETY: the caller guarantees the space, and it need not be initialised.
    let room = unsafe { std::slice::from_raw_parts_mut(to.cast(), bytes.len()) };
    shoal_protocol::copying::fill(room, bytes);
}

fn allocate(length: usize) -> NonNull<u8> {
    let layout = layout_for(length);
    // SAFETY: the layout is not empty, because it includes at least one length.
    NonNull::new(unsafe { alloc(layout) }).unwrap_or_else(|| handle_alloc_error(layout))
}

/// Ends one ownership of a block.
///
/// # Safety
/// The caller owns the block, which has this length, and does not use it again.
#[inline]
unsafe fn release(block: NonNull<u8>, length: usize) {
    let layout = layout_for(length);
    // SAFETY: every block begins with its lead, and was allocated with this layout.
    unsafe {
        if Lead::at(block).remove_owner() {
            dealloc(block.as_ptr(), layout);
        } else {
            record_left(layout.size());
        }
    }
}

/// The length of a value.
impl Prefix {
    fn of(length: usize) -> Self {
        Self { length, own: prefix_bytes(length) }
    }

    /// # Safety
    /// `at` points to a prefix.
    #[inline]
    unsafe fn read(at: NonNull<u8>) -> Self {
        // SAFETY: a prefix has at least one byte. Eight more bytes follow if the first one is `LONG`.
        unsafe {
            match at.read() {
                LONG => {
                    let length = at.add(1).cast::<u64>().read_unaligned();
                    Self { length: length as usize, own: LONG_PREFIX_BYTES }
                }
                length => Self { length: usize::from(length), own: 1 },
            }
        }
    }

    /// # Safety
    /// The block has room for the prefix at `at`.
    unsafe fn write(self, at: NonNull<u8>) {
        // SAFETY: the caller guarantees that the prefix fits.
        unsafe {
            if self.own == 1 {
                at.write(self.length as u8);
            } else {
                at.write(LONG);
                at.add(1).cast::<u64>().write_unaligned(self.length as u64);
            }
        }
    }
}

pub struct ElementBlock {
    block: NonNull<u8>,
}

// SAFETY: the block is not bound to a thread.
unsafe impl Send for ElementBlock {}

impl ElementBlock {
    /// A copy of these bytes.
    pub fn new(bytes: &[u8]) -> Self {
        let prefix = Lead::prefix_for(bytes.len());
        let block = allocate(prefix.own + bytes.len());
        // SAFETY: the new block has space for the prefix and the bytes.
        unsafe {
            Lead::write(block, prefix);
            write_bytes(block.as_ptr().add(prefix.own), bytes);
        }
        Self { block }
    }

    #[inline]
    fn lead(&self) -> Lead {
        // SAFETY: every block begins with its lead.
        unsafe { Lead::at(self.block) }
    }

    #[inline]
    fn prefix(&self) -> Prefix {
        self.lead().prefix()
    }

    /// Bytes taken from the allocator.
    pub fn size_bytes(&self) -> usize {
        let prefix = self.prefix();
        layout_for(prefix.own + prefix.length).size()
    }

    /// The bytes of a member in a table, for as long as the table is borrowed.
    #[inline]
    pub fn bytes_in<'a>(item: &ItemRef<'a, Self>) -> &'a [u8] {
        let prefix = item.prefix();
        // SAFETY: the bytes follow the prefix. The table owns the block and is borrowed for `'a`.
        // So the block is not changed or freed during this time.
        unsafe { std::slice::from_raw_parts(item.block.as_ptr().add(prefix.own), prefix.length) }
    }

    pub fn move_block(&mut self, mover: &mut Mover<'_>) {
        if !self.lead().is_shared() && mover.wants(self.block.as_ptr(), self.size_bytes()) {
            *self = Self::new(self.key());
        }
    }
}

impl Clone for ElementBlock {
    #[inline]
    fn clone(&self) -> Self {
        if self.lead().add_owner() {
            return Self { block: self.block };
        }
        record_left(self.size_bytes());
        Self::new(self.key())
    }
}

// SAFETY: the pointer is the heap address of the block. The block does not move while the pointer owns it.
unsafe impl Item for ElementBlock {
    #[inline]
    fn key(&self) -> &[u8] {
        let prefix = self.prefix();
        // SAFETY: the bytes follow the prefix. They live as long as the borrow of the member.
        unsafe { std::slice::from_raw_parts(self.block.as_ptr().add(prefix.own), prefix.length) }
    }

    #[inline]
    fn into_pointer(self) -> NonNull<u8> {
        std::mem::ManuallyDrop::new(self).block
    }

    #[inline]
    unsafe fn from_pointer(pointer: NonNull<u8>) -> Self {
        Self { block: pointer }
    }
}

impl Drop for ElementBlock {
    fn drop(&mut self) {
        let prefix = self.prefix();
        // SAFETY: the member owns its block.
        unsafe { release(self.block, prefix.own + prefix.length) };
    }
}

impl fmt::Debug for ElementBlock {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        String::from_utf8_lossy(self.key()).fmt(formatter)
    }
}

/// A field of a hash with its value.
pub struct Field {
    block: NonNull<u8>,
}

// SAFETY: the block is not bound to a thread.
unsafe impl Send for Field {}

/// The lengths of the parts of a field's block.
#[derive(Clone, Copy)]
struct Parts {
    name: Prefix,
    value: Prefix,
}

impl Parts {
    fn name_at(self) -> usize {
        self.name.own + self.value.own
    }

    fn value_at(self) -> usize {
        self.name_at() + self.name.length
    }

    fn length(self) -> usize {
        self.value_at() + self.value.length
    }
}

impl Field {
    /// A copy of a field's name and its value.
    pub fn new(name: &[u8], value: &[u8]) -> Self {
        let parts = Parts { name: Lead::prefix_for(name.len()), value: Prefix::of(value.len()) };
        let block = allocate(parts.length());
        // SAFETY: the new block has space for the prefixes, the name and the value.
        unsafe {
            Lead::write(block, parts.name);
            parts.value.write(block.add(parts.name.own));
            let to = block.as_ptr();
            std::ptr::copy_nonoverlapping(name.as_ptr(), to.add(parts.name_at()), name.len());
            write_bytes(to.add(parts.value_at()), value);
        }
        Self { block }
    }

    #[inline]
    fn lead(&self) -> Lead {
        // SAFETY: every block begins with its lead.
        unsafe { Lead::at(self.block) }
    }

    #[inline]
    fn parts(&self) -> Parts {
        let name = self.lead().prefix();
        // SAFETY: the length of the value follows the lead.
        Parts { name, value: unsafe { Prefix::read(self.block.add(name.own)) } }
    }

    #[inline]
    pub fn value(&self) -> &[u8] {
        let parts = self.parts();
        // SAFETY: the value follows the name. It lives as long as the borrow of the field.
        unsafe { std::slice::from_raw_parts(self.block.as_ptr().add(parts.value_at()), parts.value.length) }
    }

    /// Name and value of a field in a table, for as long as the table is borrowed.
    #[inline]
    pub fn pair_in<'a>(item: &ItemRef<'a, Self>) -> (&'a [u8], &'a [u8]) {
        let parts = item.parts();
        let block = item.block.as_ptr();
        // SAFETY: the name and the value follow the prefixes. The table owns the block and is borrowed for
        // `'a`. So the block is not changed or freed during this time.
        unsafe {
            (
                std::slice::from_raw_parts(block.add(parts.name_at()), parts.name.length),
                std::slice::from_raw_parts(block.add(parts.value_at()), parts.value.length),
            )
        }
    }

    /// Replaces the value. Keeps a block that is not shared, if the allocator uses the same size for the new
    /// value.
    pub fn set_value(&mut self, value: &[u8]) {
        let before = self.parts();
        let after = Parts { name: before.name, value: Prefix::of(value.len()) };
        if before.value.own != after.value.own || self.lead().is_shared() {
            *self = Self::new(self.key(), value);
            return;
        }
        let old = layout_for(before.length());
        let new = layout_for(after.length());
        if old.size() != new.size() {
            // SAFETY: the block was allocated with the old layout, and the new size is not zero.
            let moved = unsafe { realloc(self.block.as_ptr(), old, new.size()) };
            self.block = NonNull::new(moved).unwrap_or_else(|| handle_alloc_error(new));
        }
        // SAFETY: the block now has space for the new value.
        // The prefixes and the name are at their old positions.
        unsafe {
            after.value.write(self.block.add(after.name.own));
            write_bytes(self.block.as_ptr().add(after.value_at()), value);
        }
    }

    /// Bytes taken from the allocator.
    pub fn size_bytes(&self) -> usize {
        layout_for(self.parts().length()).size()
    }

    pub fn move_block(&mut self, mover: &mut Mover<'_>) {
        if !self.lead().is_shared() && mover.wants(self.block.as_ptr(), self.size_bytes()) {
            *self = Self::new(self.key(), self.value());
        }
    }
}

impl Clone for Field {
    #[inline]
    fn clone(&self) -> Self {
        if self.lead().add_owner() {
            return Self { block: self.block };
        }
        record_left(self.size_bytes());
        Self::new(self.key(), self.value())
    }
}

// SAFETY: the pointer is the heap address of the block. The block does not move while the pointer owns it.
unsafe impl Item for Field {
    #[inline]
    fn key(&self) -> &[u8] {
        let parts = self.parts();
        // SAFETY: the name follows the prefixes. It lives as long as the borrow of the field.
        unsafe { std::slice::from_raw_parts(self.block.as_ptr().add(parts.name_at()), parts.name.length) }
    }

    #[inline]
    fn into_pointer(self) -> NonNull<u8> {
        std::mem::ManuallyDrop::new(self).block
    }

    #[inline]
    unsafe fn from_pointer(pointer: NonNull<u8>) -> Self {
        Self { block: pointer }
    }
}

impl Drop for Field {
    fn drop(&mut self) {
        // SAFETY: the field owns its block.
        unsafe { release(self.block, self.parts().length()) };
    }
}

impl fmt::Debug for Field {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        write!(formatter, "{:?}: {:?}", text(self.key()), text(self.value()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTHS: [usize; 15] = [0, 1, 6, 7, 8, 61, 62, 63, 64, 253, 254, 255, 256, 1000, 100_000];

    #[test]
    fn members_keep_their_bytes() {
        for length in LENGTHS {
            let bytes = vec![b'm'; length];
            let member = ElementBlock::new(&bytes);
            assert_eq!(member.key(), bytes);
            assert!(member.size_bytes() > length);
        }
        assert_eq!(ElementBlock::new(&[b'x'; 15]).size_bytes(), 16);
        assert_eq!(ElementBlock::new(&[b'x'; 16]).size_bytes(), 24);
    }

    #[test]
    fn fields_keep_name_and_value_across_changes() {
        for name_length in LENGTHS {
            let name = vec![b'n'; name_length];
            let mut field = Field::new(&name, b"");
            for (step, length) in LENGTHS.iter().chain(LENGTHS.iter().rev()).enumerate() {
                let value = vec![step as u8; *length];
                field.set_value(&value);
                assert_eq!((field.key(), field.value()), (&name[..], &value[..]));
                assert_eq!(field.size_bytes(), Field::new(&name, &value).size_bytes());
            }
        }
        assert_eq!(Field::new(&[b'f'; 15], &[b'v'; 12]).size_bytes(), 32);
    }

    #[test]
    fn clones_share_a_block_until_it_changes_or_has_four_owners() {
        for length in LENGTHS {
            let name = vec![b'n'; length];
            let mut fields = vec![Field::new(&name, b"old"); 6];
            let original = fields[5].block;
            assert_eq!(fields.iter().filter(|field| field.block == original).count(), 4);
            fields[0].set_value(b"new");
            assert_eq!((fields[0].key(), fields[0].value()), (&name[..], &b"new"[..]));
            assert!(fields[1..].iter().all(|field| (field.key(), field.value()) == (&name, b"old")));
        }
    }

    #[test]
    fn a_value_of_about_the_same_length_stays_in_its_block() {
        let mut field = Field::new(b"name", b"12345");
        let before = field.block;
        field.set_value(b"12345678");
        assert_eq!(field.block, before);
        assert_eq!(field.value(), b"12345678");
    }
}
