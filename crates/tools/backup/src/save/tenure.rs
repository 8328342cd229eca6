//! The permission of this process to write to its storage: the lock of a directory, or a lease with a thread
//! that renews it.

use super::lease::{DEATH_MS, Lease, Process, RENEWAL_MS};
use crate::Storage;
use rustix::process::{Pid, test_kill_process};
use shoal_client::wait_for;
use shoal_manager::Operator;
use shoal_source::time::uptime_ms;
use shoal_source::{Error, ErrorKind, Outcome, fail};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time between two attempts to win the lease.
const RETRY_TIME: Duration = Duration::from_millis(500);
/// The time for which a start waits for a throttled storage location.
const BUSY_LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Tenure {
    /// The random number of this writer.
    pub writer: u64,
    pub gate: Arc<Gate>,
    lease: Arc<Mutex<Option<Lease>>>,
    storage: Arc<Storage>,
}

/// Decides whether a write can begin.
#[derive(Default)]
pub(super) struct Gate {
    /// By [`uptime_ms`].
    open_until_ms: AtomicU64,
    /// The reason why the last renewal has failed.
    fault: Mutex<Option<Error>>,
    /// A batch or a catalog is on its way, so the next writer must wait.
    pub is_writing: AtomicBool,
}

impl Tenure {
    /// # Errors
    /// Another process writes to the storage, or the storage cannot be used.
    pub fn win(storage: &Arc<Storage>, must_stop: &AtomicBool, operator: &Operator) -> Outcome<Self> {
        let writer = RandomState::new().hash_one(0).max(1);
        let own = own_process();
        let tenure =
            Self { writer, gate: Arc::default(), lease: Arc::default(), storage: Arc::clone(storage) };
        if storage.lock()? {
            tenure.gate.open_until_ms.store(u64::MAX, Ordering::SeqCst);
            return Ok(tenure);
        }
        *lock(&tenure.lease) = Some(Lease::new(writer, own.clone()));
        let lease = Arc::clone(&tenure.lease);
        let gate = Arc::clone(&tenure.gate);
        let own_storage = Arc::clone(storage);
        let renew = move || {
            let mut lease = lock(&lease);
            let Some(lease) = lease.as_mut() else { fail!(Interrupted: "The backup has ended.") };
            let renewed = lease.renew(&own_storage, uptime_ms, |other| has_ended(other, &own));
            gate.open_until_ms.store(lease.valid_until_ms(), Ordering::SeqCst);
            *lock(&gate.fault) = renewed.clone().err();
            renewed
        };
        let mut is_announced = false;
        let is_settled =
            |renewed: &Outcome<bool>| !matches!(renewed, Err(error) if error.kind == ErrorKind::Busy);
        let renew_patiently = || {
            wait_for("the storage location", BUSY_LIMIT, || Some(renew()).filter(is_settled))
                .unwrap_or_else(|_| renew())
        };
        while !renew_patiently()? {
            if !std::mem::replace(&mut is_announced, true) {
                operator.warn(&format!(
                    "{storage} has had another writer. Waiting up to {} seconds to see whether it runs.",
                    DEATH_MS / 1000
                ));
            }
            if must_stop.load(Ordering::Relaxed) {
                fail!(Interrupted: "The backup was interrupted.");
            }
            std::thread::sleep(RETRY_TIME);
        }
        shoal_source::spawn("lease", move || {
            let mut pause = Duration::from_millis(RENEWAL_MS);
            loop {
                std::thread::sleep(pause);
                pause = match renew() {
                    Ok(true) => Duration::from_millis(RENEWAL_MS),
                    Err(error) if matches!(error.kind, ErrorKind::Taken | ErrorKind::Interrupted) => return,
                    _ => RETRY_TIME,
                };
            }
        })?;
        Ok(tenure)
    }

    /// `writer` is that of the catalog that this process continues.
    pub fn set_predecessor(&self, writer: u64) {
        lock(&self.lease).iter_mut().for_each(|lease| lease.set_predecessor(writer));
    }
}

impl Drop for Tenure {
    fn drop(&mut self) {
        // A renewal that hangs must not delay the end.
        let lease = self.lease.try_lock().ok().and_then(|mut lease| lease.take());
        self.gate.open_until_ms.store(0, Ordering::SeqCst);
        let can_release = lock(&self.gate.fault).as_ref().is_none_or(|fault| fault.kind == ErrorKind::Taken);
        if let Some(lease) = lease
            && can_release
            && !self.gate.is_writing.load(Ordering::SeqCst)
        {
            lease.release(&self.storage);
        }
    }
}

impl Gate {
    /// # Errors
    /// The lease is not valid now. With [`ErrorKind::Taken`], it is lost.
    pub fn check(&self) -> Outcome {
        if uptime_ms() < self.open_until_ms.load(Ordering::SeqCst) {
            return Ok(());
        }
        Err(lock(&self.fault).clone().unwrap_or_else(|| {
            ErrorKind::Storage.error("The lease of the storage location is not renewed yet.")
        }))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn own_process() -> Process {
    let space = || {
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(format!("{} {}", boot.trim(), std::fs::read_link("/proc/self/ns/pid").ok()?.display()))
    };
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    Process { host, space: space().unwrap_or_default(), id: std::process::id() }
}

/// Whether the process of another writer has certainly ended. A new writer does not have to wait for one that
/// was killed on this machine.
fn has_ended(other: &Process, own: &Process) -> bool {
    let id = i32::try_from(other.id).ok().and_then(Pid::from_raw);
    !own.space.is_empty()
        && other.space == own.space
        && id.is_some_and(|id| test_kill_process(id) == Err(rustix::io::Errno::SRCH))
}
