//! Advice for errors of nodes with a known solution.

use shoal_protocol::ErrorCode;

/// Whose user and password a connection has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Those of `-a` and `--user`, for all nodes of the cluster.
    Cluster,
    /// Those of `--cluster-from-pass` and `--cluster-from-user`, for the server that is imported.
    Source,
}

/// The hint for a port that has closed a connection without TLS, and has then taken part in a handshake.
pub const WITHOUT_TLS: &str = "This port uses TLS, so add --tls and --cacert.";

/// The source of an import connects to the cluster itself, so both need TLS, or neither.
pub(crate) const SOURCE_WITH_TLS: &str =
    "--tls also applies to the source. If the source has no TLS, use `shoal backup` and `shoal restore`.";

/// The hint for a server without cluster mode.
pub(crate) const ENABLE_CLUSTER: &str = "Set cluster-enabled yes in its configuration and restart it.";

/// The hint for an error with a known solution.
pub(crate) fn hint_on(code: ErrorCode, login: Side) -> Option<&'static str> {
    let is_source = login == Side::Source;
    Some(match code {
        ErrorCode::NoAuth if is_source => {
            "Give the password of the source with --cluster-from-pass; with ACLs also --cluster-from-user."
        }
        ErrorCode::WrongPass if is_source => {
            "The password or the user of --cluster-from-pass and --cluster-from-user is wrong for the source."
        }
        ErrorCode::NoPasswordSet if is_source => "The source has no password: leave --cluster-from-pass out.",
        ErrorCode::NoAuth => "Give the password with -a, or in REDISCLI_AUTH; with ACLs also --user.",
        ErrorCode::WrongPass => {
            "The password or the user of -a and --user is wrong for this node; all nodes need the same."
        }
        ErrorCode::NoPasswordSet => "This node has no password: leave -a out, or set requirepass.",
        ErrorCode::NoPerm => {
            "The user needs the commands of the manager: CLUSTER, INFO, MIGRATE, RESTORE, DUMP, SYNC."
        }
        ErrorCode::Loading => {
            "The node is reading its data: give the command again when INFO says loading:0."
        }
        ErrorCode::Busy => "A script is running there: wait, or end it with SCRIPT KILL.",
        ErrorCode::Misconf => {
            "The node cannot save: look at its log and disk, or CONFIG SET stop-writes-on-bgsave-error no."
        }
        ErrorCode::Denied => "The node is in protected mode: set a password or protected-mode no.",
        ErrorCode::NoReplicas => {
            "The node lacks replicas: `--cluster check` and its INFO replication show which."
        }
        ErrorCode::OutOfMemory => "The node has no memory left: raise its maxmemory.",
        ErrorCode::BusyKey => "The key is there already: --cluster-replace replaces it.",
        _ => return None,
    })
}
