//! The members of a shard, and the sets of them that can decide.

use super::Rule;
use super::words::{List, Words, pair};
use std::fmt;
use std::str::FromStr;

/// Further replicas follow, but do not count.
pub const MEMBERS_MAX: usize = 9;
/// The longest name of a member: a host name and a port.
const NAME_MAX_BYTES: usize = 262;

/// A random number. A node that loses its saved state returns as another member.
pub type MemberId = u64;

/// The time of one leader. No two candidates choose the same epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch {
    pub number: u64,
    pub leader: MemberId,
}

/// The end of a member's data. The greater position has all confirmed changes of the smaller one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub epoch: Epoch,
    pub offset: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: MemberId,
    /// The node ID in a cluster, otherwise the address. Only one process can have it at a time.
    pub name: String,
}

/// The state of a shard outside its stream, as one leader has announced it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members {
    /// A random number. Epochs and offsets of different shards are unrelated.
    pub shard: u64,
    pub epoch: Epoch,
    /// Grows with each change of this state.
    pub version: u64,
    pub current: Vec<Member>,
    /// The members before a change that is not complete. Otherwise empty.
    pub previous: Vec<Member>,
    /// Members acknowledge only what they have synced.
    pub needs_disk: bool,
    /// The slots that move key by key, and then the safe slots. Only the cluster reads these words.
    pub open_slots: Vec<String>,
}

impl Member {
    /// Replaces the characters that separate values in messages, files and INFO.
    pub fn valid_name(name: &str) -> String {
        let valid = |character: char| if is_name_character(character) { character } else { '_' };
        name.chars().take(NAME_MAX_BYTES).map(valid).collect()
    }
}

impl Members {
    /// The sets that must each agree.
    pub(super) fn sets(&self) -> impl Iterator<Item = &[Member]> {
        let is_changing = !self.previous.is_empty() && Rule::BothSets.applies();
        std::iter::once(&self.current[..]).chain(is_changing.then_some(&self.previous[..]))
    }

    /// The current members, and those that are leaving.
    pub fn all(&self) -> impl Iterator<Item = &Member> + Clone {
        let is_leaving = |old: &&Member| self.current.iter().all(|member| member.id != old.id);
        self.current.iter().chain(self.previous.iter().filter(is_leaving))
    }

    pub fn contains(&self, id: MemberId) -> bool {
        self.all().any(|member| member.id == id)
    }

    /// The number of members that an election needs.
    pub fn votes_needed(&self) -> usize {
        blocking_count(self.current.len())
    }

    pub fn is_majority(&self, agrees: impl Fn(MemberId) -> bool) -> bool {
        self.reached_by_majority(|id| agrees(id).then_some(0)).is_some()
    }

    /// Whether no majority can act without one of these members. One of two members is enough.
    pub fn is_blocking(&self, agrees: impl Fn(MemberId) -> bool) -> bool {
        self.reached_by_blocking(|id| agrees(id).then_some(0)).is_some()
    }

    /// The greatest value that a majority has reached.
    pub(super) fn reached_by_majority(&self, value: impl Fn(MemberId) -> Option<u64>) -> Option<u64> {
        self.sets().map(|set| reached_by(set, majority_count(set.len()), &value)).min()?
    }

    pub(super) fn reached_by_blocking(&self, value: impl Fn(MemberId) -> Option<u64>) -> Option<u64> {
        self.sets().map(|set| reached_by(set, blocking_count(set.len()), &value)).min()?
    }

    /// Reads the text of [`fmt::Display`].
    pub(super) fn read(words: &mut Words<'_>) -> Option<Self> {
        let members = Self {
            shard: words.named("shard")?,
            epoch: words.named("epoch")?,
            version: words.named("version")?,
            current: words.named::<List<_>>("members")?.0,
            previous: words.named::<List<_>>("previous")?.0,
            needs_disk: words.named("disk")?,
            open_slots: words.named::<List<_>>("open-slots")?.0,
        };
        let is_valid =
            !members.current.is_empty() && members.current.len().max(members.previous.len()) <= MEMBERS_MAX;
        is_valid.then_some(members)
    }
}

pub(super) fn majority_count(members: usize) -> usize {
    members / 2 + 1
}

fn blocking_count(members: usize) -> usize {
    members.div_ceil(2)
}

/// The greatest value that this number of members has reached.
fn reached_by(set: &[Member], count: usize, value: impl Fn(MemberId) -> Option<u64>) -> Option<u64> {
    let mut values = [None; MEMBERS_MAX];
    let values = values.get_mut(..set.len())?;
    values.iter_mut().zip(set).for_each(|(place, member)| *place = value(member.id));
    values.sort_unstable();
    *values.get(set.len().checked_sub(count)?)?
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || ".:-_[]%".contains(character)
}

impl fmt::Display for Members {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shard, epoch, version, current, previous, needs_disk, open_slots } = self;
        let current = List(&current[..]);
        let previous = List(&previous[..]);
        let open_slots = List(&open_slots[..]);
        write!(
            formatter,
            "shard {shard} epoch {epoch} version {version} members {current} previous {previous} disk {needs_disk} \
             open-slots {open_slots}"
        )
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.number, self.leader)
    }
}

impl FromStr for Epoch {
    type Err = ();

    fn from_str(word: &str) -> Result<Self, ()> {
        pair(word, '.').map(|(number, leader)| Self { number, leader })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.epoch, self.offset)
    }
}

impl FromStr for Position {
    type Err = ();

    fn from_str(word: &str) -> Result<Self, ()> {
        pair(word, '/').map(|(epoch, offset)| Self { epoch, offset })
    }
}

impl fmt::Display for Member {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.id, self.name)
    }
}

impl FromStr for Member {
    type Err = ();

    fn from_str(word: &str) -> Result<Self, ()> {
        pair::<_, String>(word, '@').map(|(id, name)| Self { id, name: Self::valid_name(&name) })
    }
}
