//! Reads the sections `LatencyMonitor` and `CustomCommand`.

use super::lines::Entry;
use super::values;
use crate::config::{Access, ConfigError};
use shoal_protocol::{Command, CommandId};
use shoal_upstream::LatencyMonitor;

/// The limits of predixy.
const CUSTOM_MAX: usize = 16;
const WORDS_MAX: u32 = 9999;
const STEPS_MAX: usize = 1000;

/// A command that the configuration file adds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomCommand {
    /// In small letters.
    pub name: String,
    pub access: Access,
    pub words_min: usize,
    pub words_max: usize,
    /// The place of the key among the words.
    pub key_at: usize,
}

pub fn monitor(section: &Entry, others: &[LatencyMonitor]) -> Result<LatencyMonitor, ConfigError> {
    let name = section.value.clone();
    if name.is_empty() || others.iter().any(|other| other.name == name) {
        return Err(section.error("needs a name that no other monitor has"));
    }
    let mut monitor =
        LatencyMonitor { name, covers: vec![false; CommandId::COUNT + 1], steps_us: Vec::new() };
    for part in section.lines()? {
        match part.key.to_ascii_lowercase().as_str() {
            "commands" => part.lines()?.iter().try_for_each(|line| cover(&mut monitor.covers, line))?,
            "timespan" => {
                for line in part.lines()? {
                    let step = values::plain_number(line.text()?).map(u64::from);
                    let step = step.filter(|step| line.key == "+" && monitor.steps_us.last() < Some(step));
                    monitor.steps_us.push(step.ok_or_else(|| {
                        line.error("must be followed by microseconds, more than on the line before")
                    })?);
                }
            }
            _ => return Err(part.error("is unknown")),
        }
    }
    if monitor.steps_us.is_empty() || monitor.steps_us.len() > STEPS_MAX {
        return Err(section.error(format!("needs a section TimeSpan with 1 to {STEPS_MAX} lines")));
    }
    Ok(monitor)
}

/// Adds or removes the commands of a line like `+ get`.
fn cover(covers: &mut [bool], line: &Entry) -> Result<(), ConfigError> {
    let is_added = match line.key.as_str() {
        "+" => true,
        "-" => false,
        _ => return Err(line.error("must be + or -")),
    };
    let name = line.text()?;
    if name.eq_ignore_ascii_case("all") {
        covers.fill(is_added);
        return Ok(());
    }
    let command = Command::lookup(name.as_bytes());
    let command = command.ok_or_else(|| line.error(format!("names '{name}', which is not a command")))?;
    covers[command.id as usize] = is_added;
    Ok(())
}

pub fn custom_commands(section: &Entry) -> Result<Vec<CustomCommand>, ConfigError> {
    let lines = section.lines()?;
    if lines.len() > CUSTOM_MAX {
        return Err(section.error(format!("can have {CUSTOM_MAX} commands")));
    }
    let mut commands: Vec<CustomCommand> = Vec::new();
    for line in lines {
        let command = custom_command(line)?;
        if commands.iter().any(|other| other.name == command.name) {
            return Err(line.error("is a duplicate"));
        }
        commands.push(command);
    }
    Ok(commands)
}

fn custom_command(line: &Entry) -> Result<CustomCommand, ConfigError> {
    let name = line.key.to_ascii_lowercase();
    let mut command = CustomCommand { name, access: Access::Write, words_min: 2, words_max: 2, key_at: 1 };
    let mut has_max = false;
    for setting in line.section.iter().flatten() {
        match setting.key.to_ascii_lowercase().as_str() {
            "minargs" => command.words_min = values::number(setting, 2..=WORDS_MAX)? as usize,
            "maxargs" => {
                command.words_max = values::number(setting, 2..=WORDS_MAX)? as usize;
                has_max = true;
            }
            "mode" => {
                for word in setting.text()?.split('|').map(str::trim) {
                    match (Access::from_name(word), word.to_ascii_lowercase().as_str()) {
                        (Some(access), _) => command.access = access,
                        (None, "keyat2") => command.key_at = 2,
                        (None, "keyat3") => command.key_at = 3,
                        _ => return Err(setting.error(format!("has '{word}', which is not a mode"))),
                    }
                }
            }
            _ => return Err(setting.error("is unknown")),
        }
    }
    if !has_max {
        command.words_max = command.words_max.max(command.words_min);
    }
    if command.words_max < command.words_min {
        return Err(line.error("has a MaxArgs below its MinArgs"));
    }
    // Without its key, the request would have no server.
    command.words_min = command.words_min.max(command.key_at + 1);
    Ok(command)
}
