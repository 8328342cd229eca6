//! The list of fields in HEXPIRE, HGETEX, HSETEX and similar commands. Options may precede and follow it.

use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};

const INVALID_COUNT: ErrorReply = ErrorReply::new("ERR invalid number of fields");
const TWO_LISTS: ErrorReply = ErrorReply::new("ERR FIELDS keyword specified multiple times");
const NO_LIST: ErrorReply = ErrorReply::new("ERR missing FIELDS argument");
const SHORT_LIST: ErrorReply = ErrorReply::new("ERR wrong number of arguments");
const EXPIRE_COUNT: ErrorReply = ErrorReply::new("ERR Parameter `numFields` should be greater than 0");
const EXPIRE_WITHOUT_FIELD: ErrorReply =
    ErrorReply::new("ERR FIELDS requires at least numfields and one field argument");

/// The commands differ in their errors, and in the words for each field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Expire,
    Get,
    Set,
}

/// The words after `FIELDS number`.
#[derive(Clone, Copy)]
pub(super) struct Fields<'q> {
    /// A cursor at the first word.
    pub first: Arguments<'q>,
    pub word_count: usize,
}

impl<'q> Fields<'q> {
    /// Reads all remaining arguments. Calls `take_option` with the cursor at each option.
    pub fn parse(
        mut arguments: Arguments<'q>,
        syntax: Syntax,
        mut take_option: impl FnMut(&mut Arguments<'q>) -> Outcome,
    ) -> Result<Self, ErrorReply> {
        let mut fields = None;
        while !arguments.is_empty() {
            if !arguments.take_keyword("FIELDS") {
                take_option(&mut arguments)?;
            } else if fields.is_some() {
                return Err(TWO_LISTS);
            } else {
                fields = Some(Self::take(&mut arguments, syntax)?);
            }
        }
        fields.ok_or(NO_LIST)
    }

    pub fn words(&self) -> impl ExactSizeIterator<Item = &'q [u8]> + Clone + use<'q> {
        self.first.rest().take(self.word_count)
    }

    fn take(arguments: &mut Arguments<'q>, syntax: Syntax) -> Result<Self, ErrorReply> {
        match (syntax, arguments.remaining()) {
            (Syntax::Expire, 0 | 1) => return Err(EXPIRE_WITHOUT_FIELD),
            (Syntax::Get, 0) => return Err(errors::wrong_arity("hgetex")),
            (Syntax::Set, 0) => return Err(errors::wrong_arity("hsetex")),
            _ => {}
        }
        let count =
            number::parse_i64(arguments.take()?).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
        let count =
            count.ok_or(if syntax == Syntax::Expire { EXPIRE_COUNT } else { INVALID_COUNT })? as usize;
        let fields =
            Self { first: *arguments, word_count: if syntax == Syntax::Set { 2 * count } else { count } };
        if fields.word_count > arguments.remaining() {
            return Err(SHORT_LIST);
        }
        let request = arguments.request();
        *arguments = Arguments::new(request, request.len() - arguments.remaining() + fields.word_count);
        Ok(fields)
    }
}
