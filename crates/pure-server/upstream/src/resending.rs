//! The only rule for sending a request again. The proxy, forwarding ports and spans all ask
//! [`may_send_again`].
//!
//! | the request | its [`Delivery`] |
//! |---|---|
//! | has waited for a connection that was never ready | `Unsent` |
//! | has got `MOVED`, `LOADING`, `UNBLOCKED` or a similar error, or its span was aborted | `Refused` |
//! | was on a connection that has failed, however long it had been blocked there | `Unanswered` |
//! | has got another reply, or an error that its script could have made up | `Answered` |
//!
//! A failover does not prove that a request has not run, because the new primary may have received its
//! effect. A caller can have further reasons not to send a request again, such as the order of its client's
//! requests.

/// The knowledge about the last attempt of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// No byte of the request has left.
    Unsent,
    /// The server has said that the request has changed nothing, and the request cannot run there later.
    Refused,
    /// The request may have run, or may still run.
    Unanswered,
    Answered,
}

/// The changes that a request can make to keys, or to other state that clients see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    None,
    Possible,
}

/// A rule without which a request can run twice, or a job can be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A blocking command that takes an element is a write like any other, although it usually only waits.
    BlockedWrites,
    /// A process that ends takes its blocked writes back first.
    RecallAtEnd,
}

shoal_state_machine::waivable!(Rule);

/// Whether there is proof that a request has not run, or that it changes nothing.
#[inline]
pub fn may_send_again(delivery: Delivery, effect: Effect) -> bool {
    match delivery {
        Delivery::Unsent | Delivery::Refused => true,
        Delivery::Unanswered | Delivery::Answered => effect == Effect::None,
    }
}

impl Delivery {
    /// The delivery of a request without a reply, whose connection has ended.
    /// Requests leave only on a ready connection.
    pub fn on_lost_connection(was_ready: bool) -> Self {
        if was_ready { Self::Unanswered } else { Self::Unsent }
    }
}
