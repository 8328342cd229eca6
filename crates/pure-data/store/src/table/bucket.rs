//! A bucket: one cache line of a table, with seven tagged pointers to items.
//!
//! The `unsafe` code of the table relies on this contract. A slot is either empty (a null pointer) or holds a
//! pointer from [`Item::into_pointer`]. The pointer has not been passed to [`Item::from_pointer`] yet, and
//! the bucket owns the item.

#![allow(unsafe_code, reason = "buckets of one cache line")]

use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

/// The number of items in a bucket.
pub const SLOTS: usize = 7;

/// The overflow bit of `marks`. An item that belongs to this bucket or an earlier one is in a later bucket.
const OVERFLOWED: u8 = 1 << SLOTS;

/// The position of the hash bits in the pointer of a slot. User space addresses of 64-bit Linux are below it.
const HASH_SHIFT: u32 = 48;
const ADDRESS_MASK: usize = (1 << HASH_SHIFT) - 1;

#[cfg(not(target_pointer_width = "64"))]
compile_error!("the table keeps hash bits in the upper 16 bits of 64-bit pointers");

/// A thin owning pointer to data that contains its key.
///
/// # Safety
/// `into_pointer` gives the ownership to the returned pointer, whose address fits in 48 bits.
/// `from_pointer` takes the ownership back. Between the two calls the data does not move.
pub unsafe trait Item: Sized {
    /// The item's key.
    fn key(&self) -> &[u8];

    /// Converts the item to a pointer that owns the data.
    fn into_pointer(self) -> NonNull<u8>;

    /// Converts a pointer back to its item.
    ///
    /// # Safety
    /// `pointer` came from [`Item::into_pointer`] of the same type. The caller does not use it again.
    unsafe fn from_pointer(pointer: NonNull<u8>) -> Self;
}

/// A borrowed item in a table.
#[derive(Debug)]
pub struct ItemRef<'a, T: Item> {
    item: ManuallyDrop<T>,
    borrow: PhantomData<&'a T>,
}

impl<T: Item> Deref for ItemRef<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.item
    }
}

impl<'a, T: Item> ItemRef<'a, T> {
    /// The item for as long as the table is borrowed.
    pub fn get(&self) -> &T {
        &self.item
    }
}

/// A mutably borrowed item in a table. On drop, the table stores the new address of the item.
#[derive(Debug)]
pub struct ItemMut<'a, T: Item> {
    item: ManuallyDrop<T>,
    slot: &'a mut *mut u8,
}

impl<T: Item> Deref for ItemMut<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.item
    }
}

impl<T: Item> DerefMut for ItemMut<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.item
    }
}

impl<T: Item> Drop for ItemMut<'_, T> {
    fn drop(&mut self) {
        // SAFETY: `item` is not used after this line. Its pointer goes back into the slot that owns it.
        let item = unsafe { ManuallyDrop::take(&mut self.item) };
        *self.slot = tagged(item.into_pointer(), hash_bits(*self.slot));
    }
}

fn hash_bits(slot: *mut u8) -> u16 {
    (slot.addr() >> HASH_SHIFT) as u16
}

fn tagged(pointer: NonNull<u8>, bits: u16) -> *mut u8 {
    assert!(pointer.addr().get() & !ADDRESS_MASK == 0, "an address beyond 48 bits");
    pointer.as_ptr().map_addr(|address| address | usize::from(bits) << HASH_SHIFT)
}

fn untagged(slot: *mut u8) -> Option<NonNull<u8>> {
    NonNull::new(slot.map_addr(|address| address & ADDRESS_MASK))
}

/// Seven items with their tags and marks. The bucket does not know the type of the items.
/// The segment knows it, and drops the items.
#[derive(Clone, Debug)]
#[repr(C, align(64))]
pub struct Bucket {
    tags: [u8; SLOTS],
    marks: u8,
    slots: [*mut u8; SLOTS],
}

impl Bucket {
    pub const EMPTY: Self = Self { tags: [0; SLOTS], marks: 0, slots: [std::ptr::null_mut(); SLOTS] };

    /// Finds the item with this key. Compares only the keys of items whose 24 hash bits equal `fingerprint`.
    ///
    /// # Safety
    /// The bucket's items are of type `T`.
    #[inline]
    pub unsafe fn find<T: Item>(&self, fingerprint: u32, key: &[u8]) -> Option<u8> {
        // SAFETY: the caller guarantees the type.
        unsafe { self.find_where::<T>(fingerprint, |item| item.key() == key) }
    }

    /// Finds an item with these 24 hash bits that `is_wanted` accepts.
    ///
    /// # Safety
    /// The bucket's items are of type `T`.
    #[inline]
    pub unsafe fn find_where<T: Item>(&self, fingerprint: u32, is_wanted: impl Fn(&T) -> bool) -> Option<u8> {
        let mut candidates = self.tag_matches(fingerprint as u8);
        while candidates != 0 {
            let slot = candidates.trailing_zeros() as usize / 8;
            candidates &= candidates - 1;
            let pointer = self.slots[slot];
            if hash_bits(pointer) == (fingerprint >> 8) as u16 && untagged(pointer).is_some() {
                // SAFETY: the slot is not empty. The caller guarantees that it holds a `T`.
                let item = unsafe { self.item::<T>(slot as u8) };
                if is_wanted(&item) {
                    return Some(slot as u8);
                }
            }
        }
        None
    }

    /// The address of the item in a slot, or a null pointer.
    #[inline]
    pub fn address(&self, slot: u8) -> *const u8 {
        self.slots[usize::from(slot)].map_addr(|address| address & ADDRESS_MASK).cast_const()
    }

    /// The address of the item that probably has these hash bits.
    #[inline]
    pub fn likely_item(&self, fingerprint: u32) -> Option<*const u8> {
        let mut candidates = self.tag_matches(fingerprint as u8);
        while candidates != 0 {
            let pointer = self.slots[candidates.trailing_zeros() as usize / 8];
            candidates &= candidates - 1;
            if hash_bits(pointer) == (fingerprint >> 8) as u16 {
                return untagged(pointer).map(|item| item.as_ptr().cast_const());
            }
        }
        None
    }

    /// Compares all tags with `tag`. For each tag `n` that matches, the top bit of byte `n` is set.
    /// False positives are possible.
    #[inline]
    fn tag_matches(&self, tag: u8) -> u64 {
        const LOW: u64 = 0x0101_0101_0101_0101;
        const HIGH: u64 = 0x8080_8080_8080_8080;
        /// The eighth byte holds the marks, not a tag. With it, one load reads all tags.
        const TAGS: u64 = 0x00ff_ffff_ffff_ffff;
        let [a, b, c, d, e, f, g] = self.tags;
        let difference =
            u64::from_le_bytes([a, b, c, d, e, f, g, self.marks]) ^ LOW.wrapping_mul(u64::from(tag));
        difference.wrapping_sub(LOW) & !difference & HIGH & TAGS
    }

    /// The item in a slot that is not empty.
    ///
    /// # Safety
    /// The bucket's items are of type `T` and the slot is not empty.
    #[inline]
    pub unsafe fn item<T: Item>(&self, slot: u8) -> ItemRef<'_, T> {
        let pointer = untagged(self.slots[usize::from(slot)]);
        // SAFETY: by the contract of the bucket, the pointer came from `into_pointer`.
        // `ManuallyDrop` leaves the ownership with the slot. The borrow of the bucket prevents changes.
        let item = unsafe { ManuallyDrop::new(T::from_pointer(pointer.unwrap_unchecked())) };
        ItemRef { item, borrow: PhantomData }
    }

    /// The item in a slot that is not empty, to be changed.
    ///
    /// # Safety
    /// The same as for [`Bucket::item`].
    #[inline]
    pub unsafe fn item_mut<T: Item>(&mut self, slot: u8) -> ItemMut<'_, T> {
        let slot = &mut self.slots[usize::from(slot)];
        // SAFETY: the same as in `item`. The returned guard is the only access to the slot.
        let item = unsafe { ManuallyDrop::new(T::from_pointer(untagged(*slot).unwrap_unchecked())) };
        ItemMut { item, slot }
    }

    /// The first empty slot.
    #[inline]
    pub fn vacant_slot(&self) -> Option<u8> {
        // A search that stops early would have a branch that the processor cannot predict.
        let vacant = self.slots.iter().rev().fold(0_u32, |bits, slot| bits << 1 | u32::from(slot.is_null()));
        (vacant != 0).then_some(vacant.trailing_zeros() as u8)
    }

    #[inline]
    pub fn is_occupied(&self, slot: u8) -> bool {
        !self.slots[usize::from(slot)].is_null()
    }

    /// Puts an item with its hash bits into an empty slot.
    #[inline]
    pub fn put(&mut self, slot: u8, fingerprint: u32, pointer: NonNull<u8>, marked: bool) {
        debug_assert!(!self.is_occupied(slot) && !self.is_marked(slot));
        self.tags[usize::from(slot)] = fingerprint as u8;
        self.slots[usize::from(slot)] = tagged(pointer, (fingerprint >> 8) as u16);
        self.marks |= u8::from(marked) << slot;
    }

    /// The content of a slot: hash bits, pointer and mark.
    #[inline]
    pub fn content(&self, slot: u8) -> Option<(u32, NonNull<u8>, bool)> {
        Some((self.fingerprint(slot), untagged(self.slots[usize::from(slot)])?, self.is_marked(slot)))
    }

    /// Removes and returns the content of a slot.
    pub fn take(&mut self, slot: u8) -> Option<(u32, NonNull<u8>, bool)> {
        let content = self.content(slot)?;
        self.slots[usize::from(slot)] = std::ptr::null_mut();
        self.set_mark(slot, false);
        Some(content)
    }

    /// Replaces the pointer in an occupied slot and returns the old one. Keeps the hash bits and the mark.
    pub fn swap(&mut self, slot: u8, pointer: NonNull<u8>) -> Option<NonNull<u8>> {
        let place = &mut self.slots[usize::from(slot)];
        let before = *place;
        *place = tagged(pointer, hash_bits(before));
        untagged(before)
    }

    /// The 24 hash bits of the item in a slot.
    #[inline]
    pub fn fingerprint(&self, slot: u8) -> u32 {
        u32::from(hash_bits(self.slots[usize::from(slot)])) << 8 | u32::from(self.tags[usize::from(slot)])
    }

    #[inline]
    pub fn is_marked(&self, slot: u8) -> bool {
        self.marks & (1 << slot) != 0
    }

    pub fn set_mark(&mut self, slot: u8, marked: bool) {
        self.marks = self.marks & !(1 << slot) | u8::from(marked) << slot;
    }

    #[inline]
    pub fn has_overflowed(&self) -> bool {
        self.marks & OVERFLOWED != 0
    }

    pub fn set_overflowed(&mut self) {
        self.marks |= OVERFLOWED;
    }
}
