//! Installs the Debian package into an empty directory, upgrades it, and removes it again.

use super::{Architecture, Tool, debian, licences, make, packing_tools, require};
use shoal_client::wait_for;
use shoal_harness::Outcome;
use shoal_harness::process::{caught, is_root, output};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The greatest exposure that `systemd-analyze security` may find in a unit, in tenths.
const EXPOSURE_MAX: &str = "20";
const LIMIT: Duration = Duration::from_secs(20);
/// What dpkg itself needs and leaves.
const BARE: [&str; 4] = ["etc", "usr/bin", "var/lib/dpkg/info", "var/log"];
const MONITORING: [&str; 2] = ["usr/share/shoal/alerts.yaml", "usr/share/shoal/dashboard.json"];
/// Modes and paths that the program needs in the image, as `tar` lists them.
const IN_IMAGE: &[(&str, &str)] =
    &[("drwxrwxrwt", "tmp/"), ("-rw-r--r--", "usr/share/zoneinfo/Europe/Berlin")];

/// Whether [`check`] can run on this machine.
///
/// # Errors
/// The reason why it cannot.
pub fn can_check() -> Result<(), String> {
    if !is_root() {
        return Err("the installation of the Debian package needs the rights of root".to_owned());
    }
    let mut tools = packing_tools(Architecture::NATIVE);
    let own = [("systemd-analyze", "systemd"), ("useradd", "passwd")];
    tools.extend(own.map(|(name, package)| Tool(name.to_owned(), package.to_owned())));
    require(&tools)
}

/// Packs a program and tries the packages out. Fails on a machine that [`can_check`] refuses.
///
/// # Errors
/// What is wrong with them.
pub fn check(binary: &Path) -> Outcome<String> {
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let packages = make([binary, binary], &work.path().join("packages"))?;
    let [package, archive, image] = packages.as_slice() else {
        return Err("a package is missing".to_owned());
    };
    for (file, wanted) in [
        (archive, "shoal-up.1"),
        (archive, licences::FILE),
        (archive, "monitoring/dashboard.json"),
        (image, "manifest.json"),
    ] {
        let list = output(Command::new("tar").arg("--list").arg("--file").arg(file))?;
        if !list.contains(wanted) {
            return Err(format!("{} lacks {wanted}: {list}", file.display()));
        }
    }
    check_image(image, work.path())?;
    check_units(work.path())?;
    let root = Root::new(work.path().join("root"))?;
    let before = root.files()?;
    root.dpkg(&["--install", &package.to_string_lossy()])?;
    if let Some(file) = MONITORING.iter().find(|file| !root.0.join(file).exists()) {
        return Err(format!("the Debian package lacks {file}"));
    }
    root.serve("set kept value")?;
    root.dpkg(&["--install", &package.to_string_lossy()])?;
    let answer = root.serve("get kept")?;
    if answer != "value" {
        return Err(format!("the upgrade has lost a key: {answer:?}"));
    }
    root.dpkg(&["--purge", "shoal"])?;
    let users = std::fs::read_to_string(root.0.join("etc/passwd")).map_err(|error| error.to_string())?;
    if !users.lines().any(|line| line.starts_with("shoal:")) {
        return Err("the purge has removed the user, so another one can get its backups".to_owned());
    }
    let left: Vec<String> = root.files()?.into_iter().filter(|file| !before.contains(file)).collect();
    if left.is_empty() {
        Ok(String::new())
    } else {
        Err(format!("left after the removal: {}", left.join(" ")))
    }
}

fn check_image(image: &Path, work: &Path) -> Outcome<()> {
    output(
        Command::new("tar")
            .arg("--extract")
            .arg("--file")
            .arg(image)
            .arg("--directory")
            .arg(work)
            .arg("./layer.tar"),
    )?;
    let list =
        output(Command::new("tar").args(["--list", "--verbose", "--file"]).arg(work.join("layer.tar")))?;
    for (mode, path) in IN_IMAGE {
        if !list.lines().any(|line| line.starts_with(mode) && line.ends_with(path)) {
            return Err(format!("the image lacks {path} with the mode {mode}"));
        }
    }
    Ok(())
}

fn check_units(work: &Path) -> Outcome<()> {
    for service in debian::SERVICES {
        let path = work.join(format!("{service}.service"));
        let unit = debian::unit(service)?;
        if !unit.lines().any(|line| line == "OOMPolicy=continue") {
            return Err(format!("{service} stops when the kernel kills one of its processes"));
        }
        std::fs::write(&path, unit).map_err(|error| error.to_string())?;
        let mut analyze = Command::new("systemd-analyze");
        analyze.args(["security", "--offline=yes", "--no-pager", &format!("--threshold={EXPOSURE_MAX}")]);
        let finished = caught(analyze.arg(&path), LIMIT)?;
        if !finished.success {
            return Err(finished.output);
        }
    }
    Ok(())
}

/// A directory in which dpkg installs.
struct Root(PathBuf);

impl Root {
    fn new(path: PathBuf) -> Outcome<Self> {
        for directory in BARE {
            std::fs::create_dir_all(path.join(directory)).map_err(|error| error.to_string())?;
        }
        for (file, text) in [
            ("etc/passwd", "root:x:0:0:root:/root:/bin/sh\n"),
            ("etc/group", "root:x:0:\n"),
            ("etc/shadow", ""),
            ("etc/gshadow", ""),
            ("var/lib/dpkg/status", ""),
        ] {
            std::fs::write(path.join(file), text).map_err(|error| error.to_string())?;
        }
        Ok(Self(path))
    }

    fn dpkg(&self, words: &[&str]) -> Outcome<()> {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg(format!("--root={}", self.0.display()));
        dpkg.args(["--force-script-chrootless", "--force-depends", "--force-not-root", "--log=/dev/null"]);
        let finished = caught(dpkg.args(words), LIMIT)?;
        if finished.success { Ok(()) } else { Err(format!("dpkg {}: {}", words.join(" "), finished.output)) }
    }

    /// Starts the installed server with its data, runs a command, and stops the server.
    fn serve(&self, command: &str) -> Outcome<String> {
        let shoal = self.0.join("usr/bin/shoal");
        let data = self.0.join("var/lib/shoal");
        let socket = data.join("socket");
        std::fs::set_permissions(&data, std::fs::Permissions::from_mode(0o700))
            .map_err(|error| error.to_string())?;
        // The root has no libraries, so the server runs outside of it.
        let configuration = std::fs::read_to_string(self.0.join("etc/shoal/server.conf"));
        let configuration = configuration.map_err(|error| error.to_string())?;
        let own = self.0.with_extension("conf");
        std::fs::write(&own, configuration.replace(" /var/", &format!(" {}/var/", self.0.display())))
            .map_err(|error| error.to_string())?;
        let mut server = Command::new(&shoal);
        server.arg("server").arg(own).args(["--port", "0", "--unixsocket"]).arg(&socket);
        server.stdout(std::process::Stdio::null());
        let mut server = server.spawn().map_err(|error| error.to_string())?;
        let socket = socket.to_string_lossy().into_owned();
        let ask = |words: &str| {
            let mut client = Command::new(&shoal);
            caught(client.args(["cli", "-s", &socket]).args(words.split(' ')), LIMIT)
        };
        let answer = wait_for("the installed server answers", LIMIT, || {
            ask(command).ok().filter(|finished| finished.success)
        });
        let stopped = ask("shutdown save");
        let _ = server.wait();
        stopped?;
        Ok(answer?.output.trim().to_owned())
    }

    /// All files, without the records of dpkg.
    fn files(&self) -> Outcome<Vec<String>> {
        let mut find = Command::new("find");
        find.current_dir(&self.0).args([".", "-path", "./var/lib/dpkg", "-prune", "-o", "-print"]);
        // useradd keeps copies of its files, such as passwd-.
        Ok(output(&mut find)?.lines().filter(|file| !file.ends_with('-')).map(str::to_owned).collect())
    }
}
