//! ZSCAN.

use crate::commands::generic::scan::{ScanOptions, Scanned, Texts, reply_with_page, take_cursor};
use crate::context::KeyContext;
use crate::long_read::sets_aside;
use crate::types::{Collection, SortedSet};
use shoal_protocol::number::DoubleText;
use shoal_protocol::{Arguments, Outcome};

pub(crate) fn zscan(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let cursor = take_cursor(&mut arguments)?;
    let mut page = Texts::default();
    let mut next = 0;
    if let Some(found) = context.find_collection::<SortedSet>(key)? {
        let options = ScanOptions::parse(&mut arguments, Scanned::ScoredMembers)?;
        let length = context.keyspace.collection::<SortedSet>(context.database_index, found).len();
        if sets_aside(context, options.count.min(length), [key]) {
            return Ok(());
        }
        let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
        // Unlike all other replies, ZSCAN of large sets has scores with 17 digits, as in Redis.
        let text =
            if set.as_listpack().is_some() { DoubleText::shortest } else { DoubleText::with_17_digits };
        next = set.scan(cursor, options.count, |member, score| {
            page.push_match(&options, member, |page| page.push(text(score).as_bytes()));
        });
    }
    reply_with_page(context, next, &page);
    Ok(())
}
