//! The processors that Shoal runs on, with their names and their tools on Debian.

use shoal_harness::{Outcome, process};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The place of the machine type in the header of an ELF file, and its values.
const MACHINE_OFFSET: usize = 18;
const MACHINE_X86_64: u16 = 62;
const MACHINE_AARCH64: u16 = 183;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Architecture {
    #[value(name = "x86_64", alias = "amd64")]
    X86_64,
    #[value(alias = "arm64")]
    Aarch64,
}

/// The C library of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// The library of the system.
    Gnu,
    /// The program contains the library. It uses about a tenth more CPU time, so the Debian package has the other kind.
    Musl,
}

/// A program on the PATH or an absolute path, and the Debian package that has it.
pub struct Tool(pub String, pub String);

impl Architecture {
    /// The architecture of this machine.
    pub const NATIVE: Self = if cfg!(target_arch = "aarch64") { Self::Aarch64 } else { Self::X86_64 };

    /// Reads the architecture of a program.
    pub fn of(binary: &Path) -> Outcome<Self> {
        let mut header = [0; MACHINE_OFFSET + 2];
        let read = std::fs::File::open(binary).and_then(|mut file| file.read_exact(&mut header));
        read.map_err(|error| format!("{}: {error}", binary.display()))?;
        let machine = u16::from_le_bytes([header[MACHINE_OFFSET], header[MACHINE_OFFSET + 1]]);
        match (header.starts_with(b"\x7fELF"), machine) {
            (true, MACHINE_X86_64) => Ok(Self::X86_64),
            (true, MACHINE_AARCH64) => Ok(Self::Aarch64),
            _ => Err(format!("{} is not a Linux program for x86_64 or aarch64", binary.display())),
        }
    }

    /// The name that `uname -m` prints.
    pub fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        }
    }

    /// The name in Debian packages and container images.
    pub fn debian_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    pub fn is_native(self) -> bool {
        self == Self::NATIVE
    }

    /// The name of Rust's target.
    pub fn target(self, library: Library) -> String {
        format!("{}-unknown-linux-{}", self.name(), if library == Library::Gnu { "gnu" } else { "musl" })
    }

    /// The name of a program of gcc or binutils, such as `strip`, for this architecture.
    pub fn tool(self, name: &str) -> String {
        if self.is_native() { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.name()) }
    }

    /// The directory with the libraries of this architecture on another one.
    pub fn system_root(self) -> String {
        format!("/usr/{}-linux-gnu", self.name())
    }

    /// The tools that build and run programs of this architecture on another one.
    pub fn cross_tools(self) -> Vec<Tool> {
        if self.is_native() {
            return Vec::new();
        }
        let suffix = format!("{}-linux-gnu", self.name().replace('_', "-"));
        vec![
            Tool(self.tool("gcc"), format!("gcc-{suffix}")),
            Tool(self.tool("strip"), format!("binutils-{suffix}")),
            Tool(self.system_root() + "/include/stdio.h", format!("libc6-dev-{}-cross", self.debian_name())),
            self.emulator(),
        ]
    }

    pub fn emulator(self) -> Tool {
        Tool(format!("qemu-{}", self.name()), "qemu-user".to_owned())
    }

    pub fn musl_compiler(self) -> Tool {
        if self.is_native() {
            Tool("musl-gcc".to_owned(), "musl-tools".to_owned())
        } else {
            Tool(format!("{}-linux-musl-gcc", self.name()), format!("musl-dev:{}", self.debian_name()))
        }
    }

    /// Creates a command that runs a program of this architecture.
    pub fn command(self, binary: &Path) -> Command {
        if self.is_native() {
            return Command::new(binary);
        }
        let mut emulator = Command::new(self.emulator().0);
        emulator.args(["-L", &self.system_root()]).arg(binary);
        emulator
    }

    /// Whether the compiler has the standard library for this target.
    pub fn has_standard_library(self, library: Library) -> bool {
        let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        rustc.args(["--print", "target-libdir", "--target", &self.target(library)]);
        process::output(&mut rustc).is_ok_and(|directory| Path::new(directory.trim()).exists())
    }

    /// Gives cargo the target with its compiler and linker. Returns the directory of its output, below the target directory.
    pub fn select(self, library: Library, cargo: &mut Command) -> PathBuf {
        if self.is_native() && library == Library::Gnu {
            return PathBuf::new();
        }
        let target = self.target(library);
        let suffix = target.replace('-', "_");
        cargo.args(["--target", &target]);
        if library == Library::Musl {
            cargo.env(format!("CC_{suffix}"), self.musl_compiler().0);
            if self == Self::Aarch64 {
                // The helpers for atomic operations in Debian's libgcc call a function that only glibc has.
                cargo.env(format!("CFLAGS_{suffix}"), "-mno-outline-atomics");
            }
        }
        if !self.is_native() {
            cargo.env(format!("CARGO_TARGET_{}_LINKER", suffix.to_uppercase()), self.tool("gcc"));
        }
        target.into()
    }
}

/// Checks that tools exist. The error names all missing ones, and the command that installs them.
pub fn require(tools: &[Tool]) -> Outcome<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // An absolute path replaces the directory.
    let exists = |name: &str| std::env::split_paths(&path).any(|directory| directory.join(name).exists());
    let (names, mut packages): (Vec<&str>, Vec<&str>) =
        tools.iter().filter(|tool| !exists(&tool.0)).map(|tool| (tool.0.as_str(), tool.1.as_str())).unzip();
    if names.is_empty() {
        return Ok(());
    }
    packages.dedup();
    let foreign = packages.iter().find_map(|package| Some(package.split_once(':')?.1));
    let before = foreign.map(|name| format!("dpkg --add-architecture {name} && apt-get update && "));
    Err(format!(
        "missing: {}. On Debian, run as root: {}apt-get install {}",
        names.join(", "),
        before.unwrap_or_default(),
        packages.join(" ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_names_its_architecture() {
        let own = std::env::current_exe().unwrap();
        assert_eq!(Architecture::of(&own), Ok(Architecture::NATIVE));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\xb7\0").unwrap();
        assert_eq!(Architecture::of(file.path()), Ok(Architecture::Aarch64));
        std::fs::write(&file, "#!/bin/sh\nexec shoal \"$@\"\n").unwrap();
        assert!(Architecture::of(file.path()).unwrap_err().ends_with("for x86_64 or aarch64"));
    }

    #[test]
    fn missing_tools_are_named_with_their_packages() {
        let tool = |name: &str, package: &str| Tool(name.to_owned(), package.to_owned());
        assert_eq!(require(&[tool("sh", "dash"), tool("/bin/sh", "dash")]), Ok(()));
        assert_eq!(
            require(&[tool("sh", "dash"), tool("no-such-tool", "one"), tool("/no/file", "two:arm64")]),
            Err("missing: no-such-tool, /no/file. On Debian, run as root: dpkg --add-architecture arm64 && \
                 apt-get update && apt-get install one two:arm64"
                .to_owned())
        );
    }
}
