//! The words of the command `SPAN`, and its replies.

use crate::words::{Reader, Words, Writer};
use shoal_protocol::scanner::elements;
use shoal_protocol::{OutputBuffer, Reply, Request, SlotRanges};
use std::fmt;

/// The number of a coordinator's connection. It can carry many spans, if none of them waits.
pub type Connection = u32;

/// The name of one attempt to run a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpanId {
    /// A random number of the coordinator's process.
    pub process: u64,
    pub number: u64,
}

/// A command on one slot, or on all keys of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SlotCommand {
    pub database: usize,
    pub is_resp3: bool,
    pub memory: Memory,
    pub kind: StepKind,
    pub part_of: PartOf,
    pub words: Words,
}

/// How a command is treated if its node is out of memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Memory {
    /// The flags of the command decide.
    #[default]
    Usual,
    /// The command runs in any case, as in a script that has begun with a deletion.
    Ignored,
    /// The command is refused in any case, as in a script that declares writes.
    Needed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum StepKind {
    #[default]
    Usual,
    /// A request of a pipeline, or a command of a script that follows another one.
    /// Waiting clients must be served before the next request uses its key.
    Pipelined,
    /// The command runs on keys that last only for its message.
    /// These begin as copies of the locked keys, and can have any slots.
    Scratch,
    /// The last word is an [`Exchange`](shoal_protocol::partners::Exchange). The reply has that of the
    /// command, and the handler's part of the exchange. With EXISTS, the last word is a question, and the
    /// reply is the key's answer.
    Linked,
}

/// The command of the client whose keyspace events a step causes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum PartOf {
    #[default]
    Itself,
    Rename,
    Copy,
}

/// The reason why a request needs slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// An ordinary command. It keeps nothing, so it may pass waiting requests.
    Use,
    /// Such a command that only reads.
    Read,
    Lock,
    /// A lock that other readers can have too.
    Share,
    /// The request begins to move the slot, so decisions count too.
    Move,
}

impl Need {
    pub(crate) fn only_reads(self) -> bool {
        matches!(self, Self::Read | Self::Share)
    }

    pub(crate) fn is_lock(self) -> bool {
        matches!(self, Self::Lock | Self::Share)
    }
}

/// The changes for which a blocked client waits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Wanted {
    /// Each change, as for XREAD. The client takes nothing away.
    Change,
    /// An element of any type. Only older nodes ask for it.
    Element,
    List,
    SortedSet,
    /// An entry of a stream that this group has not read.
    Group(Vec<u8>),
}

/// `SPAN verb id …`
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    pub id: SpanId,
    pub verb: Verb,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Verb {
    /// LOCK, TRY or SHARE. It begins or extends a branch, and ends it if another span has one of the slots.
    Lock(LockRequest),
    /// Runs commands on private copies.
    Run(Vec<SlotCommand>),
    /// Stores commands for the commit.
    Queue(Vec<SlotCommand>),
    /// `steps` is the number of locks and commands so far, and `home` a slot that the home has locked.
    Prepare {
        steps: usize,
        home: u16,
    },
    /// `others` has one slot of each prepared branch.
    Decide {
        steps: usize,
        others: SlotRanges,
    },
    /// Commits the prepared branch at the owner of this slot, if it still has one.
    Commit(u16),
    Abort,
    Forget,
    /// Ends the branch as the end of its connection would. Its record stays.
    Leave,
    /// Asks the owner of this slot for the decision.
    Ask(u16),
    Alive,
    /// Asks whether the watches of this connection hold, and whether its node has a branch.
    Watched,
    /// Lets the connection wait for these keys, or keeps its position in the queue if it waits already.
    /// Without keys, the message ends the wait.
    Observe {
        database: usize,
        wanted: Wanted,
        keys: Vec<Vec<u8>>,
    },
    /// The reply follows after a wanted change, or before that of the next message.
    Await,
    /// The reply follows as soon as an ordinary command could use these slots.
    Yield(SlotRanges),
    /// The time of the span, and the time that has passed since then.
    Time {
        unix_us: u64,
        age_us: u64,
    },
    /// Lets the coordinator be silent for this much longer, because it may be busy with a large value.
    Extend {
        silence_ms: u64,
    },
    /// Keeps the locks beyond the end of the branch, until LEAVE.
    /// The reply follows when the other nodes have the messages that this node has published so far.
    Hold,
    /// Lets the next WAIT of the connection cover all writes so far.
    /// It fails if this node has begun to lead its shard within this time.
    Cover {
        age_ms: u64,
    },
    /// Lets this node coordinate scripts, in their order.
    /// The reply has theirs, and then the slots that show the written shards.
    Coordinate(Vec<SlotCommand>),
}

/// A request to lock slots.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LockRequest {
    /// [`Need::Lock`], or [`Need::Share`] for a branch that only reads.
    pub need: Need,
    pub slots: SlotRanges,
    /// The message waits until the slots are free. Otherwise it fails, even if other requests wait for them.
    pub waits: bool,
}

/// The reply to a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    Done,
    /// The encoded replies of commands.
    Replies(Vec<Vec<u8>>),
    Prepared,
    /// The branch had no changes, and has ended.
    Released,
    Committed,
    Aborted,
    /// The text of an error.
    Refused(Vec<u8>),
}

impl Message {
    /// Whether the coordinator waits for the reply.
    pub fn needs_answer(&self) -> bool {
        use Verb::{Abort, Alive, Extend, Forget, Leave, Observe, Time};
        !matches!(self.verb, Abort | Forget | Leave | Alive | Observe { .. } | Time { .. } | Extend { .. })
    }

    pub fn encode(&self, output: &mut OutputBuffer) {
        let (count, steps): (usize, &[SlotCommand]) = match &self.verb {
            Verb::Run(steps) | Verb::Queue(steps) | Verb::Coordinate(steps) => (0, steps),
            Verb::Lock(LockRequest { need: Need::Lock, .. }) | Verb::Commit(_) | Verb::Ask(_) => (1, &[]),
            Verb::Yield(_) | Verb::Extend { .. } | Verb::Cover { .. } => (1, &[]),
            Verb::Lock(_) | Verb::Prepare { .. } | Verb::Decide { .. } | Verb::Time { .. } => (2, &[]),
            Verb::Observe { keys, .. } => (2 + keys.len(), &[]),
            Verb::Abort
            | Verb::Forget
            | Verb::Leave
            | Verb::Alive
            | Verb::Watched
            | Verb::Await
            | Verb::Hold => (0, &[]),
        };
        let mut words = Writer::begin(output, 3 + count, steps);
        words.push(b"SPAN").push(self.verb.name().as_bytes()).id(self.id);
        match &self.verb {
            Verb::Lock(LockRequest { need: Need::Lock, slots, .. }) => words.slots(slots),
            Verb::Lock(LockRequest { slots, waits, .. }) => words.slots(slots).flag(*waits),
            Verb::Prepare { steps, home } => words.number(*steps).number(*home),
            Verb::Decide { steps, others } => words.number(*steps).slots(others),
            Verb::Commit(slot) | Verb::Ask(slot) => words.number(*slot),
            Verb::Observe { database, wanted, keys } => {
                keys.iter().fold(words.number(*database).push(&wanted.word()), |words, key| words.push(key))
            }
            Verb::Yield(slots) => words.slots(slots),
            Verb::Time { unix_us, age_us } => words.number(*unix_us).number(*age_us),
            Verb::Extend { silence_ms: ms } | Verb::Cover { age_ms: ms } => words.number(*ms),
            _ => words.steps(steps),
        };
    }

    /// Returns `None` if the words are not a message.
    pub fn parse(request: &Request<'_>) -> Option<Self> {
        let mut words = Reader::new(*request, 1);
        let name = words.next()?;
        let id = words.id()?;
        let verb = match name {
            b"LOCK" | b"TRY" => {
                Verb::Lock(LockRequest { need: Need::Lock, slots: words.slots()?, waits: name == b"LOCK" })
            }
            b"SHARE" => {
                Verb::Lock(LockRequest { need: Need::Share, slots: words.slots()?, waits: words.value()? })
            }
            b"RUN" => Verb::Run(words.steps()?),
            b"QUEUE" => Verb::Queue(words.steps()?),
            b"PREPARE" => Verb::Prepare { steps: words.value()?, home: words.slot()? },
            b"DECIDE" => Verb::Decide { steps: words.value()?, others: words.slots()? },
            b"COMMIT" => Verb::Commit(words.slot()?),
            b"ABORT" => Verb::Abort,
            b"FORGET" => Verb::Forget,
            b"LEAVE" => Verb::Leave,
            b"ASK" => Verb::Ask(words.slot()?),
            b"ALIVE" => Verb::Alive,
            b"WATCHED" => Verb::Watched,
            b"OBSERVE" => Verb::Observe {
                database: words.value()?,
                wanted: Wanted::parse(words.next()?)?,
                keys: std::iter::from_fn(|| words.next()).map(<[u8]>::to_vec).collect(),
            },
            b"AWAIT" => Verb::Await,
            b"YIELD" => Verb::Yield(words.slots()?),
            b"TIME" => Verb::Time { unix_us: words.value()?, age_us: words.value()? },
            b"EXTEND" => Verb::Extend { silence_ms: words.value()? },
            b"HOLD" => Verb::Hold,
            b"COVER" => Verb::Cover { age_ms: words.value()? },
            b"COORDINATE" => Verb::Coordinate(words.steps()?),
            _ => return None,
        };
        words.next().is_none().then_some(Self { id, verb })
    }

    /// The slots for which a request waits, if it is such a message.
    pub fn awaited_slots(request: &Request<'_>) -> Option<(Need, SlotRanges)> {
        let need = match request.argument(1) {
            b"LOCK" => Need::Lock,
            b"YIELD" => Need::Use,
            b"SHARE" if request.argument(4) == b"true" => Need::Share,
            _ => return None,
        };
        Some((need, SlotRanges::parse(request.argument(3))?))
    }
}

impl Verb {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Lock(LockRequest { need: Need::Lock, waits: true, .. }) => "LOCK",
            Self::Lock(LockRequest { need: Need::Lock, .. }) => "TRY",
            Self::Lock(_) => "SHARE",
            Self::Run(_) => "RUN",
            Self::Queue(_) => "QUEUE",
            Self::Prepare { .. } => "PREPARE",
            Self::Decide { .. } => "DECIDE",
            Self::Commit(_) => "COMMIT",
            Self::Abort => "ABORT",
            Self::Forget => "FORGET",
            Self::Leave => "LEAVE",
            Self::Ask(_) => "ASK",
            Self::Alive => "ALIVE",
            Self::Watched => "WATCHED",
            Self::Observe { .. } => "OBSERVE",
            Self::Await => "AWAIT",
            Self::Yield(_) => "YIELD",
            Self::Time { .. } => "TIME",
            Self::Extend { .. } => "EXTEND",
            Self::Hold => "HOLD",
            Self::Cover { .. } => "COVER",
            Self::Coordinate(_) => "COORDINATE",
        }
    }
}

impl Wanted {
    /// The form that older nodes understand.
    pub fn for_older_nodes(&self) -> Self {
        if matches!(self, Self::Change | Self::Group(_)) { Self::Change } else { Self::Element }
    }

    fn word(&self) -> Vec<u8> {
        match self {
            Self::Change => b"false".to_vec(),
            Self::Element => b"true".to_vec(),
            Self::List => b"list".to_vec(),
            Self::SortedSet => b"zset".to_vec(),
            Self::Group(name) => [b"group:".as_slice(), name].concat(),
        }
    }

    fn parse(word: &[u8]) -> Option<Self> {
        let group = word.strip_prefix(b"group:").map(|name| Self::Group(name.to_vec()));
        let mut others = [Self::Change, Self::Element, Self::List, Self::SortedSet].into_iter();
        group.or_else(|| others.find(|wanted| wanted.word() == word))
    }
}

impl PartOf {
    /// The events of the step that get another name, each with that name.
    pub fn event_names(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Itself => &[],
            Self::Rename => &[("del", "rename_from"), ("restore", "rename_to")],
            Self::Copy => &[("restore", "copy_to")],
        }
    }
}

impl Answer {
    /// Reads one whole reply. An unknown one counts as a refusal.
    pub fn parse(reply: &[u8]) -> Self {
        match reply {
            b"+OK\r\n" => Self::Done,
            b"+PREPARED\r\n" => Self::Prepared,
            b"+RELEASED\r\n" => Self::Released,
            b"+COMMITTED\r\n" => Self::Committed,
            b"+ABORTED\r\n" => Self::Aborted,
            [b'-', text @ ..] => Self::Refused(text.trim_ascii_end().to_vec()),
            _ => match elements(reply) {
                Some(replies) => Self::Replies(replies.into_iter().map(<[u8]>::to_vec).collect()),
                None => Self::Refused(b"ERR Another node has sent an unknown reply".to_vec()),
            },
        }
    }

    pub fn write(&self, reply: &mut Reply<'_>) {
        match self {
            Self::Done => reply.ok(),
            Self::Prepared => reply.simple("PREPARED"),
            Self::Released => reply.simple("RELEASED"),
            Self::Committed => reply.simple("COMMITTED"),
            Self::Aborted => reply.simple("ABORTED"),
            Self::Refused(text) => reply.error_bytes(text),
            Self::Replies(replies) => {
                reply.array(replies.len());
                replies.iter().for_each(|bytes| reply.output().extend(bytes));
            }
        }
    }
}

impl SlotCommand {
    /// Whether the step may fetch a value for another shard. Its size is then limited as that of a write, and
    /// not as that of a reply.
    pub fn moves_value(&self) -> bool {
        self.words.get(0) == b"DUMP"
    }

    /// A command whose reply has RESP2.
    pub fn new(database: usize, words: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        Self::of(database, Words::new(words))
    }

    /// As [`SlotCommand::new`], without a copy.
    pub fn of(database: usize, words: impl Into<Words>) -> Self {
        Self {
            database,
            is_resp3: false,
            memory: Memory::Usual,
            kind: StepKind::Usual,
            part_of: PartOf::Itself,
            words: words.into(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.words.size_bytes()
    }
}

impl fmt::Display for SpanId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:x}-{}", self.process, self.number)
    }
}
