//! The samples of a series, with the settings that govern them.
//!
//! The retention frees only whole chunks. So the first chunk can hold expired samples, which nothing shows.
//! They are removed before any change that would show them again. Therefore the borders of chunks have no
//! effect on the data. These borders depend only on the stored form and on the commands.

use crate::Sample;
use crate::chunk::Chunk;
use crate::chunk_list::ChunkList;
use crate::codec::State;
use crate::settings::Settings;
use shoal_store::module::prefetch;
use shoal_store::mover::{Mover, Next};
use shoal_store::sharing::{Contents, Part};

pub(crate) type Scan<'a> = Box<dyn Iterator<Item = Sample> + 'a>;

#[derive(Clone, Debug)]
pub(crate) struct Samples {
    settings: Settings,
    closed: ChunkList,
    /// The newest chunk. It is empty only if the series is empty.
    open: Part<Chunk>,
    /// The state of `open` before its last sample, if the counts fit. A counter changes that sample often.
    before_last: State,
}

/// The samples that a deletion has found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Removed {
    pub count: usize,
    pub first_ms: i64,
    pub last_ms: i64,
}

impl Samples {
    pub fn new(settings: Settings) -> Self {
        let open = Chunk::new(settings.encoding());
        Self { settings, closed: ChunkList::default(), before_last: *open.end(), open: Part::new(open) }
    }

    #[inline]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Changes the settings, except the encoding.
    pub fn configure(&mut self, settings: Settings) {
        if settings.retention_ms != self.settings.retention_ms {
            self.remove_expired_samples();
        }
        self.settings = Settings { is_compressed: self.settings.is_compressed, ..settings };
        self.remove_expired_chunks();
    }

    #[inline]
    pub fn last(&self) -> Option<Sample> {
        (!self.open.is_empty()).then(|| self.open.end().last)
    }

    /// The oldest time that the retention keeps.
    #[inline]
    pub fn floor_ms(&self) -> i64 {
        match self.settings.retention_ms {
            0 => 0,
            retention_ms => (self.open.bounds().1 - retention_ms).max(0),
        }
    }

    pub fn len(&self) -> usize {
        let oldest = self.closed.first().unwrap_or(&self.open).samples();
        self.stored_len() - oldest.take_while(|sample| sample.time_ms < self.floor_ms()).count()
    }

    /// The number of samples in the chunks, including expired ones.
    pub fn stored_len(&self) -> usize {
        self.closed.totals().samples + self.open.len()
    }

    pub fn chunk_count(&self) -> usize {
        self.closed.totals().chunks + 1
    }

    /// The chunks whose bounds overlap these. The chunk of an empty series has the bounds 0.
    pub fn chunks(&self, from_ms: i64, to_ms: i64) -> impl DoubleEndedIterator<Item = &Chunk> {
        let (first_ms, last_ms) = self.open.bounds();
        let open = (first_ms <= to_ms && from_ms <= last_ms).then_some(&*self.open);
        self.closed.overlapping(from_ms, to_ms).chain(open)
    }

    /// The samples within inclusive bounds.
    pub fn scan(&self, from_ms: i64, to_ms: i64, is_reverse: bool) -> Scan<'_> {
        self.scan_chunks(from_ms, to_ms, is_reverse, |_| true)
    }

    /// Like [`Samples::scan`], but skips the chunks that are not wanted.
    pub fn scan_chunks<'a>(
        &'a self,
        from_ms: i64,
        to_ms: i64,
        is_reverse: bool,
        is_wanted: impl Fn(&Chunk) -> bool + 'a,
    ) -> Scan<'a> {
        let from_ms = from_ms.max(self.floor_ms());
        let chunks = self.chunks(from_ms, to_ms).filter(move |chunk| is_wanted(chunk));
        let within = move |chunk: &'a Chunk| {
            let samples = chunk.samples().take_while(move |sample| sample.time_ms <= to_ms);
            samples.filter(move |sample| sample.time_ms >= from_ms)
        };
        if is_reverse {
            // Many readers want only the last sample, which needs no decoding.
            Box::new(chunks.rev().filter(|chunk| !chunk.is_empty()).flat_map(move |chunk| {
                let last = Some(chunk.end().last).filter(|last| (from_ms..=to_ms).contains(&last.time_ms));
                let decode =
                    move || Vec::from_iter(within(chunk)).into_iter().rev().skip(last.is_some().into());
                last.into_iter().chain(std::iter::once_with(decode).flatten())
            }))
        } else {
            Box::new(chunks.flat_map(within))
        }
    }

    pub fn before(&self, time_ms: i64) -> Option<Sample> {
        self.scan(0, time_ms - 1, true).next()
    }

    pub fn after(&self, time_ms: i64) -> Option<Sample> {
        self.scan(time_ms.checked_add(1)?, i64::MAX, false).next()
    }

    #[inline]
    pub fn value_at(&self, time_ms: i64) -> Option<f64> {
        let last = self.last().filter(|last| last.time_ms >= time_ms)?;
        let found = if last.time_ms == time_ms { last } else { self.scan(time_ms, time_ms, false).next()? };
        Some(found.value)
    }

    /// Adds a sample, or replaces the one with its time. It must not be older than the retention allows.
    #[inline]
    pub fn put(&mut self, sample: Sample) {
        match self.last() {
            Some(last) if sample.time_ms < last.time_ms => {
                self.splice(sample.time_ms, sample.time_ms, Some(sample));
                return self.remove_expired_chunks();
            }
            Some(last) if sample.time_ms == last.time_ms => self.remove_last(),
            _ => {}
        }
        if self.open.is_full(self.settings.chunk_bytes) {
            self.begin_chunk(Chunk::new(self.settings.encoding()));
        }
        let open = self.open.edit();
        self.before_last = *open.end();
        open.push(sample);
        self.remove_expired_chunks();
    }

    /// Closes the open chunk. The new one must have only later samples.
    pub fn begin_chunk(&mut self, chunk: Chunk) {
        let mut closed = self.replace_open(Part::new(chunk));
        if !closed.is_empty() {
            closed.edit().close();
            self.closed.insert(closed);
        }
    }

    /// Deletes the samples within inclusive bounds.
    pub fn remove(&mut self, from_ms: i64, to_ms: i64) -> Option<Removed> {
        let first_ms = self.scan(from_ms, to_ms, false).next()?.time_ms;
        let last_ms = self.scan(from_ms, to_ms, true).next()?.time_ms;
        if last_ms == self.open.bounds().1 {
            self.remove_expired_samples();
        }
        let before = self.stored_len();
        self.splice(first_ms, last_ms, None);
        let count = before - self.stored_len();
        self.remove_expired_chunks();
        Some(Removed { count, first_ms, last_ms })
    }

    pub fn size_bytes(&self, is_exact: bool) -> usize {
        self.closed.size_bytes(is_exact) + self.open.clone_bytes()
    }

    /// See [`shoal_store::module::ModuleValue::prefetch`].
    pub fn prefetch(&self, level: usize) {
        match level {
            0 => prefetch(&*self.open),
            _ => self.open.words().last().into_iter().for_each(prefetch),
        }
    }

    pub fn move_blocks(&mut self, at: u64, mover: &mut Mover<'_>) -> Next {
        if at == 0 {
            Chunk::move_blocks(&mut self.open, mover);
        }
        Next::or_end(self.closed.move_blocks(at, mover))
    }

    fn replace_open(&mut self, chunk: Part<Chunk>) -> Part<Chunk> {
        self.before_last = State::new(self.settings.encoding());
        std::mem::replace(&mut self.open, chunk)
    }

    /// Removes the last sample. A new one must follow, because the open chunk can be empty then.
    #[inline(never)]
    fn remove_last(&mut self) {
        let open = self.open.edit();
        let is_known = self.before_last.count + 1 == open.end().count;
        open.truncate(if is_known { self.before_last } else { open.state_before(open.bounds().1) });
    }

    /// Lets `new` replace the samples from `from_ms` to `to_ms`. It encodes only the chunks at both ends.
    #[inline(never)]
    fn splice(&mut self, from_ms: i64, to_ms: i64, new: Option<Sample>) {
        // A sample between two chunks goes to the later one.
        let mut touched = self.chunks(from_ms, if new.is_some() { i64::MAX } else { to_ms });
        let Some(head) = touched.next() else { return };
        let tail = if new.is_none() { touched.next_back() } else { None };
        drop(touched);
        let (first_ms, _) = head.bounds();
        let (_, last_ms) = tail.unwrap_or(head).bounds();
        let edges = [Some(head), tail].map(|edge| edge.map(|chunk| chunk.spliced(from_ms, to_ms, new)));
        let is_open_touched = last_ms == self.open.bounds().1;
        self.closed.remove(first_ms, last_ms);
        let halves = edges.into_iter().flatten().flat_map(|edge| edge.split(self.settings.chunk_bytes));
        for mut chunk in halves.flatten() {
            chunk.close();
            self.closed.insert(Part::new(chunk));
        }
        if is_open_touched {
            let newest = self.closed.pop();
            self.replace_open(newest.unwrap_or_else(|| Part::new(Chunk::new(self.settings.encoding()))));
        }
    }

    #[inline]
    pub fn remove_expired_chunks(&mut self) {
        let floor_ms = self.floor_ms();
        if floor_ms > 0 && self.closed.first().is_some_and(|chunk| chunk.bounds().1 < floor_ms) {
            self.remove_chunks_before(floor_ms);
        }
    }

    #[cold]
    fn remove_chunks_before(&mut self, time_ms: i64) {
        let kept_ms = self.chunks(time_ms, i64::MAX).next().map_or(0, |chunk| chunk.bounds().0);
        self.closed.remove(0, kept_ms - 1);
    }

    fn remove_expired_samples(&mut self) {
        self.splice(0, self.floor_ms() - 1, None);
    }
}
