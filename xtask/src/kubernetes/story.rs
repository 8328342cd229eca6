//! The things that happen to a release of the chart. No confirmed write may be lost.

use super::chart;
use shoal_client::wait_for;
use shoal_harness::writer::{Entrance, Writer};
use shoal_harness::{Outcome, field, process, trial};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// One small machine must hold all pods. Its name server has no cache.
const VALUES: &str = "image.pullPolicy=Never,resources.requests.cpu=100m,resources.requests.memory=32Mi,\
                      resources.limits.memory=400Mi,resizeTimeoutSeconds=400,dnsCacheSeconds=0,\
                      backup.target=/backup,backup.existingClaim=backup";
const BACKUP_CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backup}, \
                            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";
const BACKUP_POD: &str = "deployment/shoal-backup";
/// A restore can miss the writes of the last 0.1 seconds before a flush.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// 75 % of that limit.
const MAXMEMORY_BYTES: &str = "314572800";
const MEMBERS: usize = 3;
const NODES: &str = "--selector=app.kubernetes.io/component=node";
const ROLLOUT: &str = "rollout status statefulset/shoal";
const TLS_OPTIONS: &str = "--tls --cacert /tls/ca.crt --cert /tls/tls.crt --key /tls/tls.key";

struct Release {
    helm: PathBuf,
    is_encrypted: bool,
    shards: usize,
    /// One for cluster clients, and one for the forwarding Service.
    writers: Vec<Writer>,
}

pub fn play(helm: PathBuf, is_encrypted: bool) -> Outcome<()> {
    let mut release = Release { helm, is_encrypted, shards: 3, writers: Vec::new() };
    release.play().map_err(|error| format!("{error}\n{}", release.diagnosis()))
}

impl Release {
    fn play(&mut self) -> Outcome<()> {
        self.step("install", Self::install)?;
        self.step("a new password", |_| {
            kubectl(r#"patch secret shoal --patch={"stringData":{"password":"changed"}}"#)?;
            kubectl("rollout restart statefulset/shoal")?;
            kubectl(ROLLOUT).map(drop)
        })?;
        self.start_writers()?;
        self.step("rolling upgrade", |release| {
            release.upgrade("config=hz 11")?;
            kubectl(ROLLOUT).map(drop)
        })?;
        self.step("a deleted volume", |release| {
            let pod = release.a_primary()?;
            kubectl(&format!("delete persistentvolumeclaim data-{pod} --wait=false"))?;
            kubectl(&format!("delete pod {pod} --grace-period=1")).map(drop)
        })?;
        self.step("all pods deleted", |_| kubectl(&format!("delete pods {NODES}")).map(drop))?;
        self.step("4 shards", |release| release.resize(4))?;
        self.step("3 shards", |release| release.resize(3))?;
        self.step("4 shards on the old volumes", |release| release.resize(4))?;
        self.step("a FLUSHALL, undone from the backup", |release| release.flush_and_restore())
    }

    fn step(&mut self, name: &str, action: impl FnOnce(&mut Self) -> Outcome<()>) -> Outcome<()> {
        let began = Instant::now();
        let is_well = |release: &Self| {
            std::thread::sleep(POLL_INTERVAL);
            release.is_well() == Ok(true)
        };
        action(self).map_err(|error| format!("{name}: {error}"))?;
        wait_for(&format!("a complete cluster after {name}"), LIMIT, || is_well(self))?;
        println!("{name}: done after {:.0} s", began.elapsed().as_secs_f64());
        for (writer, kind) in self.writers.iter().zip(["cluster client", "plain client"]) {
            println!("  {kind}: {}", writer.verify()?);
        }
        Ok(())
    }

    fn install(&mut self) -> Outcome<()> {
        let mut values = VALUES.to_owned();
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let claim = directory.path().join("claim.yaml");
        std::fs::write(&claim, format!("---\n{BACKUP_CLAIM}")).map_err(|error| error.to_string())?;
        output(Command::new("kubectl").args(["create", "--filename"]).arg(claim))?;
        if self.is_encrypted {
            trial::encrypt(directory.path())?;
            let mut create = Command::new("kubectl");
            create.args(["create", "secret", "generic", "certificates"]).current_dir(&directory);
            output(create.arg("--from-file=ca.crt,tls.crt=server.crt,tls.key=server.key"))?;
            values += ",tls.existingSecret=certificates";
        }
        self.helm(&["install", "shoal", chart::PATH, "--set", &values, "--wait"])?;
        let info = self.cli("shoal-0", "info")?;
        for (name, expected) in [("maxmemory", MAXMEMORY_BYTES), ("availability_zone", "machine")] {
            if field(&info, name).as_deref() != Some(expected) {
                return Err(format!("{name} is not {expected}:\n{info}"));
            }
        }
        Ok(())
    }

    fn start_writers(&mut self) -> Outcome<()> {
        let password = kubectl("get secret shoal --template={{.data.password|base64decode}}")?;
        for service in ["shoal", "shoal-forwarding"] {
            let hosts = vec![format!("{service}.default.svc.cluster.local")];
            self.writers.push(Writer::start(Entrance { hosts, port: 6379, password: password.clone() }));
        }
        self.writers.iter().try_for_each(Writer::wait_for_writes)
    }

    /// The pod of the backup has followed all earlier steps, including the new password.
    fn flush_and_restore(&self) -> Outcome<()> {
        self.writers.iter().for_each(|writer| writer.set_paused(true));
        std::thread::sleep(QUIET_TIME);
        self.cli("shoal-0", "-h shoal-forwarding -e flushall")?;
        let time = wait_for("the flush in the backup", LIMIT, || {
            std::thread::sleep(POLL_INTERVAL);
            let list = kubectl(&format!("exec {BACKUP_POD} -- shoal backup list /backup")).ok()?;
            let line = list.lines().find(|line| line.contains("FLUSHALL"))?;
            line.split_whitespace().next().map(str::to_owned)
        })?;
        let tls = self.tls_options();
        kubectl(&format!("exec {BACKUP_POD} -- shoal restore /backup shoal:6379 --at {time} {tls}"))?;
        self.writers.iter().for_each(|writer| writer.set_paused(false));
        Ok(())
    }

    fn resize(&mut self, shards: usize) -> Outcome<()> {
        self.shards = shards;
        self.upgrade(&format!("shards={shards}"))
    }

    fn upgrade(&self, values: &str) -> Outcome<()> {
        self.helm(&["upgrade", "shoal", chart::PATH, "--reuse-values", "--set", values])
    }

    /// Whether the right pods are ready, and all of them are members of the right number of shards.
    fn is_well(&self) -> Outcome<bool> {
        let pods = kubectl(&format!("get pods {NODES} --no-headers"))?;
        let is_ready = |line: &str| line.split_whitespace().skip(1).take(2).eq(["1/1", "Running"]);
        if pods.lines().count() != self.shards * MEMBERS || !pods.lines().all(is_ready) {
            return Ok(false);
        }
        let is_reached =
            field(&self.cli("shoal-0", "info cluster")?, "cluster_goal_state").as_deref() == Some("reached");
        let nodes = self.cli("shoal-0", "cluster nodes")?;
        let members = || nodes.lines().filter(|line| !line.contains("fail") && line.contains(" connected"));
        let primaries = members().filter(|line| has_slots(line)).count();
        let replicas = members().filter(|line| line.contains("slave")).count();
        Ok(is_reached && primaries == self.shards && replicas == self.shards * (MEMBERS - 1))
    }

    /// The name of a pod with slots.
    fn a_primary(&self) -> Outcome<String> {
        let nodes = self.cli("shoal-0", "cluster nodes")?;
        let host = nodes.lines().find(|line| has_slots(line)).and_then(|line| line.split(',').nth(1));
        Ok(host.and_then(|host| host.split('.').next()).ok_or("no node has slots")?.to_owned())
    }

    fn cli(&self, pod: &str, words: &str) -> Outcome<String> {
        kubectl(&format!("exec {pod} -- shoal cli {} {words}", self.tls_options()))
    }

    fn tls_options(&self) -> &'static str {
        if self.is_encrypted { TLS_OPTIONS } else { "" }
    }

    fn helm(&self, words: &[&str]) -> Outcome<()> {
        output(Command::new(&self.helm).args(words).arg(format!("--timeout={}s", LIMIT.as_secs()))).map(drop)
    }

    fn diagnosis(&self) -> String {
        let answers = [
            kubectl("get pods,persistentvolumeclaims,jobs --output=wide"),
            kubectl("get events --field-selector=type=Warning"),
            kubectl("logs --selector=app.kubernetes.io/name=shoal --prefix --tail=25"),
            self.cli("shoal-0", "cluster goal"),
            self.cli("shoal-0", "cluster nodes"),
        ];
        answers.map(|answer| answer.unwrap_or_else(|error| error)).join("\n")
    }
}

/// Whether a line of CLUSTER NODES has more than its eight fixed columns.
fn has_slots(line: &str) -> bool {
    line.split_whitespace().count() > 8
}

fn kubectl(words: &str) -> Outcome<String> {
    output(Command::new("kubectl").args(words.split_whitespace()))
}

fn output(command: &mut Command) -> Outcome<String> {
    let finished = process::caught(command, LIMIT + POLL_INTERVAL)?;
    if finished.success {
        Ok(finished.output)
    } else {
        Err(format!("{}: {}", process::shown(command), finished.output))
    }
}
