//! Starts, watches and stops the processes of the nodes in a data directory.
//!
//! The supervisor finds nodes through their process ids, so it can also stop those of another launcher.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal};

use crate::connection::connect_own;
use crate::directory::DataDirectory;
use crate::options::Mode;
use crate::process::signal;
use crate::progress::say;
use crate::stopping::{self, News, Stopping};

/// The time limit for the nodes of a local cluster to save their data.
const SAVE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a node of `--join` to hand over and to save its data.
pub(crate) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Supervisor<'a> {
    directory: &'a DataDirectory,
    /// The processes that this supervisor has started, by port, until it has reported their end.
    children: BTreeMap<u16, Child>,
}

/// A node that has not stopped.
pub(crate) struct Left {
    pub port: u16,
    pub process: i32,
    /// The reason, if the node has cancelled its shutdown.
    pub refusal: Option<String>,
}

impl<'a> Supervisor<'a> {
    pub(crate) fn new(directory: &'a DataDirectory) -> Self {
        Self { directory, children: BTreeMap::new() }
    }

    /// Starts a node in its directory. Its output goes to its log.
    pub(crate) fn start(&mut self, port: u16, mut command: Command) -> io::Result<()> {
        let path = self.directory.log_path(port);
        let log = File::options().create(true).append(true).open(&path);
        let log =
            log.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
        command.current_dir(self.directory.node_path(port)).stdout(log.try_clone()?).stderr(log);
        // Ctrl-C in the terminal must reach only the launcher, which then stops the nodes in the right way.
        self.children.insert(port, command.process_group(0).spawn()?);
        Ok(())
    }

    /// The process that this supervisor has started for a node, until [`Self::reap`] finds its end.
    pub(crate) fn child(&self, port: u16) -> Option<u32> {
        self.children.get(&port).map(Child::id)
    }

    /// Returns the started nodes that have ended since the last call.
    pub(crate) fn reap(&mut self) -> Vec<(u16, ExitStatus)> {
        let children = self.children.iter_mut();
        let ended =
            Vec::from_iter(children.filter_map(|(port, child)| Some((*port, child.try_wait().ok()??))));
        self.children.retain(|port, _| ended.iter().all(|(other, _)| other != port));
        ended
    }

    /// The process of a running node. One that has just started has not written its id yet.
    pub(crate) fn process(&mut self, port: u16) -> Option<i32> {
        self.directory.process(port).or_else(|| {
            let child = self.children.get_mut(&port)?;
            let process = i32::try_from(child.id()).ok()?;
            let is_running = matches!(child.try_wait(), Ok(None));
            is_running.then_some(process)
        })
    }

    /// Stops these nodes together, and returns those that continue. `force` also stops those that cannot
    /// save.
    /// [`Self::reap`] does not report the nodes.
    pub(crate) fn stop(&mut self, ports: &[u16], force: bool) -> Vec<Left> {
        let directory = self.directory;
        let (name, limit) = match directory.mode() {
            Mode::Local => ("Node 127.0.0.1:", SAVE_TIMEOUT),
            Mode::Join => ("The node on port ", HANDOVER_TIMEOUT),
        };
        let start = Instant::now();
        let mut signalled = BTreeMap::<i32, Stopping>::new();
        let mut refusals = BTreeMap::new();
        loop {
            let left = Vec::from_iter(ports.iter().filter_map(|port| Some((*port, self.process(*port)?))));
            let have_ended = left.iter().all(|(port, _)| refusals.contains_key(port))
                && !signalled.keys().copied().any(shoal_system::facts::is_ending);
            if have_ended || start.elapsed() > limit {
                self.children
                    .retain(|port, child| !ports.contains(port) || matches!(child.try_wait(), Ok(None)));
                let describe = |(port, process)| Left { port, process, refusal: refusals.remove(&port) };
                return left.into_iter().map(describe).collect();
            }
            for (port, process) in left {
                // Each process gets one signal. After a second one, Redis would end without its last
                // snapshot.
                let stopping = signalled.entry(process).or_insert_with(|| {
                    self.request_stop(process);
                    Stopping::default()
                });
                let client = || connect_own(directory, port).ok();
                match stopping.review(start.elapsed(), client) {
                    Some(News::Works(work)) => say(&format!("{name}{port} {work}…\n")),
                    Some(News::Refuses(_)) if force && stopping::force(client()) => {}
                    Some(News::Refuses(reason)) => drop(refusals.insert(port, reason)),
                    None => {}
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// After SIGTERM, a primary hands over. A local cluster stops as a whole, and keeps its roles.
    fn request_stop(&self, process: i32) {
        match self.directory.mode() {
            // An error means that the node has just ended by itself.
            Mode::Local => drop(Pid::from_raw(process).map(shoal_system::interrupt_gently)),
            Mode::Join => signal(process, Signal::TERM),
        }
    }
}
