//! The k most frequent items, in a binary heap with the lowest count first.
//!
//! ```text
//!  places:  count, id ──▶ items: fingerprint, text, place, next
//!  chains:  id ─────────▶   the first item of a hash chain
//! ```
//!
//! Ids begin at 1. A free place has id 0 and count 0. Replies show the order of equal counts, so the items
//! move as they do in Redis.

use crate::pages::{Pages, part_bytes};
use shoal_protocol::block_bytes;
use shoal_store::mover::{Mover, Next};
use shoal_store::sharing::{Contents, Part};
use std::cmp::Reverse;

const SHELF_ITEMS: usize = 32;
const NO_ID: u32 = 0;

#[derive(Clone, Debug)]
pub(crate) struct Heap {
    k: u32,
    places: Pages,
    chains: Pages,
    /// The items in the order of their ids. Only the last shelf has room.
    shelves: Vec<Part<Shelf>>,
    /// The memory of the texts of all items.
    text_bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Shelf(Vec<Item>);

#[derive(Clone, Debug, Default)]
pub(super) struct Item {
    pub fingerprint: u32,
    pub text: Box<[u8]>,
    place: u32,
    /// The id of the next item in the hash chain.
    next: u32,
}

impl Heap {
    pub(super) fn new(k: u32) -> Self {
        let places = Pages::zeroed(k as usize * size_of::<(u32, u32)>());
        let chains = Pages::zeroed(k as usize * size_of::<u32>());
        Self { k, places, chains, shelves: Vec::new(), text_bytes: 0 }
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.shelves.last().map_or(0, |last| (self.shelves.len() - 1) * SHELF_ITEMS + last.0.len())
    }

    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// The items with a count above 0, from the highest count to the lowest.
    pub fn ranking(&self) -> Vec<(&[u8], u32)> {
        let mut ranking = Vec::with_capacity(self.len());
        for item in self.shelves.iter().flat_map(|shelf| &shelf.0) {
            let (count, _) = self.places.pair(item.place as usize);
            ranking.extend((count > 0).then_some((&*item.text, count, item.place)));
        }
        ranking.sort_unstable_by_key(|(_, count, place)| (Reverse(*count), *place));
        ranking.into_iter().map(|(text, count, _)| (text, count)).collect()
    }

    /// The count and the item of each place.
    pub(super) fn places(&self) -> impl Iterator<Item = (u32, Option<&Item>)> {
        let places = (0..self.k as usize).map(|place| self.places.pair(place));
        places.map(|(count, id)| (count, (id != NO_ID).then(|| self.item(id))))
    }

    pub(super) fn lowest_count(&self) -> u32 {
        self.places.pair(0).0
    }

    pub(super) fn contains(&self, fingerprint: u32, text: &[u8]) -> bool {
        self.find(fingerprint, text).is_some()
    }

    pub(super) fn count(&self, fingerprint: u32, text: &[u8]) -> Option<u32> {
        self.find(fingerprint, text).map(|id| self.places.pair(self.item(id).place as usize).0)
    }

    /// Raises the count of an item. A new item replaces the first one, which is returned.
    pub(super) fn put(&mut self, fingerprint: u32, text: &[u8], count: u32) -> Option<Box<[u8]>> {
        if let Some(id) = self.find(fingerprint, text) {
            let place = self.item(id).place as usize;
            // A lower count would break the order of the heap.
            self.sink(place, count.max(self.places.pair(place).0), id);
            return None;
        }
        let (id, expelled) = match self.places.pair(0) {
            (_, NO_ID) => (self.new_id(), None),
            (_, id) => (id, Some(self.unlink(id))),
        };
        self.link(id, fingerprint, text);
        self.sink(0, count, id);
        expelled
    }

    /// Puts an item that the heap lacks into a free place.
    pub(super) fn restore(&mut self, place: usize, fingerprint: u32, text: &[u8], count: u32) {
        let id = self.new_id();
        self.link(id, fingerprint, text);
        self.set_place(place, count, id);
    }

    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        let shelves = match samples {
            0 => self.shelves.iter().map(|shelf| shelf.own_bytes()).sum(),
            _ => self.shelves.first().map_or(0, |first| first.own_bytes() * self.shelves.len()),
        };
        let arrays = self.places.size_bytes() + self.chains.size_bytes();
        arrays + block_bytes(self.shelves.capacity() * size_of::<Part<Shelf>>()) + shelves + self.text_bytes
    }

    pub(super) fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        if let Some(array) = [&mut self.places, &mut self.chains].get_mut(part) {
            return Next::or_part(array.move_page(at, mover));
        }
        if at == 0 {
            mover.vector(&mut self.shelves);
        }
        let Some(shelf) = self.shelves.get_mut(at as usize) else { return Next::End };
        if let Some(Shelf(items)) = mover.enter(shelf) {
            mover.vector(items);
            items.iter_mut().for_each(|item| mover.flat(&mut item.text, |text| text));
        }
        Next::At(at + 1)
    }

    /// Puts a count and an id at a place, or below it. They pass an equal count only in the first step.
    fn sink(&mut self, first_place: usize, count: u32, id: u32) {
        let mut place = first_place;
        loop {
            let children = (2 * place + 1..2 * place + 3).filter(|child| *child < self.k as usize);
            let lower = children.map(|child| (child, self.places.pair(child))).min_by_key(|(_, pair)| pair.0);
            let rises = |pair: (u32, u32)| pair.0 < count || pair.0 == count && place == first_place;
            let Some((child, (child_count, child_id))) = lower.filter(|(_, pair)| rises(*pair)) else {
                break;
            };
            self.set_place(place, child_count, child_id);
            place = child;
        }
        self.set_place(place, count, id);
    }

    fn set_place(&mut self, place: usize, count: u32, id: u32) {
        self.places.set_pair(place, count, id);
        if id != NO_ID && self.item(id).place != place as u32 {
            self.item_mut(id).place = place as u32;
        }
    }

    fn find(&self, fingerprint: u32, text: &[u8]) -> Option<u32> {
        let mut chain = self.chain(fingerprint);
        chain.find(|(_, item)| item.fingerprint == fingerprint && *item.text == *text).map(|(id, _)| id)
    }

    fn chain(&self, fingerprint: u32) -> impl Iterator<Item = (u32, &Item)> {
        let with_item = |id: u32| (id != NO_ID).then(|| (id, self.item(id)));
        let first = u32::from_le_bytes(self.chains.cell(self.chain_index(fingerprint)));
        std::iter::successors(with_item(first), move |(_, item)| with_item(item.next))
    }

    fn chain_index(&self, fingerprint: u32) -> usize {
        ((u64::from(fingerprint) * u64::from(self.k)) >> 32) as usize
    }

    fn new_id(&mut self) -> u32 {
        let index = self.len();
        if index.is_multiple_of(SHELF_ITEMS) {
            self.shelves.push(Part::default());
        }
        let items = &mut self.shelves[index / SHELF_ITEMS].edit().0;
        items.reserve_exact((SHELF_ITEMS - items.len()).min(self.k as usize - index));
        items.push(Item::default());
        index as u32 + 1
    }

    fn link(&mut self, id: u32, fingerprint: u32, text: &[u8]) {
        let first = self.chains.cell_mut(self.chain_index(fingerprint));
        let next = u32::from_le_bytes(std::mem::replace(first, id.to_le_bytes()));
        *self.item_mut(id) = Item { fingerprint, text: text.into(), place: 0, next };
        self.text_bytes += block_bytes(text.len());
    }

    fn unlink(&mut self, id: u32) -> Box<[u8]> {
        let Item { fingerprint, next, .. } = *self.item(id);
        let previous = self.chain(fingerprint).find(|(_, item)| item.next == id).map(|(id, _)| id);
        match previous {
            Some(previous) => self.item_mut(previous).next = next,
            None => *self.chains.cell_mut(self.chain_index(fingerprint)) = next.to_le_bytes(),
        }
        let text = std::mem::take(&mut self.item_mut(id).text);
        self.text_bytes -= block_bytes(text.len());
        text
    }

    fn item(&self, id: u32) -> &Item {
        let index = id as usize - 1;
        &self.shelves[index / SHELF_ITEMS].0[index % SHELF_ITEMS]
    }

    fn item_mut(&mut self, id: u32) -> &mut Item {
        let index = id as usize - 1;
        &mut self.shelves[index / SHELF_ITEMS].edit().0[index % SHELF_ITEMS]
    }
}

impl Shelf {
    fn own_bytes(&self) -> usize {
        part_bytes::<Self>() + block_bytes(self.0.capacity() * size_of::<Item>())
    }
}

impl Contents for Shelf {
    fn clone_bytes(&self) -> usize {
        self.own_bytes() + self.0.iter().map(|item| block_bytes(item.text.len())).sum::<usize>()
    }
}
