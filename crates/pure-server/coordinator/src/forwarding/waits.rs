//! The reasons why a request on the forwarding port must wait. It is checked again from the start afterwards.
//!
//! One server runs the requests of a connection one after another. Here, several can be *open* at the same
//! time, which means that they have no reply yet, and they can be at different nodes. A request waits if a
//! client could notice that difference.
//!
//! These rules are pure. `sequence.rs` collects their facts.

use super::OperationKind;
use shoal_upstream::PauseCause;

/// The reason why a request waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The client has too many open requests.
    TooManyOpen,
    /// A subscription of the client is not confirmed yet. It decides which commands are allowed.
    Subscription,
    /// The relay needs all open replies first, for example after a blocking command or before SELECT.
    Relay,
    /// A failover could undo an earlier write at this node, or the other nodes lack the messages of an
    /// earlier script. So no later request may have an effect at another node.
    Unconfirmed,
    /// The script could publish a message before an open request does.
    Script,
    /// PUBLISH would overtake a request that is on its way to another node.
    Message,
    /// The command runs on this node, and can block, close the connection or change it.
    LocalCommand,
    /// The request could take effect before an open one, and one of the two writes.
    Overtaking,
    /// The collected requests of the client have reached their limit.
    PipelineFull,
    /// The primaries have not confirmed the feeds of a subscription to keyspace events. `pubsub.rs` finds
    /// this reason, because it also opens the feeds.
    Feeds,
}

/// The part that takes a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// The request needs several shards. It begins after all open requests, so it need not wait here.
    Span(OperationKind),
    /// The request begins or ends a transaction, or is queued in one.
    Transaction,
    /// PUBLISH, which runs on this node.
    Publish,
    /// Any other command for channels or patterns. It runs on this node.
    Channels,
    /// A command without keys that runs on this node.
    Local,
    /// The request goes to the primaries of its keys, or to all primaries. This node can be one of them.
    Primaries(Pipelining),
}

/// The relation between a request for the primaries and the open requests of its client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pipelining {
    /// See [`shoal_upstream::Upstream::could_overtake`].
    pub could_overtake: bool,
    /// `cluster-forwarding-split` allows that, and none of the open requests is a collected one.
    pub may_overtake: bool,
    /// The client has waited often, and this request can be collected for a commit. See `pipelines.rs`.
    pub is_collectable: bool,
    /// The collected requests of the client have reached their limit.
    pub is_full: bool,
}

/// The facts about a request that has passed its checks, and about the earlier requests of its client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub way: Way,
    /// See [`shoal_upstream::RelayContext::needs_all_replies`].
    pub relay_needs_replies: bool,
    pub has_open_requests: bool,
    /// One of the open requests is on its way to another node. A PUBLISH that awaits its count is not.
    pub has_requests_out: bool,
    /// An earlier write at this node lacks its majority, or an earlier reply waits for Pub/Sub messages.
    pub has_unconfirmed_effects: bool,
    /// The request can have an effect at another node, and `cluster-forwarding-split` is off.
    pub leaves_node: bool,
    /// It is a script whose text does not show that it only uses its declared keys.
    pub is_unpredictable_script: bool,
}

/// Returns the reason why the next request of a client must wait, whatever its command is. This comes before
/// the checks, because a refused request needs room for its reply too.
pub(super) fn for_client(has_too_many_open: bool, is_changing_subscriptions: bool) -> Option<Wait> {
    if has_too_many_open {
        Some(Wait::TooManyOpen)
    } else {
        is_changing_subscriptions.then_some(Wait::Subscription)
    }
}

/// Returns the first reason why a request that has passed its checks must wait.
pub(super) fn find(facts: &Facts) -> Option<Wait> {
    if facts.relay_needs_replies {
        return Some(Wait::Relay);
    }
    if facts.leaves_node && facts.has_unconfirmed_effects {
        return Some(Wait::Unconfirmed);
    }
    if facts.is_unpredictable_script && facts.has_open_requests {
        return Some(Wait::Script);
    }
    match facts.way {
        Way::Span(_) | Way::Transaction => None,
        Way::Publish => facts.has_requests_out.then_some(Wait::Message),
        Way::Channels | Way::Local => facts.has_open_requests.then_some(Wait::LocalCommand),
        Way::Primaries(pipelining) => pipelining.wait(),
    }
}

impl Pipelining {
    /// Whether the request is collected for a commit, unless it must wait.
    #[inline]
    pub fn is_collected(self) -> bool {
        self.is_collectable && !self.may_overtake
    }

    /// The part of [`find`] that remains for [`super::Forwarding::send_plain`].
    #[inline]
    pub fn wait(self) -> Option<Wait> {
        if self.is_collected() {
            self.is_full.then_some(Wait::PipelineFull)
        } else {
            (self.could_overtake && !self.may_overtake).then_some(Wait::Overtaking)
        }
    }
}

impl Wait {
    /// The condition whose end resumes the client.
    pub fn cause(self) -> PauseCause {
        match self {
            Self::TooManyOpen | Self::Unconfirmed => PauseCause::Client,
            Self::Subscription
            | Self::Relay
            | Self::Script
            | Self::Message
            | Self::LocalCommand
            | Self::Overtaking
            | Self::PipelineFull
            | Self::Feeds => PauseCause::Replies,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPAN: Way = Way::Span(OperationKind::Command);

    fn primaries() -> Way {
        Way::Primaries(Pipelining::default())
    }

    fn all_ways() -> [Way; 6] {
        [SPAN, Way::Transaction, Way::Publish, Way::Channels, Way::Local, primaries()]
    }

    /// A request of a client that has all its replies.
    fn first(way: Way) -> Facts {
        Facts {
            way,
            relay_needs_replies: false,
            has_open_requests: false,
            has_requests_out: false,
            has_unconfirmed_effects: false,
            leaves_node: way != Way::Local,
            is_unpredictable_script: false,
        }
    }

    /// A request behind one that is on its way to another node.
    fn second(way: Way) -> Facts {
        Facts { has_open_requests: true, has_requests_out: true, ..first(way) }
    }

    #[test]
    fn a_request_without_earlier_ones_never_waits() {
        assert_eq!(for_client(false, false), None);
        for way in all_ways() {
            assert_eq!(find(&first(way)), None, "{way:?}");
        }
    }

    #[test]
    fn the_state_of_a_client_or_of_the_relay_stops_all_requests() {
        assert_eq!(for_client(false, true), Some(Wait::Subscription));
        assert_eq!(for_client(true, true), Some(Wait::TooManyOpen));
        for way in all_ways() {
            let facts = Facts { relay_needs_replies: true, has_unconfirmed_effects: true, ..second(way) };
            assert_eq!(find(&facts), Some(Wait::Relay), "{way:?}");
        }
    }

    #[test]
    fn an_open_request_stops_only_the_commands_that_run_here() {
        for (way, wait) in [
            (SPAN, None),
            (Way::Transaction, None),
            (primaries(), None),
            (Way::Publish, Some(Wait::Message)),
            (Way::Channels, Some(Wait::LocalCommand)),
            (Way::Local, Some(Wait::LocalCommand)),
        ] {
            assert_eq!(find(&second(way)), wait, "{way:?}");
        }
    }

    #[test]
    fn a_message_does_not_wait_for_the_counts_of_earlier_messages() {
        assert_eq!(find(&Facts { has_requests_out: false, ..second(Way::Publish) }), None);
    }

    #[test]
    fn an_unconfirmed_write_stops_the_requests_for_other_nodes_until_its_reply_leaves() {
        for way in [SPAN, Way::Transaction, Way::Publish, primaries()] {
            let facts = Facts { has_unconfirmed_effects: true, ..first(way) };
            assert_eq!(find(&facts), Some(Wait::Unconfirmed), "{way:?}");
            assert_eq!(find(&Facts { leaves_node: false, ..facts }), None, "{way:?}");
        }
        assert_eq!(Wait::Unconfirmed.cause(), PauseCause::Client, "no forwarded reply would end the wait");
    }

    #[test]
    fn an_unpredictable_script_waits_for_all_open_requests() {
        for way in [SPAN, Way::Transaction, primaries()] {
            assert_eq!(find(&Facts { is_unpredictable_script: true, ..first(way) }), None, "{way:?}");
            assert_eq!(find(&Facts { is_unpredictable_script: true, ..second(way) }), Some(Wait::Script));
        }
    }

    #[test]
    fn a_request_that_could_overtake_waits_or_is_collected() {
        let overtakes = Pipelining { could_overtake: true, ..Pipelining::default() };
        let collectable = Pipelining { is_collectable: true, ..overtakes };
        for (pipelining, wait, is_collected) in [
            (overtakes, Some(Wait::Overtaking), false),
            (Pipelining { is_full: true, ..overtakes }, Some(Wait::Overtaking), false),
            (Pipelining { may_overtake: true, ..overtakes }, None, false),
            (collectable, None, true),
            (Pipelining { could_overtake: false, ..collectable }, None, true),
            (Pipelining { is_full: true, ..collectable }, Some(Wait::PipelineFull), true),
            (Pipelining { may_overtake: true, is_full: true, ..collectable }, None, false),
        ] {
            assert_eq!(find(&second(Way::Primaries(pipelining))), wait, "{pipelining:?}");
            assert_eq!(pipelining.is_collected(), is_collected, "{pipelining:?}");
        }
    }
}
