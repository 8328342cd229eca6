//! Small facts about requests, on which the coordinator and the routing of its node must agree.

use shoal_config::Config;
use shoal_protocol::command::Flags;
use shoal_protocol::number::parse_i64;
use shoal_protocol::value::encode_request;
use shoal_protocol::{Command, CommandId, Request};
use shoal_store::Keyspace;

/// The database that a request selects, if it is a valid SELECT.
pub fn selected_by(keyspace: &Keyspace, command: &Command, request: &Request<'_>) -> Option<usize> {
    (command.id == CommandId::Select).then(|| database_named(keyspace, request.argument(1)))?
}

/// The database with this number, if it exists.
pub fn database_named(keyspace: &Keyspace, word: &[u8]) -> Option<usize> {
    usize::try_from(parse_i64(word)?).ok().filter(|&index| index < keyspace.database_count())
}

/// Whether the only key of a request is its first argument.
#[inline]
pub fn has_one_key(command: &Command, request: &Request<'_>) -> bool {
    (command.first_key, command.last_key) == (1, 1)
        && !command.flags.contains(Flags::MOVABLEKEYS)
        && request.len() > 1
}

/// The request with which this node logs in at another one. `None` without a password.
pub fn login(config: &Config) -> Option<Vec<&[u8]>> {
    let mut login: Vec<&[u8]> = vec![b"AUTH", &config.primary_user, &config.primary_auth];
    login.retain(|word| !word.is_empty());
    (!config.primary_auth.is_empty()).then_some(login)
}

/// Encodes a command in the format of client requests.
pub(crate) fn encoded(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_request(words, &mut bytes);
    bytes
}
