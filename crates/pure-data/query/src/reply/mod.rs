//! The replies, in the forms of Redis 8.8.

mod info;
mod markup;
mod profile;
mod rows;
mod spelling;

pub use info::describe_index;
pub use markup::{Highlight, Markup, Summary};
pub use profile::Profile;
pub use rows::Rows;
pub use spelling::Dictionaries;

use crate::Kind;
use shoal_protocol::Reply;

/// A reply that describes something. RESP2 shows a map as a flat list.
#[derive(Clone, Debug)]
pub enum Tree {
    Word(Vec<u8>),
    Bulk(Vec<u8>),
    Count(u64),
    Double(f64),
    List(Vec<Tree>),
    Map(Pairs),
    /// RESP2 appends the flags to the pairs. RESP3 lists them under `flags`.
    Flagged(Pairs, Vec<Tree>),
}

type Pairs = Vec<(&'static str, Tree)>;

impl Tree {
    fn word(text: impl AsRef<[u8]>) -> Self {
        Self::Word(text.as_ref().to_vec())
    }

    fn words(texts: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        Self::List(texts.into_iter().map(Self::word).collect())
    }

    pub fn write(&self, reply: &mut Reply) {
        match self {
            Self::Word(text) if !text.iter().any(u8::is_ascii_control) => reply.simple_bytes(text),
            Self::Word(text) | Self::Bulk(text) => reply.bulk(text),
            Self::Count(count) => write_count(*count, reply),
            Self::Double(number) if number.is_nan() => reply.double_text(b"nan"),
            Self::Double(number) => reply.double(*number),
            Self::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Map(pairs) => {
                reply.map(pairs.len());
                write_pairs(pairs, reply);
            }
            Self::Flagged(pairs, flags) => {
                if reply.is_resp3() {
                    reply.map(pairs.len() + 1);
                    write_pairs(pairs, reply);
                    label("flags", reply).array(flags.len());
                } else {
                    reply.array(2 * pairs.len() + flags.len());
                    write_pairs(pairs, reply);
                }
                flags.iter().for_each(|flag| flag.write(reply));
            }
        }
    }
}

pub fn write_explanation(text: &str, kind: Kind, reply: &mut Reply) {
    if kind == Kind::ExplainCli {
        Tree::words(text.split('\n')).write(reply);
    } else {
        reply.bulk(text.as_bytes());
    }
}

fn write_pairs(pairs: &Pairs, reply: &mut Reply) {
    pairs.iter().for_each(|(name, value)| value.write(label(name, reply)));
}

fn write_count(count: u64, reply: &mut Reply) {
    reply.integer(count.try_into().unwrap_or(i64::MAX));
}

/// Writes the key of a map.
fn label<'r, 'a>(name: &str, reply: &'r mut Reply<'a>) -> &'r mut Reply<'a> {
    reply.simple(name);
    reply
}
