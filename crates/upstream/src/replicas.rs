//! Reads from replicas: the commands that a replica answers rightly, and whether it has the data.
//!
//! The proxy asks each replica itself. Sentinels and other nodes learn only later that it has restarted without data.

use crate::layout::ServersConfig;
use crate::links::{Expected, Task};
use crate::pool::servers::Data;
use crate::replies::elements;
use crate::upstream::Upstream;
use shoal_protocol::value::encode_request;
use shoal_protocol::{Command, CommandId};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

/// The limits for the time between two questions to a replica.
const CHECK_MS: std::ops::RangeInclusive<u64> = 50..=1000;

/// Whether a command that only reads depends on more than the data.
#[inline]
pub fn needs_primary(command: &Command) -> bool {
    use CommandId as Id;
    let has_cursor = matches!(command.id, Id::Scan | Id::Clusterscan | Id::Hscan | Id::Sscan | Id::Zscan);
    let uses_access_times = matches!(command.id, Id::Touch | Id::ObjectIdletime | Id::ObjectFreq);
    has_cursor || uses_access_times || matches!(command.id, Id::EvalshaRo | Id::Pubsub)
}

/// Reads the reply to INFO.
fn data_in(reply: &[u8]) -> Data {
    let has = |start: &str| reply.split(|&byte| byte == b'\n').any(|line| line.starts_with(start.as_bytes()));
    // The operator can forbid or rename INFO.
    if has("master_link_status:up") || has("-NOPERM") || has("-ERR unknown") {
        Data::Current
    } else if has("db") && !has("loading:1") {
        Data::Old
    } else {
        Data::Missing
    }
}

/// Whether a read can have this reply because a key is missing.
fn may_be_miss(command: CommandId, reply: &[u8]) -> bool {
    use CommandId as Id;
    let is_empty = |reply: &[u8]| {
        matches!(
            reply.trim_ascii_end(),
            b"$-1" | b"*-1" | b"_" | b"$0" | b"*0" | b"%0" | b"~0" | b":0" | b":-2" | b"+none"
        )
    };
    match command {
        Id::Mget => elements(reply).is_some_and(|values| values.into_iter().any(is_empty)),
        Id::Bitpos if reply == b":-1\r\n" => true,
        _ if reply.starts_with(b"-") => {
            reply.starts_with(b"-ERR no such key") || reply.starts_with(b"-NOGROUP ")
        }
        // An array has only empty elements if all its further lines are empty values.
        _ => {
            is_empty(reply)
                || reply.starts_with(b"*")
                    && reply.split_inclusive(|&byte| byte == b'\n').skip(1).all(is_empty)
        }
    }
}

impl Upstream {
    /// Whether a replica may lack a key because MIGRATE has moved it. Only its primary knows that the slot is migrating.
    #[inline]
    pub(crate) fn is_miss_of_replica(&self, link: usize, expected: &Expected, reply: &[u8]) -> bool {
        let server = self.links[link].server.map(|server| &self.pool.servers[server]);
        self.pool.is_cluster()
            && server.is_some_and(|server| server.is_replica() && server.data == Data::Current)
            && expected.redirections == 0
            && expected.task == Task::Usual
            && !expected.may_write()
            && expected.command.is_some_and(|command| may_be_miss(command.id, reply))
    }

    /// Repeats a read on the primary. Returns false if the primary fails, or if the read would see a later write of its client.
    pub(crate) fn read_from_primary(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        expected: &Expected,
        request: &[u8],
    ) -> bool {
        let Some(to) = expected.to.filter(|to| self.is_connected(core, to)) else { return false };
        let (Some(home), _) = self.read_again(core, to.client, request) else { return false };
        let Ok(primary) = self.reach(home, false) else { return false };
        if self.clients[to.client.0 as usize].has_written_after(&to) {
            return false;
        }
        self.send_encoded(core, now, primary, Expected { redirections: 1, ..*expected }, request, false);
        true
    }

    /// Asks the replicas for their state if it is time.
    pub(crate) fn check_replicas(&mut self, core: &mut ClientCore, now: Now) {
        let ServersConfig::Shards(shards) = &self.settings.servers else { return };
        let is_due = self.replica_check_at.take_if(|at| *at <= now.monotonic).is_some();
        if !is_due || shards.reading.listed_replica.max(shards.reading.found_replica) == 0 {
            return;
        }
        self.replica_check_at =
            Some(now.monotonic.plus_ms(shards.refresh_ms.clamp(*CHECK_MS.start(), *CHECK_MS.end())));
        let replicas =
            self.pool.servers.iter().filter(|(_, server)| server.is_replica() && !server.health.is_away());
        for server in replicas.map(|(index, _)| index).collect::<Vec<_>>() {
            let link = self.connect_shared(server);
            if self.links[link].requests().iter().any(|expected| expected.task == Task::ReplicaCheck) {
                self.pool.servers[server].data = self.pool.servers[server].data.min(Data::Old);
                continue;
            }
            self.send_question(core, now, link, Task::ReplicaCheck, b"*1\r\n$4\r\nINFO\r\n", false);
        }
    }

    pub(crate) fn take_replica_check(&mut self, server: usize, reply: &[u8]) {
        let data = data_in(reply);
        let text = match (std::mem::replace(&mut self.pool.servers[server].data, data), data) {
            (old, new) if old == new => return,
            (Data::Unknown, Data::Current) if reply.starts_with(b"-") => {
                "refuses INFO, and gets reads without a check of its data"
            }
            (Data::Unknown, Data::Current) => return,
            (_, Data::Current) => "follows its primary, and gets reads",
            (_, Data::Old) => "has no connection to a primary, and gets reads only if no other server can",
            _ => "has no data of its primary, and gets no reads",
        };
        self.notice(server, text);
    }

    /// A replica runs EVAL_RO. The primary needs the script too, because it gets the client's EVALSHA_RO.
    pub(crate) fn share_script(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        client: Handle,
        home: usize,
        script: &[u8],
    ) {
        let Ok(primary) = self.reach(home, false) else { return };
        let link = self.choose_link(core, primary, client);
        if !self.is_full(core, link, 2) {
            let mut request = Vec::new();
            encode_request(&[&b"SCRIPT"[..], b"LOAD", script], &mut request);
            self.send_ignored(core, now, link, &request);
        }
    }
}
