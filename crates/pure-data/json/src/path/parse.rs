//! Reads a path.
//!
//! ```text
//!  step       .name  .*  ..name  ..*  [selectors]  .[selectors]  ..[selectors]
//!  selector   "name"  'name'  index  start:end:step  *  ?condition
//!  condition  operand  operand == operand  (condition)  condition && condition  condition || condition
//!  operand    @steps  $steps  "string"  'string'  number  true  false  null
//! ```

use super::{Condition, Operand, Operator, Path, PathSegment, Selector, is_in_name, is_old};
use crate::limits::{FILTER_DEPTH_MAX, PATH_MAX_BYTES};
use crate::text::{self, unescape};
use crate::value::{Limits, Value};
use shoal_protocol::ErrorReply;

const TOO_LONG: ErrorReply = ErrorReply::new("ERR The path is too long");
/// An error shows at most this much of the path on each side of the position.
const SHOWN_MAX_BYTES: usize = 128;

/// A longer sign comes before the sign that begins it.
const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("=~", Operator::Matches),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

/// The error lists the expected tokens.
type Parsed<T> = Result<T, &'static str>;

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    /// The number of open filters and parentheses.
    depth: usize,
    conditions: usize,
}

pub fn path(text: &[u8]) -> Result<Path, ErrorReply> {
    if text.len() > PATH_MAX_BYTES {
        return Err(TOO_LONG);
    }
    if text == b"." {
        return Ok(Path::OLD_ROOT);
    }
    let is_old = is_old(text);
    let mut parser = Parser { text, at: usize::from(!is_old), depth: 0, conditions: 0 };
    let steps = parser.whole_path(is_old).map_err(|expected| {
        let (before, after) = text.split_at(parser.at.min(text.len()));
        let start = format!("Error occurred on position {}, \"", before.len());
        let before = &before[before.len().saturating_sub(SHOWN_MAX_BYTES)..];
        let words =
            [start.as_bytes(), before, &after[..after.len().min(SHOWN_MAX_BYTES)], expected.as_bytes()];
        ErrorReply::with_words("{}{} ---->>>> {}\", expected one of the following: {}.", &words)
    })?;
    Ok(Path { steps, is_old, conditions: parser.conditions })
}

impl<'a> Parser<'a> {
    fn whole_path(&mut self, is_old: bool) -> Parsed<Vec<PathSegment>> {
        let mut steps = Vec::new();
        if is_old && !matches!(self.text, [b'.' | b'[', ..]) {
            steps.push(PathSegment { descends: false, selector: self.after_dot()? });
        }
        let steps = self.steps(steps)?;
        if self.rest().is_empty() { Ok(steps) } else { Err("'.', '['") }
    }

    fn steps(&mut self, mut steps: Vec<PathSegment>) -> Parsed<Vec<PathSegment>> {
        loop {
            let descends = self.take_token("..");
            let has_dot = descends || self.take(".");
            let selector = match self.take("[") {
                true => self.selectors()?,
                false if has_dot => self.after_dot()?,
                false => return Ok(steps),
            };
            steps.push(PathSegment { descends, selector });
        }
    }

    fn after_dot(&mut self) -> Parsed<Selector> {
        if self.take("*") {
            return Ok(Selector::All);
        }
        let is_in_filter = self.depth > 0;
        let name = self.take_while(|byte| is_in_name(byte) && !(is_in_filter && b"=!<>&|".contains(&byte)));
        if name.is_empty() { Err("<name>, '*', '['") } else { Ok(Selector::Name(name.into())) }
    }

    /// Reads the selectors after `[`, and the `]`.
    fn selectors(&mut self) -> Parsed<Selector> {
        let selector = self.list(",", Self::selector, Selector::Union)?;
        if self.take_token("]") { Ok(selector) } else { Err("',', ']'") }
    }

    fn selector(&mut self) -> Parsed<Selector> {
        if self.take_token("*") {
            return Ok(Selector::All);
        }
        if self.take("?") {
            return Ok(Selector::Filter(Box::new(self.condition()?)));
        }
        if let Some(name) = self.string()? {
            return Ok(Selector::Name(name.into()));
        }
        let start = self.integer();
        if !self.take_token(":") {
            return start.map(Selector::Index).ok_or("<string>, <number>, <start:end:step>, '*', '?'");
        }
        let end = self.integer().unwrap_or(i64::MAX);
        let step = if self.take_token(":") { self.integer().unwrap_or(1) } else { 1 };
        let step = usize::try_from(step).ok().filter(|step| *step > 0).ok_or("<a step above 0>")?;
        Ok(Selector::Slice { start: start.unwrap_or(0), end, step })
    }

    fn condition(&mut self) -> Parsed<Condition> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err("<fewer nested filters and parentheses>");
        }
        self.depth += 1;
        let condition =
            self.list("||", |parser| parser.list("&&", Self::test, Condition::All), Condition::Any);
        self.depth -= 1;
        condition
    }

    fn test(&mut self) -> Parsed<Condition> {
        if self.take_token("(") {
            let condition = self.condition()?;
            return if self.take_token(")") { Ok(condition) } else { Err("<operator>, ')'") };
        }
        self.conditions += 1;
        let left = self.operand()?;
        Ok(match OPERATORS.into_iter().find(|(sign, _)| self.take_token(sign)) {
            Some((_, operator)) => Condition::Comparison(left, operator, self.operand()?),
            None => Condition::Exists(left),
        })
    }

    fn operand(&mut self) -> Parsed<Operand> {
        if self.take_token("@") {
            return self.steps(Vec::new()).map(Operand::Current);
        }
        if self.take("$") {
            return self.steps(Vec::new()).map(Operand::Root);
        }
        if let Some(text) = self.string()? {
            return Ok(Operand::Literal(Value::of_string(&text)));
        }
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        let literal =
            text::Parser::new(word, Limits::STORED, None).parse().inspect_err(|_| self.at -= word.len());
        Ok(Operand::Literal(literal.or(Err("'@', '$', <string>, <number>, true, false, null"))?.value))
    }

    /// Reads items with a separator between them. `join` combines several.
    fn list<T>(
        &mut self,
        separator: &str,
        item: fn(&mut Self) -> Parsed<T>,
        join: fn(Vec<T>) -> T,
    ) -> Parsed<T> {
        let first = item(self)?;
        if !self.take_token(separator) {
            return Ok(first);
        }
        let mut items = vec![first, item(self)?];
        while self.take_token(separator) {
            items.push(item(self)?);
        }
        Ok(join(items))
    }

    /// Reads a string, if one follows. An unknown escape stays as it is, so that `"\d"` works in a regular
    /// expression.
    fn string(&mut self) -> Parsed<Option<Vec<u8>>> {
        let &[quote @ (b'"' | b'\''), ..] = self.rest() else { return Ok(None) };
        let mut string = Vec::new();
        self.at += 1;
        loop {
            string.extend_from_slice(self.take_while(|byte| byte != quote && byte != b'\\'));
            let byte = *self.rest().first().ok_or("<the end of the string>")?;
            self.at += 1;
            if byte == quote {
                return Ok(Some(string));
            }
            let start = self.at;
            if self.take("'") {
                string.push(b'\'');
            } else if unescape(self.text, &mut self.at, &mut string).is_err() {
                self.at = start;
                string.push(b'\\');
            }
        }
    }

    /// Reads an integer, if one follows. A very large one becomes the nearest one of 64 bits.
    fn integer(&mut self) -> Option<i64> {
        self.take_while(|byte| byte.is_ascii_whitespace());
        let sign = if matches!(self.rest(), [b'-', b'0'..=b'9', ..]) && self.take("-") { -1 } else { 1 };
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        let add = |number: i64, digit: &u8| number.saturating_mul(10).saturating_add((digit - b'0').into());
        (!digits.is_empty()).then(|| sign * digits.iter().fold(0, add))
    }

    fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    #[inline]
    fn take(&mut self, token: &str) -> bool {
        let is_found = self.rest().starts_with(token.as_bytes());
        self.at += if is_found { token.len() } else { 0 };
        is_found
    }

    /// Skips white space, and then the token if it follows.
    fn take_token(&mut self, token: &str) -> bool {
        self.take_while(|byte| byte.is_ascii_whitespace());
        self.take(token)
    }

    fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let length = rest.iter().take_while(|byte| is_wanted(**byte)).count();
        self.at += length;
        &rest[..length]
    }
}
