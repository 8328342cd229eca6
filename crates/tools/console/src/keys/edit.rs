//! The changes of keys that the page asks for, and the commands of each.
//!
//! A request that overwrites or removes something carries the value that the page has shown. The change is
//! refused unless the server still has exactly this value. So a part of a value can never replace the whole.

use super::document::{Change, Node, Path};
use super::link::{Servers, Target};
use super::rename::rename;
use super::write::{Check, Words, Write};
use crate::refusal::Refusal;
use crate::text::{Id, KEY_BYTES_MAX, Name, Text};
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;

const CHANGED: &str = "The value is not the one that the page shows. Refresh it, and edit it again.";
const DELETED: &str = "The key does not exist, or has another type.";

/// The words of a command, from anything that has bytes.
macro_rules! words {
    ($($word:expr),*) => { vec![$(AsRef::<[u8]>::as_ref(&$word).to_vec()),*] };
}

#[derive(Deserialize)]
pub(crate) struct Request {
    /// The id of an existing key. A new key has a `name` instead.
    id: Option<Id>,
    name: Option<Text>,
    node: Option<String>,
    #[serde(default)]
    database: u64,
    #[serde(default)]
    confirmed: bool,
    #[serde(flatten)]
    edit: Edit,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
enum Edit {
    Create {
        new: New,
        seconds: Option<NonZeroU32>,
    },
    Add {
        new: New,
    },
    /// `value` replaces the last field of `shown`.
    Replace {
        shown: Shown,
        value: Text,
    },
    Remove {
        shown: Shown,
    },
    /// Changes the value at a path of a JSON document.
    Node {
        path: Path,
        shown: Node,
        change: Change,
    },
    Expire {
        seconds: NonZeroU32,
    },
    Persist,
    Rename {
        to: Text,
    },
    Delete,
}

/// A new element, or the value of a new string.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum New {
    String {
        value: Text,
    },
    Hash {
        field: Text,
        value: Text,
    },
    List {
        value: Text,
        #[serde(default)]
        at_head: bool,
    },
    Set {
        member: Text,
    },
    Zset {
        member: Text,
        score: String,
    },
    Stream {
        fields: Vec<(Text, Text)>,
    },
    #[serde(rename = "ReJSON-RL")]
    Document {
        json: String,
    },
}

/// An element or a string, as the page shows it.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Shown {
    String { value: Text },
    Hash { field: Text, value: Text },
    List { index: u32, value: Text },
    Set { member: Text },
    Zset { member: Text, score: String },
    Stream { id: String },
}

#[derive(Serialize)]
pub(crate) struct Reply {
    #[serde(flatten)]
    name: Name,
    node: String,
}

pub(crate) fn edit(servers: Servers<'_>, request: Request) -> Result<Reply, Refusal> {
    let Request { id, name, node, database, confirmed, edit } = request;
    let id = id.or(name.map(|name| Id(name.0))).filter(|id| id.0.len() <= KEY_BYTES_MAX);
    let id = id.ok_or_else(|| format!("The key needs a name of at most {KEY_BYTES_MAX} bytes."))?;
    let removes =
        matches!(edit, Edit::Delete | Edit::Remove { .. } | Edit::Node { change: Change::Remove, .. });
    if removes && !confirmed {
        return Err(Refusal::unconfirmed("This cannot be undone."));
    }
    let target = Target { id, node, database };
    if let Edit::Rename { to: Text(new) } = &edit {
        if new.len() > KEY_BYTES_MAX {
            return Err(format!("The new name can have at most {KEY_BYTES_MAX} bytes.").into());
        }
        return Ok(Reply { node: rename(servers, &target, new)?, name: Name::new(new) });
    }
    let write = edit.write(&target.id.0)?;
    servers.at_key(&target, |link| {
        write.carry_out(link, &target.id.0)?;
        Ok(Reply { name: Name::new(&target.id.0), node: link.peer.address.clone() })
    })
}

impl Edit {
    fn write(&self, key: &[u8]) -> Result<Write, String> {
        Ok(match self {
            Self::Create { new, seconds } => {
                let absent = Check::new(words!["EXISTS", key], "0", "A key with this name exists.");
                let expire = seconds.map(|seconds| words!["EXPIRE", key, seconds.to_string()]);
                Write::checked(vec![absent], [new.command(key)].into_iter().chain(expire).collect())
            }
            Self::Add { new } => new.addition(key)?,
            Self::Replace { shown, value } => shown.replacement(key, value)?,
            Self::Remove { shown } => shown.removal(key)?,
            Self::Node { path, shown, change } => change.write(key, path, shown),
            Self::Expire { seconds } => Write::Single(words!["EXPIRE", key, seconds.to_string()], DELETED),
            Self::Persist => {
                Write::Single(words!["PERSIST", key], "The key does not exist, or does not expire.")
            }
            Self::Rename { .. } => return Err("A new name is not a change of one key.".to_owned()),
            Self::Delete => Write::Single(words!["UNLINK", key], "The key does not exist."),
        })
    }
}

impl New {
    /// The command that writes the element, and creates the key if necessary.
    fn command(&self, key: &[u8]) -> Words {
        match self {
            Self::String { value } => words!["SET", key, value],
            Self::Hash { field, value } => words!["HSET", key, field, value],
            Self::List { value, .. } => words!["RPUSH", key, value],
            Self::Set { member } => words!["SADD", key, member],
            Self::Zset { member, score } => words!["ZADD", key, score, member],
            Self::Document { json } => words!["JSON.SET", key, "$", json],
            Self::Stream { fields } => {
                let pairs = fields.iter().flat_map(|(field, value)| words![field, value]);
                words!["XADD", key, "*"].into_iter().chain(pairs).collect()
            }
        }
    }

    /// Overwrites no element. A key that has expired is not created again, because it would have no time to
    /// live.
    fn addition(&self, key: &[u8]) -> Result<Write, String> {
        let (kind, absent) = match self {
            Self::String { .. } => return Err("A string has no elements.".to_owned()),
            Self::Document { .. } => return Err("An addition to a document needs a path.".to_owned()),
            Self::List { value, at_head } => {
                let command = if *at_head { "LPUSHX" } else { "RPUSHX" };
                return Ok(Write::Single(words![command, key, value], DELETED));
            }
            Self::Stream { .. } => {
                let mut command = self.command(key);
                command.insert(2, b"NOMKSTREAM".to_vec());
                return Ok(Write::Single(command, DELETED));
            }
            Self::Hash { field, .. } => {
                ("hash", Check::new(words!["HEXISTS", key, field], "0", "This field exists."))
            }
            Self::Set { member } => ("set", absent_member(key, member)),
            Self::Zset { member, .. } => {
                ("zset", Check::null(words!["ZSCORE", key, member], "This member exists."))
            }
        };
        Ok(Write::checked(
            vec![Check::new(words!["TYPE", key], kind, DELETED), absent],
            vec![self.command(key)],
        ))
    }
}

impl Shown {
    /// The checks that the server still has the element.
    /// The length comes first, so that no large value is read.
    fn checks(&self, key: &[u8]) -> Vec<Check> {
        let same = |command, expected: &[u8]| Check::new(command, expected, CHANGED);
        let length = |value: &Text| value.0.len().to_string().into_bytes();
        match self {
            Self::String { value } => {
                vec![same(words!["STRLEN", key], &length(value)), same(words!["GET", key], &value.0)]
            }
            Self::Hash { field, value } => vec![
                same(words!["HSTRLEN", key, field], &length(value)),
                same(words!["HGET", key, field], &value.0),
            ],
            Self::List { index, value } => vec![same(words!["LINDEX", key, index.to_string()], &value.0)],
            Self::Set { member } => vec![same(words!["SISMEMBER", key, member], b"1")],
            Self::Zset { member, score } => vec![same(words!["ZSCORE", key, member], score.as_bytes())],
            Self::Stream { .. } => Vec::new(),
        }
    }

    fn replacement(&self, key: &[u8], new: &Text) -> Result<Write, String> {
        let mut checks = self.checks(key);
        let (commands, field) = match self {
            Self::String { .. } => (vec![words!["SET", key, new, "KEEPTTL"]], None),
            Self::Hash { field, .. } => (vec![words!["HSET", key, field, new]], Some(field.0.clone())),
            Self::List { index, .. } => (vec![words!["LSET", key, index.to_string(), new]], None),
            Self::Set { member } => {
                checks.push(absent_member(key, new));
                // In this order, the set is never empty, and so keeps its time to live.
                (vec![words!["SADD", key, new], words!["SREM", key, member]], None)
            }
            Self::Zset { member, .. } => (vec![words!["ZADD", key, new, member]], None),
            Self::Stream { .. } => return Err("The entries of a stream cannot be changed.".to_owned()),
        };
        Ok(Write::Checked { checks, commands, field })
    }

    fn removal(&self, key: &[u8]) -> Result<Write, String> {
        let commands = match self {
            Self::String { .. } => return Err("A string has no elements.".to_owned()),
            Self::Set { member } => return Ok(Write::Single(words!["SREM", key, member], CHANGED)),
            Self::Stream { id } => return Ok(Write::Single(words!["XDEL", key, id], CHANGED)),
            Self::Hash { field, .. } => vec![words!["HDEL", key, field]],
            Self::Zset { member, .. } => vec![words!["ZREM", key, member]],
            Self::List { index, .. } => {
                // No command removes by index. So the element first gets a random value that no other has.
                let mark = format!("shoal-console-removes-{:016x}", RandomState::new().hash_one(key));
                vec![words!["LSET", key, index.to_string(), mark], words!["LREM", key, "1", mark]]
            }
        };
        Ok(Write::checked(self.checks(key), commands))
    }
}

fn absent_member(key: &[u8], member: &Text) -> Check {
    Check::new(words!["SISMEMBER", key, member], "0", "This member exists.")
}
