//! Lets a simulation prove that it has reached a rare branch of the code.
//!
//! A seed selects other events as soon as any message or delay changes. So a test that relies on a seed must
//! check that its situation still occurs. The code names such situations with [`record_situation`], which
//! does nothing in a release build.

use std::cell::RefCell;

/// The most different situations that one run records.
/// The array is fixed, because the simulator measures allocations.
const SITUATIONS_MAX: usize = 64;

thread_local! {
    static RECORDED: RefCell<[Option<&'static str>; SITUATIONS_MAX]> = const { RefCell::new([None; SITUATIONS_MAX]) };
}

/// Records that a situation has occurred on this thread, if `occurs` returns true.
#[inline]
pub fn record_situation(name: &'static str, occurs: impl FnOnce() -> bool) {
    if cfg!(debug_assertions) && occurs() {
        RECORDED.with_borrow_mut(|recorded| {
            if let Some(entry) = recorded.iter_mut().find(|entry| entry.is_none_or(|known| known == name)) {
                *entry = Some(name);
            }
        });
    }
}

/// Returns the situations that have occurred on this thread since the last call.
pub fn take_situations() -> impl Iterator<Item = &'static str> {
    RECORDED.replace([None; SITUATIONS_MAX]).into_iter().flatten()
}
