//! The list of the built-in modules, as MODULE LIST and HELLO show it.

use shoal_protocol::Reply;
use shoal_protocol::modules::FAMILIES;

pub fn write_modules(reply: &mut Reply<'_>) {
    reply.array(FAMILIES.len());
    for family in &FAMILIES {
        reply.map(4);
        reply.field("name").bulk(family.module.as_bytes());
        reply.field("ver").integer(family.version);
        reply.field("path").bulk(b"");
        reply.field("args").array(0);
    }
}
