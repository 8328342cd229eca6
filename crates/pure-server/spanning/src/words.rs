//! The words of commands, messages and records. Large words are shared, and not copied.

use crate::message::{Memory, PartOf, SlotCommand, SpanId, StepKind};
use shoal_protocol::request::{ListedRequest, RequestList};
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::{OutputBuffer, OwnedRequest, Request, SlotRanges};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

/// The flags of a step, beside 1 for RESP3. Older nodes ignore those that they do not know.
const MEMORY_FLAGS: [(Memory, u8); 2] = [(Memory::Ignored, 2), (Memory::Needed, 4)];
const KIND_FLAGS: [(StepKind, u8); 3] =
    [(StepKind::Pipelined, 8), (StepKind::Scratch, 16), (StepKind::Linked, 128)];
const PART_FLAGS: [(PartOf, u8); 2] = [(PartOf::Rename, 32), (PartOf::Copy, 64)];

/// The words of a command. A clone shares them.
#[derive(Clone, Default)]
pub struct Words(Arc<RequestList>, ListedRequest);

impl Words {
    pub fn new(words: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        OwnedRequest::new(words).into()
    }

    /// The words of one request of a list.
    pub fn listed(list: &Arc<RequestList>, listed: ListedRequest) -> Self {
        Self(Arc::clone(list), listed)
    }

    /// The words at these indexes of a request.
    pub fn chosen(request: Request<'_>, indexes: impl Iterator<Item = usize> + Clone) -> Self {
        let bytes = own_bytes(request, indexes.clone());
        let mut owned = OwnedRequest::with_capacity(indexes.size_hint().0, bytes);
        indexes.for_each(|index| owned.push_from(request, index));
        owned.into()
    }

    /// Like [`Words::chosen`], for several commands. They share one allocation.
    pub fn parts<I: Iterator<Item = usize>>(
        request: Request<'_>,
        parts: impl Iterator<Item = I>,
    ) -> Vec<Self> {
        // A list takes only neighbouring words, so they get their new order first.
        let mut ordered =
            OwnedRequest::with_capacity(2 * request.len(), 2 * own_bytes(request, 0..request.len()));
        let mut ranges = Vec::with_capacity(request.len());
        for indexes in parts {
            let start = ordered.as_request().len();
            indexes.for_each(|index| ordered.push_from(request, index));
            ranges.push(start..ordered.as_request().len());
        }
        let ordered = ordered.as_request();
        let mut list = RequestList::with_capacity(ordered.len(), own_bytes(ordered, 0..ordered.len()));
        let listed = Vec::from_iter(ranges.into_iter().map(|range| list.push_words(ordered, range)));
        let list = Arc::new(list);
        listed.into_iter().map(|listed| Self::listed(&list, listed)).collect()
    }

    #[inline]
    pub fn request(&self) -> Request<'_> {
        self.0.get(self.1)
    }

    /// The word at `index`, or an empty slice if there is none.
    #[inline]
    pub fn get(&self, index: usize) -> &[u8] {
        self.request().argument(index)
    }

    pub fn count(&self) -> usize {
        self.request().len()
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.request().iter()
    }

    /// About the size of their memory.
    pub fn size_bytes(&self) -> usize {
        self.0.size_bytes(self.1) + self.count() * size_of::<Vec<u8>>()
    }
}

impl From<OwnedRequest> for Words {
    fn from(request: OwnedRequest) -> Self {
        let (list, listed) = RequestList::of(request);
        Self(Arc::new(list), listed)
    }
}

impl From<Request<'_>> for Words {
    fn from(request: Request<'_>) -> Self {
        let mut list = RequestList::default();
        let listed = list.push(request);
        Self(Arc::new(list), listed)
    }
}

impl PartialEq for Words {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Words {}

impl Hash for Words {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.iter().for_each(|word| word.hash(state));
    }
}

impl fmt::Debug for Words {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter().map(String::from_utf8_lossy)).finish()
    }
}

/// Writes an array of strings.
pub(crate) struct Writer<'a>(&'a mut OutputBuffer);

impl<'a> Writer<'a> {
    /// Begins an array for `count` single words and these steps.
    pub fn begin(output: &'a mut OutputBuffer, count: usize, steps: &[SlotCommand]) -> Self {
        let count = count + steps.iter().map(|step| 3 + step.words.count()).sum::<usize>();
        shoal_protocol::Reply::new(output, false).array(count);
        Self(output)
    }

    pub fn push(&mut self, word: &[u8]) -> &mut Self {
        shoal_protocol::Reply::new(self.0, false).bulk(word);
        self
    }

    #[inline]
    pub fn number(&mut self, number: impl itoa::Integer) -> &mut Self {
        match itoa::Buffer::new().format(number).as_bytes() {
            // Each step has three numbers, and most of them have one digit.
            &[digit] => self.0.extend(&[b'$', b'1', b'\r', b'\n', digit, b'\r', b'\n']),
            digits => _ = self.push(digits),
        }
        self
    }

    pub fn flag(&mut self, flag: bool) -> &mut Self {
        self.push(if flag { b"true" } else { b"false" })
    }

    pub fn slots(&mut self, slots: &SlotRanges) -> &mut Self {
        match slots.first() {
            Some(slot) if slots.len() == 1 => self.number(slot),
            _ => self.push(slots.with_commas().as_bytes()),
        }
    }

    /// Writes the text of [`SpanId`], without the cost of formatting.
    pub fn id(&mut self, id: SpanId) -> &mut Self {
        let mut text = [b'-'; 40];
        let digits = id.process.checked_ilog(16).unwrap_or(0) as usize + 1;
        for (digit, byte) in text[..digits].iter_mut().rev().enumerate() {
            *byte = b"0123456789abcdef"[(id.process >> (4 * digit)) as usize % 16];
        }
        let mut number = itoa::Buffer::new();
        let number = number.format(id.number).as_bytes();
        let end = digits + 1 + number.len();
        text[digits + 1..end].copy_from_slice(number);
        self.push(&text[..end])
    }

    /// Each step has its database, its flags, the number of its words, and these words.
    pub fn steps(&mut self, steps: &[SlotCommand]) -> &mut Self {
        for step in steps {
            let flags = u8::from(step.is_resp3)
                | flag_of(MEMORY_FLAGS, step.memory)
                | flag_of(KIND_FLAGS, step.kind)
                | flag_of(PART_FLAGS, step.part_of);
            let request = step.words.request();
            self.number(step.database).number(flags).number(request.len());
            request.write_words_to(self.0);
        }
        self
    }
}

/// Reads what a [`Writer`] has written.
pub(crate) struct Reader<'a> {
    request: Request<'a>,
    rest: Range<usize>,
}

impl<'a> Reader<'a> {
    /// Begins at the word with the index `first`.
    pub fn new(request: Request<'a>, first: usize) -> Self {
        Self { request, rest: first..request.len() }
    }

    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.rest.next().map(|index| self.request.argument(index))
    }

    pub fn value<T: FromStr>(&mut self) -> Option<T> {
        parse(self.next()?)
    }

    pub fn slot(&mut self) -> Option<u16> {
        self.value().filter(|slot| *slot < SLOT_COUNT)
    }

    pub fn slots(&mut self) -> Option<SlotRanges> {
        SlotRanges::parse(self.next()?)
    }

    pub fn id(&mut self) -> Option<SpanId> {
        let (process, number) = str::from_utf8(self.next()?).ok()?.split_once('-')?;
        Some(SpanId { process: u64::from_str_radix(process, 16).ok()?, number: number.parse().ok()? })
    }

    /// Takes all remaining words.
    pub fn steps(&mut self) -> Option<Vec<SlotCommand>> {
        // A usual step has three words, and three more for its database, flags and length.
        let mut steps = Vec::with_capacity(self.rest.len() / 6);
        let mut list = RequestList::with_capacity(self.rest.len() / 2, self.rest.len() * 8);
        while !self.rest.is_empty() {
            let database = self.number()?;
            let flags = u8::try_from(self.number()?).ok()?;
            let count = self.number().filter(|count| (1..=self.rest.len()).contains(count))?;
            steps.push((
                database,
                flags,
                list.push_words(self.request, self.rest.start..self.rest.start + count),
            ));
            self.rest.start += count;
        }
        let list = Arc::new(list);
        let step = |(database, flags, listed): (usize, u8, ListedRequest)| SlotCommand {
            database,
            is_resp3: flags & 1 != 0,
            memory: value_of(MEMORY_FLAGS, flags),
            kind: value_of(KIND_FLAGS, flags),
            part_of: value_of(PART_FLAGS, flags),
            words: Words::listed(&list, listed),
        };
        Some(steps.into_iter().map(step).collect())
    }

    #[inline]
    fn number(&mut self) -> Option<usize> {
        match self.next()? {
            &[digit @ b'0'..=b'9'] => Some(usize::from(digit - b'0')),
            word => parse(word),
        }
    }
}

pub(crate) fn parse<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// The size of the words at these indexes that a copy cannot share.
fn own_bytes(request: Request<'_>, indexes: impl Iterator<Item = usize>) -> usize {
    let own = indexes.filter(|&index| request.shared(index).is_none());
    own.map(|index| request.argument(index).len()).sum()
}

fn flag_of<T: Copy + Eq, const N: usize>(table: [(T, u8); N], value: T) -> u8 {
    table.into_iter().find(|(known, _)| *known == value).map_or(0, |(_, flag)| flag)
}

fn value_of<T: Default, const N: usize>(table: [(T, u8); N], flags: u8) -> T {
    table.into_iter().find(|(_, flag)| flags & flag != 0).map(|(value, _)| value).unwrap_or_default()
}
