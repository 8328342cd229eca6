//! Restores the function libraries of a backup. Every snapshot contains them, and every primary of the
//! cluster gets them.

use super::Existing;
use crate::client::{Cluster, LinkedNode};
use crate::error::{Outcome, fail};
use crate::node_settings::{Library, libraries};
use crate::operator::log;
use shoal_protocol::ErrorCode;
use shoal_protocol::quoting::split_arguments;
use std::collections::BTreeSet;

/// Loads libraries into every primary. Skips identical libraries that exist already.
/// Returns the number of loads.
///
/// # Errors
/// A node has another library with the same name and `existing` refuses that, or the node refuses
/// the code.
pub(crate) fn restore_libraries(
    cluster: &mut Cluster,
    libraries: &BTreeSet<Vec<u8>>,
    existing: Existing,
) -> Outcome<usize> {
    let mut loaded = 0;
    if libraries.is_empty() {
        return Ok(loaded);
    }
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        let Some(present) = libraries_of(member)? else {
            log!(
                cluster.operator,
                Warning,
                "*** Node {} does not know FUNCTION: {} function libraries of the backup are not restored there.\n",
                member.node.address(),
                libraries.len()
            );
            continue;
        };
        for code in libraries {
            let name = library_name(code);
            if let Some(conflict) = conflict(code, &present, libraries) {
                if existing != Existing::Keep {
                    fail!("[ERR] Node {}: {conflict}", member.node.address());
                }
                log!(
                    cluster.operator,
                    Warning,
                    "*** Node {} does not get the library {name}: {conflict}\n",
                    member.node.address()
                );
                continue;
            }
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
    log!(cluster.operator, Information, ">>> {} function libraries, {loaded} loads\n", libraries.len());
    Ok(loaded)
}

/// Fails if [`restore_libraries`] would meet another library of the same name, or with the same function.
pub(super) fn refuse_other_libraries(
    cluster: &mut Cluster,
    libraries: &BTreeSet<Vec<u8>>,
    existing: Existing,
) -> Outcome {
    let is_needed = existing != Existing::Keep && !libraries.is_empty();
    for member in cluster.members.iter_mut().filter(|member| is_needed && !member.node.is_replica()) {
        let present = libraries_of(member)?.unwrap_or_default();
        let address = member.node.address();
        if let Some(conflict) = libraries.iter().find_map(|code| conflict(code, &present, libraries)) {
            fail!(
                "{address}: {conflict} FUNCTION DELETE removes the present one, and --keep-existing leaves it."
            );
        }
        if existing != Existing::Refuse {
            continue;
        }
        for (name, present) in present {
            if libraries.iter().any(|code| library_name(code) == name && *code != present) {
                fail!(
                    "{address} has another function library {name}. --replace overwrites it, and --keep-existing leaves it."
                );
            }
        }
    }
    Ok(())
}

/// Describes a function of this library that a present library has too, if the backup does not replace that
/// one.
fn conflict(code: &[u8], present: &[Library], saved: &BTreeSet<Vec<u8>>) -> Option<String> {
    let own = function_names(code);
    let mut others = present.iter().filter(|(name, _)| saved.iter().all(|code| library_name(code) != *name));
    others.find_map(|(other, other_code)| {
        let function = function_names(other_code).into_iter().find(|function| own.contains(function))?;
        Some(format!(
            "the saved library {} and the present library {other} both have the function {function}.",
            library_name(code)
        ))
    })
}

/// The names that a library registers as literal texts. Only a server could find computed ones.
fn function_names(code: &[u8]) -> BTreeSet<String> {
    let code = String::from_utf8_lossy(code);
    let lines: Vec<&str> = code.lines().filter(|line| !line.trim_start().starts_with("--")).collect();
    let name = |call: &str| {
        let call = call.trim_start();
        let argument = match call.strip_prefix('(') {
            Some(arguments) if !arguments.trim_start().starts_with('{') => arguments,
            _ => call.split_once("function_name")?.1.trim_start().strip_prefix('=')?,
        };
        let (name, rest) = argument.trim_start().strip_prefix(['\'', '"'])?.split_once(['\'', '"'])?;
        (!rest.trim_start().starts_with("..")).then(|| name.to_ascii_lowercase())
    };
    lines.join("\n").split(".register_function").skip(1).filter_map(name).collect()
}

/// The names and code of a node's libraries. `None` if the node does not support functions.
fn libraries_of(member: &mut LinkedNode) -> Outcome<Option<Vec<Library>>> {
    match libraries(member) {
        Ok(listed) => Ok(Some(listed)),
        Err(error) if error.code() == Some(ErrorCode::UnknownCommand) => Ok(None),
        Err(error) => fail!("[ERR] Node {}: {error}", member.node.address()),
    }
}

/// The name in the first line of a library, `#!lua name=NAME`.
/// Servers accept quotes there, and `name` in any case.
pub fn library_name(code: &[u8]) -> String {
    let first = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let words = split_arguments(first).unwrap_or_default();
    let mut fields = words.iter().filter_map(|word| word.split_at_checked(b"name=".len()));
    let name = fields.find(|(key, _)| key.eq_ignore_ascii_case(b"name=")).map(|(_, name)| name);
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::{function_names, library_name};

    #[test]
    fn only_literal_names_of_functions_are_found() {
        let code = "redis.register_function('One', f)\nserver.register_function{callback = f, function_name = \"two\"}\n\
                    -- redis.register_function('old', f)\nredis.register_function('a' .. b, f)\nredis.register_function(c, f)";
        assert_eq!(Vec::from_iter(function_names(code.as_bytes())), ["one", "two"]);
    }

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
