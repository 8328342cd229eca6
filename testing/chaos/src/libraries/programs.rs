//! The libraries, and the processes that use them. The programs are beside the end-to-end tests.

use crate::Outcome;
use shoal_harness::clients::{node_program, python_packages, source};
use shoal_harness::{Daemon, Kind, process};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const COMMON: (&str, &str) = ("workers-common", "clients/workers/common.txt");
const WITH_WORKER: &[&str] = &["producer", "worker"];
const ALONE: &[&str] = &["producer"];

pub(super) const LIBRARIES: [Library; 15] = [
    python("Celery 5.5.3", "celery", ("workers-celery", "clients/workers/celery-5.5.txt"), WITH_WORKER),
    python("Celery 5.7.0", "celery", ("celery", "clients/celery/requirements.txt"), WITH_WORKER),
    python("RQ", "rq", COMMON, WITH_WORKER),
    python("arq", "arq", ("workers-arq", "clients/workers/arq.txt"), WITH_WORKER),
    python("Dramatiq", "dramatiq", COMMON, WITH_WORKER),
    python("Huey", "huey", COMMON, WITH_WORKER),
    python("Django's cache", "django_cache", COMMON, ALONE),
    python("django-redis", "django_redis", COMMON, ALONE),
    python("limits", "limits", ("workers-limits", "clients/workers/limits.txt"), ALONE),
    python("redis-py", "redis_py", COMMON, ALONE),
    javascript("BullMQ", "bullmq"),
    javascript("Bull", "bull"),
    javascript("bee-queue", "bee_queue"),
    javascript("connect-redis", "connect_redis"),
    javascript("Socket.IO", "socket_io"),
];

pub(super) struct Library {
    pub name: &'static str,
    /// The name of its function in the program.
    function: &'static str,
    /// For Python: the name of the installed packages, and their file of requirements.
    packages: Option<(&'static str, &'static str)>,
    /// Each role is one process.
    roles: &'static [&'static str],
}

/// The processes of a library. They end with this value, together with their children.
pub(super) struct Running {
    pub name: &'static str,
    directory: PathBuf,
    processes: Vec<(&'static str, Daemon)>,
}

/// Installs all packages and Redis. The namespaces of the run reach no registry.
pub fn install() -> Outcome<()> {
    LIBRARIES.iter().for_each(|library| drop(library.command()));
    Kind::Redis8.peer_program().map(drop)
}

impl Library {
    pub fn start(&self, url: &str, parent: &Path) -> Outcome<Running> {
        let directory = parent.join(self.name.replace(|letter: char| !letter.is_alphanumeric(), "-"));
        fs::create_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let start = |&role: &&'static str| {
            let mut command = self.command();
            command
                .args([self.function, role])
                .env("REDIS_URL", url)
                .current_dir(&directory)
                .process_group(0);
            Ok((role, Daemon::spawn(&mut command, &directory.join(role))?))
        };
        let processes = self.roles.iter().map(start).collect::<Outcome<_>>()?;
        Ok(Running { name: self.name, directory, processes })
    }

    /// Installs the packages if they are missing.
    fn command(&self) -> Command {
        let Some((name, requirements)) = self.packages else {
            let mut command = Command::new("node");
            command.arg(node_program("clients/workers/node", "workers.cjs"));
            return command;
        };
        let packages = python_packages(name, &source(requirements));
        let mut command = Command::new("python3");
        command.arg(source("clients/workers/workers.py"));
        command.env("PYTHONPYCACHEPREFIX", packages.join("bytecode")).env("PYTHONPATH", packages);
        // The user of the namespaces looks like root.
        command.env("C_FORCE_ROOT", "1");
        command
    }
}

impl Running {
    /// The time at which the newest finished job was created, in Unix milliseconds.
    pub fn newest_job_ms(&self) -> u128 {
        let text = fs::read_to_string(self.directory.join("done")).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).max().unwrap_or(0)
    }

    /// Describes the end of a process, if one has ended.
    pub fn end(&mut self) -> Option<String> {
        self.processes
            .iter_mut()
            .find_map(|(role, daemon)| Some(format!("loses its {role} ({})", daemon.status()?)))
    }

    pub fn logs(&self) -> String {
        self.processes.iter().map(|(role, daemon)| format!("=== {role}\n{}\n", daemon.log_end())).collect()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.processes.iter().for_each(|(_, daemon)| process::kill_group(daemon.id()));
    }
}

const fn python(
    name: &'static str,
    function: &'static str,
    packages: (&'static str, &'static str),
    roles: &'static [&'static str],
) -> Library {
    Library { name, function, packages: Some(packages), roles }
}

const fn javascript(name: &'static str, function: &'static str) -> Library {
    Library { name, function, packages: None, roles: &["program"] }
}
