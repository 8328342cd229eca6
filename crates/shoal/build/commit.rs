//! Finds the commit of a source tree: in the file that `git archive` fills, or by asking git.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The file in which `git archive` writes the commit. `.gitattributes` names it too.
pub const ARCHIVED: &str = "crates/shoal/build/archived-commit";
/// The number of digits that are shown, as in Redis.
const DIGITS: usize = 8;

pub struct Found {
    /// `None` for a copy of the files, and on a machine without git.
    pub commit: Option<String>,
    /// The files that change with the commit. All exist, because a missing one makes cargo build again each time.
    pub sources: Vec<PathBuf>,
}

pub fn find(root: &Path) -> Found {
    let mut sources = vec![root.join(ARCHIVED)];
    let archived = std::fs::read_to_string(&sources[0]).ok().and_then(|text| shortened(&text));
    if archived.is_some() {
        return Found { commit: archived, sources };
    }
    // A packed branch has no file until its next commit, which the log of HEAD shows.
    let branch = parse(root, &["--symbolic-full-name", "HEAD"]);
    for name in ["HEAD", "logs/HEAD", "reftable"].into_iter().chain(branch.as_deref()) {
        sources.extend(parse(root, &["--git-path", name]).map(|path| root.join(path)));
    }
    sources.retain(|path| path.exists());
    Found { commit: parse(root, &["HEAD"]).and_then(|text| shortened(&text)), sources }
}

/// Runs `git rev-parse`. Without `--git-dir`, git would find the repository of another project around the tree.
fn parse(root: &Path, words: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    let output = git.current_dir(root).args(["--git-dir=.git", "rev-parse"]).args(words).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn shortened(commit: &str) -> Option<String> {
    commit
        .get(..DIGITS)
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .map(str::to_owned)
}
