//! Finds the writes of a primary that have sent no keyspace event, by comparing its counters with the events
//! that have arrived. The copy must not write to its source, so it cannot test the events in another way.

use crate::coverage::Gap;
use shoal_protocol::command::{Categories, Flags};
use shoal_protocol::info::{info_count, info_field, info_fields, property};
use shoal_protocol::{Command, CommandId};
use std::collections::{BTreeMap, BTreeSet};

/// The classes of events that belong to types. `notify-keyspace-events` has a letter for each.
const TYPES: [(Categories, char); 13] = [
    (Categories::KEYSPACE, 'g'),
    (Categories::LIST, 'l'),
    (Categories::STRING, '$'),
    (Categories::BITMAP, '$'),
    (Categories::HYPERLOGLOG, '$'),
    (Categories::HASH, 'h'),
    (Categories::SET, 's'),
    (Categories::SORTEDSET, 'z'),
    (Categories::GEO, 'z'),
    (Categories::STREAM, 't'),
    (Categories::ARRAY, 'a'),
    (Categories::JSON, 'd'),
    (Categories::TIMESERIES, 'd'),
];
const FLUSHES: [&str; 5] = ["flushall", "flushdb", "swapdb", "sflush", "cluster|flushslot"];
/// All other writes to streams can change a group without an event.
const STREAM_WRITES_WITH_EVENT: [&str; 5] = ["xadd", "xtrim", "xdel", "xsetid", "xgroup"];

/// The state of one primary at one inspection.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// The number of calls or removals for each class. `None` if the server hides its calls.
    counts: Option<BTreeMap<Class, u64>>,
    /// The server's count of changes, before and after it has given `counts`.
    changes: [Option<Changes>; 2],
    /// The server shows a `notify-keyspace-events` with all classes.
    pub is_configured: bool,
    /// [`Heard::commands`] before the inspection.
    pub heard_commands: u64,
}

/// The events that a subscription to one primary has got so far.
#[derive(Clone, Debug, Default)]
pub struct Heard {
    classes: BTreeSet<Class>,
    /// The number of events that no expiry or eviction has caused.
    pub commands: u64,
}

/// The result of an inspection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    pub gap: Gap,
    /// A client has written without an event.
    pub has_writes: bool,
    pub has_flush: bool,
    /// The gap can close by itself, because an event may be on its way.
    pub awaits_event: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// Writes whose events have this letter.
    Write(char),
    Expired,
    Evicted,
    /// Changes of consumer groups. They have no events.
    Groups,
    /// Changes of filters, sketches, vector sets, suggestions and the settings of streams.
    /// They have no events.
    Silent,
    Flush,
    /// All calls. A fall shows that a client has reset the counters.
    All,
}

/// The number of changes since the last snapshot, and the time of that.
type Changes = (u64, u64);

impl Counters {
    /// Reads three replies to INFO, which were given in this order. `calls` is the section `Commandstats`.
    pub fn parse(before: &str, calls: &str, after: &str) -> Self {
        let mut counts = BTreeMap::<Class, u64>::new();
        for (field, list) in info_fields(calls) {
            // Modules name their commands in upper case.
            let Some(name) = field.strip_prefix("cmdstat_").map(str::to_lowercase) else { continue };
            let Some(number) = property(list, ',', "calls").and_then(|text| text.parse().ok()) else {
                continue;
            };
            for class in classes_of_command(&name).into_iter().flatten().chain([Class::All]) {
                let count = counts.entry(class).or_default();
                *count = count.saturating_add(number);
            }
        }
        let removals = [(Class::Expired, "expired_keys"), (Class::Evicted, "evicted_keys")];
        let counts = (!counts.is_empty()).then(|| {
            counts.extend(removals.map(|(class, field)| (class, info_count(after, field))));
            counts
        });
        Self { counts, changes: [before, after].map(changes_in), ..Self::default() }
    }

    /// Whether the server shows how often each command was called.
    pub fn shows_calls(&self) -> bool {
        self.counts.is_some()
    }

    /// Judges the time since an earlier inspection of the same process.
    pub fn since(&self, earlier: &Self, heard: &Heard) -> Finding {
        let Some((old, new)) = earlier.counts.as_ref().zip(self.counts.as_ref()) else {
            let has_writes = earlier.changes[1] != self.changes[1];
            return Finding { gap: Gap::AllKeys, has_writes, ..Finding::default() };
        };
        if old.iter().any(|(class, count)| new.get(class) < Some(count)) {
            return Finding { gap: Gap::AllKeys, ..Finding::default() };
        }
        // Workers call XREADGROUP and BLPOP all the time, even if these change nothing.
        let is_quiet = earlier.changes[0].is_some() && earlier.changes[0] == self.changes[1];
        let is_configured = earlier.is_configured && self.is_configured;
        let mut finding = Finding::default();
        for (&class, _) in new.iter().filter(|(class, count)| old.get(class).unwrap_or(&0) != *count) {
            let is_removal = matches!(class, Class::Expired | Class::Evicted);
            let has_event = is_removal || matches!(class, Class::Write(_));
            let gap = match class {
                Class::All => continue,
                // Redis does not count a VADD that replaces a vector as a change.
                Class::Flush | Class::Silent => Gap::AllKeys,
                _ if is_quiet && !is_removal => continue,
                Class::Groups => Gap::Groups,
                // One event shows that the subscription works.
                _ if is_configured && !heard.classes.is_empty() => continue,
                // A user can turn the hidden setting off, so a former event does not suffice for a write.
                _ if heard.classes.contains(&class)
                    && (is_removal || heard.commands > earlier.heard_commands) =>
                {
                    continue;
                }
                _ => Gap::AllKeys,
            };
            finding.gap = finding.gap.max(gap);
            finding.has_writes |= !is_removal;
            finding.has_flush |= class == Class::Flush;
            finding.awaits_event |= has_event;
        }
        finding
    }
}

impl Heard {
    /// Takes the name of an event. Most events are named after a command of their class.
    pub fn add(&mut self, event: &[u8]) {
        let name: &[u8] = match event {
            b"expired" | b"evicted" => {
                self.classes.insert(if event == b"expired" { Class::Expired } else { Class::Evicted });
                return;
            }
            b"rename_to" | b"move_to" | b"copy_to" => b"del",
            b"zincr" | b"zrembyscore" | b"zrembyrank" | b"zrembylex" => b"zadd",
            b"sortstore" => b"lpush",
            _ if event.starts_with(b"xgroup-") => b"xadd",
            _ => event,
        };
        if let Some(class) = Command::lookup(name).and_then(class_of_type) {
            self.classes.insert(class);
            self.commands += 1;
        }
    }
}

/// Some services show a constant 0, so only other numbers count.
fn changes_in(info: &str) -> Option<Changes> {
    let count = info_field(info, "rdb_changes_since_last_save")?.trim().parse().ok()?;
    (count > 0).then(|| (count, info_count(info, "rdb_last_save_time")))
}

/// The classes in which a command is counted. `name` is in lower case, as in `xgroup|create`.
fn classes_of_command(name: &str) -> [Option<Class>; 2] {
    if FLUSHES.contains(&name) {
        return [Some(Class::Flush), None];
    }
    let (parent, child) = name.split_once('|').unwrap_or((name, ""));
    let Some(command) = Command::lookup(parent.as_bytes()) else { return [None; 2] };
    // Before Redis 7, the counters do not name subcommands.
    let command = if parent == "xgroup" {
        CommandId::Xadd.row()
    } else {
        command.subcommand(child.as_bytes()).unwrap_or(command)
    };
    if !command.flags.contains(Flags::WRITE) {
        return [None; 2];
    }
    if command.family.is_some_and(|family| matches!(family.module, "bf" | "vectorset"))
        || matches!(command.id, CommandId::FtSugadd | CommandId::FtSugdel | CommandId::Xcfgset)
    {
        return [Some(Class::Silent), None];
    }
    let own = class_of_type(command);
    if command.categories.contains(Categories::STREAM) && !STREAM_WRITES_WITH_EVENT.contains(&parent) {
        let can_delete = matches!(parent, "xackdel" | "xdelex");
        return [Some(Class::Groups), if can_delete { own } else { None }];
    }
    // The only event of these commands can be `del` or `expire`.
    match parent {
        "getdel" | "getex" => [Some(Class::Write('g')), None],
        _ if parent.ends_with("store") && own != Some(Class::Write('g')) => [own, Some(Class::Write('g'))],
        _ => [own, None],
    }
}

fn class_of_type(command: &Command) -> Option<Class> {
    TYPES
        .iter()
        .find(|(category, _)| command.categories.contains(*category))
        .map(|(_, letter)| Class::Write(*letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(names: &str, calls: u64, changes: u64, is_configured: bool) -> Counters {
        let lines = String::from_iter(
            names.split(' ').map(|name| format!("cmdstat_{name}:calls={calls},usec=1\r\n")),
        );
        let info = format!("rdb_changes_since_last_save:{changes}\r\n");
        Counters { is_configured, ..Counters::parse(&info, &lines, &info) }
    }

    fn heard(events: &str) -> Heard {
        let mut heard = Heard::default();
        events.split(' ').for_each(|event| heard.add(event.as_bytes()));
        heard
    }

    #[test]
    fn each_write_needs_evidence_of_its_event() {
        for (commands, is_configured, events, expected) in [
            ("get info", false, "", Gap::None),
            ("set", false, "", Gap::AllKeys),
            ("set", false, "expired", Gap::AllKeys),
            ("set", false, "set", Gap::None),
            ("set hset", false, "set", Gap::AllKeys),
            ("zincrby geoadd JSON.SET xgroup|create", false, "zincr json.set xgroup-create", Gap::None),
            ("sunionstore", false, "sunionstore", Gap::AllKeys),
            ("set hset", true, "set", Gap::None),
            ("set", true, "", Gap::AllKeys),
            ("xadd", true, "xadd", Gap::None),
            ("xreadgroup", true, "xadd", Gap::Groups),
            ("xack xclaim xautoclaim", true, "", Gap::Groups),
            ("xcfgset", true, "xadd", Gap::AllKeys),
            ("BF.ADD", true, "set", Gap::AllKeys),
            ("flushall", true, "set", Gap::AllKeys),
        ] {
            let [earlier, later] = [5, 6].map(|count| counters(commands, count, count, is_configured));
            let finding = later.since(&earlier, &heard(events));
            assert_eq!(finding.gap, expected, "{commands}");
            assert_eq!(finding.has_writes, expected != Gap::None, "{commands}");
        }
    }

    #[test]
    fn hidden_events_can_end() {
        let earlier = Counters { heard_commands: 1, ..counters("set", 5, 5, false) };
        assert_eq!(counters("set", 6, 6, false).since(&earlier, &heard("set")).gap, Gap::AllKeys);
    }

    #[test]
    fn calls_without_changes_leave_no_gap() {
        let gap = |changes| {
            let [earlier, later] = [5, 6].map(|calls| counters("xreadgroup blpop", calls, changes, false));
            later.since(&earlier, &Heard::default()).gap
        };
        assert_eq!([gap(7), gap(0)], [Gap::None, Gap::AllKeys]);
        let [earlier, later] = [5, 6].map(|calls| counters("VADD", calls, 7, true));
        assert_eq!(later.since(&earlier, &Heard::default()).gap, Gap::AllKeys);
    }

    #[test]
    fn hidden_and_reset_counters_prove_nothing() {
        let hidden = Counters::parse("", "# Commandstats\r\n", "");
        assert_eq!(hidden.since(&hidden, &heard("set")).gap, Gap::AllKeys);
        let [earlier, later] = [5, 1].map(|calls| counters("info", calls, 7, true));
        assert_eq!(later.since(&earlier, &heard("set")).gap, Gap::AllKeys);
    }
}
