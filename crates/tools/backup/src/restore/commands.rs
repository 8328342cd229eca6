//! Reads the commands of a local stream.

use super::download::LocalTimeline;
use shoal_protocol::request::Limits;
use shoal_protocol::{OwnedRequest, Request, RequestReader};
use shoal_source::{Error, ErrorKind, Outcome};
use std::fs::File;
use std::io::Read as _;

const PIECE_BYTES: usize = 256 * 1024;
pub(crate) const LIMITS: Limits =
    Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };

/// Passes each command up to the offset `end` to `take`, with the offset after it.
pub(super) fn for_each(
    timeline: &LocalTimeline,
    end: u64,
    mut take: impl FnMut(u64, Request<'_>) -> Outcome,
) -> Outcome {
    let mut file =
        File::open(&timeline.stream).map_err(Error::of_spool)?.take(end.saturating_sub(timeline.origin));
    let mut reader = RequestReader::new();
    let mut piece = vec![0; PIECE_BYTES];
    let mut offset = timeline.origin;
    let invalid = |offset| {
        ErrorKind::Damaged.error(format!("The stored stream has no valid command at the offset {offset}."))
    };
    loop {
        match file.read(&mut piece).map_err(Error::of_spool)? {
            0 if offset == end => return Ok(()),
            0 => return Err(invalid(offset)),
            count => reader.feed(&piece[..count]),
        }
        while let Some(request) = reader.next(&LIMITS).map_err(|_| invalid(offset))? {
            offset += request.encoded_bytes() as u64;
            match timeline
                .renamed
                .iter()
                .find(|renamed| renamed.new_name.eq_ignore_ascii_case(request.argument(0)))
            {
                Some(renamed) => {
                    let words = [renamed.name.as_slice()].into_iter().chain(request.iter().skip(1));
                    take(offset, OwnedRequest::new(words).as_request())?;
                }
                None => take(offset, request)?,
            }
        }
    }
}
