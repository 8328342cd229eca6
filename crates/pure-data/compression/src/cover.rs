//! The call of zstd's trainer "fast cover".
//!
//! The safe wrapper has only the call that searches for the best parameters. That takes five times as long,
//! and needs over 10 MB whatever the samples are.

#![allow(unsafe_code, reason = "the safe wrapper of zstd lacks this call")]

use crate::encoder::LEVEL;
use zstd::zstd_safe::zstd_sys::{
    ZDICT_fastCover_params_t, ZDICT_isError, ZDICT_params_t, ZDICT_trainFromBuffer_fastCover,
};

/// The trainer counts runs of this many bytes, in a table with 2 to the power of `TABLE_BITS` places.
const RUN_BYTES: u32 = 8;
const TABLE_BITS: u32 = 18;
/// The most memory that the trainer allocates itself.
pub(crate) const WORKING_BYTES: usize = 3 << 20;

/// Fills `content` with pieces of `segment_bytes` from the samples, which follow each other in `bytes`.
/// Returns the used part, or `None` if the samples do not suffice.
pub(crate) fn train<'a>(
    content: &'a mut [u8],
    bytes: &[u8],
    lengths: &[usize],
    segment_bytes: u32,
) -> Option<&'a [u8]> {
    assert_eq!(lengths.iter().sum::<usize>(), bytes.len());
    let count = u32::try_from(lengths.len()).ok()?;
    let parameters = ZDICT_fastCover_params_t {
        k: segment_bytes,
        d: RUN_BYTES,
        f: TABLE_BITS,
        steps: 0,
        nbThreads: 1,
        splitPoint: 1.0,
        accel: 1,
        shrinkDict: 0,
        shrinkDictMaxRegression: 0,
        zParams: ZDICT_params_t { compressionLevel: LEVEL, notificationLevel: 0, dictID: 0 },
    };
    // SAFETY: each pointer comes with the length of its slice, and the lengths of the samples add up to that
    // of `bytes`. The trainer keeps no pointer.
    let length = unsafe {
        let start = content.as_mut_ptr().cast();
        let samples = bytes.as_ptr().cast();
        let result = ZDICT_trainFromBuffer_fastCover(
            start,
            content.len(),
            samples,
            lengths.as_ptr(),
            count,
            parameters,
        );
        (ZDICT_isError(result) == 0).then_some(result)
    }?;
    content.get(..length)
}
