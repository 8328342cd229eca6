//! `shoal restore`. It makes local files of the wanted time first, so a damaged backup changes nothing.
//!
//! ```text
//!  download ─▶ survey ─▶ cut ─▶ replay ─▶ stage: one RDB file for each shard ─▶ the plan ─▶ RESTORE, by the manager
//! ```

mod commands;
mod copy;
mod cut;
mod download;
mod replay;
pub(crate) mod stage;
mod survey;

pub use shoal_manager::restore::Existing;

use crate::archive::Archive;
use crate::catalog::Settings;
use crate::scratch::Scratch;
use crate::servers::{Servers, Surveyor};
use crate::{Outcome, Target, count_text, flushes, periods, say, size_text, time, warn};
use shoal_client::{Client, Timeouts};
use shoal_formats::mark::STEP_MS;
use shoal_manager::restore::{Destination, Restored, snapshots_in};
use stage::Selection;
use std::path::{Path, PathBuf};
use std::time::Duration;

const INTERRUPTED: &str =
    "The restore was interrupted. After its plan, it may have restored a part of the keys.";
/// A time this close to the beginning of a gap gets the state before the gap.
const SHORT_GAP_MS: u64 = 900;
const SETTINGS_LIMIT: Duration = Duration::from_secs(30);

pub struct RestoreOptions {
    pub servers: Servers,
    /// `None` means the newest time.
    pub time_ms: Option<u64>,
    /// Restores only the keys that match one of these, and no libraries.
    pub patterns: Vec<String>,
    pub existing: Existing,
    /// Also restores the shared directives and the users.
    pub has_settings: bool,
    /// Ends after the plan.
    pub is_dry_run: bool,
}

/// The content of a backup at one time.
pub(crate) struct Content {
    /// `None` for a backup of the cluster manager.
    time_ms: Option<u64>,
    pub files: Vec<PathBuf>,
    settings: Option<Settings>,
    _scratch: Scratch,
}

/// # Errors
/// The text tells whether anything was changed.
pub fn run(options: &RestoreOptions, target: &Target) -> Outcome {
    let unchanged = |text: String| format!("{text}\nNothing was changed.");
    let (mut destination, content, settings) = plan(options, target).map_err(unchanged)?;
    if options.is_dry_run {
        say("Nothing was changed, because of --dry-run.");
        return Ok(());
    }
    let Restored { keys, expired, kept, libraries } = destination.restore(&content.files).map_err(|error| {
        format!("{error}\nA part of the keys is restored. Remove the cause, and repeat the command with --replace or --keep-existing.")
    })?;
    if let Some((mut client, settings)) = settings.zip(content.settings) {
        restore_settings(&mut client, &settings)
            .map_err(|text| format!("The keys are restored, but not all settings: {text}"))?;
    }
    let others = [(expired, "had expired"), (kept, "existed and were kept")]
        .into_iter()
        .filter(|(count, _)| *count > 0);
    let others: String = others.map(|(count, text)| format!(" {count} others {text}.")).collect();
    say(&format!(
        "Restored {}{}.{others}",
        count_text(keys, "key"),
        if libraries > 0 { " and the function libraries" } else { "" }
    ));
    Ok(())
}

/// Checks all that can be checked, and shows the plan. The client is for the settings.
fn plan(options: &RestoreOptions, target: &Target) -> Outcome<(Destination, Content, Option<Client>)> {
    let Servers { address, access, .. } = &options.servers;
    let survey = Surveyor::new(options.servers.clone()).survey()?;
    if options.has_settings && survey.settings.is_none() {
        return Err(format!(
            "--settings needs a cluster with `cluster-shared-settings yes`, and {address} has none."
        ));
    }
    let primary = survey.primaries.first().ok_or("The cluster has no working primary.")?;
    let entry = if primary.slots.is_some() { address } else { &primary.address };
    Destination::open(entry, access, options.existing)?;
    let content = Content::of(target, options.time_ms, &options.patterns)?;
    if options.has_settings && content.settings.is_none() {
        return Err(
            "--settings has nothing to restore, because the backup has no shared settings.".to_owned()
        );
    }
    // The first connections may have ended meanwhile.
    let mut destination = Destination::open(entry, access, options.existing)?;
    let arrivals = destination.look(&content.files)?;
    let moment =
        content.time_ms.map_or_else(String::new, |time_ms| format!(" as of {}", time::show(time_ms)));
    say(&format!("Plan: restore {target}{moment}."));
    for (address, arrival) in &arrivals {
        let present =
            if arrival.present > 0 { format!("; {} of them exist", arrival.present) } else { String::new() };
        say(&format!(
            "  {address}  gets {}, {}{present}",
            count_text(arrival.keys, "key"),
            size_text(arrival.bytes)
        ));
    }
    match &content.settings {
        Some(Settings { directives, users }) if options.has_settings => {
            say(&format!("  All nodes get {} directives and {} users.", directives.len(), users.len()));
        }
        Some(_) if options.patterns.is_empty() => {
            say("  The backup also has shared settings. --settings restores them.");
        }
        _ => {}
    }
    let present: u64 = arrivals.iter().map(|(_, arrival)| arrival.present).sum();
    match options.existing {
        _ if present == 0 => {}
        Existing::Refuse => {
            return Err(format!(
                "Existing keys are in the way: {present}. --replace overwrites them, and --keep-existing leaves them."
            ));
        }
        Existing::Replace => say("  These keys are replaced. Keys that the backup lacks stay."),
        Existing::Keep => say("  These keys keep their values."),
    }
    let client =
        options.has_settings.then(|| access.connect(address, Timeouts::all(SETTINGS_LIMIT))).transpose()?;
    Ok((destination, content, client))
}

impl Content {
    pub fn of(target: &Target, time_ms: Option<u64>, patterns: &[String]) -> Outcome<Self> {
        let scratch = Scratch::create(&target.scratch(), INTERRUPTED)?;
        let selection = Selection { patterns };
        let file = target.path().filter(|path| path.is_file()).map(|path| Ok(vec![path.to_owned()]));
        if let Some(snapshots) = file.or_else(|| directory_of_manager(target).map(snapshots_in)) {
            if time_ms.is_some() {
                return Err(format!("{target} has only snapshots, and no times. Leave out --at."));
            }
            let files = select_all(snapshots?, selection, scratch.path())?;
            return Ok(Self { time_ms, files, settings: None, _scratch: scratch });
        }
        let Archive { catalog, faults, .. } = Archive::open_existing(target)?;
        let time_ms = match choose_time(&periods::of(&catalog), time_ms) {
            Ok(chosen_ms) if time_ms.is_some() || faults.is_empty() => chosen_ms,
            Ok(newest_ms) => {
                return Err(format!(
                    "{}\n--at {} is the newest time before that part.",
                    faults.join("\n"),
                    time::show(newest_ms)
                ));
            }
            Err(text) => return Err([faults, vec![text]].concat().join("\n")),
        };
        faults.iter().for_each(|fault| warn(&format!("{fault} This time does not need it.")));
        if let Some(flush) = flushes::shortly_before(&catalog, time_ms) {
            let at = time::show(flush.time_ms);
            warn(&format!(
                "This time is after a {}. To get the keys before it, use --at {at}.",
                flush.command
            ));
        }
        let files = stage::at(target, &catalog, time_ms, selection, scratch.path())?
            .into_iter()
            .map(|shard| shard.path)
            .collect();
        Ok(Self {
            time_ms: Some(time_ms),
            files,
            settings: catalog.settings_at(time_ms).cloned(),
            _scratch: scratch,
        })
    }
}

/// The directory, if the target has only a backup of `--cluster backup`.
pub(crate) fn directory_of_manager(target: &Target) -> Option<&Path> {
    let has = |root: &Path, name: &str| root.join(name).exists();
    target
        .path()
        .filter(|root| has(root, shoal_manager::backup::NODES_FILE) && !has(root, crate::archive::CATALOGS.0))
}

fn select_all(snapshots: Vec<PathBuf>, selection: Selection<'_>, scratch: &Path) -> Outcome<Vec<PathBuf>> {
    if selection.patterns.is_empty() {
        return Ok(snapshots);
    }
    let select = |(index, snapshot): (usize, &PathBuf)| {
        let path = scratch.join(format!("{index}.rdb"));
        stage::select(snapshot, &path, selection).map(|()| path)
    };
    snapshots.iter().enumerate().map(select).collect()
}

/// The last step of the marks up to the wanted time.
fn choose_time(periods: &[periods::Period], wanted_ms: Option<u64>) -> Outcome<u64> {
    let newest_ms = periods.last().ok_or("The backup has no time with all shards yet.")?.1;
    let Some(time_ms) = wanted_ms.map(|time_ms| time_ms / STEP_MS * STEP_MS) else { return Ok(newest_ms) };
    let (before, after) = periods.split_at(periods.partition_point(|period| period.0 <= time_ms));
    let reach_ms = if after.is_empty() { 0 } else { SHORT_GAP_MS };
    if let Some(period) = before.last().filter(|period| period.1 + reach_ms >= time_ms) {
        return Ok(time_ms.min(period.1));
    }
    let nearest =
        before.last().map(|period| period.1).into_iter().chain(after.first().map(|period| period.0));
    let nearest = nearest.map(time::show).collect::<Vec<_>>().join(" and ");
    Err(format!(
        "The backup cannot restore {}. Nearest to it: {nearest}. `shoal backup list` shows all times.",
        time::show(time_ms)
    ))
}

/// The users come last, because they can end the rights of this connection.
fn restore_settings(client: &mut Client, settings: &Settings) -> Outcome {
    if !settings.directives.is_empty() {
        let pairs = settings.directives.iter().flat_map(|(name, value)| [name.as_str(), value]);
        client.run(&["CLUSTER", "CONFIG", "SET"].into_iter().chain(pairs).collect::<Vec<_>>())?;
    }
    let own = client.text(&["ACL", "WHOAMI"])?;
    let mut users: Vec<Vec<&str>> =
        settings.users.iter().map(|line| line.split(' ').skip(1).collect()).collect();
    users.sort_by_key(|words| words.first() == Some(&own.as_str()));
    for (name, rules) in users.iter().filter_map(|words| words.split_first()) {
        client.run(&[&["ACL", "SETUSER", name, "reset"], rules].concat())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_outside_the_periods_gets_the_nearest_ones() {
        let periods = [(1000, 2000), (5000, 5000)];
        assert_eq!(
            [None, Some(2999), Some(1000)].map(|time_ms| choose_time(&periods, time_ms)),
            [Ok(5000), Ok(2000), Ok(1000)]
        );
        assert!(
            choose_time(&periods, Some(3000))
                .unwrap_err()
                .contains("00:00:02.000Z and 1970-01-01T00:00:05.000Z.")
        );
        assert!(choose_time(&periods, Some(999)).is_err() && choose_time(&[], None).is_err());
    }
}
