//! The table of causes for `shoal status`. Each row makes one thing fail with real processes. `shoal status`
//! must name that cause, must blame nothing else, and must say "All is well" after its advice is followed.

mod clusters;
mod replicas;
mod sentinels;
mod servers;

use crate::support::server::program;
use crate::support::{Certificates, Connection, Kind, LATER, Server, Setup, outside, wait_for};
use serde_json::Value as Json;
use std::io::Write as _;
use std::process::Command;

/// The words of the usual guesses. A report may have them only if its row expects them.
const GUESSES: [&str; 7] =
    ["masterauth", "--tls", "no owner", "add-node", "cluster-secret", "output-buffer", "maxclients"];

/// Each row has the function that sets the scene, a part of the finding's text, and a part of its advice.
macro_rules! causes {
    ($($(#[$attribute:meta])* $place:ident::$scene:ident => $cause:literal, $advice:literal;)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $scene() {
            check($place::$scene(), $cause, $advice);
        }
    )*};
}

causes! {
    servers::a_closed_port => "Connection refused", "Start the server";
    servers::a_stopped_process => "Timeout", "process is stopped";
    servers::a_missing_password => "NOAUTH", "with -a";
    servers::a_wrong_password => "WRONGPASS", "the password";
    servers::a_user_without_info => "NOPERM", "permission";
    servers::a_renamed_info => "unknown command 'INFO'", "rename-command";
    servers::a_port_with_tls => "That port uses TLS", "Add --tls";
    servers::a_port_without_tls => "does not use TLS", "Leave out --tls";
    servers::an_unknown_ca => "certificate", "--cacert";
    servers::a_refused_client_certificate => "TLS", "--cert and --key";
    servers::all_places_taken => "max number of clients", "raise maxclients";
    servers::all_memory_used => "all of maxmemory", "Increase maxmemory";
    servers::too_few_replicas => "min-replicas-to-write", "lower min-replicas-to-write";
    servers::a_pause => "CLIENT PAUSE", "CLIENT UNPAUSE";
    servers::an_endless_script => "BUSY", "SCRIPT KILL";
    servers::a_directory_as_snapshot => "Is a directory", "Move the directory away";
    #[ignore = "needs unshare"]
    servers::a_snapshot_on_a_full_disk => "its disk is full", "Then send BGSAVE";
    #[ignore = "needs unshare"]
    servers::an_append_only_file_on_a_full_disk => "its disk is full", "Free disk space";

    replicas::a_replica_without_password => "NOAUTH", "Set masterauth";
    replicas::a_replica_with_a_wrong_password => "WRONGPASS", "Set masterauth";
    replicas::a_replica_with_a_needless_password => "without any password", "Remove masterauth";
    replicas::a_replica_without_permission => "NOPERM", "+psync";
    replicas::a_renamed_psync => "unknown command 'PSYNC'", "rename-command";
    replicas::a_replica_of_a_closed_port => "Connection refused", "correct it with REPLICAOF";
    replicas::a_replica_of_itself => "follows itself", "REPLICAOF NO ONE";
    replicas::a_primary_with_an_unknown_certificate => "certificate", "caller's tls-ca-cert-file";
    replicas::a_replica_with_an_unknown_certificate => "TLS connection", "Give the caller a valid certificate";
    replicas::a_replica_without_tls => "without TLS", "tls-replication yes";
    replicas::a_replica_with_another_secret => "cluster-secret", "the same cluster-secret";
    replicas::a_replica_beyond_its_output_limit => "exceeded their limit", "client-output-buffer-limit replica";
    replicas::a_stopped_replica_of_a_replica => "Timeout", "process is stopped";
    #[ignore = "needs unshare"]
    replicas::a_replica_with_its_append_only_file_on_a_full_disk => "append-only file: No space left", "Free disk space";
    #[ignore = "needs unshare"]
    replicas::a_replica_that_cannot_set_its_data_aside => "No space left", "Free disk space";

    sentinels::a_sentinel_without_password => "NOAUTH", "auth-pass";
    sentinels::a_sentinel_with_a_wrong_password => "WRONGPASS", "auth-pass";
    sentinels::a_renamed_config => "needs CONFIG", "rename-command CONFIG";
    sentinels::a_wrong_name_for_slaveof => "needs SLAVEOF", "rename-command SLAVEOF";
    sentinels::a_sentinel_that_may_not_promote => "needs SLAVEOF", "+slaveof";
    sentinels::a_sentinel_that_may_not_publish => "NOPERM", "&__sentinel__:hello";
    sentinels::sentinels_with_different_passwords => "NOAUTH", "sentinel-pass";
    sentinels::sentinels_with_the_same_id => "the same ID", "sentinel myid";
    sentinels::a_sentinel_that_cannot_save => "Is a directory", "Move the directory away";
    sentinels::a_stopped_sentinel => "Connection refused", "Start the server";
    sentinels::a_quorum_above_the_number_of_sentinels => "because of its quorum", "lower the quorum";
    sentinels::only_replicas_with_priority_zero => "replica-priority 0", "above 0";
    sentinels::a_failover_without_candidate => "cannot replace the primary", "Remove the reason";
    sentinels::a_user_who_may_not_list_replicas => "NOPERM", "permission";

    clusters::a_full_node_that_is_asked => "max number of clients", "raise maxclients";
    clusters::a_full_node_beside_the_asked_one => "max number of clients", "raise maxclients";
    clusters::a_user_without_cluster_info => "are unknown, because CLUSTER INFO has failed. NOPERM", "permission";
    clusters::a_renamed_cluster_command => "unknown command 'CLUSTER'", "rename-command";
    clusters::a_node_that_has_ended => "Connection refused", "Start the server";
    clusters::a_node_with_another_secret => "cluster-secret", "secret";
    clusters::a_node_with_an_unknown_certificate => "on the bus", "certificate";
    clusters::a_member_with_a_wrong_password => "WRONGPASS", "Set masterauth";
    clusters::slots_without_owner => "no owner", "--cluster fix";
    clusters::an_abandoned_slot_move => "being moved", "--cluster fix";
    clusters::a_lost_member_of_a_healing_cluster => "No replica can take over", "The cluster then gives the shard its replica";
    #[ignore = "needs unshare"]
    clusters::a_node_on_a_full_disk => "its disk is full", "Free disk space";
}

/// Running processes with one fault.
struct Scene {
    servers: Vec<Server>,
    /// The arguments of `shoal status`.
    arguments: Vec<String>,
    remedy: Option<Remedy>,
    /// Their files must last as long as the scene.
    certificates: Vec<Certificates>,
}

/// The step that the advice names.
type Remedy = Box<dyn FnOnce(&mut Scene)>;

impl Scene {
    /// `shoal status` asks the first server.
    fn new(servers: impl IntoIterator<Item = Server>, remedy: impl FnOnce(&mut Self) + 'static) -> Self {
        let servers = Vec::from_iter(servers);
        Self {
            arguments: vec![servers[0].address()],
            servers,
            remedy: Some(Box::new(remedy)),
            certificates: Vec::new(),
        }
    }

    fn keeping(mut self, certificates: Certificates) -> Self {
        self.certificates.push(certificates);
        self
    }

    fn with(mut self, options: &[&str]) -> Self {
        self.set_options(options);
        self
    }

    /// Asks the TLS port of the first server.
    fn with_tls(mut self, certificates: &[String]) -> Self {
        self.arguments = [&[tls_address(&self.servers[0])], certificates].concat();
        self
    }

    fn set_options(&mut self, options: &[&str]) {
        self.arguments.truncate(1);
        self.arguments.extend(options.iter().map(ToString::to_string));
    }
}

fn check(mut scene: Scene, cause: &str, advice: &str) {
    let names_it = |finding: &Json| {
        text_of(finding, "text").contains(cause) && text_of(finding, "advice").contains(advice)
    };
    let (code, report) = wait_for_report(&scene.arguments, |_, report| findings(report).iter().any(names_it));
    assert_eq!(code, 1, "{report:#}");
    let words = report["findings"].to_string();
    for guess in GUESSES.into_iter().filter(|guess| !cause.contains(guess) && !advice.contains(guess)) {
        assert!(!words.contains(guess), "the report guesses {guess}: {words}");
    }
    scene.remedy.take().unwrap()(&mut scene);
    wait_until_well(&scene.arguments);
}

fn wait_until_well(arguments: &[String]) {
    wait_for_report(arguments, |code, report| code == 0 && report["headline"] == "All is well.");
}

fn wait_for_report(arguments: &[String], is_wanted: impl Fn(i32, &Json) -> bool) -> (i32, Json) {
    let mut last = (0, Json::Null);
    let outcome = shoal_client::wait_for("the report", LATER, || {
        let mut command = Command::new(program(Kind::Shoal));
        let output =
            command.args(["status", "--json", "--no-auth-warning"]).args(arguments).output().unwrap();
        let report = serde_json::from_slice(&output.stdout);
        last = (output.status.code().unwrap(), report.unwrap_or_else(|_| panic!("{output:?}")));
        is_wanted(last.0, &last.1)
    });
    assert!(outcome.is_ok(), "the last report has these findings: {:#}", last.1["findings"]);
    last
}

fn findings(report: &Json) -> &[Json] {
    report["findings"].as_array().unwrap()
}

fn text_of<'a>(finding: &'a Json, name: &str) -> &'a str {
    finding[name].as_str().unwrap()
}

/// Sends a command, which must succeed. Its words have no spaces.
#[track_caller]
fn run(server: &Server, line: &str) {
    let reply = server.connect().call(&Vec::from_iter(line.split(' ')));
    assert!(!reply.is_error(), "{line}: {:?}", reply.as_text());
}

/// Replaces a text in the configuration file, and restarts the server.
fn restart_with(server: &mut Server, old: &str, new: &str) {
    server.kill();
    let path = server.path("server.conf");
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains(old), "{text}");
    std::fs::write(path, text.replace(old, new)).unwrap();
    server.start();
}

fn tls_address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.tls_port())
}

/// The lines that give a server these certificates for the connections that it opens.
fn client_lines(certificates: &Certificates) -> String {
    let [_, certificate, key] = certificates.paths();
    format!("tls-client-cert-file {certificate}\ntls-client-key-file {key}")
}

/// Lowers `maxclients` to the present number of clients. Returns the only connection that can raise it again.
fn take_all_places(server: &Server) -> Connection {
    let mut connection = server.connect();
    assert_eq!(connection.text(&["CONFIG", "SET", "maxclients", "1"]), "OK");
    connection
}

/// Gives the server a small file system as its directory, in a mount namespace of its own.
fn on_small_disk(setup: Setup) -> Setup {
    let script = "mkdir -p disk && mount -t tmpfs -o size=4m none disk && exec \"$@\"";
    setup.through(&[outside("unshare"), "-rm", "sh", "-c", script, "sh"]).conf("dir disk")
}

fn fill_disk(server: &Server) {
    let mut file = std::fs::File::create(filler(server)).unwrap();
    file.write_all(&vec![1; 8 << 20]).unwrap_err();
}

fn free_disk(server: &Server) {
    std::fs::remove_file(filler(server)).unwrap();
}

fn filler(server: &Server) -> String {
    format!("/proc/{}/cwd/filler", server.pid())
}

/// Waits until a server has reported a failed snapshot.
fn fail_to_save(server: &Server) {
    server.call(&["BGSAVE"]);
    server.wait_for_info("persistence", "rdb_last_bgsave_status", "err");
}

fn save(server: &Server) {
    wait_for("a snapshot begins", LATER, || !server.connect().call(&["BGSAVE"]).is_error());
}
