//! The state of a connection: database, login, protocol, READONLY, transaction and watched keys.
//!
//! The session follows the commands that change this state, so that a new connection gets it again. A script
//! stops where that is impossible, because its next commands would have another effect than its author meant.

use super::Session;
use crate::options::ProtocolChoice;
use crate::text::leading_integer;
use shoal_protocol::command::{Categories, Flags};
use shoal_protocol::value::Value;
use shoal_protocol::{Command, CommandId};
use shoal_terminal::exit::{Outcome, fail};

/// The commands since MULTI. The limit of the server for transactions also bounds them.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The number of commands that the server has queued.
    length: usize,
    /// The server has refused a command, so EXEC will fail.
    has_failed: bool,
    /// The queued commands that change the state, with their positions.
    changes: Vec<(usize, Vec<Vec<u8>>)>,
}

impl Transaction {
    /// The database of the next queued command, if the transaction selects one.
    pub(super) fn database(&self) -> Option<i64> {
        let (_, words) = self.changes.iter().rfind(|(_, words)| id_of(words) == Some(CommandId::Select))?;
        words.get(1).map(|number| leading_integer(number))
    }
}

impl Session {
    /// Updates the state after the reply to a command.
    pub(super) fn record_effect(&mut self, words: &[Vec<u8>], reply: &Value) {
        match (id_of(words), &mut self.transaction) {
            (Some(CommandId::Exec), Some(transaction)) => {
                let changes = std::mem::take(&mut transaction.changes);
                self.end_transaction();
                let replies = reply.as_elements().unwrap_or_default();
                for (position, words) in changes {
                    if replies.get(position).is_some_and(|reply| !reply.is_error()) {
                        self.record_change(&words);
                    }
                }
            }
            (_, Some(transaction)) if reply.is_error() => transaction.has_failed |= self.hop.is_none(),
            _ if reply.is_error() => {}
            (_, Some(transaction)) if reply.as_bytes() == Some(b"QUEUED") => {
                if changes_state(words) {
                    transaction.changes.push((transaction.length, words.to_vec()));
                }
                transaction.length += 1;
            }
            _ => self.record_change(words),
        }
    }

    /// Stops a script if a command would not use the database that it wants.
    /// At the prompt, the user sees the one in use.
    pub(super) fn require_wanted_database(&self, words: &[Vec<u8>]) -> Outcome {
        let is_at_prompt = self.interactive && !self.is_piped;
        if !is_at_prompt && self.is_database_refused && may_use_data(words) {
            fail!("Not sent, because database {} is not selected.", self.options.server.database);
        }
        Ok(())
    }

    /// Stops a script if the loss of the connection during this command leaves a state that no new connection
    /// can get.
    pub(super) fn require_restorable_state(&self, words: &[Vec<u8>]) -> Outcome {
        match () {
            () if !self.is_piped => Ok(()),
            () if self.transaction.is_some() => fail!("The transaction is lost."),
            () if self.is_watching => fail!("The keys of WATCH are not watched any more."),
            () if changes_state(words) => fail!("The next commands depend on this one."),
            () => Ok(()),
        }
    }

    /// Whether another node can get the same state. An empty transaction can begin there again.
    pub(super) fn can_change_node(&self) -> bool {
        !self.is_watching
            && self
                .transaction
                .as_ref()
                .is_none_or(|transaction| transaction.length == 0 && !transaction.has_failed)
    }

    pub(super) fn end_transaction(&mut self) {
        self.transaction = None;
        self.is_watching = false;
    }

    /// Records a command that has succeeded.
    fn record_change(&mut self, words: &[Vec<u8>]) {
        let Some(id) = id_of(words) else { return };
        match (id, &words[1..]) {
            (CommandId::Select, [number]) => self.record_database(leading_integer(number)),
            (CommandId::Auth, [user @ .., password]) => self.record_login(user.first(), password),
            (CommandId::Hello, [version, options @ ..]) => {
                let is_new = leading_integer(version) >= 3;
                self.options.protocol = if is_new { ProtocolChoice::Resp3 } else { ProtocolChoice::Default };
                self.options.resp2 &= !is_new;
                // The only other option is SETNAME with a name.
                let login =
                    (0..options.len()).step_by(2).find(|&at| options[at].eq_ignore_ascii_case(b"auth"));
                if let Some([_, user, password, ..]) = login.map(|at| &options[at..]) {
                    self.record_login(Some(user), password);
                }
            }
            (CommandId::Readonly | CommandId::Readwrite, _) => {
                self.reads_from_replicas = id == CommandId::Readonly;
            }
            (CommandId::Watch | CommandId::Unwatch, _) => self.is_watching = id == CommandId::Watch,
            (CommandId::Multi, _) => self.transaction = Some(Transaction::default()),
            (CommandId::Discard, _) => self.end_transaction(),
            (CommandId::Reset, _) => {
                self.end_transaction();
                self.record_database(0);
                self.reads_from_replicas = false;
                self.options.protocol = ProtocolChoice::Default;
                self.options.server.login.user = None;
                self.options.server.login.password = None;
            }
            _ => {}
        }
    }

    fn record_database(&mut self, database: i64) {
        self.options.server.database = database;
        self.database = database;
        self.is_database_refused = false;
    }

    fn record_login(&mut self, user: Option<&Vec<u8>>, password: &[u8]) {
        self.options.server.login.user = user.cloned();
        self.options.server.login.password = Some(password.to_vec());
        // The server may have refused the database before the login. Another refusal has been printed.
        let _ = self.select_database();
    }
}

fn id_of(words: &[Vec<u8>]) -> Option<CommandId> {
    Command::of_words(words).map(|command| command.id)
}

fn changes_state(words: &[Vec<u8>]) -> bool {
    use CommandId::{Auth, Hello, Multi, Readonly, Readwrite, Reset, Select, Watch};
    matches!(id_of(words), Some(Auth | Hello | Multi | Readonly | Readwrite | Reset | Select | Watch))
}

/// Whether a command can read or change keys. An unknown one can be renamed, or belong to a module.
fn may_use_data(words: &[Vec<u8>]) -> bool {
    Command::of_words(words).is_none_or(|command| {
        command.flags.intersects(Flags(Flags::WRITE.0 | Flags::READONLY.0))
            || command.categories.0 & Categories::SCRIPTING.0 != 0
    })
}
