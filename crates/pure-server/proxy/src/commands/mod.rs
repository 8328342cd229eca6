//! The commands of each kind of pool, and the way of their requests.

#[cfg(test)]
mod documentation;
mod full;
mod predixy;
mod twemproxy;

pub use full::FullRules;
pub use shoal_upstream::Route;

use crate::config::{Access, CommandList, PoolConfig, ServersConfig};
use shoal_protocol::join::JoinKind;
use shoal_protocol::{Command, CommandId, ErrorReply, Request, errors};

/// The permitted numbers of words and the route of a command.
#[derive(Clone, Copy, Debug)]
struct Rule {
    words_min: usize,
    words_max: usize,
    access: Access,
    route: Route,
}

/// The rule for `INFO proxy`.
const SERVERS: Rule = Rule { words_min: 2, words_max: usize::MAX, access: Access::Read, route: Route::Here };

/// What a pool does with a request.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    /// `None` for a command that only the configuration file has.
    pub command: Option<&'static Command>,
    pub access: Access,
    pub route: Route,
}

/// The commands of a pool.
#[derive(Debug)]
pub enum Rules {
    Listed(ListedRules),
    Full(FullRules),
}

impl Rules {
    pub fn new(config: &PoolConfig) -> Self {
        match config.dialect.commands {
            CommandList::Twemproxy => Self::Listed(twemproxy::rules()),
            CommandList::Predixy => {
                Self::Listed(predixy::rules(config.predixy.as_ref().map_or(&[], |own| &own.custom_commands)))
            }
            CommandList::Full => {
                let is_cluster =
                    matches!(&config.servers, ServersConfig::Shards(shards) if shards.is_cluster());
                Self::Full(FullRules::new(is_cluster))
            }
        }
    }
}

/// The commands of an old proxy, with their numbers of words.
#[derive(Debug)]
pub struct ListedRules {
    /// By the ids of the commands.
    rules: Vec<Option<Rule>>,
    /// The commands that the configuration file adds.
    custom: Vec<(String, Rule)>,
    refusal: Refusal,
}

/// The error for a command without a rule.
type Refusal = fn(Option<&Command>, &Request<'_>) -> ErrorReply;

impl ListedRules {
    fn new(refusal: Refusal) -> Self {
        Self { rules: vec![None; CommandId::COUNT], custom: Vec::new(), refusal }
    }

    /// Adds a rule for each of these names.
    fn add(&mut self, access: Access, names: &str, words: std::ops::RangeInclusive<usize>, route: Route) {
        for name in names.split_whitespace() {
            let command = Command::lookup(name.as_bytes());
            debug_assert!(command.is_some(), "{name} is not in the command table");
            if let Some(command) = command {
                let rule = Rule { words_min: *words.start(), words_max: *words.end(), access, route };
                self.rules[command.id as usize] = Some(rule);
            }
        }
    }

    /// The way of a request.
    ///
    /// # Errors
    /// The reply to a request that the pool does not accept.
    pub fn find(&self, request: &Request<'_>) -> Result<Found, ErrorReply> {
        let name = request.argument(0);
        let command = Command::lookup(name);
        let listed = command.and_then(|command| {
            self.rules[command.id as usize]
                .as_ref()
                .or_else(|| asks_for_servers(command, request).then_some(&SERVERS))
        });
        let custom = || self.custom.iter().find(|(custom, _)| custom.as_bytes().eq_ignore_ascii_case(name));
        let rule = listed
            .or_else(|| custom().map(|(_, rule)| rule))
            .ok_or_else(|| (self.refusal)(command, request))?;
        let count = request.len();
        let has_pairs = matches!(rule.route, Route::Split(JoinKind::Status | JoinKind::Lowest));
        if count < rule.words_min || count > rule.words_max || has_pairs && count.is_multiple_of(2) {
            return Err(errors::wrong_arity(&String::from_utf8_lossy(name).to_lowercase()));
        }
        if command.is_some_and(|command| command.id == CommandId::Script) {
            predixy::check_script(request)?;
        }
        Ok(Found { command, access: rule.access, route: rule.route })
    }
}

/// `shoal status` needs `INFO proxy` in every pool, also where other forms of INFO are refused.
fn asks_for_servers(command: &Command, request: &Request<'_>) -> bool {
    command.id == CommandId::Info && request.len() > 1 && request.argument(1).eq_ignore_ascii_case(b"proxy")
}
