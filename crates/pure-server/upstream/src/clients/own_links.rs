//! Records which connections one client has for itself: for a transaction, for client-side caching, or as a
//! tunnel.

/// Encoded requests, and their number.
pub(crate) type Messages = (Vec<u8>, u32);

/// The connection of a transaction, from WATCH or MULTI on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Binding {
    is_movable: bool,
    link: Option<usize>,
    is_asking: bool,
    fault: Option<Fault>,
}

/// The reason why EXEC must fail. A later one in this list replaces an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// The server of the keys does not watch them.
    Unwatched,
    /// A command was refused.
    Refused,
    /// The connection with the earlier commands was lost, so no further command is accepted.
    Lost,
}

/// A client with CLIENT TRACKING has its own connection to each server that it uses, because each server must
/// remember the keys that it has read.
#[derive(Debug)]
struct Tracking {
    /// The request that begins the tracking on each connection.
    setup: Vec<u8>,
    /// The servers and their connections.
    links: Vec<(usize, usize)>,
    /// CLIENT CACHING, which must come directly before the next command.
    caching: Vec<u8>,
    is_broadcast: bool,
}

#[derive(Debug, Default)]
pub(crate) struct OwnLinks {
    binding: Option<Binding>,
    /// The messages to publish if the last EXEC succeeds.
    messages: Messages,
    /// A server has given back a transaction with WATCH, so the owner must run the next one.
    hands_over_next: bool,
    tracking: Option<Box<Tracking>>,
    /// The connection that carries all bytes in both directions.
    tunnel: Option<usize>,
}

impl OwnLinks {
    /// The connections that must follow a SELECT or HELLO of the client.
    pub fn links(&self) -> Vec<usize> {
        let tracked = self.tracking.iter().flat_map(|tracking| &tracking.links).map(|&(_, link)| link);
        tracked.chain(self.binding.and_then(|binding| binding.link)).collect()
    }

    /// A connection of the client has ended. A transaction on it fails.
    pub fn lose_link(&mut self, link: usize) {
        if let Some(binding) = self.binding.as_mut().filter(|binding| binding.link == Some(link)) {
            binding.link = None;
            binding.fail(if binding.is_movable { Fault::Unwatched } else { Fault::Lost });
        }
    }

    #[inline]
    pub fn has_transaction(&self) -> bool {
        self.binding.is_some()
    }

    /// The state of the client's transaction, which begins if there is none.
    pub fn transaction(&mut self, is_movable: bool) -> &mut Binding {
        self.binding.get_or_insert(Binding { is_movable, ..Binding::default() })
    }

    /// Returns the connection of the transaction, which the caller must free after the last request.
    pub fn end_transaction(&mut self) -> Option<usize> {
        self.binding.take()?.link
    }

    /// Keeps the messages to publish if the next EXEC succeeds. Returns those of the last EXEC.
    pub fn replace_messages(&mut self, messages: Messages) -> Messages {
        std::mem::replace(&mut self.messages, messages)
    }

    /// Lets the owner run the next transaction.
    pub fn hand_over_next(&mut self) {
        self.hands_over_next = true;
    }

    /// Returns true once after [`OwnLinks::hand_over_next`].
    pub fn take_handover(&mut self) -> bool {
        std::mem::take(&mut self.hands_over_next)
    }

    #[inline]
    pub fn is_tracking(&self) -> bool {
        self.tracking.is_some()
    }

    /// Whether the client tracks keys with BCAST.
    pub fn has_broadcast(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.is_broadcast)
    }

    /// Begins client-side caching with this request.
    /// Returns the former connections, which the caller must close.
    pub fn begin_tracking(&mut self, setup: Vec<u8>, is_broadcast: bool) -> Vec<usize> {
        let new = Tracking { setup, links: Vec::new(), caching: Vec::new(), is_broadcast };
        let former = self.tracking.replace(Box::new(new));
        former.iter().flat_map(|tracking| &tracking.links).map(|&(_, link)| link).collect()
    }

    /// The connection on which a server tracks the keys of the client.
    pub fn tracking_link(&self, server: usize) -> Option<usize> {
        self.tracking.as_ref()?.links.iter().find(|(other, _)| *other == server).map(|&(_, link)| link)
    }

    /// Returns the request that must come first on the new connection.
    pub fn add_tracking_link(&mut self, server: usize, link: usize) -> Vec<u8> {
        let Some(tracking) = &mut self.tracking else { return Vec::new() };
        tracking.links.push((server, link));
        tracking.setup.clone()
    }

    /// Keeps CLIENT CACHING for the server of the next command.
    /// Returns the former one, or `None` without tracking.
    pub fn replace_caching(&mut self, request: Vec<u8>) -> Option<Vec<u8>> {
        Some(std::mem::replace(&mut self.tracking.as_mut()?.caching, request))
    }

    #[inline]
    pub fn tunnel(&self) -> Option<usize> {
        self.tunnel
    }

    /// Returns the former tunnel.
    pub fn replace_tunnel(&mut self, link: Option<usize>) -> Option<usize> {
        std::mem::replace(&mut self.tunnel, link)
    }
}

impl Binding {
    /// Whether the servers can change, so that they get the commands only with EXEC.
    pub fn is_movable(&self) -> bool {
        self.is_movable
    }

    pub fn link(&self) -> Option<usize> {
        self.link
    }

    /// Whether a node that imports their slot has the keys of the first WATCH.
    /// Other keys may not be there yet.
    pub fn is_asking(&self) -> bool {
        self.is_asking
    }

    pub fn fault(&self) -> Option<Fault> {
        self.fault
    }

    /// Returns the present connection, which the caller must free.
    pub fn unbind(&mut self) -> Option<usize> {
        self.link.take()
    }

    /// The server of this connection watches the keys from now on.
    pub fn bind(&mut self, link: usize, is_asking: bool) {
        self.link = Some(link);
        self.is_asking = is_asking;
        self.fault.take_if(|fault| *fault == Fault::Unwatched);
    }

    pub fn fail(&mut self, fault: Fault) {
        self.fault = self.fault.max(Some(fault));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_fails_with_its_connection() {
        for (is_movable, fault) in [(true, Fault::Unwatched), (false, Fault::Lost)] {
            let mut own = OwnLinks::default();
            own.transaction(is_movable).link = Some(4);
            own.lose_link(5);
            assert_eq!(own.transaction(is_movable).fault, None);
            own.lose_link(4);
            assert_eq!(own.transaction(is_movable).fault, Some(fault));
            assert_eq!(own.end_transaction(), None);
        }
    }

    #[test]
    fn new_tracking_gives_the_former_connections_back() {
        let mut own = OwnLinks::default();
        assert!(own.begin_tracking(b"first".to_vec(), true).is_empty());
        assert_eq!(own.add_tracking_link(1, 8), b"first");
        assert_eq!([0, 1].map(|server| own.tracking_link(server)), [None, Some(8)]);
        assert_eq!(own.begin_tracking(b"second".to_vec(), false), [8]);
        assert!(own.links().is_empty() && !own.has_broadcast());
    }
}
