//! The command `cargo xtask machines`. Three machines run the same `shoal up --join`, and each is lost in turn.
//!
//! ```text
//!   writer ── bridge ──┬── machine 1: three nodes      the name `machines` leads to the present ones
//!                      ├── machine 2
//!                      └── machine 3                   later 4, 5 and 6
//! ```
//! The command starts itself again in private namespaces. Their end removes all networks and processes.

use crate::documents;
use serde_json::Value;
use shoal_client::wait_for;
use shoal_harness::writer::{Entrance, Writer};
use shoal_harness::{Daemon, Outcome, process, workspace};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The arguments on all machines.
const LINE: &str = "up --join machines --shards 3 --replicas 2 --durable";
const PASSWORD: &str = "password";
const PORT: u16 = 7000;
/// The last byte of the address of each machine. The fifth machine takes the address of the second.
const HOSTS: [u8; 6] = [1, 2, 3, 4, 2, 5];
const RUNNING: usize = 3;
const LIMIT: Duration = Duration::from_secs(180);
const STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// The line that a replica logs when it replaces its primary.
const FAILOVER: &str = "Failover election won";

#[derive(clap::Args)]
pub struct Options {
    /// Instead of losing machines, put the cluster under heavy load for this time, and allow no failover
    #[arg(long, value_name = "SECONDS")]
    load: Option<u64>,
    /// The time after a loss in which all shards must confirm writes again
    #[arg(long, value_name = "SECONDS", default_value_t = 5, conflicts_with = "load")]
    pause: u64,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The directory for all files. Only the process inside the namespaces has it
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
}

struct Machine {
    /// The name of its network namespace and of its link.
    name: String,
    address: String,
    directory: PathBuf,
    supervisor: Daemon,
}

struct Site {
    binary: PathBuf,
    directory: PathBuf,
    pause_max: Duration,
    machines: Vec<Machine>,
}

pub fn run(options: Options) -> Outcome<()> {
    documents::can_run()?;
    let binary = workspace::program_or(options.binary)?;
    let Some(directory) = options.inside else {
        let directory = shoal_harness::directory()?;
        let mut command = Command::new("unshare");
        command.args(documents::NAMESPACES).arg("--mount-proc");
        command.arg(std::env::current_exe().map_err(|error| error.to_string())?);
        command.arg("machines").arg("--binary").arg(binary).arg("--inside").arg(directory.path());
        command.arg(match options.load {
            Some(seconds) => format!("--load={seconds}"),
            None => format!("--pause={}", options.pause),
        });
        return process::run(&mut command).map_err(|_| "the run has failed".to_owned());
    };
    let pause_max = Duration::from_secs(options.pause);
    let mut site = Site { binary, directory, pause_max, machines: Vec::new() };
    site.play(options.load).map_err(|error| format!("{error}\n{}", site.logs()))
}

impl Site {
    fn play(&mut self, load_seconds: Option<u64>) -> Outcome<()> {
        shell(&format!(
            "mount -t tmpfs run /run; touch {hosts}; mount --bind {hosts} /etc/hosts; ip link set lo up
             ip link add hub type bridge; ip address add 10.0.0.254/24 dev hub; ip link set hub up",
            hosts = self.directory.join("hosts").display()
        ))?;
        let began = Instant::now();
        (0..RUNNING).try_for_each(|index| self.start(index))?;
        self.wait_until_well()?;
        println!("The cluster has formed after {:.1} s.", began.elapsed().as_secs_f64());
        let hosts = HOSTS.map(|host| format!("10.0.0.{host}")).to_vec();
        let writer = Writer::start(Entrance { hosts, port: PORT, password: PASSWORD.to_owned() });
        writer.wait_for_writes()?;
        match load_seconds {
            Some(seconds) => self.load(Duration::from_secs(seconds), &writer),
            None => (RUNNING..HOSTS.len()).try_for_each(|index| self.replace_oldest(index, &writer)),
        }
    }

    /// Starts an empty machine.
    fn start(&mut self, index: usize) -> Outcome<()> {
        let name = format!("machine{}", index + 1);
        let address = format!("10.0.0.{}", HOSTS[index]);
        shell(&format!(
            "ip netns add {name}; ip link add {name} type veth peer name eth0 netns {name}
             ip link set {name} master hub up; ip -n {name} address add {address}/24 dev eth0
             ip -n {name} link set eth0 up; ip -n {name} link set lo up"
        ))?;
        let addresses = self.machines.iter().map(|machine| &machine.address).chain([&address]);
        let hosts: String = addresses.map(|address| format!("{address} machines\n")).collect();
        std::fs::write("/etc/hosts", hosts).map_err(|error| error.to_string())?;
        let directory = self.directory.join(&name);
        std::fs::create_dir(&directory).map_err(|error| error.to_string())?;
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &name])
            .arg(&self.binary)
            .args(LINE.split(' '))
            .current_dir(&directory);
        command.env("SHOAL_CLUSTER_SECRET", "the secret of this test").env("SHOAL_PASSWORD", PASSWORD);
        let supervisor = Daemon::spawn(&mut command, &directory.join("output"))?;
        self.machines.push(Machine { name, address, directory, supervisor });
        Ok(())
    }

    fn replace_oldest(&mut self, index: usize, writer: &Writer) -> Outcome<()> {
        let mut lost = self.machines.remove(0);
        // The machine continues to run, and its packets vanish without an error.
        shell(&format!("ip link set {} nomaster", lost.name))?;
        let cut_at = Instant::now();
        writer.wait_for_writes()?;
        let pause = cut_at.elapsed();
        println!(
            "{} is cut off. All shards confirm writes after {pause:.1?}: {}.",
            lost.name,
            writer.verify()?
        );
        if pause > self.pause_max {
            return Err(format!("the writes must continue within {:?}", self.pause_max));
        }
        lost.supervisor.kill();
        shell(&format!("ip netns pids {} | xargs -r kill -KILL", lost.name))?;
        let began = Instant::now();
        self.start(index)?;
        self.wait_until_well()?;
        let seconds = began.elapsed().as_secs_f64();
        println!("An empty machine has its roles after {seconds:.1} s: {}.", writer.verify()?);
        Ok(())
    }

    fn load(&self, duration: Duration, writer: &Writer) -> Outcome<()> {
        let failovers_before = self.failovers();
        let mut command = Command::new(&self.binary);
        command.args(["benchmark", "--cluster", "-h", "10.0.0.1", "-p", &PORT.to_string(), "-a", PASSWORD]);
        // Each slot gets this number of keys of each kind. More would fill the memory within an hour.
        command.args("-l -q -t set,get,incr -c 150 -P 16 -d 256 -r 10 -n 300000".split(' '));
        let mut benchmark = Daemon::spawn(&mut command, &self.directory.join("benchmark"))?;
        if wait_for("the end of the load", duration, || benchmark.status().is_some()).is_ok() {
            return Err(format!("the load has ended early:\n{}", benchmark.log_end()));
        }
        benchmark.kill();
        let failovers = self.failovers() - failovers_before;
        println!("{failovers} failovers in {} s of load: {}.", duration.as_secs(), writer.verify()?);
        if failovers == 0 { Ok(()) } else { Err("the load has caused a failover".to_owned()) }
    }

    /// Waits until `shoal status` is content on all machines, and no node is a spare.
    fn wait_until_well(&self) -> Outcome<()> {
        let is_well = |machine: &Machine| {
            let mut command = Command::new(&self.binary);
            let output = command.args(["status", "--json"]).current_dir(&machine.directory).output().ok()?;
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            let has_roles = status["nodes"].as_array()?.iter().all(|node| node["role"] != "spare");
            Some(output.status.success() && has_roles)
        };
        Ok(wait_for("all is well", LIMIT, || {
            std::thread::sleep(STATUS_INTERVAL);
            self.machines.iter().all(|machine| is_well(machine) == Some(true))
        })?)
    }

    fn failovers(&self) -> usize {
        self.machines.iter().flat_map(Machine::node_logs).map(|log| log.matches(FAILOVER).count()).sum()
    }

    fn logs(&self) -> String {
        let of_machine = |machine: &Machine| {
            let nodes: Vec<String> =
                machine.node_logs().map(|log| shoal_harness::daemon::end_of(&log)).collect();
            format!("=== {}\n{}\n\n{}\n", machine.name, machine.supervisor.log_end(), nodes.join("\n\n"))
        };
        self.machines.iter().map(of_machine).collect()
    }
}

impl Machine {
    fn node_logs(&self) -> impl Iterator<Item = String> {
        let nodes = Path::read_dir(&self.directory.join("shoal-data")).into_iter().flatten().flatten();
        nodes.filter_map(|node| std::fs::read_to_string(node.path().join("log")).ok())
    }
}

fn shell(script: &str) -> Outcome<()> {
    process::run(Command::new("sh").args(["-ec", script]))
}
