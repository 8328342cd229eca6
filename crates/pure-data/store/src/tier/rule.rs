//! The rules of the disk tier that a test can take out, to show that the simulator notices their absence.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A record leaves the memory only after its write has succeeded.
    WriteFirst,
    /// A record from the disk is used only if its entry still points to it.
    SameRecord,
    /// A record with a wrong checksum is never used.
    Checksum,
    /// Writers wait for the disk, instead of evicting keys or being refused.
    WritersWait,
    /// A command that waits for the disk does not count as applied, even if its connection is closing.
    StillWaiting,
}

impl Rule {
    pub const ALL: [Self; 5] =
        [Self::WriteFirst, Self::SameRecord, Self::Checksum, Self::WritersWait, Self::StillWaiting];
}

shoal_state_machine::waivable!(Rule);
