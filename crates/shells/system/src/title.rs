//! The title of the process, as `ps` shows it.
//!
//! `ps` shows the memory area in which the kernel stored the arguments. If the last byte of this area is not
//! NUL, the kernel also shows the environment after it (proc(5), `/proc/pid/cmdline`). So this module first
//! copies the environment to another place. Then it uses both areas for the title.
#![allow(unsafe_code, reason = "the process title lives in the memory of the arguments")]

use std::sync::Mutex;

/// The memory area of the title. `None` until [`prepare`] has found it.
static AREA: Mutex<Option<Area>> = Mutex::new(None);

#[derive(Debug, Clone, Copy)]
struct Area {
    start: usize,
    end: usize,
}

unsafe extern "C" {
    /// The environment of the C library. It is a list of pointers to strings, and the last pointer is null.
    static mut environ: *mut *mut libc::c_char;
}

/// Finds the memory area of the arguments and moves the environment out of it. Must be called before any
/// thread starts, and after the arguments were read, because a title overwrites them. Without `/proc`, titles
/// have no effect.
pub fn prepare() {
    let Some(area) = find_area() else { return };
    // SAFETY: no other thread runs, so no other code reads or changes the environment. Each pointer in the
    // list is to a string that ends with NUL. `strdup` copies it to memory that is never freed.
    unsafe {
        let mut entry = environ;
        while !entry.is_null() && !(*entry).is_null() {
            let address = (*entry).addr();
            if (area.start..area.end).contains(&address) {
                let copy = libc::strdup(*entry);
                if copy.is_null() {
                    return;
                }
                *entry = copy;
            }
            entry = entry.add(1);
        }
    }
    if let Ok(mut known) = AREA.lock() {
        *known = Some(area);
    }
}

/// Sets the title. Its maximum length is the size of the original arguments and environment.
pub fn set(title: &str) {
    let Ok(known) = AREA.lock() else { return };
    let Some(area) = *known else { return };
    let size = area.end - area.start;
    let mut bytes: Vec<u8> = title.bytes().filter(|byte| *byte != 0).take(size.saturating_sub(1)).collect();
    // The rest of the area becomes NUL, so that `ps` shows nothing after the title.
    bytes.resize(size, 0);
    // SAFETY: the area is the writable memory of the arguments and the environment. The kernel described it
    // in /proc/self/stat, and it lives as long as the process. `prepare` moved the environment to another
    // place, and the arguments were read before. The lock prevents other titles at the same time. So no other
    // code uses this memory.
    unsafe {
        let target = std::ptr::with_exposed_provenance_mut::<u8>(area.start);
        std::ptr::copy_nonoverlapping(bytes.as_ptr(), target, size);
    }
}

/// Reads the addresses of the arguments and the environment from fields 48 to 51 of `/proc/self/stat`
/// (proc(5)).
fn find_area() -> Option<Area> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The second field is the program name in parentheses, which may contain any character.
    let (_, fields) = stat.rsplit_once(") ")?;
    let addresses: Option<Vec<usize>> =
        fields.split_whitespace().skip(48 - 3).take(4).map(|field| field.parse().ok()).collect();
    let [start, arguments_end, environment_start, end] = addresses?[..] else { return None };
    let is_plausible =
        start != 0 && start < arguments_end && arguments_end == environment_start && environment_start <= end;
    is_plausible.then_some(Area { start, end })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_the_arguments_is_found() {
        let area = find_area().unwrap();
        let first = std::env::args().next().unwrap();
        assert!(area.end - area.start > first.len());
    }
}
