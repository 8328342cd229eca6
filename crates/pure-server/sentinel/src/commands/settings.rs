//! The subcommands that show and change options.

use super::{Call, Handled, Result};
use crate::interface::Request;
use crate::settings::{GroupSettings, Settings, Timing};
use shoal_config::LogLevel;
use shoal_protocol::{ErrorReply, glob};

const DENIED: ErrorReply = ErrorReply::new(
    "ERR Reconfiguration of scripts path is denied for security reasons. Check the deny-scripts-reconfig configuration \
     directive in your Sentinel configuration",
);
const CONFIG_USAGE: ErrorReply = ErrorReply::new(
    "ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...]/ SET <param> <value> [<param> <value> ...] are supported.",
);

/// `SET name option value …`. Either all options change or none.
pub(super) fn set(call: &mut Call<'_, '_>) -> Result<Handled> {
    let mut settings = call.group()?.settings.clone();
    let mut events = Vec::new();
    let mut index = 3;
    while index < call.words.len() {
        let option = call.text(index)?;
        let name = option.to_ascii_lowercase();
        let values = if name == "rename-command" { 2 } else { 1 };
        if index + values >= call.words.len() {
            return Err(unknown("SET", &option));
        }
        let value = call.text(index + 1)?;
        let second = call.text(index + values)?;
        if !set_option(call, &mut settings, &name, &value, &second)? {
            return Err(unknown("SET", &option));
        }
        events.push(match name.as_str() {
            "auth-pass" => format!("{option} ******"),
            "rename-command" => format!("{option} {value} {second}"),
            _ => format!("{option} {value}"),
        });
        index += 1 + values;
    }
    let group = call.group()?.name.clone();
    Ok(Handled::Wait(Request::Configure { group, settings: Box::new(settings), events }))
}

fn unknown(command: &str, option: &str) -> ErrorReply {
    let text = format!("ERR Unknown option or number of arguments for SENTINEL {command} '{option}'");
    ErrorReply::from(text)
}

fn invalid(command: &str, option: &str, value: &str) -> ErrorReply {
    ErrorReply::from(format!("ERR Invalid argument '{value}' for SENTINEL {command} '{option}'"))
}

/// Changes one option. Returns false if it does not exist.
fn set_option(
    call: &Call<'_, '_>,
    settings: &mut GroupSettings,
    name: &str,
    value: &str,
    second: &str,
) -> Result<bool> {
    let number = |min: u64| -> Result<u64> {
        let number = value.parse::<u64>().ok().filter(|number| *number >= min && *number <= i64::MAX as u64);
        number.ok_or_else(|| invalid("SET", name, value))
    };
    let small = || u32::try_from(number(1)?).map_err(|_| invalid("SET", name, value));
    let script = |kind: &str| -> Result<String> {
        if call.sentinel.common.settings.deny_scripts_reconfig {
            return Err(DENIED);
        }
        if value.is_empty() || (call.is_executable)(value) {
            return Ok(value.to_owned());
        }
        Err(ErrorReply::from(format!("ERR {kind} script seems non existing or non executable")))
    };
    match name {
        "down-after-milliseconds" => settings.down_after_ms = number(1)?,
        "failover-timeout" => settings.failover_timeout_ms = number(1)?,
        "parallel-syncs" => settings.parallel_syncs = small()?,
        "quorum" => settings.quorum = small()?,
        "master-reboot-down-after-period" | "primary-reboot-down-after-period" => {
            settings.reboot_down_after_ms = number(0)?;
        }
        "down-on-refusal" => {
            settings.down_on_refusal =
                crate::file::refusal_policy(value).map_err(|_| invalid("SET", name, value))?;
        }
        "auth-pass" => value.clone_into(&mut settings.password),
        "auth-user" => value.clone_into(&mut settings.user),
        "notification-script" => settings.notification_script = script("Notification")?,
        "client-reconfig-script" => settings.client_reconfig_script = script("Client reconfiguration")?,
        "rename-command" => {
            if value.is_empty() || second.is_empty() {
                return Err(invalid("SET", name, if value.is_empty() { value } else { second }));
            }
            let old = value.to_ascii_uppercase();
            if value.eq_ignore_ascii_case(second) {
                settings.renamed_commands.remove(&old);
            } else {
                settings.renamed_commands.insert(old, second.to_owned());
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// An option of the whole Sentinel: its name, its text, and the function that changes it.
/// The function returns false for an invalid value.
type Option = (&'static str, fn(&Settings) -> String, fn(&mut Settings, &str) -> bool);

const OPTIONS: [Option; 7] = [
    (
        "resolve-hostnames",
        |from| flag(from.resolve_hostnames),
        |to, text| set_flag(&mut to.resolve_hostnames, text),
    ),
    (
        "announce-hostnames",
        |from| flag(from.announce_hostnames),
        |to, text| set_flag(&mut to.announce_hostnames, text),
    ),
    ("announce-ip", |from| from.announce_ip.clone(), |to, text| set_text(&mut to.announce_ip, text)),
    (
        "announce-port",
        |from| from.announce_port.to_string(),
        |to, text| text.parse().map(|port| to.announce_port = port).is_ok(),
    ),
    ("sentinel-user", |from| from.sentinel_user.clone(), |to, text| set_text(&mut to.sentinel_user, text)),
    (
        "sentinel-pass",
        |from| from.sentinel_password.clone(),
        |to, text| set_text(&mut to.sentinel_password, text),
    ),
    (
        "loglevel",
        |from| from.log_level.name().to_owned(),
        |to, text| {
            let level = LogLevel::from_name(text.as_bytes());
            to.log_level = level.unwrap_or(to.log_level);
            level.is_some()
        },
    ),
];

fn flag(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

fn set_flag(flag: &mut bool, text: &str) -> bool {
    let is_yes = text.eq_ignore_ascii_case("yes");
    let is_no = text.eq_ignore_ascii_case("no");
    *flag = is_yes;
    is_yes || is_no
}

fn set_text(target: &mut String, text: &str) -> bool {
    text.clone_into(target);
    true
}

pub(super) fn config(call: &mut Call<'_, '_>) -> Result<Handled> {
    match call.word(2).to_ascii_lowercase().as_slice() {
        b"get" => get_config(call),
        b"set" if call.words.len() >= 5 => set_config(call),
        _ => Err(CONFIG_USAGE),
    }
}

fn get_config(call: &mut Call<'_, '_>) -> Result<Handled> {
    let mut found: Vec<&Option> = Vec::new();
    for pattern in &call.words[3..] {
        for option in &OPTIONS {
            let matches = glob::matches(pattern, option.0.as_bytes(), glob::Case::Insensitive);
            if matches && !found.iter().any(|other| other.0 == option.0) {
                found.push(option);
            }
        }
    }
    call.reply.map(found.len());
    for (name, show, _) in found {
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(show(&call.sentinel.common.settings).as_bytes());
    }
    Ok(Handled::Replied)
}

fn set_config(call: &mut Call<'_, '_>) -> Result<Handled> {
    let mut settings = call.sentinel.common.settings.clone();
    let mut seen: Vec<&str> = Vec::new();
    for index in (3..call.words.len()).step_by(2) {
        let name = call.text(index)?;
        let option = OPTIONS.iter().find(|option| option.0.eq_ignore_ascii_case(&name));
        let error = |text: String| Err(ErrorReply::from(text));
        let Some((known, _, change)) = option else {
            return error(format!("ERR Invalid argument '{name}' to SENTINEL CONFIG SET"));
        };
        if seen.contains(known) {
            return error(format!("ERR Duplicate argument '{name}' to SENTINEL CONFIG SET"));
        }
        seen.push(known);
        if index + 1 == call.words.len() {
            return error(format!("ERR Missing argument '{name}' value"));
        }
        let value = call.text(index + 1)?;
        if !change(&mut settings, &value) {
            return error(format!("ERR Invalid value '{value}' to SENTINEL CONFIG SET '{name}'"));
        }
    }
    Ok(Handled::Wait(Request::ConfigureAll { settings: Box::new(settings) }))
}

/// The intervals in the order of DEBUG.
fn intervals(timing: &mut Timing) -> [(&'static str, &mut u64); 13] {
    [
        ("INFO-PERIOD", &mut timing.info_period_ms),
        ("PING-PERIOD", &mut timing.ping_period_ms),
        ("ASK-PERIOD", &mut timing.ask_period_ms),
        ("PUBLISH-PERIOD", &mut timing.publish_period_ms),
        ("DEFAULT-DOWN-AFTER", &mut timing.default_down_after_ms),
        ("DEFAULT-FAILOVER-TIMEOUT", &mut timing.default_failover_timeout_ms),
        ("TILT-TRIGGER", &mut timing.tilt_trigger_ms),
        ("TILT-PERIOD", &mut timing.tilt_period_ms),
        ("SLAVE-RECONF-TIMEOUT", &mut timing.replica_reconf_timeout_ms),
        ("MIN-LINK-RECONNECT-PERIOD", &mut timing.min_link_reconnect_period_ms),
        ("ELECTION-TIMEOUT", &mut timing.election_timeout_ms),
        ("SCRIPT-MAX-RUNTIME", &mut timing.script_max_runtime_ms),
        ("SCRIPT-RETRY-DELAY", &mut timing.script_retry_delay_ms),
    ]
}

pub(super) fn debug(call: &mut Call<'_, '_>) -> Result<Handled> {
    let mut timing = call.sentinel.common.timing.clone();
    if call.words.len() == 2 {
        let intervals = intervals(&mut timing);
        call.reply.map(intervals.len());
        for (name, value) in intervals {
            call.reply.bulk(name.as_bytes());
            call.reply.bulk_integer(value.cast_signed());
        }
        return Ok(Handled::Replied);
    }
    for index in (2..call.words.len()).step_by(2) {
        let name = call.text(index)?;
        let found =
            intervals(&mut timing).into_iter().find(|interval| interval.0.eq_ignore_ascii_case(&name));
        let Some((_, interval)) = found else { return Err(unknown("DEBUG", &name)) };
        if index + 1 == call.words.len() {
            return Err(unknown("DEBUG", &name));
        }
        let value = call.text(index + 1)?;
        let number = value.parse::<u64>().ok().filter(|number| *number > 0 && *number <= i64::MAX as u64);
        *interval = number.ok_or_else(|| invalid("DEBUG", &name, &value))?;
    }
    call.sentinel.common.timing = timing;
    call.reply.ok();
    Ok(Handled::Replied)
}

pub(super) fn simulate_failure(call: &mut Call<'_, '_>) -> Result<Handled> {
    let mut failures = crate::common::SimulatedFailures::default();
    for word in &call.words[2..] {
        match word.to_ascii_lowercase().as_slice() {
            b"crash-after-election" => failures.crash_after_election = true,
            b"crash-after-promotion" => failures.crash_after_promotion = true,
            b"help" => {
                call.reply.array(2);
                call.reply.bulk(b"crash-after-election");
                call.reply.bulk(b"crash-after-promotion");
                return Ok(Handled::Replied);
            }
            _ => return Err(ErrorReply::new("ERR Unknown failure simulation specified")),
        }
    }
    call.sentinel.common.failures = failures;
    call.reply.ok();
    Ok(Handled::Replied)
}
