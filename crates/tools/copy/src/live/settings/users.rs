//! The users of a source, and their differences at the destination.

use super::read_servers;
use crate::links::{Link, version_in};
use crate::side::Side;
use shoal_acl::Users;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;
use shoal_source::Outcome;
use std::collections::{BTreeMap, BTreeSet};

/// The first version of Redis with users.
const ACL_VERSION: [u32; 3] = [6, 0, 0];
/// Servers show these rules or leave them out, depending on their version. They change no permission.
const WITHOUT_EFFECT: [&[u8]; 2] = [b"sanitize-payload", b"skip-sanitize-payload"];

/// A user that the destination lacks, or that has other rules there.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub name: Vec<u8>,
    /// The rules of the source, with the hashes of its passwords.
    pub rules: Rules,
    pub text: String,
    /// The reason why the user must not be copied.
    pub obstacle: Option<&'static str>,
}

/// The users of one server.
#[derive(Default)]
pub(super) struct Accounts {
    /// `None` means that Shoal cannot read the rules.
    by_name: BTreeMap<Vec<u8>, Option<Rules>>,
    /// The users as which the copy and the replicas log in there.
    in_use: BTreeSet<Vec<u8>>,
}

/// The words of a user's line after its name.
pub(super) type Rules = Vec<Vec<u8>>;

/// Reads the primaries of a side, and with `includes_replicas` its other known servers that answer.
///
/// # Errors
/// A primary cannot be reached, or refuses ACL LIST.
pub(super) fn read(side: &mut Side, includes_replicas: bool) -> Outcome<Vec<Accounts>> {
    read_servers(side, includes_replicas, |link, _| read_one(link))
}

/// Returns one difference for each user of the source.
pub(super) fn compare(source: &[Accounts], destination: &[Accounts]) -> Vec<Difference> {
    let users = BTreeMap::from_iter(source.iter().flat_map(|accounts| &accounts.by_name));
    users
        .into_iter()
        .filter_map(|(name, rules)| compare_one(name, rules.as_ref(), source, destination))
        .collect()
}

fn compare_one(
    name: &[u8],
    rules: Option<&Rules>,
    source: &[Accounts],
    destination: &[Accounts],
) -> Option<Difference> {
    let differs = |accounts: &&Accounts| {
        rules.is_none() || accounts.by_name.get(name).and_then(Option::as_ref) != rules
    };
    let other = destination.iter().find(differs)?;
    let text = if other.by_name.contains_key(name) {
        format!("The user {} has other passwords or permissions at the destination.", quote(name))
    } else {
        format!("The destination lacks the user {}.", quote(name))
    };
    let obstacle = if rules.is_none() {
        Some("Shoal cannot read its rules")
    } else if source.iter().any(|accounts| differs(&accounts)) {
        Some("the primaries of the source have different rules for it")
    } else if destination.iter().any(|accounts| accounts.in_use.contains(name)) {
        Some("replicas and tools log in with it, so change it or the clients yourself")
    } else {
        None
    };
    Some(Difference { name: name.to_vec(), rules: rules.cloned().unwrap_or_default(), text, obstacle })
}

fn read_one(link: &mut Link) -> Outcome<Accounts> {
    let mut accounts = Accounts::default();
    if !link.is_shoal && version_in(&link.client.text(&["INFO", "server"])?) < Some(ACL_VERSION) {
        return Ok(accounts);
    }
    let lines = link.client.run(&["ACL", "LIST"])?;
    let lines = lines.as_elements().unwrap_or_default().iter().filter_map(Value::as_bytes);
    accounts.by_name.extend(lines.filter_map(parse));
    let own = link.client.call(&["ACL", "WHOAMI"])?;
    let of_replicas = link.client.call(&["CONFIG", "GET", "masteruser"])?;
    let names = [own.as_bytes(), of_replicas.field("masteruser").and_then(Value::as_bytes)];
    accounts.in_use.extend(names.into_iter().flatten().chain([shoal_acl::DEFAULT_NAME]).map(<[u8]>::to_vec));
    Ok(accounts)
}

/// Returns the name in a line of ACL LIST, and its rules in Shoal's spelling.
fn parse(line: &[u8]) -> Option<(Vec<u8>, Option<Rules>)> {
    let name = words(line).nth(1)?;
    // Redis 6.0 has no rules for channels, and allows them all.
    let names_channels = words(line).any(|word| word.starts_with(b"&") || word == b"resetchannels");
    let mut users = Users::new(!names_channels);
    let respelled =
        users.load("", line).ok().and_then(|_| users.lines().find(|line| words(line).nth(1) == Some(name)));
    let rules = respelled.map(|line| {
        words(&line).skip(2).filter(|word| !WITHOUT_EFFECT.contains(word)).map(<[u8]>::to_vec).collect()
    });
    Some((name.to_vec(), rules))
}

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|&byte| byte == b' ').filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accounts(line: &str) -> Accounts {
        let by_name = BTreeMap::from_iter(parse(line.as_bytes()));
        Accounts { by_name, in_use: [b"default".to_vec()].into() }
    }

    #[test]
    fn the_spelling_of_a_user_does_not_matter() {
        let shoal = accounts("user app on nopass sanitize-payload ~a:* &* -@all +get");
        for (line, differs) in [
            ("user app on nopass ~a:* &* -@all +get", false),
            ("user app on nopass ~a:* -@all +get", false),
            ("user app on nopass ~a:* resetchannels -@all +get", true),
            ("user app off nopass ~a:* &* -@all +get", true),
            ("user other on nopass ~a:* &* -@all +get", true),
        ] {
            let found = compare(&[accounts(line)], std::slice::from_ref(&shoal));
            assert_eq!(!found.is_empty(), differs, "{line}");
            assert!(found.iter().all(|difference| difference.obstacle.is_none()), "{line}");
        }
    }

    #[test]
    fn a_doubtful_user_is_named_but_not_copied() {
        for lines in [
            &["user default on nopass ~* &* +@all"][..],
            &["user app on nopass unknown-rule"],
            &["user app on nopass ~a", "user app on nopass ~b"],
        ] {
            let source = Vec::from_iter(lines.iter().map(|line| accounts(line)));
            let found = compare(&source, &[accounts("user default off")]);
            assert!(found[0].obstacle.is_some(), "{lines:?}");
        }
    }
}
