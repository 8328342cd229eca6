//! Advice for errors of nodes with a known solution.

/// Whose user and password a connection has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Those of `-a` and `--user`, for all nodes of the cluster.
    Cluster,
    /// Those of `--cluster-from-pass` and `--cluster-from-user`, for the server that is imported.
    Source,
}

/// A port with TLS closes a connection without TLS before the first reply.
pub const WITHOUT_TLS: &str = "If this port uses TLS, add --tls and --cacert.";

/// The source of an import connects to the cluster itself, so both need TLS, or neither.
pub(crate) const SOURCE_WITH_TLS: &str =
    "--tls also applies to the source. If the source has no TLS, use `shoal backup` and `shoal restore`.";

const OF_SOURCE: [(&str, &str); 3] = [
    (
        "NOAUTH",
        "Give the password of the source with --cluster-from-pass; with ACLs also --cluster-from-user.",
    ),
    (
        "WRONGPASS",
        "The password or the user of --cluster-from-pass and --cluster-from-user is wrong for the source.",
    ),
    (
        "ERR AUTH <password> called without any password",
        "The source has no password: leave --cluster-from-pass out.",
    ),
];

/// The hint for an error with a known solution.
pub(crate) fn hint_on(error: &str, login: Side) -> Option<&'static str> {
    let hints = [
        (
            "is not configured as a cluster node",
            "Set cluster-enabled yes in its configuration and restart it.",
        ),
        ("NOAUTH", "Give the password with -a, or in REDISCLI_AUTH; with ACLs also --user."),
        (
            "WRONGPASS",
            "The password or the user of -a and --user is wrong for this node; all nodes need the same.",
        ),
        (
            "ERR AUTH <password> called without any password",
            "This node has no password: leave -a out, or set requirepass.",
        ),
        (
            "NOPERM",
            "The user needs the commands of the manager: CLUSTER, INFO, MIGRATE, RESTORE, DUMP, SYNC.",
        ),
        ("LOADING", "The node is reading its data: give the command again when INFO says loading:0."),
        ("BUSY ", "A script is running there: wait, or end it with SCRIPT KILL."),
        (
            "MISCONF",
            "The node cannot save: look at its log and disk, or CONFIG SET stop-writes-on-bgsave-error no.",
        ),
        ("DENIED", "The node is in protected mode: set a password or protected-mode no."),
        ("NOREPLICAS", "The node lacks replicas: `--cluster check` and its INFO replication show which."),
        ("OOM ", "The node has no memory left: raise its maxmemory."),
        ("BUSYKEY", "The key is there already: --cluster-replace replaces it."),
    ];
    let own: &[(&str, &str)] = if login == Side::Source { &OF_SOURCE } else { &[] };
    own.iter().chain(&hints).find(|(beginning, _)| error.contains(beginning)).map(|(_, text)| *text)
}
