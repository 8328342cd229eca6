//! The subcommands of SENTINEL. Those that change state become a [`Request`], whose answer can wait for the
//! disk.

mod fields;
mod settings;

use crate::common::Common;
use crate::group::{Group, Peer};
use crate::interface::{Address, Answer, Request};
use crate::machine::{NO_SUCH_MASTER, Sentinel};
use fields::{Fields, master_fields, peer_fields, replica_fields};
use shoal_protocol::trouble::{Trouble, TroubleKind};
use shoal_protocol::{ErrorReply, Reply, errors};
use shoal_server_core::info::list_value;

/// The number of events that EVENTS returns without COUNT.
const EVENTS_SHOWN: usize = 100;
/// The maximum number of obstacles in INFO.
const OBSTACLES_SHOWN: usize = 64;

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handled {
    Replied,
    /// Give this request to the machine. [`write_answer`] writes its answer.
    Wait(Request),
}

type Result<T> = std::result::Result<T, ErrorReply>;

/// A subcommand: its name, the number of words with SENTINEL (negative for a minimum), and its handler.
type Row = (&'static str, i32, fn(&mut Call<'_, '_>) -> Result<Handled>);

const ROWS: &[Row] = &[
    ("CKQUORUM", 3, ckquorum),
    ("CONFIG", -4, settings::config),
    ("DEBUG", -2, settings::debug),
    ("EVENTS", -2, events),
    ("FAILOVER", -3, failover),
    ("FLUSHCONFIG", 2, |_| Ok(Handled::Wait(Request::Flush))),
    ("GET-MASTER-ADDR-BY-NAME", 3, get_master_address),
    ("GET-PRIMARY-ADDR-BY-NAME", 3, get_master_address),
    ("HELP", 2, help),
    ("INFO-CACHE", -3, info_cache),
    ("IS-MASTER-DOWN-BY-ADDR", 6, is_master_down),
    ("IS-PRIMARY-DOWN-BY-ADDR", 6, is_master_down),
    ("MASTER", 3, master),
    ("MASTERS", 2, masters),
    ("MONITOR", 6, monitor),
    ("MYID", 2, my_id),
    ("PENDING-SCRIPTS", 2, pending_scripts),
    ("PRIMARIES", 2, masters),
    ("PRIMARY", 3, master),
    ("REMOVE", 3, |call| Ok(Handled::Wait(Request::Remove { group: call.group()?.name.clone() }))),
    ("REPLICAS", 3, replicas),
    ("RESET", 3, |call| Ok(Handled::Wait(Request::Reset { pattern: call.word(2).to_vec() }))),
    ("SENTINELS", 3, sentinels),
    ("SET", -5, settings::set),
    ("SIMULATE-FAILURE", -3, settings::simulate_failure),
    ("SLAVES", 3, replicas),
];

/// A running command.
struct Call<'a, 'r> {
    sentinel: &'a mut Sentinel,
    is_executable: &'a dyn Fn(&str) -> bool,
    /// All words, from SENTINEL on.
    words: &'a [&'a [u8]],
    reply: &'a mut Reply<'r>,
}

impl Call<'_, '_> {
    fn word(&self, index: usize) -> &[u8] {
        self.words.get(index).copied().unwrap_or_default()
    }

    fn text(&self, index: usize) -> Result<String> {
        let text = std::str::from_utf8(self.word(index));
        text.map(str::to_owned).map_err(|_| ErrorReply::new("ERR The argument must be valid UTF-8 text"))
    }

    fn number<T: std::str::FromStr>(&self, index: usize, error: ErrorReply) -> Result<T> {
        std::str::from_utf8(self.word(index)).ok().and_then(|text| text.parse().ok()).ok_or(error)
    }

    /// The group that the third word names.
    fn group(&self) -> Result<&Group> {
        self.sentinel.groups.get(&self.text(2)?).ok_or(NO_SUCH_MASTER)
    }

    fn write_all(&mut self, list: Vec<Fields>) -> Result<Handled> {
        self.reply.array(list.len());
        list.iter().for_each(|fields| fields.write(self.reply));
        Ok(Handled::Replied)
    }
}

/// Carries out a SENTINEL command. `words` begin with its name. `is_executable` checks the path of a script.
///
/// # Errors
/// Returns the error for the client.
pub fn run(
    sentinel: &mut Sentinel,
    is_executable: &dyn Fn(&str) -> bool,
    words: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Result<Handled> {
    let Some(name) = words.get(1) else { return Err(errors::wrong_arity("sentinel")) };
    let row = ROWS.iter().find(|row| row.0.as_bytes().eq_ignore_ascii_case(name));
    let Some((name, arity, handler)) = row else { return Err(errors::unknown_subcommand("sentinel", name)) };
    let count = words.len() as i32;
    if count != *arity && (*arity >= 0 || count < -arity) {
        return Err(errors::wrong_arity(&format!("sentinel|{}", name.to_ascii_lowercase())));
    }
    handler(&mut Call { sentinel, is_executable, words, reply })
}

/// Writes the answer to a request.
pub fn write_answer(reply: &mut Reply<'_>, answer: &Result<Answer>) {
    match answer {
        Ok(Answer::Ok) => reply.ok(),
        Ok(Answer::Count(count)) => reply.integer(*count as i64),
        Ok(Answer::Vote { is_down, leader, epoch }) => {
            reply.array(3);
            reply.integer(i64::from(*is_down));
            reply.bulk(leader.as_deref().unwrap_or("*").as_bytes());
            reply.integer(epoch.cast_signed());
        }
        Err(error) => reply.error(error),
    }
}

fn masters(call: &mut Call<'_, '_>) -> Result<Handled> {
    let common = &call.sentinel.common;
    let list = call.sentinel.groups.values().map(|group| master_fields(common, group)).collect();
    call.write_all(list)
}

fn master(call: &mut Call<'_, '_>) -> Result<Handled> {
    let fields = master_fields(&call.sentinel.common, call.group()?);
    fields.write(call.reply);
    Ok(Handled::Replied)
}

fn replicas(call: &mut Call<'_, '_>) -> Result<Handled> {
    let common = &call.sentinel.common;
    let group = call.group()?;
    let announced = group.replicas.values().filter(|server| server.replica.is_announced);
    let list = announced.map(|server| replica_fields(common, group, server)).collect();
    call.write_all(list)
}

fn sentinels(call: &mut Call<'_, '_>) -> Result<Handled> {
    let common = &call.sentinel.common;
    let group = call.group()?;
    let list = group.peers.iter().map(|(id, peer)| peer_fields(common, group, id, peer)).collect();
    call.write_all(list)
}

fn get_master_address(call: &mut Call<'_, '_>) -> Result<Handled> {
    let address = call.text(2).ok().and_then(|name| call.sentinel.master_address(&name));
    match address {
        Some(Address { host, port }) => {
            call.reply.array(2);
            call.reply.bulk(host.as_bytes());
            call.reply.bulk_integer(port.into());
        }
        None => call.reply.null_array(),
    }
    Ok(Handled::Replied)
}

fn my_id(call: &mut Call<'_, '_>) -> Result<Handled> {
    call.reply.bulk(call.sentinel.common.settings.id.as_bytes());
    Ok(Handled::Replied)
}

fn is_master_down(call: &mut Call<'_, '_>) -> Result<Handled> {
    let port: i64 = call.number(3, errors::NOT_AN_INTEGER)?;
    let epoch: i64 = call.number(4, errors::NOT_AN_INTEGER)?;
    let candidate = call.text(5)?;
    Ok(Handled::Wait(Request::IsMasterDown {
        address: Address::new(call.text(2)?, u16::try_from(port).unwrap_or(0)),
        epoch: u64::try_from(epoch).unwrap_or(0),
        candidate: (candidate != "*").then_some(candidate),
    }))
}

/// `FAILOVER name [COORDINATED]`. Valkey needs the option to keep all writes, which Shoal always does.
fn failover(call: &mut Call<'_, '_>) -> Result<Handled> {
    match &call.words[3..] {
        [] => {}
        [option] if option.eq_ignore_ascii_case(b"COORDINATED") => {}
        _ => return Err(errors::SYNTAX),
    }
    Ok(Handled::Wait(Request::Failover { group: call.text(2)? }))
}

fn ckquorum(call: &mut Call<'_, '_>) -> Result<Handled> {
    let text = quorum_report(&call.sentinel.common, call.group()?)?;
    call.reply.simple(&text);
    Ok(Handled::Replied)
}

fn quorum_report(common: &Common, group: &Group) -> Result<String> {
    let (usable, missing) = group.missing_for_failover(common);
    let list = |title: &str, is_listed: fn(&Peer, &Common) -> bool| {
        let peers = group.peers.values().filter(|peer| is_listed(peer, common));
        let addresses: Vec<String> = peers.map(|peer| common.shown(&peer.address).to_string()).collect();
        if addresses.is_empty() { String::new() } else { format!(". {title}: {}", addresses.join(", ")) }
    };
    let own = common.saves.failure().map(|reason| format!(". This Sentinel cannot save its vote: {reason}"));
    let unsaved = list("Cannot save their votes", Peer::cannot_save) + &own.unwrap_or_default();
    if missing.is_empty() {
        let text = format!(
            "OK {usable} usable Sentinels. Quorum and failover authorization can be reached{unsaved}"
        );
        return Ok(text);
    }
    let missing = missing.join(". ");
    let down = list("Down", Peer::is_absent);
    Err(ErrorReply::from(format!("NOQUORUM {usable} usable Sentinels. {missing}{down}{unsaved}")))
}

fn monitor(call: &mut Call<'_, '_>) -> Result<Handled> {
    let quorum: i64 = call.number(5, ErrorReply::new("ERR Invalid quorum"))?;
    let port: i64 = call.number(4, ErrorReply::new("ERR Invalid port"))?;
    let quorum = u32::try_from(quorum).ok().filter(|quorum| *quorum > 0);
    let quorum = quorum.ok_or(ErrorReply::new("ERR Quorum must be 1 or greater."))?;
    let port = u16::try_from(port).map_err(|_| ErrorReply::new("ERR Invalid port number."))?;
    let host = call.text(3)?;
    let is_address = host.parse::<std::net::IpAddr>().is_ok();
    if host.is_empty() || !is_address && !call.sentinel.common.settings.resolve_hostnames {
        let hint = "SENTINEL MONITOR takes a host name only after SENTINEL CONFIG SET resolve-hostnames yes";
        call.sentinel.common.log(crate::Level::Warning, hint.to_owned());
        return Err(ErrorReply::new("ERR Invalid IP address or hostname specified"));
    }
    let group = call.text(2)?;
    if group.is_empty() || group.contains([',', '\n', '\r']) {
        return Err(ErrorReply::new(
            "ERR The name of a master must not be empty, or have commas or line ends",
        ));
    }
    Ok(Handled::Wait(Request::Monitor { group, address: Address::new(host, port), quorum }))
}

fn info_cache(call: &mut Call<'_, '_>) -> Result<Handled> {
    let now = call.sentinel.common.now.monotonic;
    let names: Vec<String> = (2..call.words.len()).filter_map(|index| call.text(index).ok()).collect();
    let groups: Vec<&Group> = names.iter().filter_map(|name| call.sentinel.groups.get(name)).collect();
    call.reply.array(groups.len() * 2);
    for group in groups {
        call.reply.bulk(group.name.as_bytes());
        call.reply.array(1 + group.replicas.len());
        for server in [&group.master].into_iter().chain(group.replicas.values()) {
            call.reply.array(2);
            call.reply.integer(server.info_at.map_or(0, |at| now.ms_since(at)).cast_signed());
            match server.info_at {
                Some(_) => call.reply.bulk(server.info_text.as_bytes()),
                None => call.reply.null(),
            }
        }
    }
    Ok(Handled::Replied)
}

fn pending_scripts(call: &mut Call<'_, '_>) -> Result<Handled> {
    let now = call.sentinel.common.now.monotonic;
    let scripts: Vec<_> = call.sentinel.scripts().cloned().collect();
    call.reply.array(scripts.len());
    for script in scripts {
        call.reply.map(5);
        call.reply.bulk(b"argv");
        call.reply.array(script.words.len());
        script.words.iter().for_each(|word| call.reply.bulk(word.as_bytes()));
        let (flags, name, time_ms) = match (script.is_running, script.at) {
            (true, at) => ("running", "run-time", at.map_or(0, |at| now.ms_since(at))),
            (false, at) => ("scheduled", "run-delay", at.map_or(0, |at| at.ms_since(now))),
        };
        let texts = [
            ("flags", flags.to_owned()),
            ("pid", script.process_id.to_string()),
            (name, time_ms.to_string()),
            ("retry-num", script.runs.to_string()),
        ];
        for (name, text) in texts {
            call.reply.bulk(name.as_bytes());
            call.reply.bulk(text.as_bytes());
        }
    }
    Ok(Handled::Replied)
}

/// `EVENTS [COUNT n]`: the last events with their causes, the latest one first.
fn events(call: &mut Call<'_, '_>) -> Result<Handled> {
    let count = match (call.words.len(), call.word(2)) {
        (2, _) => EVENTS_SHOWN,
        (4, word) if word.eq_ignore_ascii_case(b"COUNT") => call.number(3, errors::NOT_AN_INTEGER)?,
        _ => return Err(errors::SYNTAX),
    };
    let common = &call.sentinel.common;
    call.reply.array(common.history.len().min(count));
    for (unix_ms, event) in common.history.iter().rev().take(count) {
        call.reply.map(4);
        call.reply.bulk(b"time");
        call.reply.integer(unix_ms.cast_signed());
        let texts = [("event", event.name), ("payload", &event.text), ("cause", &event.cause)];
        for (name, text) in texts {
            call.reply.bulk(name.as_bytes());
            call.reply.bulk(text.as_bytes());
        }
    }
    Ok(Handled::Replied)
}

fn help(call: &mut Call<'_, '_>) -> Result<Handled> {
    const LINES: &[&str] = &[
        "CKQUORUM <master-name>",
        "    Check whether the Sentinels can agree on a failover.",
        "CONFIG GET <pattern> [<pattern> ...] | SET <option> <value> [<option> <value> ...]",
        "    Show or change options of this Sentinel.",
        "DEBUG [<option> <value> ...]",
        "    Show or change the intervals, for tests.",
        "EVENTS [COUNT <count>]",
        "    Show the last events with their causes.",
        "FAILOVER <master-name> [COORDINATED]",
        "    Promote a replica as soon as it has all writes. No votes are needed.",
        "FLUSHCONFIG",
        "    Write the configuration file.",
        "GET-MASTER-ADDR-BY-NAME <master-name>",
        "    Show the address of a master.",
        "INFO-CACHE <master-name> [<master-name> ...]",
        "    Show the last INFO of a master and its replicas.",
        "IS-MASTER-DOWN-BY-ADDR <ip> <port> <epoch> <run-id>",
        "    Answer another Sentinel.",
        "MASTER <master-name>",
        "    Show the state of a master.",
        "MASTERS",
        "    Show the state of all masters.",
        "MONITOR <master-name> <ip> <port> <quorum>",
        "    Begin to watch a master.",
        "MYID",
        "    Show the ID of this Sentinel.",
        "PENDING-SCRIPTS",
        "    Show scripts that run or wait.",
        "PRIMARY, PRIMARIES, GET-PRIMARY-ADDR-BY-NAME, IS-PRIMARY-DOWN-BY-ADDR",
        "    The same as the subcommands with MASTER.",
        "REMOVE <master-name>",
        "    Stop watching a master.",
        "REPLICAS <master-name>",
        "    Show the replicas of a master.",
        "RESET <pattern>",
        "    Forget the replicas and Sentinels of the masters that match.",
        "SENTINELS <master-name>",
        "    Show the other Sentinels of a master.",
        "SET <master-name> <option> <value> [<option> <value> ...]",
        "    Change options of a master.",
        "SIMULATE-FAILURE [CRASH-AFTER-ELECTION] [CRASH-AFTER-PROMOTION] [HELP]",
        "    Crash at a point of the next failover, for tests.",
        "HELP",
        "    Print this help.",
    ];
    call.reply.array(LINES.len() + 1);
    call.reply.simple("SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    LINES.iter().for_each(|line| call.reply.simple(line));
    Ok(Handled::Replied)
}

impl Sentinel {
    /// The fields of the section `Sentinel` of INFO.
    pub fn info(&self) -> String {
        let common = &self.common;
        let now = common.now.monotonic;
        let tilt_s = common.tilt.since().map_or(-1, |at| (now.ms_since(at) / 1000).cast_signed());
        let running = self.scripts().filter(|script| script.is_running).count();
        let failures = u8::from(common.failures.crash_after_election)
            | u8::from(common.failures.crash_after_promotion) << 1;
        let mut text = format!(
            "sentinel_masters:{}\r\nsentinel_tilt:{}\r\nsentinel_tilt_since_seconds:{tilt_s}\r\n\
             sentinel_running_scripts:{running}\r\nsentinel_scripts_queue_length:{}\r\n\
             sentinel_simulate_failure_flags:{failures}\r\n",
            self.groups.len(),
            u8::from(common.tilt.is_on()),
            self.scripts().count(),
        );
        if let Some(error) = common.saves.failure() {
            let trouble = Trouble::new(TroubleKind::Disk, error);
            text.push_str(&format!(
                "sentinel_last_save_status:err\r\nsentinel_last_save_error:{trouble}\r\n"
            ));
        }
        for (index, group) in self.groups.values().enumerate() {
            let status = match (group.agreed_down_since, group.master.down_since) {
                (Some(_), _) => "odown",
                (None, Some(_)) => "sdown",
                (None, None) => "ok",
            };
            let address = common.shown(&group.master.address);
            let replicas = group.replicas.len();
            let sentinels = group.peers.len() + 1;
            text.push_str(&format!(
                "master{index}:name={},status={status},address={},slaves={replicas},sentinels={sentinels}\r\n",
                list_value(&group.name),
                list_value(&address.to_string())
            ));
        }
        text
    }

    /// The fields of the section `Obstacles`. Scripts search the section `Sentinel` for the address of a
    /// primary, so it must not name other members.
    pub fn obstacle_info(&self) -> String {
        let obstacles = self.groups.values().flat_map(|group| group.obstacles(&self.common));
        let line = |(index, obstacle)| format!("sentinel_obstacle{index}:{obstacle}\r\n");
        obstacles.take(OBSTACLES_SHOWN).enumerate().map(line).collect()
    }

    /// One line for each group, with the metrics that INFO lacks.
    pub fn measurements(&self) -> String {
        let line = |(index, group): (usize, &Group)| {
            let name = list_value(&group.name);
            let shown = self.common.shown(&group.master.address).to_string();
            let address = list_value(&shown);
            let replicas = group.replicas.values().filter(|server| server.down_since.is_none()).count();
            let sentinels = 1 + group.peers.values().filter(|peer| peer.down_since.is_none()).count();
            let quorum = quorum_report(&self.common, group).unwrap_or_else(|error| error.to_string());
            format!(
                "watched{index}:name={name},address={address},ok_slaves={replicas},ok_sentinels={sentinels},ckquorum={quorum}\r\n"
            )
        };
        self.groups.values().enumerate().map(line).collect()
    }

    /// The names of all masters, for ROLE.
    pub fn master_names(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(String::as_str)
    }
}

#[cfg(test)]
mod tests;
