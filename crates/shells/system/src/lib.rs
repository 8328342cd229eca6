//! The disk, signals, and the calls and files that only some systems have.
//!
//! Each function that needs Linux has a fallback, which its comment names. Two modules depend on the system:
//!
//! | module | Linux | Linux with the feature `portable` | macOS |
//! |---|---|---|---|
//! | `own` | `linux.rs` | `portable.rs` | `portable.rs` |
//! | `processes` | `procfs.rs` | `procfs.rs` | `macos.rs` |

mod calls;
pub mod cgroup;
pub mod direct;
pub mod disk;
pub mod facts;
pub mod fatal;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
pub mod page_cache;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
pub mod processors;
#[cfg(not(target_os = "macos"))]
mod procfs;
pub mod signals;
pub mod spool;
pub mod syslog;
pub mod title;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
use linux as own;
#[cfg(target_os = "macos")]
use macos as processes;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
use portable as own;
#[cfg(not(target_os = "macos"))]
use procfs as processes;

pub use calls::*;
pub use own::{
    CHILDREN_END_WITH_PARENT, abstract_socket, disable_huge_pages, give_way, interrupt_gently,
    keep_files_from_children, thread_id,
};
pub use processes::working_directory;
