//! Stops the supervisor and the nodes of this machine, and says what that waits for.

use std::io;
use std::net::TcpListener;
use std::time::Duration;

use rustix::process::Signal;
use shoal_client::{Waiting, wait_for};
use shoal_terminal::err;

use super::status::Status;
use super::{home, machine};
use crate::directory::DataDirectory;
use crate::error::{Outcome, fail};
use crate::process::signal;
use crate::progress::{say, tell};
use crate::stopping;
use crate::supervisor::{HANDOVER_TIMEOUT, Left, Supervisor};

/// A node hangs if it is silent for this time.
const HANG_TIME: Duration = Duration::from_secs(10);

/// Warns if the cluster cannot do without this machine.
/// It is not a refusal, because scripts stop all machines in turn.
pub(super) fn warn(status: &Status) {
    if let Some(harm) = status.harm_of_stop() {
        err!(
            "Warning: The cluster cannot serve all keys without this machine, because {harm}. Requests fail until \
             enough nodes run again."
        );
    }
}

/// A sentence about a process of another directory at the port of a stopped node. Empty without one.
pub(super) fn unrelated_process(directory: &DataDirectory) -> String {
    let is_taken = |port: &u16| {
        TcpListener::bind(("0.0.0.0", *port)).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    };
    machine::ports(directory).into_iter().find(is_taken).map_or_else(String::new, |port| {
        format!(
            "Another process uses port {port}. If the directory was moved, give its new path with --dir.\n"
        )
    })
}

/// Finds the nodes that hang, before any is told to stop. Later, a node that saves is just as silent.
/// With `force`, kills them.
pub(super) fn hung_nodes(directory: &DataDirectory, force: bool) {
    let hangs = |port: &u16| directory.process(*port).is_some() && !machine::replies(directory, *port);
    let mut ports: Vec<u16> = machine::ports(directory).into_iter().filter(hangs).collect();
    let waiting = Waiting::begin();
    let _ = wait_for("an answer of all nodes", HANG_TIME, || {
        ports.retain(hangs);
        if let Some(port) = ports.first() {
            tell(&waiting, || {
                format!(
                    "an answer of the node on port {port}. It may be stopped, or busy with a long command."
                )
            });
        }
        ports.is_empty()
    });
    for (port, process) in ports.into_iter().filter_map(|port| Some((port, directory.process(port)?))) {
        let plan = if force { "Killing it." } else { "If it hangs, `shoal down --force` kills it." };
        say(&format!("The node on port {port} (pid {process}) does not answer. {plan}\n"));
        if force {
            signal(process, Signal::KILL);
        }
    }
}

/// Ends the supervisor, which first tries to stop its nodes.
pub(super) fn supervisor(directory: &DataDirectory) -> Outcome {
    let Some(process) = home::holder(directory) else { return Ok(()) };
    say("Stopping the nodes one after another. Each primary hands over first…\n");
    signal(process, Signal::TERM);
    // Ctrl-Z may have suspended it.
    signal(process, Signal::CONT);
    let nodes = u32::try_from(machine::ports(directory).len()).unwrap_or(u32::MAX);
    let limit = HANDOVER_TIMEOUT.saturating_mul(nodes.saturating_add(1));
    let waiting = Waiting::begin();
    let subject = || {
        let running = machine::ports(directory).into_iter().filter(|port| directory.process(*port).is_some());
        match &*Vec::from_iter(running.map(|port| port.to_string())).join(", ") {
            "" => format!("the end of `shoal up` (pid {process}). Its nodes have stopped."),
            ports => format!(
                "the nodes on these ports: {ports}. A primary lets a replica catch up and take over, and then saves its data."
            ),
        }
    };
    let has_ended = || {
        tell(&waiting, subject);
        home::holder(directory).is_none()
    };
    if wait_for("the end of `shoal up`", limit, has_ended).is_err() {
        fail!("`shoal up` (pid {process}) does not end. Kill it, and repeat the command.");
    }
    Ok(())
}

/// Stops the nodes one after another, because each handover needs the votes of the other primaries. With
/// `force`, nodes that cannot save stop too.
pub(super) fn nodes(directory: &DataDirectory, supervisor: &mut Supervisor<'_>, force: bool) -> Outcome<i32> {
    let mut left = Vec::new();
    for port in Status::of_machine(directory).primaries_last() {
        if supervisor.process(port).is_some() {
            say(&format!("Stopping the node on port {port}…\n"));
            left.extend(supervisor.stop(&[port], force));
        }
    }
    if left.is_empty() {
        say(&format!("The nodes of this machine have stopped. The data stay in {directory}.\n"));
        return Ok(0);
    }
    let describe = |Left { port, process, refusal }: &Left| {
        let node = format!("the node on port {port} (pid {process}) does not stop");
        match refusal {
            Some(reason) => format!("{node}, because {reason}."),
            None => format!("{node}. {}", machine::log_end(directory, *port)),
        }
    };
    let advice =
        left.iter().any(|node| node.refusal.is_some()).then(|| stopping::advice(&directory.option()));
    fail!("{}", Vec::from_iter(left.iter().map(describe).chain(advice)).join("\n"))
}
