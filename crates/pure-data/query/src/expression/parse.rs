//! Reads the text of an expression.

use super::functions::{Body, Function};
use super::{Expression, Names, Node, OPERAND_NS, Operator};
use crate::limits::{self, EXPRESSION_DEPTH_MAX, EXPRESSION_MAX_BYTES};
use crate::pipeline::Slot;
use crate::value::{Value, is_large_integer};
use shoal_protocol::number::parse_f64_prefix;
use shoal_protocol::{ErrorReply, Outcome};
use std::cmp::Ordering;

/// The only operator that binds from the right.
const POWER_PRECEDENCE: u8 = 6;
const MULTIPLY: Operator = Operator::Arithmetic(|left, right| left * right);
/// A longer symbol is before its prefix.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 1, Operator::Or),
    ("&&", 2, Operator::And),
    ("==", 3, Operator::Equal),
    ("!=", 3, Operator::NotEqual),
    ("<=", 3, Operator::Order(Ordering::is_le)),
    (">=", 3, Operator::Order(Ordering::is_ge)),
    ("<", 3, Operator::Order(Ordering::is_lt)),
    (">", 3, Operator::Order(Ordering::is_gt)),
    ("+", 4, Operator::Arithmetic(|left, right| left + right)),
    ("-", 4, Operator::Arithmetic(|left, right| left - right)),
    ("*", 5, MULTIPLY),
    ("/", 5, Operator::Arithmetic(|left, right| left / right)),
    ("%", 5, Operator::Arithmetic(|left, right| left % right)),
    ("^", POWER_PRECEDENCE, Operator::Arithmetic(f64::powf)),
];
/// The part of the text that an error quotes.
const QUOTE_MAX_BYTES: usize = 32;

struct Parser<'a> {
    text: &'a [u8],
    rest: &'a [u8],
    parameters: &'a [(Vec<u8>, Vec<u8>)],
    names: &'a mut dyn Names,
    inputs: Vec<Slot>,
    operands: usize,
    /// The text, with the values of its parameters.
    size_bytes: usize,
}

impl Expression {
    /// The parameters must be ordered by their names.
    pub fn parse(
        text: &[u8],
        parameters: &[(Vec<u8>, Vec<u8>)],
        names: &mut dyn Names,
    ) -> Result<Self, ErrorReply> {
        let mut parser =
            Parser { text, rest: text, parameters, names, inputs: Vec::new(), operands: 0, size_bytes: 0 };
        parser.grow(text.len())?;
        let root = parser.chain(0, 0)?;
        if !parser.rest.is_empty() {
            return Err(parser.error());
        }
        let Parser { inputs, operands, size_bytes, .. } = parser;
        Ok(Self { root, inputs, work_ns: operands * OPERAND_NS + size_bytes, size_bytes })
    }
}

impl Parser<'_> {
    fn chain(&mut self, precedence_min: u8, depth: usize) -> Result<Node, ErrorReply> {
        let first = self.operand(depth)?;
        let mut rest = Vec::new();
        loop {
            self.rest = self.rest.trim_ascii_start();
            let found = OPERATORS
                .iter()
                .find(|(symbol, precedence, _)| *precedence >= precedence_min && self.skip(symbol));
            let Some(&(_, precedence, operator)) = found else { break };
            rest.push((operator, self.chain((precedence + 1).min(POWER_PRECEDENCE), depth + 1)?));
        }
        Ok(if rest.is_empty() { first } else { Node::Chain(Box::new(first), rest) })
    }

    fn operand(&mut self, depth: usize) -> Result<Node, ErrorReply> {
        limits::check(depth, EXPRESSION_DEPTH_MAX, "levels in an expression")?;
        self.operands += 1;
        self.rest = self.rest.trim_ascii_start();
        let Some((&first, after)) = self.rest.split_first() else { return Err(self.error()) };
        if first.is_ascii_alphabetic() {
            return self.word(depth);
        }
        if !b"(!+-@$'\"".contains(&first) {
            let (number, length) =
                parse_f64_prefix(self.rest).filter(|(_, length)| *length > 0).ok_or_else(|| self.error())?;
            let exact = is_large_integer(number).then(|| Value::exact(number, &self.rest[..length]));
            self.rest = &self.rest[length..];
            return Ok(Node::Literal(exact.unwrap_or(Value::Number(number))));
        }
        self.rest = after;
        match first {
            b'(' => {
                let inner = self.chain(0, depth + 1)?;
                self.expect(")").map(|()| inner)
            }
            b'!' => Ok(Node::Not(Box::new(self.operand(depth + 1)?))),
            b'+' | b'-' => {
                let sign = Node::Literal(Value::Number(if first == b'-' { -1.0 } else { 1.0 }));
                Ok(Node::Chain(Box::new(self.operand(depth + 1)?), vec![(MULTIPLY, sign)]))
            }
            b'@' => {
                let name = self.name()?;
                self.names.property(&name).map(|slot| self.input(slot))
            }
            b'$' => self.parameter(),
            quote => {
                let text = self.unescape_while(|byte| byte != quote);
                self.rest.split_off_first().ok_or_else(|| self.error())?;
                Ok(Node::Literal(Value::Text(text)))
            }
        }
    }

    fn parameter(&mut self) -> Result<Node, ErrorReply> {
        let name = self.name()?;
        let Ok(position) = self.parameters.binary_search_by(|(known, _)| known.cmp(&name)) else {
            return Err(ErrorReply::with_words("SEARCH_PARAM_NOT_FOUND Parameter not found `{}`", &[&name]));
        };
        let value = &self.parameters[position].1;
        self.grow(value.len())?;
        Ok(Node::Literal(Value::text(value)))
    }

    /// Reads a constant or a call.
    fn word(&mut self, depth: usize) -> Result<Node, ErrorReply> {
        let name = self.name()?;
        if !self.skip("(") {
            return match &name.to_ascii_lowercase()[..] {
                b"null" => Ok(Node::Literal(Value::Null)),
                b"inf" => Ok(Node::Literal(Value::Number(f64::INFINITY))),
                _ => Err(ErrorReply::with_words("SEARCH_EXPR Unknown symbol '{}'", &[&name])),
            };
        }
        let function = Function::named(&name)?;
        let mut arguments = Vec::new();
        while !self.skip(")") {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            arguments.push(self.chain(0, depth + 1)?);
        }
        function.check_count(arguments.len())?;
        if matches!(function.body, Body::MatchedTerms) {
            let slot = self.names.matched_terms()?;
            arguments.insert(0, self.input(slot));
        }
        Ok(Node::Call(function, arguments))
    }

    fn input(&mut self, slot: Slot) -> Node {
        self.inputs.push(slot);
        Node::Property(slot)
    }

    fn name(&mut self) -> Result<Vec<u8>, ErrorReply> {
        let name = self
            .unescape_while(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte) || !byte.is_ascii());
        if name.is_empty() { Err(self.error()) } else { Ok(name) }
    }

    fn unescape_while(&mut self, belongs: impl Fn(u8) -> bool) -> Vec<u8> {
        let mut text = Vec::new();
        loop {
            let (byte, rest) = match self.rest {
                [b'\\', byte, rest @ ..] if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() => {
                    (byte, rest)
                }
                [byte, rest @ ..] if belongs(*byte) => (byte, rest),
                _ => return text,
            };
            text.push(*byte);
            self.rest = rest;
        }
    }

    fn grow(&mut self, bytes: usize) -> Outcome {
        self.size_bytes += bytes;
        limits::check(self.size_bytes, EXPRESSION_MAX_BYTES, "bytes in an expression")
    }

    fn skip(&mut self, symbol: &str) -> bool {
        let Some(rest) = self.rest.trim_ascii_start().strip_prefix(symbol.as_bytes()) else { return false };
        self.rest = rest;
        true
    }

    fn expect(&mut self, symbol: &str) -> Outcome {
        if self.skip(symbol) { Ok(()) } else { Err(self.error()) }
    }

    fn error(&self) -> ErrorReply {
        let near = String::from_utf8_lossy(&self.rest[..self.rest.len().min(QUOTE_MAX_BYTES)]);
        format!("SEARCH_EXPR Syntax error at offset {} near '{near}'", self.text.len() - self.rest.len())
            .into()
    }
}
