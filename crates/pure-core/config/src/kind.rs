//! The type and the properties of a directive, as in its row of the table.

/// The type of a directive's value, with its bounds.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// `yes` or `no`.
    Bool,
    /// One of the listed words. Case does not matter.
    Choice(&'static [&'static str]),
    /// A decimal number.
    Integer {
        /// The smallest value.
        lower: i128,
        /// The largest value.
        upper: i128,
    },
    /// A number of bytes with an optional unit. `1k` is 1000 and `1kb` is 1024.
    /// `m` and `g` follow the same rule.
    Memory {
        /// The smallest value.
        lower: i128,
        /// The largest value.
        upper: i128,
    },
    /// Bytes as in [`Kind::Memory`], or a percentage of maxmemory from `0%` to `100%`.
    MemoryOrPercent,
    /// Bytes as in [`Kind::Memory`], or a percentage of the available memory.
    MemoryOrShare,
    /// An octal number, as for file permissions.
    Octal {
        /// The smallest value.
        lower: i128,
        /// The largest value.
        upper: i128,
    },
    /// Any text. The empty text is an ordinary value.
    Text(Check),
    /// Any text. The empty text means "not set", and CONFIG REWRITE then removes the line.
    OptionalText(Check),
    /// A special type, with its description.
    Special(&'static str),
}

/// A check for a text value. The error is the message for the operator.
pub type Check = fn(&[u8]) -> Result<(), &'static str>;

/// The check of a text without restrictions.
pub(crate) fn any_text(_text: &[u8]) -> Result<(), &'static str> {
    Ok(())
}

impl Kind {
    /// Adds the expected form of the value to an error text of Redis that does not mention it.
    pub(crate) fn explain(&self, text: &str) -> String {
        format!("{text} (expected: {})", self.describe())
    }

    /// The type in words, for documentation and error texts.
    pub fn describe(&self) -> String {
        match self {
            Self::Bool => "yes or no".into(),
            Self::Choice(names) => names.join(", "),
            Self::Integer { lower, upper } => format!("integer from {lower} to {upper}"),
            Self::Memory { lower, upper } => format!("bytes from {lower} to {upper}, with a unit if wanted"),
            Self::MemoryOrPercent => "bytes, or a percentage of maxmemory".into(),
            Self::MemoryOrShare => "bytes, or a percentage of the available memory".into(),
            Self::Octal { lower, upper } => format!("octal number from {lower:o} to {upper:o}"),
            Self::Text(_) => "text".into(),
            Self::OptionalText(_) => "text, or nothing".into(),
            Self::Special(words) => (*words).into(),
        }
    }
}

/// Properties of a directive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flags(u16);

impl Flags {
    /// No property.
    pub const NONE: Self = Self(0);
    /// CONFIG SET refuses to change the directive.
    pub const IMMUTABLE: Self = Self(1);
    /// CONFIG GET shows the directive only for its full name, not for patterns.
    pub const HIDDEN: Self = Self(1 << 1);
    /// CONFIG SET needs `enable-protected-configs`.
    pub const PROTECTED: Self = Self(1 << 2);
    /// The value is secret. Logs, the slow log and MONITOR must not show it.
    pub const SENSITIVE: Self = Self(1 << 3);
    /// CONFIG SET refuses to change the directive while the server loads a dataset.
    pub const DENIED_WHILE_LOADING: Self = Self(1 << 4);
    /// The directive takes several arguments. A single argument is split at its spaces.
    pub const MULTIPLE: Self = Self(1 << 5);
    /// CONFIG SET with the same value counts as a change, because the contents of the file may be different.
    pub const VOLATILE: Self = Self(1 << 6);
    /// Redis 7.2 does not have the directive, but patterns find it. A test compares all others with Redis.
    pub const NEWER: Self = Self(1 << 7);

    /// Whether all properties of `other` are set.
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns both sets of properties. Constants can use this function.
    pub(crate) const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
