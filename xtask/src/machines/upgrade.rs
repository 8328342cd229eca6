//! A rolling upgrade from a release without JSON and search, as `docs/upgrading.md` describes it.

use super::site::{LIMIT, PASSWORD, PORT, RUNNING, Site};
use shoal_client::{Address, Client, ClientError, Timeouts, wait_for};
use shoal_harness::writer::{Entrance, Writer};
use shoal_harness::{Daemon, Outcome, process, trial};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const FORWARDING_PORT: u16 = PORT + 1000;
/// These keys are in different shards.
const KEYS: [&str; 3] = ["a", "b", "c"];
const REFUSAL: &str = "runs an older release of Shoal";
const RESTORE_PORT: u16 = 6379;
const RESTORE_INTERVAL: Duration = Duration::from_secs(1);

/// The site has the older program.
pub fn play(site: &mut Site, newer: PathBuf) -> Outcome<()> {
    trial::encrypt(&site.directory)?;
    // `shoal up` needs the files, but not the switch.
    site.arguments.extend(trial::client_options().into_iter().skip(1).chain(["--forwarding".to_owned()]));
    let cluster_client = site.form()?;
    let hosts = site.machines.iter().rev().map(|machine| machine.address.clone()).collect();
    let plain_client =
        Writer::start(Entrance { hosts, port: FORWARDING_PORT, password: PASSWORD.to_owned() });
    let mut backup = follow(site)?;
    site.binary = newer;
    for index in 0..RUNNING {
        site.restart(index)?;
        site.wait_until_well()?;
        println!("{} is upgraded: {}.", site.machines[index].name, cluster_client.verify()?);
        println!("On the forwarding ports, {}.", plain_client.verify()?);
        if index + 1 < RUNNING {
            expect_refusals(site, index)?;
        }
    }
    if backup.status().is_some() {
        return Err(format!("the backup has ended:\n{}", backup.log_end()));
    }
    process::signal(backup.id(), "TERM")?;
    backup.wait_for_end()?;
    let _backup = follow(site)?;
    drop((cluster_client, plain_client));
    let mut client = connect(&site.machines[0].address, FORWARDING_PORT)?;
    for words in new_requests() {
        client.run(&words).map_err(|error| format!("{words:?} fails after the upgrade: {error}"))?;
    }
    expect_whole_backup(site)
}

fn new_requests() -> Vec<Vec<&'static str>> {
    let index = vec!["FT.CREATE", "index", "ON", "JSON", "SCHEMA", "$.n", "AS", "n", "NUMERIC"];
    KEYS.into_iter().map(|key| vec!["JSON.SET", key, "$", "{}"]).chain([index]).collect()
}

/// Checks that no shard takes a new type. Old primaries do not know the commands, and new ones must refuse them.
fn expect_refusals(site: &Site, upgraded: usize) -> Outcome<()> {
    let mut client = connect(&site.machines[upgraded].address, FORWARDING_PORT)?;
    let mut refusals = 0;
    for words in new_requests() {
        match client.run(&words) {
            Err(ClientError::Refused(text)) if text.contains(REFUSAL) => refusals += 1,
            Err(ClientError::Refused(text)) if text.contains("unknown command") => {}
            other => return Err(format!("{words:?} must be refused: {other:?}")),
        }
    }
    println!("No new type is stored. {refusals} of {} errors name an older node.", new_requests().len());
    if refusals > 0 { Ok(()) } else { Err("no request has reached a new primary".to_owned()) }
}

/// Restores the backup into one server, until that has the same keys as the cluster.
fn expect_whole_backup(site: &Site) -> Outcome<()> {
    let mut command = Command::new(&site.binary);
    command.arg("server").args(trial::server_options(RESTORE_PORT)).args(["--requirepass", PASSWORD]);
    let _server = Daemon::spawn(command.current_dir(&site.directory), &site.directory.join("restored"))?;
    let (cluster, server) = (first_node(site), format!("127.0.0.1:{RESTORE_PORT}"));
    let mut last = Err(String::new());
    let _ = wait_for("a whole backup", LIMIT, || {
        std::thread::sleep(RESTORE_INTERVAL);
        last = finish(&mut tool(site, &["restore", "target", &server, "--replace"]))
            .and_then(|_| finish(&mut tool(site, &["compare", &cluster, &server, "--wait", "0s"])));
        last.is_ok()
    });
    last.map(|summary| print!("The backup of both releases is restored. {summary}"))
}

fn follow(site: &Site) -> Outcome<Daemon> {
    let mut command = tool(site, &["backup", &first_node(site), "target", "--follow"]);
    Daemon::spawn(&mut command, &site.directory.join("backup"))
}

fn first_node(site: &Site) -> String {
    format!("{}:{PORT}", site.machines[0].address)
}

fn tool(site: &Site, words: &[&str]) -> Command {
    let mut command = Command::new(&site.binary);
    command.args(words).args(trial::client_options());
    command.env("REDISCLI_AUTH", PASSWORD).current_dir(&site.directory);
    command
}

fn finish(command: &mut Command) -> Outcome<String> {
    let finished = process::caught(command, LIMIT)?;
    if finished.success { Ok(finished.output) } else { Err(finished.output) }
}

fn connect(host: &str, port: u16) -> Outcome<Client> {
    let address = Address::Tcp { host: host.to_owned(), port: port.into() };
    let mut client = Client::connect(&address, Timeouts::all(LIMIT)).map_err(|error| error.to_string())?;
    client.run(&["AUTH", PASSWORD]).map_err(|error| error.to_string())?;
    Ok(client)
}
