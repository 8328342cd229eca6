//! A following backup and a standby on the set-up of `docs/production.md`, while nodes are killed and frozen.
//!
//! ```text
//!  writers ─▶ any forwarding port ─▶ nine durable nodes ─┬─▶ shoal backup --follow ─▶ a directory
//!                                                        └─▶ shoal copy --follow ───▶ the standby
//! ```
//!
//! None of these faults loses a confirmed write, so each alarm is a false one. No server may set data aside or list a loss,
//! the backup may not list one, and no tool may end. At the end, the standby and the newest backup must have all confirmed writes.

mod faults;
mod followers;
mod writers;

use crate::Outcome;
use crate::site::{self, Site};
use followers::Followers;
use shoal_client::Client;
use shoal_protocol::info::info_count;
use shoal_protocol::loss::Loss;
use shoal_state_machine::Rng;
use std::path::Path;
use writers::Writers;

/// Runs in private namespaces, whose end removes all processes.
pub fn run(program: &Path, directory: &Path, seed: u64, faults: u64, say: impl Fn(&str)) -> Outcome<()> {
    let rng = &mut Rng::new(seed);
    let site = Site::start(program, directory)?;
    let mut followers = Followers::start(program, directory)?;
    let writers = Writers::start(rng);
    writers.await_progress()?;
    followers.await_writes(&writers.confirmed())?;
    for fault in 1..=faults {
        say(&format!("fault {fault} of {faults}: {}", faults::cause(rng)?));
        let recovery = site.wait_until_well().and_then(|()| writers.await_progress());
        // An alarm explains why the cluster is not well.
        check_alarms(&mut followers).and(recovery)?;
    }
    let confirmed = writers.finish()?;
    followers.await_writes(&confirmed)?;
    check_alarms(&mut followers)?;
    say(&format!(
        "{faults} faults, no alarm; the standby and the backup have all {} writes",
        confirmed.len()
    ));
    Ok(())
}

fn check_alarms(followers: &mut Followers) -> Outcome<()> {
    for node in site::nodes() {
        let client = node.connect().ok_or_else(|| format!("{node} does not answer"))?;
        check_server(&node.to_string(), client)?;
    }
    check_server("the standby", followers.standby.connect()?)?;
    followers.check()
}

fn check_server(name: &str, mut client: Client) -> Outcome<()> {
    let info = client.text(&["INFO", "persistence"]).map_err(|error| format!("{name}: {error}"))?;
    if let Some(loss) = Loss::all_in(&info).first() {
        return Err(format!("{name} lists a loss: {loss}"));
    }
    if info_count(&info, "set_aside_files") > 0 {
        return Err(format!("{name} has set data aside:\n{info}"));
    }
    Ok(())
}
