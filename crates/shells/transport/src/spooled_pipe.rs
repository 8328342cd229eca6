//! The pipe of a snapshot without fork. While memory is short, the bytes that the pipe does not take wait in
//! a file.
//!
//! ```text
//!  snapshot thread ─┬─ nothing waits ──────────────────────▶ pipe ─▶ executor ─▶ replicas, or the
//!                   └─ pipe is full, memory is short ─▶ file ─┘                  target of slots
//! ```

use mio::unix::pipe;
use mio::{Events, Interest, Poll, Token};
use shoal_system::spool::SpoolFile;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const READ_BYTES: u64 = 64 * 1024;
/// The longest wait for the pipe. Afterwards, the thread checks whether it may use the file now.
const WAIT: Duration = Duration::from_millis(5);

/// The state that the executor and the writer of the pipe share.
#[derive(Debug, Default)]
pub struct Spooling {
    is_wanted: AtomicBool,
    waiting_bytes: AtomicU64,
    failure: Mutex<Option<String>>,
}

impl Spooling {
    /// See [`shoal_node::Snapshots::set_spooling`].
    pub fn set(&self, is_wanted: bool) -> Result<u64, String> {
        self.is_wanted.store(is_wanted, Ordering::Relaxed);
        let failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner).take();
        failure.map_or(Ok(self.waiting_bytes.load(Ordering::Relaxed)), Err)
    }
}

pub struct SpooledPipe<'a> {
    pipe: &'a mut pipe::Sender,
    poll: Poll,
    events: Events,
    shared: &'a Spooling,
    /// `None` after a failure. The writer then waits for the pipe.
    create: Option<fn() -> io::Result<SpoolFile>>,
    file: Option<SpoolFile>,
    /// The part of the file that is not read yet.
    unread: std::ops::Range<u64>,
    /// The bytes from the file that the pipe has not taken yet.
    unsent: Vec<u8>,
}

impl<'a> SpooledPipe<'a> {
    /// The pipe must not block.
    pub fn new(
        pipe: &'a mut pipe::Sender,
        shared: &'a Spooling,
        create: fn() -> io::Result<SpoolFile>,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        poll.registry().register(pipe, Token(0), Interest::WRITABLE)?;
        let events = Events::with_capacity(1);
        let create = Some(create);
        Ok(Self { pipe, poll, events, shared, create, file: None, unread: 0..0, unsent: Vec::new() })
    }

    /// Moves waiting bytes into the pipe. Returns true if none are left.
    fn drain(&mut self) -> io::Result<bool> {
        loop {
            if self.unsent.is_empty() {
                let file = match &self.file {
                    Some(file) if !self.unread.is_empty() => file,
                    _ => {
                        self.unread = 0..0;
                        return Ok(true);
                    }
                };
                self.unsent.resize((self.unread.end - self.unread.start).min(READ_BYTES) as usize, 0);
                file.read_at(self.unread.start, &mut self.unsent)?;
                self.unread.start += self.unsent.len() as u64;
                self.show_size();
            }
            let Some(count) = send(self.pipe, &self.unsent)? else { return Ok(false) };
            self.unsent.drain(..count);
        }
    }

    /// Returns false if the file does not take the bytes.
    fn store(&mut self, bytes: &[u8]) -> bool {
        let Some(create) = self.create else { return false };
        if !self.shared.is_wanted.load(Ordering::Relaxed) {
            return false;
        }
        let file = self.file.take().map_or_else(create, Ok);
        match file.and_then(|file| self.file.insert(file).write_at(self.unread.end, bytes)) {
            Ok(()) => self.unread.end += bytes.len() as u64,
            Err(error) => {
                self.create = None;
                *self.shared.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.to_string());
            }
        }
        self.show_size();
        self.create.is_some()
    }

    fn show_size(&self) {
        self.shared.waiting_bytes.store(self.unread.end - self.unread.start, Ordering::Relaxed);
    }

    fn wait(&mut self) -> io::Result<()> {
        match self.poll.poll(&mut self.events, Some(WAIT)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            result => result,
        }
    }
}

/// The waits end with an error when the executor closes the pipe.
impl Write for SpooledPipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            if self.drain()?
                && let Some(count) = send(self.pipe, bytes)?
            {
                return Ok(count);
            }
            if self.store(bytes) {
                return Ok(bytes.len());
            }
            self.wait()?;
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while !self.drain()? {
            self.wait()?;
        }
        Ok(())
    }
}

/// Returns `None` if the pipe is full.
fn send(pipe: &mut pipe::Sender, bytes: &[u8]) -> io::Result<Option<usize>> {
    match pipe.write(bytes) {
        Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn bytes() -> Vec<u8> {
        (0..500_000_u32).flat_map(u32::to_le_bytes).collect()
    }

    /// Writes the rest while another thread reads. Returns all bytes that have arrived.
    fn finish(mut writer: SpooledPipe<'_>, rest: &[u8], mut receiver: pipe::Receiver) -> Vec<u8> {
        let reader = std::thread::spawn(move || {
            let mut received = vec![0; bytes().len()];
            receiver.set_nonblocking(false).unwrap();
            receiver.read_exact(&mut received).unwrap();
            received
        });
        rest.chunks(70_001).try_for_each(|chunk| writer.write_all(chunk)).unwrap();
        writer.flush().unwrap();
        reader.join().unwrap()
    }

    #[test]
    fn the_file_takes_what_the_pipe_refuses_and_keeps_the_order() {
        let (mut sender, receiver) = pipe::new().unwrap();
        let shared = Spooling::default();
        let bytes = bytes();
        let mut writer =
            SpooledPipe::new(&mut sender, &shared, || SpoolFile::create_in(&std::env::temp_dir())).unwrap();
        assert_eq!(shared.set(true), Ok(0));
        let (first, rest) = bytes.split_at(1_500_000);
        first.chunks(70_001).try_for_each(|chunk| writer.write_all(chunk)).unwrap();
        assert!(shared.set(false).unwrap() > 0);
        assert!(finish(writer, rest, receiver) == bytes);
        assert_eq!(shared.set(false), Ok(0));
    }

    #[test]
    fn without_a_file_the_writer_waits_for_the_pipe() {
        let (mut sender, receiver) = pipe::new().unwrap();
        let shared = Spooling::default();
        let bytes = bytes();
        let mut writer = SpooledPipe::new(&mut sender, &shared, || Err(io::Error::other("full"))).unwrap();
        assert_eq!(shared.set(true), Ok(0));
        assert!(!writer.store(b"refused"));
        assert_eq!([shared.set(true), shared.set(true)], [Err("full".to_owned()), Ok(0)]);
        assert!(finish(writer, &bytes, receiver) == bytes);
    }
}
