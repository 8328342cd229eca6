//! A list of rows with equal width, in pages that clones share.

use shoal_protocol::size_class;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};

/// The size of a full page, unless its rows are very wide. It is a size class of the allocator.
const PAGE_BYTES: usize = 64 * 1024;
/// The division by multiplication needs a divisor above 1.
const PAGE_ROWS_MIN: usize = 2;

/// Rows of plain items, numbered from 0. Methods that take a number panic if that row does not exist.
#[derive(Clone, Debug)]
pub struct Rows<T: Copy + Default> {
    pages: Vec<Part<Page<T>>>,
    /// 2⁶⁴ divided by `page_rows`, rounded up (Lemire, "Faster remainder by direct computation", 2019).
    reciprocal: u64,
    page_rows: u32,
    width: u32,
    len: u32,
}

#[derive(Clone, Debug, Default)]
struct Page<T>(Vec<T>);

impl<T: Copy> Contents for Page<T> {
    fn clone_bytes(&self) -> usize {
        size_class(size_of::<usize>() + size_of::<Self>()) + size_class(self.0.capacity() * size_of::<T>())
    }
}

impl<T: Copy + Default> Default for Rows<T> {
    fn default() -> Self {
        Self::new(1)
    }
}

impl<T: Copy + Default> Rows<T> {
    /// Creates an empty list for rows of `width` items. The width is at least 1.
    pub fn new(width: usize) -> Self {
        let page_rows = (PAGE_BYTES / (width * size_of::<T>())).max(PAGE_ROWS_MIN) as u32;
        let reciprocal = u64::MAX / u64::from(page_rows) + 1;
        Self { pages: Vec::new(), reciprocal, page_rows, width: width as u32, len: 0 }
    }

    pub fn len(&self) -> u32 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline(always)]
    pub fn row(&self, number: u32) -> &[T] {
        let (page, start) = self.locate(number);
        &self.pages[page].0[start..start + self.width as usize]
    }

    #[inline]
    pub fn row_mut(&mut self, number: u32) -> &mut [T] {
        let (page, start) = self.locate(number);
        &mut self.pages[page].edit().0[start..start + self.width as usize]
    }

    /// The first item of a row.
    #[inline]
    pub fn item(&self, number: u32) -> T {
        self.row(number)[0]
    }

    #[inline]
    pub fn item_mut(&mut self, number: u32) -> &mut T {
        &mut self.row_mut(number)[0]
    }

    /// All items of all rows.
    pub fn items(&self) -> impl Iterator<Item = T> {
        self.pages.iter().flat_map(|page| page.0.iter().copied())
    }

    /// Appends a row of default items, and returns it.
    pub fn push(&mut self) -> &mut [T] {
        let (page, start) = self.locate(self.len);
        if page == self.pages.len() {
            self.pages.reserve_exact(usize::from(page == 0));
            self.pages.push(Part::default());
        }
        let items = &mut self.pages[page].edit().0;
        let width = self.width as usize;
        if items.capacity() < start + width {
            let rows = start / width;
            items.reserve_exact((rows / 2 + 1).min(self.page_rows as usize - rows) * width);
        }
        items.resize(start + width, T::default());
        self.len += 1;
        &mut items[start..]
    }

    /// Removes a row. The last row takes its number.
    pub fn swap_remove(&mut self, number: u32) {
        self.len -= 1;
        if number != self.len {
            let last = self.row(self.len).to_vec();
            self.row_mut(number).copy_from_slice(&last);
        }
        let (page, start) = self.locate(self.len);
        if start == 0 {
            self.pages.pop();
            return;
        }
        let items = &mut self.pages[page].edit().0;
        items.truncate(start);
        if start < items.capacity() / 4 {
            items.shrink_to(2 * start);
        }
    }

    /// The heap memory. The time does not depend on the length.
    pub fn size_bytes(&self) -> usize {
        let Some(first) = self.pages.first() else { return 0 };
        let last = self.pages.last().unwrap_or(first);
        let list_bytes = size_class(self.pages.capacity() * size_of::<usize>());
        list_bytes + (self.pages.len() - 1) * first.clone_bytes() + last.clone_bytes()
    }

    pub fn page_count(&self) -> usize {
        self.pages.len()
    }

    /// Moves a page for defragmentation. Returns false if it does not exist.
    pub fn move_page(&mut self, page: usize, mover: &mut Mover<'_>) -> bool {
        if page == 0 {
            mover.vector(&mut self.pages);
        }
        if let Some(page) = self.pages.get_mut(page).and_then(|page| mover.enter(page)) {
            mover.vector(&mut page.0);
        }
        page < self.pages.len()
    }

    #[inline(always)]
    fn locate(&self, number: u32) -> (usize, usize) {
        let page = ((u128::from(self.reciprocal) * u128::from(number)) >> 64) as u32;
        (page as usize, ((number - page * self.page_rows) * self.width) as usize)
    }
}
