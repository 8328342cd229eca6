//! Decides whether a closed Redis refuses the writes of scripts.
//!
//! `min-replicas-to-write` closes Redis. Scripts ignore that directive before 6.0.17, and from 6.2.0 to
//! 6.2.6 (redis/redis#10249). No other setting closes such a server without changing its role or its users.

use shoal_protocol::ErrorCode;

/// Whether the scripts of this version of Redis may write despite the directive. An unknown version may.
pub fn lets_scripts_write(version: Option<[u32; 3]>) -> bool {
    version.is_none_or(|version| version < [6, 0, 17] || ([6, 2, 0]..=[6, 2, 6]).contains(&version))
}

/// Like [`lets_scripts_write`], after a script has tried a write at the closed server. `error` is `None` if
/// that has succeeded. Other errors than `NOREPLICAS` show nothing, because the user may lack a permission.
pub fn has_let_script_write(version: Option<[u32; 3]>, error: Option<ErrorCode>) -> bool {
    error.is_none_or(|code| code != ErrorCode::NoReplicas && lets_scripts_write(version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_corrected_versions_refuse_scripts() {
        let versions = [[5, 0, 14], [6, 0, 16], [6, 0, 17], [6, 2, 0], [6, 2, 6], [6, 2, 7], [7, 0, 0]];
        let found = versions.map(|version| lets_scripts_write(Some(version)));
        assert_eq!(found, [true, true, false, true, true, false, false]);
        assert!(lets_scripts_write(None));
    }

    #[test]
    fn a_trial_counts_more_than_the_version() {
        let replies = [None, Some(ErrorCode::NoReplicas), Some(ErrorCode::NoPerm)];
        let after = |version| replies.map(|error| has_let_script_write(Some(version), error));
        assert_eq!(after([6, 2, 6]), [true, false, true]);
        assert_eq!(after([8, 0, 0]), [true, false, false]);
    }
}
