//! The machines and their network.

use serde_json::Value;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::writer::{Entrance, Writer};
use shoal_harness::{Daemon, Outcome, process};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The arguments on all machines.
const LINE: &str = "up --join machines --shards 3 --replicas 2 --durable";
pub const PASSWORD: &str = "password";
pub const PORT: u16 = 7000;
/// The last byte of the address of each machine. The fifth machine takes the address of the second.
pub const HOSTS: [u8; 6] = [1, 2, 3, 4, 2, 5];
pub const RUNNING: usize = 3;
pub const LIMIT: Duration = Duration::from_secs(180);
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

pub struct Machine {
    /// The name of its network namespace and of its link.
    pub name: String,
    pub address: String,
    directory: PathBuf,
    pub supervisor: Daemon,
}

pub struct Site {
    /// The program of the next machine that starts.
    pub binary: PathBuf,
    /// Further arguments of `shoal up`.
    pub arguments: Vec<String>,
    pub directory: PathBuf,
    pub machines: Vec<Machine>,
}

impl Site {
    /// Makes the network, without machines.
    pub fn new(binary: PathBuf, directory: PathBuf) -> Outcome<Self> {
        shell(&format!(
            "mount -t tmpfs run /run; touch {hosts}; mount --bind {hosts} /etc/hosts; ip link set lo up
             ip link add hub type bridge; ip address add 10.0.0.254/24 dev hub; ip link set hub up",
            hosts = directory.join("hosts").display()
        ))?;
        Ok(Self { binary, arguments: Vec::new(), directory, machines: Vec::new() })
    }

    /// Starts the first machines. Returns a client that writes to their cluster.
    pub fn form(&mut self) -> Outcome<Writer> {
        let began = Instant::now();
        (0..RUNNING).try_for_each(|index| self.start(index))?;
        self.wait_until_well()?;
        println!("The cluster has formed after {:.1} s.", began.elapsed().as_secs_f64());
        let hosts = HOSTS.map(|host| format!("10.0.0.{host}")).to_vec();
        let writer = Writer::start(Entrance { hosts, port: PORT, password: PASSWORD.to_owned() });
        writer.wait_for_writes()?;
        Ok(writer)
    }

    /// Starts an empty machine.
    pub fn start(&mut self, index: usize) -> Outcome<()> {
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
        let supervisor = self.supervise(&name, &directory)?;
        self.machines.push(Machine { name, address, directory, supervisor });
        Ok(())
    }

    /// Stops a machine with `shoal down`, and starts it again with its files.
    pub fn restart(&mut self, index: usize) -> Outcome<()> {
        let Machine { name, directory, .. } = &self.machines[index];
        process::output(self.command_on(name, directory).arg("down"))?;
        self.machines[index].supervisor = self.supervise(name, directory)?;
        Ok(())
    }

    /// Waits until `shoal status` is content on all machines, and no node is a spare.
    pub fn wait_until_well(&self) -> Outcome<()> {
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

    pub fn logs(&self) -> String {
        let of_machine = |machine: &Machine| {
            let nodes: Vec<String> =
                machine.node_logs().map(|log| shoal_harness::daemon::end_of(&log)).collect();
            format!("=== {}\n{}\n\n{}\n", machine.name, machine.supervisor.log_end(), nodes.join("\n\n"))
        };
        self.machines.iter().map(of_machine).collect()
    }

    fn supervise(&self, name: &str, directory: &Path) -> Outcome<Daemon> {
        let mut command = self.command_on(name, directory);
        command.args(LINE.split(' ')).args(&self.arguments);
        command.env("SHOAL_CLUSTER_SECRET", "the secret of this test").env("SHOAL_PASSWORD", PASSWORD);
        Daemon::spawn(&mut command, &directory.join("output"))
    }

    fn command_on(&self, name: &str, directory: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", name]).arg(&self.binary).current_dir(directory);
        command
    }
}

impl Machine {
    pub fn node_logs(&self) -> impl Iterator<Item = String> {
        let nodes = Path::read_dir(&self.directory.join("shoal-data")).into_iter().flatten().flatten();
        nodes.filter_map(|node| std::fs::read_to_string(node.path().join("log")).ok())
    }
}

pub fn shell(script: &str) -> Outcome<()> {
    process::run(Command::new("sh").args(["-ec", script]))
}

pub fn connect(host: &str, port: u16) -> Outcome<Client> {
    let address = Address::Tcp { host: host.to_owned(), port: port.into() };
    let mut client = Client::connect(&address, Timeouts::all(LIMIT)).map_err(|error| error.to_string())?;
    client.run(&["AUTH", PASSWORD]).map_err(|error| error.to_string())?;
    Ok(client)
}
