//! Renames a key with one RENAMENX, which replaces no key and keeps the expiry.
//!
//! The console never copies a value and then deletes it, because a write between both steps would be lost.
//! Across slots, only a forwarding port of Shoal runs the command atomically.

use super::forwarding::forwarding_port;
use super::link::{Servers, Target};
use super::write::Write;
use crate::refusal::Refusal;
use shoal_planner::Durability;
use shoal_protocol::slot::key_slot;

const EXISTS: &str = "A key with this name exists.";
const NO_FORWARDING: &str = "The new name has another slot, and this cluster cannot move a key between slots atomically. \
                             A name like {OLD}:new keeps the slot of OLD, and so does an equal hash tag. \
                             With Shoal, cluster-forwarding allows other names.";
const NOT_DURABLE: &str = "The new name belongs to another shard. A failover during the move could lose the key, because \
                           durability does not hold in both shards. A name like {OLD}:new keeps the slot of OLD, and so \
                           does an equal hash tag.";
const BEHIND_PROXY: &str =
    "The proxy may look for the new name on another server, so the console does not rename keys here.";

/// Returns the address of the node that has the key afterwards.
pub(super) fn rename(servers: Servers<'_>, target: &Target, new: &[u8]) -> Result<String, Refusal> {
    let old = target.id.0.as_slice();
    let source = servers.holder(old, target.node.as_deref())?;
    if old == new {
        return Err("The key has this name already.".to_owned().into());
    }
    if source.is_sharding_proxy {
        return Err(BEHIND_PROXY.to_owned().into());
    }
    let write = Write::Single([b"RENAMENX", old, new].map(<[u8]>::to_vec).into(), EXISTS);
    if source.slots.is_empty() || key_slot(old) == key_slot(new) {
        return servers.at_key(target, |link| write.carry_out(link, old).map(|()| link.peer.address.clone()));
    }
    let info = |peer| servers.at_node(peer, 0, |link| Ok(link.client.text(&["INFO"])?));
    let destination = servers.holder(new, None)?;
    let entrance = forwarding_port(servers, source)?.ok_or_else(|| NO_FORWARDING.to_owned())?;
    let is_durable = |info: &str| Durability::read(info).is_some_and(|durability| durability.holds);
    if source.address != destination.address
        && !(is_durable(&info(source)?) && is_durable(&info(destination)?))
    {
        return Err(NOT_DURABLE.to_owned().into());
    }
    Servers { peers: &[], ..servers }
        .at_node(&entrance, target.database, |link| write.carry_out(link, old))?;
    Ok(destination.address.clone())
}
