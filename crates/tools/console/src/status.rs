//! The command `shoal status ADDRESS`. It prints one picture of the survey.

use crate::options::StatusOptions;
use crate::survey::{Form, Picture, Row, Watch};
use shoal_client::{io_error_text, wait_for};
use shoal_planner::Verdict;
use shoal_planner::facts::Facts;
use shoal_planner::plans::step::shown_bytes;
use shoal_planner::text::printable;
use shoal_planner::verdict::{Remark, outlook};
use std::io::{Write, stdout};
use std::sync::Arc;
use std::time::Duration;

/// The time between the two readings that give the rate of requests.
const INTERVAL: Duration = Duration::from_millis(250);
/// After this time, nodes that have neither answered nor failed are shown as unknown.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of characters of an id in the table. The cluster manager accepts them as the name of a node.
const SHORT_ID_LENGTH: usize = 8;
const COLUMNS: usize = 10;
const HEADER: [&str; COLUMNS] =
    ["ADDRESS", "ROLE", "STATE", "SLOTS", "KEYS", "MEMORY", "DISK-TIER", "REQUESTS/S", "LAG", "ID"];
/// The columns that only a cluster has.
const CLUSTER_COLUMNS: [usize; 2] = [3, 9];
/// The column that appears only if a node has a disk tier.
const TIER_COLUMN: usize = 6;
/// The columns with numbers, which are aligned to the right.
const NUMBER_COLUMNS: std::ops::Range<usize> = 3..9;

/// Returns 1 after a fault or an unresolved loss, and otherwise 0.
pub(crate) fn run(options: StatusOptions) -> Result<i32, String> {
    let watch = Watch::start(Arc::new(options.target.access), options.target.address, INTERVAL);
    let watch = watch.map_err(|error| io_error_text(&error))?;
    let _ = wait_for("all nodes", SURVEY_TIMEOUT, || watch.survey().is_complete());
    let survey = watch.survey();
    let picture = survey.picture();
    let layout = picture.layout();
    let verdict = picture.verdict(&layout);
    let text = match (options.json, verdict.remarks.first()) {
        (true, _) => format!("{:#}\n", picture.to_json()),
        (false, Some(Remark { text, advice, .. })) if picture.rows.is_empty() => {
            return Err(format!("{text} {advice}"));
        }
        (false, _) => format!("{}\n{}{}", table(&picture), outlook(&layout), describe(&verdict)),
    };
    let _ = stdout().write_all(text.as_bytes());
    Ok(i32::from(verdict.alarm().is_some()))
}

fn table(picture: &Picture<'_>) -> String {
    let rows: Vec<_> =
        std::iter::once(HEADER.map(String::from)).chain(picture.rows.iter().map(cells)).collect();
    let widths: [usize; COLUMNS] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let has_tier = picture.rows.iter().filter_map(|row| row.facts).any(|facts| facts.tier.is_some());
    let line = |row: &[String; COLUMNS]| {
        let shown = (0..row.len())
            .filter(|column| picture.form == Form::Cluster || !CLUSTER_COLUMNS.contains(column))
            .filter(|column| has_tier || *column != TIER_COLUMN);
        let cell = |column: usize| {
            let padding = " ".repeat(widths[column] - row[column].chars().count());
            if NUMBER_COLUMNS.contains(&column) {
                padding + &row[column]
            } else {
                row[column].clone() + &padding
            }
        };
        shown.map(cell).collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

fn cells(row: &Row<'_>) -> [String; COLUMNS] {
    let member = row.member;
    let facts = row.facts.filter(|facts| facts.form != Form::Sentinel);
    let indent = if row.shard == member.id { "" } else { "  " };
    // A cluster drops the address of a node when one with another id answers there.
    let address = if member.address.ends_with(":0") { "(address reused)" } else { &member.address };
    [
        Some(format!("{indent}{address}")),
        Some(role(row)),
        Some(row.state().to_owned()),
        member.has_slots().then(|| member.slot_count().to_string()),
        facts.map(|facts| facts.keys().to_string()),
        facts.map(|facts| shown_bytes(facts.memory_bytes)),
        facts.and_then(|facts| facts.tier.as_ref()).map(|tier| shown_bytes(tier.used_bytes)),
        facts.and(row.rates).map(|rates| format!("{:.0}", rates.requests)),
        row.lag_bytes.map(shown_bytes),
        Some(member.id.chars().take(SHORT_ID_LENGTH).collect()),
    ]
    .map(|cell| printable(cell.as_deref().unwrap_or("-")))
}

fn role(row: &Row<'_>) -> String {
    let is_unused = |facts: &Facts| facts.link.is_none() && facts.followers.is_empty() && facts.keys() == 0;
    let is_spare =
        !row.member.has_slots() && row.facts.is_some_and(|facts| facts.goal.is_some() && is_unused(facts));
    match &row.member.observed.group {
        Some((name, _)) => format!("primary of {name}"),
        None if is_spare => "spare".to_owned(),
        None => match row.member.primary().filter(|id| *id != row.shard && row.shard != row.member.id) {
            Some(feeder) => format!("replica of {feeder}"),
            None => row.role.name().to_owned(),
        },
    }
}

fn describe(verdict: &Verdict) -> String {
    format!("{}\n", verdict.headline()) + &verdict.remarks.iter().map(Remark::to_string).collect::<String>()
}
