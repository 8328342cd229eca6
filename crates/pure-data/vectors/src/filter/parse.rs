//! Turns the text of a filter into tokens, and these into an expression.

use super::json::{keyword, number, quoted_length, run, take_sign, unquote};
use super::{DEPTH_MAX, Expression, Filter, Operator, Value};
use shoal_protocol::ErrorReply;

const TEXT_MAX_BYTES: usize = 256 * 1024;
/// A list counts as one token.
const TOKENS_MAX: usize = 4096;
const FIELDS_MAX: usize = 64;
const TOO_LARGE: ErrorReply =
    ErrorReply::new("ERR FILTER expression is too large. The limits are 256 KiB, 4096 tokens and 64 fields");
const TOO_DEEP: ErrorReply = ErrorReply::new("ERR FILTER expression has more than 32 levels of nesting");

/// The precedence of `**`, the only operator that groups from the right.
const POWER: u8 = 5;
/// The signs and words. Each comes before those that are a prefix of it.
const SIGNS: &[(&str, Sign)] = &[
    ("or", Sign::Binary(Operator::Or, 0)),
    ("||", Sign::Binary(Operator::Or, 0)),
    ("and", Sign::Binary(Operator::And, 1)),
    ("&&", Sign::Binary(Operator::And, 1)),
    ("==", Sign::Binary(Operator::Equal, 2)),
    ("!=", Sign::Binary(Operator::Unequal, 2)),
    ("<=", Sign::Binary(Operator::AtMost, 2)),
    (">=", Sign::Binary(Operator::AtLeast, 2)),
    ("<", Sign::Binary(Operator::Less, 2)),
    (">", Sign::Binary(Operator::Greater, 2)),
    ("in", Sign::Binary(Operator::In, 2)),
    ("+", Sign::Binary(Operator::Add, 3)),
    ("-", Sign::Binary(Operator::Subtract, 3)),
    ("**", Sign::Binary(Operator::Power, POWER)),
    ("*", Sign::Binary(Operator::Multiply, 4)),
    ("/", Sign::Binary(Operator::Divide, 4)),
    ("%", Sign::Binary(Operator::Remainder, 4)),
    ("not", Sign::Not),
    ("!", Sign::Not),
    ("(", Sign::Open),
    (")", Sign::Close),
];

#[derive(Clone, Copy)]
enum Sign {
    /// An operator and its precedence.
    Binary(Operator, u8),
    Not,
    Open,
    Close,
}

enum Token<'a> {
    Sign(Sign),
    Operand(Expression<'a>),
}

struct Parser<'a> {
    text: &'a [u8],
    /// The text that has no tokens yet.
    rest: &'a [u8],
    tokens: Vec<Token<'a>>,
    fields: Vec<&'a [u8]>,
}

impl<'a> Filter<'a> {
    /// # Errors
    /// The syntax is wrong, or the filter exceeds a limit.
    pub fn parse(text: &'a [u8]) -> Result<Self, ErrorReply> {
        if text.len() > TEXT_MAX_BYTES {
            return Err(TOO_LARGE);
        }
        let mut parser =
            Parser { text, rest: text.trim_ascii_start(), tokens: Vec::new(), fields: Vec::new() };
        while !parser.rest.is_empty() {
            let token = parser.token().ok_or_else(|| parser.error())?;
            parser.tokens.push(token);
            parser.rest = parser.rest.trim_ascii_start();
            if parser.tokens.len() > TOKENS_MAX || parser.fields.len() > FIELDS_MAX {
                return Err(TOO_LARGE);
            }
        }
        let token_count = parser.tokens.len();
        parser.tokens.reverse();
        let root = parser.chain(0, 0)?;
        if !parser.tokens.is_empty() {
            return Err(parser.error());
        }
        Ok(Self { root, fields: parser.fields, token_count, text_bytes: text.len() })
    }
}

impl<'a> Parser<'a> {
    fn chain(&mut self, precedence: u8, depth: usize) -> Result<Expression<'a>, ErrorReply> {
        if precedence > POWER {
            return self.operand(depth);
        }
        let first = self.chain(precedence + 1, depth)?;
        let mut rest = Vec::new();
        while let Some(&Token::Sign(Sign::Binary(operator, own))) = self.tokens.last()
            && own == precedence
        {
            self.tokens.pop();
            let right = if own == POWER { self.chain(own, depth + 1) } else { self.chain(own + 1, depth) };
            rest.push((operator, right?));
        }
        Ok(if rest.is_empty() { first } else { Expression::Chain(Box::new(first), rest) })
    }

    fn operand(&mut self, depth: usize) -> Result<Expression<'a>, ErrorReply> {
        match self.tokens.pop() {
            _ if depth > DEPTH_MAX => Err(TOO_DEEP),
            Some(Token::Operand(operand)) => Ok(operand),
            Some(Token::Sign(Sign::Not)) => Ok(Expression::Not(Box::new(self.operand(depth + 1)?))),
            Some(Token::Sign(Sign::Open)) => match (self.chain(0, depth + 1)?, self.tokens.pop()) {
                (inner, Some(Token::Sign(Sign::Close))) => Ok(inner),
                _ => Err(self.error()),
            },
            _ => Err(self.error()),
        }
    }

    fn token(&mut self) -> Option<Token<'a>> {
        let follows_operand =
            matches!(self.tokens.last(), Some(Token::Operand(_) | Token::Sign(Sign::Close)));
        let constant = match self.rest {
            [b'.', ..] => return Some(Token::Operand(self.field())),
            [b'[', ..] => self.list()?,
            [b'"' | b'\'' | b'0'..=b'9', ..] => self.item()?,
            [b'-', b'0'..=b'9', ..] if !follows_operand => self.item()?,
            rest => match SIGNS.iter().find(|(word, _)| rest.starts_with(word.as_bytes())) {
                Some((word, sign)) => return self.rest.split_off(..word.len()).map(|_| Token::Sign(*sign)),
                None => keyword(self.take_while(|byte| {
                    byte.is_ascii_alphabetic() || *byte == rest[0] && b"=&|".contains(byte)
                }))?,
            },
        };
        Some(Token::Operand(Expression::Constant(constant)))
    }

    fn field(&mut self) -> Expression<'a> {
        self.rest = &self.rest[1..];
        let name = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(byte));
        Expression::Field(self.fields.iter().position(|known| *known == name).unwrap_or_else(|| {
            self.fields.push(name);
            self.fields.len() - 1
        }))
    }

    fn list(&mut self) -> Option<Value<'a>> {
        let mut items = Vec::new();
        take_sign(&mut self.rest, b'[')?;
        while take_sign(&mut self.rest, b']').is_none() {
            items.push(self.item()?);
            self.rest = self.rest.trim_ascii_start();
            if !self.rest.starts_with(b"]") {
                take_sign(&mut self.rest, b',')?;
            }
        }
        Some(Value::List(items))
    }

    /// Reads a string or a number.
    fn item(&mut self) -> Option<Value<'a>> {
        match self.rest.first()? {
            b'"' | b'\'' => {
                let length = quoted_length(self.rest);
                let quoted = self.rest.split_off(..length.unwrap_or(self.rest.len()))?;
                length.map(|_| Value::Text(unquote(quoted)))
            }
            b'-' | b'0'..=b'9' => {
                let continues = |pair: &&[u8]| {
                    matches!(pair, [_, b'0'..=b'9' | b'.' | b'e' | b'E'] | [b'e' | b'E', b'+' | b'-'])
                };
                number(self.rest.split_off(..=self.rest.windows(2).take_while(continues).count())?)
            }
            _ => None,
        }
    }

    fn take_while(&mut self, fits: impl Fn(&u8) -> bool) -> &'a [u8] {
        let taken = run(self.rest, fits);
        self.rest = &self.rest[taken.len()..];
        taken
    }

    fn error(&self) -> ErrorReply {
        let near = if self.rest.is_empty() { self.text } else { self.rest };
        ErrorReply::with_words("ERR syntax error in FILTER expression near: {}", &[near])
    }
}
