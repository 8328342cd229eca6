//! Parsing, display and rewriting of simple values.

use shoal_protocol::number::parse_i64;
use shoal_protocol::quoting::quote;

use crate::kind::Kind;
use crate::number::{format_memory, parse_memory};

/// The source of new arguments. Only `save` and `dir` treat the sources differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A line of a configuration file or of the command line.
    File,
    /// CONFIG SET.
    Command,
}

/// One line that CONFIG REWRITE writes for a directive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RewrittenLine {
    /// The line without its end.
    pub text: String,
    /// Whether the line is added if the old file has no line for the directive.
    pub is_forced: bool,
}

impl RewrittenLine {
    pub fn new(name: &str, value: impl std::fmt::Display, is_forced: bool) -> Self {
        Self { text: format!("{name} {value}"), is_forced }
    }
}

/// A value that a directive can have.
pub(crate) trait Value: Clone + PartialEq {
    /// Sets the value from new arguments. On an error the value is unchanged, and the text is the reason.
    fn assign(&mut self, kind: &Kind, arguments: &[Vec<u8>], source: Source) -> Result<(), String>;

    /// The value as CONFIG GET prints it.
    fn show(&self, kind: &Kind) -> Vec<u8>;

    /// The lines that CONFIG REWRITE writes. An empty list removes the directive from the file.
    fn rewrite(&self, name: &str, default: &Self, kind: &Kind) -> Vec<RewrittenLine> {
        vec![RewrittenLine::new(name, String::from_utf8_lossy(&self.show(kind)), self != default)]
    }

    /// The lines that CONFIG REWRITE writes after an `include` line, so that the value counts instead of
    /// `included`.
    fn rewrite_after_include(&self, name: &str, included: &Self, kind: &Kind) -> Vec<RewrittenLine> {
        let lines = self.rewrite(name, included, kind);
        if lines.is_empty() {
            // Without the included files, a missing line would mean the empty value.
            return vec![RewrittenLine::new(name, "\"\"", true)];
        }
        lines
    }
}

/// Returns the argument if there is exactly one.
pub(crate) fn single<'a>(kind: &Kind, arguments: &'a [Vec<u8>]) -> Result<&'a [u8], String> {
    match arguments {
        [argument] => Ok(argument),
        _ => Err(kind.explain("wrong number of arguments")),
    }
}

impl Value for bool {
    fn assign(&mut self, kind: &Kind, arguments: &[Vec<u8>], _source: Source) -> Result<(), String> {
        *self = match single(kind, arguments)?.to_ascii_lowercase().as_slice() {
            b"yes" => true,
            b"no" => false,
            _ => return Err("argument must be 'yes' or 'no'".into()),
        };
        Ok(())
    }

    fn show(&self, _kind: &Kind) -> Vec<u8> {
        if *self { b"yes".to_vec() } else { b"no".to_vec() }
    }
}

impl Value for Vec<u8> {
    fn assign(&mut self, kind: &Kind, arguments: &[Vec<u8>], _source: Source) -> Result<(), String> {
        let argument = single(kind, arguments)?;
        if let Kind::Text(check) | Kind::OptionalText(check) = kind {
            check(argument)?;
        }
        *self = argument.to_vec();
        Ok(())
    }

    fn show(&self, _kind: &Kind) -> Vec<u8> {
        self.clone()
    }

    fn rewrite(&self, name: &str, default: &Self, kind: &Kind) -> Vec<RewrittenLine> {
        if self.is_empty() && matches!(kind, Kind::OptionalText(_)) {
            return Vec::new();
        }
        vec![RewrittenLine::new(name, quote(self), self != default)]
    }
}

impl Value for String {
    fn assign(&mut self, kind: &Kind, arguments: &[Vec<u8>], source: Source) -> Result<(), String> {
        let mut bytes = Vec::new();
        bytes.assign(kind, arguments, source)?;
        if bytes.contains(&0) {
            // These texts are names of files, hosts and the like, which the system ends at a NUL byte.
            return Err("argument must not contain a NUL byte".into());
        }
        *self = String::from_utf8(bytes).map_err(|_| "argument must be valid UTF-8 text")?;
        Ok(())
    }

    fn show(&self, _kind: &Kind) -> Vec<u8> {
        self.clone().into_bytes()
    }

    fn rewrite(&self, name: &str, default: &Self, kind: &Kind) -> Vec<RewrittenLine> {
        self.clone().into_bytes().rewrite(name, &default.clone().into_bytes(), kind)
    }
}

/// Parses a number of one of the numeric kinds and checks its bounds.
fn parse_number(kind: &Kind, argument: &[u8]) -> Result<i128, String> {
    let parsed = match kind {
        // A few sizes can be -1.
        Kind::Memory { lower, .. } => parse_memory(argument)
            .map(i128::from)
            .or_else(|| parse_i64(argument).map(i128::from).filter(|number| (*lower..0).contains(number)))
            .ok_or(crate::number::NOT_A_MEMORY_VALUE),
        Kind::Octal { .. } => std::str::from_utf8(argument)
            .ok()
            .and_then(|text| i64::from_str_radix(text, 8).ok())
            .map(i128::from)
            .ok_or("argument couldn't be parsed as an octal number"),
        _ => parse_i64(argument).map(i128::from).ok_or("argument couldn't be parsed into an integer"),
    };
    let number = parsed?;
    match kind {
        Kind::Integer { lower, upper } | Kind::Memory { lower, upper }
            if number < *lower || number > *upper =>
        {
            Err(format!("argument must be between {lower} and {upper} inclusive"))
        }
        Kind::Octal { lower, upper } if number < *lower || number > *upper => {
            Err(format!("argument must be between {lower:o} and {upper:o} inclusive"))
        }
        _ => Ok(number),
    }
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Value for $number {
            fn assign(&mut self, kind: &Kind, arguments: &[Vec<u8>], _source: Source) -> Result<(), String> {
                let number = parse_number(kind, single(kind, arguments)?)?;
                // The bounds of each row fit into its type. A test checks this for all rows.
                *self = <$number>::try_from(number).map_err(|_| "argument is out of range")?;
                Ok(())
            }

            fn show(&self, kind: &Kind) -> Vec<u8> {
                match kind {
                    Kind::Octal { .. } => format!("{self:o}"),
                    _ => self.to_string(),
                }
                .into_bytes()
            }

            fn rewrite(&self, name: &str, default: &Self, kind: &Kind) -> Vec<RewrittenLine> {
                let shown = match (kind, u64::try_from(*self)) {
                    (Kind::Memory { .. }, Ok(bytes)) => format_memory(bytes),
                    (Kind::Octal { .. }, _) => format!("{self:o}"),
                    _ => self.to_string(),
                };
                vec![RewrittenLine::new(name, shown, self != default)]
            }
        }
    )*};
}

numbers!(u16, u32, u64, i32, i64);
