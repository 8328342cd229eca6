//! Reads a JSON text. The errors have the words and the positions of Redis.

use crate::number::{Number, parse_float};
use crate::precision::Rounding;
use crate::value::{Builder, Limits, Refusal, Value, packed};
use shoal_protocol::ErrorReply;
use std::borrow::Cow;

/// A text with at most this many digits is the shortest one of its double.
const EXACT_DIGITS_MAX: usize = 15;

/// A parsed item, or the reason of an error. The parser's offset is then after the byte that has caused it.
type ParseResult<T = ()> = Result<T, &'static str>;

pub struct Parsed {
    pub value: Value,
    /// The number of containers around the deepest value.
    pub depth: usize,
}

pub struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    builder: Builder,
    /// The effect of FPHA on arrays that have only numbers.
    rounding: Option<Rounding>,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a [u8], limits: Limits, rounding: Option<Rounding>) -> Self {
        Self { text, at: 0, builder: Builder::new(limits, text.len()), rounding }
    }

    /// Reads the whole text, which must be UTF-8.
    pub fn parse(mut self) -> Result<Parsed, ErrorReply> {
        if let Err(error) = str::from_utf8(self.text) {
            self.at = error.valid_up_to() + 1;
            return Err(self.error("invalid unicode code point"));
        }
        self.parse_bytes()
    }

    /// Like [`Parser::parse`], but strings can have any bytes, as in Valkey.
    pub fn parse_bytes(mut self) -> Result<Parsed, ErrorReply> {
        let result =
            self.value(None).and_then(|()| self.next().map_or(Ok(()), |_| Err("trailing characters")));
        result.map_err(|reason| self.error(reason))?;
        let (value, depth) = self.builder.finish();
        Ok(Parsed { value, depth })
    }

    #[cold]
    fn error(&self, reason: &str) -> ErrorReply {
        let lines = self.text[..self.at.min(self.text.len())].split(|byte| *byte == b'\n');
        let (line, column) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
        format!("{reason} at line {line} column {column}").into()
    }

    /// The next byte after white space. The offset moves to it.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline]
    fn next(&mut self) -> Option<u8> {
        self.peek().inspect(|_| self.at += 1)
    }

    /// Reads a value. A number gets this rounding.
    fn value(&mut self, rounding: Option<Rounding>) -> ParseResult {
        match self.next().ok_or("EOF while parsing a value")? {
            b'{' => self.object(),
            b'[' => self.array(),
            b'"' => self.string().map(|text| self.builder.string(&text, matches!(text, Cow::Borrowed(_)))),
            b'-' | b'0'..=b'9' => self.number(rounding),
            b'n' => self.word(b"ull", packed::NULL),
            b't' => self.word(b"rue", packed::TRUE),
            b'f' => self.word(b"alse", packed::FALSE),
            _ => Err("expected value"),
        }
    }

    fn word(&mut self, rest: &[u8], tag: u8) -> ParseResult {
        for wanted in rest {
            let byte = self.text.get(self.at).ok_or("EOF while parsing a value")?;
            self.at += 1;
            if byte != wanted {
                return Err("expected ident");
            }
        }
        self.builder.scalar(&[tag]);
        Ok(())
    }

    fn array(&mut self) -> ParseResult {
        const EOF: &str = "EOF while parsing a list";
        let mut open = self.builder.open(packed::ARRAY).map_err(reason)?;
        let rounding = if self.rounding.is_some() && self.has_only_numbers() { self.rounding } else { None };
        let mut has_more = self.has_first(b']', EOF)?;
        while has_more {
            self.value(rounding)?;
            self.builder.end_entry(&mut open).map_err(reason)?;
            has_more = self.has_next(b']', EOF, "expected `,` or `]`")?;
        }
        self.builder.close(open);
        Ok(())
    }

    fn has_only_numbers(&self) -> bool {
        self.text[self.at..].iter().find(|byte| !b"0123456789.,-+eE \t\n\r".contains(byte)) == Some(&b']')
    }

    fn object(&mut self) -> ParseResult {
        const EOF: &str = "EOF while parsing an object";
        let mut open = self.builder.open(packed::OBJECT).map_err(reason)?;
        let mut has_more = self.has_first(b'}', EOF)?;
        while has_more {
            if self.next().ok_or("EOF while parsing a value")? != b'"' {
                return Err("key must be a string");
            }
            let name = self.string()?;
            self.builder.name(&name, matches!(name, Cow::Borrowed(_))).map_err(reason)?;
            if self.next().ok_or(EOF)? != b':' {
                return Err("expected `:`");
            }
            self.value(None)?;
            self.builder.end_entry(&mut open).map_err(reason)?;
            has_more = self.has_next(b'}', EOF, "expected `,` or `}`")?;
        }
        self.builder.close(open);
        Ok(())
    }

    /// Whether a container has an entry. Otherwise, skips its end.
    #[inline]
    fn has_first(&mut self, end: u8, at_eof: &'static str) -> ParseResult<bool> {
        let is_empty = self.peek().ok_or(at_eof)? == end;
        self.at += usize::from(is_empty);
        Ok(!is_empty)
    }

    /// Skips the comma or the end after an entry.
    #[inline]
    fn has_next(&mut self, end: u8, at_eof: &'static str, unexpected: &'static str) -> ParseResult<bool> {
        match self.next().ok_or(at_eof)? {
            b',' if self.has_first(end, "EOF while parsing a value")? => Ok(true),
            b',' => Err("trailing comma"),
            byte if byte == end => Ok(false),
            _ => Err(unexpected),
        }
    }

    /// Reads a string after its first quote. The result is borrowed if the string has no escapes.
    #[inline]
    fn string(&mut self) -> ParseResult<Cow<'a, [u8]>> {
        let mut unescaped = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let length = rest.iter().position(|byte| packed::needs_escape(*byte)).unwrap_or(rest.len());
            self.at += rest.len().min(length + 1);
            match *rest.get(length).ok_or("EOF while parsing a string")? {
                b'"' if unescaped.is_empty() => return Ok(rest[..length].into()),
                b'"' => {
                    unescaped.extend_from_slice(&rest[..length]);
                    return Ok(unescaped.into());
                }
                b'\\' => {
                    unescaped.extend_from_slice(&rest[..length]);
                    unescape(self.text, &mut self.at, &mut unescaped)?;
                }
                _ => return Err("control character (\\u0000-\\u001F) found while parsing a string"),
            }
        }
    }

    /// Reads a number whose first byte is before the offset.
    fn number(&mut self, rounding: Option<Rounding>) -> ParseResult {
        let start = self.at - 1;
        self.at = start + usize::from(self.text[start] == b'-');
        let whole = self.digits()?;
        if whole.len() > 1 && whole[0] == b'0' {
            self.at -= whole.len() - 2;
            return Err("invalid number");
        }
        let fraction = if self.skip(b".") { self.digits()? } else { &[] };
        let has_exponent = self.skip(b"eE");
        if has_exponent {
            self.skip(b"+-");
            self.digits()?;
        }
        let text = &self.text[start..self.at];
        if rounding.is_none() && !has_exponent {
            if fraction.is_empty() && text != b"-0" {
                self.builder.number(&Number::of_digits(text.into()).ok_or("number out of range")?);
                return Ok(());
            }
            if is_shortest(whole, fraction) {
                self.builder.scalar(&packed::float_of_text(text));
                return Ok(());
            }
        }
        let mut float =
            Some(parse_float(text)).filter(|float| float.is_finite()).ok_or("number out of range")?;
        if let Some(rounding) = rounding {
            float = rounding
                .apply(float)
                .ok_or(rounding.precision.range_error())
                .inspect_err(|_| self.at += 1)?;
        }
        self.builder.number(&Number::Float(float));
        Ok(())
    }

    fn digits(&mut self) -> ParseResult<&'a [u8]> {
        let rest = &self.text[self.at..];
        let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count.max(1);
        match count {
            0 if rest.is_empty() => Err("EOF while parsing a value"),
            0 => Err("invalid number"),
            _ => Ok(&rest[..count]),
        }
    }

    /// Skips the next byte if it is one of these.
    #[inline]
    fn skip(&mut self, choices: &[u8]) -> bool {
        let is_found = self.text.get(self.at).is_some_and(|byte| choices.iter().any(|choice| choice == byte));
        self.at += usize::from(is_found);
        is_found
    }
}

/// Whether a float with these digits is certainly written in the same way.
fn is_shortest(whole: &[u8], fraction: &[u8]) -> bool {
    let has_final_zero = fraction.len() > 1 && fraction.ends_with(b"0");
    let needs_exponent = whole == b"0" && fraction.starts_with(b"00000");
    !fraction.is_empty()
        && whole.len() + fraction.len() <= EXACT_DIGITS_MAX
        && !has_final_zero
        && !needs_exponent
}

fn reason(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::TooDeep => "recursion limit exceeded",
        Refusal::TooLarge => "document size limit of 512 MiB exceeded",
    }
}

/// Reads the escape after a backslash, and appends its character.
pub fn unescape(text: &[u8], at: &mut usize, out: &mut Vec<u8>) -> Result<(), &'static str> {
    let letter = *text.get(*at).ok_or("EOF while parsing a string")?;
    *at += 1;
    let character = match letter {
        b'"' | b'\\' | b'/' => letter.into(),
        b'b' => '\x08',
        b'f' => '\x0c',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'u' => {
            let first = hex_unit(text, at)?;
            let mut second = 0;
            if (0xd800..0xdc00).contains(&first) {
                for expected in b"\\u" {
                    let byte = text.get(*at).ok_or("EOF while parsing a string")?;
                    *at += 1;
                    if byte != expected {
                        return Err("unexpected end of hex escape");
                    }
                }
                second = hex_unit(text, at)?;
            }
            let character = char::decode_utf16([first, second]).next().and_then(Result::ok);
            character.ok_or("lone leading surrogate in hex escape")?
        }
        _ => return Err("invalid escape"),
    };
    out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    Ok(())
}

fn hex_unit(text: &[u8], at: &mut usize) -> Result<u16, &'static str> {
    *at += 4;
    let digits = text.get(*at - 4..*at).ok_or("EOF while parsing a string")?;
    let add = |unit: u16, digit: &u8| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16);
    digits.iter().try_fold(0, add).ok_or("invalid escape")
}
