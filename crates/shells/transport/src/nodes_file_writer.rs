//! Saves nodes.conf in a separate thread, so that a slow disk does not block the cluster bus.
//!
//! The cluster state machine waits for a save before it sends messages that depend on it. So data is always
//! saved before it is announced. Texts that need not survive a power cut are written without a sync. They are
//! saved durably when no other save follows for a short time.

use crate::disk::SharedDisk;
use crate::nodes_file::NodesFile;
use shoal_cluster::Input;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;

/// A request to save a text.
struct Job {
    ticket: u64,
    is_durable: bool,
    text: String,
}

/// The thread that saves nodes.conf.
pub struct NodesFileWriter {
    /// `None` if the thread must end.
    jobs: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

impl NodesFileWriter {
    /// Starts the thread. The thread calls `report` with the result of each save.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn start(
        disk: SharedDisk,
        path: PathBuf,
        report: impl Fn(Input) + Send + 'static,
    ) -> io::Result<Self> {
        let (jobs, waiting) = channel();
        let thread = std::thread::Builder::new()
            .name("nodes-conf".to_owned())
            .spawn(move || save_all(&mut NodesFile::new(disk, path), &waiting, report))?;
        Ok(Self { jobs: Some(jobs), thread: Some(thread) })
    }

    /// Saves a text. The cluster state machine requests one save at a time. A text that is not durable
    /// survives a crash of the process immediately, and a power cut a little later.
    pub fn save(&self, ticket: u64, is_durable: bool, text: String) {
        if let Some(jobs) = &self.jobs {
            let _ = jobs.send(Job { ticket, is_durable, text });
        }
    }
}

impl Drop for NodesFileWriter {
    /// Completes all requested saves first.
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn save_all(file: &mut NodesFile, waiting: &Receiver<Job>, report: impl Fn(Input)) {
    loop {
        let next = match file.settles_in() {
            None => waiting.recv().map_err(|_| RecvTimeoutError::Disconnected),
            Some(wait) => waiting.recv_timeout(wait),
        };
        match next {
            Ok(Job { ticket, is_durable, text }) => report(match file.save(&text, is_durable) {
                Ok(()) => Input::Persisted { ticket },
                Err(error) => Input::PersistFailed { ticket, reason: error.to_string() },
            }),
            // After an error, the text is still in the journal. The next save reports the error.
            Err(RecvTimeoutError::Timeout) => drop(file.settle()),
            Err(RecvTimeoutError::Disconnected) => {
                let _ = file.settle();
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SystemDisk;
    use std::sync::Arc;

    #[test]
    fn saves_in_order_and_reports() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("nodes.conf");
        let (sender, reports) = channel();
        let saver =
            NodesFileWriter::start(Arc::new(SystemDisk), path.clone(), move |input| drop(sender.send(input)))
                .unwrap();
        for ticket in 0..5 {
            saver.save(ticket, ticket % 2 == 0, format!("text {ticket}"));
        }
        drop(saver);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "text 4");
        let ticket_of = |input| match input {
            Input::Persisted { ticket } => ticket,
            other => panic!("{other:?}"),
        };
        assert_eq!(reports.iter().map(ticket_of).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
        drop(directory);
        let (sender, reports) = channel();
        NodesFileWriter::start(Arc::new(SystemDisk), path, move |input| drop(sender.send(input)))
            .unwrap()
            .save(7, true, "text".to_owned());
        assert!(matches!(reports.recv().unwrap(), Input::PersistFailed { ticket: 7, .. }));
    }
}
