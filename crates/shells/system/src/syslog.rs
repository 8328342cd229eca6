//! The connection to syslog.
#![allow(unsafe_code, reason = "only the C library offers syslog")]

use std::ffi::{CString, c_int};
use std::sync::OnceLock;

/// Opens the connection. Only the first call sets the name, because syslog keeps the pointer to it.
pub fn open(ident: &str, facility: c_int) {
    static IDENT: OnceLock<CString> = OnceLock::new();
    let ident = IDENT.get_or_init(|| CString::new(ident.replace('\0', "")).unwrap_or_default());
    // SAFETY: the name is in a static variable, so it lives as long as syslog may use it.
    unsafe { libc::openlog(ident.as_ptr(), libc::LOG_PID | libc::LOG_NDELAY | libc::LOG_NOWAIT, facility) }
}

pub fn write(priority: c_int, message: &str) {
    let Ok(message) = CString::new(message.replace('\0', "")) else { return };
    // SAFETY: both strings end with a NUL byte, and the format takes exactly one argument.
    unsafe { libc::syslog(priority, c"%s".as_ptr(), message.as_ptr()) }
}
