//! The person or program that follows a command. Without one, messages are dropped and questions get no
//! answer.

use crate::control::Control;
use crate::options::Options;
use serde_json::{Map, Value as Json};
use std::any::Any;
use std::cell::RefCell;
use std::fmt::Arguments;
use std::rc::Rc;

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

pub trait Operator {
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

thread_local! {
    static OPERATOR: RefCell<Option<Rc<dyn Operator>>> = const { RefCell::new(None) };
}

/// Runs `body` with this operator for the current thread.
pub fn attend<T>(operator: Rc<dyn Operator>, body: impl FnOnce() -> T) -> T {
    let earlier = OPERATOR.replace(Some(operator));
    let outcome = body();
    OPERATOR.set(earlier);
    outcome
}

impl Transcript {
    /// Runs `body` with an operator that only listens.
    pub fn of<T>(body: impl FnOnce() -> T) -> (T, Self) {
        let transcript = Rc::new(RefCell::new(Self::default()));
        let outcome = attend(Rc::<RefCell<Self>>::clone(&transcript), body);
        (outcome, transcript.take())
    }
}

impl Operator for RefCell<Transcript> {
    fn say(&self, _level: Level, text: Arguments<'_>) {
        self.borrow_mut().text += &text.to_string();
    }

    fn record(&self, name: &str, value: Json) {
        self.borrow_mut().fields.insert(name.to_owned(), value);
    }

    fn answer(&self, object: Json) {
        self.borrow_mut().answer = Some(object);
    }
}

/// Says a text of a [`Level`], formatted as by `format!`. Does not add a line end.
macro_rules! log {
    ($level:ident, $($argument:tt)*) => {
        $crate::operator::say($crate::operator::Level::$level, format_args!($($argument)*))
    };
}

/// Like [`log`], for plain text.
macro_rules! out {
    ($($argument:tt)*) => { $crate::operator::log!(Plain, $($argument)*) };
}

/// Says a line beside the output.
macro_rules! err {
    ($($argument:tt)*) => { $crate::operator::log!(Aside, "{}\n", format_args!($($argument)*)) };
}
pub(crate) use {err, log, out};

pub(crate) fn current() -> Option<Rc<dyn Operator>> {
    OPERATOR.with_borrow(Clone::clone)
}

/// Passes a text to the operator of this thread.
pub fn say(level: Level, text: Arguments<'_>) {
    current().inspect(|operator| operator.say(level, text));
}

/// Gives a hint for the previous message. `redis-cli` has no such hints, so they are not a part of the
/// output.
pub(crate) fn hint(text: &str) {
    say(Level::Aside, format_args!("Hint: {text}\n"));
}

pub(crate) fn record(name: &str, value: Json) {
    current().inspect(|operator| operator.record(name, value));
}

pub(crate) fn answer(object: Json) {
    current().inspect(|operator| operator.answer(object));
}

/// Returns the answer without spaces around it. `None` at the end of the input.
pub(crate) fn ask(question: &str) -> Option<String> {
    say(Level::Plain, format_args!("{question}"));
    Some(current()?.read_line()?.trim().to_owned())
}

/// Asks for confirmation. `--cluster-yes` skips the question.
pub(crate) fn confirm(question: &str, options: &Options) -> bool {
    options.yes || confirm_in_any_case(question, options)
}

/// Asks for confirmation, even with `--cluster-yes`. With JSON output no question is asked, and
/// `--cluster-yes` is the answer.
pub(crate) fn confirm_in_any_case(question: &str, options: &Options) -> bool {
    if options.is_json {
        if !options.yes {
            say(Level::Aside, format_args!("{question} --json asks no questions: say --cluster-yes, too.\n"));
        }
        return options.yes;
    }
    ask(&format!("{question} (type 'yes' to accept): ")).is_some_and(|word| word.eq_ignore_ascii_case("yes"))
}
