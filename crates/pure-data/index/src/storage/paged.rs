//! Arrays by id. A page exists only while one of its values is set.

use super::{fit, part_bytes, slice_bytes};
use shoal_store::sharing::{Contents, Part};

const GROUP_PAGES: usize = 256;
const PAGE_BYTES: usize = 4096;

/// A list of pages in two levels, so that a clone of a long list is cheap too.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages<P: Contents> {
    groups: Vec<Part<Page<Option<Part<P>>>>>,
    pub size_bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Page<T>(Vec<T>);

/// Each id has the default value at first.
#[derive(Clone, Debug, Default)]
pub struct Paged<T: Copy>(Pages<Page<T>>);

/// Numbers that mostly fit into one byte.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    small: Paged<u8>,
    excess: Paged<u32>,
}

/// A page that can be dropped when it has no values.
pub(super) trait Vacancy {
    fn is_vacant(&self) -> bool;
}

impl<P: Contents + Default + Vacancy> Pages<P> {
    #[inline]
    pub fn page(&self, number: usize) -> Option<&P> {
        self.groups.get(number / GROUP_PAGES)?.0.get(number % GROUP_PAGES)?.as_deref()
    }

    pub fn edit(&mut self, number: usize, edit: impl FnOnce(&mut P)) {
        while self.groups.len() <= number / GROUP_PAGES {
            self.groups.push(Part::default());
            self.size_bytes += part_bytes::<Page<P>>();
        }
        let group = self.groups[number / GROUP_PAGES].edit();
        self.size_bytes -= group.clone_bytes();
        let place = group.place(number % GROUP_PAGES);
        self.size_bytes -= place.as_deref().map_or(0, P::clone_bytes);
        let page = place.get_or_insert_default().edit();
        edit(page);
        if page.is_vacant() {
            *place = None;
            group.trim(Option::is_some);
        } else {
            self.size_bytes += page.clone_bytes();
        }
        self.size_bytes += group.clone_bytes();
        while let Some(group) = self.groups.pop_if(|group| group.is_vacant()) {
            self.size_bytes -= group.clone_bytes();
        }
    }
}

impl<T: Default> Page<T> {
    fn place(&mut self, at: usize) -> &mut T {
        if at >= self.0.len() {
            fit(&mut self.0, at + 1);
            self.0.resize_with(at + 1, T::default);
        }
        &mut self.0[at]
    }

    /// Removes the unused places at the end.
    fn trim(&mut self, is_used: impl Fn(&T) -> bool) {
        let length = self.0.iter().rposition(is_used).map_or(0, |last| last + 1);
        self.0.truncate(length);
        fit(&mut self.0, length);
    }
}

impl<T> Vacancy for Page<T> {
    fn is_vacant(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T: Clone> Contents for Page<T> {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.0)
    }
}

impl<T: Copy + Default + PartialEq> Paged<T> {
    const PAGE_LENGTH: usize = PAGE_BYTES / size_of::<T>();

    #[inline]
    pub fn at(&self, id: u32) -> T {
        let page = self.0.page(id as usize / Self::PAGE_LENGTH);
        page.and_then(|page| page.0.get(id as usize % Self::PAGE_LENGTH)).copied().unwrap_or_default()
    }

    pub fn set(&mut self, id: u32, value: T) {
        if self.at(id) != value {
            self.0.edit(id as usize / Self::PAGE_LENGTH, |page| {
                *page.place(id as usize % Self::PAGE_LENGTH) = value;
                page.trim(|value| *value != T::default());
            });
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.0.size_bytes
    }
}

impl Counts {
    #[inline]
    pub fn at(&self, id: u32) -> u32 {
        let small = self.small.at(id);
        u32::from(small) + if small == u8::MAX { self.excess.at(id) } else { 0 }
    }

    pub fn set(&mut self, id: u32, count: u32) {
        let small = u8::try_from(count).unwrap_or(u8::MAX);
        self.small.set(id, small);
        self.excess.set(id, count - u32::from(small));
    }

    pub fn size_bytes(&self) -> usize {
        self.small.size_bytes() + self.excess.size_bytes()
    }
}
