//! Moves the blocks of a tree in small steps, although the caller keeps only one number between the steps.
//!
//! The root owns all numbers. Each value divides its numbers evenly among its parts. So a number leads to one
//! block.

use super::Value;
use shoal_store::mover::{Mover, Next};
use shoal_store::sharing::{Contents, Part};

/// A number among the `width` numbers of a value.
#[derive(Clone, Copy)]
pub struct Cursor {
    at: u64,
    width: u64,
}

impl Value {
    /// Runs one step for a whole document.
    pub fn defragment(&mut self, at: u64, mover: &mut Mover<'_>) -> Next {
        let next = self.move_blocks(Cursor { at, width: u64::MAX }, mover);
        Next::or_end(Some(next).filter(|next| *next < u64::MAX))
    }

    /// Moves the blocks at the cursor. Returns the next number, or the width at the end.
    pub(super) fn move_blocks(&mut self, cursor: Cursor, mover: &mut Mover<'_>) -> u64 {
        match self {
            Self::Packed(bytes) => mover.flat(bytes, |bytes| bytes),
            Self::Text(text) => mover.enter(text).into_iter().for_each(|text| mover.vector(&mut text.0)),
            Self::Array(array) => return cursor.enter(array, mover, super::Array::move_blocks),
            Self::Object(object) => return cursor.enter(object, mover, super::Object::move_blocks),
        }
        cursor.end()
    }
}

impl Cursor {
    pub fn is_at_start(self) -> bool {
        self.at == 0
    }

    pub fn end(self) -> u64 {
        self.width
    }

    /// Visits the one of `count` parts that has the cursor. Visits all if there are too few numbers.
    pub fn divide(self, count: usize, mut visit: impl FnMut(usize, Self) -> u64) -> u64 {
        let Some(width) = self.width.checked_div(count as u64).filter(|width| *width > 0) else {
            (0..count).for_each(|part| _ = visit(part, Self { at: 0, width: 1 }));
            return self.end();
        };
        let part = self.at / width;
        let used = width * count as u64;
        if self.at >= used {
            return self.end();
        }
        let next = part * width + visit(part as usize, Self { at: self.at % width, width });
        if next < used { next } else { self.end() }
    }

    /// Visits the contents of a part, unless it is shared.
    pub fn enter<T: Contents + Default>(
        self,
        part: &mut Part<T>,
        mover: &mut Mover<'_>,
        visit: impl FnOnce(&mut T, Self, &mut Mover<'_>) -> u64,
    ) -> u64 {
        let contents = if self.is_at_start() { mover.enter(part) } else { part.unshared() };
        contents.map_or(self.end(), |contents| visit(contents, self, mover))
    }
}

pub fn move_boxed<T>(items: &mut Box<[T]>, mover: &mut Mover<'_>) {
    let mut vector = std::mem::take(items).into_vec();
    mover.vector(&mut vector);
    *items = vector.into();
}
