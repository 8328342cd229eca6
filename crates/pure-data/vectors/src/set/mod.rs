//! The value of a key. The ids of its elements have no gaps, because the last element takes the id of a
//! removed one.

mod order;
mod projection;
mod records;
mod stored;

pub(crate) use projection::Projection;
pub(crate) use stored::TYPE;

use order::{Position, SortedNodes};
use records::{Record, Records};
use shoal_hnsw::{Element, Graph, NodeId, Space, Vector};
use shoal_protocol::size_class;
use shoal_store::digest::Digest;
use shoal_store::module::{FieldWriter, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::sharing::{Contents, Part};
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const M_RANGE: RangeInclusive<usize> = 4..=4096;
pub(crate) const DEFAULT_EF_CONSTRUCTION: usize = 200;
/// Larger values of M and EF are accepted, but work like these. They bound the time of a write.
const USED_M_MAX: usize = 128;
const USED_EF_MAX: usize = 4096;
/// Below this length, the squares of the numbers lose digits in an `f32`.
const PRECISE_NORM_MIN: f32 = 1e-16;

/// A vector of length 1 or 0, and its original length.
pub(crate) struct Normalised {
    pub vector: Vector,
    norm: f32,
}

impl Normalised {
    /// Returns `None` if a number or the length is not finite, or if the dimension is wrong.
    pub fn new(space: &Space, numbers: &[f32]) -> Option<Self> {
        // A sum in groups of four has the same last bit as the norms that Redis shows.
        let (groups, rest) = numbers.as_chunks::<4>();
        let sums = groups.iter().map(|group| group.iter().map(|number| number * number).sum());
        let mut norm = sums.chain(rest.iter().map(|number| number * number)).sum::<f32>().sqrt();
        if !(PRECISE_NORM_MIN..f32::INFINITY).contains(&norm) {
            norm = numbers.iter().map(|number| f64::from(*number) * f64::from(*number)).sum::<f64>().sqrt()
                as f32;
        }
        let norm = if norm == 0.0 { 1.0 } else { norm };
        let vector = space
            .from_numbers(&Vec::from_iter(numbers.iter().map(|number| f64::from(number / norm))))
            .ok()?;
        norm.is_finite().then_some(Self { vector, norm })
    }

    /// The substitute for a vector that is not finite. Redis accepts those, and its data must load.
    pub fn zero(space: &Space) -> Self {
        Self::new(space, &vec![0.0; space.dimension()]).expect("zeros are finite")
    }
}

#[derive(Clone, Debug)]
pub(crate) struct VectorSet {
    graph: Graph,
    records: Records,
    order: SortedNodes,
    projection: Option<Projection>,
    m: usize,
}

impl VectorSet {
    pub fn new(space: Space, m: usize, projection: Option<Projection>) -> Self {
        let graph = Graph::new(space, m.min(USED_M_MAX), DEFAULT_EF_CONSTRUCTION);
        Self { graph, records: Records::default(), order: SortedNodes::default(), projection, m }
    }

    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    pub fn space(&self) -> &Space {
        self.graph.space()
    }

    pub fn records(&self) -> &Records {
        &self.records
    }

    pub fn record(&self, node: NodeId) -> &Record {
        self.records.of(node)
    }

    pub fn projection(&self) -> Option<&Projection> {
        self.projection.as_ref()
    }

    pub fn m(&self) -> usize {
        self.m
    }

    pub fn len(&self) -> usize {
        self.graph.len()
    }

    pub fn find(&self, name: &[u8]) -> Option<NodeId> {
        self.seek(name).1
    }

    /// The names in ascending order, from the first for which `is_before` is false.
    pub fn names_from(&self, is_before: impl Fn(&[u8]) -> bool) -> impl Iterator<Item = &[u8]> {
        let start = self.order.seek(|node| is_before(self.record(node).name()));
        self.order.starting_at(start).map(|node| self.record(node).name())
    }

    pub fn vector(&self, node: NodeId) -> Vector {
        self.graph.vector(node).expect("each element has a node")
    }

    /// The numbers of an element, as near to the added ones as the quantisation allows.
    pub fn numbers(&self, node: NodeId) -> Vec<f32> {
        let norm = if self.space().element() == Element::Bin { 1.0 } else { self.record(node).norm };
        self.space().to_numbers(&self.vector(node)).iter().map(|number| *number as f32 * norm).collect()
    }

    /// Adds or changes an element, and returns whether it is new. Without `attributes`, the old ones stay.
    pub fn put(
        &mut self,
        name: &[u8],
        normalised: &Normalised,
        attributes: Option<&[u8]>,
        ef: usize,
    ) -> bool {
        let known = self.add_unlinked(name, normalised, attributes.unwrap_or_default()).err();
        if let Some(node) = known {
            let attributes = attributes.unwrap_or(self.record(node).attributes());
            self.records.put(node, Record::new(name, attributes, normalised.norm));
            if !self.graph.holds(node, &normalised.vector) {
                self.graph.replace(node, &normalised.vector, xxh3_64(name));
            }
        }
        self.graph.set_ef_construction(ef.min(USED_EF_MAX));
        while self.graph.link_next().is_some() {}
        known.is_none()
    }

    pub fn set_attributes(&mut self, node: NodeId, attributes: &[u8]) {
        let old = self.record(node);
        self.records.put(node, Record::new(old.name(), attributes, old.norm));
    }

    pub fn remove(&mut self, node: NodeId) {
        let last = self.graph.id_limit() - 1;
        let [removed, moved] = [node, last].map(|node| self.seek(self.record(node).name()).0);
        self.order.replace(moved, node);
        self.order.remove(removed);
        self.records.swap_remove(node, last);
        self.graph.swap_remove(node);
    }

    /// The error has the node that has this name already.
    fn add_unlinked(
        &mut self,
        name: &[u8],
        normalised: &Normalised,
        attributes: &[u8],
    ) -> Result<NodeId, NodeId> {
        let (position, known) = self.seek(name);
        known.map_or(Ok(()), Err)?;
        let node = self.graph.add(&normalised.vector, xxh3_64(name));
        self.records.put(node, Record::new(name, attributes, normalised.norm));
        self.order.insert(position, node);
        Ok(node)
    }

    fn seek(&self, name: &[u8]) -> (Position, Option<NodeId>) {
        let position = self.order.seek(|node| self.record(node).name() < name);
        (position, self.order.starting_at(position).next().filter(|node| self.record(*node).name() == name))
    }
}

impl ModuleValue for VectorSet {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, samples: usize) -> usize {
        let matrix_bytes = self.projection().map_or(0, |projection| projection.0.size_bytes());
        self.graph.size_bytes()
            + self.records.size_bytes(samples)
            + self.order.size_bytes(samples)
            + matrix_bytes
    }

    fn free_effort(&self) -> usize {
        self.len()
            + self.graph.free_effort()
            + self.projection().map_or(0, |projection| projection.0.page_count())
    }

    fn mix_into(&self, digest: &mut Digest) {
        self.header().iter().for_each(|number| digest.mix(&number.to_le_bytes()));
        if let Some(projection) = self.projection() {
            projection.write(&mut |piece| digest.mix(piece));
        }
        for node in self.order.starting_at(self.order.seek(|_| false)) {
            let record = self.record(node);
            let vector = self.graph.fingerprint(node).unwrap_or_default();
            let numbers =
                [vector, record.norm.to_bits().into(), record.name().len() as u64].map(u64::to_le_bytes);
            digest.mix(&[numbers.as_flattened(), record.name(), record.attributes()].concat());
        }
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        let continues = self.graph.move_blocks(at, mover).is_some()
            | self.records.move_page(at as usize, mover)
            | self.order.move_leaf(at as usize, mover)
            | self.projection.as_mut().is_some_and(|projection| projection.0.move_page(at as usize, mover));
        Next::or_end(continues.then(|| at + 1))
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        self.write(fields);
    }
}

/// The memory of a list of parts. With `samples` above 0, only about that many are measured.
fn parts_bytes<T: Contents>(parts: &Vec<Part<T>>, samples: usize) -> usize {
    let measured = parts.iter().step_by(parts.len().checked_div(samples).unwrap_or(1).max(1));
    let count = measured.len().max(1);
    let bytes = measured.map(|part| part.clone_bytes()).sum::<usize>();
    size_class(parts.capacity() * size_of::<Part<T>>()) + bytes / count * parts.len()
}

/// Moves a part for defragmentation, and with the first part also the list.
fn enter_part<'a, T: Contents + Default>(
    parts: &'a mut Vec<Part<T>>,
    index: usize,
    mover: &mut Mover<'_>,
) -> Option<&'a mut T> {
    if index == 0 {
        mover.vector(parts);
    }
    mover.enter(parts.get_mut(index)?)
}
