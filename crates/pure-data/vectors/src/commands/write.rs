//! VADD, VREM and VSETATTR.

use super::{
    BAD_DIMENSION, EF_RANGE, NOT_FINITE, project, take_dimension, take_in, take_numbers, wrong_dimension,
};
use crate::set::{DEFAULT_EF_CONSTRUCTION, M_RANGE, Normalised, Projection, VectorSet};
use shoal_hnsw::{Element, Metric, NODES_MAX, NodeId, Space};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_store::module::Module;
use shoal_store::{Change, Found, KeyContext};

const DEFAULT_M: usize = 16;
const QUANTISATIONS: [(&str, Element); 3] =
    [("NOQUANT", Element::F32), ("Q8", Element::Q8), ("BIN", Element::Bin)];
/// The most weights of a projection that a client can choose. Each VADD multiplies all of them.
const WEIGHTS_MAX: usize = 1 << 24;

pub(crate) fn add(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let addition = Addition::parse(arguments)?;
    let from_primary = context.access.from_primary;
    if let Some(found) = context.find_module_for_write::<VectorSet>(key)? {
        return context.edit_module(found, key, |set: &mut VectorSet, editor| {
            editor.reply.boolean(addition.apply(set, from_primary)?);
            Ok(Change::QUIET)
        });
    }
    let mut set = addition.empty_set(context)?;
    addition.apply(&mut set, from_primary)?;
    context.store(None, key, Module::new(set).into(), None, Change::QUIET);
    context.reply.boolean(true);
    Ok(())
}

pub(crate) fn remove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let Some((found, node)) = find_and_reply(context, key, arguments.take()?)? else { return Ok(()) };
    if context.read_module(found, |set: &VectorSet, _| set.len() == 1) {
        context.remove(found, key, Change::QUIET);
        return Ok(());
    }
    context.edit_module(found, key, |set: &mut VectorSet, _| {
        set.remove(node);
        Ok(Change::QUIET)
    })
}

pub(crate) fn set_attributes(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let attributes = arguments.take()?;
    let Some((found, node)) = find_and_reply(context, key, name)? else { return Ok(()) };
    context.edit_module(found, key, |set: &mut VectorSet, _| {
        set.set_attributes(node, attributes);
        Ok(Change::QUIET)
    })
}

/// Finds an element for a write, and replies whether it exists.
fn find_and_reply(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    name: &[u8],
) -> Result<Option<(Found, NodeId)>, ErrorReply> {
    let found = context.find_module_for_write::<VectorSet>(key)?;
    let node = found.and_then(|found| context.read_module(found, |set: &VectorSet, _| set.find(name)));
    context.reply.boolean(node.is_some());
    Ok(found.zip(node))
}

struct Addition<'a> {
    reduced: Option<usize>,
    numbers: Vec<f32>,
    name: &'a [u8],
    element: Element,
    m: usize,
    ef: usize,
    attributes: Option<&'a [u8]>,
}

impl<'a> Addition<'a> {
    fn parse(mut arguments: Arguments<'a>) -> Result<Self, ErrorReply> {
        let reduced = arguments.take_keyword("REDUCE").then(|| take_dimension(&mut arguments)).transpose()?;
        let numbers = take_numbers(&mut arguments)?;
        if reduced > Some(numbers.len()) {
            return Err(
                "ERR invalid vector specification: REDUCE cannot exceed the vector's dimension".into()
            );
        }
        let name = arguments.take_optional().ok_or_else(|| errors::wrong_arity("vadd"))?;
        let mut element = Element::Q8;
        let mut m = DEFAULT_M;
        let mut ef = DEFAULT_EF_CONSTRUCTION;
        let mut attributes = None;
        while !arguments.is_empty() {
            if let Some(chosen) = arguments.take_choice(QUANTISATIONS) {
                element = chosen;
            } else if arguments.take_option("EF") {
                ef = take_in(&mut arguments, EF_RANGE).ok_or("ERR invalid EF")?;
            } else if arguments.take_option("M") {
                m = take_in(&mut arguments, M_RANGE).ok_or("ERR invalid M")?;
            } else if arguments.take_option("SETATTR") {
                attributes = arguments.take_optional();
            } else if !arguments.take_keyword("CAS") {
                return Err("ERR invalid option after element".into());
            }
        }
        Ok(Self { reduced, numbers, name, element, m, ef, attributes })
    }

    fn empty_set(&self, context: &KeyContext<'_, '_>) -> Result<VectorSet, ErrorReply> {
        let inputs = self.numbers.len();
        let space = Space::new(self.element, Metric::InnerProduct, self.reduced.unwrap_or(inputs))
            .ok_or(BAD_DIMENSION)?;
        let weights = inputs * self.reduced.unwrap_or(0);
        if weights > WEIGHTS_MAX && !context.access.from_primary {
            return Err(format!(
                "ERR the product of both dimensions of REDUCE must be at most {WEIGHTS_MAX}"
            )
            .into());
        }
        let matrix_bytes = (weights * size_of::<f32>()) as u64;
        context.room()(matrix_bytes, matrix_bytes)?;
        Ok(VectorSet::new(space, self.m, self.reduced.map(|outputs| Projection::standard(inputs, outputs))))
    }

    /// Returns whether the element is new. An error leaves the set unchanged.
    fn apply(self, set: &mut VectorSet, from_primary: bool) -> Result<bool, ErrorReply> {
        let space = *set.space();
        if self.element != space.element() {
            return Err("ERR asked quantization mismatch with existing vector set".into());
        } else if self.m != set.m() {
            return Err("ERR asked M value mismatch with existing vector set".into());
        } else if set.len() == NODES_MAX {
            return Err("ERR the vector set is full".into());
        }
        let fits = self.numbers.len() == space.dimension();
        let numbers = match (set.projection(), self.reduced) {
            (None, None) if fits => self.numbers,
            (None, Some(_)) if fits => {
                return Err("ERR cannot add projection to existing set without projection".into());
            }
            (Some(projection), Some(outputs)) if outputs == space.dimension() => {
                project(projection, &self.numbers)?
            }
            _ => return Err(wrong_dimension(set, self.numbers.len())),
        };
        let normalised =
            Normalised::new(&space, &numbers).or_else(|| from_primary.then(|| Normalised::zero(&space)));
        Ok(set.put(self.name, &normalised.ok_or(NOT_FINITE)?, self.attributes, self.ef))
    }
}
