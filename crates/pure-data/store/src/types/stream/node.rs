//! A node of a stream: a listpack of entries with similar ids.
//!
//! ```text
//! master:  live │ deleted │ field count │ field … │ 0
//! entry:   flags │ ms │ sequence │ field count │ field, value … │ elements of this entry
//!          flags │ ms │ sequence │ value … │ elements of this entry          with the fields of the master
//! ```
//!
//! Times and sequence numbers are relative to the base of the node, which is the id of the first added entry.
//! A deleted entry stays in the node with a mark. The last element of each entry counts the elements before
//! it, so that the node can be read backwards. The 0 at the end of the master stops such a read. Source of
//! the layout: Redis 7.0 uses it in memory and in files.

use super::stored::NodeRef;
use shoal_formats::listpack::{
    At, CheckingIter, ELEMENT_OVERHEAD_MAX_BYTES, Element, Listpack, MAX_BYTES, Malformed,
};
use shoal_formats::stream_id::StreamId;
use shoal_formats::thin_bytes::Pack;

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;
/// The number of elements in an entry besides fields and values. These are flags, time and sequence.
const ENTRY_ELEMENTS: usize = 3;
/// The maximum number of elements in an entry or a master besides fields and values.
const EXTRA_ELEMENTS_MAX: usize = 5;

/// A listpack with a master and at least one entry, which may be deleted.
#[derive(Clone, Debug)]
pub(super) struct Node(Listpack);

/// A decision of [`Node::choose`] about an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Delete,
    Keep,
    /// Keep this entry and all later ones.
    Stop,
}

/// The places of the master's fields in a node.
#[derive(Clone, Copy, Debug)]
struct Master {
    field_count: usize,
    /// The first field, or the 0 at the end if the master has no fields.
    fields: At,
    end: At,
}

impl Node {
    /// Creates a node with one entry, whose id is the base of the node.
    /// `words` are alternating fields and values.
    pub(super) fn new(words: &[&[u8]]) -> Self {
        let mut listpack = Listpack::new();
        let fields = words.iter().step_by(2).map(|word| Element::of(word));
        let head = [1, 0, (words.len() / 2) as i64].map(Element::Integer);
        listpack.extend(head.into_iter().chain(fields).chain([Element::Integer(0)]));
        let mut node = Self(listpack);
        node.push_entry(SAME_FIELDS, (0, 0), words);
        node
    }

    /// Creates a node from the listpack of a file or from the network. Checks every element.
    /// Also returns the last id of an entry that is not deleted, or the base if all entries are deleted.
    ///
    /// # Errors
    /// The listpack is not a valid node with this base. Its counts are wrong, or its ids do not ascend.
    pub(super) fn from_bytes(bytes: &[u8], base: StreamId) -> Result<(Self, StreamId), Malformed> {
        let (listpack, last) = Listpack::read_from_bytes(bytes, |elements| Self::check(elements, base))?;
        Ok((Self(listpack), last))
    }

    /// Copies the listpack of another node.
    pub(super) fn of_checked(bytes: &[u8]) -> Self {
        Self(Listpack::from_bytes(bytes).expect("the bytes are those of a node"))
    }

    pub(super) fn listpack(&self) -> &Listpack {
        &self.0
    }

    /// Moves the node to a block that several nodes share.
    pub(super) fn pack(&mut self, pack: &mut Pack) {
        self.0.pack(pack);
    }

    /// Whether fields and values of `bytes` bytes fit into any node at all.
    pub(super) fn can_hold(words: usize, bytes: usize) -> bool {
        // A new node has all fields in its master. The first entry has only the values.
        bytes <= MAX_BYTES
            && bytes + (words + 2 * EXTRA_ELEMENTS_MAX) * ELEMENT_OVERHEAD_MAX_BYTES < MAX_BYTES
    }

    /// Whether the node has enough space for one more entry.
    pub(super) fn has_room(&self, words: usize, bytes: usize) -> bool {
        self.0.fits(words + EXTRA_ELEMENTS_MAX, bytes)
    }

    /// Appends an entry. Its id must be greater than the last one.
    pub(super) fn append(&mut self, base: StreamId, id: StreamId, words: &[&[u8]]) {
        let flags = if self.has_fields(words) { SAME_FIELDS } else { 0 };
        self.push_entry(flags, id.delta_from(base), words);
        let (live, _) = self.counts();
        self.set_integer(self.0.first(), live as i64 + 1);
    }

    fn has_fields(&self, words: &[&[u8]]) -> bool {
        let mut elements = self.0.iter().skip(2);
        elements.next() == Some(Element::Integer((words.len() / 2) as i64))
            && words.iter().step_by(2).all(|field| elements.next() == Some(Element::of(field)))
    }

    fn push_entry(&mut self, flags: i64, delta: (i64, i64), words: &[&[u8]]) {
        let field_count = words.len() / 2;
        let head = [flags, delta.0, delta.1].into_iter();
        if flags & SAME_FIELDS != 0 {
            let values = words.iter().skip(1).step_by(2).map(|word| Element::of(word));
            let count = (ENTRY_ELEMENTS + field_count) as i64;
            self.0.extend(head.map(Element::Integer).chain(values).chain([Element::Integer(count)]));
        } else {
            let head = head.chain([field_count as i64]).map(Element::Integer);
            let words = words.iter().map(|word| Element::of(word));
            let count = (ENTRY_ELEMENTS + 1 + 2 * field_count) as i64;
            self.0.extend(head.chain(words).chain([Element::Integer(count)]));
        }
    }

    /// The number of existing entries, and the number of entries with the deletion mark.
    pub(super) fn counts(&self) -> (u64, u64) {
        let first = self.0.first();
        let second = first.and_then(|at| self.0.next(at));
        (self.integer(first) as u64, self.integer(second) as u64)
    }

    /// The id of the last entry, which may be deleted.
    pub(super) fn last_id(&self, base: StreamId) -> Option<StreamId> {
        Walk::backward(NodeRef::Borrowed(self), base).previous_entry().map(|entry| entry.id)
    }

    /// The entries that `choose` wants to delete, from the first one on.
    /// Skips entries that are already deleted.
    pub(super) fn choose(
        &self,
        base: StreamId,
        mut choose: impl FnMut(StreamId) -> Choice,
    ) -> Vec<EntryStart> {
        let mut walk = Walk::forward(NodeRef::Borrowed(self), base);
        let mut places = Vec::new();
        while let Some(entry) = walk.next_entry() {
            if entry.is_deleted {
                continue;
            }
            match choose(entry.id) {
                Choice::Delete => places.push(entry.place()),
                Choice::Keep => {}
                Choice::Stop => break,
            }
        }
        places
    }

    /// Marks entries as deleted. They must not be deleted yet.
    pub(super) fn delete_all(&mut self, places: &[EntryStart]) {
        let marked = places.len() as u64;
        for place in places {
            // The additional bit does not change the length of the element.
            let flags = self.integer(Some(place.0));
            self.set_integer(Some(place.0), flags | DELETED);
        }
        let (live, deleted) = self.counts();
        // Set the second count first, because the first one may change its length.
        self.set_integer(self.0.first().and_then(|at| self.0.next(at)), (deleted + marked) as i64);
        self.set_integer(self.0.first(), live.saturating_sub(marked) as i64);
    }

    fn integer(&self, at: Option<At>) -> i64 {
        match at.map(|at| self.0.get(at)) {
            Some(Element::Integer(integer)) => integer,
            _ => 0,
        }
    }

    fn set_integer(&mut self, at: Option<At>, integer: i64) {
        if let Some(at) = at {
            self.0.replace_element(at, Element::Integer(integer));
        }
    }

    fn master(&self) -> Option<Master> {
        let live = self.0.first()?;
        let count = self.0.next(self.0.next(live)?)?;
        let field_count = self.integer(Some(count)) as usize;
        let fields = self.0.next(count)?;
        let end = self.skip(fields, field_count)?;
        Some(Master { field_count, fields, end })
    }

    fn skip(&self, from: At, count: usize) -> Option<At> {
        let mut at = from;
        for _ in 0..count {
            at = self.0.next(at)?;
        }
        Some(at)
    }

    /// Checks the node. Returns the last id of an entry that is not deleted, or the base if all entries are
    /// deleted. Deleted entries may have greater ids than later entries, because XSETID can lower the last
    /// id.
    #[inline(always)]
    fn check(elements: &mut CheckingIter<'_>, base: StreamId) -> Option<StreamId> {
        let live = natural(elements.next())?;
        let deleted = natural(elements.next())?;
        let master_fields = natural(elements.next())?;
        for _ in 0..master_fields {
            elements.next()?;
        }
        if natural(elements.next())? != 0 {
            return None;
        }
        let mut seen_live = 0;
        let mut seen_deleted = 0;
        let mut last = None;
        while let Some(element) = elements.next() {
            let flags = natural(Some(element))?;
            let ms = integer(elements.next())?;
            let sequence = integer(elements.next())?;
            let id = StreamId::at_delta(base, ms, sequence);
            let (words, own) = if flags as i64 & SAME_FIELDS != 0 {
                (master_fields, ENTRY_ELEMENTS)
            } else {
                let fields = natural(elements.next())?;
                (2 * fields, ENTRY_ELEMENTS + 1)
            };
            for _ in 0..words {
                elements.next()?;
            }
            if natural(elements.next())? != words + own {
                return None;
            }
            if flags as i64 & DELETED != 0 {
                seen_deleted += 1;
                continue;
            }
            seen_live += 1;
            if id < base || last.is_some_and(|last| id <= last) {
                return None;
            }
            last = Some(id);
        }
        let is_whole = live == seen_live && deleted == seen_deleted && live + deleted > 0;
        is_whole.then_some(last.unwrap_or(base))
    }
}

#[inline(always)]
fn integer(element: Option<Element<'_>>) -> Option<i64> {
    match element? {
        Element::Integer(integer) => Some(integer),
        Element::Bytes(_) => None,
    }
}

#[inline(always)]
fn natural(element: Option<Element<'_>>) -> Option<usize> {
    usize::try_from(integer(element)?).ok()
}

/// The start of an entry in its node.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryStart(At);

#[derive(Clone, Debug)]
pub struct StreamEntry<'a> {
    pub id: StreamId,
    pub(super) is_deleted: bool,
    node: NodeRef<'a>,
    flags: At,
    /// The first word. It is a value if the entry uses the fields of the master.
    words: At,
    field_count: usize,
    master_fields: Option<At>,
}

impl StreamEntry<'_> {
    pub(super) fn place(&self) -> EntryStart {
        EntryStart(self.flags)
    }

    pub fn field_count(&self) -> usize {
        self.field_count
    }

    /// The alternating fields and values.
    pub fn words(&self) -> impl Iterator<Item = Element<'_>> {
        let listpack = &self.node.0;
        let mut own = listpack.iter_from(self.words);
        let mut shared = self.master_fields.map(|at| listpack.iter_from(at));
        (0..2 * self.field_count).map_while(move |index| match &mut shared {
            Some(fields) if index % 2 == 0 => fields.next(),
            _ => own.next(),
        })
    }
}

/// An iterator over the entries of a node, including deleted ones.
#[derive(Clone, Debug)]
pub(super) struct Walk<'a> {
    node: NodeRef<'a>,
    base: StreamId,
    master: Option<Master>,
    /// The next element to read. Forwards, these are the flags of the next entry.
    /// Backwards, it is the last element of the previous entry.
    at: Option<At>,
}

impl<'a> Walk<'a> {
    /// Starts at the first entry.
    pub(super) fn forward(node: NodeRef<'a>, base: StreamId) -> Self {
        let master = node.master();
        let at = master.and_then(|master| node.0.next(master.end));
        Self { node, base, master, at }
    }

    /// Starts at or before the first entry from `start` on. A consumer that follows a stream wants one of the
    /// last entries, so the search begins at the nearer end.
    pub(super) fn forward_near(node: NodeRef<'a>, base: StreamId, start: StreamId) -> Self {
        let forward = Self::forward(node, base);
        let mut backward = Self { at: forward.node.0.last(), ..forward.clone() };
        let distance = |from: StreamId, to: StreamId| {
            to.ms.checked_sub(from.ms).map(|ms| (ms, to.sequence.wrapping_sub(from.sequence)))
        };
        let mut behind = None;
        while start > base
            && let Some(entry) = backward.previous_entry()
        {
            // Only the ids of live entries ascend.
            if entry.id < start && !entry.is_deleted {
                return Self { at: behind, ..forward };
            }
            if behind.is_none() && distance(base, start) < distance(start, entry.id) {
                break;
            }
            behind = Some(entry.flags);
        }
        forward
    }

    /// Starts at the last entry.
    pub(super) fn backward(node: NodeRef<'a>, base: StreamId) -> Self {
        Self { base, master: node.master(), at: node.0.last(), node }
    }

    pub(super) fn next_entry(&mut self) -> Option<StreamEntry<'a>> {
        let entry = self.entry_at(self.at?)?;
        let words = if entry.master_fields.is_some() { entry.field_count } else { 2 * entry.field_count };
        let end = self.node.skip(entry.words, words)?;
        self.at = self.node.0.next(end);
        Some(entry)
    }

    pub(super) fn previous_entry(&mut self) -> Option<StreamEntry<'a>> {
        let end = self.at?;
        let count = self.node.integer(Some(end));
        if count <= 0 {
            return None;
        }
        let mut flags = end;
        for _ in 0..count {
            flags = self.node.0.previous(flags)?;
        }
        self.at = self.node.0.previous(flags);
        self.entry_at(flags)
    }

    fn entry_at(&self, flags: At) -> Option<StreamEntry<'a>> {
        let listpack = &self.node.0;
        let master = self.master?;
        let bits = self.node.integer(Some(flags));
        let ms = listpack.next(flags)?;
        let sequence = listpack.next(ms)?;
        let id =
            StreamId::at_delta(self.base, self.node.integer(Some(ms)), self.node.integer(Some(sequence)));
        let after = listpack.next(sequence)?;
        let (words, field_count, master_fields) = if bits & SAME_FIELDS != 0 {
            (after, master.field_count, Some(master.fields))
        } else {
            (listpack.next(after)?, self.node.integer(Some(after)) as usize, None)
        };
        let is_deleted = bits & DELETED != 0;
        Some(StreamEntry {
            id,
            is_deleted,
            node: self.node.clone(),
            flags,
            words,
            field_count,
            master_fields,
        })
    }
}
