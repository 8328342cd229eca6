//! The texts of system errors.

use shoal_protocol::trouble::TroubleKind;
use shoal_tls::{Refusal, has_shown_other_secret, lacks_secret};
use std::io;

/// The text of an error, without the system's error number.
pub fn error_text(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// The kind of the error with which a connection to another server has failed.
pub fn trouble_kind(error: &io::Error) -> TroubleKind {
    match (Refusal::of(error), error.kind()) {
        (Some(Refusal::Untrusted | Refusal::WrongName), _) => TroubleKind::Certificate,
        (Some(Refusal::Outdated), _) => TroubleKind::OutdatedCertificate,
        (Some(Refusal::OwnCertificate | Refusal::CertificateRequired), _) => TroubleKind::OwnCertificate,
        (Some(Refusal::Other), _) => TroubleKind::Tls,
        _ if has_shown_other_secret(error) => TroubleKind::Secret,
        _ if lacks_secret(error) => TroubleKind::Closed,
        (_, io::ErrorKind::ConnectionRefused) => TroubleKind::ConnectionRefused,
        (_, io::ErrorKind::NotFound) => TroubleKind::UnknownHost,
        (_, io::ErrorKind::TimedOut) => TroubleKind::Timeout,
        (_, io::ErrorKind::UnexpectedEof) => TroubleKind::Closed,
        (_, io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe) => TroubleKind::Interrupted,
        _ => TroubleKind::Network,
    }
}
