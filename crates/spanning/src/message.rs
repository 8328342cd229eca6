//! The words of the command `SPAN`, and its replies.

use crate::slots::Slots;
use crate::waiters::Need;
use shoal_protocol::scanner::elements;
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::{Reply, Request};
use std::fmt;
use std::str::FromStr;

/// The name of one attempt to run a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpanId {
    /// A random number of the coordinator's process.
    pub process: u64,
    pub number: u64,
}

/// A command on one slot, or on all keys of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Step {
    pub database: usize,
    pub is_resp3: bool,
    /// The command runs also above `maxmemory`, as those of a script do after its first write.
    pub ignores_memory: bool,
    pub words: Vec<Vec<u8>>,
}

/// `SPAN verb id …`
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    pub id: SpanId,
    pub verb: Verb,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Verb {
    /// Begins a branch as soon as its slots are free.
    Lock(Slots),
    /// Begins or extends a branch. It ends the branch if one of the slots is locked.
    Try(Slots),
    /// Begins a branch that only reads, and shares its slots with other readers. Unless it `waits`, it fails at once.
    Share {
        slots: Slots,
        waits: bool,
    },
    /// Runs commands on private copies.
    Run(Vec<Step>),
    /// Stores commands for the commit.
    Queue(Vec<Step>),
    /// `steps` is the number of locks and commands so far, and `home` a slot that the home has locked.
    Prepare {
        steps: usize,
        home: u16,
    },
    /// `others` has one slot of each prepared branch.
    Decide {
        steps: usize,
        others: Slots,
    },
    /// Commits the prepared branch at the owner of this slot, if it still has one.
    Commit(u16),
    Abort,
    Forget,
    /// Asks the owner of this slot for the decision.
    Ask(u16),
    Alive,
    /// Asks whether the watches of this connection hold, and whether its node has a branch.
    Watched,
    /// Notes the next change of one of these keys. With `takes`, it goes to only one of the waiting connections.
    /// Without keys, it ends that.
    Observe {
        database: usize,
        takes: bool,
        keys: Vec<Vec<u8>>,
    },
    /// The reply follows after that change, or before that of the next message.
    Await,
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
        !matches!(self.verb, Verb::Abort | Verb::Forget | Verb::Alive | Verb::Observe { .. })
    }

    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut words = Words::default();
        words.push(b"SPAN").push(self.verb.name().as_bytes()).text(self.id);
        match &self.verb {
            Verb::Lock(slots) | Verb::Try(slots) => words.text(slots),
            Verb::Share { slots, waits } => words.text(slots).text(waits),
            Verb::Run(steps) | Verb::Queue(steps) => words.steps(steps),
            Verb::Prepare { steps, home } => words.text(steps).text(home),
            Verb::Decide { steps, others } => words.text(steps).text(others),
            Verb::Commit(slot) | Verb::Ask(slot) => words.text(slot),
            Verb::Observe { database, takes, keys } => {
                keys.iter().fold(words.text(database).text(takes), |words, key| words.push(key))
            }
            Verb::Abort | Verb::Forget | Verb::Alive | Verb::Watched | Verb::Await => &mut words,
        };
        words.finish(bytes);
    }

    /// Returns `None` if the words are not a message.
    pub fn parse(request: &Request<'_>) -> Option<Self> {
        let mut words = Reader(request.iter().skip(1));
        let name = words.next()?;
        let id = words.id()?;
        let verb = match name {
            b"LOCK" => Verb::Lock(words.slots()?),
            b"TRY" => Verb::Try(words.slots()?),
            b"SHARE" => Verb::Share { slots: words.slots()?, waits: words.value()? },
            b"RUN" => Verb::Run(words.steps()?),
            b"QUEUE" => Verb::Queue(words.steps()?),
            b"PREPARE" => Verb::Prepare { steps: words.value()?, home: words.slot()? },
            b"DECIDE" => Verb::Decide { steps: words.value()?, others: words.slots()? },
            b"COMMIT" => Verb::Commit(words.slot()?),
            b"ABORT" => Verb::Abort,
            b"FORGET" => Verb::Forget,
            b"ASK" => Verb::Ask(words.slot()?),
            b"ALIVE" => Verb::Alive,
            b"WATCHED" => Verb::Watched,
            b"OBSERVE" => Verb::Observe {
                database: words.value()?,
                takes: words.value()?,
                keys: words.0.by_ref().map(<[u8]>::to_vec).collect(),
            },
            b"AWAIT" => Verb::Await,
            _ => return None,
        };
        words.next().is_none().then_some(Self { id, verb })
    }

    /// The slots for which a request waits, if it is such a message.
    pub fn awaited_slots(request: &Request<'_>) -> Option<(Need, Slots)> {
        let need = match request.argument(1) {
            b"LOCK" => Need::Lock,
            b"SHARE" if request.argument(4) == b"true" => Need::Share,
            _ => return None,
        };
        Some((need, Slots::parse(request.argument(3))?))
    }
}

impl Verb {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Lock(_) => "LOCK",
            Self::Try(_) => "TRY",
            Self::Share { .. } => "SHARE",
            Self::Run(_) => "RUN",
            Self::Queue(_) => "QUEUE",
            Self::Prepare { .. } => "PREPARE",
            Self::Decide { .. } => "DECIDE",
            Self::Commit(_) => "COMMIT",
            Self::Abort => "ABORT",
            Self::Forget => "FORGET",
            Self::Ask(_) => "ASK",
            Self::Alive => "ALIVE",
            Self::Watched => "WATCHED",
            Self::Observe { .. } => "OBSERVE",
            Self::Await => "AWAIT",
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

impl Step {
    /// A command whose reply has RESP2.
    pub fn new(database: usize, words: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        let words = words.into_iter().map(|word| word.as_ref().to_vec()).collect();
        Self { database, words, ..Self::default() }
    }

    pub fn size_bytes(&self) -> usize {
        self.words.iter().map(|word| word.len() + size_of::<Vec<u8>>()).sum()
    }
}

impl fmt::Display for SpanId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:x}-{}", self.process, self.number)
    }
}

/// An array of strings that is being encoded.
#[derive(Default)]
pub(crate) struct Words {
    count: usize,
    bytes: Vec<u8>,
    text: String,
}

impl Words {
    pub fn push(&mut self, word: &[u8]) -> &mut Self {
        self.count += 1;
        write_line(&mut self.bytes, b'$', word.len());
        self.bytes.extend_from_slice(word);
        self.bytes.extend_from_slice(b"\r\n");
        self
    }

    pub fn text(&mut self, value: impl fmt::Display) -> &mut Self {
        let mut text = std::mem::take(&mut self.text);
        text.clear();
        // Writing to a string does not fail.
        _ = fmt::Write::write_fmt(&mut text, format_args!("{value}"));
        self.push(text.as_bytes());
        self.text = text;
        self
    }

    /// Each step has its database, its flags, the number of its words, and these words.
    pub fn steps(&mut self, steps: &[Step]) -> &mut Self {
        for step in steps {
            let flags = u8::from(step.is_resp3) | u8::from(step.ignores_memory) << 1;
            self.text(step.database).text(flags).text(step.words.len());
            step.words.iter().for_each(|word| _ = self.push(word));
        }
        self
    }

    pub fn finish(self, bytes: &mut Vec<u8>) {
        write_line(bytes, b'*', self.count);
        bytes.extend_from_slice(&self.bytes);
    }
}

/// Appends the first line of a string or of an aggregate.
pub(crate) fn write_line(bytes: &mut Vec<u8>, kind: u8, length: usize) {
    bytes.push(kind);
    bytes.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
    bytes.extend_from_slice(b"\r\n");
}

/// Reads what [`Words`] has written.
pub(crate) struct Reader<I>(pub I);

impl<'a, I: Iterator<Item = &'a [u8]>> Reader<I> {
    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.0.next()
    }

    pub fn value<T: FromStr>(&mut self) -> Option<T> {
        parse(self.next()?)
    }

    pub fn slot(&mut self) -> Option<u16> {
        self.value().filter(|slot| *slot < SLOT_COUNT)
    }

    pub fn slots(&mut self) -> Option<Slots> {
        Slots::parse(self.next()?)
    }

    pub fn id(&mut self) -> Option<SpanId> {
        let (process, number) = str::from_utf8(self.next()?).ok()?.split_once('-')?;
        Some(SpanId { process: u64::from_str_radix(process, 16).ok()?, number: number.parse().ok()? })
    }

    /// Takes all remaining words.
    pub fn steps(&mut self) -> Option<Vec<Step>> {
        let mut steps = Vec::new();
        while let Some(database) = self.next() {
            let flags: u8 = self.value()?;
            let count: usize = self.value()?;
            let words: Vec<Vec<u8>> = self.0.by_ref().take(count).map(<[u8]>::to_vec).collect();
            (count > 0 && words.len() == count).then_some(())?;
            let database = parse(database)?;
            steps.push(Step { database, is_resp3: flags & 1 != 0, ignores_memory: flags & 2 != 0, words });
        }
        Some(steps)
    }
}

pub(crate) fn parse<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}
