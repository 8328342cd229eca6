//! Keeps passwords, their hashes, keys and tokens in the process of the console.

use crate::text::bytes_of;
use shoal_protocol::secrets::SECRET_DIRECTIVES;
use shoal_protocol::value::Value;

const REDACTED: &[u8] = b"(redacted)";
/// Other servers and their modules have secret directives that Shoal does not know. Their names give them
/// away.
const SECRET_PARTS: [&str; 6] = ["pass", "pwd", "auth", "secret", "token", "credential"];
/// The directives whose names only look secret.
const OPEN_DIRECTIVES: [&str; 7] = [
    "cluster-secret-file",
    "cluster-secret-required",
    "key-memory-histograms",
    "tls-auth-clients",
    "tls-auth-clients-user",
    "tls-client-key-file",
    "tls-key-file",
];

/// Whether the page must not get the value of a directive.
pub(crate) fn is_secret(name: &[u8], value: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    let looks_secret = SECRET_PARTS.iter().any(|part| name.contains(part))
        || name.split(['-', '_', '.']).any(|word| word.ends_with("key"));
    let has_login =
        String::from_utf8_lossy(value).split_once("://").is_some_and(|(_, rest)| rest.contains('@'));
    SECRET_DIRECTIVES.contains(&name.as_str())
        || has_login
        || looks_secret && !OPEN_DIRECTIVES.contains(&name.as_str())
}

/// Replaces the secrets in the reply to a command, whose name has the form `config|get`.
pub(crate) fn redact(command: &str, reply: &mut Value) {
    let Value::Array(elements) = reply else { return };
    match command {
        "config|get" | "cluster|config" => {
            for [name, value] in elements.as_chunks_mut().0 {
                let text = bytes_of(value);
                if !text.is_empty() && is_secret(bytes_of(name), text) {
                    *value = Value::Simple(REDACTED.to_vec());
                }
            }
        }
        "acl|getuser" => {
            for [name, value] in elements.as_chunks_mut().0 {
                if let Value::Array(hashes) = value
                    && bytes_of(name) == b"passwords"
                {
                    hashes.fill(Value::Simple(REDACTED.to_vec()));
                }
            }
        }
        "acl|list" => {
            elements.iter_mut().for_each(|line| *line = Value::Bulk(without_hashes(bytes_of(line))));
        }
        _ => {}
    }
}

/// A line of ACL LIST has the word `user`, a name, and the rules.
fn without_hashes(line: &[u8]) -> Vec<u8> {
    let mut words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    for rule in words.iter_mut().skip(2).filter(|rule| rule.starts_with(b"#")) {
        *rule = REDACTED;
    }
    words.join(&b' ')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_directives_are_judged_by_their_names_and_values() {
        let unknown =
            ["ldap.search_bind_passwd", "llm.api-key", "llm.ApiKey", "vault-token", "s3.credentials"];
        for name in SECRET_DIRECTIVES.iter().chain(&unknown) {
            assert!(is_secret(name.as_bytes(), b"1"), "{name}");
        }
        for name in OPEN_DIRECTIVES.iter().chain(&["notify-keyspace-events", "tracking-table-max-keys"]) {
            assert!(!is_secret(name.as_bytes(), b"1"), "{name}");
        }
        assert!(is_secret(b"ldap.servers", b"ldap://joe:word@directory"));
        assert!(!is_secret(b"ldap.servers", b"ldap://directory"));
    }
}
