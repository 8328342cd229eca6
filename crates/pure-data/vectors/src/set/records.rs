//! The names, attributes and norms of the elements, by the ids of their nodes.

use crate::filter::{BLOCK_ROWS, Columns};
use shoal_hnsw::NodeId;
use shoal_protocol::size_class;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};

const PAGE_ROWS: usize = 4 * BLOCK_ROWS;

#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// The name, and then the attributes.
    bytes: Box<[u8]>,
    name_bytes: usize,
    /// The length that the vector had before it was normalised.
    pub norm: f32,
}

impl Record {
    pub fn new(name: &[u8], attributes: &[u8], norm: f32) -> Self {
        Self { bytes: [name, attributes].concat().into(), name_bytes: name.len(), norm }
    }

    pub fn name(&self) -> &[u8] {
        &self.bytes[..self.name_bytes]
    }

    /// Empty if the element has none.
    pub fn attributes(&self) -> &[u8] {
        &self.bytes[self.name_bytes..]
    }
}

#[derive(Clone, Debug, Default)]
struct Page {
    records: Vec<Record>,
    columns: Columns,
    /// The heap memory of the records.
    text_bytes: usize,
}

impl Contents for Page {
    fn clone_bytes(&self) -> usize {
        let list_bytes = size_class(self.records.capacity() * size_of::<Record>());
        size_class(size_of::<usize>() + size_of::<Self>())
            + list_bytes
            + self.text_bytes
            + self.columns.size_bytes()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    pages: Vec<Part<Page>>,
    attribute_count: usize,
}

impl Records {
    pub fn of(&self, node: NodeId) -> &Record {
        &self.pages[node as usize / PAGE_ROWS].records[node as usize % PAGE_ROWS]
    }

    /// The columns that describe a node, and its row in them.
    pub fn columns(&self, node: NodeId) -> (&Columns, usize) {
        (&self.pages[node as usize / PAGE_ROWS].columns, node as usize % PAGE_ROWS)
    }

    /// The number of elements with attributes.
    pub fn attribute_count(&self) -> usize {
        self.attribute_count
    }

    /// Replaces a record, or appends the next one. Returns the old record.
    pub(super) fn put(&mut self, node: NodeId, record: Record) -> Record {
        let index = node as usize / PAGE_ROWS;
        let row = node as usize % PAGE_ROWS;
        if index == self.pages.len() {
            self.pages.push(Part::default());
        }
        let page = self.pages[index].edit();
        if row == page.records.len() {
            page.records.reserve_exact((row + 1).next_power_of_two() - row);
            page.records.push(Record::new(b"", b"", 0.0));
        }
        page.columns.set(row, page.records.len(), record.attributes());
        let heap_bytes =
            |record: &Record| if record.bytes.is_empty() { 0 } else { size_class(record.bytes.len()) };
        page.text_bytes += heap_bytes(&record);
        self.attribute_count += usize::from(!record.attributes().is_empty());
        let old = std::mem::replace(&mut page.records[row], record);
        page.text_bytes -= heap_bytes(&old);
        self.attribute_count -= usize::from(!old.attributes().is_empty());
        old
    }

    /// Removes a record, and moves the last one to its place.
    pub(super) fn swap_remove(&mut self, node: NodeId, last: NodeId) {
        let moved = self.put(last, Record::new(b"", b"", 0.0));
        self.pages[last as usize / PAGE_ROWS].edit().records.pop();
        self.pages.pop_if(|page| page.records.is_empty());
        if node != last {
            self.put(node, moved);
        }
    }

    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        super::parts_bytes(&self.pages, samples)
    }

    /// Returns false if the page does not exist.
    pub(super) fn move_page(&mut self, index: usize, mover: &mut Mover<'_>) -> bool {
        if let Some(page) = super::enter_part(&mut self.pages, index, mover) {
            mover.vector(&mut page.records);
            page.records.iter_mut().for_each(|record| mover.flat(&mut record.bytes, |bytes| bytes));
            page.columns.move_blocks(mover);
        }
        index < self.pages.len()
    }
}
