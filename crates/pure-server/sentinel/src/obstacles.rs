//! The reasons why this Sentinel cannot watch a member of a group, or could not fail over. INFO reports them.
//!
//! A failover changes the role of a server with one transaction. If the server refuses one of its commands,
//! no failover succeeds, and nothing else would show that before the primary fails. So the Sentinel finds out
//! beforehand, without running these commands. Shoal names them in INFO, and other servers get
//! `COMMAND INFO`.

use crate::common::Common;
use crate::group::{Group, Instance, Server};
use crate::hello::Hello;
use crate::interface::{Address, Level};
use crate::links::{Asked, Link};
use shoal_protocol::ErrorCode;
use shoal_protocol::info::{info_field, property};
use shoal_protocol::trouble::{Trouble, TroubleKind};
use shoal_protocol::value::Value;
use shoal_server_core::info::list_value;
use std::collections::BTreeMap;
use std::fmt;

/// The commands without which a change of role fails. Without `MULTI`, the others run one by one.
pub const ROLE_COMMANDS: [&str; 4] = ["SLAVEOF", "CONFIG", "CLIENT", "EXEC"];
/// A Sentinel with the same ID is forgotten after this number of periods without a message.
const TWIN_PERIODS: u64 = 3;

/// The work that fails on a link. An earlier one can cause the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Connect,
    Ping,
    Info,
    Publish,
    Subscribe,
    Vote,
    ChangeRole,
}

/// The errors on one link.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    current: BTreeMap<Work, Trouble>,
    /// The connection for commands has delivered a reply.
    has_reply: bool,
    /// The refusal of a password on that connection. Later requests get only `NOAUTH`.
    login_error: Option<Trouble>,
    /// The first error among the requests whose replies do not matter. It explains an aborted transaction.
    first_error: Option<Trouble>,
    /// The names of [`ROLE_COMMANDS`] about which that connection has asked.
    asked_names: Vec<String>,
    /// The commands that the server lacks under these names.
    missing: Vec<&'static str>,
    /// The user lacks the permission for `COMMAND INFO`. Further attempts would fill the ACL log.
    refuses_question: bool,
}

/// One entry in INFO.
pub(crate) struct Obstacle<'a> {
    group: &'a str,
    role: &'static str,
    address: Address,
    /// A command, `connect` or `failover`.
    request: &'static str,
    trouble: Trouble,
}

impl Work {
    fn name(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Ping => "PING",
            Self::Info => "INFO",
            Self::Publish => "PUBLISH",
            Self::Subscribe => "SUBSCRIBE",
            Self::Vote => "SENTINEL",
            Self::ChangeRole => "SLAVEOF",
        }
    }
}

impl Troubles {
    pub fn record_unreachable(&mut self, trouble: Trouble) {
        self.current.insert(Work::Connect, trouble);
    }

    /// Begins with a new connection for commands. The last failure to connect stays until its first reply.
    pub fn record_opened(&mut self) {
        self.current.retain(|work, _| matches!(work, Work::Connect | Work::Subscribe));
        let current = std::mem::take(&mut self.current);
        *self = Self { current, refuses_question: self.refuses_question, ..Self::default() };
    }

    /// Handles the end of the connection for commands by the other side.
    pub fn record_closed(&mut self) {
        if !self.has_reply {
            let text = "the other side has closed the connection before its first reply";
            self.record_unreachable(Trouble::new(TroubleKind::Closed, text));
        }
    }

    /// Handles a reply on the connection for commands. Returns the cause if a change of role has failed.
    pub fn record_reply(&mut self, asked: &Asked, reply: &Value) -> Option<Trouble> {
        self.has_reply = true;
        self.current.remove(&Work::Connect);
        let work = match asked {
            Asked::Nothing => return self.record_other_reply(reply),
            Asked::Ping => Some(Work::Ping),
            Asked::Info => Some(Work::Info),
            Asked::Hello(_) => Some(Work::Publish),
            Asked::IsMasterDown(_) => Some(Work::Vote),
            Asked::Commands => {
                self.refuses_question = reply.error_code() == Some(ErrorCode::NoPerm);
                let entries = ROLE_COMMANDS.into_iter().zip(reply.as_elements().unwrap_or_default());
                let missing = entries.filter(|(_, entry)| matches!(entry, Value::Null(_)));
                self.missing = missing.map(|(name, _)| name).collect();
                None
            }
            Asked::Program | Asked::Id | Asked::Pause | Asked::LastOffset | Asked::Introduction => None,
        };
        self.first_error = None;
        self.record(work?, reply);
        None
    }

    /// Handles the reply to SUBSCRIBE, or a message.
    pub fn record_subscription(&mut self, reply: &Value) {
        self.record(Work::Subscribe, reply);
    }

    fn record(&mut self, work: Work, reply: &Value) {
        let trouble = match reply.error_code() {
            None | Some(ErrorCode::Loading | ErrorCode::MasterDown) => None,
            Some(ErrorCode::NoAuth) => self.login_error.clone().or_else(|| error_in(reply)),
            Some(_) => error_in(reply),
        };
        match trouble {
            Some(trouble) => self.current.insert(work, trouble),
            None => self.current.remove(&work),
        };
    }

    fn record_other_reply(&mut self, reply: &Value) -> Option<Trouble> {
        if reply.as_elements().is_some() {
            self.current.remove(&Work::ChangeRole);
        }
        let error = error_in(reply)?;
        match reply.error_code()? {
            ErrorCode::WrongPass | ErrorCode::InvalidPassword => self.login_error = Some(error),
            // The server closes the connection after these errors.
            ErrorCode::TooManyClients | ErrorCode::Denied => self.record_unreachable(error),
            ErrorCode::ExecAbort => {
                let cause = self.first_error.take().unwrap_or(error);
                self.current.insert(Work::ChangeRole, cause.clone());
                return Some(cause);
            }
            _ => self.first_error = self.first_error.take().or(Some(error)),
        }
        None
    }
}

impl Group {
    /// Asks a server whether it has the commands of a failover, once for each connection and set of names.
    /// The INFO of Shoal has the answer already, unless this Sentinel uses other names.
    pub fn ask_for_commands(&self, common: &mut Common, member: &Instance, is_shoal: bool) {
        let Some(key) = self.link_of(member) else { return };
        let Some(Link { troubles, .. }) = common.links.get_mut(key) else { return };
        let names = Vec::from_iter(ROLE_COMMANDS.iter().flat_map(|name| self.request(&[name])));
        if is_shoal && names == ROLE_COMMANDS || troubles.refuses_question {
            troubles.missing.clear();
            troubles.asked_names.clear();
        } else if troubles.asked_names != names {
            let words = [self.request(&["COMMAND", "INFO"]), names.clone()].concat();
            troubles.asked_names = names;
            common.links.send(key, vec![words], Asked::Commands, &mut common.outputs);
        }
    }

    /// Handles a message with the ID of this Sentinel. From another address, it shows a copied file.
    pub fn note_own_id(&mut self, common: &mut Common, sender: &Address) {
        let servers = self.replicas.values().chain([&self.master]).map(|server| server.link);
        let mut links =
            servers.chain(self.peers.values().map(|peer| peer.link)).filter_map(|key| common.links.get(key));
        if links.any(|link| Hello::about(self, common, &link.local_ip).sender == *sender) {
            return;
        }
        if self.recent_twin(common).is_none() {
            let text = format!(
                "The Sentinel at {sender} is ignored, because it has the same ID. Remove 'sentinel myid' from its file."
            );
            common.log(Level::Warning, text);
        }
        self.twin = Some((sender.clone(), common.now.monotonic));
    }

    fn recent_twin(&self, common: &Common) -> Option<&Address> {
        let (address, heard_at) = self.twin.as_ref()?;
        (common.now.monotonic.ms_since(*heard_at) < TWIN_PERIODS * common.timing.publish_period_ms)
            .then_some(address)
    }

    /// The first error of each member, the commands that the servers would refuse, and the reason why a
    /// primary that is down is not replaced.
    pub fn obstacles(&self, common: &Common) -> Vec<Obstacle<'_>> {
        let mut found = Vec::new();
        let mut add = |role, address: &Address, (request, trouble)| {
            found.push(Obstacle {
                group: &self.name,
                role,
                address: common.shown(address),
                request,
                trouble,
            });
        };
        let replicas = self.replicas.values().map(|server| ("replica", server));
        for (role, server) in [("primary", &self.master)].into_iter().chain(replicas) {
            let Some(link) = common.links.get(server.link) else { continue };
            let refused = ROLE_COMMANDS.into_iter().filter_map(|name| self.refusal(server, link, name));
            for entry in self.first_trouble(common, link).into_iter().chain(refused) {
                add(role, &server.address, entry);
            }
        }
        for peer in self.peers.values() {
            if let Some(entry) = common.links.get(peer.link).and_then(|link| self.first_trouble(common, link))
            {
                add("sentinel", &peer.address, entry);
            }
        }
        if let Some(address) = self.recent_twin(common) {
            add("sentinel", address, ("PUBLISH", Trouble::new(TroubleKind::SameId, "both have the same ID")));
        }
        if let Some(trouble) = self.reason_against_failover(common) {
            add("primary", &self.master.address, ("failover", trouble));
        }
        found
    }

    fn first_trouble(&self, common: &Common, link: &Link) -> Option<(&'static str, Trouble)> {
        // Only a failover repeats these requests, so their errors can be outdated at other times.
        let is_current = |work: Work| work < Work::Vote || self.master.down_since.is_some();
        if let Some((work, trouble)) = link.troubles.current.iter().find(|(work, _)| is_current(**work)) {
            return Some((work.name(), trouble.clone()));
        }
        let silent_ms = link.silent_ms(common.now.monotonic);
        let work = if link.is_open() { Work::Ping } else { Work::Connect };
        (silent_ms > self.settings.down_after_ms).then(|| {
            (work.name(), Trouble::new(TroubleKind::Timeout, "no answer within down-after-milliseconds"))
        })
    }

    /// The reason why a server would refuse one of [`ROLE_COMMANDS`].
    fn refusal(&self, server: &Server, link: &Link, name: &'static str) -> Option<(&'static str, Trouble)> {
        let has_new_name = self.settings.renamed_commands.contains_key(name);
        let is_missing = link.troubles.missing.contains(&name);
        Some((name, refusal_of_command(&server.info_text, name, has_new_name, is_missing)?))
    }

    fn reason_against_failover(&self, common: &Common) -> Option<Trouble> {
        if self.master.down_since.is_none() || self.failover.chosen.is_some() {
            return None;
        }
        if common.tilt.is_on() {
            return Some(Trouble::new(TroubleKind::Tilt, "it is in TILT mode"));
        }
        if let Some(reason) = self.missing_for_failover(common).1.first() {
            return Some(Trouble::new(TroubleKind::NoQuorum, reason));
        }
        let reason = self.choose(common).err()?;
        Some(Trouble::new(TroubleKind::NoCandidate, &reason.to_string()))
    }
}

/// The reason why the server with this INFO would refuse one of [`ROLE_COMMANDS`]. `has_new_name` says that
/// the Sentinel uses another name for it, and `is_missing` that `COMMAND INFO` has not found the name in use.
pub fn refusal_of_command(info: &str, name: &str, has_new_name: bool, is_missing: bool) -> Option<Trouble> {
    let list = info_field(info, "sentinel_commands_refused").unwrap_or_default();
    let (kind, text) = match property(list, ',', &name.to_ascii_lowercase()).map(TroubleKind::of_word) {
        Some(TroubleKind::Forbidden) => {
            (TroubleKind::Forbidden, "the user of the Sentinel lacks the permission for it")
        }
        Some(TroubleKind::Renamed) if !has_new_name => {
            (TroubleKind::Renamed, "the server has renamed it with rename-command")
        }
        _ if is_missing => {
            (TroubleKind::Renamed, "the server has no command with the name that the Sentinel uses")
        }
        _ => return None,
    };
    Some(Trouble::new(kind, text))
}

/// The value of a field in INFO.
impl fmt::Display for Obstacle<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { role, request, trouble, .. } = self;
        let group = list_value(self.group);
        let address = self.address.to_string();
        let address = list_value(&address);
        write!(formatter, "group={group},role={role},member={address},request={request},{trouble}")
    }
}

fn error_in(reply: &Value) -> Option<Trouble> {
    let Value::Error(text) = reply else { return None };
    Some(Trouble::of_reply(&String::from_utf8_lossy(text)))
}
