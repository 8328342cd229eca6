//! The words in which a server at its memory limit asks for room, and in which compression and the disk tier
//! answer.

/// A server that stays at its limit frees this much at once.
pub(crate) const BATCH_BYTES: u64 = 64 << 10;

/// The demand of a server at its memory limit.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    pub bytes: u64,
    pub awaited: Awaited,
    /// The memory that candidates may keep, and the same again for open values. So values in use stay plain.
    pub spared_bytes: u64,
    /// The caller cannot be deferred, so the relief itself waits for the disk.
    pub blocks: bool,
}

/// The cycles of compression for which writers wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Each one that is due.
    All,
    /// A running one, and one after a large change of the data.
    Overdue,
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relief {
    /// The wanted bytes are probably free.
    Enough,
    /// The slice has ended, and more can be freed or tried.
    Continues,
    AwaitsTraining,
    AwaitsDisk,
    /// Nothing is left to free.
    Exhausted,
}

impl Need {
    /// All that can be freed.
    pub const ALL: Self = Self { bytes: u64::MAX, awaited: Awaited::All, spared_bytes: 0, blocks: true };
}
