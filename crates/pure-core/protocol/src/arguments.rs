//! A typed reader for the arguments of a command.

use crate::command::Command;
use crate::errors;
use crate::number;
use crate::reply::ErrorReply;
use crate::request::{Request, SharedBytes};

/// A cursor over the words after the command's name. Each read returns a typed value, or the error to reply.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a> {
    request: Request<'a>,
    next: usize,
}

impl<'a> Arguments<'a> {
    /// Creates a cursor at word `first`.
    pub fn new(request: Request<'a>, first: usize) -> Self {
        Self { request, next: first }
    }

    /// Creates a cursor behind the name of this command, which may be a subcommand.
    #[inline]
    pub fn of(command: &Command, request: Request<'a>) -> Self {
        Self::new(request, if command.parent.is_some() { 2 } else { 1 })
    }

    /// Words that are left.
    pub fn remaining(&self) -> usize {
        self.request.len().saturating_sub(self.next)
    }

    /// Whether no words are left.
    pub fn is_empty(&self) -> bool {
        self.remaining() == 0
    }

    /// The next word.
    ///
    /// # Errors
    /// A syntax error if there is none.
    #[inline]
    pub fn take(&mut self) -> Result<&'a [u8], ErrorReply> {
        self.take_optional().ok_or(errors::SYNTAX)
    }

    /// The next word, if there is one.
    #[inline]
    pub fn take_optional(&mut self) -> Option<&'a [u8]> {
        if self.is_empty() {
            return None;
        }
        self.next += 1;
        Some(self.request.argument(self.next - 1))
    }

    /// The next word, and its shared block if it has one.
    ///
    /// # Errors
    /// A syntax error if there is none.
    #[inline]
    pub fn take_shared(&mut self) -> Result<(&'a [u8], Option<&'a SharedBytes>), ErrorReply> {
        let shared = self.request.shared(self.next);
        Ok((self.take()?, shared))
    }

    /// The next word. The cursor does not move.
    #[inline]
    pub fn peek(&self) -> Option<&'a [u8]> {
        (!self.is_empty()).then(|| self.request.argument(self.next))
    }

    /// The next word as an integer.
    ///
    /// # Errors
    /// The word is not of this type.
    #[inline]
    pub fn take_i64(&mut self) -> Result<i64, ErrorReply> {
        number::parse_i64(self.take()?).ok_or(errors::NOT_AN_INTEGER)
    }

    /// The next word as an integer of at least `min`.
    ///
    /// # Errors
    /// `error` for any other word.
    pub fn take_count(&mut self, min: usize, error: ErrorReply) -> Result<usize, ErrorReply> {
        let count = number::parse_i64(self.take()?).and_then(|count| usize::try_from(count).ok());
        count.filter(|count| *count >= min).ok_or(error)
    }

    /// The next `count` words. Clients choose the count, so memory is used only for words that are present.
    ///
    /// # Errors
    /// A syntax error if there are fewer.
    pub fn take_many(&mut self, count: usize) -> Result<Vec<&'a [u8]>, ErrorReply> {
        (0..count).map(|_| self.take()).collect()
    }

    /// The next word as a double.
    ///
    /// # Errors
    /// The word is not of this type.
    #[inline]
    pub fn take_f64(&mut self) -> Result<f64, ErrorReply> {
        number::parse_f64(self.take()?).ok_or(errors::NOT_A_FLOAT)
    }

    /// Skips the next word and returns true if it is `keyword`, ignoring case.
    pub fn take_keyword(&mut self, keyword: &str) -> bool {
        let found = self.peek().is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes()));
        self.next += usize::from(found);
        found
    }

    /// Like [`Arguments::take_keyword`], but only if a value follows the keyword.
    pub fn take_option(&mut self, keyword: &str) -> bool {
        self.remaining() >= 2 && self.take_keyword(keyword)
    }

    /// If the next word is one of these keywords, skips it and returns its meaning.
    pub fn take_choice<T>(&mut self, choices: impl IntoIterator<Item = (&'static str, T)>) -> Option<T> {
        choices.into_iter().find(|(keyword, _)| self.take_keyword(keyword)).map(|(_, meaning)| meaning)
    }

    /// If the next word is one of these keywords, skips it, sets its flag and returns true.
    pub fn take_flag<const N: usize>(&mut self, flags: [(&'static str, &mut bool); N]) -> bool {
        self.take_choice(flags).map(|flag| *flag = true).is_some()
    }

    /// Checks that no words are left.
    ///
    /// # Errors
    /// A syntax error if words are left.
    #[inline]
    pub fn finish(&self) -> Result<(), ErrorReply> {
        if self.is_empty() { Ok(()) } else { Err(errors::SYNTAX) }
    }

    /// The words that are left, one by one.
    #[inline]
    pub fn rest(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let request = self.request;
        let next = self.next;
        (next..request.len().max(next)).map(move |index| request.argument(index))
    }

    pub fn request(&self) -> Request<'a> {
        self.request
    }
}
