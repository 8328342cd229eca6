//! The disk, signals, and the calls and files that only some systems have.
//!
//! Each function that needs Linux has a fallback, which its comment names.

mod calls;
pub mod cgroup;
pub mod disk;
pub mod facts;
pub mod fatal;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod portable;
pub mod processors;
pub mod signals;
pub mod syslog;
pub mod title;

pub use calls::*;
#[cfg(target_os = "linux")]
use linux as own;
pub use own::{
    abstract_socket, disable_huge_pages, give_way, interrupt_gently, keep_files_from_children, thread_id,
    working_directory,
};
#[cfg(not(target_os = "linux"))]
use portable as own;
