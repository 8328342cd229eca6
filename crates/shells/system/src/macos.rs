//! The functions of `procfs.rs` for macOS. `bsd/kern/proc_info.c` of Apple's kernel XNU defines the answers
//! of `proc_pidinfo`.

#![allow(unsafe_code, reason = "only libc has proc_pidinfo and sysctlbyname")]

use libc::c_int;
use std::ffi::OsString;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// The argument with which `PROC_PIDTBSDINFO` also finds a process that has begun to end.
const WITH_ZOMBIES: u64 = 1;

pub fn resident_bytes() -> u64 {
    let own = rustix::process::getpid().as_raw_pid();
    // SAFETY: the structure consists of integers.
    let task = unsafe { process_info::<libc::proc_taskinfo>(own, libc::PROC_PIDTASKINFO, 0) };
    task.map_or(0, |task| task.pti_resident_size)
}

/// macOS counts `ru_maxrss` in bytes (getrusage(2)).
pub fn highest_resident_bytes() -> u64 {
    u64::try_from(crate::calls::usage(libc::RUSAGE_SELF).ru_maxrss).unwrap_or(0)
}

pub(crate) fn total_bytes() -> Option<u64> {
    let mut bytes = 0_u64;
    let mut size = size_of::<u64>();
    // SAFETY: the name ends with NUL. The system writes at most `size` bytes, and gets no new value.
    let result = unsafe {
        libc::sysctlbyname(
            c"hw.memsize".as_ptr(),
            (&raw mut bytes).cast(),
            &raw mut size,
            std::ptr::null_mut(),
            0,
        )
    };
    (result == 0).then_some(bytes)
}

pub fn working_directory(process: i32) -> Option<PathBuf> {
    // SAFETY: the structure consists of integers.
    let paths = unsafe { process_info::<libc::proc_vnodepathinfo>(process, libc::PROC_PIDVNODEPATHINFO, 0) }?;
    let letters = paths.pvi_cdir.vip_path.as_flattened().iter().map(|letter| letter.cast_unsigned());
    let path: Vec<u8> = letters.take_while(|letter| *letter != 0).collect();
    (!path.is_empty()).then(|| OsString::from_vec(path).into())
}

pub fn is_zombie(process: u32) -> bool {
    i32::try_from(process).ok().and_then(status) == Some(libc::SZOMB)
}

pub fn is_suspended(process: i32) -> bool {
    status(process) == Some(libc::SSTOP)
}

/// The kernel closes the files of a process before it makes it a zombie.
pub fn is_ending(process: i32) -> bool {
    working_directory(process).is_none() && status(process).is_some_and(|status| status != libc::SZOMB)
}

/// Whether a fatal signal with this `si_code` names the process that has sent it.
///
/// XNU gives a signal from `kill` the code 0, and not the `SI_USER` of its headers (`bsd/kern/kern_sig.c`).
/// Its `sendsig` treats the other four fatal signals as faults of the processor. They have no sender, and
/// their code can be 0 too.
pub(crate) fn names_sender(signal: c_int, code: c_int) -> bool {
    signal == libc::SIGABRT && code == 0
}

/// `None` if the process does not exist, or belongs to another user.
fn status(process: i32) -> Option<u32> {
    // SAFETY: the structure consists of integers.
    let found = unsafe { process_info::<libc::proc_bsdinfo>(process, libc::PROC_PIDTBSDINFO, WITH_ZOMBIES) };
    found.map(|found| found.pbi_status)
}

/// Asks for one kind of facts. `None` unless the answer has the size of `T`.
///
/// # Safety
/// All bytes must be valid for `T`.
unsafe fn process_info<T>(process: i32, kind: c_int, argument: u64) -> Option<T> {
    let mut found = MaybeUninit::<T>::zeroed();
    let size = c_int::try_from(size_of::<T>()).ok()?;
    // SAFETY: the system writes at most `size` bytes.
    // All bytes are initialised, and the caller guarantees the rest.
    unsafe {
        let written = libc::proc_pidinfo(process, kind, argument, found.as_mut_ptr().cast(), size);
        (written == size).then(|| found.assume_init())
    }
}
