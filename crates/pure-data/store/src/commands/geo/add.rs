//! GEOADD.

use super::take_point;
use crate::commands::sorted_set::{AddOptions, add_members};
use crate::context::KeyContext;
use shoal_protocol::{Arguments, Outcome, OwnedRequest, errors};

/// The number of words for each place: longitude, latitude and name.
const WORDS_PER_PLACE: usize = 3;

pub(crate) fn geoadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let mut options = AddOptions::default();
    let mut request = OwnedRequest::new([b"ZADD".as_slice(), key]);
    while let Some(word) = arguments.peek() {
        let AddOptions { only_new, only_known, count_changed, .. } = &mut options;
        if !arguments.take_flag([("NX", only_new), ("XX", only_known), ("CH", count_changed)]) {
            break;
        }
        request.push(word);
    }
    let count = arguments.remaining() / WORDS_PER_PLACE;
    let contradicts = options.only_new && options.only_known;
    if contradicts || count == 0 || !arguments.remaining().is_multiple_of(WORDS_PER_PLACE) {
        return Err(errors::SYNTAX);
    }
    let mut members = Vec::with_capacity(count);
    for _ in 0..count {
        let score = take_point(&mut arguments)?.to_score();
        let member = arguments.take()?;
        request.push(itoa::Buffer::new().format(score).as_bytes());
        request.push(member);
        members.push((score as f64, member));
    }
    add_members(context, key, options, count, members.into_iter())?;
    if !context.effects.skip_propagation {
        context.propagate_request_instead(request);
    }
    Ok(())
}
