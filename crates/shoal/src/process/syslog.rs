//! The connection to syslog.
#![allow(unsafe_code, reason = "only the C library offers syslog")]

use shoal_config::{LogLevel, SyslogFacility};
use std::ffi::CString;
use std::sync::OnceLock;

/// Opens the connection to syslog. Only the first call sets the name, because syslog keeps the pointer to it.
pub fn open_syslog(ident: &str, facility: SyslogFacility) {
    static IDENT: OnceLock<CString> = OnceLock::new();
    let facility = match facility {
        SyslogFacility::User => libc::LOG_USER,
        SyslogFacility::Local0 => libc::LOG_LOCAL0,
        SyslogFacility::Local1 => libc::LOG_LOCAL1,
        SyslogFacility::Local2 => libc::LOG_LOCAL2,
        SyslogFacility::Local3 => libc::LOG_LOCAL3,
        SyslogFacility::Local4 => libc::LOG_LOCAL4,
        SyslogFacility::Local5 => libc::LOG_LOCAL5,
        SyslogFacility::Local6 => libc::LOG_LOCAL6,
        SyslogFacility::Local7 => libc::LOG_LOCAL7,
    };
    let ident = IDENT.get_or_init(|| CString::new(ident.replace('\0', "")).unwrap_or_default());
    // SAFETY: the name is in a static variable, so it lives as long as syslog may use it.
    unsafe { libc::openlog(ident.as_ptr(), libc::LOG_PID | libc::LOG_NDELAY | libc::LOG_NOWAIT, facility) }
}

pub fn write_syslog(level: LogLevel, message: &str) {
    let priority = match level {
        LogLevel::Debug => libc::LOG_DEBUG,
        LogLevel::Verbose => libc::LOG_INFO,
        LogLevel::Notice => libc::LOG_NOTICE,
        LogLevel::Warning | LogLevel::Nothing => libc::LOG_WARNING,
    };
    let Ok(message) = CString::new(message.replace('\0', "")) else { return };
    // SAFETY: both strings end with a NUL byte, and the format takes exactly one argument.
    unsafe { libc::syslog(priority, c"%s".as_ptr(), message.as_ptr()) }
}
