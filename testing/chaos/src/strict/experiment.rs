//! One fixed scenario. A primary and its client are cut off from the other nodes, and the client continues to write.

use super::faults::links_around;
use crate::Outcome;
use crate::client::{Answer, Client, Reach};
use crate::cluster::Cluster;
use crate::load::{number_in, read};
use crate::network::Network;
use crate::run::Settings;
use shoal_protocol::slot::key_slot;
use shoal_state_machine::Rng;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

const KEY: &str = "numbers";
const CUT: Duration = Duration::from_secs(12);
/// The duration of the writes before the cut, and after it.
const MARGIN: Duration = Duration::from_secs(1);
/// The pause between two writes.
const PACE: Duration = Duration::from_millis(1);

/// A client that adds rising numbers to a set.
struct Writer {
    client: Client,
    sent: u64,
    refused: BTreeSet<u64>,
    confirmed: BTreeSet<u64>,
}

/// Runs the scenario in the namespace of the hub. The arguments are those of [`crate::run::run`].
///
/// # Errors
/// A confirmed write is lost, a refused write is applied, or the cluster does not replace the primary.
pub fn run(settings: &Settings, prefix: &str, directory: &Path, mut say: impl FnMut(&str)) -> Outcome<()> {
    let cluster = Cluster::start(settings, directory, prefix)?;
    let result = cut(settings, &cluster, &Network::existing(prefix, settings.nodes), &mut say);
    if settings.keep {
        cluster.keep_files()?;
    }
    result
}

fn cut(settings: &Settings, cluster: &Cluster, network: &Network, say: &mut impl FnMut(&str)) -> Outcome<()> {
    let owner = || cluster.wait_until_whole()?.owner(key_slot(KEY.as_bytes())).ok_or("no owner".to_owned());
    let primary = owner()?;
    // The client waits for a late reply, which could be a false confirmation.
    let client = Client::new(settings.nodes, Rng::new(settings.seed)).with_reply_timeout(CUT + MARGIN);
    let mut writer = Writer { client, sent: 0, refused: BTreeSet::new(), confirmed: BTreeSet::new() };
    writer.client.reach = Reach::Only(primary);
    writer.write_for(MARGIN);
    let before_cut = writer.confirmed.len();
    if before_cut == 0 {
        return Err("the healthy cluster confirms no write".to_owned());
    }
    links_around(&[primary], settings.nodes)
        .into_iter()
        .try_for_each(|(from, to)| network.block(from, to))?;
    std::thread::scope(|scope| {
        scope.spawn(|| writer.write_for(CUT + MARGIN));
        std::thread::sleep(CUT);
        network.heal()
    })?;
    let successor = owner()?;
    let Writer { mut client, sent, refused, confirmed } = writer;
    client.reach = Reach::All;
    let reply = read(&mut client, KEY, &["SMEMBERS", KEY])?;
    let found: BTreeSet<u64> = reply.as_elements().unwrap_or_default().iter().filter_map(number_in).collect();
    let (lost, applied) = (confirmed.difference(&found).count(), refused.intersection(&found).count());
    let (confirmed, refused) = (confirmed.len(), refused.len());
    let unknown = sent - (confirmed + refused) as u64;
    say(&format!(
        "node {primary} was cut off with its client for {CUT:?}; the primary is now node {successor}"
    ));
    say(&format!("{confirmed} writes confirmed ({before_cut} before the cut), {lost} of them lost"));
    say(&format!("{refused} writes refused, {applied} of them applied; {unknown} with an unknown outcome"));
    if lost + applied > 0 {
        return Err("the data contradict the replies".to_owned());
    }
    if successor == primary { Err("the cluster has not replaced the primary".to_owned()) } else { Ok(()) }
}

impl Writer {
    fn write_for(&mut self, duration: Duration) {
        let began = Instant::now();
        while began.elapsed() < duration {
            self.sent += 1;
            match self.client.call(KEY, &["SADD", KEY, &self.sent.to_string()]).0 {
                Answer::Reply(_) => drop(self.confirmed.insert(self.sent)),
                Answer::Refused(_) => drop(self.refused.insert(self.sent)),
                Answer::Unknown => {}
            }
            std::thread::sleep(PACE);
        }
    }
}
