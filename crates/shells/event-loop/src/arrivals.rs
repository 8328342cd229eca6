//! Reads from several connections before their requests run.
//!
//! The kernel does the reading. Its code and data displace those of the commands from the fastest processor
//! caches. So the server reads from a group of connections at once.

use crate::connection::{Connection, SHARED_BUFFER_BYTES};
use shoal_server_core::Handle;

const GROUP_MAX: usize = 16;

/// The connections whose input was read, and their buffers.
#[derive(Default)]
pub(crate) struct Arrivals {
    handles: Vec<Handle>,
    buffers: Vec<Vec<u8>>,
}

impl Arrivals {
    /// Reads the input of a client into a separate buffer, at most `max_bytes`.
    pub fn read<L>(&mut self, connection: &mut Connection<L>, max_bytes: usize) {
        let index = self.handles.len();
        if self.buffers.len() == index {
            self.buffers.push(Vec::new());
        }
        if self.buffers[index].is_empty() {
            self.buffers[index] = vec![0; SHARED_BUFFER_BYTES];
        }
        connection.reader.lend(&mut self.buffers[index]);
        connection.read(max_bytes);
        self.handles.push(connection.handle);
    }

    /// Whether the group must be served before more connections are read.
    pub fn is_full(&self) -> bool {
        self.handles.len() == GROUP_MAX
    }

    /// The connections that were read.
    pub fn handles(&self) -> &[Handle] {
        &self.handles
    }

    /// The number of connections that were read.
    pub fn len(&self) -> usize {
        self.handles.len()
    }

    /// Swaps the buffer of a connection with `buffer`, and returns the handle of the connection.
    /// The buffer in the group is empty while the connection uses it.
    pub fn exchange(&mut self, index: usize, buffer: &mut Vec<u8>) -> Handle {
        std::mem::swap(&mut self.buffers[index], buffer);
        self.handles[index]
    }

    /// Removes all connections after they were served.
    pub fn clear(&mut self) {
        self.handles.clear();
    }
}
