//! Builds Shoal for 64-bit Arm, and checks it under `qemu-user` with each page size of Arm kernels.
//!
//! The emulator does not show the speed of Arm processors, or their weaker order of memory accesses.

use crate::package::architecture::{Architecture, Library, require};
use shoal_client::{Address, Client, Timeouts};
use shoal_diff::Choice;
use shoal_harness::{Daemon, LATER, Outcome, Port, field, process, tools, trial, workspace};
use shoal_protocol::value::Value;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const ARM: Architecture = Architecture::Aarch64;
const PAGE_BYTES: [usize; 3] = [4 << 10, 16 << 10, 64 << 10];
/// The emulated processor. The default one has the vector instructions SVE. With pages above 4 KiB, qemu 7.2 reports wrong
/// memory faults for them.
const PROCESSOR: &str = "neoverse-n1";
/// The number of keys, and of elements in each collection. Tables prefetch from 4096 items on.
const ITEMS: usize = 5000;
const PIPELINE: usize = 500;
const SCRIPT: &str = "local sum = 0 \
    for _, score in ipairs(redis.call('zrange', KEYS[1], 0, 99, 'withscores')) do sum = sum + (tonumber(score) or 0) end \
    return {cjson.encode({sum / 7}), cmsgpack.pack(-sum), struct.pack('>bi4', -3, -sum), bit.tohex(-sum), \
    string.byte('\\200'), redis.sha1hex('\\255'), select(2, pcall(error, 'caught'))}";

#[derive(clap::Args)]
pub struct Options {
    /// Number of random commands for each page size
    #[arg(long = "ops", value_name = "N", default_value_t = 5000)]
    operations: usize,
    /// The program for Arm to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

/// Builds the program and runs all checks.
pub fn run(options: Options) -> Outcome<()> {
    let mut needed = ARM.cross_tools();
    needed.extend(ARM.is_native().then(|| ARM.emulator()));
    require(&needed)?;
    tools::require(&["redis-server"])?;
    let binary = match options.binary {
        Some(path) => workspace::program_or(Some(path))?,
        None => build()?,
    };
    let native = workspace::program(false)?;
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let mut programs = Vec::new();
    for page_bytes in PAGE_BYTES {
        let (name, program) =
            (format!("{} KiB", page_bytes >> 10), emulated(&binary, page_bytes, work.path())?);
        let scripts = Choice { groups: vec!["script".to_owned()], ..Choice::default() };
        for (choice, count) in [(Choice::default(), options.operations), (scripts, options.operations / 10)] {
            let summary = shoal_diff::differential(page_bytes as u64, count, &program, &choice, false);
            let summary = summary.map_err(|error| format!("{name}: {error}"))?;
            println!("{name}: like redis-server in {}", summary.split(',').next().unwrap_or_default());
        }
        programs.push((name, program));
    }
    // From here on, all connections use TLS. This cannot be switched off again.
    trial::encrypt(work.path())?;
    let expected = fill(&Node::start(&native)?.with_all_slots()?)?;
    for (name, program) in programs {
        check_node(&program, &native, &expected).map_err(|error| format!("{name}: {error}"))?;
        println!(
            "{name}: large data, a script, a restart, a cluster with a native node and a crash report, with TLS"
        );
    }
    Ok(())
}

fn build() -> Outcome<PathBuf> {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--package", "shoal", "--bin", "shoal"]).env("CARGO_INCREMENTAL", "0");
    let mut directory = workspace::target_directory()?;
    if !ARM.has_standard_library(Library::Gnu) {
        process::run(Command::new("rustup").args(["target", "add", &ARM.target(Library::Gnu)]))?;
    }
    directory.push(ARM.select(Library::Gnu, &mut cargo));
    process::run(&mut cargo)?;
    Ok(directory.join("debug/shoal"))
}

/// Writes a script that runs the program with this page size. Checks that the program sees this size.
fn emulated(binary: &Path, page_bytes: usize, directory: &Path) -> Outcome<PathBuf> {
    let script = directory.join(format!("shoal-{page_bytes}"));
    let quoted = binary.to_string_lossy().replace('\'', r"'\''");
    let (emulator, root) = (ARM.emulator().0, ARM.system_root());
    std::fs::write(
        &script,
        format!("#!/bin/sh\nexec {emulator} -cpu {PROCESSOR} -L {root} -p {page_bytes} '{quoted}' \"$@\"\n"),
    )
    .and_then(|()| std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)))
    .map_err(|error| format!("{}: {error}", script.display()))?;
    // With this variable, the loader of the program prints the facts that it has from the kernel.
    let facts =
        process::output(Command::new(&script).arg("--version").env("QEMU_SET_ENV", "LD_SHOW_AUXV=1"))?;
    match field(&facts, "AT_PAGESZ") {
        Some(seen) if seen == page_bytes.to_string() => Ok(script),
        seen => Err(format!(
            "{emulator} -p {page_bytes} gives the program the page size {}. Use a version that has this option, such as 7.2.",
            seen.as_deref().unwrap_or("unknown")
        )),
    }
}

/// Checks an emulated node alone, and then as the primary and as the replica of a native node.
fn check_node(program: &Path, native: &Path, expected: &[(String, Value)]) -> Outcome<()> {
    let mut arm = Node::start(program)?.with_all_slots()?;
    let replies = fill(&arm)?;
    if let Some(((request, found), (_, wanted))) =
        replies.iter().zip(expected).find(|(one, other)| one != other)
    {
        return Err(format!("{request}: {found:?}, but the native program answers {wanted:?}"));
    }
    let digest = arm.ask("DEBUG DIGEST")?;
    arm.ask("BGSAVE")?;
    arm.wait_for("INFO persistence", "rdb_changes_since_last_save:0\r")?;
    arm.restart()?;
    arm.wait_for("DEBUG DIGEST", &digest)?;

    let (mut other, id) = (Node::start(native)?, arm.ask("CLUSTER MYID")?);
    other.ask(&format!("CLUSTER MEET 127.0.0.1 {}", arm.port.number()))?;
    other.wait_for("CLUSTER NODES", &id)?;
    other.ask(&format!("CLUSTER REPLICATE {id}"))?;
    arm.wait_for("INFO replication", "state=online")?;
    other.wait_for("DEBUG DIGEST", &digest)?;
    arm.wait_for("CLUSTER NODES", &format!("slave {id}"))?;
    other.ask("CLUSTER FAILOVER")?;
    other.wait_for("INFO replication", "state=online")?;
    other.wait_for("CLUSTER INFO", "cluster_state:ok")?;
    other.ask("SET after failover")?;
    arm.wait_for("DEBUG DIGEST", &other.ask("DEBUG DIGEST")?)?;

    process::signal(arm.process.id(), "SEGV")?;
    arm.process.wait_for_end()?;
    let log = std::fs::read_to_string(arm.directory.path().join("log")).map_err(|error| error.to_string())?;
    match log.split_once("STACK TRACE") {
        Some((_, trace)) if trace.contains("server_main") => Ok(()),
        _ => Err(format!("the crash report has no stack trace:\n{}", arm.process.log_end())),
    }
}

/// Writes and reads many keys and large values of all types in pipelines. Returns the requests with their replies.
fn fill(node: &Node) -> Outcome<Vec<(String, Value)>> {
    const EACH: [&str; 11] = [
        "SET key:# value:#",
        "HSET hash field:# #",
        "SADD set member:#",
        "ZADD sorted #.5 member:#",
        "RPUSH list element:#",
        "XADD stream 1-# field #",
        "GET key:#",
        "HGET hash field:#",
        "SISMEMBER set member:#",
        "ZSCORE sorted member:#",
        "INCRBYFLOAT sum 0.#",
    ];
    const ONCE: [&str; 5] = [
        "ZRANGE sorted 0 -1",
        "ZRANGE sorted 0 -1 REV",
        "LRANGE list 0 -1",
        "SETBIT bits 8000000 1",
        "DEBUG DIGEST",
    ];
    let numbered = |line: &'static str| (0..ITEMS).map(move |number| line.replace('#', &number.to_string()));
    let requests: Vec<String> = EACH.into_iter().flat_map(numbered).chain(ONCE.map(str::to_owned)).collect();
    let (mut client, mut replies) = (connect(&node.port)?, Vec::new());
    for batch in requests.chunks(PIPELINE) {
        batch.iter().for_each(|request| client.queue(&request.split(' ').collect::<Vec<_>>()));
        for request in batch {
            match client.receive().map_err(|error| format!("{request}: {error}"))? {
                Value::Error(text) => return Err(format!("{request}: {}", String::from_utf8_lossy(&text))),
                reply => replies.push((request.clone(), reply)),
            }
        }
    }
    let reply = client.run(&["EVAL", SCRIPT, "1", "sorted"]).map_err(|error| format!("EVAL: {error}"))?;
    replies.push(("EVAL".to_owned(), reply));
    Ok(replies)
}

/// A server in cluster mode.
struct Node {
    process: Daemon,
    command: Command,
    port: Port,
    directory: TempDir,
}

impl Node {
    fn start(program: &Path) -> Outcome<Self> {
        const OPTIONS: &str = "--bind 127.0.0.1 --cluster-enabled yes --enable-debug-command yes --repl-diskless-sync-delay 0 --io-threads 2";
        let (port, directory) = (Port::reserve()?, tempfile::tempdir().map_err(|error| error.to_string())?);
        let mut command = Command::new(program);
        command.arg("server").args(trial::server_options(port.number())).args(OPTIONS.split(' '));
        command.args(["--save", ""]).current_dir(directory.path());
        let process = Daemon::spawn(&mut command, &directory.path().join("log"))?;
        let mut node = Self { process, command, port, directory };
        node.wait_for("PING", "PONG")?;
        Ok(node)
    }

    fn with_all_slots(mut self) -> Outcome<Self> {
        self.ask("CLUSTER ADDSLOTSRANGE 0 16383")?;
        self.wait_for("CLUSTER INFO", "cluster_state:ok")?;
        Ok(self)
    }

    fn restart(&mut self) -> Outcome<()> {
        self.process.kill();
        self.process = Daemon::spawn(&mut self.command, &self.directory.path().join("log"))?;
        self.wait_for("CLUSTER INFO", "cluster_state:ok")
    }

    fn ask(&self, request: &str) -> Outcome<String> {
        ask(&self.port, request)
    }

    /// Waits until the reply to a request contains a text.
    fn wait_for(&mut self, request: &str, text: &str) -> Outcome<()> {
        let is_there = || ask(&self.port, request).is_ok_and(|reply| reply.contains(text));
        self.process.wait_until(&format!("{request} shows {text:?}"), LATER, is_there)
    }
}

fn connect(port: &Port) -> Outcome<Client> {
    Client::connect(&Address::local(port.number()), Timeouts::all(LATER)).map_err(|error| error.to_string())
}

fn ask(port: &Port, request: &str) -> Outcome<String> {
    let words: Vec<&str> = request.split(' ').collect();
    connect(port)?.text(&words).map_err(|error| format!("{request}: {error}"))
}
