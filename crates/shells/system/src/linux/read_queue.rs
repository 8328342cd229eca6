//! Reads of files that run at the same time, with the asynchronous I/O of Linux (`io_submit(2)`).
//! The default profile of Docker allows these calls, but not io_uring.

#![allow(unsafe_code, reason = "no maintained library has these system calls")]

use crate::direct::SectorRead;
use std::io;
use std::os::fd::AsRawFd;

const _: () = assert!(cfg!(target_endian = "little"), "the fields of a control block have another order");

#[derive(Debug)]
pub(crate) struct ReadQueue {
    context: libc::c_ulong,
    depth: usize,
}

/// `struct iocb` of `linux/aio_abi.h`. The operation 0 is a read.
#[derive(Default)]
#[repr(C)]
struct ControlBlock {
    index: u64,
    key_and_flags: [u32; 2],
    operation_and_priority: [u16; 2],
    descriptor: u32,
    buffer: u64,
    length: u64,
    offset: u64,
    unused: [u64; 2],
}

/// `struct io_event`.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct Event {
    index: u64,
    control_block: u64,
    results: [i64; 2],
}

impl ReadQueue {
    /// Returns `None` if the system lacks the calls, or has reached its limit `fs.aio-max-nr`.
    pub fn new(depth: usize) -> Option<Self> {
        let mut context: libc::c_ulong = 0;
        // SAFETY: the call writes only to `context`.
        let result = unsafe { libc::syscall(libc::SYS_io_setup, depth, &raw mut context) };
        (result == 0).then(|| Self { context, depth })
    }

    /// Marks the reads that have filled their buffers. The caller repeats the others, and so gets their
    /// errors.
    pub fn read_all(&mut self, reads: &mut [SectorRead<'_>]) {
        reads.chunks_mut(self.depth).for_each(|reads| self.read_together(reads));
    }

    fn read_together(&self, reads: &mut [SectorRead<'_>]) {
        let mut blocks = Vec::from_iter((0..).zip(reads.iter_mut()).map(|(index, read)| ControlBlock {
            index,
            descriptor: read.file.as_raw_fd().cast_unsigned(),
            buffer: read.buffer.as_mut_ptr().expose_provenance() as u64,
            length: read.buffer.len() as u64,
            offset: read.offset,
            ..ControlBlock::default()
        }));
        let pointers = Vec::from_iter(blocks.iter_mut().map(std::ptr::from_mut));
        let mut events = vec![Event::default(); reads.len()];
        // SAFETY: each pointer is that of a live control block. The system writes into the buffers until
        // their events have arrived, and this function does not return or unwind before that.
        let submitted =
            unsafe { libc::syscall(libc::SYS_io_submit, self.context, pointers.len(), pointers.as_ptr()) };
        let submitted = usize::try_from(submitted).unwrap_or(0);
        let mut ended = 0;
        while ended < submitted {
            ended += self.wait(&mut events[ended..submitted]);
        }
        for event in &events[..submitted] {
            let read = &mut reads[event.index as usize];
            read.is_complete = usize::try_from(event.results[0]) == Ok(read.buffer.len());
        }
    }

    /// Returns the number of events. A signal can end the wait before all have arrived.
    fn wait(&self, events: &mut [Event]) -> usize {
        let count = events.len();
        let no_timeout = std::ptr::null::<libc::timespec>();
        // SAFETY: the system writes at most `count` events.
        let result = unsafe {
            libc::syscall(libc::SYS_io_getevents, self.context, count, count, events.as_mut_ptr(), no_timeout)
        };
        if result < 0 && io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
            // The system may still write into the buffers, so they must never be freed.
            std::process::abort();
        }
        usize::try_from(result).unwrap_or(0)
    }
}

impl Drop for ReadQueue {
    fn drop(&mut self) {
        // SAFETY: the context is this queue's, and no read is running.
        unsafe { libc::syscall(libc::SYS_io_destroy, self.context) };
    }
}
