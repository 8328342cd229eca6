//! The safety rules by name, so that tests can show that each one is necessary.

/// A rule without which a client can see a part of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The home decides only after all other participants have answered PREPARE.
    PrepareFirst,
    /// A prepared branch keeps its locks without its connection.
    KeepLocks,
    /// A home that is asked and has no decision drops its branch.
    AskAborts,
    /// A home that ends a span itself first asks for its own decision, because only a reply waits for the
    /// majority.
    ConfirmFirst,
    /// A decision is forgotten only after all participants have answered COMMIT.
    CommitFirst,
    /// A slot with a lock or a decision does not move.
    PinSlots,
}

shoal_state_machine::waivable!(Rule);

impl Rule {
    pub const ALL: [Self; 6] = [
        Self::PrepareFirst,
        Self::KeepLocks,
        Self::AskAborts,
        Self::ConfirmFirst,
        Self::CommitFirst,
        Self::PinSlots,
    ];
}
