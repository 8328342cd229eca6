//! GEOADD.

use super::take_point;
use crate::commands::sorted_set::{AddOptions, add_members};
use crate::context::KeyContext;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, errors};

/// The number of words for each place: longitude, latitude and name.
const WORDS_PER_PLACE: usize = 3;

pub(crate) fn geoadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let mut options = AddOptions::default();
    let flags = arguments;
    loop {
        let AddOptions { only_new, only_known, count_changed, .. } = &mut options;
        if !arguments.take_flag([("NX", only_new), ("XX", only_known), ("CH", count_changed)]) {
            break;
        }
    }
    let flag_count = flags.remaining() - arguments.remaining();
    let count = arguments.remaining() / WORDS_PER_PLACE;
    let contradicts = options.only_new && options.only_known;
    if contradicts || count == 0 || !arguments.remaining().is_multiple_of(WORDS_PER_PLACE) {
        return Err(errors::SYNTAX);
    }
    // All places are checked before anything changes. A single place needs no allocation.
    let first = take_place(&mut arguments)?;
    let mut others = Vec::with_capacity(count - 1);
    while !arguments.is_empty() {
        others.push(take_place(&mut arguments)?);
    }
    let places = || std::iter::once(first).chain(others.iter().copied());
    add_members(context, key, options, count, places().map(|(score, member)| (score as f64, member)))?;
    if !context.effects.skip_propagation {
        let mut request = OwnedRequest::new([b"ZADD".as_slice(), key]);
        flags.rest().take(flag_count).for_each(|flag| request.push(flag));
        for (score, member) in places() {
            request.push(itoa::Buffer::new().format(score).as_bytes());
            request.push(member);
        }
        context.propagate_request_instead(request);
    }
    Ok(())
}

/// The next three words as a score and a member.
fn take_place<'q>(arguments: &mut Arguments<'q>) -> Result<(u64, &'q [u8]), ErrorReply> {
    Ok((take_point(arguments)?.to_score(), arguments.take()?))
}
