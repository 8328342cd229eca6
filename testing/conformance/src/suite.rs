//! Runs one file of the suite in a private copy, with links to the programs under test.
//!
//! The suite starts `src/redis-server` of its working directory and keeps the files of its servers in `tests/tmp`. So it
//! needs only a copy of `tests` and links in `src`. The copies are in the directory for temporary files, because the path of
//! a Unix socket must be shorter than 108 bytes.

use super::outcome::Results;
use super::skiplist::Skiplist;
use shoal_harness::{Outcome, Port, process, workspace};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The programs the suite starts.
const PROGRAMS: &[&str] =
    &["redis-server", "redis-sentinel", "redis-cli", "redis-benchmark", "redis-check-rdb", "redis-check-aof"];
/// The directory of the real programs in Debian.
const INSTALLED: &str = "/usr/bin";
/// Directives that our server gets in addition.
const DIRECTIVES: &str = "conformance/directives.conf";
/// The files for which the suite does not check encodings when it tests Shoal. Redis 7.0 has one encoding for lists. 7.2
/// keeps small lists as a listpack, and no directive can turn this off.
const WITHOUT_ENCODINGS: &[&str] = &["unit/type/list", "unit/type/list-2", "unit/type/list-3", "unit/sort"];
/// The files with tests that read an append-only file, and do not skip its annotations. They get `aof-checksums no`.
const WITH_PLAIN_FILES: &[&str] = &["integration/aof", "unit/expire", "unit/multi"];
/// The files with tests that count forks, or look for the child process. Shoal runs them with `snapshot-method fork`.
const WITH_CHILDREN: &[&str] = &[
    "integration/aof-multi-part",
    "integration/rdb",
    "integration/replication",
    "unit/aofrw",
    "unit/multi",
    "unit/oom-score-adj",
    "unit/other",
    "unit/shutdown",
];
/// This file starts the script debugger outside of a test, which ends the whole file without a debugger. The block
/// contains no test and is removed.
const WITH_DEBUGGER: &str = "unit/scripting";
const DEBUGGER_BLOCK: &str = "start_server {tags {\"scripting external:skip\"}} {\n    r script debug sync\n    \
    r eval {return 'hello'} 0\n    r eval {return 'hello'} 0\n}\n";
/// Files with texts of 7.0 that 7.2 has changed: the words of 7.0, and those that replace them.
const WITH_OLD_TEXTS: &[&str] = &["unit/acl", "unit/acl-v2"];
const NEW_TEXTS: &[(&str, &str)] = &[
    ("assert_equal \"This user has no permissions", "assert_match \"*has no permissions"),
    ("NOPERM this user has no permissions to access one of the keys used as arguments", "NOPERM*key"),
    ("*NOPERM*keys*", "*NOPERM*key*"),
    ("*NOPERM*channels*", "*NOPERM*channel*"),
    ("{user hpuser on nopass resetchannels", "{user hpuser on nopass sanitize-payload resetchannels"),
    ("assert_equal {+@all} $cmdstr", "assert_equal {+@all +client|id} $cmdstr"),
];
/// Files that expect `SELECT` before `MULTI` in the replication stream. 7.2 sends it after `MULTI`.
const WITH_OLD_ORDER: &[&str] = &["unit/maxmemory", "unit/multi"];
const NEW_ORDER: (&str, &str) = (
    "$repl {\n            {select *}\n            {multi}\n",
    "$repl {\n            {multi}\n            {select *}\n",
);
/// The parts of the suite with their own runner. It starts several servers, and a file uses them all. The names of these files
/// begin with the directory of the part.
const WITH_INSTANCES: &[&str] = &["cluster", "sentinel"];
/// The time without progress after which the suite ends itself, in seconds. The test "diskless loading short read"
/// reports nothing while a replica connects a hundred times.
const PROGRESS_LIMIT_S: u64 = 300;
/// The number of ports of one run.
const PORTS: u16 = 200;

/// The server under test.
pub enum Server {
    Ours { binary: PathBuf, io_threads: u16, compresses: bool, is_cold: bool },
    Installed,
}

pub struct Suite {
    source: PathBuf,
    files: Vec<String>,
    version: String,
    /// All connections use TLS.
    uses_tls: bool,
}

impl Suite {
    /// Asks the suite which files it has. With TLS, it gets certificates.
    pub fn new(source: &Path, uses_tls: bool) -> Outcome<Self> {
        if uses_tls {
            make_certificates(source)?;
        }
        let list = process::output(
            Command::new("tclsh").current_dir(source).args(["tests/test_helper.tcl", "--list-tests"]),
        )?;
        let mut files: Vec<String> = list.lines().map(str::to_owned).collect();
        files.extend(WITH_INSTANCES.iter().flat_map(|part| files_of(source, part)));
        let header = std::fs::read_to_string(source.join("src/version.h")).unwrap_or_default();
        let version = header.split('"').nth(1).unwrap_or("of an unknown version").to_owned();
        Ok(Self { source: source.to_path_buf(), files, version, uses_tls })
    }

    /// The names of all files, as `--single` takes them.
    pub fn files(&self) -> &[String] {
        &self.files
    }

    pub fn version(&self) -> &str {
        &self.version
    }

    /// Runs a file.
    pub fn run(&self, file: &str, server: &Server, skiplist: &Skiplist, limit: Duration) -> Outcome<Results> {
        let mut ports = Port::reserve_row(PORTS)?;
        ports.iter_mut().for_each(Port::open_to_exclusive_use);
        let first_port = ports[0].number();
        let tree = self.prepare(server)?;
        if let Some((part, name)) = file.split_once('/').filter(|(part, _)| WITH_INSTANCES.contains(part)) {
            return run_with_instances(&tree, part, name, first_port, server, skiplist, limit, self.uses_tls);
        }
        if matches!(server, Server::Ours { .. }) {
            adapt(&tree.path().join("tests").join(format!("{file}.tcl")), file)?;
        }
        let skips = tree.path().join("skips");
        std::fs::write(&skips, skiplist.patterns(file)).map_err(|error| error.to_string())?;
        // The suite itself listens on one of the 32 ports below the first.
        let first_port = first_port + 32;
        let mut command = Command::new("tclsh");
        command.current_dir(tree.path()).env_remove("TERM").arg("tests/test_helper.tcl");
        command.args(["--single", file, "--clients", "1", "--durable", "--skipfile"]).arg(&skips);
        command.args(["--timeout", &PROGRESS_LIMIT_S.to_string(), "--baseport", &first_port.to_string()]);
        command.args(["--portcount", &(PORTS - 32).to_string()]);
        if self.uses_tls {
            command.arg("--tls");
        }
        if matches!(server, Server::Ours { .. }) && WITHOUT_ENCODINGS.contains(&file) {
            command.arg("--ignore-encoding");
        }
        if matches!(server, Server::Ours { .. }) && WITH_PLAIN_FILES.contains(&file) {
            command.args(["--config", "aof-checksums", "no"]);
        }
        if matches!(server, Server::Ours { .. }) && WITH_CHILDREN.contains(&file) {
            command.args(["--config", "snapshot-method", "fork"]);
        }
        if matches!(server, Server::Ours { compresses: true, .. }) {
            command.args([
                "--config",
                "value-compression",
                "yes",
                "--config",
                "value-compression-eager",
                "yes",
            ]);
        }
        if matches!(server, Server::Ours { is_cold: true, .. }) {
            for directive in [["disk-tier-dir", "."], ["disk-tier-size", "1gb"], ["disk-tier-eager", "yes"]] {
                command.arg("--config").args(directive);
            }
        }
        let began = Instant::now();
        let finished = process::caught(&mut command, limit)?;
        Ok(Results::parse(file, &finished.output, began.elapsed()))
    }

    /// A copy of the suite with links to the programs.
    fn prepare(&self, server: &Server) -> Outcome<Tree> {
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let tree = Tree(directory);
        let programs = tree.path().join("src");
        std::fs::create_dir_all(&programs).map_err(|error| format!("{}: {error}", programs.display()))?;
        process::run(Command::new("cp").arg("-r").arg(self.source.join("tests")).arg(tree.path()))?;
        for name in PROGRAMS {
            let target = match server {
                Server::Ours { binary, .. } => binary.clone(),
                // Debian has the link redis-sentinel in a package of its own.
                Server::Installed if *name == "redis-sentinel" => Path::new(INSTALLED).join("redis-server"),
                Server::Installed => Path::new(INSTALLED).join(name),
            };
            std::os::unix::fs::symlink(&target, programs.join(name)).map_err(|error| error.to_string())?;
        }
        if let Server::Ours { io_threads, .. } = server {
            let path = tree.path().join("tests/assets/default.conf");
            let own = std::fs::read_to_string(&path).map_err(|error| error.to_string())?;
            let ours = workspace::text(DIRECTIVES)?.unwrap_or_default();
            std::fs::write(
                path,
                format!("{own}\n{ours}\nio-threads {io_threads}\nio-threads-beyond-cores yes\n"),
            )
            .map_err(|error| error.to_string())?;
        }
        Ok(tree)
    }
}

/// Changes the copy of a file where Shoal follows a newer version than the suite.
fn adapt(path: &Path, file: &str) -> Outcome<()> {
    let changes = match file {
        WITH_DEBUGGER => &[(DEBUGGER_BLOCK, "")],
        _ if WITH_OLD_TEXTS.contains(&file) => NEW_TEXTS,
        _ if WITH_OLD_ORDER.contains(&file) => &[NEW_ORDER],
        _ => return Ok(()),
    };
    let original = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    let adapted = changes.iter().fold(original, |text, (old, new)| text.replace(old, new));
    std::fs::write(path, adapted).map_err(|error| error.to_string())
}

/// Runs the script of the suite that makes certificates. Its parameters for the exchange of keys would take a minute to compute, so
/// standard ones are written before.
fn make_certificates(source: &Path) -> Outcome<()> {
    let directory = source.join("tests/tls");
    if directory.join("redis.crt").exists() {
        return Ok(());
    }
    std::fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut parameters = Command::new("openssl");
    parameters.args(["genpkey", "-genparam", "-algorithm", "DH", "-pkeyopt", "group:ffdhe2048"]);
    parameters.args(["-out", "redis.dh"]).current_dir(&directory);
    process::output(&mut parameters)?;
    process::output(Command::new("bash").arg("utils/gen-test-certs.sh").current_dir(source)).map(drop)
}

/// The files of a part with its own runner.
fn files_of(source: &Path, part: &str) -> Vec<String> {
    let entries =
        std::fs::read_dir(source.join("tests").join(part).join("tests")).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut files: Vec<String> =
        names.filter_map(|name| Some(format!("{part}/{}", name.strip_suffix(".tcl")?))).collect();
    files.sort();
    files
}

/// Runs a file of a part with its own runner. The runner starts the servers, and the file connects them as it needs.
#[allow(clippy::too_many_arguments, reason = "called once")]
fn run_with_instances(
    tree: &Tree,
    part: &str,
    name: &str,
    first_port: u16,
    server: &Server,
    skiplist: &Skiplist,
    limit: Duration,
    uses_tls: bool,
) -> Outcome<Results> {
    let file = format!("{part}/{name}");
    let change = |path: PathBuf, changed: &dyn Fn(String) -> String| {
        let text = std::fs::read_to_string(&path).map_err(|error| error.to_string())?;
        std::fs::write(&path, changed(text)).map_err(|error| error.to_string())
    };
    change(tree.path().join("tests/instances.tcl"), &|text| {
        let text = text.replace("redis_base_port 30000", &format!("redis_base_port {first_port}"));
        let text = text
            .replace("sentinel_base_port 20000", &format!("sentinel_base_port {}", first_port + PORTS / 2));
        text.replace("redis_port_count 1024", &format!("redis_port_count {PORTS}"))
    })?;
    if matches!(server, Server::Ours { .. }) {
        change(tree.path().join(format!("tests/{part}/tests/{name}.tcl")), &|text| {
            without_tests(&text, |test| skiplist.holds(&file, test))
        })?;
    }
    let mut command = Command::new("tclsh");
    command.current_dir(tree.path()).env_remove("TERM");
    command.args([&format!("tests/{part}/run.tcl"), "--single", name]);
    if uses_tls {
        command.arg("--tls");
    }
    if let Server::Ours { io_threads, .. } = server {
        command.args(["--config", "io-threads", &io_threads.to_string()]);
        command.args(["--config", "io-threads-beyond-cores", "yes"]);
    }
    if matches!(server, Server::Ours { .. }) && part == "cluster" {
        // By default, a node hands over to its replica when it is stopped. The suite expects that nodes keep their roles.
        command.args(["--config", "cluster-handover-on-shutdown", "no"]);
    }
    let began = Instant::now();
    let finished = process::caught(&mut command, limit)?;
    Ok(Results::parse_with_instances(&file, &finished.output, began.elapsed()))
}

/// Removes some tests from the text of a file. A test begins with `test "NAME" {` and ends with a brace in the first column.
fn without_tests(text: &str, is_left_out: impl Fn(&str) -> bool) -> String {
    let mut kept = String::new();
    let mut is_left = false;
    for line in text.lines() {
        let name = line.strip_prefix("test \"").and_then(|rest| rest.strip_suffix("\" {"));
        is_left |= name.is_some_and(&is_left_out);
        if !is_left {
            kept.push_str(line);
            kept.push('\n');
        }
        is_left &= line != "}";
    }
    kept
}

/// A private copy of the suite. Dropping it deletes the copy and kills the processes that still run in it.
struct Tree(TempDir);

impl Tree {
    fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        // Servers in the background have left the process group of the suite. Their working directory is still below the copy.
        for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let works_here =
                std::fs::read_link(entry.path().join("cwd")).is_ok_and(|path| path.starts_with(self.path()));
            if let Some(process) =
                entry.file_name().to_str().filter(|_| works_here).and_then(|id| id.parse().ok())
            {
                let _ = process::signal(process, "KILL");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::without_tests;

    #[test]
    fn tests_are_left_out_by_name() {
        let text = "a\ntest \"one: two\" {\n    if {1} {\n    }\n}\ntest \"three\" {\n}\n";
        assert_eq!(without_tests(text, |name| name == "one: two"), "a\ntest \"three\" {\n}\n");
    }
}
