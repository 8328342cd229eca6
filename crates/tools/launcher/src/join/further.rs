//! The file of `--config`. The nodes read its lines as a part of another file, in their own directories.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use shoal_protocol::quoting::quote;
use shoal_protocol::secret_text::SecretText;

use crate::directives::Directives;
use crate::directory::COMMON_FILE;
use crate::error::{OrFail, Outcome};

/// The text of the file in UTF-8, with absolute paths for the included files that are found from here.
pub(super) fn read(file: &Path) -> Outcome<Vec<u8>> {
    let bytes = std::fs::read(file).or_fail(format!("cannot read {}", file.display()))?;
    let anchor = |line: &[u8]| {
        let path = Directives::parse(line).value("include").and_then(|name| find(&name, file));
        let text = path.map(|path| format!("include {}\n", quote(path.as_os_str().as_bytes())));
        text.map_or_else(|| line.to_vec(), String::into_bytes)
    };
    Ok(SecretText::read(&bytes).secret.split_inclusive(|byte| *byte == b'\n').flat_map(anchor).collect())
}

/// Makes the error in the log of a node name the line of this file, if the file has the refused line.
pub(super) fn name_line(file: &Path, log: &str) -> Option<String> {
    let (before, rest) = log.split_once(&format!("../{COMMON_FILE}, at line "))?;
    let after = rest.split_once('\n')?.1;
    let refused = after.lines().next()?.trim().strip_prefix(">>> '")?.strip_suffix('\'')?;
    // A pipe can be read only once.
    let bytes = file.is_file().then(|| std::fs::read(file))?.ok()?;
    let text = SecretText::read(&bytes).secret;
    let skipped =
        bytes.iter().take_while(|byte| byte.is_ascii_whitespace()).filter(|byte| **byte == b'\n').count();
    let number =
        1 + skipped + String::from_utf8_lossy(&text).lines().position(|line| line.trim() == refused)?;
    Some(format!("{before}{}, at line {number}\n{after}", file.display()))
}

/// Looks for a relative name in the working directory, as Redis does, and then beside the including file.
fn find(name: &[u8], file: &Path) -> Option<PathBuf> {
    let path = Some(Path::new(OsStr::from_bytes(name))).filter(|path| path.is_relative())?;
    let is_pattern = |part: &&Path| part.as_os_str().as_bytes().iter().any(|byte| b"*?[".contains(byte));
    let fixed = path.ancestors().find(|part| !is_pattern(part))?;
    // A name such as `*.conf` stays relative. It could match the files of the node, or the including file.
    let is_found = |base: &&Path| !fixed.as_os_str().is_empty() && base.join(fixed).exists();
    let base = [Path::new("."), file.parent()?].into_iter().find(is_found)?;
    std::path::absolute(base.join(path)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_beside_the_file_are_included() {
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join("all.conf");
        let root = scratch.path().display();
        std::fs::create_dir(scratch.path().join("parts")).unwrap();
        std::fs::write(&file, "include parts/*.conf\ninclude all.conf\r\ninclude of-the-node.conf").unwrap();
        let expected =
            format!("include \"{root}/parts/*.conf\"\ninclude \"{root}/all.conf\"\ninclude of-the-node.conf");
        assert_eq!(String::from_utf8(read(&file).unwrap()).unwrap(), expected);
    }
}
