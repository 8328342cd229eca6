//! Measures the memory of each node, independently of what the node believes. All nodes of a run share one
//! thread, so each block remembers the account that has allocated it.

#![allow(unsafe_code, reason = "an allocator that counts the memory of each simulated node")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

const ACCOUNTS: usize = 64;
/// The smallest space before a block. It begins with the number of the account.
const HEADER_BYTES: usize = 16;

thread_local! {
    static CURRENT: Cell<u8> = const { Cell::new(Account::OUTSIDE.0) };
    static BALANCES: [Cell<i64>; ACCOUNTS] = const { [const { Cell::new(0) }; ACCOUNTS] };
    /// The balances at the start of each node's process.
    static IDLE_BALANCES: [Cell<i64>; ACCOUNTS] = const { [const { Cell::new(0) }; ACCOUNTS] };
}

/// The global allocator that simulations of whole nodes need for memory limits.
pub struct CountingAllocator;

#[derive(Clone, Copy)]
pub(super) struct Account(u8);

/// Returns to the previous account when it is dropped.
pub(super) struct Charging(Account);

impl Account {
    /// The network, the disks, the clients and the checks.
    pub const OUTSIDE: Self = Self(0);
    /// The encoder of the snapshot that is being written.
    pub const ENCODER: Self = Self(1);

    pub fn of_node(node: usize) -> Self {
        assert!(node + 2 < ACCOUNTS, "too many nodes");
        Self(node as u8 + 2)
    }

    /// Charges the next allocations to this account.
    pub fn charge(self) -> Charging {
        Charging(Self(CURRENT.replace(self.0)))
    }

    /// Only differences have a meaning, because earlier runs can leave blocks behind.
    pub fn balance_bytes(self) -> i64 {
        BALANCES.with(|balances| balances[usize::from(self.0)].get())
    }

    /// The account that is being charged.
    pub fn current() -> Self {
        Self(CURRENT.get())
    }

    /// Notes the start of a process.
    pub fn mark_idle(self) {
        IDLE_BALANCES.with(|balances| balances[usize::from(self.0)].set(self.balance_bytes()));
    }

    /// The growth of the balance since that start.
    pub fn used_bytes(self) -> i64 {
        self.balance_bytes() - IDLE_BALANCES.with(|balances| balances[usize::from(self.0)].get())
    }

    fn add(self, bytes: i64) {
        BALANCES.with(|balances| balances[usize::from(self.0)].update(|balance| balance.wrapping_add(bytes)));
    }
}

impl Drop for Charging {
    fn drop(&mut self) {
        CURRENT.set(self.0.0);
    }
}

/// Runs work whose memory belongs to no node.
pub(super) fn outside<T>(work: impl FnOnce() -> T) -> T {
    let _charging = Account::OUTSIDE.charge();
    work()
}

// SAFETY: each block lies inside a larger block of the system allocator, at an offset that keeps its
// alignment. The counters neither allocate nor unwind.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let offset = layout.align().max(HEADER_BYTES);
        let Ok(whole) = Layout::from_size_align(offset + layout.size(), offset) else {
            return std::ptr::null_mut();
        };
        // SAFETY: the size is not zero.
        let start = unsafe { System.alloc(whole) };
        if start.is_null() {
            return start;
        }
        let account = Account(CURRENT.get());
        account.add(layout.size() as i64);
        // SAFETY: the block has at least `offset` bytes.
        unsafe {
            start.write(account.0);
            start.add(offset)
        }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        let offset = layout.align().max(HEADER_BYTES);
        // SAFETY: `alloc` has returned this pointer for this layout, and has checked the larger layout.
        unsafe {
            let start = pointer.sub(offset);
            Account(start.read()).add(-(layout.size() as i64));
            System.dealloc(start, Layout::from_size_align_unchecked(offset + layout.size(), offset));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn a_block_counts_for_the_account_that_has_allocated_it() {
        let account = Account::of_node(3);
        let before_bytes = account.balance_bytes();
        let charging = account.charge();
        let blocks = std::hint::black_box([vec![0_u8; 1000], outside(|| vec![0; 500])]);
        drop(charging);
        assert_eq!(account.balance_bytes() - before_bytes, 1000);
        drop(blocks);
        assert_eq!(account.balance_bytes(), before_bytes);
    }
}
