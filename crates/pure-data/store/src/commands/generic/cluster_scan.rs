//! CLUSTERSCAN of Valkey 9.1, which goes through the slots of a cluster in ascending order.
//!
//! A cursor is `0` or `origin-{tag}-position`. Its hash tag leads it to the owner of the next slot, like a
//! key. The position is valid only on the server that `origin` names. Another server begins the slot again.

use super::scan::{ScanOptions, Scanned, Texts, find_keys, reply_with_cursor, reply_with_page};
use crate::context::KeyContext;
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::{SLOT_COUNT, hash_tag_of_slot, key_slot};
use shoal_protocol::{Arguments, ErrorReply, Outcome, SlotCursor};

const INVALID_CURSOR: ErrorReply = ErrorReply::new("ERR Invalid cursor");
const INVALID_SLOT: ErrorReply = ErrorReply::new("ERR Invalid or out of range slot");
const SLOT_TWICE: ErrorReply = ErrorReply::new("ERR SLOT option can only be specified once");
const OTHER_SLOT: ErrorReply = ErrorReply::new("ERR Cursor slot mismatch with SLOT argument");

/// The slots that a node serves.
pub struct ServedSlots<'a> {
    /// Identifies the order of keys of this node.
    pub origin: u64,
    /// Returns the first slot from a given one on that the node does not serve.
    pub next_foreign: &'a dyn Fn(u16) -> u16,
    /// Returns the first slot from a given one on whose keys are leaving one by one.
    pub next_leaving: &'a dyn Fn(u16) -> Option<u16>,
}

/// Runs CLUSTERSCAN.
///
/// # Errors
/// The cursor or an option is invalid.
pub fn cluster_scan(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    served: &ServedSlots<'_>,
) -> Outcome {
    let cursor = arguments.take()?;
    if let Some(cursor) = SlotCursor::in_word(cursor) {
        let options = ScanOptions::parse(&mut arguments, Scanned::Keys)?;
        let (next, keys) = page_from(context, cursor, &options, served);
        reply_with_page(context, next.map_or(0, SlotCursor::number), &keys);
        return Ok(());
    }
    let origin = &format!("{:010x}", served.origin);
    let (options, named) = parse_options(arguments)?;
    let only = named.or_else(|| options.only_slot());
    let cursor_at = |(slot, position): (u16, u64)| {
        let origin = if position == 0 { "0" } else { origin };
        format!("{origin}-{{{}}}-{position}", hash_tag_of_slot(slot).escape_ascii())
    };
    let (next, keys) = if cursor == b"0" {
        (Some((only.unwrap_or(0), 0)), Texts::default())
    } else {
        let first = key_slot(cursor);
        let position = position_in(cursor, origin).ok_or(INVALID_CURSOR)?;
        if named.is_some_and(|slot| slot != first) {
            return Err(OTHER_SLOT);
        }
        let last = if only.is_some() { first } else { (served.next_foreign)(first + 1) - 1 };
        let (next, keys) = find_keys(context, &options, |database, visit| {
            database.scan_slots(first, position, last, options.count, visit)
        });
        (next.or((only.is_none() && last + 1 < SLOT_COUNT).then_some((last + 1, 0))), keys)
    };
    reply_with_cursor(context, &next.map_or_else(|| "0".to_owned(), cursor_at), &keys);
    Ok(())
}

/// The page of a SCAN on the forwarding port, and the cursor of the next one.
fn page_from(
    context: &mut KeyContext<'_, '_>,
    cursor: SlotCursor,
    options: &ScanOptions<'_>,
    served: &ServedSlots<'_>,
) -> (Option<SlotCursor>, Texts) {
    let first = cursor.slot;
    let start_of = |slot| SlotCursor::new(slot, 0, served.origin);
    let only = options.only_slot();
    if let Some(only) = only.filter(|&only| only != first) {
        return (Some(start_of(only)), Texts::default());
    }
    let last = only.unwrap_or_else(|| (served.next_foreign)(first + 1) - 1);
    let leaving = (served.next_leaving)(first).filter(|&slot| slot <= last);
    let position = cursor.position_at(served.origin);
    let (next, keys) = find_keys(context, options, |database, visit| {
        database.scan_slots(first, position, leaving.unwrap_or(last), options.count, visit)
    });
    let next = match (next, leaving) {
        (Some((slot, position)), _) => Some(
            SlotCursor::new(slot, position, served.origin).at_target(cursor.is_at_target && slot == first),
        ),
        (None, Some(slot)) => Some(start_of(slot).at_target(true)),
        (None, None) => (only.is_none() && last + 1 < SLOT_COUNT).then(|| start_of(last + 1)),
    };
    (next, keys)
}

/// Returns the options of SCAN, and the value of SLOT.
fn parse_options(mut arguments: Arguments<'_>) -> Result<(ScanOptions<'_>, Option<u16>), ErrorReply> {
    let mut options = ScanOptions::DEFAULT;
    let mut named = None;
    while !arguments.is_empty() {
        if arguments.take_option("SLOT") {
            let slot = parse_i64(arguments.take()?).and_then(|slot| u16::try_from(slot).ok());
            if named.replace(slot.filter(|&slot| slot < SLOT_COUNT).ok_or(INVALID_SLOT)?).is_some() {
                return Err(SLOT_TWICE);
            }
        } else {
            options.take_one(&mut arguments, Scanned::Keys)?;
        }
    }
    Ok((options, named))
}

/// The position at which a cursor continues on this server. `None` if the cursor is invalid.
fn position_in(cursor: &[u8], origin: &str) -> Option<u64> {
    let (its_origin, rest) = str::from_utf8(cursor).ok()?.split_once('-')?;
    let position = rest.rsplit_once('-')?.1.parse().ok()?;
    Some(if its_origin == origin { position } else { 0 })
}
