//! A large object. Each new field gets the next place, so the places keep the order of the fields.
//!
//! A removal leaves a hole. When there are more holes than fields, a sweep begins, which moves the fields
//! to the front. Each removal pays for a few steps of the sweep. So no command waits for all of it.

use super::block::{Block, Slot};
use super::defragment::Cursor;
use super::index::Index;
use super::{Child, Node, Value, hash, insert_exact, packed, part_bytes, slice_bytes};
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

const GROUP_PLACES: usize = 16;
/// An object with more groups has an index.
const SCANNED_GROUPS_MAX: usize = 4;
const SWEEP_STEPS_PER_REMOVAL: usize = 8;

#[derive(Clone, Debug, Default)]
pub struct Object {
    groups: Vec<Part<Group>>,
    index: Index,
    length: u32,
    /// The place of the next new field.
    end: u32,
    /// The holes that the running sweep has collected.
    gap: Option<Range<u32>>,
    /// The removals since [`Object::settle`].
    removals: u32,
    /// The memory of all groups.
    parts_bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Group {
    block: Block,
    /// The offset after each entry. A hole has no bytes.
    ends: [u32; GROUP_PLACES],
    /// One byte of the hash of each name.
    marks: [u8; GROUP_PLACES],
}

impl Object {
    pub fn len(&self) -> usize {
        self.length as usize
    }

    pub fn size_bytes(&self) -> usize {
        self.clone_bytes() + self.parts_bytes + self.index.parts_bytes()
    }

    /// Finds a field and its place.
    pub fn find(&self, name: &[u8]) -> Option<(usize, Node<'_>)> {
        let hash = hash(name);
        if self.is_indexed() {
            let place = self.index.first_with(hash)?;
            self.groups[place / GROUP_PLACES].fetch(place);
            return self.node_if_named(place, name).or_else(|| self.find_colliding(hash, name));
        }
        const ONES: u128 = u128::MAX / 255;
        for (at, group) in self.groups.iter().enumerate() {
            let differences =
                u128::from_le_bytes(group.marks) ^ u128::from_le_bytes([hash as u8; GROUP_PLACES]);
            // The top bit is set in each byte that is zero, and in few others.
            let mut candidates = differences.wrapping_sub(ONES) & !differences & ONES << 7;
            while candidates != 0 {
                let place = at * GROUP_PLACES + candidates.trailing_zeros() as usize / 8;
                if let Some(found) = self.node_if_named(place, name) {
                    return Some(found);
                }
                candidates &= candidates - 1;
            }
        }
        None
    }

    /// The first field at this place or after it.
    pub fn first_from(&self, place: usize) -> Option<Child<'_>> {
        (place..self.end as usize).find_map(|place| field(&self.groups, place))
    }

    #[inline]
    pub fn slot(&mut self, place: usize) -> Slot<'_> {
        let group = self.groups[place / GROUP_PLACES].edit();
        let start = group.value_start(place);
        group.block.slot(start)
    }

    /// Adds a field with a new name.
    pub fn push(&mut self, name: &[u8], value: Value) {
        let place = self.end as usize;
        let was_indexed = self.is_indexed();
        if place / GROUP_PLACES == self.groups.len() {
            insert_exact(&mut self.groups, place / GROUP_PLACES, Part::default());
            self.parts_bytes += part_bytes::<Group>();
        }
        self.fill(place, name, value);
        self.end += 1;
        self.length += 1;
        if self.is_indexed() {
            let new_places = if was_indexed { place } else { 0 }..=place;
            for child in new_places.filter_map(|place| field(&self.groups, place)) {
                self.index.insert(child.name, child.position, names(&self.groups));
            }
        }
    }

    /// Changes a field. It is removed if it becomes absent.
    pub fn edit(&mut self, place: usize, edit: &mut dyn FnMut(&mut Value)) {
        let (mut value, entry) = self.change(place, |group| group.take(place));
        edit(&mut value);
        if value.is_absent() {
            if self.is_indexed() {
                let name_at = names(&self.groups);
                self.index.remove(name_at(place), name_at);
            }
            self.length -= 1;
            self.removals += 1;
        }
        self.change(place, |group| {
            let start = if value.is_absent() { group.range(place).start } else { entry.start };
            group.replace(place, start..entry.end, &[], value);
        });
    }

    /// Continues the sweep.
    pub fn settle(&mut self) {
        let steps = std::mem::take(&mut self.removals) as usize * SWEEP_STEPS_PER_REMOVAL;
        let Some(mut gap) = self.gap.take().or((self.end - self.length > self.length).then_some(0..0)) else {
            return;
        };
        for place in (gap.end..self.end).take(steps) {
            gap.end += 1;
            if field(&self.groups, place as usize).is_some() {
                if gap.start < place {
                    self.move_field(place as usize, gap.start as usize);
                }
                gap.start += 1;
            }
        }
        if gap.end < self.end {
            self.gap = Some(gap);
            return;
        }
        self.end = gap.start;
        let kept = (self.end as usize).div_ceil(GROUP_PLACES);
        self.parts_bytes -= self.groups.drain(kept..).len() * part_bytes::<Group>();
        self.groups.shrink_to_fit();
        if !self.is_indexed() {
            self.index = Index::default();
        }
    }

    /// See [`Value::move_blocks`].
    pub fn move_blocks(&mut self, cursor: Cursor, mover: &mut Mover<'_>) -> u64 {
        if cursor.is_at_start() {
            mover.vector(&mut self.groups);
        }
        cursor.divide(self.groups.len() + self.index.page_count(), |at, cursor| {
            let Some(group) = self.groups.get_mut(at) else {
                self.index.move_page(at - self.groups.len(), mover);
                return cursor.end();
            };
            cursor.enter(group, mover, |group, cursor, mover| group.block.move_blocks(cursor, mover))
        })
    }

    fn is_indexed(&self) -> bool {
        self.groups.len() > SCANNED_GROUPS_MAX
    }

    #[inline(always)]
    fn node_if_named(&self, place: usize, name: &[u8]) -> Option<(usize, Node<'_>)> {
        field(&self.groups, place)
            .filter(|child| packed::is_same(child.name, name))
            .map(|child| (place, child.node))
    }

    #[cold]
    fn find_colliding(&self, hash: u32, name: &[u8]) -> Option<(usize, Node<'_>)> {
        self.node_if_named(self.index.find(hash, name, names(&self.groups))?, name)
    }

    fn change<R>(&mut self, place: usize, change: impl FnOnce(&mut Group) -> R) -> R {
        let group = self.groups[place / GROUP_PLACES].edit();
        self.parts_bytes -= group.block.size_bytes();
        let result = change(group);
        self.parts_bytes += group.block.size_bytes();
        result
    }

    /// Puts a field into a hole. The index does not change.
    fn fill(&mut self, place: usize, name: &[u8], value: Value) {
        let mut encoded = Vec::with_capacity(name.len() + 5);
        packed::push_string(&mut encoded, name);
        self.change(place, |group| {
            group.marks[place % GROUP_PLACES] = hash(name) as u8;
            group.replace(place, group.range(place), &encoded, value);
        });
    }

    fn move_field(&mut self, place: usize, hole: usize) {
        let name = names(&self.groups)(place).to_vec();
        if self.is_indexed() {
            self.index.set_place(&name, hole, names(&self.groups));
        }
        let value = self.change(place, |group| {
            let (value, _) = group.take(place);
            group.replace(place, group.range(place), &[], Value::default());
            value
        });
        self.fill(hole, &name, value);
    }
}

impl Group {
    #[inline(always)]
    fn range(&self, place: usize) -> Range<usize> {
        let at = place % GROUP_PLACES;
        (if at == 0 { 0 } else { self.ends[at - 1] as usize })..self.ends[at] as usize
    }

    /// Reads the first lines of the cache that an entry has. The search in its value then waits for the
    /// memory only once.
    #[inline]
    fn fetch(&self, place: usize) {
        let entry = &self.block.bytes()[self.range(place)];
        std::hint::black_box([64, 128, 192].map(|at| entry.get(at).copied()));
    }

    /// The offset of the value of a field.
    #[inline]
    fn value_start(&self, place: usize) -> usize {
        let start = self.range(place).start;
        start + packed::name(&self.block.bytes()[start..]).1
    }

    /// Takes the value of a field, and returns it with the range of its bytes. [`Group::replace`] must
    /// follow.
    fn take(&mut self, place: usize) -> (Value, Range<usize>) {
        let start = self.value_start(place);
        let (value, end) = self.block.take(start);
        (value, start..end)
    }

    fn replace(&mut self, place: usize, range: Range<usize>, name: &[u8], value: Value) {
        let before = self.block.bytes().len() as u32;
        self.block.replace(range, name, value);
        let growth = (self.block.bytes().len() as u32).wrapping_sub(before);
        self.ends[place % GROUP_PLACES..].iter_mut().for_each(|end| *end = end.wrapping_add(growth));
    }
}

impl Contents for Object {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.groups) + self.index.list_bytes()
    }
}

impl Contents for Group {
    fn clone_bytes(&self) -> usize {
        self.block.clone_bytes() + size_of::<Self>() - size_of::<Block>()
    }
}

/// The field at a place, unless it is a hole.
#[inline(always)]
fn field(groups: &[Part<Group>], place: usize) -> Option<Child<'_>> {
    let group = &*groups[place / GROUP_PLACES];
    let entry = Some(&group.block.bytes()[group.range(place)]).filter(|entry| !entry.is_empty())?;
    let (name, name_bytes) = packed::name(entry);
    Some(Child { position: place, name, node: group.block.node(&entry[name_bytes..]) })
}

/// A function that returns the name at a place. The place must not be a hole, but its value may be taken.
fn names<'a>(groups: &'a [Part<Group>]) -> impl Fn(usize) -> &'a [u8] + Copy {
    |place| {
        let group = &*groups[place / GROUP_PLACES];
        packed::name(&group.block.bytes()[group.range(place)]).0
    }
}
