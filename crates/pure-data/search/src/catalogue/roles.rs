//! Sorts the commands with `Properties::INDEXED` by their work, and finds the keys that they reach.

use super::Catalogue;
use super::changes::deletes_documents;
use shoal_index::Definition;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::{Arguments, Command, CommandId, ErrorReply};
use shoal_query::Kind;

#[derive(Clone, Copy, Debug)]
pub enum Role {
    Query(Kind),
    /// The command shows the catalogue.
    List,
    /// The command changes the catalogue.
    Change,
    /// The command runs at the node that has the cursor.
    Cursor,
}

/// The keys on which the user of a command needs permissions.
#[derive(Debug, Default)]
pub struct Reach {
    pub prefixes: Vec<Vec<u8>>,
    pub deletes: bool,
}

impl Role {
    pub fn of(command: &Command) -> Option<Self> {
        Some(match command.id {
            _ if !command.has(Properties::INDEXED) => return None,
            CommandId::FtSearch => Self::Query(Kind::Search),
            CommandId::FtAggregate => Self::Query(Kind::Aggregate),
            CommandId::FtHybrid => Self::Query(Kind::Hybrid),
            CommandId::FtProfile => Self::Query(Kind::Profile),
            CommandId::FtExplain => Self::Query(Kind::Explain),
            CommandId::FtExplaincli => Self::Query(Kind::ExplainCli),
            CommandId::FtInfo => Self::Query(Kind::Info),
            CommandId::FtTagvals => Self::Query(Kind::TagValues),
            CommandId::FtSpellcheck => Self::Query(Kind::SpellCheck),
            _ if command.parent.is_some() => Self::Cursor,
            _ if command.flags.contains(Flags::WRITE) => Self::Change,
            _ => Self::List,
        })
    }

    /// Whether the reply is incomplete during the initial indexing.
    pub fn needs_all_documents(self) -> bool {
        matches!(self, Self::Query(kind) if !matches!(kind, Kind::Info | Kind::Explain | Kind::ExplainCli))
    }
}

impl Reach {
    /// The command whose rules apply too. A form for replicas must not be a way around them.
    pub fn usual_form(id: CommandId) -> CommandId {
        use CommandId::*;
        match id {
            FtAliasaddifnx => FtAliasadd,
            FtAliasdelifx => FtAliasdel,
            FtAlterifnx => FtAlter,
            FtCreateifnx => FtCreate,
            FtDropindexifx | FtShardChange | FtShardForget | FtShardPurge => FtDropindex,
            FtShardAsk => FtSearch,
            _ => id,
        }
    }

    /// # Errors
    /// The error of the command, as far as it leaves the keys unknown.
    pub fn of(
        catalogue: &Catalogue,
        id: CommandId,
        mut arguments: Arguments<'_>,
    ) -> Result<Self, ErrorReply> {
        use CommandId::*;
        let name = arguments.take_optional().unwrap_or_default();
        let of_index = |name| catalogue.subject(name).map(|(subject, _)| subject.definition.prefixes.clone());
        let prefixes = match id {
            _ if id.row().parent == Some(FtShard) => {
                return Ok(Self {
                    prefixes: vec![Vec::new()],
                    deletes: id.row().flags.contains(Flags::WRITE),
                });
            }
            FtList | FtDictadd | FtDictdel | FtDictdump => Vec::new(),
            FtCreate | FtCreateifnx => Definition::parse(&Vec::from_iter(arguments.rest()))?.prefixes,
            FtAliasadd | FtAliasaddifnx | FtAliasupdate => {
                [of_index(name).unwrap_or_default(), of_index(arguments.take()?)?].concat()
            }
            FtAliasdel | FtAliasdelifx => of_index(name).unwrap_or_default(),
            FtDropindex | FtDropindexifx => {
                let prefixes = of_index(name).unwrap_or_default();
                return Ok(Self { deletes: deletes_documents(arguments)? && !prefixes.is_empty(), prefixes });
            }
            _ => of_index(name)?,
        };
        Ok(Self { prefixes, deletes: false })
    }
}
