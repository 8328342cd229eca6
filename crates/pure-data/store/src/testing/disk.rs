//! A disk for the disk tier whose files are in memory. The test decides when transfers end, and what fails.

use crate::tier::{Disk, Operation, PAGE_BYTES, SegmentFile, Transfer, TransferResult};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The value with which a thread unwinds where a real server would end.
#[derive(Debug)]
pub struct GivenUp(pub String);

/// Clones are the same disk.
#[derive(Clone, Debug, Default)]
pub struct TestDisk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The contents by the number of the file. A file that is dropped becomes empty.
    files: Vec<Vec<u8>>,
    queued: Vec<(Arc<TestFile>, Arc<Transfer>)>,
    /// The number of these that are submitted.
    submitted: usize,
    room_bytes: Option<u64>,
    error: Option<String>,
    damaged_reads: u32,
    runner: Option<Runner>,
}

/// Runs the work of the disk. A simulation keeps its memory out of the account of the node.
pub type Runner = fn(&mut dyn FnMut());

#[derive(Debug)]
struct TestFile {
    disk: std::sync::Weak<Mutex<State>>,
    number: usize,
}

impl TestDisk {
    pub fn with_runner(runner: Runner) -> Self {
        Self(Arc::new(Mutex::new(State { runner: Some(runner), ..State::default() })))
    }

    /// The number of submitted transfers that have not ended.
    pub fn running(&self) -> usize {
        self.state().submitted
    }

    /// Ends one of these transfers.
    pub fn end(&self, index: usize) {
        let (file, transfer) = {
            let mut state = self.state();
            state.submitted -= 1;
            state.queued.remove(index)
        };
        file.carry_out(&transfer);
    }

    /// Ends all of them. Returns their number.
    pub fn end_all(&self) -> usize {
        let count = self.running();
        (0..count).for_each(|_| self.end(0));
        count
    }

    /// The size of all files.
    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Limits the size of all files.
    pub fn set_room(&self, room_bytes: Option<u64>) {
        self.state().room_bytes = room_bytes;
    }

    /// Lets each write and each new file fail.
    pub fn set_error(&self, error: Option<&str>) {
        self.state().error = error.map(str::to_owned);
    }

    /// Each of this many next reads returns a wrong bit. Returns the number that was left.
    pub fn damage_reads(&self, count: u32) -> u32 {
        std::mem::replace(&mut self.state().damaged_reads, count)
    }

    /// Changes bits in all files permanently. `distance` returns the number of bytes up to the next one.
    pub fn damage_files(&self, mut distance: impl FnMut() -> usize) {
        for file in &mut self.state().files {
            let mut position = distance();
            while let Some(byte) = file.get_mut(position) {
                *byte ^= 1;
                position += distance();
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run<R>(&self, work: impl FnOnce(&mut State) -> R) -> R {
        let runner = self.state().runner.unwrap_or(|work| work());
        let mut work = Some(work);
        let mut result = None;
        runner(&mut || result = work.take().map(|work| work(&mut self.state())));
        result.expect("a runner calls its work once")
    }
}

impl Disk for TestDisk {
    fn create(&self, _: &str) -> Result<Arc<dyn SegmentFile>, String> {
        let number = self.run(|state| {
            state.error.clone().map_or(Ok(()), Err)?;
            state.files.push(Vec::new());
            Ok::<_, String>(state.files.len() - 1)
        })?;
        Ok(Arc::new(TestFile { disk: Arc::downgrade(&self.0), number }))
    }

    fn free_bytes(&self, _: &str) -> Option<u64> {
        let state = self.state();
        Some(state.room_bytes?.saturating_sub(state.used_bytes()))
    }

    fn submit(&self) {
        let mut state = self.state();
        state.submitted = state.queued.len();
    }
}

impl State {
    fn used_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.len() as u64).sum()
    }

    fn write(&mut self, number: usize, offset: usize, bytes: &[u8]) -> TransferResult {
        assert!(offset.is_multiple_of(PAGE_BYTES) && bytes.len().is_multiple_of(PAGE_BYTES));
        self.error.clone().map_or(Ok(()), Err)?;
        if self.room_bytes.is_some_and(|room_bytes| self.used_bytes() + bytes.len() as u64 > room_bytes) {
            return Err("No space left on device".to_owned());
        }
        let file = &mut self.files[number];
        file.resize(file.len().max(offset + bytes.len()), 0);
        file[offset..][..bytes.len()].copy_from_slice(bytes);
        Ok(Vec::new())
    }

    fn read(&mut self, number: usize, offset: usize, length: usize) -> TransferResult {
        let mut bytes =
            self.files[number].get(offset..offset + length).ok_or("the file ends too early")?.to_vec();
        if self.damaged_reads > 0 {
            self.damaged_reads -= 1;
            bytes[(offset + length / 2 + self.damaged_reads as usize) % length] ^= 1;
        }
        Ok(bytes)
    }
}

impl TestFile {
    fn disk(&self) -> Option<TestDisk> {
        self.disk.upgrade().map(TestDisk)
    }

    fn carry_out(&self, transfer: &Transfer) {
        let offset = transfer.offset;
        let result = match &transfer.operation {
            Operation::Read { length } => self.read(offset, *length),
            Operation::Write(bytes) => self.run(|state| state.write(self.number, offset as usize, bytes)),
        };
        transfer.result.get_or_init(|| result);
    }

    fn run(&self, work: impl FnOnce(&mut State) -> TransferResult) -> TransferResult {
        self.disk().ok_or("the test has dropped its disk")?.run(work)
    }
}

impl SegmentFile for TestFile {
    fn read(&self, offset: u64, length: usize) -> TransferResult {
        self.run(|state| state.read(self.number, offset as usize, length))
    }

    fn queue(self: Arc<Self>, transfer: Arc<Transfer>) {
        if let Some(disk) = self.disk() {
            disk.run(|state| state.queued.push((self, transfer)));
        }
    }

    fn wait(&self, transfer: &Transfer) {
        let Some(disk) = self.disk() else { return };
        disk.submit();
        let index = disk.state().queued.iter().position(|(_, other)| std::ptr::eq(&**other, transfer));
        index.into_iter().for_each(|index| disk.end(index));
    }

    fn give_up(&self, reason: &str) -> ! {
        std::panic::resume_unwind(Box::new(GivenUp(reason.to_owned())))
    }
}

impl Drop for TestFile {
    fn drop(&mut self) {
        if let Some(disk) = self.disk() {
            disk.state().files[self.number] = Vec::new();
        }
    }
}
