//! The data directory of a cluster on this machine.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};
use shoal_protocol::quoting::{quote, split_arguments};
use shoal_tls::{MadeFiles, Settings, Tls, Trust};

use super::plan::{Plan, Services};
use super::{group, promise};
use crate::error::Failure;
use crate::options::DEFAULT_DIRECTORY;

const STATE_FILE: &str = "shoal.json";
/// The version of the state file of a cluster.
const CLUSTER_VERSION: u64 = 1;
/// The version of the state file of a group with Sentinels, which older programs cannot start.
const GROUP_VERSION: u64 = 2;
const LOCK_FILE: &str = "shoal.lock";
/// The directory of the certificates, if the nodes use TLS.
const TLS_DIRECTORY: &str = "shoal.tls";
/// The working directory of the web console.
const CONSOLE_DIRECTORY: &str = "shoal.console";
/// The directory that keeps the directories of removed nodes.
const REMOVED_DIRECTORY: &str = "shoal.removed";
/// The output of the last run of the cluster manager.
const MANAGER_LOG: &str = "shoal.manager.log";
pub(super) const SECRET_FILE: &str = "shoal.secret";
/// The directives that a new node copies from an existing one, so that its keys are as safe as the others.
/// Without `cluster-databases`, the node could not hold all keys.
const STORAGE_DIRECTIVES: [&str; 6] =
    ["cluster-databases", "appendonly", "appendfsync", "save", "maxmemory", "maxmemory-policy"];
/// The beginning of every configuration file that this launcher writes.
const MARK: &str = "# Written by `shoal up`.";
/// The node timeout. It allows a failover within a few seconds, but is long enough for a busy machine.
const NODE_TIMEOUT_MS: u32 = 2000;

/// A data directory, which may not exist yet.
#[derive(Debug)]
pub(super) struct DataDirectory {
    /// The path as the user wrote it.
    shown: PathBuf,
    root: PathBuf,
}

/// A locked file. A child process has the file too until it starts its program, so closing it would not end the lock.
#[derive(Debug)]
pub(crate) struct Lock(pub File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing the file is the second way.
        _ = self.0.unlock();
    }
}

/// The contents of the state file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct State {
    port: u64,
    nodes: u64,
    replicas: u64,
    has_sentinels: bool,
    is_durable: bool,
    wanted_nodes: Option<u16>,
    services: Services,
    /// Whether the nodes have formed a cluster.
    pub is_formed: bool,
}

impl State {
    pub(super) fn new(plan: &Plan, is_formed: bool) -> Self {
        let (port, nodes, replicas) = (plan.port.into(), plan.nodes.into(), plan.replicas.into());
        Self {
            port,
            nodes,
            replicas,
            has_sentinels: !plan.is_cluster(),
            is_durable: plan.is_durable,
            wanted_nodes: plan.wanted_nodes,
            services: plan.services,
            is_formed,
        }
    }

    pub(super) fn plan(&self) -> Result<Plan, Failure> {
        let number = |value: u64| u16::try_from(value).unwrap_or(0);
        let port = number(self.port);
        let plan = match self.has_sentinels {
            true => Plan::with_sentinels(port),
            false => Plan::new(port, number(self.nodes), number(self.replicas)),
        };
        let plan = Plan { is_durable: self.is_durable, ..plan? };
        self.wanted_nodes.map_or(Ok(plan), |wanted| plan.resized(wanted))?.with_services(self.services)
    }

    fn encode(&self) -> String {
        let state = json!({
            "version": if self.has_sentinels { GROUP_VERSION } else { CLUSTER_VERSION },
            "port": self.port,
            "nodes": self.nodes,
            "replicas": self.replicas,
            "durable": self.is_durable,
            "wanted_nodes": self.wanted_nodes,
            "metrics_port": self.services.metrics_port,
            "forwarding": self.services.is_forwarding,
            "formed": self.is_formed,
        });
        format!("{state:#}\n")
    }

    fn decode(text: &str) -> Option<Self> {
        let state: Value = serde_json::from_str(text).ok()?;
        let number = |name: &str| state.get(name).and_then(Value::as_u64);
        let version = number("version")?;
        [CLUSTER_VERSION, GROUP_VERSION].contains(&version).then_some(())?;
        // Files of earlier versions lack some fields.
        let flag = |name: &str| state.get(name).map_or(Some(false), Value::as_bool);
        let optional = |name: &str| match &state[name] {
            Value::Null => Some(None),
            value => u16::try_from(value.as_u64()?).ok().map(Some),
        };
        Some(Self {
            port: number("port")?,
            nodes: number("nodes")?,
            replicas: number("replicas")?,
            has_sentinels: version == GROUP_VERSION,
            is_durable: flag("durable")?,
            wanted_nodes: optional("wanted_nodes")?.filter(|_| version == CLUSTER_VERSION),
            services: Services {
                metrics_port: optional("metrics_port")?.unwrap_or(0),
                is_forwarding: flag("forwarding")?,
            },
            is_formed: state.get("formed")?.as_bool()?,
        })
    }
}

impl DataDirectory {
    pub(super) fn new(path: &Path) -> Result<Self, Failure> {
        let absolute = std::path::absolute(path)
            .map_err(|error| format!("cannot use {} as --dir: {error}", path.display()))?;
        // The launcher identifies processes by their working directory, so symbolic links in the path must be resolved.
        let root = absolute.canonicalize().unwrap_or(absolute);
        Ok(Self { shown: path.into(), root })
    }

    /// The path to show in messages.
    pub(super) fn shown(&self) -> std::path::Display<'_> {
        self.shown.display()
    }

    /// The option that selects this directory, with a leading space. Empty for the default directory.
    pub(super) fn option(&self) -> String {
        if self.shown == Path::new(DEFAULT_DIRECTORY) {
            String::new()
        } else {
            format!(" --dir {}", self.shown.display())
        }
    }

    pub(super) fn node_path(&self, port: u16) -> PathBuf {
        self.root.join(port.to_string())
    }

    pub(super) fn log_path(&self, port: u16) -> PathBuf {
        self.node_path(port).join("log")
    }

    pub(super) fn config_path(&self, port: u16) -> PathBuf {
        self.node_path(port).join("redis.conf")
    }

    pub(super) fn pid_path(&self, port: u16) -> PathBuf {
        self.node_path(port).join("redis.pid")
    }

    pub(super) fn console_path(&self) -> PathBuf {
        self.root.join(CONSOLE_DIRECTORY)
    }

    pub(super) fn secret_path(&self) -> PathBuf {
        self.root.join(SECRET_FILE)
    }

    pub(super) fn manager_log_path(&self) -> PathBuf {
        self.root.join(MANAGER_LOG)
    }

    /// Creates the directory and locks it against other launchers until the result is dropped.
    pub(super) fn lock(&self) -> Result<Lock, Failure> {
        let open = || -> io::Result<File> {
            fs::create_dir_all(&self.root)?;
            File::create(self.root.join(LOCK_FILE))
        };
        let file = open().map_err(|error| {
            format!("cannot write to {}: {error}. Choose another directory with --dir.", self.shown())
        })?;
        match file.try_lock() {
            Ok(()) | Err(TryLockError::Error(_)) => Ok(Lock(file)),
            Err(TryLockError::WouldBlock) => Err(format!(
                "another `shoal up` is at work in {}. Wait for it, or choose another directory with --dir.",
                self.shown()
            )),
        }
    }

    /// Loads the state of the cluster. `None` without a state file.
    pub(super) fn load(&self) -> Result<Option<State>, Failure> {
        match fs::read_to_string(self.root.join(STATE_FILE)) {
            Ok(text) => State::decode(&text).map(Some).ok_or_else(|| {
                format!(
                    "{}/{STATE_FILE} cannot be read (another version?). Run `shoal up --fresh{}` to erase the \
                     cluster, or choose another directory with --dir.",
                    self.shown(),
                    self.option()
                )
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("cannot read {}/{STATE_FILE}: {error}", self.shown())),
        }
    }

    /// Loads the state of the cluster. Returns an error if there is none.
    pub(super) fn existing(&self) -> Result<State, Failure> {
        self.load()?.ok_or_else(|| {
            format!("{} has no cluster. `shoal up{}` creates one.", self.shown(), self.option())
        })
    }

    /// Writes the state file atomically. After a crash the file contains the old or the new state.
    pub(super) fn save(&self, state: &State) -> Result<(), Failure> {
        let (path, temporary) = (self.root.join(STATE_FILE), self.root.join("shoal.json.tmp"));
        let write = || -> io::Result<()> {
            let mut file = File::create(&temporary)?;
            file.write_all(state.encode().as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            File::open(&self.root)?.sync_all()
        };
        write().map_err(|error| format!("cannot write {}/{STATE_FILE}: {error}", self.shown()))
    }

    /// Returns an error if the directory contains files. Called when it has no state file.
    pub(super) fn must_be_unused(&self) -> Result<(), Failure> {
        let names = self.entries();
        if names.is_empty() {
            return Ok(());
        }
        if names.iter().any(|name| self.is_node(name)) {
            return Err(format!(
                "{} is half made: it holds nodes but no {STATE_FILE}. Run `shoal up --fresh{}` to erase them and \
                 begin again, or choose another directory with --dir.",
                self.shown(),
                self.option()
            ));
        }
        Err(format!(
            "{} holds files that are not shoal's ({}). Choose another directory with --dir.",
            self.shown(),
            names.join(", ")
        ))
    }

    /// Gives the nodes of a formed cluster what their start needs. A deleted directory is created again, and its node joins the
    /// cluster as a new one. Returns an error if that could cost data.
    pub(super) fn restore(&self, plan: &Plan) -> Result<(), Failure> {
        let has = |port: u16, file: &str| self.node_path(port).join(file).is_file();
        let missing: Vec<u16> = plan.ports().filter(|port| !has(*port, "redis.conf")).collect();
        let read = |port| Some((port, fs::read_to_string(self.config_path(port)).ok()?));
        let files: Vec<(u16, String)> = plan.ports().filter_map(read).collect();
        let role = |port| group::lines_after_loss(plan, port, &files);
        let gone = if plan.is_cluster() {
            let is_lost = !plan.ports().any(|port| has(port, "nodes.conf"));
            is_lost.then(|| "nodes.conf of every node".to_owned())
        } else {
            // A server that still has a snapshot or append-only files may have the newest data.
            let has_data =
                |port| has(port, "dump.rdb") || self.node_path(port).join("appendonlydir").is_dir();
            missing
                .iter()
                .find(|port| role(**port).is_none() || has_data(**port))
                .map(|port| format!("{port}/redis.conf"))
        };
        if let Some(gone) = gone {
            return Err(format!(
                "in {}, {gone} is missing, so the data cannot be used. Restore the files from a copy, or run \
                 `shoal up --fresh{}` to erase everything and begin again.",
                self.shown(),
                self.option()
            ));
        }
        let level = promise::config_line(plan, &files) + &storage_lines(plan, &files);
        missing.into_iter().try_for_each(|port| self.prepare_node(plan, port, role(port), &level))?;
        plan.ports().try_for_each(|port| self.relocate(port))
    }

    /// Corrects the paths in the configuration of a node after the whole directory was moved or copied.
    fn relocate(&self, port: u16) -> Result<(), Failure> {
        let path = self.config_path(port);
        let correct = || -> io::Result<()> {
            let text = fs::read_to_string(&path)?;
            let mut lines = text.lines().filter_map(|line| split_arguments(line.as_bytes()).ok());
            let own = lines.rfind(|words| words.first().is_some_and(|name| name == b"dir"));
            let Some(own) = own.and_then(|words| words.into_iter().nth(1)) else { return Ok(()) };
            let own = PathBuf::from(OsString::from_vec(own));
            let is_made_here = own.file_name() == self.node_path(port).file_name();
            let Some(old) = own.parent().filter(|old| is_made_here && *old != self.root) else {
                return Ok(());
            };
            // A path without its quotes.
            let shown = |path: &Path| {
                let quoted = quote(path.as_os_str().as_encoded_bytes());
                format!(
                    "{}/",
                    quoted.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(&quoted)
                )
            };
            fs::write(&path, text.replace(&shown(old), &shown(&self.root)))
        };
        correct().map_err(|error| format!("cannot change {}: {error}", path.display()))
    }

    /// Creates the directories and configurations of all nodes, and the state file of a cluster that is not formed yet.
    pub(super) fn prepare(&self, plan: &Plan) -> Result<(), Failure> {
        self.save(&State::new(plan, false))?;
        let mut level = promise::config_line(plan, &[]);
        // Programs for one Redis expect its databases. Later nodes copy this line.
        level.extend(plan.services.is_forwarding.then_some("cluster-databases 16\n"));
        plan.ports().try_for_each(|port| self.prepare_node(plan, port, None, &level))
    }

    pub(super) fn append_to_config(&self, port: u16, lines: &str) -> Result<(), Failure> {
        let path = self.config_path(port);
        let written =
            File::options().append(true).open(&path).and_then(|mut file| file.write_all(lines.as_bytes()));
        written.map_err(|error| format!("cannot change {}: {error}", path.display()))
    }

    /// `level` has the lines about durability and persistence, or is empty.
    fn prepare_node(&self, plan: &Plan, port: u16, role: Option<String>, level: &str) -> Result<(), Failure> {
        let level = if plan.is_sentinel(port) { "" } else { level };
        let write = || -> io::Result<()> {
            fs::create_dir_all(self.node_path(port))?;
            // A node must not start with a part of its configuration.
            let temporary = self.config_path(port).with_extension("tmp");
            fs::write(&temporary, self.config_text(plan, port, role) + level)?;
            fs::rename(temporary, self.config_path(port))
        };
        write().map_err(|error| format!("cannot make {}/{port}: {error}", self.shown()))
    }

    /// Makes certificates for the nodes of a new cluster and for its clients.
    pub(super) fn make_certificates(&self) -> Result<(), Failure> {
        let directory = self.root.join(TLS_DIRECTORY);
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let made = fs::create_dir_all(&directory)
            .and_then(|()| shoal_tls::make_certificates(&directory, "shoal", &hosts));
        made.map(drop).map_err(|error| format!("cannot make certificates in {}: {error}", self.shown()))
    }

    /// The certificates of a cluster with TLS.
    pub(super) fn certificates(&self) -> Option<MadeFiles> {
        Some(MadeFiles::within(&self.root.join(TLS_DIRECTORY))).filter(|files| files.authority.exists())
    }

    /// The options for clients of a cluster with TLS, with a leading space.
    pub(super) fn tls_options(&self) -> String {
        let Some(_) = self.certificates() else { return String::new() };
        format!(" --tls --cacert {}/{TLS_DIRECTORY}/ca.crt", self.shown())
    }

    /// Uses TLS for the connections of this program, if the nodes do.
    pub(super) fn use_certificates(&self) -> Result<(), Failure> {
        let Some(files) = self.certificates() else { return Ok(()) };
        let file = files.authority.to_string_lossy().into_owned();
        let trust = Trust::Files { file, directory: String::new() };
        let tls = Tls::load(&Settings { trust, ..Settings::default() })?;
        shoal_client::use_tls(Arc::new(tls), None);
        Ok(())
    }

    /// Moves the directory of a removed node away. It may contain files that the user still needs.
    pub(super) fn set_aside(&self, port: u16) -> Result<(), Failure> {
        let removed = self.root.join(REMOVED_DIRECTORY);
        let mut places = (1..=u16::MAX).map(|number| removed.join(format!("{port}-{number}")));
        let mut rename = || {
            fs::create_dir_all(&removed)?;
            let place = places.find(|place| !place.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
            fs::rename(self.node_path(port), place)
        };
        rename()
            .map_err(|error| format!("cannot move {}/{port} to {}: {error}", self.shown(), removed.display()))
    }

    /// Deletes the nodes, also removed ones, the certificates and the state file. Other files stay.
    pub(super) fn erase(&self) -> Result<(), Failure> {
        for name in self.entries() {
            if self.is_node(&name) {
                let path = self.root.join(&name);
                fs::remove_dir_all(&path)
                    .map_err(|error| format!("cannot erase {}: {error}", path.display()))?;
            }
        }
        let _ = fs::remove_dir_all(self.root.join(TLS_DIRECTORY));
        let _ = fs::remove_dir_all(self.root.join(REMOVED_DIRECTORY));
        let _ = fs::remove_file(self.secret_path());
        let _ = fs::remove_file(self.root.join(STATE_FILE));
        Ok(())
    }

    /// Lists the directory without the launcher's own files.
    fn entries(&self) -> Vec<String> {
        let listed = fs::read_dir(&self.root).into_iter().flatten().filter_map(Result::ok);
        let mut names: Vec<_> = listed
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .filter(|name| !name.starts_with("shoal."))
            .collect();
        names.sort();
        names
    }

    /// Whether this entry is a node that the launcher created.
    pub(super) fn is_node(&self, name: &str) -> bool {
        name.parse::<u16>().is_ok_and(|port| {
            fs::read_to_string(self.config_path(port)).is_ok_and(|text| text.starts_with(MARK))
        })
    }

    /// `role` replaces the lines that a node of a group has at its first start.
    fn config_text(&self, plan: &Plan, port: u16, role: Option<String>) -> String {
        let path = |path: PathBuf| quote(path.as_os_str().as_encoded_bytes());
        let role = if plan.is_cluster() {
            format!(
                "cluster-enabled yes\ncluster-config-file nodes.conf\ncluster-node-timeout {NODE_TIMEOUT_MS}\n"
            )
        } else {
            role.unwrap_or_else(|| group::config_lines(plan, port))
        };
        let ports = match self.certificates() {
            None => format!("port {port}"),
            Some(MadeFiles { authority, certificate, key }) => format!(
                "port 0\ntls-port {port}\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n\
                 tls-auth-clients optional\ntls-replication yes{}",
                path(certificate),
                path(key),
                path(authority),
                if plan.is_cluster() { "\ntls-cluster yes" } else { "" }
            ),
        };
        format!(
            "{MARK} It is yours now: add what you need, later runs leave it as it is.\n\
             bind 127.0.0.1\n\
             {ports}\n\
             dir {}\n\
             pidfile {}\n\
             logfile {}\n\
             {role}",
            path(self.node_path(port)),
            path(self.pid_path(port)),
            path(self.log_path(port)),
        )
    }
}

/// The lines about storage in the first configuration of a server among `files`.
fn storage_lines(plan: &Plan, files: &[(u16, String)]) -> String {
    let is_copied = |line: &&str| {
        let name = line.split_whitespace().next().unwrap_or_default();
        STORAGE_DIRECTIVES.iter().any(|directive| name.eq_ignore_ascii_case(directive))
    };
    let first = files.iter().find(|(port, _)| !plan.is_sentinel(*port));
    first.iter().flat_map(|(_, text)| text.lines()).filter(is_copied).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: Plan = Plan {
        port: 30001,
        nodes: 6,
        replicas: 1,
        sentinels: 0,
        is_durable: false,
        wanted_nodes: None,
        services: Services { metrics_port: 0, is_forwarding: false },
    };

    #[test]
    fn the_state_reads_back() {
        let group = Plan::with_sentinels(30001).unwrap();
        let changing = Plan { services: Services { metrics_port: 9121, is_forwarding: true }, ..PLAN }
            .resized(8)
            .unwrap();
        for (plan, is_formed) in [
            (PLAN, true),
            (changing, true),
            (PLAN, false),
            (group, true),
            (Plan { is_durable: true, ..PLAN }, true),
        ] {
            let state = State::new(&plan, is_formed);
            assert_eq!(state.plan().unwrap(), plan);
            assert_eq!(State::decode(&state.encode()), Some(state));
        }
        for text in ["", "{}", "[]", r#"{"version":3,"port":1,"nodes":6,"replicas":1,"formed":true}"#] {
            assert_eq!(State::decode(text), None, "{text}");
        }
        let impossible = r#"{"version":1,"port":1,"nodes":70000,"replicas":1,"formed":true}"#;
        assert!(State::decode(impossible).unwrap().plan().is_err());
    }

    #[test]
    fn an_old_state_is_not_durable() {
        let old = r#"{"version":1,"port":30001,"nodes":6,"replicas":1,"formed":true}"#;
        assert_eq!(State::decode(old).unwrap().plan(), Ok(PLAN));
    }

    #[test]
    fn only_servers_get_the_level() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        let plan = Plan { is_durable: true, ..Plan::with_sentinels(30001).unwrap() };
        directory.prepare(&plan).unwrap();
        for lost in [30002, 30005] {
            fs::remove_dir_all(directory.node_path(lost)).unwrap();
        }
        directory.restore(&plan).unwrap();
        for port in plan.ports() {
            let text = fs::read_to_string(directory.config_path(port)).unwrap();
            assert_eq!(text.contains("\ndurability disk\n"), !plan.is_sentinel(port), "{text}");
        }
    }

    #[test]
    fn a_new_node_persists_like_the_first() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        directory.prepare(&PLAN).unwrap();
        fs::write(directory.node_path(30001).join("nodes.conf"), "").unwrap();
        directory.append_to_config(30001, "appendonly yes\ncluster-port 7\nSAVE 1 1\n").unwrap();
        let grown = PLAN.resized(7).unwrap();
        directory.restore(&grown).unwrap();
        let expected = directory.config_text(&grown, 30007, None) + "appendonly yes\nSAVE 1 1\n";
        assert_eq!(fs::read_to_string(directory.config_path(30007)).unwrap(), expected);
    }

    #[test]
    fn a_moved_directory_is_found() {
        let scratch = tempfile::tempdir().unwrap();
        let (old, new) = (scratch.path().join("old \"data\""), scratch.path().join("new"));
        let directory = DataDirectory::new(&old).unwrap();
        directory.lock().unwrap();
        directory.prepare(&PLAN).unwrap();
        fs::write(directory.node_path(30002).join("nodes.conf"), "").unwrap();
        fs::rename(&old, &new).unwrap();
        fs::remove_dir_all(new.join("30003")).unwrap();
        let directory = DataDirectory::new(&new).unwrap();
        directory.restore(&PLAN).unwrap();
        for port in PLAN.ports() {
            let text = fs::read_to_string(directory.config_path(port)).unwrap();
            assert_eq!(text, directory.config_text(&PLAN, port, None));
        }
    }

    #[test]
    fn only_files_of_the_launcher_are_erased() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        assert!(directory.load().unwrap().is_none());
        directory.must_be_unused().unwrap();
        directory.prepare(&PLAN).unwrap();
        assert!(!directory.load().unwrap().unwrap().is_formed);
        assert!(directory.restore(&PLAN).unwrap_err().contains("nodes.conf of every node is missing"));
        fs::remove_file(scratch.path().join(STATE_FILE)).unwrap();
        assert!(directory.must_be_unused().unwrap_err().contains("half made"));
        fs::create_dir(scratch.path().join("7000")).unwrap();
        fs::write(scratch.path().join("notes"), "mine").unwrap();
        directory.erase().unwrap();
        assert_eq!(directory.entries(), ["7000", "notes"]);
        assert!(directory.must_be_unused().unwrap_err().contains("not shoal's (7000, notes)"));
    }

    #[test]
    fn one_launcher_at_a_time() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        let lock = directory.lock().unwrap();
        assert!(directory.lock().unwrap_err().contains("another `shoal up`"));
        let inherited = lock.0.try_clone().unwrap();
        drop(lock);
        directory.lock().unwrap();
        drop(inherited);
    }
}
