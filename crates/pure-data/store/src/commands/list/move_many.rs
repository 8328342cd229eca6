//! LMOVEM and BLMOVEM, which move several elements. Source of the rules: the documentation of Redis 8.10.
//!
//! Replicas get a pop and a push instead, which servers of all versions know.

use super::{shrink, take_end};
use crate::commands::pop::{NO_COUNT, wait};
use crate::commands::timeout::timeout_ms;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::entry::Text;
use crate::types::list::{End, NewElement};
use crate::types::{Collection, List, Type};
use shoal_protocol::{Arguments, ErrorReply, Outcome, SharedBytes, errors};

struct Move<'q> {
    source: &'q [u8],
    destination: &'q [u8],
    from: End,
    to: End,
    count: usize,
    /// `EXACTLY`: a shorter list gives no element.
    is_exact: bool,
    /// `BULK`: the elements have the same order in both lists.
    keeps_order: bool,
}

/// An element on its way. A long one keeps its shared block.
enum Moved {
    Copied(Vec<u8>),
    Shared(SharedBytes),
}

pub(crate) fn lmovem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let order = Move::take(&mut arguments)?.with_amount(arguments)?;
    if !order.run(context)? {
        context.reply.null_array();
    }
    Ok(())
}

pub(crate) fn blmovem(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let order = Move::take(&mut arguments)?;
    let timeout_ms = timeout_ms(context.now, arguments.take()?)?;
    let order = order.with_amount(arguments)?;
    if !order.run(context)? {
        wait(context, Type::List, &[order.source], timeout_ms);
    }
    Ok(())
}

impl<'q> Move<'q> {
    fn take(arguments: &mut Arguments<'q>) -> Result<Self, ErrorReply> {
        Ok(Self {
            source: arguments.take()?,
            destination: arguments.take()?,
            from: take_end(arguments)?,
            to: take_end(arguments)?,
            count: 1,
            is_exact: false,
            keeps_order: true,
        })
    }

    fn with_amount(mut self, mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        match arguments.remaining() {
            0 => return Ok(self),
            3 => {}
            _ => return Err(errors::SYNTAX),
        }
        self.is_exact = arguments.take_choice([("COUNT", false), ("EXACTLY", true)]).ok_or(errors::SYNTAX)?;
        self.count = arguments.take_count(1, NO_COUNT)?;
        self.keeps_order = arguments.take_choice([("OBO", false), ("BULK", true)]).ok_or(errors::SYNTAX)?;
        Ok(self)
    }

    /// Returns false, and writes no reply, if the source has too few elements.
    fn run(&self, context: &mut KeyContext<'_, '_>) -> Result<bool, ErrorReply> {
        let Some(found) = context.find_collection_for_write::<List>(self.source)? else { return Ok(false) };
        let length = context.keyspace.collection::<List>(context.database_index, found).len();
        if self.is_exact && length < self.count {
            return Ok(false);
        }
        // The destination is checked before anything changes, because it may have another type.
        context.find_collection_for_write::<List>(self.destination)?;
        // If the destination has expired, its deletion may have moved the source.
        let found = context.find(self.source).unwrap_or(found);
        let elements = self.copy(&context.keyspace.collection::<List>(context.database_index, found));
        context.reply.array(elements.len());
        for element in &elements {
            match element {
                Moved::Copied(bytes) => context.reply.bulk(bytes),
                Moved::Shared(shared) => context.reply.bulk_shared(shared),
            }
        }
        if self.source != self.destination {
            self.push(context, self.to, &elements)?;
            self.pop(context, elements.len())?;
        } else if elements.len() < length {
            self.pop(context, elements.len())?;
            self.push(context, self.to, &elements)?;
        } else {
            // The list must never be empty, because it would lose its expiry. No old element stays, so both
            // ends give the same result.
            self.push(context, self.from.other(), &elements)?;
            self.pop(context, length)?;
        }
        Ok(true)
    }

    /// The elements to move, in the order that they will have in the destination.
    fn copy(&self, source: &List) -> Vec<Moved> {
        let count = self.count.min(source.len());
        let first = if self.from == End::Head { 0 } else { source.len() - count };
        let mut elements = Vec::with_capacity(count);
        source.visit_range(first, count, End::Tail, |text| {
            elements.push(match text {
                Text::Shared(shared) => Moved::Shared(shared.clone()),
                text => Moved::Copied(text.to_vec()),
            });
        });
        if !self.keeps_order && self.from == self.to {
            elements.reverse();
        }
        elements
    }

    fn push(&self, context: &mut KeyContext<'_, '_>, end: End, elements: &[Moved]) -> Outcome {
        let mut elements = Vec::from_iter(elements.iter().map(Moved::as_new));
        if end == End::Head {
            elements.reverse();
        }
        let found = context.find_or_insert::<List>(self.destination)?;
        context.edit(found, self.destination, |list: &mut List, Editor { settings, .. }| {
            let bytes = elements.iter().map(|element| element.bytes.len()).sum();
            list.make_room(elements.len(), bytes, settings.limits);
            elements.iter().for_each(|element| list.push(end, *element, settings.limits));
            Ok(Change::new(EventClass::List, end.push_event()).counted_as(0))
        })?;
        let words = elements.iter().map(|element| element.bytes);
        context.propagate_instead([end.push_command(), self.destination].into_iter().chain(words));
        Ok(())
    }

    fn pop(&self, context: &mut KeyContext<'_, '_>, count: usize) -> Outcome {
        let found = context.find(self.source).ok_or(errors::NO_SUCH_KEY)?;
        let mut removed = None;
        context.edit(found, self.source, |list: &mut List, Editor { settings, .. }| {
            removed = list.remove_range(if self.from == End::Head { 0 } else { list.len() - count }, count);
            shrink(list, settings.limits);
            Ok(Change::new(EventClass::List, self.from.pop_event()).times(count))
        })?;
        context.discard_removed(removed);
        let mut text = itoa::Buffer::new();
        context.propagate_instead([self.from.pop_command(), self.source, text.format(count).as_bytes()]);
        Ok(())
    }
}

impl Moved {
    fn as_new(&self) -> NewElement<'_> {
        match self {
            Self::Copied(bytes) => NewElement::new(bytes),
            Self::Shared(shared) => NewElement { bytes: shared, shared: Some(shared) },
        }
    }
}
