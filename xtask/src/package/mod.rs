//! Makes what users install: a Debian package, an archive with the program, and a container image.
//!
//! ```text
//!   shoal --help ──► man pages, completions ─┐
//!   packaging/   ──► units, configuration  ──┼──► .deb
//!   the program  ────────────────────────────┴──► .tar.gz, image
//! ```

pub mod architecture;
mod check;
mod debian;
mod help;
mod image;
mod licences;
mod manual;
pub mod release;

pub use check::{can_check, check};

use architecture::{Architecture, Library, Tool, require};
use shoal_harness::{Outcome, process, workspace};
use std::path::{Path, PathBuf};
use std::process::Command;

#[derive(clap::Args)]
pub struct Options {
    /// The program to pack instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The processor that the packages are for [default: that of this machine]
    #[arg(long, value_name = "NAME", conflicts_with = "binary")]
    architecture: Option<Architecture>,
    /// The directory for the packages [default: target/packages]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// The tag of a release. Nothing is built unless it is that of the version, such as v1.2.3
    #[arg(long, value_name = "TAG")]
    tag: Option<String>,
}

/// What all packages contain.
struct Contents {
    binary: PathBuf,
    architecture: Architecture,
    version: String,
    /// The programs that the binary contains.
    programs: Vec<help::Program>,
}

/// Makes all packages, and names them.
pub fn run(options: Options) -> Outcome<()> {
    if let Some(tag) = &options.tag {
        release::check_tag(tag)?;
    }
    let output = match options.output {
        Some(output) => output,
        None => workspace::target_directory()?.join("packages"),
    };
    let binaries = match options.binary {
        Some(binary) => [binary.clone(), binary],
        None => {
            let architecture = options.architecture.unwrap_or(Architecture::NATIVE);
            can_build(architecture)?;
            [build(architecture, Library::Gnu)?, build(architecture, Library::Musl)?]
        }
    };
    for path in make([&binaries[0], &binaries[1]], &output)? {
        println!("{}", path.display());
    }
    Ok(())
}

/// Makes only the image, of a new build or of this program and the libraries that it needs.
pub fn runnable_image(binary: Option<PathBuf>, output: &Path) -> Outcome<PathBuf> {
    let binary = match binary {
        Some(binary) => binary,
        None => can_build(Architecture::NATIVE).and_then(|()| build(Architecture::NATIVE, Library::Musl))?,
    };
    image::make(&Contents::new(&binary, output.join("shoal"))?, output)
}

/// The tools that pack a program of this architecture.
fn packing_tools(architecture: Architecture) -> Vec<Tool> {
    let common = [
        ("dpkg-deb", "dpkg"),
        ("dpkg-shlibdeps", "dpkg-dev"),
        ("strip", "binutils"),
        ("/usr/share/zoneinfo/Etc/UTC", "tzdata"),
    ];
    let common = common.map(|(name, package)| Tool(name.to_owned(), package.to_owned()));
    common.into_iter().chain(architecture.cross_tools()).collect()
}

/// Names all that is missing, before the long builds begin.
fn can_build(architecture: Architecture) -> Outcome<()> {
    let mut tools = packing_tools(architecture);
    tools.extend([architecture.musl_compiler(), Tool(licences::MUSL.to_owned(), "musl-tools".to_owned())]);
    let mut faults: Vec<String> = require(&tools).err().into_iter().collect();
    for library in [Library::Gnu, Library::Musl] {
        if !architecture.has_standard_library(library) {
            let target = architecture.target(library);
            faults.push(format!(
                "missing: Rust's standard library for {target}. Run: rustup target add {target}"
            ));
        }
    }
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n")) }
}

fn build(architecture: Architecture, library: Library) -> Outcome<PathBuf> {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--profile", "dist", "--package", "shoal", "--bin", "shoal"]);
    let directory = architecture.select(library, &mut cargo);
    process::run(&mut cargo)?;
    Ok(workspace::target_directory()?.join(directory).join("dist/shoal"))
}

/// Makes the packages in a directory, with a program for Debian's libraries and one that needs none. Returns their paths.
fn make([native, portable]: [&Path; 2], output: &Path) -> Outcome<Vec<PathBuf>> {
    std::fs::create_dir_all(output).map_err(|error| format!("{}: {error}", output.display()))?;
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let native = Contents::new(native, work.path().join("native"))?;
    let portable = Contents::new(portable, work.path().join("portable"))?;
    Ok(vec![debian::make(&native, output)?, archive(&portable, output)?, image::make(&portable, output)?])
}

/// The program with its licences, man pages and completions.
fn archive(contents: &Contents, output: &Path) -> Outcome<PathBuf> {
    let name = format!("shoal-{}-{}-linux", contents.version, contents.architecture.name());
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let tree = Tree(work.path().join(&name));
    tree.copy(&contents.binary, "shoal", 0o755)?;
    tree.copy(&workspace::root().join("README.md"), "README.md", 0o644)?;
    tree.add_monitoring("monitoring")?;
    licences::write(&tree, ".", contents.architecture)?;
    contents.write_help(&tree, "man", "completions")?;
    let path = output.join(format!("{name}.tar.gz"));
    tar(work.path(), &name, &path)?;
    Ok(path)
}

impl Contents {
    /// Copies the program to `place`, without what only debuggers need. The names of functions stay, for crash reports.
    fn new(binary: &Path, place: PathBuf) -> Outcome<Self> {
        let architecture = Architecture::of(binary)?;
        require(&packing_tools(architecture))?;
        let mut strip = Command::new(architecture.tool("strip"));
        process::run(strip.args(["--strip-debug", "-o"]).arg(&place).arg(binary))?;
        let version = env!("CARGO_PKG_VERSION").to_owned();
        Ok(Self { programs: help::programs(&place, architecture)?, binary: place, architecture, version })
    }

    /// Writes the man pages, and the completions for three shells.
    fn write_help(&self, tree: &Tree, manual: &str, completions: &str) -> Outcome<()> {
        for program in &self.programs {
            tree.write(
                &format!("{manual}/{}.1", program.page()),
                manual::page(program, &self.version),
                0o644,
            )?;
        }
        for (shell, file) in [("bash", "shoal"), ("zsh", "_shoal"), ("fish", "shoal.fish")] {
            let text = help::completions(&self.binary, self.architecture, shell)?;
            tree.write(&format!("{completions}/{file}"), &text, 0o644)?;
        }
        Ok(())
    }
}

/// A directory that becomes a package.
struct Tree(PathBuf);

impl Tree {
    /// Adds the alert rules and the dashboard.
    fn add_monitoring(&self, directory: &str) -> Outcome<()> {
        let copy =
            |from, name| self.copy(&workspace::root().join(from), &format!("{directory}/{name}"), 0o644);
        copy(crate::kubernetes::chart::ALERTS, "alerts.yaml")?;
        copy(crate::dashboard::PATH, "dashboard.json")
    }

    fn copy(&self, from: &Path, to: &str, mode: u32) -> Outcome<()> {
        let bytes = std::fs::read(from).map_err(|error| format!("{}: {error}", from.display()))?;
        self.write(to, bytes, mode)
    }

    fn write(&self, path: &str, bytes: impl AsRef<[u8]>, mode: u32) -> Outcome<()> {
        use std::os::unix::fs::PermissionsExt as _;
        let path = self.0.join(path);
        let write = || {
            path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            std::fs::write(&path, bytes)?;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode))
        };
        write().map_err(|error| format!("{}: {error}", path.display()))
    }
}

/// Packs a directory. The same content always gives the same file.
fn tar(directory: &Path, name: &str, archive: &Path) -> Outcome<()> {
    let mut tar = Command::new("tar");
    tar.args([
        "--create",
        "--auto-compress",
        "--sort=name",
        "--mtime=@0",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
    ]);
    tar.arg("--file").arg(archive).arg("--directory").arg(directory).arg(name);
    process::run(&mut tar)
}
