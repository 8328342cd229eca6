//! A sorted list of suggestions, in pages that clones share.
//!
//! The order is by the folded text first, so all suggestions with one prefix are neighbours.
//! No page is empty.

use shoal_protocol::size_class;
use shoal_store::mover::{Mover, Next};
use shoal_store::sharing::{Contents, Part};

const PAGE_SUGGESTIONS_MAX: usize = 128;
/// A list returns its spare memory when it uses less than this fraction (1/4).
const SPARSE_SHARE: usize = 4;

#[derive(Clone, Debug)]
pub(super) struct Suggestion {
    folded: Box<str>,
    /// Empty if the text equals `folded`.
    spelling: Box<[u8]>,
    /// Empty for none.
    payload: Box<[u8]>,
    score: f32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Dictionary {
    pages: Vec<Part<Page>>,
    count: usize,
}

/// The place of a suggestion, or the end of the last page. It is valid until the next change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    page: usize,
    index: usize,
}

#[derive(Clone, Debug, Default)]
struct Page {
    suggestions: Vec<Suggestion>,
}

/// Suggestions match as the words of an index do.
pub(super) fn fold(text: &[u8]) -> String {
    shoal_index::fold(&String::from_utf8_lossy(text))
}

impl Suggestion {
    /// The score must be a number. It is rounded to 32 bits, as in Redis.
    pub fn new(text: &[u8], score: f64, payload: &[u8]) -> Self {
        let folded = fold(text).into_boxed_str();
        let spelling: Box<[u8]> = if folded.as_bytes() == text { Box::default() } else { text.into() };
        Self { folded, spelling, payload: payload.into(), score: finite(score as f32) }
    }

    pub fn folded(&self) -> &str {
        &self.folded
    }

    pub fn text(&self) -> &[u8] {
        if self.spelling.is_empty() { self.folded.as_bytes() } else { &self.spelling }
    }

    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    pub fn score(&self) -> f32 {
        self.score
    }

    fn order(&self) -> (&str, &[u8]) {
        (self.folded(), self.text())
    }
}

impl Dictionary {
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn iter(&self) -> impl Iterator<Item = &Suggestion> {
        self.pages.iter().flat_map(|page| page.suggestions.iter())
    }

    pub fn at(&self, position: Position) -> Option<&Suggestion> {
        self.pages.get(position.page)?.suggestions.get(position.index)
    }

    pub fn after(&self, Position { page, index }: Position) -> Position {
        let next = Position { page, index: index + 1 };
        let stays = self.at(next).is_some() || page + 1 >= self.pages.len();
        if stays { next } else { Position { page: page + 1, index: 0 } }
    }

    /// Finds the first suggestion for which `is_before` is false. It must be false for all later ones too.
    pub fn seek(&self, is_before: impl Fn(&Suggestion) -> bool) -> Position {
        let Some((_, earlier)) = self.pages.split_last() else { return Position::default() };
        let page = earlier.partition_point(|page| page.suggestions.last().is_some_and(&is_before));
        Position { page, index: self.pages[page].suggestions.partition_point(is_before) }
    }

    pub fn find(&self, text: &[u8]) -> Option<Position> {
        let folded = fold(text);
        let position = self.seek(|other| other.order() < (folded.as_str(), text));
        (self.at(position)?.text() == text).then_some(position)
    }

    /// Adds or replaces a suggestion. With `increments`, the scores add up, and only a new payload replaces
    /// the old one.
    pub fn add(&mut self, mut new: Suggestion, increments: bool) {
        let Position { page, index } = self.seek(|other| other.order() < new.order());
        if self.pages.is_empty() {
            self.pages.push(Part::default());
        }
        let suggestions = &mut self.pages[page].edit().suggestions;
        if let Some(old) = suggestions.get_mut(index).filter(|old| old.text() == new.text()) {
            if increments {
                new.score = finite(old.score + new.score);
                if new.payload.is_empty() {
                    new.payload = std::mem::take(&mut old.payload);
                }
            }
            *old = new;
            return;
        }
        suggestions.insert(index, new);
        self.count += 1;
        if suggestions.len() >= PAGE_SUGGESTIONS_MAX {
            let upper = Page { suggestions: suggestions.split_off(PAGE_SUGGESTIONS_MAX / 2) };
            suggestions.shrink_to_fit();
            self.pages.insert(page + 1, Part::new(upper));
        }
    }

    /// Removes the result of [`Dictionary::find`].
    pub fn remove(&mut self, Position { page, index }: Position) {
        let suggestions = &mut self.pages[page].edit().suggestions;
        remove_and_shrink(suggestions, index);
        if suggestions.is_empty() {
            remove_and_shrink(&mut self.pages, page);
        }
        self.count -= 1;
    }

    /// Measures about `samples` pages, or all with 0.
    pub fn heap_bytes(&self, samples: usize) -> usize {
        let step = self.pages.len().checked_div(samples).unwrap_or(1).max(1);
        let measured = self.pages.iter().step_by(step);
        let count = measured.len().max(1);
        let bytes: usize = measured.map(|page| page.clone_bytes()).sum();
        block_bytes(self.pages.capacity() * size_of::<Part<Page>>())
            + bytes.saturating_mul(self.pages.len()) / count
    }

    pub fn move_page(&mut self, number: u64, mover: &mut Mover<'_>) -> Next {
        if number == 0 {
            mover.vector(&mut self.pages);
        }
        let Some(page) = self.pages.get_mut(number as usize) else { return Next::End };
        if let Some(page) = mover.enter(page) {
            mover.vector(&mut page.suggestions);
            for suggestion in &mut page.suggestions {
                mover.flat(&mut suggestion.folded, |text| text.as_bytes());
                mover.flat(&mut suggestion.spelling, |bytes| bytes);
                mover.flat(&mut suggestion.payload, |bytes| bytes);
            }
        }
        Next::At(number + 1)
    }
}

impl Contents for Page {
    fn clone_bytes(&self) -> usize {
        // The block of a part also has the number of its owners.
        let own =
            [size_of::<Self>() + size_of::<usize>(), self.suggestions.capacity() * size_of::<Suggestion>()];
        let strings =
            self.suggestions.iter().flat_map(|one| [one.folded.len(), one.spelling.len(), one.payload.len()]);
        strings.chain(own).map(block_bytes).sum()
    }
}

/// The sum of two infinite scores might not be a number.
fn finite(score: f32) -> f32 {
    score.clamp(f32::MIN, f32::MAX)
}

fn block_bytes(length: usize) -> usize {
    if length == 0 { 0 } else { size_class(length) }
}

fn remove_and_shrink<T>(list: &mut Vec<T>, index: usize) {
    list.remove(index);
    if list.len() < list.capacity() / SPARSE_SHARE {
        list.shrink_to_fit();
    }
}
