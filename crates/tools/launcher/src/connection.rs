//! Connections to nodes.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_manager::layout::silence_of;
use shoal_planner::{Silence, SilenceKind};
use shoal_protocol::ErrorCode;
use shoal_tls::{Identity, Settings, Tls, Trust};

use crate::directives::Directives;
use crate::directory::DataDirectory;
use crate::error::{Outcome, error};
use crate::options::Mode;

/// The time limit for connecting to a node of a local cluster, and for its replies.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The same with `--join`, where a silent node must not delay the restart of another.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The user of the password in `REDISCLI_AUTH`.
pub(crate) const USER_VARIABLE: &str = "SHOAL_USER";

pub(crate) fn connect(port: u16) -> Result<Client, ClientError> {
    connect_to(&Address::local(port))
}

pub(crate) fn connect_to(address: &Address) -> Result<Client, ClientError> {
    let mut client = Client::connect(address, Timeouts::all(LOCAL_TIMEOUT))?;
    if let Some(password) = password() {
        // A new node refuses the password until it has the shared settings.
        match client.run(&[b"AUTH", password.as_slice()]) {
            Err(error) if error.code().is_none_or(ends_connection) => return Err(error),
            _ => {}
        }
    }
    Ok(client)
}

/// Whether a server closes the connection after this error, so that no later reply would name the cause.
pub(crate) fn ends_connection(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::TooManyClients | ErrorCode::Denied)
}

/// Sends one command to a node on 127.0.0.1, and returns its reply as text.
pub(crate) fn call(port: u16, words: &[&str]) -> Result<String, ClientError> {
    connect(port)?.text(words)
}

/// The value of a directive in a running node.
pub(crate) fn directive_at(node: &mut Client, name: &str) -> Result<Vec<u8>, ClientError> {
    let reply = node.run(&["CONFIG", "GET", name])?;
    Ok(reply.field(name).and_then(|value| value.as_bytes()).ok_or(ClientError::UnexpectedReply)?.to_vec())
}

pub(crate) fn password() -> Option<Vec<u8>> {
    std::env::var_os("REDISCLI_AUTH").map(OsString::into_encoded_bytes)
}

pub(crate) fn needs_password(port: u16) -> bool {
    is_locked(Client::connect(&Address::local(port), Timeouts::all(LOCAL_TIMEOUT)).map_err(Into::into))
}

pub(crate) fn is_locked(client: Result<Client, ClientError>) -> bool {
    let reply = client.and_then(|mut client| client.run(&["PING"]));
    reply.is_err_and(|error| error.code() == Some(ErrorCode::NoAuth))
}

/// Connects to a node only if it runs in this directory. A copied socket could lead to the original.
pub(crate) fn connect_own(directory: &DataDirectory, port: u16) -> Result<Client, Silence> {
    if directory.mode() == Mode::Local {
        directory.process(port).ok_or_else(Silence::not_running)?;
        return connect(port).map_err(|error| silence_of(&error));
    }
    directory.process(port).ok_or_else(|| Silence::new(SilenceKind::NotRunning, "is not running"))?;
    let common = directory.common();
    let socket = directory.work_path(port).join("socket");
    // A node that is starting has its configuration, and no socket yet.
    let address = if socket.exists() || directory.config_path(port).exists() {
        Address::Unix(socket)
    } else {
        use_certificates(&common).map_err(|error| Silence::new(SilenceKind::NotAsked, error.text))?;
        let host = common.text("bind-source-addr").unwrap_or_else(|| "127.0.0.1".to_owned());
        Address::Tcp { host, port: port.into() }
    };
    let failed = |error: ClientError| {
        let cause = silence_of(&error);
        // The socket of a node is missing until the node listens.
        let is_missing =
            matches!(&error, ClientError::Io(error) if error.kind() == std::io::ErrorKind::NotFound);
        let kind = if is_missing { SilenceKind::ConnectionRefused } else { cause.kind };
        Silence::new(kind, format!("{} ({cause})", cause.fault()))
    };
    let mut client =
        Client::connect(&address, Timeouts::all(JOIN_TIMEOUT)).map_err(|error| failed(error.into()))?;
    log_in(&mut client, &common).map_err(failed)?;
    Ok(client)
}

/// Tries the password of `REDISCLI_AUTH`, and the one with which the nodes have started.
/// A refusal shows in later replies.
pub(crate) fn log_in(client: &mut Client, common: &Directives) -> Result<(), ClientError> {
    let user = std::env::var_os(USER_VARIABLE).map(OsString::into_encoded_bytes);
    let logins = [(user, password()), (None, common.value("requirepass"))];
    for (user, password) in logins.into_iter().filter_map(|(user, password)| Some((user, password?))) {
        match client
            .run(&Vec::from_iter([Some(b"AUTH".to_vec()), user, Some(password)].into_iter().flatten()))
        {
            // A full server sends its error instead of any reply.
            Err(error) if error.code().is_some_and(|code| code != ErrorCode::TooManyClients) => {}
            outcome => return outcome.map(drop),
        }
    }
    Ok(())
}

/// Makes the TCP connections of this program use TLS, if the links between the nodes do.
pub(crate) fn use_certificates(common: &Directives) -> Outcome {
    let text = |name| common.text(name).unwrap_or_default();
    if !text("tls-cluster").eq_ignore_ascii_case("yes") {
        return Ok(());
    }
    let client = Some(Identity {
        certificate_file: text("tls-cert-file"),
        key_file: text("tls-key-file"),
        key_password: text("tls-key-file-pass"),
    });
    use_tls(client, Trust::Files { file: text("tls-ca-cert-file"), directory: text("tls-ca-cert-dir") })
}

/// Makes the TCP connections of this program use TLS.
pub(crate) fn use_tls(client: Option<Identity>, trust: Trust) -> Outcome {
    let tls = Tls::load(&Settings { client, trust, ..Settings::default() });
    shoal_client::use_tls(Arc::new(tls.map_err(|text| error!("{text}"))?), None);
    Ok(())
}
