//! One row of the table of directives, and the macro that reads the rows.

use crate::field::AnyField;
use crate::kind::{Flags, Kind};
use crate::reconfigure::Consequence;

/// The description of one directive.
pub struct Directive {
    /// The name of the directive.
    pub name: &'static str,
    /// An older name, which works everywhere but is never written.
    pub alias: Option<&'static str>,
    /// The title of the section in `docs/configuration.md`, if this row is its first.
    pub(crate) begins_section: Option<&'static str>,
    /// The type of its value.
    pub kind: Kind,
    /// The properties of the directive.
    pub flags: Flags,
    /// The purpose of the directive, in one or two sentences. `docs/configuration.md` shows this text.
    pub description: &'static str,
    /// The methods of [`crate::Reconfigure`] that run when CONFIG SET changes the directive.
    pub(crate) consequences: &'static [Consequence],
    pub(crate) field: &'static dyn AnyField,
}

/// Defines `Config` and `DIRECTIVES` from the rows of the table.
macro_rules! directives {
    ($($(section $section:literal;)? $(#[doc = $doc:literal])+ $field:ident: $type:ty = $default:expr,
        $name:literal $(/ $alias:literal)?, $kind:expr, [$($flag:ident)*] $(=> $($consequence:ident)+)?;)+) => {
        /// All settings of a server, one field per directive.
        #[derive(Debug, Clone, PartialEq)]
        pub struct Config {
            $($(#[doc = $doc])+ pub $field: $type,)+
            /// Settings that only configuration files can contain: renamed commands, users and the lines of
            /// Sentinel.
            pub file: FileDirectives,
            /// The memory that the process may use. [`Config::follow_memory`] sets it; 0 means unknown.
            pub available_memory_bytes: u64,
            /// The address space that the limits of the process leave at its start.
            /// `None` without such a limit.
            pub address_space_bytes: Option<u64>,
            /// The value of `maxmemory` in bytes, even if the directive has a percentage. 0 means no limit.
            pub maxmemory_bytes: u64,
        }

        impl Default for Config {
            fn default() -> Self {
                Self {
                    $($field: $default,)+
                    file: FileDirectives::default(),
                    available_memory_bytes: 0,
                    address_space_bytes: None,
                    maxmemory_bytes: 0,
                }
            }
        }

        pub(crate) static DIRECTIVES: &[Directive] = &[$(Directive {
            name: $name,
            alias: first_of(&[$($alias)?]),
            begins_section: first_of(&[$($section)?]),
            kind: $kind,
            flags: Flags::NONE $(.with(Flags::$flag))*,
            consequences: &[$($(Consequence::$consequence),+)?],
            description: concat!($($doc),+).trim_ascii(),
            field: &Field::<$type> { read: |config| &config.$field, write: |config| &mut config.$field },
        },)+];
    };
}

pub(super) use directives;

/// An optional text of a row, such as its alias.
pub(super) const fn first_of(texts: &[&'static str]) -> Option<&'static str> {
    match texts {
        [first, ..] => Some(first),
        [] => None,
    }
}
