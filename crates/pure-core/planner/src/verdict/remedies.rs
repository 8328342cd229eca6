//! The advice for each kind of error that a server or a Sentinel reports about itself.
//!
//! The advice depends only on the reported kind, and on the program that has met the error.

use shoal_protocol::ErrorCode;
use shoal_protocol::trouble::{Trouble, TroubleKind};

pub(super) const FREE_SPACE: &str = "Free disk space, or enlarge the disk.";
pub(super) const CLOSE_CLIENTS: &str = "Close idle clients, or raise maxclients and the limit of open files.";
const REMOVE_CAUSE: &str = "Remove the cause of that error.";

/// The texts of the system for errors of files, and the advice.
const FILE_ERRORS: [(&str, &str); 10] = [
    ("No space left on device", FREE_SPACE),
    ("quota exceeded", "Free disk space, or raise the quota of the server's user."),
    ("Read-only file system", "Mount its file system for writing again."),
    ("Permission denied", "Let the server's user write to that file and its directory."),
    ("Operation not permitted", "Let the server's user write to that file and its directory."),
    ("File too large", "Raise the limit of the process for the size of a file (ulimit -f)."),
    ("Too many open files", "Close idle clients, or raise the limit of open files (ulimit -n)."),
    ("Is a directory", "Move the directory away that has the name of that file."),
    ("No such file or directory", "Create the missing directory again."),
    ("Input/output error", "The disk has failed. Repair it, or move the data to another disk."),
];

/// The program that cannot reach another server.
#[derive(Clone, Copy)]
pub(super) enum Caller<'a> {
    Replica,
    /// A cluster node, on the bus.
    Bus,
    /// A Sentinel that sends this request to a server of this group.
    Sentinel {
        group: &'a str,
        request: &'a str,
    },
    /// A Sentinel that calls another one.
    Peer,
}

/// The advice for an error that quotes the system's text about a file.
pub(super) fn of_file(trouble: &Trouble) -> Option<&'static str> {
    FILE_ERRORS.iter().find(|(text, _)| trouble.text.contains(text)).map(|(_, advice)| *advice)
}

/// The advice for an error of the disk.
pub(super) fn of_disk(trouble: &Trouble) -> &'static str {
    of_file(trouble).unwrap_or(REMOVE_CAUSE)
}

pub(super) fn of(trouble: &Trouble, caller: Caller<'_>) -> String {
    if let Some(code) = trouble.code() {
        return of_login(code, caller).unwrap_or_else(|| of_reply(code).to_owned());
    }
    let switch = if matches!(caller, Caller::Bus) { "tls-cluster" } else { "tls-replication" };
    let code = match trouble.kind {
        TroubleKind::Renamed => ErrorCode::UnknownCommand,
        TroubleKind::Forbidden => ErrorCode::NoPerm,
        TroubleKind::ClosedWithoutTls => {
            return format!(
                "A port with TLS does that. If that port is a tls-port, set {switch} yes on the caller."
            );
        }
        TroubleKind::Closed => {
            return format!(
                "The other side has given no reason, so its log may have one. Both sides must agree on {switch}, and \
                 on their CA."
            );
        }
        TroubleKind::Timeout => {
            return format!(
                "Check that no firewall drops the packets to that port, that the process is not stopped, and that \
                 {switch} is yes only for a port with TLS."
            );
        }
        TroubleKind::Tls => {
            return format!(
                "Set {switch} yes only for a port with TLS, and give both sides the same tls-protocols."
            );
        }
        TroubleKind::Disk => return of_disk(trouble).to_owned(),
        TroubleKind::Snapshot => {
            let first = of_file(trouble).unwrap_or(REMOVE_CAUSE);
            return format!(
                "{first} The replica tries again by itself, after a pause that grows to five minutes."
            );
        }
        kind => return of_kind(kind).to_owned(),
    };
    of_login(code, caller).unwrap_or_else(|| REMOVE_CAUSE.to_owned())
}

fn of_kind(kind: TroubleKind) -> &'static str {
    match kind {
        TroubleKind::ConnectionRefused => {
            "Nothing accepts the caller's connections at that address. Check the address and the port, the directive \
             bind of that server, and the firewalls."
        }
        TroubleKind::UnknownHost => "Correct the host name, or its entry in DNS.",
        TroubleKind::Network => "Check the route and the firewalls between the two machines.",
        TroubleKind::ClosedWithTls | TroubleKind::OwnCertificate => {
            "A server does that if it refuses the caller's certificate. Give the caller a valid certificate of a CA \
             that the other side has in tls-ca-cert-file."
        }
        TroubleKind::Interrupted => {
            "It tries again by itself. If the error repeats, the other side's log has the reason."
        }
        TroubleKind::Certificate => {
            "Put the CA of the other side's certificate into the caller's tls-ca-cert-file, or replace that certificate."
        }
        TroubleKind::OutdatedCertificate => {
            "Replace the other side's certificate. If its dates are right, set the caller's clock."
        }
        TroubleKind::Secret => "Give both sides the same cluster-secret.",
        TroubleKind::Protocol => "Another program answers at that address. Correct the address or the port.",
        TroubleKind::Command => "Give the replica the release and the directives of its primary.",
        TroubleKind::OutputLimit => {
            "Raise client-output-buffer-limit replica on the primary. If its memory is short, also raise its maxmemory."
        }
        TroubleKind::SameId => {
            "Stop all but one of these Sentinels, remove the line `sentinel myid` from their files, and start them again."
        }
        TroubleKind::NoCandidate => {
            "Remove the reason for one replica. The Sentinels then fail over by themselves."
        }
        TroubleKind::NoQuorum => "Remove the faults of the other Sentinels, or start those that do not run.",
        TroubleKind::Tilt => "Wait. That mode ends 30 seconds after the last pause of the process.",
        _ => REMOVE_CAUSE,
    }
}

/// The advice about users, passwords and the names of commands. Each caller has its own directives for them.
fn of_login(code: ErrorCode, caller: Caller<'_>) -> Option<String> {
    use ErrorCode::{AuthFailed, InvalidPassword, NoAuth, NoPasswordSet, NoPerm, UnknownCommand, WrongPass};
    Some(match (caller, code) {
        (Caller::Replica, NoAuth | WrongPass | InvalidPassword) => {
            "Set masterauth on the replica to the password of its primary. With ACLs, also set masteruser.".to_owned()
        }
        (Caller::Replica, NoPasswordSet | AuthFailed) => {
            "The user default has no password at the primary. Remove masterauth from the replica, or set masteruser."
                .to_owned()
        }
        (Caller::Replica, NoPerm) => {
            "At the primary, give the replica's user the permissions +psync +replconf +ping.".to_owned()
        }
        (Caller::Replica, UnknownCommand) => {
            "A replica needs that command under its usual name. Remove its rename-command line at the primary, and \
             restart that server."
                .to_owned()
        }
        (Caller::Sentinel { group, .. }, NoAuth | WrongPass | InvalidPassword) => format!(
            "Send `SENTINEL SET {group} auth-pass PASSWORD` to each of these Sentinels. With ACLs, also set auth-user."
        ),
        (Caller::Sentinel { request, .. }, NoPerm) => {
            format!("At that server, give the Sentinels' user the permission {}.", permission(request))
        }
        (Caller::Sentinel { group, request }, UnknownCommand) => format!(
            "Send `SENTINEL SET {group} rename-command {request} NEW-NAME` to each of these Sentinels, or remove the \
             rename-command line from the server."
        ),
        (Caller::Peer, NoAuth | WrongPass | InvalidPassword) => {
            "Give all Sentinels the same password, or send `SENTINEL CONFIG SET sentinel-pass PASSWORD` to these. \
             With ACLs, also set sentinel-user."
                .to_owned()
        }
        (Caller::Peer, NoPerm) => "Give the user of sentinel-user all permissions at that Sentinel.".to_owned(),
        _ => return None,
    })
}

/// The rules of ACL SETUSER that allow a request of a Sentinel.
fn permission(request: &str) -> String {
    match request {
        "CONFIG" => "+config|rewrite".to_owned(),
        "CLIENT" => "+client|kill".to_owned(),
        "PUBLISH" | "SUBSCRIBE" => format!("+{} &__sentinel__:hello", request.to_ascii_lowercase()),
        _ => format!("+{}", request.to_ascii_lowercase()),
    }
}

fn of_reply(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::TooManyClients => CLOSE_CLIENTS,
        ErrorCode::Denied => {
            "That server is in protected mode. Give it a password, and give the caller the same one."
        }
        ErrorCode::Loading => "Wait until that server has loaded its data.",
        ErrorCode::Busy => "Wait for the script at that server, or end it with SCRIPT KILL.",
        ErrorCode::NoMasterLink | ErrorCode::MasterDown => {
            "That server is a replica without a link. Restore its link first."
        }
        ErrorCode::Misconf => "That server cannot save its data. Remove that fault first.",
        _ => REMOVE_CAUSE,
    }
}
