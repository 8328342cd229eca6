//! The datasets, as files of commands in the build directory.
//!
//! The programs in `testing/bench/libraries` write into Redis, whose append-only file records the commands.
//! That file has the effects of scripts instead of their calls, and the IDs of stream entries, so each replay
//! gives the same data.

use crate::loader::connect;
use crate::server::{Core, Server};
use shoal_harness::{Kind, Outcome, clients, process, workspace};
use shoal_protocol::value::{Decoder, Value, encode_request};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

const DEBIAN_PACKAGES: [&str; 6] =
    ["php-cli", "php-redis", "ruby-activesupport", "ruby-redis", "ruby-sidekiq", "wordnet-base"];
/// The file with a copy of everything that the datasets were made from. It is written last.
const STAMP: &str = "written-from";
const INPUTS: &str = "inputs.jsonl";

pub const DJANGO: Dataset = dataset("django", "HTML fragments, pickled", Writer::Python, 12_500);
pub const ORDERS: Dataset = dataset("orders", "orders as JSON strings", Writer::Python, 25_000);
pub const DOCUMENTS: Dataset = dataset("documents", "orders as JSON documents", Writer::Documents, 25_000);
pub const STREAMS: Dataset = dataset("streams", "orders in 8 streams", Writer::Python, 25_000);
pub const CELERY_JOBS: Dataset = dataset("celery-jobs", "jobs in a list", Writer::Python, 7_500);
/// Only the part `cache` uses the pages. Each page takes several records.
pub const PAGES: Dataset = dataset("pages", "pages of 10 KB", Writer::Python, 21_000);

/// The datasets whose memory is measured. Their counts are a choice, and not a survey of real servers.
pub const MIX: [Dataset; 13] = [
    DJANGO,
    dataset("rails", "HTML fragments, compressed by Rails", Writer::Ruby, 12_500),
    dataset("rails-plain", "HTML fragments, with `compress: false`", Writer::Ruby, 12_500),
    dataset("php", "PHP logins and carts", Writer::Php, 25_000),
    dataset("express", "Express logins", Writer::Node, 25_000),
    dataset("bullmq", "jobs as hashes", Writer::Node, 12_500),
    dataset("celery-results", "results of tasks", Writer::Python, 12_500),
    dataset("short-values", "tokens, links and short records", Writer::Python, 50_000),
    ORDERS,
    DOCUMENTS,
    STREAMS,
    dataset("sidekiq", "jobs in a list and a sorted set", Writer::Ruby, 25_000),
    CELERY_JOBS,
];

pub type Request = Vec<Vec<u8>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Dataset {
    /// The name of its files, and the first argument of its writer.
    name: &'static str,
    pub title: &'static str,
    writer: Writer,
    /// The number of input records at the scale 1.
    records: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    Python,
    Ruby,
    Php,
    Node,
    /// The commands are made from those of [`ORDERS`], because the Redis of conda-forge lacks the JSON
    /// module.
    Documents,
}

/// The files of all datasets at one scale.
pub struct Datasets {
    directory: PathBuf,
    scale: u64,
}

impl Datasets {
    /// Installs and runs the libraries, unless an earlier run has left their commands.
    pub fn prepare(scale: u64) -> Outcome<Self> {
        let directory = workspace::target_directory()?.join(format!("datasets/scale-{scale}"));
        let datasets = Self { directory, scale };
        let stamp = datasets.directory.join(STAMP);
        let sources = [clients::files(&source("")), vec![celery_requirements()]].concat();
        let mut wanted = sources.iter().map(|path| read(path)).collect::<Outcome<Vec<_>>>()?.concat();
        wanted.extend(all().flat_map(|dataset| dataset.records.to_le_bytes()));
        if !read(&stamp).is_ok_and(|found| found == wanted) {
            datasets.write_all()?;
            write(&stamp, &wanted)?;
        }
        Ok(datasets)
    }

    pub fn requests(&self, dataset: Dataset) -> Outcome<Vec<Request>> {
        decode(&read(&self.file(dataset, "resp"))?)
    }

    /// The requests of a dataset that call this command. There is at least one.
    pub fn requests_of(&self, dataset: Dataset, command: &str) -> Outcome<Vec<Request>> {
        let mut requests = self.requests(dataset)?;
        requests.retain(|request| is_call(request, command));
        if requests.is_empty() { Err(format!("{} has no {command}", dataset.name)) } else { Ok(requests) }
    }

    /// The name and the version of the library that has written a dataset.
    pub fn library(&self, dataset: Dataset) -> Outcome<String> {
        Ok(String::from_utf8_lossy(&read(&self.file(dataset, "library"))?).trim().to_owned())
    }

    pub fn count(&self, dataset: Dataset) -> u64 {
        dataset.records * self.scale
    }

    fn file(&self, dataset: Dataset, extension: &str) -> PathBuf {
        self.directory.join(dataset.name).with_extension(extension)
    }

    fn write_all(&self) -> Outcome<()> {
        require_debian_packages()?;
        let failed = |error| format!("{}: {error}", self.directory.display());
        let _ = fs::remove_dir_all(&self.directory);
        fs::create_dir_all(&self.directory).map_err(failed)?;
        eprintln!("creating the input records…");
        let inputs = self.directory.join(INPUTS);
        let count = all().map(|dataset| self.count(dataset)).max().unwrap_or(0);
        process::run(
            python("inputs.py").arg(count.to_string()).stdout(File::create(&inputs).map_err(failed)?),
        )?;
        for dataset in all() {
            eprintln!("writing {}…", dataset.name);
            match dataset.writer {
                Writer::Python => self.record(dataset, python("write.py")),
                Writer::Ruby => self.record(dataset, script("ruby", &source("write.rb"))),
                Writer::Php => self.record(dataset, script("php", &source("write.php"))),
                Writer::Node => {
                    let project = clients::node_project("bench-node", &source("node"));
                    self.record(dataset, script("node", &project.join("write.js")))
                }
                Writer::Documents => {
                    self.store(dataset, "JSON.SET", self.requests(ORDERS)?.into_iter().map(to_document))
                }
            }?;
        }
        fs::remove_file(inputs).map_err(failed)
    }

    fn record(&self, dataset: Dataset, mut writer: Command) -> Outcome<()> {
        let arguments = ["--appendonly", "yes", "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0"];
        let server = Server::start_with(Kind::Redis8, "", Core::Any, &arguments)?;
        let began_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        writer.args([dataset.name, &server.port.to_string(), &self.count(dataset).to_string()]);
        let library = process::output(writer.arg(self.directory.join(INPUTS)))?;
        // Redis writes the file before it sends the next reply.
        connect(server.port)?.run(&["PING"])?;
        let recorded = decode(&read(&server.file("appendonlydir/appendonly.aof.1.incr.aof"))?)?;
        self.store(
            dataset,
            &library,
            recorded.into_iter().filter_map(|request| replayable(request, began_ms)),
        )
    }

    fn store(&self, dataset: Dataset, library: &str, requests: impl Iterator<Item = Request>) -> Outcome<()> {
        let mut bytes = Vec::new();
        requests.for_each(|request| encode_request(&request, &mut bytes));
        if bytes.is_empty() {
            return Err(format!("the writer of {} has written nothing", dataset.name));
        }
        write(&self.file(dataset, "resp"), &bytes)?;
        write(&self.file(dataset, "library"), library.as_bytes())
    }
}

const fn dataset(name: &'static str, title: &'static str, writer: Writer, records: u64) -> Dataset {
    Dataset { name, title, writer, records }
}

fn all() -> impl Iterator<Item = Dataset> {
    MIX.into_iter().chain([PAGES])
}

/// Makes a time of expiry relative to `began_ms`, because the keys must not have expired in a later run.
/// Drops the commands around a transaction, whose reply would hide an error.
fn replayable(mut request: Request, began_ms: u128) -> Option<Request> {
    if ["SELECT", "MULTI", "EXEC"].iter().any(|command| is_call(&request, command)) {
        return None;
    }
    let is_set = is_call(&request, "SET");
    let (word, relative_word, time) = match request.as_mut_slice() {
        [command, _, time, ..] if command.eq_ignore_ascii_case(b"PEXPIREAT") => (command, "PEXPIRE", time),
        [_, _, _, .., option, time] if is_set && option.eq_ignore_ascii_case(b"PXAT") => (option, "PX", time),
        _ => return Some(request),
    };
    if let Ok(time_ms) = String::from_utf8_lossy(time).parse::<u128>() {
        *word = relative_word.into();
        *time = time_ms.saturating_sub(began_ms).to_string().into_bytes();
    }
    Some(request)
}

/// Turns `SET key value` into `JSON.SET key $ value`.
fn to_document(mut request: Request) -> Request {
    request[0] = b"JSON.SET".to_vec();
    request.insert(2, b"$".to_vec());
    request
}

fn is_call(request: &Request, command: &str) -> bool {
    request.first().is_some_and(|name| name.eq_ignore_ascii_case(command.as_bytes()))
}

fn decode(bytes: &[u8]) -> Outcome<Vec<Request>> {
    let mut decoder = Decoder::new();
    let mut requests = Vec::new();
    decoder.feed(bytes);
    while let Some(value) = decoder.next_value().map_err(|error| format!("a file of commands: {error}"))? {
        let words = value.as_elements().unwrap_or_default().iter().filter_map(Value::as_bytes);
        requests.push(words.map(<[u8]>::to_vec).collect());
    }
    if decoder.is_at_boundary() { Ok(requests) } else { Err("a file of commands is truncated".to_owned()) }
}

fn require_debian_packages() -> Outcome<()> {
    let is_installed = |package: &&str| {
        let query =
            format!("dpkg-query --show --showformat '${{Status}}' {package} | grep -q 'ok installed'");
        process::succeeds("sh", &["-c", &query])
    };
    let missing = Vec::from_iter(DEBIAN_PACKAGES.into_iter().filter(|package| !is_installed(package)));
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "some libraries are missing: run `apt-get install --no-install-recommends {}`",
        missing.join(" ")
    ))
}

fn python(program: &str) -> Command {
    let celery = clients::python_packages("celery", &celery_requirements());
    let others = clients::python_packages("bench-python", &source("requirements.txt"));
    let mut command = script("python3", &source(program));
    command.env("PYTHONPATH", format!("{}:{}", celery.display(), others.display()));
    command
}

fn script(interpreter: &str, program: &Path) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(program);
    command
}

fn source(name: &str) -> PathBuf {
    workspace::root().join("testing/bench/libraries").join(name)
}

fn celery_requirements() -> PathBuf {
    clients::source("clients/celery/requirements.txt")
}

fn read(path: &Path) -> Outcome<Vec<u8>> {
    fs::read(path).map_err(|error| format!("{}: {error}", path.display()))
}

fn write(path: &Path, bytes: &[u8]) -> Outcome<()> {
    fs::write(path, bytes).map_err(|error| format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::{Request, replayable};

    #[test]
    fn recorded_keys_do_not_expire_before_a_later_run() {
        let request = |text: &str| -> Request { text.split(' ').map(Vec::from).collect() };
        let cases = [
            ("SET key value PXAT 1500", Some("SET key value PX 500")),
            ("PEXPIREAT key 1500", Some("PEXPIRE key 500")),
            ("SET PXAT 1500", Some("SET PXAT 1500")),
            ("RPUSH key value PXAT 1500", Some("RPUSH key value PXAT 1500")),
            ("MULTI", None),
        ];
        for (recorded, expected) in cases {
            assert_eq!(replayable(request(recorded), 1000), expected.map(request), "{recorded}");
        }
    }
}
