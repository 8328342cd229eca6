//! Client programs in other languages, with their packages. Installed packages stay in the build directory
//! for the next run.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::{outside, succeed, workspace};

/// The time limit for one installation, in seconds.
const INSTALL_TIMEOUT_S: &str = "600";
/// The file in an installed directory with a copy of the files that it was installed from.
const STAMP: &str = "installed-from";
/// The directories of the package managers' own caches, by the variable that sets them.
const DOWNLOADS: [(&str, &str); 4] =
    [("PIP_CACHE_DIR", "pip"), ("npm_config_cache", "npm"), ("GOCACHE", "go-build"), ("GOMODCACHE", "go")];

/// The Java machine with settings for a quick start. It leaves no files in the directory for temporary files.
pub const JAVA: [&str; 5] =
    ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx256m"];

/// A directory or file below the end-to-end tests.
pub fn source(name: &str) -> PathBuf {
    workspace::root().join("crates/shoal/tests/end_to_end").join(name)
}

/// Installs the Python packages of a requirements file. Returns the directory for `PYTHONPATH`.
pub fn python_packages(name: &str, requirements: &Path) -> PathBuf {
    installed(name, &[requirements.to_path_buf()], |directory| {
        let (target, file) = (directory.to_str().unwrap(), requirements.to_str().unwrap());
        let mut line = vec!["python3", "-m", "pip", "install", "--quiet", "--root-user-action=ignore"];
        line.extend(["--require-hashes", "--no-deps", "--no-compile", "--target", target, "-r", file]);
        install(&line, directory, "install Python with pip");
    })
}

/// Unpacks the source package that a requirements file names. `packages` has what pip needs to read it.
/// Returns its directory.
pub fn python_source(name: &str, requirements: &Path, packages: &Path) -> PathBuf {
    installed(name, &[requirements.to_path_buf()], |directory| {
        let path = format!("PYTHONPATH={}", packages.display());
        let mut line = vec!["env", &path, "python3", "-m", "pip", "download", "--quiet", "--no-deps"];
        line.extend([
            "--no-binary=:all:",
            "--no-build-isolation",
            "--require-hashes",
            "-r",
            requirements.to_str().unwrap(),
        ]);
        install(&line, directory, "install Python with pip");
        let archive = &files(directory)[0];
        install(
            &["tar", "-xzf", archive.to_str().unwrap(), "--strip-components=1"],
            directory,
            "apt-get install tar",
        );
    })
}

/// Installs a JavaScript program with the packages of its lock file. Returns the path of the program.
pub fn node_program(project: &str, program: &str) -> PathBuf {
    node_project(&project.replace('/', "-"), &source(project)).join(program)
}

/// Installs the files of the directory `source` with the packages of its lock file. Returns the new
/// directory.
pub fn node_project(name: &str, source: &Path) -> PathBuf {
    let files = files(source);
    installed(name, &files, |directory| {
        for file in &files {
            fs::copy(file, directory.join(file.file_name().unwrap())).unwrap();
        }
        let line = ["npm", "ci", "--loglevel=error", "--ignore-scripts", "--no-audit", "--no-fund"];
        install(&line, directory, "install Node.js");
    })
}

/// Builds a Go module. Returns the path of the program.
pub fn go_program(project: &str) -> PathBuf {
    let source = source(project);
    let directory = installed(&project.replace('/', "-"), &files(&source), |directory| {
        let program = directory.join("program");
        let line = ["go", "build", "-buildvcs=false", "-mod=readonly", "-o", program.to_str().unwrap(), "."];
        install(&line, &source, "install Go");
    });
    directory.join("program")
}

/// Builds a Maven project. Returns the class path of one of its modules.
pub fn java_program(project: &str, module: &str) -> String {
    let source = source(project);
    let directory = installed(&project.replace('/', "-"), &files(&source), |directory| {
        let repository = format!("-Dmaven.repo.local={}", cache().join("downloads/maven").display());
        let work = format!("-Dwork={}", directory.display());
        let line = ["mvn", "-q", "-B", &repository, &work, "compile", "dependency:copy-dependencies"];
        install(&line, &source, "install Java and Maven");
    });
    format!("{0}/classes:{0}/lib/*", directory.join(module).display())
}

/// The directory for installed packages, built programs and downloads.
fn cache() -> PathBuf {
    let directory = succeed(workspace::target_directory()).join("clients");
    fs::create_dir_all(&directory).unwrap();
    directory
}

/// The directory with this name in the cache. `install` fills it when it is missing, or when `files` have
/// changed.
fn installed(name: &str, files: &[PathBuf], install: impl FnOnce(&Path)) -> PathBuf {
    let directory = cache().join(outside(name));
    let lock = File::create(cache().join(format!("{name}.lock"))).unwrap();
    lock.lock().unwrap();
    let source: Vec<u8> = files.iter().flat_map(|file| fs::read(file).unwrap()).collect();
    if fs::read(directory.join(STAMP)).ok().as_ref() != Some(&source) {
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).unwrap();
        install(&directory);
        fs::write(directory.join(STAMP), source).unwrap();
    }
    directory
}

/// Returns all files below a directory, in alphabetical order.
pub fn files(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.into_iter().flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Runs a package manager, which must succeed. `origin` says how to get it.
fn install(line: &[&str], directory: &Path, origin: &str) {
    let program = line[0];
    let probe = Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    assert!(
        probe.is_ok(),
        "`{program}` is missing. See `cargo xtask test --install --only tools`, or {origin}."
    );
    let mut command = Command::new("timeout");
    command.arg(INSTALL_TIMEOUT_S).args(line).current_dir(directory).stdin(Stdio::null());
    for (variable, name) in DOWNLOADS {
        command.env(variable, cache().join("downloads").join(name));
    }
    // Go makes its module cache read-only by default. Then `cargo clean` cannot delete it.
    let output = command.env("GOFLAGS", "-modcacherw").output().unwrap();
    assert!(
        output.status.success(),
        "`{}` failed in {} ({}). If it could not fetch a package, check the connection to the package registry \
         and repeat the test.\n{}",
        line.join(" "),
        directory.display(),
        output.status,
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
}
