//! The state that a member keeps on its disk, and its text.

use super::words::Words;
use super::{Epoch, MemberId, Members};
use std::fmt;

const FIRST_WORD: &str = "shoal-members";
const FORMAT_VERSION: u32 = 1;

/// Whether a member has all that it has acknowledged, and would have it after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Data {
    #[default]
    Lost,
    InMemory,
    OnDisk,
    /// The process has saved its data at the offset [`Saved::floor`], and has ended.
    Stopped,
}

const DATA_WORDS: [(Data, &str); 4] =
    [(Data::Lost, "lost"), (Data::InMemory, "memory"), (Data::OnDisk, "disk"), (Data::Stopped, "stopped")];

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Saved {
    pub id: MemberId,
    /// The member acknowledges nothing in an earlier epoch.
    pub promised: Epoch,
    /// The last accepted state. Its epoch is that of the member's data.
    pub members: Option<Members>,
    /// The offset at which the member has accepted that epoch. Files with a smaller offset are older.
    pub floor: u64,
    pub data: Data,
}

impl Saved {
    /// Parses the text of [`fmt::Display`].
    ///
    /// # Errors
    /// The reason why the text cannot be used.
    pub fn parse(bytes: &[u8]) -> Result<Self, &'static str> {
        const DAMAGED: &str = "it is damaged";
        let text = std::str::from_utf8(bytes).map_err(|_| DAMAGED)?;
        let mut words = Words::new(text.trim_start_matches('\u{feff}'));
        match words.named(FIRST_WORD) {
            Some(FORMAT_VERSION) => Self::read(&mut words).ok_or(DAMAGED),
            Some(_) => Err("a newer version of Shoal has written it"),
            None => Err(DAMAGED),
        }
    }

    fn read(words: &mut Words<'_>) -> Option<Self> {
        let (id, promised, floor) = (words.named("id")?, words.named("promised")?, words.named("floor")?);
        let data: String = words.named("data")?;
        let (data, _) = DATA_WORDS.into_iter().find(|(_, word)| *word == data)?;
        let members = if words.named("accepted")? { Some(Members::read(words)?) } else { None };
        (words.word()? == "end").then_some(Self { id, promised, members, floor, data })
    }
}

impl fmt::Display for Saved {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, promised, members, floor, data } = self;
        let data = DATA_WORDS.iter().find(|(other, _)| other == data).map_or("", |(_, word)| word);
        writeln!(
            formatter,
            "{FIRST_WORD} {FORMAT_VERSION}\nid {id}\npromised {promised}\nfloor {floor}\ndata {data}"
        )?;
        writeln!(formatter, "accepted {}", members.is_some())?;
        members.iter().try_for_each(|members| writeln!(formatter, "{members}"))?;
        writeln!(formatter, "end")
    }
}
