//! The channels on which each server reports only its own keys.

use shoal_server_core::Channel;

const STARTS: [&[u8]; 3] = [b"__keyspace@", b"__keyevent@", b"__subkey"];

/// Whether a channel carries events of keys.
pub fn is_key_event(channel: &[u8]) -> bool {
    STARTS.iter().any(|start| channel.starts_with(start))
}

/// Whether events of keys can arrive for a subscription.
pub fn has_key_events(kind: Channel, name: &[u8]) -> bool {
    let special = name.iter().position(|byte| kind == Channel::Pattern && b"*?[\\".contains(byte));
    let can_match = |at: usize| STARTS.iter().any(|start| start.starts_with(&name[..at]));
    kind != Channel::Shard && (is_key_event(name) || special.is_some_and(can_match))
}
