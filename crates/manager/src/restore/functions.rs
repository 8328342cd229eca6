//! Restores the function libraries of a backup. Every snapshot contains them, and every primary of the cluster gets them.

use super::Existing;
use crate::client::{CallError, Cluster, Member};
use crate::equipment::{Library, libraries};
use crate::error::{Step, fail};
use crate::operator::log;
use shoal_protocol::quoting::split_arguments;
use std::collections::BTreeSet;

/// Loads libraries into every primary. Skips identical libraries that exist already. Returns the number of loads.
///
/// # Errors
/// A node has another library with the same name and `existing` refuses that, or the node refuses
/// the code.
pub(crate) fn restore_libraries(
    cluster: &mut Cluster,
    libraries: &BTreeSet<Vec<u8>>,
    existing: Existing,
) -> Step<usize> {
    let mut loaded = 0;
    if libraries.is_empty() {
        return Ok(loaded);
    }
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        let Some(present) = libraries_of(member)? else {
            log!(
                Warning,
                "*** Node {} does not know FUNCTION: {} function libraries of the backup are not restored there.\n",
                member.node.address(),
                libraries.len()
            );
            continue;
        };
        for code in libraries {
            let name = library_name(code);
            match present.iter().find(|(other, _)| *other == name) {
                Some((_, other)) if other == code || existing == Existing::Keep => continue,
                Some(_) if existing == Existing::Refuse => {
                    let address = member.node.address();
                    fail!(
                        "[ERR] Node {address} has another function library {name}.\n*** --cluster-replace puts the backup's in \
                         its place; FUNCTION DELETE {name} removes it."
                    );
                }
                _ => {}
            }
            member.call_or_complain(&[b"FUNCTION".as_slice(), b"LOAD", b"REPLACE", code])?;
            loaded += 1;
        }
    }
    log!(Information, ">>> {} function libraries, {loaded} loads\n", libraries.len());
    Ok(loaded)
}

/// Fails if [`restore_libraries`] would meet another library of the same name.
pub(super) fn refuse_other_libraries(
    cluster: &mut Cluster,
    libraries: &BTreeSet<Vec<u8>>,
    existing: Existing,
) -> Step {
    let is_needed = existing == Existing::Refuse && !libraries.is_empty();
    for member in cluster.members.iter_mut().filter(|member| is_needed && !member.node.is_replica()) {
        for (name, present) in libraries_of(member)?.unwrap_or_default() {
            if libraries.iter().any(|code| library_name(code) == name && *code != present) {
                fail!(
                    "{} has another function library {name}. --replace overwrites it, and --keep-existing leaves it.",
                    member.node.address()
                );
            }
        }
    }
    Ok(())
}

/// The names and code of a node's libraries. `None` if the node does not support functions.
fn libraries_of(member: &mut Member) -> Step<Option<Vec<Library>>> {
    match libraries(member) {
        Ok(listed) => Ok(Some(listed)),
        Err(CallError::Refused(text)) if text.contains("unknown command") => Ok(None),
        Err(error) => fail!("[ERR] Node {}: {error}", member.node.address()),
    }
}

/// The name in the first line of a library, `#!lua name=NAME`. Servers accept quotes there, and `name` in any case.
pub fn library_name(code: &[u8]) -> String {
    let first = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let words = split_arguments(first).unwrap_or_default();
    let mut options = words.iter().filter_map(|word| word.split_at_checked(b"name=".len()));
    let name = options.find(|(key, _)| key.eq_ignore_ascii_case(b"name=")).map(|(_, name)| name);
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::library_name;

    #[test]
    fn names_of_libraries() {
        for (code, name) in [
            (&b"#!lua name=mylib\nredis.register_function('f', f)"[..], "mylib"),
            (b"#!lua   name=other \r\n", "other"),
            (b"#!LUA NAME=upper\n", "upper"),
            (b"#!lua name=\"quoted\"\n", "quoted"),
            (b"#!lua 'name=whole'\n", "whole"),
            (b"return 1", ""),
        ] {
            assert_eq!(library_name(code), name);
        }
    }
}
