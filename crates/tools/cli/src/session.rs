//! A session with a server. It connects, authenticates, sends commands and prints the replies.
//!
//! ```text
//!   prompt, command line, --eval
//!            |
//!         issue ──► connect (AUTH, SELECT, HELLO) ──► send ──► read ──► print
//!            ▲                                                  |
//!            └──────────── -MOVED and -ASK with -c ◄────────────┘
//! ```

mod hints;
mod replies;
mod state;

use crate::format::{OutputFormat, format_reply, raw, write_invalidation};
use crate::options::{Options, ProtocolChoice};
use crate::text::lossy;
use hints::Hints;
use replies::Replies;
use shoal_client::{Address, Client, ClientError, io_error_text};
use shoal_protocol::ErrorCode;
use shoal_protocol::value::Value;
use shoal_routing::{Hop, PAUSE_MS, Pace, REDIRECTIONS_MAX, Trail};
use shoal_terminal::exit::{Exit, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use state::Transaction;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The interval at which a wait for messages checks for Ctrl-C.
const INTERRUPT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A command could not be completed. The reason has been printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Failed;

/// Whether to complain when a connection cannot be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Complaints {
    Print,
    Keep,
}

#[derive(Default)]
pub(crate) struct Session {
    pub options: Options,
    pub connection: Option<Client>,
    /// The database in use on this connection.
    pub database: i64,
    /// A server has accepted a connection in this run.
    pub has_reached_server: bool,
    pub hints: Hints,
    /// Commands come from the prompt, or from a pipe.
    pub interactive: bool,
    /// Commands come from a pipe.
    pub is_piped: bool,
    /// The number of commands that have failed.
    pub failures: u64,
    /// Ctrl-C was pressed while messages were being read.
    pub interrupted: Arc<AtomicBool>,
    /// While set, Ctrl-C ends the program.
    pub interrupt_ends: Arc<AtomicBool>,
    /// Between MULTI and EXEC.
    transaction: Option<Transaction>,
    /// After WATCH, until the transaction ends.
    is_watching: bool,

    /// After READONLY, until READWRITE.
    reads_from_replicas: bool,
    /// The server has refused the wanted database, and not because of a missing login.
    is_database_refused: bool,
    /// The redirection that the current command has just got, and all of them.
    hop: Option<Hop>,
    trail: Trail,
    shutting_down: bool,
    /// The number of times that the current command still has to run. Negative values mean no limit.
    left: i64,
    replies: Replies,
}

enum Read {
    Printed(Value),
    /// Ctrl-C ended the wait.
    Interrupted,
    /// The server has closed the connection, as expected after SHUTDOWN.
    Gone,
}

impl Session {
    /// Creates a session without a connection.
    pub(crate) fn new(options: Options) -> Self {
        Self { options, interrupt_ends: Arc::new(AtomicBool::new(true)), ..Self::default() }
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Prints a line that is not a reply. Output in JSON has only replies, so the line goes to standard error
    /// then.
    pub(crate) fn remark(&self, text: &str) {
        if self.options.format.is_json() { err!("{text}") } else { out!("{text}\n") }
    }

    /// The prompt with the address, the database and the transaction state.
    pub(crate) fn prompt(&self) -> String {
        if self.connection.is_none() {
            return "not connected> ".to_owned();
        }
        let mut prompt = match self.options.server.address() {
            Address::Unix(path) => format!("redis {}", path.display()),
            Address::Tcp { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            Address::Tcp { host, port } => format!("{host}:{port}"),
        };
        let database = self.transaction.as_ref().and_then(Transaction::database).unwrap_or(self.database);
        if database != 0 {
            prompt.push_str(&format!("[{database}]"));
        }
        if self.is_in_transaction() {
            prompt.push_str("(TX)");
        }
        prompt.push_str("> ");
        prompt
    }

    /// Opens a new connection, authenticates, and selects the database and the protocol.
    /// If the server refuses one of these steps, the connection stays open, because it may still be useful.
    pub(crate) fn connect(&mut self, complaints: Complaints) -> Result<(), Failed> {
        self.connection = None;
        self.database = 0;
        self.is_database_refused = self.options.server.database != 0;
        self.end_transaction();
        if self.options.server.group.is_used() {
            self.find_primary(complaints)?;
        }
        // A redirection always names a port, even if the first server was reached through a Unix socket.
        let address = if self.hop.is_some() {
            Address::Tcp { host: self.options.server.host.clone(), port: self.options.server.port }
        } else {
            self.options.server.address()
        };
        match Client::connect(&address, self.options.timeouts()) {
            Ok(connection) => self.connection = Some(connection),
            Err(error) => {
                if complaints == Complaints::Print {
                    err!("Could not connect to Redis at {address}: {}", io_error_text(&error));
                }
                return Err(Failed);
            }
        }
        self.has_reached_server = true;
        self.authenticate()?;
        self.select_database()?;
        self.select_protocol()?;
        if self.reads_from_replicas {
            // Servers without a cluster refuse this, and need it for nothing.
            self.ask(&[b"READONLY"])?;
        }
        Ok(())
    }

    /// Asks the Sentinels for the primary. During a failover, waits for the new one.
    fn find_primary(&mut self, complaints: Complaints) -> Result<(), Failed> {
        let options = &self.options;
        let (host, port) = options.server.group.primary(&options.server.login).map_err(|reason| {
            if complaints == Complaints::Print {
                err!("{reason}");
            }
            Failed
        })?;
        let address = Address::Tcp { host: host.clone(), port };
        let found = if Client::connect(&address, options.timeouts()).is_ok() {
            Some((host, port))
        } else {
            err!(
                "The primary {address} is not reachable. Waiting for a failover of {}...",
                options.server.group.name
            );
            options.server.group.wait_for_primary(&options.server.login)
        };
        let Some((host, port)) = found else {
            err!("The Sentinels have not named a reachable primary in time.");
            return Err(Failed);
        };
        self.options.server.host = host;
        self.options.server.port = port;
        Ok(())
    }

    /// Sends a command and returns its reply. Drops push messages. Prints an error if the connection fails.
    fn ask(&mut self, words: &[&[u8]]) -> Result<Value, Failed> {
        let connection = self.connection.as_mut().ok_or(Failed)?;
        connection.call(words).map_err(|error| {
            err!("{}", shoal_terminal::exit::broken(&error));
            Failed
        })
    }

    fn authenticate(&mut self) -> Result<(), Failed> {
        let server = self.options.server.clone();
        let Some(words) = server.login.words() else { return Ok(()) };
        self.require("AUTH", &words)
    }

    /// Sends a command that must succeed. `name` is the command in the text of an error.
    fn require(&mut self, name: &str, words: &[&[u8]]) -> Result<(), Failed> {
        if let Some(error) = self.ask(words)?.as_error() {
            err!("{name} failed: {error}");
            return Err(Failed);
        }
        Ok(())
    }

    fn select_database(&mut self) -> Result<(), Failed> {
        let wanted = self.options.server.database;
        self.is_database_refused = false;
        if wanted == self.database {
            return Ok(());
        }
        let reply = self.ask(&[b"SELECT", wanted.to_string().as_bytes()])?;
        if let Some(error) = reply.as_error() {
            err!("SELECT {wanted} failed: {error}");
            self.is_database_refused = reply.error_code() != Some(ErrorCode::NoAuth);
            return Err(Failed);
        }
        self.database = wanted;
        Ok(())
    }

    fn select_protocol(&mut self) -> Result<(), Failed> {
        if self.options.protocol == ProtocolChoice::Default || self.options.resp2 {
            return Ok(());
        }
        let reply = self.ask(&[b"HELLO", b"3"])?;
        if let Some(error) = reply.as_error() {
            err!("HELLO 3 failed: {error}");
            if self.options.protocol == ProtocolChoice::Resp3 {
                return Err(Failed);
            }
        }
        Ok(())
    }

    /// Carries a command out `repeat` times, connecting and following redirections as needed.
    ///
    /// # Errors
    /// The program must end. This happens only outside the prompt.
    pub(crate) fn issue(&mut self, words: &[Vec<u8>], repeat: i64) -> Outcome<Result<(), Failed>> {
        if words.first().is_some_and(|word| word.eq_ignore_ascii_case(b"help") || word == b"?") {
            crate::repl::help::print(&words[1..], self.connection.as_mut());
            return Ok(Ok(()));
        }
        if let Some(wanted) = Replies::wanted_by(words) {
            return Ok(self.change_replies(wanted));
        }
        self.trail = Trail::default();
        self.left = repeat;
        loop {
            let moves_transaction = self.hop.is_some() && self.is_in_transaction();
            let needs_connection = self.hop.is_some() || self.connection.is_none();
            let has_failed = needs_connection && self.connect(Complaints::Print).is_err();
            let needs_asking = self.hop.take().is_some_and(|hop| hop.to.is_ask);
            if has_failed {
                if self.is_piped && (self.connection.is_some() || moves_transaction) {
                    fail!("The new connection does not have the state of the last one.");
                }
                self.require_restorable_state(words)?;
                return Ok(Err(Failed));
            }
            self.require_wanted_database(words)?;
            if self.prepare_redirected(needs_asking, moves_transaction).is_err() {
                if self.is_piped && moves_transaction {
                    fail!("The transaction is lost.");
                }
                return Ok(Err(Failed));
            }
            if self.send(words)?.is_err() {
                self.connection = None;
                self.require_restorable_state(words)?;
                if self.options.server.group.is_used() && !self.interactive && self.left != 0 {
                    continue;
                }
                return Ok(Err(Failed));
            }
            match self.hop.as_ref().map(|hop| hop.pace) {
                None => return Ok(Ok(())),
                Some(Pace::AtOnce) => {}
                Some(Pace::AfterPause) => std::thread::sleep(Duration::from_millis(PAUSE_MS)),
                Some(Pace::Circling) => {
                    self.give_up_redirections();
                    self.require_restorable_state(words)?;
                    return Ok(Err(Failed));
                }
            }
        }
    }

    /// Sends the commands that must come before a redirected one.
    /// ASKING before MULTI counts for the whole transaction.
    fn prepare_redirected(&mut self, needs_asking: bool, moves_transaction: bool) -> Result<(), Failed> {
        let commands = [("ASKING", needs_asking), ("MULTI", moves_transaction)];
        for (name, _) in commands.into_iter().filter(|(_, is_needed)| *is_needed) {
            self.require(name, &[name.as_bytes()])?;
        }
        if moves_transaction {
            self.transaction = Some(Transaction::default());
        }
        Ok(())
    }

    /// Carries out CLIENT REPLY.
    fn change_replies(&mut self, wanted: Replies) -> Result<(), Failed> {
        if self.is_in_transaction() {
            err!("Not sent, because CLIENT REPLY in a transaction would hide a part of its reply.");
            return Err(Failed);
        }
        if self.connection.is_none() {
            self.connect(Complaints::Print)?;
        }
        // This shows whether the user may change the replies.
        let reply = self.ask(&[b"CLIENT", b"REPLY", b"ON"])?;
        if !reply.is_error() {
            self.replies = self.replies.changed_to(wanted);
        }
        if reply.is_error() || wanted == Replies::All {
            self.print(&reply, false);
        }
        if reply.is_error() { Err(Failed) } else { Ok(()) }
    }

    /// Reports that the nodes redirect the command in a circle.
    fn give_up_redirections(&mut self) {
        self.hop = None;
        let host = &self.options.server.host;
        let port = self.options.server.port;
        err!(
            "Error: redirected {REDIRECTIONS_MAX} times, now to {host}:{port}. The nodes do not agree on who has the slot:"
        );
        err!("shoal cli --cluster check {host}:{port} shows what each of them says.");
        // The next command goes to the last node of the redirections.
        self.connection = None;
    }

    fn send(&mut self, words: &[Vec<u8>]) -> Outcome<Result<(), Failed>> {
        let verbatim = is_shown_raw(words) && !self.options.format.is_json();
        let command = words.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
        self.shutting_down = command == b"shutdown";
        if command == b"reset" {
            self.replies = Replies::All;
        }
        while self.left != 0 {
            self.left -= i64::from(self.left > 0);
            let Some(connection) = self.connection.as_mut() else { return Ok(Err(Failed)) };
            connection.queue(words);
            match command.as_slice() {
                b"monitor" => return self.read_messages(verbatim, false),
                b"subscribe" | b"psubscribe" | b"ssubscribe" => {
                    if self.options.format != OutputFormat::Raw {
                        self.remark("Reading messages... (press Ctrl-C to quit)");
                    }
                    if self.read_messages(verbatim, true)?.is_err() {
                        return Ok(Err(Failed));
                    }
                }
                b"sync" | b"psync" => {
                    out!("Entering replica output mode...  (press Ctrl-C to quit)\n");
                    crate::modes::replica::follow(self)?;
                    return Ok(Err(Failed));
                }
                _ => match self.read(verbatim, false)? {
                    Ok(Read::Printed(reply)) => self.record_effect(words, &reply),
                    Ok(_) => return Ok(Ok(())),
                    Err(Failed) => return Ok(Err(Failed)),
                },
            }
            if self.hop.is_some() {
                // The command has not run.
                self.left += i64::from(self.left >= 0);
                break;
            }
            self.trail = Trail::default();
            std::thread::sleep(self.options.interval);
            output::flush();
        }
        Ok(Ok(()))
    }

    /// Prints messages until there is an error or, at the prompt, Ctrl-C.
    fn read_messages(&mut self, verbatim: bool, pushes_are_replies: bool) -> Outcome<Result<(), Failed>> {
        self.interrupted.store(false, Ordering::Relaxed);
        self.interrupt_ends.store(!self.interactive, Ordering::Relaxed);
        let result = loop {
            match self.read(verbatim, pushes_are_replies)? {
                Err(Failed) => break Err(Failed),
                Ok(Read::Printed(Value::Error(_))) => break Ok(()),
                Ok(Read::Printed(_)) => output::flush(),
                Ok(Read::Interrupted) => break self.connect(Complaints::Print),
                Ok(Read::Gone) => break Ok(()),
            }
        };
        self.interrupt_ends.store(true, Ordering::Relaxed);
        Ok(result)
    }

    /// Prints all messages until the connection breaks.
    ///
    /// # Errors
    /// The connection broke outside the prompt.
    pub(crate) fn print_until_lost(&mut self) -> Outcome {
        while self.read(false, true)?.is_ok() {}
        Ok(())
    }

    /// Reads one reply and prints it, and before it any pushes.
    fn read(&mut self, verbatim: bool, pushes_are_replies: bool) -> Outcome<Result<Read, Failed>> {
        let value = loop {
            match self.receive() {
                Ok(Some(Value::Push(elements))) if !pushes_are_replies => {
                    self.print_push(Value::Push(elements));
                }
                Ok(Some(value)) => break value,
                Ok(None) => return Ok(Ok(Read::Interrupted)),
                Err(error) => return self.lost(&error),
            }
        };
        if let Value::Error(text) = &value
            && self.options.cluster_mode
            && let Some(hop) = self.trail.follow(text, &self.options.server.host)
        {
            if self.can_change_node() {
                self.redirect(hop);
            } else {
                self.print(&value, false);
                err!("Not redirected, because the transaction or the watched keys belong to this node.");
                if self.is_piped {
                    return Err(Exit(1));
                }
            }
            return Ok(Ok(Read::Printed(value)));
        }
        // EXEC succeeds although some of its commands fail.
        let has_failed_part = self.is_in_transaction()
            && value.as_elements().is_some_and(|replies| replies.iter().any(Value::is_error));
        self.failures += u64::from(value.is_error() || has_failed_part);
        let is_fatal = value.is_error() && !self.interactive && self.options.error_code;
        match &value {
            Value::Error(text) if is_fatal => err!("{}", lossy(text)),
            _ if self.replies.take() => self.print(&value, verbatim),
            _ => {}
        }
        self.hints.note(&value);
        self.hints.print();
        if is_fatal { Err(Exit(1)) } else { Ok(Ok(Read::Printed(value))) }
    }

    /// Returns the next value. Returns `None` if Ctrl-C was pressed at the prompt during a wait for messages.
    fn receive(&mut self) -> Result<Option<Value>, ClientError> {
        let connection = self.connection.as_mut().ok_or(ClientError::Closed)?;
        if self.interrupt_ends.load(Ordering::Relaxed) {
            return connection.receive_any().map(Some);
        }
        connection.set_reply_timeout(Some(INTERRUPT_CHECK_INTERVAL))?;
        let result = loop {
            if self.interrupted.load(Ordering::Relaxed) {
                break Ok(None);
            }
            match connection.receive_any() {
                Err(error) if error.is_timeout() => {}
                result => break result.map(Some),
            }
        };
        connection.set_reply_timeout(None)?;
        result
    }

    /// Handles a broken connection. After SHUTDOWN this is expected.
    /// At the prompt, the next command connects again.
    fn lost(&mut self, error: &ClientError) -> Outcome<Result<Read, Failed>> {
        if self.shutting_down {
            self.connection = None;
            return Ok(Ok(Read::Gone));
        }
        err!("Error: {error}");
        if error.is_disconnect() {
            self.hints.explain_disconnect(&self.options.server.address(), &self.options.server.login);
        }
        let can_continue = self.interactive || self.options.server.group.is_used();
        if can_continue && error.is_disconnect() { Ok(Err(Failed)) } else { Err(Exit(1)) }
    }

    fn redirect(&mut self, hop: Hop) {
        self.options.server.host.clone_from(&hop.to.host);
        self.options.server.port = hop.to.port.into();
        if self.interactive {
            let host = &self.options.server.host;
            let port = self.options.server.port;
            self.remark(&format!("-> Redirected to slot [{}] located at {host}:{port}", hop.to.slot));
        }
        self.hop = Some(hop);
    }

    /// Prints a value in the chosen format. With `verbatim`, prints it as raw text.
    pub(crate) fn print(&self, value: &Value, verbatim: bool) {
        // The reply in a transaction is only QUEUED.
        let text = if verbatim && !matches!(value, Value::Simple(_)) {
            let mut text = Vec::new();
            raw::write(value, &self.options.delimiters.element, &mut text);
            text
        } else {
            format_reply(value, self.options.format, &self.options.delimiters)
        };
        output::write_out_bytes(&text);
        output::flush();
    }

    fn print_push(&self, push: Value) {
        if !self.options.show_pushes {
            return;
        }
        if self.options.format == OutputFormat::Tty
            && let Value::Push(elements) = &push
            && let [name, Value::Array(keys)] = elements.as_slice()
            && name.as_bytes() == Some(b"invalidate")
        {
            let mut text = Vec::new();
            write_invalidation(keys, &mut text);
            output::write_out_bytes(&text);
            return;
        }
        self.print(&push, false);
    }
}

/// Commands whose replies are texts for people. They are printed without quotes in every format but JSON.
/// A row has the command, the subcommand, and the minimum and maximum number of words.
const SHOWN_RAW: &[(&str, Option<&str>, usize, usize)] = &[
    ("info", None, 1, usize::MAX),
    ("lolwut", None, 1, usize::MAX),
    ("debug", Some("htstats"), 2, usize::MAX),
    ("debug", Some("htstats-key"), 2, usize::MAX),
    ("debug", Some("client-eviction"), 2, usize::MAX),
    ("memory", Some("malloc-stats"), 2, usize::MAX),
    ("memory", Some("doctor"), 2, usize::MAX),
    ("cluster", Some("nodes"), 2, 2),
    ("cluster", Some("info"), 2, 2),
    ("client", Some("list"), 2, usize::MAX),
    ("client", Some("info"), 2, usize::MAX),
    ("latency", Some("graph"), 3, 3),
    ("latency", Some("doctor"), 2, 2),
    ("proxy", Some("info"), 2, usize::MAX),
];

fn is_shown_raw(words: &[Vec<u8>]) -> bool {
    let matches = |word: Option<&Vec<u8>>, name: &str| {
        word.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    SHOWN_RAW.iter().any(|(command, subcommand, minimum, maximum)| {
        matches(words.first(), command)
            && subcommand.is_none_or(|subcommand| matches(words.get(1), subcommand))
            && (*minimum..=*maximum).contains(&words.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_replies_are_texts() {
        let raw = |line: &str| is_shown_raw(&crate::text::words(line));
        assert!(raw("INFO") && raw("info server") && raw("Cluster Nodes") && raw("client list type normal"));
        assert!(!raw("get info") && !raw("cluster info x") && !raw("latency graph") && !raw("client id"));
    }
}
