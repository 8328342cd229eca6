//! The kinds of error replies. Only this module compares the text of an error, and all other code decides by
//! [`ErrorCode`]. `cargo xtask tidy` checks that.
//!
//! One table says whether a request [has run](ErrorCode::has_not_run), and whether it
//! [can succeed](ErrorCode::prospect) later or elsewhere. A caller that differs from the table names its
//! exception and the reason.
//!
//! The table describes the errors of servers. It proves nothing about a script, because a script can write
//! and then return any text.

#[cfg(test)]
mod tests;
mod texts;

pub use texts::{
    abort_cause, is_outage, is_refused_handshake, is_script_refusal, is_unknown_command, lacks_contact,
    names_dump_version, without_arguments,
};

/// The kind of an error reply. Most kinds are named after the first word of the error. Errors with the
/// general code `ERR` get their kind from the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorCode {
    /// Another node has the slot.
    Moved,
    /// Another node has the key while its slot migrates.
    Ask,
    /// The keys are not all available on this node at the moment.
    TryAgain,
    /// The slot is not served.
    ClusterDown,
    /// The server is loading its data.
    Loading,
    /// A replica without a link to its primary must not serve old data.
    MasterDown,
    /// A replica without a link to its primary cannot feed another replica.
    NoMasterLink,
    /// The primary has too few replicas to accept a write.
    NoReplicas,
    /// A script has run for too long, and blocks the server.
    Busy,
    /// A replica has received a write.
    ReadOnly,
    /// `UNBLOCKED`, because the primary of a blocked client has become a replica.
    Demoted,
    /// `UNBLOCKED` for another reason, such as `CLIENT UNBLOCK`.
    Unblocked,
    /// Another span has locked a slot.
    Locked,
    /// A blocked client has reserved a slot.
    Reserved,
    /// The server cannot save its data.
    Misconf,
    /// `OOM`: the server has reached `maxmemory`.
    OutOfMemory,
    /// The server is in protected mode.
    Denied,
    /// The client has not logged in.
    NoAuth,
    /// The user or the password is wrong.
    WrongPass,
    /// The user lacks a permission.
    NoPerm,
    /// The server does not know the hash of a script.
    NoScript,
    /// The server runs no script that it could kill.
    NotBusy,
    /// The stream or its consumer group does not exist.
    NoGroup,
    /// `RESTORE` has found an existing key.
    BusyKey,
    /// The key holds a value of another type.
    WrongType,
    /// The keys belong to several slots.
    CrossSlot,
    /// `CROSSSLOT`, because the handler needs [partners](crate::partners) in other slots.
    NeedsPartners,
    /// The transaction was discarded. [`ErrorCode::of_cause`] reads the reason.
    ExecAbort,
    /// Another copy has claimed the destination.
    Taken,
    /// `ERR`: the server lacks the command.
    UnknownCommand,
    /// `ERR`: the server lacks a subcommand or an option.
    UnknownArgument,
    /// The primary is too old for an option of `REPLCONF`, or runs another program.
    UnknownReplconfOption,
    /// `ERR`: a proxy does not pass the command on.
    Unsupported,
    /// `ERR`: the server has reached `maxclients`.
    TooManyClients,
    /// `ERR`: the client has sent a password, but the user `default` has none.
    NoPasswordSet,
    /// `ERR`: `AUTH` has failed for another reason.
    AuthFailed,
    /// `ERR`: the form of `WRONGPASS` before Redis 6.
    InvalidPassword,
    /// `ERR`: the form of `NOAUTH` before Redis 2.8.
    NotPermitted,
    /// `ERR`: the request has more words than a server accepts before the login.
    TooLongBeforeLogin,
    /// `ERR`: the server is not in cluster mode.
    ClusterDisabled,
    /// `ERR`: the cluster has only database 0.
    SelectInCluster,
    /// `ERR`: the same for `MOVE`.
    MoveInCluster,
    /// `ERR`: the server has no database with this number.
    NoSuchDatabase,
    /// `ERR`: the general syntax error, without any further words.
    Syntax,
    /// `ERR`: the reply would need too much memory. The command may have run.
    LongReply,
    /// `ERR`: the server does not know a node with this ID.
    UnknownNode,
    /// `ERR`: a replica has received `CLUSTER SETSLOT`.
    SetSlotOnReplica,
    /// `ERR`: the node accepts no further slot migration.
    TooManyMigrations,
    /// `ERR`: the participant runs a release that does not allow this command in a span.
    NotInSpan,
    /// `ERR`: a span would write too much to one shard.
    SpanTooLarge,
    /// `ERR`: the scripts of a span have run for too long.
    SpanTooSlow,
    /// `ERR`: a blocked client must be served between two requests of a span.
    ServeFirst,
    /// `ERR`: a snapshot, a rewrite or a similar task is running already.
    InProgress,
    /// `ERR`: the key does not exist.
    NoSuchKey,
    /// `ERR`: the ID is not greater than the last ID of the stream.
    StreamIdTooSmall,
    /// `ERR`: the server cannot read the value that `RESTORE` has sent.
    BadPayload,
    /// `ERR` with any other message.
    General,
    /// Any other code.
    Other,
}

/// Whether and where a request can succeed after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prospect {
    /// At the node that the error names.
    NamedNode,
    /// At the server that has become the primary.
    NewPrimary,
    /// At the same server, because the cause ends without help.
    Later,
    /// Only after a change of the request, the data or the configuration.
    NeedsChange,
}

/// The knowledge that an error gives about the effects of its request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Execution {
    NotRun,
    Unknown,
}

impl ErrorCode {
    /// Reads the text of an error, which has no leading `-`.
    pub fn of(text: impl AsRef<[u8]>) -> Self {
        texts::parse(text.as_ref())
    }

    /// Reads an encoded reply. Returns `None` if the reply is not a simple error.
    #[inline]
    pub fn of_reply(reply: &[u8]) -> Option<Self> {
        reply.strip_prefix(b"-").map(texts::parse)
    }

    /// Like [`Self::of`], but reads the inner error if `EXEC` or `MIGRATE` has passed one on. The table then
    /// describes the inner request only.
    pub fn of_cause(text: impl AsRef<[u8]>) -> Self {
        texts::parse(texts::cause(text.as_ref()))
    }

    /// Whether a message for users quotes an error with this code. Kinds that depend on the message of the
    /// error are never found.
    pub fn is_quoted_in(self, message: &str) -> bool {
        texts::word_of(self).is_some_and(|word| message.contains(word))
    }

    /// Whether the error proves that the request has changed nothing.
    pub fn has_not_run(self) -> bool {
        self.row().0 == Execution::NotRun
    }

    /// Whether and where the request can succeed. Each prospect other than [`Prospect::NeedsChange`] implies
    /// [`Self::has_not_run`].
    pub fn prospect(self) -> Prospect {
        self.row().1
    }

    /// Whether the error is `MOVED` or `ASK`.
    pub fn is_redirection(self) -> bool {
        self.prospect() == Prospect::NamedNode
    }

    /// Whether the request has not run, and can succeed later at the primary of its keys.
    pub fn is_temporary(self) -> bool {
        matches!(self.prospect(), Prospect::Later | Prospect::NewPrimary)
    }

    /// Whether the error is temporary because of a failover, a restart or a slot migration. Proxies and spans
    /// wait for its end. They pass `BUSY` and `NOREPLICAS` on at once, as a single server would.
    pub fn is_worth_waiting(self) -> bool {
        self.is_temporary() && !matches!(self, Self::Busy | Self::NoReplicas)
    }

    /// Whether the error concerns a user, a password or a permission, in the words of Redis 6 or later.
    pub fn is_about_access(self) -> bool {
        matches!(self, Self::NoAuth | Self::WrongPass | Self::NoPerm | Self::NoPasswordSet | Self::AuthFailed)
    }

    /// Whether the error has the general code `ERR`, with any message.
    pub fn is_general(self) -> bool {
        self == Self::General || texts::has_message(self)
    }

    /// The table.
    fn row(self) -> (Execution, Prospect) {
        use Execution::{NotRun, Unknown};
        match self {
            Self::Moved | Self::Ask => (NotRun, Prospect::NamedNode),
            Self::ReadOnly | Self::Demoted => (NotRun, Prospect::NewPrimary),
            Self::TryAgain
            | Self::ClusterDown
            | Self::Loading
            | Self::MasterDown
            | Self::NoReplicas
            | Self::Busy => (NotRun, Prospect::Later),
            // These belong to exchanges between servers, which have their own rules for a new attempt.
            Self::NoMasterLink | Self::Locked | Self::Reserved => (NotRun, Prospect::NeedsChange),
            Self::Misconf
            | Self::OutOfMemory
            | Self::Denied
            | Self::NoAuth
            | Self::WrongPass
            | Self::NoPerm
            | Self::NoScript
            | Self::CrossSlot
            | Self::NeedsPartners
            | Self::ExecAbort
            | Self::UnknownCommand
            | Self::Unsupported
            | Self::TooManyClients => (NotRun, Prospect::NeedsChange),
            // All other errors can come from a command that has begun to run.
            _ => (Unknown, Prospect::NeedsChange),
        }
    }
}
