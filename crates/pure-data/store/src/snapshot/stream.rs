//! Streams in files: first the nodes, then the groups with their pending entries and consumers, then the
//! records of idempotent XADD.

use super::build_options::BuildOptions;
use crate::bad_value::{BadValue, WRONG_PART};
use crate::hasher::Hasher;
use crate::types::stream::{Consumer, ConsumerId, Group, Idempotence, Log, Pending, StreamId, Window};
use crate::types::{Collection, Stream};
use crate::value_sink::{Payload, ValueSink};
use shoal_formats::dump_payload::PayloadWriter;
use shoal_formats::listpack::Malformed;
use shoal_formats::rdb::{Element, RdbElement, StreamMeta, ValueLayout};
use shoal_protocol::Features;
use std::collections::BTreeMap;

const MALFORMED_NODE: BadValue = BadValue::Malformed("Stream listpack integrity check failed");
const WRONG_META: BadValue = BadValue::Malformed("a stream's length or last id does not fit its entries");
const DUPLICATE_GROUP: BadValue = BadValue::Malformed("Duplicated consumer group name loading a stream");
const DUPLICATE_CONSUMER: BadValue = BadValue::Malformed("Duplicate stream consumer detected");
const DUPLICATE_PENDING: BadValue = BadValue::Malformed("a pending entry of a group is there twice");
const NOT_PENDING: BadValue = BadValue::Malformed("a pending entry of a consumer is not one of the group's");
const WITHOUT_CONSUMER: BadValue = BadValue::Malformed("a pending entry of a group has no consumer");
const WRONG_WINDOW: BadValue =
    BadValue::Malformed("a stream's idmp-duration or idmp-maxsize is out of range");
const WRONG_RECORD: BadValue = BadValue::Malformed("a record of an idempotent message is there twice");

/// The first RDB version that stores the active times of consumers.
const ACTIVE_TIMES_SINCE: u16 = 11;
/// The value for a time that never happened or a number that is not known.
const NEVER: i64 = -1;

/// Writes a stream. `default_window` is the window of the directives.
pub(super) fn emit(stream: &Stream, rdb_version: u16, default_window: Window, sink: &mut impl ValueSink) {
    emit_with(stream, stream.log(), rdb_version, default_window, &|_| true, sink);
}

/// The payload of a stream that never had entries, with the groups and records of this one. `has_pending`
/// chooses their pending entries.
pub(super) fn dump_frame(
    stream: &Stream,
    rdb_version: u16,
    default_window: Window,
    has_pending: &dyn Fn(StreamId) -> bool,
) -> Vec<u8> {
    let mut writer = PayloadWriter::new(rdb_version, false);
    emit_with(
        stream,
        &Log::default(),
        rdb_version,
        default_window,
        has_pending,
        &mut Payload(&mut writer, usize::MAX),
    );
    writer.finish()
}

/// An upper bound for the length of [`dump_frame`].
pub(super) fn frame_max_bytes(stream: &Stream) -> usize {
    /// The numbers and ids of a group, a consumer, a pending entry, a producer or a record.
    const PART_BYTES: usize = 64;
    let mut bytes = 2 * PART_BYTES;
    for (name, group) in stream.groups() {
        bytes += name.len() + (1 + group.pending_len()) * PART_BYTES;
        bytes += group.consumers().map(|consumer| consumer.name().len() + PART_BYTES).sum::<usize>();
    }
    for (name, records) in stream.idempotence().into_iter().flat_map(Idempotence::producers) {
        bytes +=
            name.len() + PART_BYTES + records.map(|(message, _)| message.len() + PART_BYTES).sum::<usize>();
    }
    bytes
}

fn emit_with(
    stream: &Stream,
    log: &Log,
    rdb_version: u16,
    default_window: Window,
    has_pending: &dyn Fn(StreamId) -> bool,
    sink: &mut impl ValueSink,
) {
    let layout = match rdb_version {
        _ if stream.feature().has(Features::REDIS_8_8) => ValueLayout::Stream5,
        ACTIVE_TIMES_SINCE.. => ValueLayout::Stream3,
        _ => ValueLayout::Stream2,
    };
    sink.open(layout, log.node_count() as u64);
    for (id, listpack) in log.nodes() {
        sink.element(&Element::StreamNode { id, listpack: &listpack });
    }
    sink.element(&Element::StreamMeta(StreamMeta {
        length: log.len(),
        last_id: log.last_id(),
        history: Some(log.history()),
        groups: stream.group_count() as u64,
    }));
    for (name, group) in stream.groups() {
        emit_group(name, group, has_pending, sink);
        if layout == ValueLayout::Stream5 {
            let mut unowned = group.unowned();
            unowned.retain(|(id, _)| has_pending(*id));
            sink.element(&Element::Unowned { count: unowned.len() as u64 });
            unowned.into_iter().for_each(|(id, _)| sink.element(&Element::UnownedPending { id }));
        }
    }
    if layout == ValueLayout::Stream5 {
        emit_idempotence(stream.idempotence(), default_window, sink);
    }
}

fn emit_idempotence(records: Option<&Idempotence>, default_window: Window, sink: &mut impl ValueSink) {
    let Window { duration_s, records_max } = records.map_or(default_window, Idempotence::window);
    let producers = records.map_or(0, |records| records.producers().len() as u64);
    sink.element(&Element::Idempotence { duration_s, records_max, producers });
    for (name, records) in records.into_iter().flat_map(Idempotence::producers) {
        sink.element(&Element::Producer { name, records: records.len() as u64 });
        records.for_each(|(message, id)| sink.element(&Element::ProducerRecord { message, id }));
    }
    let (added, duplicates) = records.map_or((0, 0), |records| (records.added, records.duplicates));
    sink.element(&Element::IdempotenceCounters { added, duplicates });
}

fn emit_group(name: &[u8], group: &Group, has_pending: &dyn Fn(StreamId) -> bool, sink: &mut impl ValueSink) {
    let last_id = group.last_id;
    let entries_read = group.entries_read;
    let pending = || group.pending_from(StreamId::MIN).filter(|(id, _)| has_pending(*id));
    sink.element(&Element::Group { name, last_id, entries_read, pending: pending().count() as u64 });
    for (id, Pending { delivered_ms, deliveries, .. }) in pending() {
        sink.element(&Element::GroupPending { id, delivered_ms, deliveries });
    }
    sink.element(&Element::Consumers { count: group.consumer_count() as u64 });
    for consumer in group.consumers() {
        let &Consumer { seen_ms, active_ms, .. } = consumer;
        let ids = || consumer.pending_from(StreamId::MIN).filter(|id| has_pending(*id));
        let pending = ids().count() as u64;
        sink.element(&Element::Consumer { name: consumer.name(), seen_ms, active_ms, pending });
        for id in ids() {
            sink.element(&Element::ConsumerPending { id });
        }
    }
}

/// Builds a stream from single parts.
#[derive(Debug)]
pub(super) struct Builder {
    /// The nodes so far.
    log: Log,
    /// The stream, after all nodes and the metadata were added.
    stream: Option<Stream>,
    group: Option<OpenGroup>,
    /// The producer whose records come next.
    producer: Vec<u8>,
    /// The window of the directives.
    default_window: Window,
    hasher: Hasher,
    compresses: bool,
}

/// A consumer group that is not complete yet.
#[derive(Debug)]
struct OpenGroup {
    name: Box<[u8]>,
    group: Group,
    /// Pending entries whose consumer has not been read yet, with the time and number of their deliveries.
    unassigned: BTreeMap<StreamId, (i64, u64)>,
    consumer: Option<ConsumerId>,
}

impl Builder {
    pub(super) fn new(options: &BuildOptions) -> Self {
        let default_window = options.limits.stream_idmp;
        let hasher = options.hasher;
        Self {
            log: Log::default(),
            stream: None,
            group: None,
            producer: Vec::new(),
            default_window,
            hasher,
            compresses: options.compresses,
        }
    }

    pub(super) fn element(&mut self, element: &RdbElement<'_>) -> Result<(), BadValue> {
        match (*element, &mut self.stream, &mut self.group) {
            (Element::StreamNode { id, listpack }, None, _) => {
                let pushed = self.log.push_node(id, listpack);
                if self.compresses {
                    self.log.shrink_newest();
                }
                pushed.map_err(|Malformed| MALFORMED_NODE)
            }
            (Element::StreamMeta(meta), stream @ None, _) => {
                let mut log = std::mem::take(&mut self.log);
                log.complete(meta.length, meta.last_id, meta.history).map_err(|Malformed| WRONG_META)?;
                *stream = Some(Stream::new(log));
                Ok(())
            }
            (Element::Group { name, last_id, entries_read, .. }, Some(stream), group) => {
                close_group(stream, group.take())?;
                let entries_read = match entries_read {
                    Some(read) => Some(read).filter(|read| *read != NEVER),
                    None => stream.log().entries_up_to(last_id),
                };
                *group = Some(OpenGroup {
                    name: name.into(),
                    group: Group::new(last_id, entries_read),
                    unassigned: BTreeMap::new(),
                    consumer: None,
                });
                Ok(())
            }
            (Element::Idempotence { duration_s, records_max, .. }, Some(stream), _) => {
                if !Window::DURATIONS_S.contains(&duration_s) || !Window::SIZES.contains(&records_max) {
                    return Err(WRONG_WINDOW);
                }
                *stream.idempotence_mut() =
                    Some(Box::new(Idempotence::new(Window { duration_s, records_max }, self.hasher)));
                Ok(())
            }
            (Element::Producer { name, .. }, Some(_), _) => {
                name.clone_into(&mut self.producer);
                Ok(())
            }
            (Element::ProducerRecord { message, id }, Some(stream), _) => {
                let records = stream.idempotence_mut().as_mut().ok_or(WRONG_PART)?;
                if records.find(&self.producer, message).is_some() {
                    return Err(WRONG_RECORD);
                }
                records.add(&self.producer, message, id);
                Ok(())
            }
            (Element::IdempotenceCounters { added, duplicates }, Some(stream), _) => {
                let records = stream.idempotence_mut().as_mut().ok_or(WRONG_PART)?;
                records.added = added;
                records.duplicates = duplicates;
                // Redis writes these parts for all streams.
                // An ordinary stream must stay readable for older servers.
                if records.window() == self.default_window && records.record_count() == 0 && added == 0 {
                    *stream.idempotence_mut() = None;
                }
                Ok(())
            }
            (element, _, Some(group)) => group.element(element),
            _ => Err(WRONG_PART),
        }
    }

    pub(super) fn finish(self) -> Result<Stream, BadValue> {
        let mut stream = self.stream.ok_or(WRONG_PART)?;
        close_group(&mut stream, self.group)?;
        Ok(stream)
    }
}

impl OpenGroup {
    fn element(&mut self, element: RdbElement<'_>) -> Result<(), BadValue> {
        match (element, self.consumer) {
            (Element::GroupPending { id, delivered_ms, deliveries }, None) => {
                let before = self.unassigned.insert(id, (delivered_ms, deliveries));
                before.map_or(Ok(()), |_| Err(DUPLICATE_PENDING))
            }
            (Element::Consumers { .. }, None) | (Element::Unowned { .. }, _) => Ok(()),
            (Element::UnownedPending { id }, _) => {
                let (_, deliveries) = self.unassigned.remove(&id).ok_or(NOT_PENDING)?;
                self.group.deliver(id, Pending { consumer: None, delivered_ms: 0, deliveries });
                Ok(())
            }
            (Element::Consumer { name, seen_ms, active_ms, .. }, _) => {
                let id = self.group.add_consumer(name, seen_ms).ok_or(DUPLICATE_CONSUMER)?;
                // Old formats do not store the active time. The seen time is the best estimate.
                let active_ms = active_ms.unwrap_or(seen_ms);
                self.group.consumer_mut(id).active_ms = Some(active_ms).filter(|at| *at != NEVER);
                self.consumer = Some(id);
                Ok(())
            }
            (Element::ConsumerPending { id }, Some(consumer)) => {
                let (delivered_ms, deliveries) = self.unassigned.remove(&id).ok_or(NOT_PENDING)?;
                self.group.deliver(id, Pending { consumer: Some(consumer), delivered_ms, deliveries });
                Ok(())
            }
            _ => Err(WRONG_PART),
        }
    }
}

fn close_group(stream: &mut Stream, group: Option<OpenGroup>) -> Result<(), BadValue> {
    let Some(OpenGroup { name, group, unassigned, .. }) = group else { return Ok(()) };
    if !unassigned.is_empty() {
        return Err(WITHOUT_CONSUMER);
    }
    if stream.add_group(&name, group) { Ok(()) } else { Err(DUPLICATE_GROUP) }
}
