//! The person or program that follows a command.

use crate::control::Control;
use serde_json::{Map, Value as Json};
use std::any::Any;
use std::fmt::Arguments;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Receives the messages and questions of a command. The default drops the messages, and answers no question.
#[derive(Clone, Default)]
pub struct Operator {
    frontend: Option<Arc<dyn Frontend>>,
    pub(crate) manner: Manner,
}

/// The way in which commands speak to an operator.
#[derive(Clone, Copy, Debug, Default)]
pub struct Manner {
    pub style: ManagerStyle,
    /// Whether a program reads the result. Commands then say less, and ask nothing.
    pub is_json: bool,
    pub is_verbose: bool,
    /// Whether questions are skipped, as if the answer were yes.
    pub says_yes: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ManagerStyle {
    /// The style of `redis-cli --cluster`.
    #[default]
    Cli,
    /// The style of `redis-trib.rb`.
    Trib,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Plain,
    /// The beginning of a step.
    Information,
    Warning,
    Error,
    Success,
    /// Not a part of the output that scripts read. A terminal shows it on standard error.
    Aside,
}

/// The unit of a progress bar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Slots,
    Keys,
    Bytes,
}

/// The device of an operator, such as a terminal.
pub trait Frontend: Send + Sync {
    /// Shows a text at once. The text has its own line ends.
    fn say(&self, level: Level, text: Arguments<'_>);

    /// Receives one field of the result of a command. `docs/manager-schema.json` has the names.
    fn record(&self, _name: &str, _value: Json) {}

    /// Receives the whole result of a command that has its own JSON object.
    fn answer(&self, _object: Json) {}

    /// Returns the answer to the last text. `None` at the end of the input.
    fn read_line(&self) -> Option<String> {
        None
    }

    fn read_password(&self, _prompt: &str) -> Option<Vec<u8>> {
        None
    }

    /// Shows a bar until it is dropped. The total may be unknown.
    fn show_bar(&self, _what: &str, _unit: Unit, _total: Option<u64>) -> Option<Box<dyn Bar>> {
        None
    }

    /// Lets an interruption cancel the command, until the returned guard is dropped.
    fn catch_interruptions(&self, _control: &Control) -> Option<Box<dyn Any>> {
        None
    }
}

pub trait Bar {
    /// Sets the completed amount. `remark` is the text at the end of the line.
    fn reach(&self, done: u64, remark: String);

    /// Runs `print` while the bar is hidden.
    fn aside(&self, print: &mut dyn FnMut());
}

/// All that a command has said.
#[derive(Debug, Default)]
pub struct Transcript {
    pub text: String,
    pub fields: Map<String, Json>,
    pub answer: Option<Json>,
}

/// Says a text of a [`Level`] to an operator, formatted as by `format!`. Does not add a line end.
macro_rules! log {
    ($operator:expr, $level:ident, $($argument:tt)*) => {
        $operator.say($crate::operator::Level::$level, format_args!($($argument)*))
    };
}

/// Like [`log`], for plain text.
macro_rules! out {
    ($operator:expr, $($argument:tt)*) => { $crate::operator::log!($operator, Plain, $($argument)*) };
}
pub(crate) use {log, out};

impl Operator {
    pub fn new(frontend: Arc<dyn Frontend>, manner: Manner) -> Self {
        Self { frontend: Some(frontend), manner }
    }

    pub fn say(&self, level: Level, text: Arguments<'_>) {
        self.frontend().inspect(|frontend| frontend.say(level, text));
    }

    /// Says a line of the output.
    pub fn print(&self, line: &str) {
        out!(self, "{line}\n");
    }

    /// Says a line beside the output.
    pub fn warn(&self, line: &str) {
        log!(self, Aside, "{line}\n");
    }

    /// Gives a hint for the previous message. `redis-cli` has no such hints, so they are not a part of the
    /// output.
    pub(crate) fn hint(&self, text: &str) {
        log!(self, Aside, "Hint: {text}\n");
    }

    pub(crate) fn record(&self, name: &str, value: Json) {
        self.frontend().inspect(|frontend| frontend.record(name, value));
    }

    pub(crate) fn answer(&self, object: Json) {
        self.frontend().inspect(|frontend| frontend.answer(object));
    }

    /// Returns the answer without spaces around it. `None` at the end of the input.
    pub(crate) fn ask(&self, question: &str) -> Option<String> {
        out!(self, "{question}");
        Some(self.frontend()?.read_line()?.trim().to_owned())
    }

    /// Asks for confirmation. `--cluster-yes` skips the question.
    pub(crate) fn confirm(&self, question: &str) -> bool {
        self.manner.says_yes || self.confirm_in_any_case(question)
    }

    /// Asks for confirmation, even with `--cluster-yes`. With JSON output no question is asked, and
    /// `--cluster-yes` is the answer.
    pub(crate) fn confirm_in_any_case(&self, question: &str) -> bool {
        if self.manner.is_json {
            if !self.manner.says_yes {
                self.warn(&format!("{question} --json asks no questions: say --cluster-yes, too."));
            }
            return self.manner.says_yes;
        }
        let answer = self.ask(&format!("{question} (type 'yes' to accept): "));
        answer.is_some_and(|word| word.eq_ignore_ascii_case("yes"))
    }

    pub(crate) fn frontend(&self) -> Option<&dyn Frontend> {
        self.frontend.as_deref()
    }
}

impl Transcript {
    /// Runs `body` with an operator that only listens.
    pub fn of<T>(manner: Manner, body: impl FnOnce(Operator) -> T) -> (T, Self) {
        let transcript = Arc::new(Mutex::new(Self::default()));
        let outcome = body(Operator::new(Arc::<Mutex<Self>>::clone(&transcript), manner));
        (outcome, std::mem::take(&mut open(&transcript)))
    }
}

impl Frontend for Mutex<Transcript> {
    fn say(&self, _level: Level, text: Arguments<'_>) {
        open(self).text += &text.to_string();
    }

    fn record(&self, name: &str, value: Json) {
        open(self).fields.insert(name.to_owned(), value);
    }

    fn answer(&self, object: Json) {
        open(self).answer = Some(object);
    }
}

fn open(transcript: &Mutex<Transcript>) -> MutexGuard<'_, Transcript> {
    transcript.lock().unwrap_or_else(PoisonError::into_inner)
}
