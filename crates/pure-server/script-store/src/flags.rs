//! The flags that a script or function declares, such as `#!lua flags=no-writes,allow-stale`.

use shoal_protocol::ErrorReply;
use shoal_protocol::command::Flags;
use shoal_protocol::quoting::split_arguments;
use shoal_script::functions::FLAGS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScriptFlags(u8);

impl ScriptFlags {
    pub const NO_WRITES: Self = Self(1);
    /// The script runs even if memory is used up.
    pub const ALLOW_OOM: Self = Self(1 << 1);
    /// The script runs even if the data may be old.
    pub const ALLOW_STALE: Self = Self(1 << 2);
    /// The script does not run in a cluster.
    pub const NO_CLUSTER: Self = Self(1 << 3);
    /// The script may use keys of several slots.
    pub const ALLOW_CROSS_SLOT: Self = Self(1 << 4);
    /// The script has no shebang line. Each of its commands is checked separately.
    pub const UNDECLARED: Self = Self(1 << 5);

    /// The text of the script shows that it uses only the keys that its caller declares.
    pub const NAMES_ALL_KEYS: Self = Self(1 << 6);

    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    fn parse(names: &[impl AsRef<[u8]>]) -> Result<Self, Vec<u8>> {
        names.iter().try_fold(Self(0), |flags, name| {
            let name = name.as_ref();
            let position = FLAGS.iter().position(|known| known.as_bytes() == name);
            position.map(|position| Self(flags.0 | 1 << position)).ok_or_else(|| name.to_vec())
        })
    }

    /// Returns the flags of a registered function. The interpreter has checked their names.
    pub fn of_function(names: &[Vec<u8>]) -> Self {
        Self::parse(names).unwrap_or_default()
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        FLAGS.iter().enumerate().filter(move |(bit, _)| self.0 & 1 << bit != 0).map(|(_, name)| *name)
    }

    /// Replaces the flags from the command table with the flags that the script declares.
    pub fn of_command(self, command: Flags) -> Flags {
        if self.contains(Self::UNDECLARED) {
            return command;
        }
        let mut bits = command.0 & !(Flags::STALE.0 | Flags::DENYOOM.0 | Flags::WRITE.0);
        if self.contains(Self::NO_WRITES) {
            bits |= Flags::READONLY.0;
        } else {
            bits |= Flags::WRITE.0;
            if !self.contains(Self::ALLOW_OOM) {
                bits |= Flags::DENYOOM.0;
            }
        }
        if self.contains(Self::ALLOW_STALE) {
            bits |= Flags::STALE.0;
        }
        Flags(bits)
    }
}

/// The first line of a script, if it begins with `#!`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shebang {
    pub flags: ScriptFlags,
    /// The bytes before the end of the line, which Lua does not see.
    pub length: usize,
}

impl Shebang {
    /// Reads the first line.
    ///
    /// # Errors
    /// Returns an error for the client.
    pub fn read(script: &[u8]) -> Result<Self, ErrorReply> {
        if !script.starts_with(b"#!") {
            return Ok(Self { flags: ScriptFlags::UNDECLARED, length: 0 });
        }
        let Some(length) = script.iter().position(|&byte| byte == b'\n') else {
            return Err(ErrorReply::new("ERR Invalid script shebang"));
        };
        let words = split_arguments(&script[..length]).unwrap_or_default();
        let Some((engine, options)) = words.split_first() else {
            return Err(ErrorReply::new("ERR Invalid engine in script shebang"));
        };
        if !engine.eq_ignore_ascii_case(b"#!lua") {
            return Err(ErrorReply::with_words("ERR Unexpected engine in script shebang: {}", &[engine]));
        }
        let mut flags = ScriptFlags::default();
        for option in options {
            let Some(names) = option.strip_prefix(b"flags=") else {
                return Err(ErrorReply::with_words("ERR Unknown lua shebang option: {}", &[option]));
            };
            let names: Vec<&[u8]> = match names {
                [] => Vec::new(),
                names => names.split(|&byte| byte == b',').collect(),
            };
            let more = ScriptFlags::parse(&names).map_err(|name| {
                ErrorReply::with_words("ERR Unexpected flag in script shebang: {}", &[&name])
            })?;
            flags.0 |= more.0;
        }
        Ok(Self { flags, length })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_lines_are_read() {
        let read = |text: &str| Shebang::read(text.as_bytes());
        assert_eq!(read("return 1"), Ok(Shebang { flags: ScriptFlags::UNDECLARED, length: 0 }));
        assert_eq!(read("#!lua\nreturn 1"), Ok(Shebang { flags: ScriptFlags::default(), length: 5 }));
        assert_eq!(read("#!LUA\nreturn 1"), read("#!lua\nreturn 1"));
        let both = read("#!lua flags=no-writes,allow-stale\n").unwrap().flags;
        assert_eq!(both.names().collect::<Vec<_>>(), ["no-writes", "allow-stale"]);
        for (text, message) in [
            ("#!lua", "Invalid script shebang"),
            ("#!lua flags=x\n", "Unexpected flag in script shebang: x"),
            ("#!js\n", "Unexpected engine in script shebang: #!js"),
            ("#!lua x=1\n", "Unknown lua shebang option: x=1"),
            ("#!\"\n", "Invalid engine in script shebang"),
        ] {
            assert_eq!(read(text), Err(ErrorReply::from(format!("ERR {message}"))), "{text}");
        }
    }

    #[test]
    fn declared_flags_replace_those_of_the_command() {
        let command = Flags(Flags::NOSCRIPT.0 | Flags::STALE.0);
        assert_eq!(ScriptFlags::UNDECLARED.of_command(command), command);
        let names = |flags: ScriptFlags| flags.of_command(command).names().collect::<Vec<_>>().join(" ");
        assert_eq!(names(ScriptFlags::default()), "write denyoom noscript");
        assert_eq!(names(ScriptFlags::NO_WRITES), "readonly noscript");
        assert_eq!(names(ScriptFlags::ALLOW_OOM), "write noscript");
    }
}
