//! Makes a user agree with its shared entry.

use crate::clients::NOBODY;
use shoal_server_core::{ClientCore, Identity, Session};
use shoal_state_machine::Now;
use std::collections::BTreeSet;

pub(super) fn names(core: &ClientCore) -> BTreeSet<Vec<u8>> {
    core.users.iter().map(|(name, _)| name.to_vec()).collect()
}

/// Replaces the rules of a user, or removes it. Disconnects the clients that lose their user or their
/// channels.
///
/// # Errors
/// The text for the log. The rules are invalid here, and the user has no permissions now.
pub(super) fn apply(core: &mut ClientCore, name: &[u8], rules: Option<&[u8]>) -> Result<(), String> {
    let mut removed = None;
    let mut result = Ok(());
    if let Some(rules) = rules {
        let words = std::iter::once(name).chain(rules.split(|&byte| byte == b' '));
        if let Err(reason) = core.users.set_from_line(&words.map(<[u8]>::to_vec).collect::<Vec<_>>()) {
            let _ = core.users.set_from_line(&[name.to_vec()]);
            let name = name.escape_ascii();
            let reason = reason.escape_ascii();
            result = Err(format!("The shared user {name} is disabled on this node: {reason}"));
        }
    } else {
        removed = core.users.remove(name);
        if removed.is_none() {
            return Ok(());
        }
    }
    let changed = core.users.find(name);
    let mut no_client = Session::new(0, Identity::default(), Now::default());
    core.enforce_users(NOBODY, &mut no_client, removed.as_slice(), |user| Some(user) == changed);
    result
}
