//! The metrics and the health of `shoal backup --follow`.

use shoal_backup::save::Status;
use shoal_event_loop::Listeners;
use shoal_metrics::http::{self, Answer, OK, Pages, UNAVAILABLE};
use shoal_source::{ErrorKind, Outcome};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The backup is not healthy when its next batch is this late.
const DELAY_MAX_S: f64 = 60.0;
const BACKLOG: u32 = 128;

/// `interval` is the time between two batches.
pub(super) fn start(addresses: &[String], port: u16, status: &Arc<Status>, interval: Duration) -> Outcome {
    let mut listeners = Listeners::default();
    listeners
        .bind_tcp(addresses, port, BACKLOG)
        .map_err(|error| ErrorKind::Local.error(format!("Cannot open --metrics-port: {error}")))?;
    http::serve(listeners.tcp, BackupPages { status: Arc::clone(status), interval_s: interval.as_secs_f64() })
        .map_err(|text| ErrorKind::Local.error(text))
}

struct BackupPages {
    status: Arc<Status>,
    interval_s: f64,
}

impl BackupPages {
    fn age_s(&self) -> f64 {
        self.status.age_ms() as f64 / 1000.0
    }
}

impl Pages for BackupPages {
    fn metrics(&mut self, _: IpAddr) -> Answer {
        let status = &self.status;
        let read = |number: &AtomicU64| number.load(Ordering::Relaxed) as f64;
        let gauges = [
            ("age_seconds", "The age of the newest time that the backup can restore.", self.age_s()),
            ("newest_timestamp_seconds", "That time, or 0.", read(&status.newest_ms) / 1000.0),
            ("interval_seconds", "The time between two batches of changes.", self.interval_s),
            ("streams", "The streams that are being read.", read(&status.streams)),
            (
                "waiting_batches",
                "The batches that wait for the storage location.",
                read(&status.waiting_batches),
            ),
            ("faults", "The primaries and other parts that do not work now.", read(&status.faults)),
            (
                "set_aside",
                "The states that stay although they are older than --keep.",
                read(&status.set_aside),
            ),
            ("losses", "The certain losses of writes whose last state the backup has.", read(&status.losses)),
        ];
        let lines = gauges.map(|(name, help, value)| {
            format!("# HELP shoal_backup_{name} {help}\n# TYPE shoal_backup_{name} gauge\nshoal_backup_{name} {value}\n")
        });
        (OK, lines.concat())
    }

    fn health(&mut self, _: IpAddr) -> Answer {
        match self.age_s() {
            _ if self.status.newest_ms.load(Ordering::Relaxed) == 0 => {
                (UNAVAILABLE, "The backup can restore nothing yet.\n".to_owned())
            }
            age_s => (
                if age_s < self.interval_s + DELAY_MAX_S { OK } else { UNAVAILABLE },
                format!("The newest stored time is {age_s:.0} seconds old.\n"),
            ),
        }
    }
}
