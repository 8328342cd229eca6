//! A temporary file for the part of the replication stream that does not fit into memory.

#[derive(Debug)]
pub enum SpoolRequest {
    Write { position: u64, bytes: Vec<u8> },
    Read { position: u64, count: usize },
}

/// The file. The shell carries out the requests one after another, and the node does not wait for them.
pub trait Spool {
    /// Creates the file if necessary.
    fn submit(&mut self, request: SpoolRequest);

    /// The result of the oldest open request, if it is finished: the bytes of a read, no bytes for a write,
    /// or the reason of a failure. Each new result begins a turn.
    fn next_answer(&mut self) -> Option<Result<Vec<u8>, String>>;

    /// Deletes the file. The open requests get no answer.
    fn close(&mut self);
}
